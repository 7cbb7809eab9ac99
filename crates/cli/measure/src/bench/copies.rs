//! Waits until a topic's replicas are in sync.

use std::time::{Duration, Instant};

use harness::Node;
use http_api::{ReplicaAnswer, ReplicasAnswer};
use terminal::exit::{Failure, Outcome, While as _};
use tokio::time::sleep;

use super::connection::{Connection, request};

pub(super) const PATIENCE: Duration = Duration::from_secs(60);
const LOOK_EVERY: Duration = Duration::from_millis(20);
/// The default replication factor, given enough nodes.
const COPIES_MAX: usize = 3;

#[derive(Debug, Clone, Copy)]
pub(super) struct Led {
    pub partition: u32,
    pub leader: usize,
}

/// Waits until every partition has a leader and a full ISR for a cluster of `nodes`. Returns the leaders.
pub(super) async fn whole(node: &Node, topic: &str, nodes: usize) -> Outcome<Vec<Led>> {
    let started = Instant::now();
    let copies = nodes.min(COPIES_MAX);
    let mut connection = Connection::open(node.http).await?;
    let ask = request("GET", &format!("/replicas/{topic}"), "", b"");
    while started.elapsed() < PATIENCE {
        let answer = connection.exchange(&ask).await?;
        let answer: ReplicasAnswer =
            serde_json::from_slice(&answer).while_doing("read where the copies are")?;
        let led = |answer: &ReplicaAnswer| {
            let leader = answer.leader.filter(|_| answer.isr.len() == copies)?;
            Some(Led {
                partition: answer.partition,
                leader: usize::from(leader),
            })
        };
        if let Some(all) = answer.partitions.iter().map(led).collect() {
            return Ok(all);
        }
        sleep(LOOK_EVERY).await;
    }
    Err(Failure::failed("the copies are not in sync"))
}
