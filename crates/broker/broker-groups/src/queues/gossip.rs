//! Shares the definition and the progress of a queue on a gossip topic with all nodes, through `__progress`.
//!
//! The queue shares one offset per origin log, called its *mark*. Every message before the highest mark is either done,
//! or stored by the regular coordinator as awaiting a retry or as failed. A fallback coordinator starts its own queue
//! at the marks, and the regular coordinator skips to the marks when the network heals. The ranges of finished messages
//! after the marks are shared too. Otherwise one long-running job would make another coordinator repeat all later ones.
//!
//! Progress is shared only once it is on disk. A deposed coordinator numbers new messages differently from its successor,
//! so it can take an ack for the wrong message. It can never store that. The definition waits for the first marks too, because
//! without them a fallback coordinator would not know where the queue begins.

use std::ops::Range;
use std::sync::Arc;

use broker_api::error::GroupError;
use broker_api::is_unresolved;
use groups::GroupName;
use model::{Offset, PartitionId, TopicId, TopicName};
use queue::{Input, Lease, Settings, WriteBarrier};
use sorted::SortedMap;
use wire::Cursor;

use super::host::HostState;
use super::{QueueHost, QueueService};
use crate::coordinator::Coordinator;

type Marks = SortedMap<PartitionId, Offset>;

const VERSION: u8 = 2;
/// The length of the version and the revision.
const HEADER_BYTES: usize = 9;
const FALLBACK_BIT: u64 = 1;

/// A queue's progress at one moment, which waits to be shared.
#[derive(Debug)]
pub(super) struct ProgressReport {
    barrier: WriteBarrier,
    marks: Vec<(PartitionId, Offset)>,
    /// `None` if no message has finished since the last report.
    ranges: Option<Vec<(PartitionId, Range<Offset>)>>,
}

/// The encoded definition of a queue. In a conflict, the greater value wins.
///
/// The encoding is the byte 2 followed by a big-endian `u64` revision. Unless the queue was deleted, the length of the
/// topic's name (one byte), that name and the [`Settings`] follow.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct EncodedQueueDefinition(Vec<u8>);

impl EncodedQueueDefinition {
    pub(crate) fn parse(bytes: &[u8]) -> Option<Self> {
        (bytes.len() >= HEADER_BYTES && bytes.starts_with(&[VERSION])).then(|| Self(bytes.to_vec()))
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.0
    }

    pub(crate) const fn is_deleted(&self) -> bool {
        self.0.len() <= HEADER_BYTES
    }

    pub(crate) fn definition(&self) -> Option<(TopicName, Settings)> {
        let (length, rest) = self.0.get(HEADER_BYTES..)?.split_first()?;
        let (name, settings) = rest.split_at_checked((*length).into())?;
        let topic = str::from_utf8(name).ok()?.parse().ok()?;
        Some((topic, Settings::decode(settings).ok()?))
    }

    /// Returns the next revision, with this definition.
    pub(crate) fn revised(&self, definition: Option<(&TopicName, &Settings)>) -> Self {
        let revision = self.0.get(1..).and_then(<[u8]>::first_chunk);
        let revision = revision.map_or(0, |it| u64::from_be_bytes(*it));
        let mut bytes = [&[VERSION][..], &revision.saturating_add(1).to_be_bytes()].concat();
        if let Some((topic, settings)) = definition {
            bytes.push(topic.as_str().len() as u8);
            bytes.extend(topic.as_str().bytes().chain(settings.encode()));
        }
        Self(bytes)
    }
}

/// Builds a queue id that encodes whether a fallback coordinator runs the queue. Leases contain the id, so any node can
/// route an answer to the right coordinator.
pub(super) const fn queue_id(random: u64, is_fallback: bool) -> u64 {
    random & !FALLBACK_BIT | if is_fallback { FALLBACK_BIT } else { 0 }
}

