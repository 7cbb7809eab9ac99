//! Fetches the missing records of an origin log from another node.

use std::sync::Arc;
use std::time::Duration;

use broker_api::FetchedPartition;
use broker_partitions::replica::Replica;
use broker_partitions::topic::GossipTopic;
use broker_remote::unexpected;
use futures_util::future::BoxFuture;
use model::{NodeId, Offset, PartitionId, PartitionIndex};
use overlay::spread::RecordSource;
use tokio::sync::OwnedMutexGuard;
use tokio::time::sleep;
use tokio::time::timeout;

use super::Gossip;
use crate::fragments::ReassemblyOutcome;
use crate::rpc::{Request, Response};

const PUSH_CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The longest expected gap between two consecutive pushes of a backlog.
const PUSH_GAP_MAX: Duration = Duration::from_secs(3);
const WITHHELD_RETRY_INTERVAL: Duration = Duration::from_secs(1);
const WITHHELD_ATTEMPTS_MAX: usize = 10;

/// The lock guard that permits a pull over a slow link, on which only one pull runs at a time.
type PullTurn = Option<OwnedMutexGuard<()>>;

impl Gossip {
    pub(crate) async fn pull_for_machine(&self, node: NodeId, id: PartitionId) {
        let Some(topic) = self.topics.gossip_by_id(id.topic) else {
            return;
        };
        let pulled = match self.open_log(&topic, id.index).await {
            Ok(log) => self
                .pull_with_fallback(node, &topic, &log)
                .await
                .map(|()| log.synced_end()),
            Err(error) => Err(error.to_string()),
        };
        match pulled {
            Ok(end) => self.report_stored(id, end, RecordSource::Pulled),
            Err(why) => tracing::debug!(%node, log = %id, why, "could not pull records"),
        }
    }

    /// Pulls the next batches of a log from `source`, or else from another node that has them.
    ///
    /// A source behind a slow uplink returns no records while it is sending the same ones to another node. They are
    /// then pulled from that other node.
    async fn pull_with_fallback(
        &self,
        source: NodeId,
        topic: &GossipTopic,
        log: &Arc<Replica>,
    ) -> Result<(), String> {
        let before = log.synced_end();
        for _ in 0..WITHHELD_ATTEMPTS_MAX {
            if log.synced_end() > before
                || self.pull(source, log).await? <= before
                || log.synced_end() > before
            {
                break;
            }
            let mut other = self.other_ahead(source, topic, log).await;
            if other.is_none() {
                sleep(WITHHELD_RETRY_INTERVAL).await;
                // Look for another node again. If the source's transfer to that node has ended during the sleep,
                // pulling from the source would make it send the same records a second time.
                other = self.other_ahead(source, topic, log).await;
            }
            if let Some(other) = other {
                return self.pull(other, log).await.map(drop);
            }
        }
        Ok(())
    }

    /// Returns the nearest node other than `source` that has more of a log.
    async fn other_ahead(
        &self,
        source: NodeId,
        topic: &GossipTopic,
        log: &Replica,
    ) -> Option<NodeId> {
        let mut others = self.others_nearest_first(topic);
        others.retain(|it| *it != source);
        let mut responses = self.fetch_heads(topic, others).await.into_iter();
        let found = responses.find(|(_, ahead)| ahead.iter().any(|it| it.0 == log.id.index));
        found.map(|(node, _)| node)
    }

