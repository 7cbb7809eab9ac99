//! `hark serve`: sets up the process, and runs a node until a signal stops it.

use std::ops::ControlFlow;
use std::pin::pin;
use std::time::Duration;

use futures_util::FutureExt as _;
use model::limits::DISK_READS_MAX;
use node::{Event, Node, NodePlan, StartError};
use terminal::exit::{Failure, FailureContext as _, Outcome};
use terminal::output::{Format, note};
use terminal::stop::StopSignal;

use crate::banner::Banner;
use crate::data_directory::{create_directory, mention_other_directory};
use crate::exit_code::in_directory;
use crate::plan::{KeyVariables, plan};
use crate::shorthands::usual_discovery;
use crate::supervisor::supervise;
use crate::{ServeOptions, SettingSources, invitation, logging};

/// The log target of this file, chosen so that `--log-level node=…` selects its lines too.
const TARGET: &str = "node::serve";
/// A node cannot finish starting with a lower limit on open files.
const OPEN_FILES_MIN: u64 = 64;

/// Size of the blocking pool. Slow disk reads may occupy `DISK_READS_MAX` threads; the rest serve the control database
/// and the checks that publishing needs.
const BLOCKING_THREADS_MAX: usize = DISK_READS_MAX + 16;
const BLOCKING_THREAD_KEEP_ALIVE: Duration = Duration::from_secs(1);

/// Runs a node until a signal stops it. With `--check`, only validates the settings.
pub fn serve(mut given: ServeOptions, format: Format) -> Outcome {
    let started = complete(&mut given).and_then(|()| run(&given, format));
    started.map_err(|failure| {
        let all = given.clone().with_invitation();
        SettingSources::of(all.as_ref().unwrap_or(&given)).explain(failure)
    })
}

/// Adds the settings that the options and variables of the replaced systems imply.
fn complete(given: &mut ServeOptions) -> Outcome {
    let has_default_data = given.data.is_none();
    let variable = |name: &str| std::env::var(name).ok();
    given.expand_shorthands(&variable)?;

    let has_broker_id = variable("BROKER_ID").is_some_and(|it| !it.trim().is_empty());
    let knows_cluster = given.names_peers() || given.bootstrap;
    if has_broker_id && !knows_cluster && !invitation::has_personal(given) {
        node_runtime()?.block_on(given.find_discovery(&usual_discovery::ADDRESSES));
    } else if has_default_data {
        mention_other_directory(given);
    }
    Ok(())
}

/// Runs the node. `given` holds the user's settings, without those of an invitation.
fn run(given: &ServeOptions, format: Format) -> Outcome {
    raise_open_file_limit()?;
    if let Some(running) = given.check {
        return node_runtime()?.block_on(crate::check::check(given, running, format));
    }
    if given.join.is_some() {
        node_runtime()?.block_on(invitation::accept(given))?;
    }

    let options = given.clone().with_invitation()?;
    options.warn_of_unclear_units();
    let level = options.log_level.as_deref().unwrap_or("info").to_owned();
    let key_file = options.encryption_key_file.clone();
    let mut plan = plan(options, KeyVariables::in_environment())?;

    create_directory(&plan.data)?;
    let _last_lines = logging::start(&plan.data, &plan.name, &level)?;
    memory::watch(plan.broker.memory.limit);
    if let Some(shortage) = plan.broker.memory.shortage() {
        tracing::warn!(target: TARGET, "{shortage}");
    }

    loop {
        // Use a new runtime for each attempt to start. Dropping it cancels all tasks of the attempt, and so frees their
        // ports and files.
        let runtime = node_runtime()?;
        match runtime.block_on(supervise(Box::pin(run_node(given, &mut plan, format)))) {
            Ok(Err(StartError::NeedsCertificate { id, .. }))
                if plan.cluster.select_certificate(id) => {}
            Ok(Ok(NodeExit::Invited { client_port })) => {
                let options = given.clone().with_invitation()?;
                plan = crate::plan::plan(options, KeyVariables::in_environment())?;
                // Restart on the same port. If port 0 was configured, the node would otherwise move to one that its
                // clients do not know.
                plan.http = plan.http.with_port(client_port);
            }
            outcome => {
                // A signal may have interrupted the store's recovery, which still runs on a blocking thread. Do not
                // wait for it: exiting during recovery is as safe as a crash.
                runtime.shutdown_background();
                return match outcome? {
                    Ok(NodeExit::Stopped(outcome)) => outcome,
                    Ok(NodeExit::Invited { .. }) => Ok(()),
                    Err(error) => Err(in_directory(error, &plan.data, key_file.as_deref())),
                };
            }
        }
    }
}

enum NodeExit {
    /// The node has stopped. An error here is a failure of the surrounding process, such as a closed standard output.
    Stopped(Outcome),
    /// The node has accepted an invitation for itself, and must restart.
    Invited { client_port: u16 },
}

async fn run_node(
    given: &ServeOptions,
    plan: &mut NodePlan,
    format: Format,
) -> Result<NodeExit, StartError> {
    // Listen for signals before starting, because recovery may take long.
    let mut stop = match StopSignal::new() {
        Ok(stop) => stop,
        Err(failure) => return Ok(NodeExit::Stopped(Err(failure))),
    };
    let node = tokio::select! {
        started = Node::start(plan, |what| note(&format!("waiting for {what}"))) => started?,
        signal = stop.next() => {
            tracing::info!(target: TARGET, signal, "stopped before the start was done");
            return Ok(NodeExit::Stopped(Ok(())));
        }
    };

    // Stored only now, when this process has the lock of the data directory.
    if let Some(host) = &plan.cluster.advertise
        && let Err(why) = invitation::keep_address(given, host)
    {
        tracing::warn!(target: TARGET, why, "later starts need --advertise again");
    }
    invitation::warn_of_other_cluster(given, node.member);

    let mut banner = Banner::new(plan, &node);
    let mut printed = Ok(());
    let mut print = |event: Event| {
        printed = banner.report(event, format);
        match printed {
            Ok(()) => ControlFlow::Continue(()),
            Err(_) => ControlFlow::Break(()),
        }
    };

    let client_port = node.own.http.port();
    let invited = invitation::own::until_accepted(given, node.member, node.own.clone());
    let mut signalled = pin!(stop.received());
    let mut is_invited = false;
    let until = async {
        tokio::select! {
            () = &mut signalled => {}
            () = invited => is_invited = true,
        }
    };

    let stopped = node.run_until(Box::pin(until), &mut print).await;
    tracing::info!(target: TARGET, "stopped");
    stopped?;

    // A signal may have arrived while the node was closing.
    Ok(if is_invited && signalled.now_or_never().is_none() {
        NodeExit::Invited { client_port }
    } else {
        NodeExit::Stopped(printed)
    })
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

/// Builds a runtime with one worker per core and a small blocking pool, so that an idle node uses little memory.
fn node_runtime() -> Outcome<tokio::runtime::Runtime> {
    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(cores)
        .max_blocking_threads(BLOCKING_THREADS_MAX)
        // Let idle threads exit. Memory that a thread allocated and other threads freed is returned to the system when
        // that thread exits.
        .thread_keep_alive(BLOCKING_THREAD_KEEP_ALIVE)
        .thread_name("hark")
        .enable_all()
        .build()
        .while_doing("start the runtime")
}
