//! The history of requests and responses, which determines what the store may and must contain.
//!
//! An append is *waiting* until its `done` callback runs. It is then *acked*, rejected (it must never be readable) or
//! *unknown* (the store stopped, so it may or may not survive). A crash makes all waiting appends unknown. Any record
//! that recovery finds must stay durable from then on.

use model::{LeaderEpoch, Offset, PartitionId, PartitionIndex, Timestamp, TopicId};
use seglog::{AppendError, Bounds, PartitionSettings, RetentionCutoff};
use sorted::SortedSet;
use wire::Batch;

use crate::batch::BatchShape;
use crate::check::{S4, S5, Violation};

#[derive(Debug, Default, Clone)]
pub(crate) struct History {
    pub(crate) partitions: Vec<PartitionHistory>,
    /// Acks in arrival order, each with the disk's operation count at that time.
    pub(crate) acks: Vec<Ack>,
    next_entry: u64,
    /// The value of `next_entry` when an append was last rejected. All appends with lower ids that were still queued
    /// then must be rejected too.
    refused_below: u64,
    pub(crate) stopped: bool,
    violation: Option<Violation>,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Ack {
    pub(crate) entry: u64,
    pub(crate) op_count: u64,
}

#[derive(Debug, Clone)]
pub(crate) struct PartitionHistory {
    pub(crate) id: PartitionId,
    pub(crate) settings: PartitionSettings,
    pub(crate) presence: PartitionExistence,
    pub(crate) entries: Vec<Entry>,
    /// Lower bound on the log start offset.
    pub(crate) start: Offset,
    /// Upper bound on the log start offset.
    pub(crate) start_max: Offset,
    /// Set if a deletion failed but may still take effect.
    pub(crate) start_unsure: bool,
    /// The target of an unconfirmed truncation. Appends are not allowed while it is set.
    pub(crate) new_end: Option<Offset>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PartitionExistence {
    /// Creation was requested but not confirmed.
    Unsure,
    Present,
    /// Deletion was requested but not confirmed.
    Leaving,
    Gone,
}

/// An appended batch that was not rejected.
#[derive(Debug, Clone)]
pub(crate) struct Entry {
    pub(crate) id: u64,
    pub(crate) base: Offset,
    pub(crate) end: Offset,
    pub(crate) batch: Batch,
    pub(crate) outcome: Outcome,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outcome {
    Waiting,
    Acked,
    Unknown,
    /// The entry may or may not survive, because an unconfirmed truncation would remove it.
    Leaving,
}

impl History {
    /// Records a request to create a partition and returns its index in `partitions`.
    pub(crate) fn creating(&mut self, settings: PartitionSettings) -> usize {
        let place = self.partitions.len();
        let topic = TopicId::from_bytes((place as u128 + 1).to_be_bytes());
        self.partitions.push(PartitionHistory {
            id: PartitionId {
                topic,
                index: PartitionIndex(0),
            },
            settings,
            presence: PartitionExistence::Unsure,
            entries: Vec::new(),
            start: Offset::ZERO,
            start_max: Offset::ZERO,
            start_unsure: false,
            new_end: None,
        });
        place
    }

    /// Records a request to delete the records below `before`.
    pub(crate) fn deleting(&mut self, place: usize, before: Offset) {
        let partition = self.at(place);
        partition.start_max = partition.start_max.max(before);
    }

    /// Records a truncation request and returns its target: `end` rounded up to a batch boundary, or the target of an
    /// earlier unconfirmed truncation. `start` is the current log start offset.
    pub(crate) fn truncating(&mut self, place: usize, end: Offset, start: Offset) -> Offset {
        let partition = self.at(place);
        match partition.new_end.take() {
            Some(end) if end >= start => {
                partition.new_end = Some(end);
                return end;
            }
            // Retention has since passed the old target, so that truncation did not take effect.
            Some(_) => {
                let leaving = |it: &&mut Entry| it.outcome == Outcome::Leaving;
                let kept = partition.entries.iter_mut().filter(leaving);
                kept.for_each(|entry| entry.outcome = Outcome::Acked);
            }
            None => {}
        }
        let mut leaving = partition.entries.iter_mut().filter(|it| it.base >= end);
        let first = leaving.next();
        let new = first.as_ref().map(|entry| entry.base);
        for entry in first.into_iter().chain(leaving) {
            entry.outcome = Outcome::Leaving;
        }
        let end = new.unwrap_or_else(|| partition.end());
        partition.new_end = Some(end);
        end
    }