    /// Pulls the next batches of a log, and returns its end offset on the other node.
    pub fn pull<'a>(
        &'a self,
        node: NodeId,
        log: &'a Arc<Replica>,
    ) -> BoxFuture<'a, Result<Offset, String>> {
        Box::pin(async move {
            // On a slow link, `_turn` blocks other pulls from `node`. Hold it until the batches are stored, because the
            // next pull of this log would otherwise fetch them again.
            let Some((part, _turn)) = self.fetch_next(node, log).await? else {
                return Ok(log.synced_end());
            };
            let batches = part.batches.map_err(|error| error.to_string())?;
            if !batches.is_empty() {
                log.marks.lock().source_node = Some(node);
            }
            self.store_batches(node, log, part.start, batches).await?;
            Ok(part.end)
        })
    }

    /// Fetches the next batches. A large batch arrives in fragments, and pulls of other logs may run between the
    /// fragments. Returns `None` if a push has delivered the batches instead.
    async fn fetch_next(
        &self,
        node: NodeId,
        log: &Replica,
    ) -> Result<Option<(FetchedPartition, PullTurn)>, String> {
        let revision = self.revision_of([log.id.topic]);
        let mut may_split = true;
        loop {
            if self.arrives_by_push(log).await {
                return Ok(None);
            }

            let turn = self.wait_for_pull_turn(node).await;
            let from = log.synced_end();
            let position = may_split.then(|| self.reassembly.lock().position(log.id, from));
            let link_bytes = self.node.cluster.link_speed(node).receive_bytes;
            let request =
                pull_request(log.id, from, position, self.message_bytes().min(link_bytes));

            let (mut part, fragment) = match self.call(node, revision, request).await {
                Ok(Response::Fragment(part, fragment)) => (part, fragment),
                Ok(Response::Fetched(mut parts)) if !parts.is_empty() => {
                    return Ok(Some((parts.swap_remove(0), turn)));
                }
                Ok(Response::FetchFailed(error)) => return Err(error.to_string()),
                other => return Err(unexpected(node, other).to_string()),
            };

            let now = self.node.now();
            match self.reassembly.lock().add(now, log.id, &fragment) {
                ReassemblyOutcome::Whole(batch) => {
                    part.batches = Ok(vec![batch]);
                    return Ok(Some((part, turn)));
                }
                ReassemblyOutcome::UpTo(_) => {}
                ReassemblyOutcome::SendWhole => may_split = false,
            }
        }
    }

    /// Records that a push of a log has arrived over a slow link. Pulls of that log then wait for the next push,
    /// because they would probably send the same records over the same link.
    pub(crate) fn note_push(&self, from: NodeId, log: PartitionId) {
        if self.is_slow(from) {
            let now = self.node.now();
            let next_by = now.after(PUSH_GAP_MAX + self.node.cluster.retransmission_time(from));
            let mut pushes = self.slow_pushes.lock();
            if pushes.insert(log, next_by).is_none() {
                pushes.retain(|_, next_by| now < *next_by);
            }
        }
    }

    /// Waits while a log is being pushed over a slow link. Returns true if it has grown during the wait.
    async fn arrives_by_push(&self, log: &Replica) -> bool {
        let before = log.synced_end();
        let next_push = || Some(self.slow_pushes.lock().get(&log.id)?.since(self.node.now()));
        while let Some(wait) = next_push().filter(|it| !it.is_zero() && log.synced_end() == before)
        {
            let _ = timeout(wait, log.until(|| log.synced_end() != before)).await;
        }
        log.synced_end() > before
    }

    async fn wait_for_pull_turn(&self, node: NodeId) -> PullTurn {
        let lock = || Arc::clone(self.pull_turns.lock().entry(node).or_default());
        Some(self.is_slow(node).then(lock)?.lock_owned().await)
    }

    /// Pulls a log from another node up to `end`. Returns false if records are still missing. The caller must
    /// limit the time.
    pub fn pull_up_to<'a>(
        &'a self,
        topic: &'a GossipTopic,
        index: PartitionIndex,
        end: Offset,
        from: NodeId,
    ) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            let Ok(log) = self.open_log(topic, index).await else {
                return false;
            };
            while log.synced_end() < end {
                let before = log.synced_end();
                let pulled = self.pull(from, &log).await;
                // A concurrent push or pull may have queued the same batches.
                log.until(|| log.synced_end() != before || log.is_written())
                    .await;
                let may_withhold = self.is_slow(from) || self.node.is_edge_link(from);
                if pulled.is_ok() && log.synced_end() == before && may_withhold {
                    // The other node does not return records that it is already pushing, so wait for that push.
                    sleep(PUSH_CHECK_INTERVAL).await;
                    continue;
                }
                if pulled.is_err() || log.synced_end() == before {
                    return log.synced_end() >= end;
                }
                self.report_stored(log.id, log.synced_end(), RecordSource::Found);
            }
            true
        })
    }
}

/// Builds a pull request. If `position` is given and the next batch is large, the response is the fragment that starts
/// at that position.
fn pull_request(log: PartitionId, from: Offset, position: Option<u32>, bytes: usize) -> Request {
    let max_bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
    match position {
        Some(position) => Request::PullFragment {
            log,
            from,
            max_bytes,
            position,
        },
        None => Request::Pull {
            log,
            from,
            max_bytes,
        },
    }
}
