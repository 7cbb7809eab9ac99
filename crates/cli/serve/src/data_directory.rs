//! Opens a node's data directory for a command.

use std::path::Path;
use std::sync::Arc;

use broker::Broker;
use files::data_directory::is_data_directory;
use node::storage;
use seglog::disk::RealDisk;
use terminal::exit::{FailureContext as _, Outcome};
use terminal::output;
use terminal::text::quoted;

use crate::ServeOptions;
use crate::exit_code::failure;
use crate::plan::{DATA_DEFAULT, KeyVariables, plan};

/// Creates the data directory before the node starts, because the log file needs it.
///
/// If the directory exists and other users can access it, it is made private, provided that it is empty and belongs to
/// this user. Otherwise a warning is printed.
pub(crate) fn create_directory(data: &Path) -> Outcome {
    storage::directory(data).map_err(failure)?;
    let closed = files::text::close_to_others(data);
    let data = data.display();
    if let Some(open) = closed.while_doing(format_args!("close {data} to other users"))? {
        output::note(&format!("warning: {data}: {open}"));
    }
    Ok(())
}

/// Warns if a node without peers is about to create its data directory next to an existing default one. The default
/// directory depends on `--port`, so a user who changes the port might wonder where the messages are.
pub(crate) fn mention_other_directory(options: &ServeOptions) {
    let data = options.data_directory();
    if options.names_peers() || options.join.is_some() || data.exists() {
        return;
    }
    let entries = std::fs::read_dir(".").into_iter().flatten().flatten();
    let names = entries.filter_map(|it| it.file_name().into_string().ok());
    let others = names.filter(|it| it.starts_with(DATA_DEFAULT) && is_data_directory(it.as_ref()));
    if let Some(other) = others.min() {
        output::note(&format!(
            "hark: warning: {} is a new data directory, without the messages in {other}; to use those, add --data {}",
            data.display(),
            quoted(&other)
        ));
    }
}

/// Locks a data directory, so that no node can use it until the result is dropped.
pub fn lock_directory(data: &Path) -> Outcome<Arc<RealDisk>> {
    storage::lock(data).map_err(failure)
}

/// Opens a broker with default settings, without a cluster or doors, for benchmarks.
pub async fn standalone_broker(data: &Path) -> Outcome<Broker> {
    let options = ServeOptions {
        data: Some(data.to_owned()),
        ..ServeOptions::default()
    };
    let plan = plan(options, KeyVariables::default())?;
    storage::standalone_broker(&plan).await.map_err(failure)
}
