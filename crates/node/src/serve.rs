//! `hark serve`: a node's life from start to signal.

mod advice;
mod options;
mod plan;

use std::time::Duration;

use model::limits::DISK_READS_MAX;
use terminal::exit::{Exit, Outcome, While as _};
use terminal::output::{self, Format, Out};
use terminal::stop::StopSignal;

use crate::NodePlan;
use crate::logging;
pub use options::{ServeOptions, http_address};
pub(crate) use plan::plan;
pub use plan::read_keys;

/// The key itself may come from the environment, never from the command line, which every user of
/// the machine can read.
pub const KEY_VARIABLE: &str = "HARK_STORAGE_KEY";
/// Threads for work that blocks. Reads from a slow disk may take their share for long; what remains
/// is for the control database and for checks, without which nothing can be published.
const BLOCKING_THREADS_MAX: usize = DISK_READS_MAX + 16;
/// How long an idle one of them is kept.
const BLOCKING_THREADS_KEPT: Duration = Duration::from_secs(1);

/// Runs a node until it is told to stop.
pub fn run(options: ServeOptions, format: Format) -> Outcome {
    let level = options.log_level.as_deref().unwrap_or("info").to_owned();
    let key_text = std::env::var(KEY_VARIABLE).ok();
    let key_file = options.encryption_key_file.clone();
    let plan = plan(options, key_text)?;
    let data = plan.data.clone();
    crate::make_directory(&plan)?;
    crate::files::check(crate::files::raise_limit())?;
    let _last_lines = logging::start(&plan.data, &plan.name, &level)?;
    memory::watch(plan.broker.memory.limit);
    if let Some(shortage) = plan.broker.memory.shortage() {
        tracing::warn!("{shortage}");
    }
    let runtime = node_runtime()?;
    let outcome = runtime.block_on(live(plan, format));
    // A recovery that was interrupted goes on in its thread; it is as safe to end as by a crash.
    runtime.shutdown_background();
    outcome.map_err(|failure| advice::with_export(failure, &data, key_file.as_deref()))
}

/// From the first file to the last.
async fn live(plan: NodePlan, format: Format) -> Outcome {
    // Listened for from the start: a recovery may be long.
    let mut stop = StopSignal::new()?;
    let node = tokio::select! {
        node = crate::start(plan) => node?,
        signal = stop.next() => {
            tracing::info!(signal, "stopped before the start was done");
            return Ok(());
        }
    };
    let show = |banner: &crate::Banner| show_banner(&mut Out::new(format)?, banner);
    let stopped = node.run_until(stop.received(), show).await;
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

/// Tells where the node is and what to type next.
fn show_banner(out: &mut Out, banner: &crate::Banner) -> Outcome {
    match out.format {
        Format::Json => out.json(banner)?,
        Format::Table => out.line(&banner.text())?,
    }
    if banner.is_open_to_others() {
        output::note(
            "warning: other machines can reach this address, and there is no login: all of them \
             can read and write everything",
        );
    }
    match out.flush() {
        // Standard output may be a file on the full disk on which the node is to serve.
        Err(failure) if failure.exit != Exit::Ok => {
            tracing::warn!("{}", failure.message);
            Ok(())
        }
        written => written,
    }
}
