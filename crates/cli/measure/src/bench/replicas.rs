//! Waits until a topic's replicas are in sync.

use std::time::{Duration, Instant};

use harness::Node;
use http_api::{ReplicaAnswer, ReplicasAnswer};
use terminal::exit::{Failure, FailureContext as _, Outcome};
use tokio::time::sleep;
use traffic::bench::connection::{Connection, request};

pub(super) const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The default replication factor, given enough nodes.
const REPLICAS_MAX: usize = 3;

#[derive(Debug, Clone, Copy)]
pub(super) struct PartitionLeader {
    pub partition: u32,
    pub leader: usize,
}

/// Waits until every partition has a leader and a full ISR for a cluster of `nodes`. Returns the leaders.
pub(super) async fn wait_in_sync(
    node: &Node,
    topic: &str,
    nodes: usize,
) -> Outcome<Vec<PartitionLeader>> {
    let started = Instant::now();
    let replicas = nodes.min(REPLICAS_MAX);
    let mut connection = Connection::open(node.http).await?;
    let ask = request("GET", &format!("/replicas/{topic}"), "", b"");
    while started.elapsed() < WAIT_TIMEOUT {
        let answer = connection.exchange(&ask).await?;
        let answer: ReplicasAnswer =
            serde_json::from_slice(&answer).while_doing("parse the replica list")?;
        let led = |answer: &ReplicaAnswer| {
            let leader = answer.leader.filter(|_| answer.isr.len() == replicas)?;
            Some(PartitionLeader {
                partition: answer.partition,
                leader: usize::from(leader),
            })
        };
        if let Some(all) = answer.partitions.iter().map(led).collect() {
            return Ok(all);
        }
        sleep(POLL_INTERVAL).await;
    }
    Err(Failure::failed(
        "timed out waiting for the replicas to be in sync",
    ))
}
