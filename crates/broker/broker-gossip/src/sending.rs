//! Executes the outputs of the gossip state machine: pushes, pulls, head announcements and probes.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use broker_api::environment::LinkSpeed;
use broker_partitions::replica::{Replica, bytes_of};
use broker_partitions::topic::GossipTopic;
use futures_util::future::BoxFuture;
use model::{NodeId, Offset, PartitionId, PartitionIndex, TopicId};
use overlay::Peer;
use overlay::spread::{Input, OriginEnds, Output, PushReply, PushedRange, RecordSource};
use seglog::Store;
use tokio::sync::OwnedMutexGuard;
use tokio::time::sleep;
use wire::Batch;

use super::Gossip;
use super::logs::WRITE_POLL_INTERVAL;
use crate::rpc::{self, PushedBatches};

const MESSAGE_BYTES: usize = 4 << 20;
/// Size limit for a log whose end offset on the receiver is uncertain, to limit duplicate traffic.
const UNCERTAIN_END_BYTES: usize = 64 << 10;
const PUSH_CHECK_INTERVAL: Duration = Duration::from_millis(250);
const WITHHELD_RETRY_INTERVAL: Duration = Duration::from_secs(1);
const WITHHELD_ATTEMPTS_MAX: usize = 10;
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);

enum PushPart {
    Batches(PushedBatches),
    /// The message is full.
    Deferred,
    /// The log is missing or unreadable, or has no such records any more.
    Unavailable,
}

impl Gossip {
    pub(super) async fn execute(&self, output: Output) {
        let (Output::Push { to: peer, .. }
        | Output::Announce { to: peer, .. }
        | Output::Pull { from: peer, .. }
        | Output::Probe(peer)) = &output;
        let peer = *peer;
        let Some(node) = peer.node() else { return };
        let input = match output {
            Output::Push { parts, .. } => {
                let speed = self.report_link_speed(node);
                match self.push(node, parts, speed, |_| PushReply::Refuses).await {
                    Some(answers) => Input::Acknowledged { by: peer, answers },
                    None => Input::Silent(peer),
                }
            }
            Output::Announce {
                topic,
                heads,
                is_all,
                ..
            } => self.send_heads(node, peer, topic, (heads, is_all)).await,
            Output::Pull { log, .. } => {
                self.pull_for_machine(node, log).await;
                Input::Pulled(log)
            }
            Output::Probe(_) => {
                let max_wait = PROBE_TIMEOUT + self.node.round_trip(node) * 2;
                match self.node.cluster.answers(node, max_wait).await {
                    true => Input::Heard(peer),
                    false => Input::Silent(peer),
                }
            }
        };
        self.feed_machine(input);
    }

    /// Returns a reply for each part, or `None` if the call failed. `unavailable` replies to a part that cannot be read.
    pub(crate) async fn push(
        &self,
        node: NodeId,
        parts: Vec<PushedRange>,
        speed: LinkSpeed,
        unavailable: impl Fn(&PushedRange) -> PushReply,
    ) -> Option<Vec<PushReply>> {
        let revision = self.revision_of(parts.iter().map(|part| part.log.topic));
        let bytes_max = self.message_bytes().min(speed.send_bytes);
        let (mut pushed, mut kinds) = (Vec::new(), Vec::with_capacity(parts.len()));
        for (found, part) in self
            .read_parts(&parts, bytes_max)
            .await
            .into_iter()
            .zip(&parts)
        {
            kinds.push(match found {
                PushPart::Batches(part) => {
                    pushed.push(part);
                    None
                }
                PushPart::Deferred => Some(PushReply::Unsent),
                PushPart::Unavailable => Some(unavailable(part)),
            });
        }
        let logs: Vec<PartitionId> = pushed.iter().map(|part| part.log).collect();
        let ends = match pushed.is_empty() {
            true => Ok(Vec::new()),
            false => rpc::push(&self.remote, node, revision, pushed).await,
        };
        let mut ends = match ends {
            Ok(ends) => {
                self.remember_ends(node, &logs, &ends);
                ends.into_iter()
            }
            Err(why) => {
                tracing::debug!(%node, why, "could not push records");
                return None;
            }
        };
        let answer = |end: Option<Offset>| end.map_or(PushReply::Refuses, PushReply::Has);
        let answers = kinds
            .into_iter()
            .map(|kind| kind.unwrap_or_else(|| answer(ends.next().flatten())));
        Some(answers.collect())
    }

