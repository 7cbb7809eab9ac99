//! Carries out what the machine wants sent.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use model::{NodeId, Offset, PartitionId, PartitionIndex, TopicId};
use overlay::Peer;
use overlay::spread::{Answer, Came, Heads, Input, Output, Part};
use seglog::Store;
use wire::Batch;

use super::Gossip;
use crate::remote::Pushed;
use crate::replica::{Replica, bytes_of};
use crate::topic::GossipedTopic;

/// How much one message brings.
const MESSAGE_BYTES: usize = 4 << 20;
/// The same of a log of which the other node may have more than is known.
const UNSURE_BYTES: usize = 64 << 10;
/// How long a node has to give a sign of life.
const PROBE_PATIENCE: Duration = Duration::from_millis(500);

/// What was found of one part of a push.
enum Found {
    Batches(Pushed),
    /// There is no room for it now.
    Later,
    /// It cannot be had.
    Nothing,
}

impl Gossip {
    pub(super) async fn carry_out(&self, output: Output) {
        let (Output::Push { to: peer, .. }
        | Output::Tell { to: peer, .. }
        | Output::Pull { from: peer, .. }
        | Output::Probe(peer)) = &output;
        let peer = *peer;
        let Some(node) = peer.node() else { return };
        let inputs = match output {
            Output::Push { parts, .. } => self.push(node, peer, parts).await,
            Output::Tell {
                topic,
                heads,
                is_all,
                ..
            } => self.tell(node, peer, topic, (heads, is_all)).await,
            Output::Pull { log, .. } => self.pull_for_machine(node, log).await,
            Output::Probe(_) => {
                let patience = PROBE_PATIENCE + self.node.round_trip(node) * 2;
                match self.node.cluster.answers(node, patience).await {
                    true => vec![Input::Heard(peer)],
                    false => vec![Input::Silent(peer)],
                }
            }
        };
        for input in inputs {
            self.tell_machine(input);
        }
    }

    async fn push(&self, node: NodeId, peer: Peer, parts: Vec<Part>) -> Vec<Input> {
        let revision = self.revision_of(parts.iter().map(|part| part.log.topic));
        let (mut pushed, mut kinds) = (Vec::new(), Vec::with_capacity(parts.len()));
        for found in self.find_parts(parts).await {
            kinds.push(match found {
                Found::Batches(part) => {
                    pushed.push(part);
                    None
                }
                Found::Later => Some(Answer::Unsent),
                Found::Nothing => Some(Answer::Refuses),
            });
        }
        let ends = match pushed.is_empty() {
            true => Ok(Vec::new()),
            false => self.remote.push(node, revision, pushed).await,
        };
        let mut ends = match ends {
            Ok(ends) => ends.into_iter(),
            Err(why) => {
                tracing::debug!(%node, why, "records are not pushed");
                return vec![Input::Silent(peer)];
            }
        };
        let answer = |end: Option<Offset>| end.map_or(Answer::Refuses, Answer::Has);
        let answers = kinds
            .into_iter()
            .map(|kind| kind.unwrap_or_else(|| answer(ends.next().flatten())));
        vec![Input::Acknowledged {
            by: peer,
            answers: answers.collect(),
        }]
    }

    /// The newest change of these topics: a node that does not know one yet waits for it.
    fn revision_of(&self, topics: impl Iterator<Item = TopicId>) -> u64 {
        let topics = topics.filter_map(|id| self.topics.any_by_id(id));
        topics
            .map(|topic| topic.agreed().changed)
            .max()
            .unwrap_or(0)
    }

    /// Finds what is to be sent of each log, as far as there is room.
    async fn find_parts(&self, parts: Vec<Part>) -> Vec<Found> {
        let logs = parts.into_iter().map(|part| {
            let log = self.topics.replica(part.log);
            (part, log)
        });
        let mut finding = Finding::new(logs.collect(), MESSAGE_BYTES);
        if finding.fill(None) {
            return finding.found;
        }
        let found = self.node.on_disk(move |store| {
            finding.fill(Some(store));
            finding.found
        });
        found.await.unwrap_or_default()
    }