    pub(crate) fn truncate(&mut self, place: usize) {
        let partition = self.at(place);
        partition.new_end = None;
        let gone = partition
            .entries
            .extract_if(.., |it| it.outcome == Outcome::Leaving);
        let gone: Vec<u64> = gone.map(|entry| entry.id).collect();
        self.acks.retain(|ack| !gone.contains(&ack.entry));
    }

    /// Raises each partition's `start_max` to the limit that its retention allows.
    pub(crate) fn retaining(&mut self, now: Timestamp) {
        for partition in &mut self.partitions {
            partition.start_max = partition.start_max.max(partition.retained_from(now));
        }
    }

    pub(crate) fn starts_at(&mut self, place: usize, start: Offset) {
        let partition = self.at(place);
        partition.start = start;
        if !partition.start_unsure {
            partition.start_max = start;
        }
    }

    /// Records the log start offset after retention. Only the upper bound is set, because a crash before the next
    /// checkpoint can bring the deleted records back.
    pub(crate) fn retained(&mut self, place: usize, start: Offset) {
        let partition = self.at(place);
        if !partition.start_unsure {
            partition.start_max = start;
        }
    }

    pub(crate) fn at(&mut self, place: usize) -> &mut PartitionHistory {
        &mut self.partitions[place]
    }

    /// Builds a partition's next batch and records it as waiting.
    pub(crate) fn appending(&mut self, place: usize, shape: BatchShape) -> (u64, Batch) {
        let id = self.next_entry;
        self.next_entry += 1;
        let partition = self.at(place);
        let base = partition.end();
        let batch = shape.build(id).placed_at(base, LeaderEpoch(1));
        let end = base.saturating_add(u64::from(shape.records));
        let entry = Entry {
            id,
            base,
            end,
            batch: batch.clone(),
            outcome: Outcome::Waiting,
        };
        partition.entries.push(entry);
        (id, batch)
    }

    pub(crate) fn not_taken(&mut self, place: usize, id: u64) {
        self.at(place).entries.retain(|entry| entry.id != id);
    }

    /// Checks S5 when an append is accepted: all appends queued before the last rejection must have completed.
    pub(crate) fn taken(&mut self) {
        let refused_below = self.refused_below;
        let late = self
            .waiting()
            .find(|entry| entry.id < refused_below)
            .map(|entry| entry.id);
        if let Some(id) = late {
            self.violated(
                S5,
                format!("an append was taken while refused append {id} is open"),
            );
        }
    }

    pub(crate) fn done(&mut self, id: u64, result: Result<(), AppendError>, op_count: u64) {
        let Some((place, index)) = self.find(id) else {
            return self.violated(S5, format!("append {id} was answered twice"));
        };
        match result {
            Ok(()) => self.acked(place, index, op_count),
            Err(AppendError::Stopped(_)) => {
                self.stopped = true;
                self.partitions[place].entries[index].outcome = Outcome::Unknown;
            }
            Err(_) => {
                self.refused_below = self.next_entry;
                self.partitions[place].entries.remove(index);
            }
        }
    }

    fn acked(&mut self, place: usize, index: usize, op_count: u64) {
        let entries = &mut self.partitions[place].entries;
        let id = entries[index].id;
        entries[index].outcome = Outcome::Acked;
        let overtaken = entries[..index]
            .iter()
            .any(|entry| entry.outcome != Outcome::Acked);
        self.acks.push(Ack {
            entry: id,
            op_count,
        });
        if overtaken {
            self.violated(S5, format!("append {id} was acked before an earlier one"));
        }
        if id < self.refused_below {
            self.violated(
                S5,
                format!("append {id} was acked, though queued before a refused one"),
            );
        }
        if self.stopped {
            self.violated(
                S4,
                format!("append {id} was acked after the store had stopped"),
            );
        }
    }