    fn message_bytes(&self) -> usize {
        MESSAGE_BYTES.min(self.node.rebuild.transfer_bytes_max())
    }

    fn remember_ends(&self, node: NodeId, logs: &[PartitionId], ends: &[Option<Offset>]) {
        let (last_known, now) = (&self.topics.last_known, self.node.time());
        for (log, end) in logs.iter().zip(ends) {
            if let Some(end) = *end {
                self.note_replicated(*log, end);
                last_known.update(log.topic, node, |it| it.note_end(log.index, end, now));
            }
        }
    }

    /// Returns the newest catalog revision that changed these topics. The receiver waits until it has applied it.
    pub(crate) fn revision_of(&self, topics: impl Iterator<Item = TopicId>) -> u64 {
        let topics = topics.filter_map(|id| self.topics.any_by_id(id));
        topics.map(|it| it.agreed().changed).max().unwrap_or(0)
    }

    async fn read_parts(&self, parts: &[PushedRange], bytes_max: usize) -> Vec<PushPart> {
        let logs = parts
            .iter()
            .map(|part| (*part, self.topics.replica(part.log)));
        let mut push = PushBuilder::new(logs.collect(), bytes_max);
        if push.fill(None) {
            return push.found;
        }
        let found = self.node.on_disk(move |store| {
            push.fill(Some(store));
            push.found
        });
        found.await.unwrap_or_default()
    }

    async fn send_heads(
        &self,
        node: NodeId,
        peer: Peer,
        topic: TopicId,
        (heads, is_all): (OriginEnds, bool),
    ) -> Input {
        let revision = self.revision_of([topic].into_iter());
        match rpc::exchange_heads(&self.remote, node, topic, revision, heads, is_all).await {
            Ok(heads) => Input::AnnounceResponse {
                by: peer,
                topic,
                heads,
            },
            Err(_) => Input::Silent(peer),
        }
    }

    async fn pull_for_machine(&self, node: NodeId, id: PartitionId) {
        let Some(topic) = self.topics.gossip_by_id(id.topic) else {
            return;
        };
        let pulled = match self.open_log(&topic, id.index).await {
            Ok(log) => self
                .pull_or_detour(node, &topic, &log)
                .await
                .map(|()| log.synced_end()),
            Err(error) => Err(error.to_string()),
        };
        match pulled {
            Ok(end) => self.report_stored(id, end, RecordSource::Pulled),
            Err(why) => tracing::debug!(%node, log = %id, why, "could not pull records"),
        }
    }