    async fn tell(
        &self,
        node: NodeId,
        peer: Peer,
        topic: TopicId,
        (heads, is_all): (Heads, bool),
    ) -> Vec<Input> {
        let revision = self.revision_of([topic].into_iter());
        match self
            .remote
            .exchange_heads(node, topic, revision, heads, is_all)
            .await
        {
            Ok(heads) => vec![Input::Told {
                by: peer,
                topic,
                heads,
            }],
            Err(_) => vec![Input::Silent(peer)],
        }
    }

    async fn pull_for_machine(&self, node: NodeId, id: PartitionId) -> Vec<Input> {
        let Some(topic) = self.topics.gossiped_by_id(id.topic) else {
            return vec![Input::Pulled(id)];
        };
        let pulled = match self.log_of(&topic, id.index).await {
            Ok(log) => self.pull(node, &log).await.map(|()| log.synced_end()),
            Err(error) => Err(error.to_string()),
        };
        match pulled {
            Ok(end) => {
                let came = Came::Pulled;
                vec![Input::Stored { log: id, end, came }, Input::Pulled(id)]
            }
            Err(why) => {
                tracing::debug!(%node, log = %id, why, "nothing was pulled");
                vec![Input::Pulled(id)]
            }
        }
    }

    /// Gets what comes next of a log from another node.
    pub(crate) async fn pull(&self, node: NodeId, log: &Arc<Replica>) -> Result<(), String> {
        let revision = self.revision_of([log.id.topic].into_iter());
        let part = self
            .remote
            .pull(node, revision, log.id, log.synced_end(), MESSAGE_BYTES)
            .await?;
        let batches = part.batches.map_err(|error| error.to_string())?;
        if !batches.is_empty() {
            log.marks.lock().elder = Some(node);
        }
        self.take_batches(log, part.start, batches).await
    }

    /// Gets a log up to here from another node. False if something is still missing.
    pub(crate) async fn pull_up_to(
        &self,
        topic: &GossipedTopic,
        index: PartitionIndex,
        end: Offset,
        from: NodeId,
    ) -> bool {
        let Ok(log) = self.log_of(topic, index).await else {
            return false;
        };
        while log.synced_end() < end {
            let before = log.synced_end();
            let pulled = self.pull(from, &log).await;
            if pulled.is_err() || log.synced_end() == before {
                return log.synced_end() >= end;
            }
            self.tell_machine(Input::Stored {
                log: log.id,
                end: log.synced_end(),
                came: Came::Found,
            });
        }
        true
    }
}

/// Fills a message. Logs with the smallest backlogs come first and each has its share, so that a node that publishes more
/// than can be sent does not hold up the others.
struct Finding {
    /// With their places in the question.
    logs: Vec<(usize, Part, Arc<Replica>)>,
    found: Vec<Found>,
    left: usize,
}

impl Finding {
    fn new(logs: Vec<(Part, Option<Arc<Replica>>)>, left: usize) -> Self {
        let found = logs.iter().map(|_| Found::Nothing).collect();
        let logs = logs.into_iter().enumerate();
        let logs = logs.filter_map(|(place, (part, log))| Some((place, part, log?)));
        let mut logs: Vec<_> = logs.collect();
        // The last one is taken first.
        logs.sort_by_key(|(_, part, log)| Reverse(log.synced_end().since(part.from)));
        Self { logs, found, left }
    }

