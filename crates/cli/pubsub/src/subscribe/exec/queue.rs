//! The queue of fetched messages. It decides which may start, and up to which offset each partition can be committed.
//!
//! With `--jobs`, a message can overtake earlier messages that wait for a running command with the same key. A
//! committed offset cannot express such a gap. So a revoked partition is released to its new owner only after every
//! message up to the last started one has run and is committed. That period is the partition's *handover*.

#[cfg(test)]
mod tests;

use std::collections::VecDeque;

use hark_client::consumer::{FetchedRecords, OffsetTracker, Positions, RewindCause, Topics};
use http_api::{Encoding, RecordAnswer};
use model::{Offset, PartitionId, TopicId};
use sorted::{SortedMap, SortedSet};
use wire::cursor::placeholder::is_unresolved;

type Message = RecordAnswer<'static>;
/// Identifies a message key: the topic (if several are read), whether the key is UTF-8 rather than base64, and its text.
type Key = (Option<String>, bool, String);

#[derive(Debug, Default)]
pub(super) struct JobQueue {
    waiting: VecDeque<Job>,
    /// Keys of running messages. The next message with the same key waits.
    busy: SortedSet<Key>,
    /// The commit state of each partition. Empty without a group.
    partitions: SortedMap<PartitionId, Partition>,
    /// In a group: the end of the last fetch in the member's partitions.
    fetched: Option<Positions>,
}

#[derive(Debug)]
pub(super) struct Job {
    pub(super) message: Message,
    /// The message's partition, or `None` without a group. It is stored because the topic's name may refer to a new
    /// topic id by the time the job ends.
    partition: Option<PartitionId>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum JobEnd {
    Done,
    /// The shutdown began before the command could start.
    NotStarted,
    /// The message was not processed: its command failed or was terminated, or could not be run. A group will deliver
    /// the message again.
    Unfinished,
}

#[derive(Debug, Default)]
struct Partition {
    committed: u64,
    /// The next offset to fetch. `None` before the first fetch, and after the membership was lost.
    fetched: Option<u64>,
    /// The state of each fetched message that is not committed yet, by offset.
    open: SortedMap<u64, State>,
    is_revoked: bool,
    /// The offset after the last message that had started when the partition was last revoked.
    handover_end: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Waiting,
    Running,
    Done,
    Unfinished,
}

impl JobQueue {
    pub(super) fn extend(&mut self, messages: Vec<Message>) {
        let partition = None;
        let job = |message| Job { message, partition };
        self.waiting.extend(messages.into_iter().map(job));
    }

    /// Adds a group poll's response, whose positions list the member's partitions. Returns the number of new messages.
    fn fetch(&mut self, messages: Vec<(PartitionId, Message)>, up_to: &Positions) -> usize {
        let places: SortedMap<_, _> = up_to
            .iter()
            .filter(|(_, at)| !is_unresolved(*at))
            .map(|(id, at)| (id, at.get()))
            .collect();
        self.partitions
            .retain(|id, partition| places.contains_key(id) || partition.revoke());

        let mut firsts = SortedMap::new();
        for (id, message) in &messages {
            firsts.entry(*id).or_insert(message.offset);
        }
        for (id, next) in places {
            let partition = self.partitions.entry(id).or_default();
            partition.advance(firsts.get(&id).copied(), next);
        }
        self.drop_closed();

        let before = self.waiting.len();
        for (id, message) in messages {
            if let Some(partition) = self.partitions.get_mut(&id)
                && message.offset >= partition.committed
                && !partition.open.contains_key(&message.offset)
            {
                partition.open.insert(message.offset, State::Waiting);
                let partition = Some(id);
                self.waiting.push_back(Job { message, partition });
            }
        }
        self.waiting.len() - before
    }

    /// Drops the positions and waiting messages of topics that are fully committed or were deleted.
    fn drop_topics(&mut self, topics: &SortedSet<TopicId>) {
        self.partitions.retain(|id, _| !topics.contains(&id.topic));
        self.drop_closed();
    }