    fn find(&self, id: u64) -> Option<(usize, usize)> {
        let open = |entry: &Entry| entry.id == id && entry.outcome == Outcome::Waiting;
        let mut partitions = self.partitions.iter().enumerate();
        partitions.find_map(|(place, it)| Some((place, it.entries.iter().rposition(open)?)))
    }

    pub(crate) fn waiting(&self) -> impl Iterator<Item = &Entry> {
        let entries = self
            .partitions
            .iter()
            .flat_map(|partition| &partition.entries);
        entries.filter(|entry| entry.outcome == Outcome::Waiting)
    }

    fn violated(&mut self, invariant: &'static str, detail: String) {
        self.violation
            .get_or_insert(Violation { invariant, detail });
    }

    /// Returns the first violation found in the responses.
    pub(crate) fn verdict(&self) -> Result<(), Violation> {
        self.violation.clone().map_or(Ok(()), Err)
    }

    /// Resolves all unknown outcomes from the bounds that recovery found.
    pub(crate) fn adopt(&mut self, found: &[(PartitionId, Bounds)]) {
        for partition in &mut self.partitions {
            let bounds = found
                .iter()
                .find(|(id, _)| *id == partition.id)
                .map(|(_, bounds)| *bounds);
            partition.adopt(bounds);
        }
        let known = self.partitions.iter().flat_map(|it| &it.entries);
        let known: SortedSet<u64> = known.map(|entry| entry.id).collect();
        // An unconfirmed truncation may have removed acked entries.
        self.acks.retain(|ack| known.contains(&ack.entry));
        self.stopped = false;
        self.refused_below = 0;
    }
}

impl PartitionHistory {
    /// Returns the offset after the last append that was not rejected.
    pub(crate) fn end(&self) -> Offset {
        self.entries.last().map_or(Offset::ZERO, |entry| entry.end)
    }

    /// Returns the offset after the last acked record.
    pub(crate) fn acked_end(&self) -> Offset {
        let acked = self
            .entries
            .iter()
            .rev()
            .find(|entry| entry.outcome == Outcome::Acked);
        acked.map_or(Offset::ZERO, |entry| entry.end)
    }

    pub(crate) fn has_waiting(&self) -> bool {
        self.entries
            .iter()
            .any(|entry| entry.outcome == Outcome::Waiting)
    }

    /// Returns the cutoffs for time retention: the offset below which batches are older than the retention time, and
    /// the offset below which they are older than a quarter of it.
    pub(crate) fn aged(&self, now: Timestamp) -> RetentionCutoff {
        let Some(retention) = self.settings.retention else {
            return RetentionCutoff::default();
        };
        let older_than = |time| {
            let is_old = |entry: &&Entry| entry.batch.header().max_timestamp < now.before(time);
            let old = self.entries.iter().take_while(is_old).last();
            old.map_or(Offset::ZERO, |entry| entry.end)
        };
        RetentionCutoff {
            kept_from: None,
            ignores_size: false,
            too_old: older_than(retention),
            ending: older_than(retention / 4),
        }
    }

    /// Returns the highest log start offset that time and size retention allow.
    fn retained_from(&self, now: Timestamp) -> Offset {
        let oldest = self.settings.retention.map(|age| now.before(age));
        // An upper bound on a batch's size on disk, including its framing.
        let size = |entry: &Entry| entry.batch.bytes().len() as u64 + 96;
        let mut bytes_after: u64 = self.entries.iter().map(size).sum();
        let mut from = Offset::ZERO;
        for entry in &self.entries {
            bytes_after -= size(entry);
            let too_old = oldest.is_some_and(|oldest| entry.batch.header().max_timestamp < oldest);
            let too_many = self
                .settings
                .retention_bytes
                .is_some_and(|keep| bytes_after >= keep);
            if !too_old && !too_many {
                break;
            }
            from = entry.end;
        }
        from
    }

    fn adopt(&mut self, bounds: Option<Bounds>) {
        let Some(bounds) = bounds else {
            self.presence = PartitionExistence::Gone;
            return;
        };
        self.presence = PartitionExistence::Present;
        self.start = bounds.start;
        self.start_max = bounds.start;
        self.start_unsure = false;
        self.new_end = None;
        self.entries.retain(|entry| entry.end <= bounds.end);
        for entry in &mut self.entries {
            entry.outcome = Outcome::Acked;
        }
    }
}