pub(crate) fn is_fallback_lease(text: &str) -> bool {
    text.parse()
        .is_ok_and(|lease: Lease| lease.queue & FALLBACK_BIT != 0)
}

impl QueueService {
    /// Creates a queue that has so far run only on fallback coordinators. Returns `None` if the gossiped progress has
    /// no queue of this name, or if its topic does not exist.
    pub(crate) async fn adopt_from_fallback(
        &self,
        coordinator: &Coordinator,
        name: &GroupName,
    ) -> Result<Option<Arc<QueueHost>>, GroupError> {
        let Some((topic, settings)) = self.progress.queue(name) else {
            return Ok(None);
        };
        let Some(found) = self.topics.by_name(&topic) else {
            return Ok(None);
        };

        let start = self.start_after_fallback(name, found.id);
        let added = self.add_queue(coordinator, name.clone(), settings, None);
        let host = added.await?;
        host.bind(topic, start).await?;
        Ok(Some(host))
    }

    /// Returns the cursor at which a fallback coordinator starts an existing queue. The regular coordinator remains
    /// responsible for any predecessors of the topic that lie before this cursor.
    pub(super) fn start_at_fallback(&self, name: &GroupName, topic: TopicId) -> Cursor {
        let marks = self.shared_marks(name);
        let has_reached = |link| marks.keys().any(|log| log.topic == link);
        cursor_at(self.read.link_to_continue(topic, &has_reached), marks)
    }

    /// Returns the start cursor for a queue that has so far run only on fallback coordinators.
    ///
    /// Such a queue began at the earliest message, so it resumes at its marks in the topic's oldest predecessor. A mark
    /// in a later topic of the chain does not prove that the earlier ones are finished, because a fallback coordinator
    /// may have skipped them.
    pub(super) fn start_after_fallback(&self, name: &GroupName, topic: TopicId) -> Cursor {
        cursor_at(self.read.oldest_link(topic), self.shared_marks(name))
    }

    fn shared_marks(&self, name: &GroupName) -> Marks {
        let mut marks = Marks::new();
        self.progress.merge(name, None, &mut marks);
        marks
    }
}

fn cursor_at(link: TopicId, marks: Marks) -> Cursor {
    let marks = marks.into_iter().filter(|(log, _)| log.topic == link);
    Cursor::new(link, marks.map(|(log, at)| (log.index, at)))
}

impl QueueHost {
    /// Adopts the marks (gossiped offsets) of other coordinators, and shares this queue's own. Returns false if the
    /// queue's topic is not a gossip topic.
    pub(super) fn exchange_marks(&self, state: &mut HostState) -> bool {
        let is_gossip = |topic| self.services.topics.gossip_by_name(topic).is_some();
        if self.is_stopped() || !state.queue.topic().is_some_and(is_gossip) {
            return false;
        }

        self.adopt_marks(state);
        if state.unshared.is_none() {
            state.unshared = Some(self.progress_report(state));
        }
        self.share_stored_progress(state);
        true
    }

    /// Returns the ends of the logs in the predecessors that the queue's cursor has passed.
    fn passed_ends(&self, state: &HostState) -> Vec<(PartitionId, Offset)> {
        let topics = &self.services.topics;
        let Some(reached) = topics.by_id(state.queue.cursor().topic()) else {
            return Vec::new();
        };

        // The predecessors that a fallback coordinator has skipped are left to the regular coordinator.
        let is_skipped = |id: &PartitionId| {
            self.log.is_discarding() && Some(id.topic) != state.first_passed_link
        };
        let logs = topics.chain(&reached).log_ids().into_iter();
        let passed = logs
            .skip_while(is_skipped)
            .take_while(|id| id.topic != reached.id);

        let catalog = self.services.node.catalog();
        Vec::from_iter(passed.filter_map(|id| Some((id, catalog.span(id).end()?))))
    }

