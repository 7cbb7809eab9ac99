//! Opens a node's data directory for a command.

use std::path::Path;
use std::sync::Arc;

use broker::Broker;
use node::storage;
use seglog::disk::RealDisk;
use terminal::exit::{FailureContext as _, Outcome};
use terminal::output;

use crate::ServeOptions;
use crate::exit_code::failure;
use crate::plan::{KeyVariables, plan};

/// Creates the data directory early, for the log file. An existing directory is made private if it is empty; otherwise
/// a warning says that other users can read it.
pub(crate) fn create_directory(data: &Path) -> Outcome {
    storage::directory(data).map_err(failure)?;
    let closed = files::text::close_to_others(data);
    let data = data.display();
    if let Some(open) = closed.while_doing(format_args!("close {data} to other users"))? {
        output::note(&format!("warning: {data}: {open}"));
    }
    Ok(())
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