    /// Goes on until a log is not in memory and there is no store to read it from; true once nothing is left to find.
    fn fill(&mut self, store: Option<&dyn Store>) -> bool {
        while let Some((place, part, log)) = self.logs.last() {
            let share = share_of(part, self.left / self.logs.len());
            let found = if self.left == 0 {
                Found::Later
            } else if let Some(batches) = log.cache.tail.batches(part.from, share) {
                pushed(part, log, batches)
            } else if let Some(store) = store {
                let from = part.from.max(log.start());
                match store.read(log.id, from, share) {
                    Ok(batches) if !batches.is_empty() => pushed(part, log, batches),
                    _ => Found::Nothing,
                }
            } else {
                return false;
            };
            if let Found::Batches(part) = &found {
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

/// How much may be sent of one log.
fn share_of(part: &Part, left: usize) -> usize {
    if part.is_sure {
        left
    } else {
        left.min(UNSURE_BYTES)
    }
}

fn pushed(part: &Part, log: &Replica, batches: Vec<Batch>) -> Found {
    Found::Batches(Pushed {
        log: part.log,
        scope: u8::try_from(part.scope).unwrap_or(u8::MAX),
        start: log.start(),
        batches,
    })
}

/// A log of a topic, and how far it is.
pub(super) type Head = (PartitionIndex, Offset);

#[cfg(test)]
mod tests {
    use model::{LeaderEpoch, Record, Timestamp};
    use seglog::Bounds;
    use tokio::runtime::Handle;
    use wire::BatchBuilder;

    use super::*;
    use crate::replica::partial::PartialBatchCache;
    use crate::replica::tail::TailCache;
    use crate::replica::{Cache, Context, RecoveredState};
    use crate::waiters::Waiters;

    /// A log with this number of batches of about 1 KB each, all in memory.
    fn log(index: u32, batches: u64) -> (Part, Option<Arc<Replica>>) {
        let id = PartitionId {
            topic: TopicId::from_bytes([1; 16]),
            index: PartitionIndex(index),
        };
        let offset = |offset| Offset::new(offset).unwrap();
        let held = RecoveredState {
            bounds: Bounds {
                start: Offset::ZERO,
                end: offset(batches),
            },
            bytes: 0,
            producers: None,
            skipped: Default::default(),
            marks: Default::default(),
        };
        let waiters = Arc::new(Waiters::new(Handle::current(), Arc::default()));
        let context = Context {
            me: NodeId(0),
            mode: model::Mode::Gossip,
            waiters,
            counts: Arc::default(),
            replication: Arc::default(),
            grown: None,
            closed: Arc::default(),
            follows_others: false,
        };
        let cache = Cache {
            tail: TailCache::new(Arc::default()),
            partial: PartialBatchCache::new(Arc::default()),
        };
        let log = Replica::new(id, held, cache, context);
        for base in 0..batches {
            let mut builder = BatchBuilder::new(Timestamp::default());
            let value = Some(vec![7; 1000].into());
            let record = Record {
                value,
                ..Record::default()
            };
            builder.push(&record).unwrap();
            let batch = builder.build().unwrap();
            log.cache
                .tail
                .push(batch.placed_at(offset(base), LeaderEpoch(0)));
        }
        let part = Part {
            log: id,
            from: Offset::ZERO,
            scope: 0,
            is_sure: true,
        };
        (part, Some(Arc::new(log)))
    }

    #[tokio::test]
    async fn a_busy_log_leaves_room_for_others() {
        let backlogs = [500, 2, 400, 1];
        let logs = (0..).zip(backlogs);
        let logs = logs.map(|(index, batches)| log(index, batches));
        let mut finding = Finding::new(logs.collect(), 100_000);
        assert!(finding.fill(None));
        let counts = finding.found.iter().map(|found| match found {
            Found::Batches(pushed) => pushed.batches.len(),
            Found::Later | Found::Nothing => 0,
        });
        let counts: Vec<usize> = counts.collect();
        // The quiet ones are sent whole, and the busy ones share the rest.
        assert_eq!([counts[1], counts[3]], [2, 1]);
        assert!(counts[0] > 40 && counts[2] > 40, "{counts:?}");
    }
}
