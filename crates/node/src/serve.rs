//! `hark serve`: the process around a node, from its options to the signal that stops it.

use std::path::Path;
use std::time::Duration;

use model::limits::DISK_READS_MAX;
use terminal::exit::{Exit, Failure, Outcome, While as _};
use terminal::output::Format;
use terminal::stop::StopSignal;
use terminal::text::quoted;

use crate::node::Node;
use crate::plan::{NodePlan, plan};
use crate::{KEY_VARIABLE, ServeOptions, logging, open_files, storage};

/// Threads for work that blocks. Reads from a slow disk may take their share for long; what remains
/// is for the control database and for checks, without which nothing can be published.
const BLOCKING_THREADS_MAX: usize = DISK_READS_MAX + 16;
/// How long an idle one of them is kept.
const BLOCKING_THREADS_KEPT: Duration = Duration::from_secs(1);

/// Runs a node until it is told to stop.
pub fn serve(options: ServeOptions, format: Format) -> Outcome {
    let level = options.log_level.as_deref().unwrap_or("info").to_owned();
    let key_text = std::env::var(KEY_VARIABLE).ok();
    let key_file = options.encryption_key_file.clone();
    let check = options.check;
    let plan = plan(options, key_text)?;
    if let Some(running) = check {
        logging::parse_level(&level)?;
        return node_runtime()?.block_on(crate::check::check(plan, running, format));
    }
    let data = plan.data.clone();
    storage::make_directory(&data)?;
    open_files::check(open_files::raise_limit())?;
    let _last_lines = logging::start(&plan.data, &plan.name, &level)?;
    memory::watch(plan.broker.memory.limit);
    if let Some(shortage) = plan.broker.memory.shortage() {
        tracing::warn!("{shortage}");
    }
    let runtime = node_runtime()?;
    let outcome = runtime.block_on(live(plan, format));
    // A recovery that was interrupted goes on in its thread; it is as safe to end as by a crash.
    runtime.shutdown_background();
    outcome.map_err(|failure| with_export(failure, &data, key_file.as_deref()))
}

async fn live(plan: NodePlan, format: Format) -> Outcome {
    // Signals count from the beginning: a recovery may take long.
    let mut stop = StopSignal::new()?;
    let node = tokio::select! {
        node = Node::start(plan) => node?,
        signal = stop.next() => {
            tracing::info!(signal, "stopped before the start was done");
            return Ok(());
        }
    };
    let stopped = node.run_until(stop.received(), format).await;
    tracing::info!("stopped");
    stopped
}

/// One worker per core; few threads for what blocks, so that an idle node stays small.
fn node_runtime() -> Outcome<tokio::runtime::Runtime> {
    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(cores)
        .max_blocking_threads(BLOCKING_THREADS_MAX)
        // Memory that they allocated and others have freed goes back to the system when they end.
        .thread_keep_alive(BLOCKING_THREADS_KEPT)
        .thread_name("hark")
        .enable_all()
        .build()
        .while_doing("start the runtime")
}

/// Words of refusals after which somebody may empty the directory.
const ABOUT_DIRECTORIES: [&str; 5] = [
    "old copy",
    "running already",
    "was removed",
    "given up",
    "empty",
];

/// Names the command that gets out the messages first, if the directory has any.
pub(super) fn with_export(failure: Failure, data: &Path, key_file: Option<&Path>) -> Failure {
    let is_about_it = ABOUT_DIRECTORIES
        .iter()
        .any(|words| failure.message.contains(words));
    if failure.exit != Exit::Refused || !is_about_it || !data.join("hark.db").is_file() {
        return failure;
    }
    let keys = key_file.map(|file| format!(" --encryption-key-file {}", named(file)));
    let command = format!(
        "hark export --data {}{}",
        named(data),
        keys.unwrap_or_default()
    );
    Failure {
        message: format!(
            "`{command}` prints the messages in this data directory, which may be nowhere else; {}",
            failure.message
        ),
        ..failure
    }
}

/// A path as a shell reads it, from any directory.
fn named(path: &Path) -> String {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    quoted(&path.to_string_lossy())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_comes_first_and_works_in_a_shell() {
        let parent = tempfile::tempdir().unwrap();
        let data = parent.path().join("it's mine");
        std::fs::create_dir(&data).unwrap();
        let refused = |message: &str| Failure::new(Exit::Refused, message);
        let copy = refused("the data directory is an old copy; empty it");
        assert_eq!(
            with_export(copy.clone(), &data, None),
            copy,
            "nothing is there"
        );
        std::fs::write(data.join("hark.db"), "").unwrap();
        let advised = with_export(copy, &data, Some(Path::new("/keys"))).message;
        let parent = parent.path().display();
        let command =
            format!("`hark export --data '{parent}/it'\\''s mine' --encryption-key-file /keys`");
        let first = advised.find(&command);
        assert!(
            first.is_some() && first < advised.find("empty it"),
            "{advised}"
        );
        let other = refused("another process uses it");
        assert_eq!(with_export(other.clone(), &data, None), other);
    }
}
