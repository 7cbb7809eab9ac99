//! Publishes to many subscribers on a fixed schedule, and checks that each receives every message once and in order.

mod audit;
mod protocol;
mod publisher;
mod schedule;
mod subscribers;

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use tokio::task::spawn_blocking;
use tokio::time::timeout_at;

use self::publisher::Publisher;
use self::schedule::Schedule;
use self::subscribers::Subscribers;
use crate::clock::WARM_UP;
use crate::figure::{self, Figures, Metric};
use crate::launcher::Launcher;
use crate::measure::used;
use crate::process::raise_file_limit;
use crate::report::note;
use crate::run::Run;
use crate::system::System;

/// Time after the end of a schedule at which missing messages count as undelivered.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(20);
/// Pause for subscriptions to reach all nodes before the first message, and for duplicates after the last one.
const QUIET_PERIOD: Duration = Duration::from_millis(500);

/// Starts the system, connects the subscribers, runs the workload and stops the system.
pub(crate) async fn run(
    run: &Run,
    launcher: &mut Launcher<'_>,
    length: Duration,
) -> Result<Figures> {
    let kind = run.kind;
    let count = run.fan_out.subscribers;
    let rate = run.fan_out.rate;
    raise_file_limit(count)?;
    let system = launcher.start(run).await?;
    let mut publisher = Publisher::connect(&system, run).await?;
    let addresses = system.addresses().to_vec();
    let subscribers = spawn_blocking(move || {
        let mut subscribers = Subscribers::connect(kind, &addresses, count)?;
        subscribers.linger(QUIET_PERIOD)?;
        anyhow::Ok(subscribers)
    });
    let subscribers = subscribers.await??;

    // The warm-up is delivered completely, so the measured CPU time covers exactly the measured deliveries.
    let warm_up = Schedule::new(Instant::now(), 0, rate, WARM_UP);
    let (mut subscribers, mut figures) =
        measure(&system, &mut publisher, subscribers, warm_up).await?;
    if subscribers.is_caught_up() {
        let ids = Vec::from_iter(system.processes().iter().map(|it| it.id().to_string()));
        note(&format!("measuring server processes {}", ids.join(",")));
        let schedule = Schedule::new(Instant::now(), warm_up.end, rate, length);
        (subscribers, figures) = measure(&system, &mut publisher, subscribers, schedule).await?;
    } else {
        note("the warm-up was never delivered completely, so the figures are those of the warm-up");
    }
    let lingered = spawn_blocking(move || subscribers.linger(QUIET_PERIOD).map(|()| subscribers));
    let subscribers = lingered.await??;
    figures.extend(subscribers.faults());
    // The side that closes first keeps its port in TIME_WAIT, and the subscribers would soon hold all free ports.
    drop(system);
    Ok(figures)
}

/// Publishes one schedule, and returns its figures once it is over and delivered, or has timed out.
async fn measure(
    system: &System,
    publisher: &mut Publisher,
    mut subscribers: Subscribers,
    schedule: Schedule,
) -> Result<(Subscribers, Figures)> {
    let before = used(system)?;
    let deadline = schedule.ends() + CATCH_UP_TIMEOUT;
    let received = spawn_blocking(move || {
        let deliveries = subscribers.receive(schedule, deadline)?;
        anyhow::Ok((subscribers, deliveries))
    });
    let published = timeout_at(deadline.into(), publisher.publish(schedule)).await;
    // Wait even if publishing has failed, so that the thread does not run into the next measurement.
    let (subscribers, deliveries) = received.await??;
    let used = used(system)?.since(before);
    let took = schedule.begins.elapsed();
    match published {
        Ok(published) => published.context("publish")?,
        Err(_) => note("the publisher is still waiting for acknowledgements"),
    }

    let undelivered = subscribers.undelivered(schedule.end);
    let mut figures = vec![
        (Metric::CatchUp, deliveries.catch_up().as_secs_f64()),
        (Metric::Undelivered, undelivered as f64),
    ];
    if !deliveries.times.is_empty() {
        figures.extend(figure::throughput(deliveries.times.len(), took, used));
        figures.extend(figure::latency(&deliveries.times));
    }
    Ok((subscribers, figures))
}
