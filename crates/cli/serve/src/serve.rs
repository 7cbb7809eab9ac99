//! `hark serve`: the process around a node, from its options to the signal that stops it.

use std::ops::ControlFlow;
use std::path::Path;
use std::time::Duration;

use model::limits::DISK_READS_MAX;
use node::{Event, Node, NodePlan};
use terminal::exit::{Failure, Outcome, While as _};
use terminal::output::{Format, note};
use terminal::stop::StopSignal;

use crate::banner::Banner;
use crate::data_directory::make_directory;
use crate::exit_code::with_export;
use crate::plan::{KEY_VARIABLE, plan};
use crate::{ServeOptions, logging};

/// The log target of this file. `--log-level node=…` must select these lines too.
const TARGET: &str = "node::serve";
/// A node cannot finish starting with a lower limit on open files.
const OPEN_FILES_MIN: u64 = 64;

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
    make_directory(&plan.data)?;
    raise_open_file_limit()?;
    let _last_lines = logging::start(&plan.data, &plan.name, &level)?;
    memory::watch(plan.broker.memory.limit);
    if let Some(shortage) = plan.broker.memory.shortage() {
        tracing::warn!(target: TARGET, "{shortage}");
    }
    let runtime = node_runtime()?;
    let outcome = runtime.block_on(live(plan, key_file.as_deref(), format));
    // A recovery that was interrupted goes on in its thread; it is as safe to end as by a crash.
    runtime.shutdown_background();
    outcome
}

async fn live(mut plan: NodePlan, key_file: Option<&Path>, format: Format) -> Outcome {
    // Listen for signals before starting, because recovery may take long.
    let mut stop = StopSignal::new()?;
    let started = tokio::select! {
        started = Node::start(&mut plan, |what| note(&format!("waiting for {what}"))) => started,
        signal = stop.next() => {
            tracing::info!(target: TARGET, signal, "stopped before the start was done");
            return Ok(());
        }
    };
    let failure = |error| with_export(error, &plan.data, key_file);
    let node = started.map_err(failure)?;
    let (mut banner, mut printed) = (Banner::new(&plan, &node), Ok(()));
    let mut print = |event: Event| {
        printed = banner.report(event, format);
        match printed {
            Ok(()) => ControlFlow::Continue(()),
            Err(_) => ControlFlow::Break(()),
        }
    };
    let stopped = node.run_until(Box::pin(stop.received()), &mut print).await;
    tracing::info!(target: TARGET, "stopped");
    stopped.map_err(failure).and(printed)
}

fn raise_open_file_limit() -> Outcome {
    match system::raise_open_file_limit() {
        OPEN_FILES_MIN.. => Ok(()),
        limit => Err(Failure::config(format!(
            "this process may open only {limit} files, and a node needs at least {OPEN_FILES_MIN}: raise the limit with \
             'ulimit -n 1024'"
        ))),
    }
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
