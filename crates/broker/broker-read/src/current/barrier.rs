//! Waits until the leaders of a topic show the records that they have acknowledged.
//!
//! A leader hides an acknowledged record if its publisher did not wait for the followers, or if it lies behind an open
//! transaction. Usually there is none, and the leader answers at once.

use std::sync::Arc;
use std::time::Duration;

use broker_api::{PartitionOutage, Staleness};
use broker_partitions::replica::Replica;
use broker_partitions::topic::Topic;
use broker_remote::RpcClient;
use broker_remote::codec::RpcFormat;
use futures_util::future::{BoxFuture, join};
use model::{Offset, PartitionIndex};
use tokio::time::{Instant, timeout_at};

use crate::ReadService;
use crate::rpc::{DESCRIBE_TIMEOUT, Request, Response};

const BARRIER_TIMEOUT: Duration = Duration::from_millis(500);

/// The state that the records of a partition must reach.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Barrier {
    /// The acknowledged records lie below the high watermark.
    Committed,
    /// The acknowledged records lie below the last stable offset.
    Readable,
    /// Like `Readable`, for all records that the leader has accepted so far.
    Drained,
}

wire::coded! { RpcFormat:
    enum Barrier { 0 => Committed, 1 => Readable, 2 => Drained }
}

impl ReadService {
    /// Waits briefly until these partitions have passed the barrier. Returns those that have not.
    pub fn pass_barrier(
        &self,
        topic: &Arc<Topic>,
        partitions: Vec<PartitionIndex>,
        barrier: Barrier,
    ) -> BoxFuture<'static, Vec<PartitionOutage>> {
        let remote = self.remote.clone();
        let topic = Arc::clone(topic);
        Box::pin(async move {
            let (local, elsewhere): (Vec<_>, _) =
                partitions.into_iter().partition(|it| topic.is_local(*it));
            let (local, elsewhere) = join(
                pass_locally(&topic, &local, barrier),
                pass_remotely(&remote, &topic, elsewhere, barrier),
            )
            .await;

            let held = local.into_iter().chain(elsewhere);
            held.map(|(index, why)| topic.unavailable(index, &why))
                .collect()
        })
    }
}

/// Returns the partitions that have not passed the barrier in time, with the reasons.
pub(crate) async fn pass_locally(
    topic: &Topic,
    partitions: &[PartitionIndex],
    barrier: Barrier,
) -> Vec<(PartitionIndex, String)> {
    let until = Instant::now() + BARRIER_TIMEOUT;

    // Take all targets first, so that the wait for one partition does not move the target of the next.
    let mut targets = Vec::new();
    for partition in partitions.iter().filter_map(|it| topic.partition(*it)) {
        let Some(replica) = partition.replica() else {
            continue;
        };
        let target = match barrier {
            Barrier::Committed | Barrier::Readable => replica.acknowledged_end(),
            Barrier::Drained => {
                // The lock orders this read after an append that has already passed its checks.
                let _append_lock = partition.lock_appends().await;
                replica.next_offset()
            }
        };
        targets.push((replica, target));
    }

    let mut held = Vec::new();
    for (replica, target) in targets {
        let has_passed = || obstacle(&replica, target, barrier).is_none();
        let _ = timeout_at(until, replica.until(has_passed)).await;
        let why = obstacle(&replica, target, barrier);
        held.extend(why.map(|why| (replica.id.index, why.to_string())));
    }
    held
}

fn obstacle(replica: &Replica, target: Offset, barrier: Barrier) -> Option<Staleness> {
    // A failed write moves the log's end back.
    let target = target.min(replica.next_offset());
    if replica.end() < target {
        return Some(Staleness::Uncommitted);
    }
    let is_held = barrier != Barrier::Committed && replica.stable_end() < target;
    is_held.then_some(Staleness::OpenTransaction)
}

async fn pass_remotely(
    remote: &RpcClient,
    topic: &Topic,
    partitions: Vec<PartitionIndex>,
    barrier: Barrier,
) -> Vec<(PartitionIndex, String)> {
    let request = |partitions| Request::PassBarrier {
        topic: topic.id,
        partitions,
        barrier,
    };
    let read = |response| match response {
        Response::Held(partitions) => Some(partitions),
        _ => None,
    };
    let limit = Some(DESCRIBE_TIMEOUT);
    let results = remote.request_leaders(topic.id, partitions, limit, request, read);

    let mut held = Vec::new();
    for (asked, result) in results.await {
        match result {
            Ok(partitions) => held.extend(partitions),
            // Release 0.4.0 does not know the request. Its committed records are visible all the same.
            Err(error) if error.is_refusal() && barrier != Barrier::Drained => {}
            Err(error) => {
                let why = error.into_text();
                held.extend(asked.into_iter().map(|index| (index, why.clone())));
            }
        }
    }
    held
}
