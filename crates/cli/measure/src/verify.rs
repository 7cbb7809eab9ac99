//! `hark verify`: writes messages, reads them back and checks every one.
//!
//! ```text
//! writers ─► topic ─► live readers, one per node, and a consumer group ─► check
//!               └───► a final full read through each node ─► check
//! ```
//!
//! Every acknowledged message must appear exactly once, in order and in its key's partition, despite node failures.
//! With `--queue`, the workers of a [`queue`] replace the readers.

mod faults;
mod options;
mod report;
mod topic;

use std::cell::{Cell, RefCell};
use std::time::Duration;

use analysis::event::{DeliveryExpectation, Event, Receiver};
use futures_util::future::{try_join, try_join_all};
use http_api::TopicAnswer;
use terminal::context::Context;
use terminal::exit::{Exit, Failure, Outcome};
use terminal::output::note;
use terminal::stop::StopSignal;
use terminal::text::counted;
use tokio::time::Instant;
use traffic::log::EventLog;
use traffic::message::{MessageTemplate, checked_size};
use traffic::nodes::{self, Node};
use traffic::progress::ProgressDisplay;
use traffic::verify::check::ReadChecker;
use traffic::verify::findings::ReaderKind;
use traffic::verify::run::Run;
use traffic::verify::{queue, reader};
use traffic::{TrafficSettings, random, sender};
use user_input::settings::{Settings, with_client};

use self::faults::Plan;
pub use self::options::VerifyArgs;
use self::report::{Layout, Report};

pub fn run(args: VerifyArgs, mut settings: Settings) -> Outcome {
    args.check()?;
    let seed = args.seed.unwrap_or_else(any_seed);
    let plan = (!args.faults.is_empty()).then(|| Plan {
        dir: args.local_dir(),
        faults: args.faults.iter().map(|it| it.fault()).collect(),
        every: args.faults_every.0,
        seed,
    });
    if let Some(plan) = &plan {
        settings.server = plan.servers(&settings.server)?.into();
    }
    with_client(&settings, |context| verify(args, plan, context))
}

/// Returns a random seed that is short enough to type.
pub(crate) fn any_seed() -> u64 {
    random().into()
}

async fn verify(args: VerifyArgs, plan: Option<Plan>, mut context: Context) -> Outcome {
    let nodes = nodes::find(&context.client).await?;
    let log = EventLog::create(args.log.as_deref())?;
    context.client.keep_refreshing_servers();

    let topic = topic::create(args.topic_name(), &args, &nodes, &context).await?;
    let name = topic.name.clone();
    if args.queue {
        topic::create_queue(&args, &name, &nodes, &context).await?;
    }

    let mut stop = StopSignal::new()?;
    let run = begin(&args, &topic, &nodes, log)?;
    let outcome = work(&run, &args, plan.as_ref(), &nodes, &context, &mut stop).await;
    let layout = layout(&args, plan.as_ref(), &nodes, &topic);
    let outcome = outcome.map(|()| Report::new(&run, layout, &run.state.borrow()));
    let logged = end(run, &outcome);

    let has_problems = outcome.as_ref().is_ok_and(|report| !report.ok);
    let is_kept = args.keep || has_problems;
    tokio::select! {
        () = clean_up(&args, &name, is_kept, &context) => {}
        _ = stop.next() => note(&format!("hark: the topic {name} may still be there")),
    }

    let report = outcome?;
    context.out.show(&report, || report.table())?;
    logged?;
    if !report.ok {
        Err(Failure::failed(report.verdict()))
    } else if report.interrupted {
        // The report already says that the run was interrupted.
        Err(Failure::new(Exit::Interrupted, ""))
    } else {
        Ok(())
    }
}

/// Deletes the run's group and, unless `is_kept`, its topics. With `--queue` the group is a queue, which is kept with
/// the topics, because the state of its jobs helps to investigate a problem.
async fn clean_up(args: &VerifyArgs, name: &str, is_kept: bool, context: &Context) {
    if args.queue && is_kept {
        note(&format!("hark: the queue {name} is still there"));
    } else {
        topic::remove_group(args, name, context).await;
    }
    let failed = args.queue.then(|| queue::failed_topic(name));
    for name in [name].into_iter().chain(failed.as_deref()) {
        if is_kept {
            note(&format!("hark: the topic {name} is still there"));
        } else {
            topic::remove(name, context).await;
        }
    }
}

fn begin(args: &VerifyArgs, topic: &TopicAnswer, nodes: &[Node], log: EventLog) -> Outcome<Run> {
    let size = checked_size(args.size, "")?;
    let mut shape = MessageTemplate::new(random(), args.partitions_to_choose(), size);
    shape.has_unkeyed_writers = args.queue;
    let interval = Duration::from_secs_f64(f64::from(args.writers) / f64::from(args.rate));
    let invalid =
        |why| Failure::failed(format!("the server returned an invalid topic name: {why}"));
    let name = topic.name.parse().map_err(invalid)?;
    let run = Run {
        traffic: TrafficSettings::new(name, shape, interval, Some(args.duration.0)),
        is_gossiped: args.is_gossiped(),
        log: RefCell::new(log),
        receivers: Cell::new(0),
        state: RefCell::default(),
    };
    let senders = counted(args.writers.into(), "sender");
    let setup = format!(
        "{senders}, messages of {}, {} per second",
        args.size, args.rate
    );
    run.emit(&run.traffic.start("verify", setup, nodes));
    Ok(run)
}