    /// Removes the waiting messages that their partition no longer tracks.
    fn drop_closed(&mut self) {
        self.waiting.retain(|job| {
            let partition = job.partition.and_then(|id| self.partitions.get(&id));
            partition.is_some_and(|it| it.open.contains_key(&job.message.offset))
        });
    }

    /// Starts the next message that no earlier message with the same key blocks, among the first `window` waiting ones.
    pub(super) fn start(&mut self, window: usize) -> Option<Job> {
        let mut candidates = self.waiting.iter().take(window);
        self.start_at(candidates.position(|job| self.is_free(job))?)
    }

    /// Starts the next unblocked message that is overtaken, which means that a later message of its partition has
    /// already started.
    pub(super) fn start_overtaken(&mut self) -> Option<Job> {
        let partitions = self.partitions.iter();
        let ends: SortedMap<PartitionId, u64> = partitions
            .filter(|(_, it)| !it.open.values().any(|state| *state == State::Unfinished))
            .filter_map(|(id, it)| Some((*id, it.started_end()?)))
            .collect();
        let is_overtaken = |job: &Job| {
            let end = job.partition.and_then(|id| ends.get(&id));
            end.is_some_and(|end| job.message.offset < *end)
        };
        let mut waiting = self.waiting.iter();
        self.start_at(waiting.position(|it| is_overtaken(it) && self.is_free(it))?)
    }

    fn is_free(&self, job: &Job) -> bool {
        key(&job.message).is_none_or(|key| !self.busy.contains(&key))
    }

    fn start_at(&mut self, index: usize) -> Option<Job> {
        let job = self.waiting.remove(index)?;
        self.busy.extend(key(&job.message));
        if let Some(state) = self.state_of(&job) {
            *state = State::Running;
        }
        Some(job)
    }

    /// Records the end of a job. The key of an unfinished one stays blocked, so that no later message passes it.
    pub(super) fn end(&mut self, job: Job, end: JobEnd) {
        if let Some(key) = key(&job.message).filter(|_| end != JobEnd::Unfinished) {
            self.busy.remove(&key);
        }
        let Some(state) = self.state_of(&job).filter(|it| **it == State::Running) else {
            return;
        };
        *state = match end {
            JobEnd::Done => State::Done,
            JobEnd::NotStarted => State::Waiting,
            JobEnd::Unfinished => State::Unfinished,
        };
        if end == JobEnd::NotStarted {
            self.waiting.push_front(job);
        }
    }

    fn state_of(&mut self, job: &Job) -> Option<&mut State> {
        let partition = self.partitions.get_mut(&job.partition?)?;
        partition.open.get_mut(&job.message.offset)
    }

    pub(super) fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// Returns the topics that have at least `min` waiting messages. Returns `None` unless every waiting message is
    /// blocked by its key.
    pub(super) fn blocked_topics(&self, min: usize) -> Option<Vec<&str>> {
        let mut counts = SortedMap::<&str, usize>::new();
        for job in &self.waiting {
            let topic = job
                .message
                .topic
                .as_deref()
                .filter(|_| !self.is_free(job))?;
            *counts.entry(topic).or_default() += 1;
        }
        counts.retain(|_, count| *count >= min);
        Some(counts.into_keys().collect())
    }

    pub(super) fn commits(&self) -> Option<Positions> {
        self.positions(|partition| Some(partition.committed))
    }

    /// Returns whether messages started before their partition was revoked are still uncommitted.
    pub(super) fn is_handing_over(&self) -> bool {
        self.partitions.values().any(Partition::is_handing_over)
    }

    /// Returns whether there is progress to commit in a partition that is being handed over, which means that it has
    /// uncommitted messages from before its revocation.
    pub(super) fn has_handover_commit(&self) -> bool {
        let mut partitions = self.partitions.values();
        partitions.any(|it| it.is_handing_over() && it.uncommitted().is_some())
    }

    fn positions(&self, position: impl Fn(&Partition) -> Option<u64>) -> Option<Positions> {
        let partitions = self.partitions.iter();
        let positions = partitions.filter_map(|(id, it)| Some((*id, Offset::new(position(it)?)?)));
        Some(positions.collect::<Positions>()).filter(|it| !it.is_empty())
    }
}

impl OffsetTracker for JobQueue {
    fn fetched(&self) -> Option<&Positions> {
        self.fetched.as_ref()
    }