    /// Pulls once. A node behind a slow uplink withholds records that it sends to another node, which then has them.
    async fn pull_or_detour(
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
            let others = self
                .others_nearest_first(topic)
                .into_iter()
                .filter(|it| *it != source);
            let mut responses = self.fetch_heads(topic, others).await.into_iter();
            match responses.find(|(_, ahead)| ahead.iter().any(|(index, _)| *index == log.id.index))
            {
                Some((other, _)) => return self.pull(other, log).await.map(drop),
                None => sleep(WITHHELD_RETRY_INTERVAL).await,
            }
        }
        Ok(())
    }

    /// Pulls the next batches of a log, and returns its end offset on the other node.
    pub(crate) async fn pull(&self, node: NodeId, log: &Arc<Replica>) -> Result<Offset, String> {
        let revision = self.revision_of([log.id.topic].into_iter());
        let turn = self.wait_for_pull_turn(node).await;
        let from = log.synced_end();
        let bytes_max = self
            .message_bytes()
            .min(self.node.cluster.link_speed(node).receive_bytes);
        let part = rpc::pull(&self.remote, node, revision, log.id, from, bytes_max).await?;
        drop(turn);
        let batches = part.batches.map_err(|error| error.to_string())?;
        if !batches.is_empty() {
            log.marks.lock().source_node = Some(node);
        }
        self.store_batches(log, part.start, batches).await?;
        Ok(part.end)
    }

    async fn wait_for_pull_turn(&self, node: NodeId) -> Option<OwnedMutexGuard<()>> {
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
                while log.synced_end() == before && !log.is_written() {
                    sleep(WRITE_POLL_INTERVAL).await;
                }
                let may_withhold = self.is_slow(from) || self.node.is_edge_link(from);
                if pulled.is_ok() && log.synced_end() == before && may_withhold {
                    // The other node withholds records that it is pushing.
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

/// The builder of one push message. Logs with the smallest backlog come first and each log gets a fair share, so that
/// one overloaded origin cannot starve the other logs.
struct PushBuilder {
    /// The logs that remain to be read, with their indexes in `found`.
    logs: Vec<(usize, PushedRange, Arc<Replica>)>,
    found: Vec<PushPart>,
    left: usize,
}

impl PushBuilder {
    fn new(logs: Vec<(PushedRange, Option<Arc<Replica>>)>, left: usize) -> Self {
        let found = logs.iter().map(|_| PushPart::Unavailable).collect();
        let logs = logs.into_iter().enumerate();
        let logs = logs.filter_map(|(place, (part, log))| Some((place, part, log?)));
        let mut logs: Vec<_> = logs.collect();
        // Descending, because `fill` pops from the end.
        logs.sort_by_key(|(_, part, log)| Reverse(log.synced_end().since(part.from)));
        Self { logs, found, left }
    }

    /// Reads the remaining logs. Returns false if it needs the disk and `store` is `None`.
    fn fill(&mut self, store: Option<&dyn Store>) -> bool {
        while let Some((place, part, log)) = self.logs.last() {
            let share = share_of(part, self.left / self.logs.len());
            let found = if self.left == 0 {
                PushPart::Deferred
            } else if let Some(batches) = log.cache.tail.batches(part.from, share) {
                pushed(part, log, batches)
            } else if let Some(store) = store {
                let from = part.from.max(log.start());
                match store.read(log.id, from, share) {
                    Ok(batches) if !batches.is_empty() => pushed(part, log, batches),
                    _ => PushPart::Unavailable,
                }
            } else {
                return false;
            };
            if let PushPart::Batches(part) = &found {
                self.left = self.left.saturating_sub(bytes_of(&part.batches));
            }
            if let Some(place) = self.found.get_mut(*place) {
                *place = found;
            }
            self.logs.pop();
        }
        true
    }
}

fn share_of(part: &PushedRange, left: usize) -> usize {
    match part.is_sure {
        true => left,
        false => left.min(UNCERTAIN_END_BYTES),
    }
}

fn pushed(part: &PushedRange, log: &Replica, batches: Vec<Batch>) -> PushPart {
    PushPart::Batches(PushedBatches {
        log: part.log,
        scope: u8::try_from(part.scope).unwrap_or(u8::MAX),
        start: log.start(),
        batches,
    })
}

#[cfg(test)]
mod tests {
    use broker_partitions::replica::testing::{batch_of, offset, partition, replica};
    use model::LeaderEpoch;

    use super::*;

    /// Returns a log with this number of batches of about 1 KB each, all cached in memory.
    fn log(index: u32, batches: u64) -> (PushedRange, Option<Arc<Replica>>) {
        let id = partition(1, index);
        let log = replica(id, model::Mode::Gossip, offset(batches));
        for base in 0..batches {
            let batch = batch_of(1, 1000).placed_at(offset(base), LeaderEpoch(0));
            log.cache.tail.push(batch);
        }
        let part = PushedRange {
            log: id,
            from: Offset::ZERO,
            scope: 0,
            is_sure: true,
        };
        (part, Some(Arc::new(log)))
    }

    #[tokio::test(start_paused = true)]
    async fn a_busy_log_does_not_starve_other_logs() {
        let backlogs = [500, 2, 400, 1];
        let logs = (0..).zip(backlogs);
        let logs = logs.map(|(index, batches)| log(index, batches));
        let mut push = PushBuilder::new(logs.collect(), 100_000);
        assert!(push.fill(None));
        let counts = push.found.iter().map(|found| match found {
            PushPart::Batches(pushed) => pushed.batches.len(),
            PushPart::Deferred | PushPart::Unavailable => 0,
        });
        let counts: Vec<usize> = counts.collect();
        // The short logs are sent in full, and the long ones share the remaining space.
        assert_eq!([counts[1], counts[3]], [2, 1]);
        assert!(counts[0] > 40 && counts[2] > 40, "{counts:?}");
    }
}
