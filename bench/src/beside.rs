//! Measures a low-rate publisher's latency while a second publisher generates background load.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use tokio::time::sleep_until;

use crate::clock::{Clock, Tally};
use crate::message::Messages;
use crate::system::{IN_FLIGHT, Writer};

/// Interval between the measured publisher's messages.
const EVERY: Duration = Duration::from_millis(5);
/// Message size of the background publisher, in bytes.
pub(crate) const OTHER_SIZE: u32 = 1000;
/// Rate of the background publisher, in bytes per second.
const OTHER_RATE: u32 = 20_000_000;

/// Runs both publishers until the clock ends. Returns the measured tally, then the background tally.
pub(crate) async fn publish(
    writer: Writer,
    neighbour: Writer,
    size: u32,
    clock: Clock,
) -> Result<Vec<Tally>> {
    let first = tokio::spawn(singles(writer, size, clock));
    let other = tokio::spawn(steady(neighbour, clock));
    let (first, other) = tokio::try_join!(first, other).context("run a publisher")?;
    Ok(vec![first?, other?])
}

/// Publishes on a fixed schedule. A late message is timed from its scheduled time, to avoid coordinated omission.
async fn singles(mut writer: Writer, size: u32, clock: Clock) -> Result<Tally> {
    let mut tally = Tally::new(clock)?;
    let mut messages = Messages::new(size, 0, 1);
    let mut due = Instant::now();
    // Send every message scheduled before the end, however late.
    while due < clock.ends {
        let sent = wait_for(due).await;
        writer.publish(messages.make()).await?;
        tally.note(sent, 1)?;
        due += EVERY;
    }
    Ok(tally)
}

/// Publishes the background load, catching up after any stall.
async fn steady(mut writer: Writer, clock: Clock) -> Result<Tally> {
    let mut tally = Tally::new(clock)?;
    let mut messages = Messages::new(OTHER_SIZE, 0, 1);
    let bytes = IN_FLIGHT as f64 * f64::from(OTHER_SIZE);
    let every = Duration::from_secs_f64(bytes / f64::from(OTHER_RATE));
    let mut due = Instant::now();
    while !clock.is_over() {
        let sent = wait_for(due).await;
        writer.publish_many(&mut messages).await?;
        tally.note(sent, IN_FLIGHT as u64)?;
        due += every;
    }
    Ok(tally)
}

/// Waits until `due` and returns the time from which to measure latency.
async fn wait_for(due: Instant) -> Instant {
    if due < Instant::now() {
        return due;
    }
    sleep_until(due.into()).await;
    // The timer can fire up to a millisecond late, which must not count as latency.
    Instant::now()
}