    fn progress_report(&self, state: &mut HostState) -> ProgressReport {
        let topics = &self.services.topics;
        let is_own = |id: &PartitionId| {
            topics.is_or_became_gossip(id.topic)
                && topics
                    .by_id(id.topic)
                    .is_some_and(|it| Some(&it.name) == state.queue.topic())
        };

        let mut marks = if self.log.is_discarding() {
            state.queue.done_before()
        } else {
            state.queue.attempted_before(&state.marks)
        };

        // The queue has no mark for a partition of a predecessor once none of its messages is pending.
        for (id, end) in self.passed_ends(state) {
            marks.entry(id).or_insert(end);
        }
        let mut marks = Vec::from_iter(marks);
        marks
            .retain(|(id, at)| is_own(id) && !is_unresolved(*at) && state.marks.get(id) < Some(at));

        let totals = state.queue.totals();
        let mut ranges = (state.shared_totals != totals).then(|| state.queue.done_ranges());
        if let Some(ranges) = &mut ranges {
            ranges.retain(|(id, _)| is_own(id));
        }
        state.shared_totals = totals;

        ProgressReport {
            barrier: state.queue.write_barrier(),
            marks,
            ranges,
        }
    }

    /// Shares the queue's definition and the waiting report, if the state that the report describes is on disk.
    pub(super) fn share_stored_progress(&self, state: &mut HostState) {
        let is_due = |it: &mut ProgressReport| state.queue.is_stored(it.barrier);
        let Some(report) = state
            .unshared
            .take_if(is_due)
            .filter(|_| !self.is_stopped())
        else {
            return;
        };

        // A fallback coordinator must not replace settings that were changed on the other side of the network
        // partition.
        let progress = &self.services.progress;
        let is_fallback = self.log.is_discarding();
        if let Some(topic) = state.queue.topic()
            && (!is_fallback || progress.queue(&self.name).is_none())
        {
            progress.define_queue(&self.name, Some((topic, state.queue.settings())));
        }

        progress.advance(&self.name, &report.marks);
        if let Some(ranges) = report.ranges {
            progress.finish_ranges(&self.name, ranges);
        }
        for (id, at) in report.marks {
            let mark = state.marks.entry(id).or_insert(at);
            *mark = at.max(*mark);
        }
    }

    pub(super) fn adopt_marks(&self, state: &mut HostState) {
        let mut marks = state.marks.clone();
        self.services.progress.merge(&self.name, None, &mut marks);
        if marks != state.marks {
            state.marks = marks;
            self.skip_to_marks(state);
            self.interrupt_reader();
        }
        self.skip_shared_ranges(state);
    }

    /// Skips the messages before the marks (the gossiped offsets). Only the marks in the cursor's current topic move
    /// the cursor; those in a predecessor or successor do not.
    pub(super) fn skip_to_marks(&self, state: &mut HostState) {
        let done = state.marks.clone().into_iter().collect();
        self.handle(state, Input::DoneBefore(done));
    }

    /// Closes the open messages that another coordinator has finished.
    pub(super) fn skip_shared_ranges(&self, state: &mut HostState) {
        let ranges = self.services.progress.finished_ranges(&self.name);
        if !ranges.is_empty() {
            self.handle(state, Input::DoneWithin(ranges));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_format_of_definitions_is_stable() {
        let topic = "jobs".parse().unwrap();
        let settings = Settings::default();
        let defined = EncodedQueueDefinition::default().revised(Some((&topic, &settings)));
        let deleted = defined.revised(None);
        let expected = [b"\x02\0\0\0\0\0\0\0\x01\x04jobs", &*settings.encode()].concat();
        assert_eq!(defined.bytes(), expected);
        assert_eq!(deleted.bytes(), b"\x02\0\0\0\0\0\0\0\x02");
        let definition = |bytes| EncodedQueueDefinition::parse(bytes).unwrap().definition();
        assert_eq!(definition(&expected), Some((topic, settings)));
        assert_eq!(definition(deleted.bytes()), None);
        assert!(deleted > defined);
    }
}
