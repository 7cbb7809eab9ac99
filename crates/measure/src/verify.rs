//! `hark verify`: writes messages, reads them back, and tells what became of each.
//!
//! ```text
//! writers ─► topic ─► readers that follow, one through each node, and a group ─► check
//!               └───► at the end everything once more, through each node ─► check
//! ```
//!
//! What was acknowledged must be there once, in order and in the partition of its key, whatever happens
//! to the nodes meanwhile.

mod check;
mod faults;
mod findings;
mod message;
mod nodes;
mod options;
mod outages;
mod progress;
mod reader;
mod report;
mod run;
mod topic;
mod writer;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::{try_join, try_join_all};
use http_api::TopicAnswer;
use terminal::context::{Context, Settings, with_client};
use terminal::exit::{Exit, Failure, Outcome};
use terminal::output::note;
use terminal::stop::StopSignal;
use tokio::time::Instant;

use self::check::Check;
use self::faults::Plan;
use self::findings::Reading;
use self::message::{SIZE_MAX, Shape};
use self::nodes::Node;
pub use self::options::VerifyArgs;
use self::report::{Layout, Report};
use self::run::{Run, State};

/// Writes, reads and reports.
pub fn run(args: VerifyArgs, mut settings: Settings) -> Outcome {
    args.check()?;
    let seed = args.seed.unwrap_or_else(any_seed);
    let plan = (!args.faults.is_empty()).then(|| Plan {
        dir: args.local_dir(),
        faults: args.faults.clone(),
        every: args.faults_every.0,
        seed,
    });
    if let Some(plan) = &plan {
        settings.server = plan.servers(&settings.server)?.into();
    }
    with_client(&settings, |context| verify(args, plan, context))
}

/// For a person who chose none; short enough to type.
pub(crate) fn any_seed() -> u64 {
    topic::random().into()
}

/// Makes the topic, lets all happen, and removes it again.
async fn verify(args: VerifyArgs, plan: Option<Plan>, mut context: Context) -> Outcome {
    let nodes = nodes::find(&context.client).await?;
    context.client.keep_learning();
    let topic = topic::make(&args, &nodes, &context).await?;
    let name = topic.name.clone();
    let mut stop = StopSignal::new()?;
    let outcome = work(&args, plan.as_ref(), &nodes, topic, &context, &mut stop).await;
    let is_of_interest = outcome.as_ref().is_ok_and(|report| !report.ok);
    let is_kept = args.keep || is_of_interest;
    let tidying = async {
        topic::remove_group(&args, &name, &context).await;
        match is_kept {
            true => note(&format!("hark: the topic {name} is still there")),
            false => topic::remove(&name, &context).await,
        }
    };
    tokio::select! {
        () = tidying => {}
        _ = stop.next() => note(&format!("hark: the topic {name} may still be there")),
    }
    let report = outcome?;
    context.out.show(&report, || report.table())?;
    context.out.flush()?;
    match report.ok {
        // The report has told it.
        true if report.interrupted => Err(Failure::new(Exit::Interrupted, "")),
        true => Ok(()),
        false => Err(Failure::failed(report.verdict())),
    }
}

async fn work(
    args: &VerifyArgs,
    plan: Option<&Plan>,
    nodes: &[Node],
    topic: TopicAnswer,
    context: &Context,
    stop: &mut StopSignal,
) -> Outcome<Report> {
    let began = Instant::now();
    let size = usize::try_from(args.size.0).unwrap_or(SIZE_MAX);
    let run = Run {
        shape: Rc::new(Shape::new(
            topic::random(),
            args.partitions_to_choose(),
            size,
        )),
        is_gossiped: args.is_gossiped(),
        topic: topic.name.parse().map_err(strange_name)?,
        began,
        ends: Cell::new(began + args.duration.0),
        is_interrupted: Cell::new(false),
        interval: Duration::from_secs_f64(f64::from(args.writers) / f64::from(args.rate)),
        written_at: Cell::new(None),
        state: RefCell::new(State::new()),
    };
    tokio::select! {
        outcome = write_and_read(&run, args, plan, nodes, context) => outcome?,
        () = progress::show(&run) => {}
        () = interrupts(&run, stop) => return Err(Failure::new(Exit::Interrupted, "interrupted")),
    }
    let layout = Layout {
        writers: args.writers,
        partitions: args.partitions_to_choose(),
        is_gossiped: run.is_gossiped,
        replication_factor: match run.is_gossiped {
            // Every node keeps it.
            true => u16::try_from(nodes.len()).unwrap_or(u16::MAX),
            false => topic.replication_factor,
        },
        size: args.size.0,
        seed: plan.map(|plan| plan.seed),
        read_through: nodes.iter().map(|node| node.name.clone()).collect(),
    };
    Ok(Report::new(&run, layout, &run.state.borrow()))
}

/// The first signal ends the writing, and what was written is still checked. Returns at the next one.
async fn interrupts(run: &Run, stop: &mut StopSignal) {
    stop.next().await;
    run.ends.set(run.ends.get().min(Instant::now()));
    run.is_interrupted.set(true);
    note("hark: checking what was written; once more to end without a report");
    stop.again().await;
}

fn strange_name(error: model::TopicNameError) -> Failure {
    Failure::failed(format!("the server made a topic of another name: {error}"))
}

async fn write_and_read(
    run: &Run,
    args: &VerifyArgs,
    plan: Option<&Plan>,
    nodes: &[Node],
    context: &Context,
) -> Outcome {
    let clients = nodes::for_writers(nodes)?;
    let writers = (0..args.writers).zip(clients.iter().cycle());
    let writing = async {
        try_join_all(writers.map(|(id, client)| writer::write(run, id, client))).await?;
        run.written_at.set(Some(Instant::now()));
        Ok(())
    };
    let faults = async {
        match plan {
            Some(plan) => plan.run(run, &context.client).await,
            None => Ok(()),
        }
    };
    let checks = |reading, count| -> Vec<RefCell<Check>> {
        let new = |_| {
            let check = Check::new(&run.shape, reading);
            RefCell::new(match run.is_gossiped {
                true => check.of_logs(),
                false => check,
            })
        };
        (0..count).map(new).collect()
    };

    let (along, group) = (
        checks(Reading::Along, nodes.len()),
        checks(Reading::Group, 1),
    );
    let followers = along.iter().enumerate();
    let followers = followers.map(|(id, it)| reader::follow(run, nodes::from(nodes, id), it));
    let members = (0..args.members as usize).flat_map(|id| {
        let through = nodes::from(nodes, id % nodes.len());
        let in_group = |it| reader::follow_in_group(run, through, topic::consumer(id), it);
        group.first().map(in_group)
    });
    let reading = try_join(try_join_all(followers), try_join_all(members));
    let reading = async {
        reading.await?;
        let written = run.written_at.get().map(|at| at.elapsed());
        run.state.borrow_mut().converged_after = written.unwrap_or_default();
        Ok(())
    };
    try_join(try_join(writing, faults), reading).await?;
    if run.is_gossiped {
        let received = nodes::copies_received(nodes).await?;
        run.state.borrow_mut().copies_received = received;
    }
    run.finish(&along);
    if args.members > 0 {
        run.finish(&group);
    }

    let again = checks(Reading::AtEnd, nodes.len());
    let readers = nodes.iter().zip(&again);
    try_join_all(readers.map(|(node, check)| reader::read_again(run, node, check))).await?;
    run.finish(&again);
    run.compare(nodes, &again);
    Ok(())
}