    fn read_from(&self) -> Option<Positions> {
        self.positions(|partition| partition.fetched)
    }

    fn to_commit(&self) -> Option<Positions> {
        self.positions(Partition::uncommitted)
    }

    fn may_be_busy(&self) -> bool {
        let mut states = self.partitions.values().flat_map(|it| it.open.values());
        states.any(|state| *state == State::Running)
    }

    fn on_fetch(&mut self, fetch: FetchedRecords<'_>) -> usize {
        self.drop_topics(&fetch.obsolete);

        let with_partition = |record| Some((fetch.topics.partition_of(&record)?, record));
        let messages = fetch.records.into_iter().filter_map(with_partition);
        let new_messages = self.fetch(messages.collect(), &fetch.up_to);
        self.fetched = Some(fetch.up_to);
        new_messages
    }

    fn on_assignment(&mut self, owned: &SortedSet<PartitionId>, _: &Topics) {
        self.partitions
            .retain(|id, partition| owned.contains(id) || partition.revoke());
        self.drop_closed();
    }

    fn on_commit(&mut self, positions: Positions) {
        for (id, at) in positions.iter() {
            if let Some(partition) = self.partitions.get_mut(&id) {
                partition.skip_to(at.get());
            }
        }
        // The commit may have completed the handover of revoked partitions.
        self.partitions
            .retain(|_, it| !it.is_revoked || it.is_handing_over());
    }

    fn on_rewind(&mut self, cause: RewindCause) {
        self.fetched = None;
        self.waiting.clear();
        if cause == RewindCause::PositionsVoid {
            self.partitions.clear();
        }

        // Running and finished messages stay known, so that they are not started again when they are redelivered.
        for partition in self.partitions.values_mut() {
            partition.open.retain(|_, state| *state != State::Waiting);
            partition.fetched = None;
        }
    }
}

impl Partition {
    /// Applies a response whose first message is at `first` and whose cursor is at `next`.
    fn advance(&mut self, first: Option<u64>, next: u64) {
        if self.fetched.is_none() {
            // The response began at the group's committed offset. Even an empty response must be committed: the records
            // before it may have been deleted, and after a change of the topic's mode or partitions the group moves on
            // only once it has committed the end of the old partitions.
            self.open = self.open.split_off(&first.unwrap_or(next));
            self.committed = first.unwrap_or(0);
            self.handover_end = 0;
        }
        self.is_revoked = false;
        // A coordinator of an earlier release may respond from before the requested position.
        self.fetched = self.fetched.max(Some(next));
    }

    /// Marks the partition as revoked, and drops the messages after the last started one. Returns whether any messages
    /// are left to finish or commit.
    fn revoke(&mut self) -> bool {
        let Some((end, fetched)) = self.started_end().zip(self.fetched) else {
            return false;
        };
        self.open.split_off(&end);
        self.handover_end = end.min(fetched);
        self.fetched = Some(self.handover_end);
        self.is_revoked = true;
        self.is_handing_over()
    }

    fn skip_to(&mut self, committed: u64) {
        self.committed = self.committed.max(committed);
        self.open = self.open.split_off(&self.committed);
    }

    const fn is_handing_over(&self) -> bool {
        self.committed < self.handover_end
    }

    fn started_end(&self) -> Option<u64> {
        let last = self.open.iter().rfind(|(_, it)| **it != State::Waiting);
        last.map(|(offset, _)| offset + 1)
    }

    fn uncommitted(&self) -> Option<u64> {
        let fetched = self.fetched?;
        let first = self.open.iter().find(|(_, it)| **it != State::Done);
        let done = first.map_or(fetched, |(offset, _)| fetched.min(*offset));
        (done > self.committed).then_some(done)
    }
}

fn key(message: &Message) -> Option<Key> {
    let key = message.key.as_ref()?;
    Some((
        message.topic.as_deref().map(str::to_owned),
        message.key_encoding == Encoding::Utf8,
        key.as_ref().to_owned(),
    ))
}
