//! The workloads. Each publisher is a task with its own connection.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::clock::{Clock, Tally};
use crate::message::Messages;
use crate::run::Load;
use crate::system::{Reader, Writer};

/// Pause between messages under the `delivery` load.
pub(crate) const PAUSE: Duration = Duration::from_millis(2);
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for one attempt under the `crash` load.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// Delay before retrying a failed publish.
const BACK_OFF: Duration = Duration::from_millis(10);
/// Total time allowed for retrying one message.
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) const fn publishers(load: Load) -> usize {
    match load {
        Load::Batches => 16,
        Load::Queue | Load::QueueSingles => 4,
        Load::Singles | Load::Crash => 64,
        _ => 1,
    }
}

/// Runs all writers until the clock ends. Returns their tallies in the same order.
pub(crate) async fn publish(
    load: Load,
    writers: Vec<Writer>,
    size: u32,
    clock: Clock,
) -> Result<Vec<Tally>> {
    let count = writers.len() as u64;
    let mut tasks = JoinSet::new();
    for (index, mut writer) in (0..).zip(writers) {
        let messages = Messages::new(size, index, count);
        tasks.spawn(async move {
            let done = match load {
                Load::Stream if matches!(writer, Writer::Hark(_)) => {
                    singles(writer, messages, clock).await
                }
                Load::Batches | Load::Stream | Load::Queue | Load::QueueSingles => {
                    writer.flood(messages, clock).await
                }
                Load::Crash => singles_with_retries(writer, messages, clock).await,
                _ => singles(writer, messages, clock).await,
            };
            done.map(|tally| (index, tally))
        });
    }
    let mut done = Vec::new();
    while let Some(publisher) = tasks.join_next().await {
        done.push(publisher.context("run a publisher")??);
    }
    done.sort_by_key(|(index, _)| *index);
    Ok(done.into_iter().map(|(_, tally)| tally).collect())
}

/// Publishes one message at a time.
async fn singles(mut writer: Writer, mut messages: Messages, clock: Clock) -> Result<Tally> {
    let mut tally = Tally::new(clock)?;
    while !clock.is_over() {
        let message = messages.make();
        let sent = Instant::now();
        writer.publish(message).await?;
        tally.note(sent, 1)?;
    }
    Ok(tally)
}

/// Publishes one message at a time, retrying each until it is acknowledged.
async fn singles_with_retries(
    mut writer: Writer,
    mut messages: Messages,
    clock: Clock,
) -> Result<Tally> {
    let mut tally = Tally::new(clock)?;
    while !clock.is_over() {
        let message = messages.make();
        let sent = Instant::now();
        loop {
            match timeout(REQUEST_TIMEOUT, writer.publish(message.clone())).await {
                Ok(Ok(())) => break,
                Ok(Err(error)) if sent.elapsed() > RETRY_TIMEOUT => return Err(error),
                Err(_) if sent.elapsed() > RETRY_TIMEOUT => bail!("no acknowledgement"),
                Ok(Err(_)) => sleep(BACK_OFF).await,
                Err(_) => {}
            }
        }
        tally.note(sent, 1)?;
        tally.moments.push(Instant::now());
    }
    Ok(tally)
}

/// Publishes one message at a time and measures the latency until the reader receives it.
pub(crate) async fn deliver(
    mut writer: Writer,
    mut reader: Reader,
    size: u32,
    clock: Clock,
) -> Result<Tally> {
    let mut tally = Tally::new(clock)?;
    let mut messages = Messages::new(size, 0, 1);
    while !clock.is_over() {
        let message = messages.make();
        let sent = Instant::now();
        let delivered = async {
            let number = reader.next().await?;
            Ok((number, sent.elapsed()))
        };
        let both = async { tokio::try_join!(writer.publish(message), delivered) };
        let ((), (number, took)) = timeout(DELIVERY_TIMEOUT, both)
            .await
            .context("a message was not delivered")??;
        ensure!(number == tally.total, "message {number} is out of order");
        tally.note_time(took, 1)?;
        sleep(PAUSE).await;
    }
    Ok(tally)
}
