//! Measures the outage and the lost messages after a partition's leader is killed.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tokio::time::sleep;

use super::cluster::Cluster;
use super::consumer::{BACKLOG, Consumer};
use super::producer::{FAST_RETRIES, Producer};
use super::topic::Topic;
use crate::figure::{Figures, Metric};
use crate::run::Run;

const SEND_INTERVAL: Duration = Duration::from_millis(1);

/// Produces to a new topic at a steady rate, and kills the leader halfway through.
pub(super) async fn run(cluster: &mut Cluster, run: &Run, length: Duration) -> Result<Figures> {
    cluster.start_missing_nodes().await?;
    let topic = &cluster.create_topic(run).await?;
    let producer = topic
        .spawn(|topic| {
            let mut producer = Producer::connect(topic, &FAST_RETRIES)?;
            producer.send_first().map(|()| producer)
        })
        .await?;
    cluster.settle().await?;
    let leader = cluster.leader(topic).await?;
    let killed = async {
        sleep(length / 2).await;
        cluster.kill(leader)
    };
    let produced = topic.spawn(move |_| produce(producer, length));
    let ((acknowledged, outage), ()) = tokio::try_join!(produced, killed)?;
    let lost = topic.spawn(move |topic| lost(topic, acknowledged)).await?;
    Ok(vec![
        (Metric::Outage, outage.as_secs_f64()),
        (Metric::Lost, lost as f64),
    ])
}

/// Returns the number of acknowledged messages, and the longest time without an acknowledgement.
fn produce(mut producer: Producer, length: Duration) -> Result<(u64, Duration)> {
    let began = Instant::now();
    let mut last = began;
    let mut longest = Duration::ZERO;
    let mut note = || {
        longest = longest.max(last.elapsed());
        last = Instant::now();
    };
    let mut sent = 1;
    while began.elapsed() < length {
        producer.send(0, sent..sent + 1)?;
        sent += 1;
        std::thread::sleep(SEND_INTERVAL);
        while producer.poll()?.is_some() {
            note();
        }
    }
    while producer.wait()?.is_some() {
        note();
    }
    Ok((sent, longest))
}

/// Reads the topic, and counts the acknowledged messages that are missing.
fn lost(topic: &Topic, acknowledged: u64) -> Result<usize> {
    let consumer = Consumer::connect(topic, &BACKLOG)?;
    consumer.start(topic, 0)?;
    let mut found = HashSet::new();
    for _ in 0..consumer.stored {
        let number = consumer.next()?;
        ensure!(found.insert(number), "message {number} was stored twice");
    }
    Ok((0..acknowledged)
        .filter(|number| !found.contains(number))
        .count())
}
