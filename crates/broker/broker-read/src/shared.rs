//! Shares calls to leaders among all readers on this node, so that each record is transferred to the node about once.
//!
//! Readers at the same positions join one [call](flights). Readers that arrive later find the batches of that call in
//! the cache of [recent](recent) batches. Every response still involves a call, so the log bounds in it are always the
//! leader's.

pub(crate) mod flights;
mod recent;

use std::sync::Arc;
use std::time::Duration;

use broker_api::error::Outage;
use broker_api::{FetchedPartition, Isolation, is_unresolved};
use broker_remote::{PartitionEpoch, RpcClient, RpcError};
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use model::{LeaderEpoch, NodeId, Offset, PartitionIndex, TopicId};
use parking_lot::Mutex;
use sorted::Order as _;
use wire::cursor::Cursor;

use self::flights::InFlightCalls;
use self::recent::{LogKey, RecentBatches};
use crate::current::ConfirmationRounds;
use crate::{FetchSize, rpc};

pub(crate) type FetchResult = Result<Vec<FetchedPartition>, RpcError>;
type WatchKey = (NodeId, Vec<(TopicId, Vec<(PartitionIndex, Offset)>)>);
type FetchKey = (
    TopicId,
    (FetchSize, Isolation),
    Vec<(PartitionIndex, LeaderEpoch, Offset)>,
);

#[derive(Debug)]
pub struct SharedLeaderCalls {
    pub(crate) remote: RpcClient,
    fetches: InFlightCalls<FetchKey, FetchResult>,
    watches: InFlightCalls<WatchKey, Result<Vec<TopicId>, Outage>>,
    recent: Mutex<RecentBatches>,
    pub(crate) confirmations: ConfirmationRounds,
}

/// A fetch from the leader of some partitions.
#[derive(Debug)]
pub(crate) struct LeaderFetch {
    pub(crate) leader: NodeId,
    pub(crate) revision: u64,
    pub(crate) topic: TopicId,
    /// In the order in which the leader serves them.
    pub(crate) positions: Vec<(PartitionEpoch, Offset)>,
    pub(crate) size: FetchSize,
    pub(crate) isolation: Isolation,
    pub(crate) wait: Duration,
}

impl SharedLeaderCalls {
    pub fn new(remote: RpcClient) -> Arc<Self> {
        Arc::new(Self {
            remote,
            fetches: InFlightCalls::default(),
            watches: InFlightCalls::default(),
            recent: Mutex::default(),
            confirmations: ConfirmationRounds::default(),
        })
    }

    /// Returns the batches at the positions. If the fetch has no wait, the response includes everything that was
    /// committed before this call.
    pub(crate) fn fetch(self: &Arc<Self>, fetch: LeaderFetch) -> BoxFuture<'static, FetchResult> {
        let key = fetch.key();
        let wait = fetch.wait;
        // Do not join an earlier long poll with an unresolved position, because it may resolve "latest" to an earlier offset.
        let is_own = !wait.is_zero() && fetch.positions.iter().any(|(_, at)| is_unresolved(*at));
        let call = || Arc::clone(self).fetch_after_recent(fetch).boxed();
        if is_own {
            call()
        } else {
            self.fetches.join(key, wait, call).boxed()
        }
    }

    /// Returns true if the fetch would join one that already waits at its leader.
    pub(crate) fn is_fetching(&self, fetch: &LeaderFetch) -> bool {
        self.fetches.is_waiting(fetch.key(), fetch.wait)
    }

    /// Waits for records after any of `cursors`, and returns the topics that have some.
    pub(crate) fn watch(
        &self,
        leader: NodeId,
        cursors: Vec<Cursor>,
        wait: Duration,
    ) -> BoxFuture<'static, Result<Vec<TopicId>, Outage>> {
        let key = watch_key(leader, &cursors);
        let call = || {
            let remote = self.remote.clone();
            async move { rpc::watch(&remote, leader, cursors, wait).await }.boxed()
        };
        self.watches.join(key, wait, call).boxed()
    }

    pub(crate) fn is_watching(&self, leader: NodeId, cursors: &[Cursor], wait: Duration) -> bool {
        self.watches.is_waiting(watch_key(leader, cursors), wait)
    }

    /// Serves a fetch from the cache of recent batches, and asks the leader only for the batches that follow those.
    async fn fetch_after_recent(self: Arc<Self>, mut fetch: LeaderFetch) -> FetchResult {
        let topic = fetch.topic;
        let size = fetch.size;
        let isolation = fetch.isolation;
        let log = |partition: PartitionEpoch| LogKey {
            topic,
            index: partition.index,
            epoch: partition.epoch,
            isolation,
            may_be_trimmed: size.max_records.is_some(),
        };

        let mut asked = Vec::with_capacity(fetch.positions.len());
        let mut room = size.max_bytes;
        for (partition, at) in &mut fetch.positions {
            let recent = self.recent.lock().read(log(*partition), at, &mut room);
            if !recent.is_empty() {
                fetch.wait = Duration::ZERO;
            }
            asked.push((*partition, *at, recent));
        }

        fetch.size.max_bytes = room.max(1);
        let mut parts = rpc::fetch(&self.remote, fetch).await?;
        for (part, (partition, at, mut recent)) in parts.iter_mut().zip(asked) {
            self.recent.lock().add(log(partition), at, part);
            if !recent.is_empty() {
                // Drop any error: it concerns the batches after the recent ones, so the next fetch hits it again.
                recent.extend(part.batches.iter().flatten().cloned());
                part.batches = Ok(recent);
            }
        }

        Ok(parts)
    }
}

impl LeaderFetch {
    fn key(&self) -> FetchKey {
        let mut positions = Vec::from_iter(
            self.positions
                .iter()
                .map(|(it, at)| (it.index, it.epoch, *at)),
        );
        positions.order();
        (self.topic, (self.size, self.isolation), positions)
    }
}

fn watch_key(leader: NodeId, cursors: &[Cursor]) -> WatchKey {
    (
        leader,
        cursors
            .iter()
            .map(|it| (it.topic(), it.positions().to_vec()))
            .collect(),
    )
}