/// Closes the log. First adds the run's own verdict, to cover problems that `hark analyze` cannot detect.
fn end(run: Run, outcome: &Outcome<Report>) -> Outcome {
    let problem = match outcome {
        Ok(report) => (!report.ok).then(|| format!("the run itself found {}", report.verdict())),
        Err(failure) if failure.exit == Exit::Interrupted => None,
        Err(failure) => Some(format!("the run has failed: {failure}")),
    };
    if let Some(what) = problem {
        run.emit(&Event::Problem { what });
    }
    run.emit(&Event::End {
        at: run.traffic.now(),
    });
    run.log.into_inner().finish()
}

async fn work(
    run: &Run,
    args: &VerifyArgs,
    plan: Option<&Plan>,
    nodes: &[Node],
    context: &Context,
    stop: &mut StopSignal,
) -> Outcome {
    let bar = ProgressDisplay::new(Some(args.duration.0.as_secs()), "{pos}/{len} s");
    let writing = write_under_faults(run, args, plan, nodes, context);
    let checking = async {
        if args.queue {
            queue::process(run, args.workers(), nodes, &context.client, writing).await
        } else {
            read(run, args, nodes, writing).await
        }
    };
    tokio::select! {
        outcome = checking => outcome,
        () = bar.show(|| run.progress()) => Ok(()),
        () = run.traffic.interrupts(stop) => Err(Failure::interrupted()),
    }
}

fn layout(args: &VerifyArgs, plan: Option<&Plan>, nodes: &[Node], topic: &TopicAnswer) -> Layout {
    Layout {
        writers: args.writers,
        partitions: args.partitions_to_choose(),
        is_gossiped: args.is_gossiped(),
        replication_factor: if args.is_gossiped() {
            // A node receives the messages of a gossip topic while the topic is read on it. The run reads through every
            // node, so every node holds a replica.
            u16::try_from(nodes.len()).unwrap_or(u16::MAX)
        } else {
            topic.replication_factor
        },
        size: args.size.0,
        seed: plan.map(|plan| plan.seed),
        read_through: nodes.iter().map(|node| node.name.clone()).collect(),
        node_names: nodes::names(nodes),
    }
}

async fn write_under_faults(
    run: &Run,
    args: &VerifyArgs,
    plan: Option<&Plan>,
    nodes: &[Node],
    context: &Context,
) -> Outcome {
    let writing = async {
        let emit = |event: &Event| run.emit(event);
        let write = |id| sender::send(&run.traffic, id, u64::MAX, nodes, &emit);
        try_join_all((0..args.writers).map(write)).await?;
        run.traffic.written_at.set(Some(Instant::now()));
        Ok(())
    };
    let faults = async {
        match plan {
            Some(plan) => plan.run(run, &context.client).await,
            None => Ok(()),
        }
    };
    try_join(writing, faults).await.map(drop)
}

/// Runs the live readers concurrently with `writing`, and then rereads the topic.
async fn read(
    run: &Run,
    args: &VerifyArgs,
    nodes: &[Node],
    writing: impl Future<Output = Outcome>,
) -> Outcome {
    let names = || nodes.iter().map(|it| it.name.clone());
    let along = checks(run, ReaderKind::Live, names());
    let group = (args.members > 0).then(|| "group".to_owned());
    let group = checks(run, ReaderKind::Group, group);
    let followers = along.iter().enumerate();
    let followers = followers.map(|(id, it)| reader::follow(run, nodes::from(nodes, id), None, it));
    let members = (0..args.members as usize).flat_map(|id| {
        let through = nodes::from(nodes, id % nodes.len());
        let in_group = |it| reader::follow(run, through, Some(topic::consumer(id)), it);
        group.first().map(in_group)
    });
    let reading = try_join(try_join_all(followers), try_join_all(members));
    let reading = async {
        reading.await?;
        let written = run.traffic.written_at.get().map(|at| at.elapsed());
        run.state.borrow_mut().converged_after = written.unwrap_or_default();
        Ok(())
    };
    try_join(writing, reading).await?;
    if run.is_gossiped {
        let received = nodes::copies_received(nodes).await?;
        run.state.borrow_mut().copies_received = received;
    }
    run.finish(&along);
    run.finish(&group);

    let again = checks(run, ReaderKind::AtEnd, names().map(|it| it + ", again"));
    let readers = nodes.iter().zip(&again);
    try_join_all(readers.map(|(node, check)| reader::follow(run, vec![node], None, check))).await?;
    run.finish(&again);
    run.compare(nodes, &again);
    Ok(())
}

/// Creates a checker for each named reader, and writes a `Receiver` event for the reader to the event log.
fn checks(
    run: &Run,
    reading: ReaderKind,
    names: impl IntoIterator<Item = String>,
) -> Vec<RefCell<ReadChecker>> {
    let new = |name| {
        let mut check = ReadChecker::new(&run.traffic.shape, reading);
        check.receiver = run.receivers.replace(run.receivers.get() + 1);
        run.emit(&Event::Receiver(Receiver {
            at: run.traffic.now(),
            receiver: check.receiver,
            name,
            duty: match reading {
                ReaderKind::Group => DeliveryExpectation::Group,
                ReaderKind::Live | ReaderKind::AtEnd => DeliveryExpectation::Own,
            },
        }));
        RefCell::new(if run.is_gossiped {
            check.of_logs()
        } else {
            check
        })
    };
    names.into_iter().map(new).collect()
}
