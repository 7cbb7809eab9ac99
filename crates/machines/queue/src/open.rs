//! The open messages of a queue, indexed by state, key and deadline. This module alone enforces the order of keys.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use model::Instant;

use crate::message::Status;
use crate::{Counts, KeyHash, Message, MessageNumber, State};

#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) message: Message,
    pub(crate) status: Status,
    /// The end of the lease or retry delay. `None` for a lease that is not on disk yet.
    pub(crate) deadline: Option<Instant>,
}

#[derive(Debug, Default)]
pub(crate) struct OpenMessages {
    entries: BTreeMap<MessageNumber, Entry>,
    index: Index,
    /// The one message of each key that is ready, leased or waiting.
    key_holders: BTreeMap<KeyHash, MessageNumber>,
    /// The messages whose status changed, or that were closed, since [`Self::take_changed`].
    changed: Vec<MessageNumber>,
}

#[derive(Debug, Default)]
struct Index {
    counts: Counts,
    ready: BTreeSet<MessageNumber>,
    ready_bytes: usize,
    blocked: BTreeSet<(KeyHash, MessageNumber)>,
    failed: BTreeSet<MessageNumber>,
    deadlines: BTreeSet<(Instant, MessageNumber)>,
}

impl OpenMessages {
    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(crate) const fn counts(&self) -> Counts {
        self.index.counts
    }

    pub(crate) const fn ready_bytes(&self) -> usize {
        self.index.ready_bytes
    }

    pub(crate) fn get(&self, number: MessageNumber) -> Option<&Entry> {
        self.entries.get(&number)
    }

    pub(crate) fn since(
        &self,
        first: MessageNumber,
    ) -> impl Iterator<Item = (MessageNumber, &Entry)> {
        let entries = self.entries.range(first..);
        entries.map(|(number, entry)| (*number, entry))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (MessageNumber, &Entry)> {
        self.since(MessageNumber::default())
    }

    pub(crate) fn first_ready(&self) -> Option<(MessageNumber, &Entry)> {
        let number = *self.index.ready.first()?;
        Some((number, self.get(number)?))
    }

    pub(crate) fn failed(&self, first: MessageNumber) -> impl Iterator<Item = MessageNumber> {
        self.index.failed.range(first..).copied()
    }

    pub(crate) fn first_deadline(&self) -> Option<(Instant, MessageNumber)> {
        self.index.deadlines.first().copied()
    }

    /// Returns the message that blocks the most others, and their number.
    pub(crate) fn worst_blocker(&self) -> Option<(&Entry, u64)> {
        let mut keys = self.index.blocked.iter().map(|(key, _)| *key).peekable();
        let runs = core::iter::from_fn(|| {
            let key = keys.next()?;
            let others = core::iter::from_fn(|| keys.next_if_eq(&key)).count();
            Some((others as u64 + 1, key))
        });
        let (count, key) = runs.max()?;
        Some((self.get(*self.key_holders.get(&key)?)?, count))
    }

    /// Adds a message. It is blocked if another message holds its key.
    pub(crate) fn insert(&mut self, number: MessageNumber, message: Message, status: Status) {
        let deadline = None;
        let mut entry = Entry {
            message,
            status,
            deadline,
        };
        claim_key(&mut self.key_holders, number, &mut entry);
        self.index.add(number, &entry);
        self.entries.insert(number, entry);
    }

    /// Changes a message, and passes its key on if it has failed.
    pub(crate) fn update(&mut self, number: MessageNumber, change: impl FnOnce(&mut Entry)) {
        let Some(entry) = self.entries.get_mut(&number) else {
            return;
        };
        self.index.remove(number, entry);
        let held_key = entry.status.state.holds_key();
        change(entry);
        let freed = match (held_key, entry.status.state.holds_key()) {
            (false, true) => {
                claim_key(&mut self.key_holders, number, entry);
                None
            }
            (true, false) => entry.message.key,
            _ => None,
        };
        self.index.add(number, entry);
        self.changed.push(number);
        self.pass_key(freed);
    }

    /// Starts the full period of a lease or retry delay. Deadlines are not stored, so this needs no write.
    pub(crate) fn start_timer(&mut self, number: MessageNumber, now: Instant) {
        if let Some(entry) = self.entries.get_mut(&number) {
            let deadline = now.after(entry.status.period());
            if let Some(earlier) = entry.deadline.replace(deadline) {
                self.index.deadlines.remove(&(earlier, number));
            }
            self.index.deadlines.insert((deadline, number));
        }
    }

    pub(crate) fn remove(&mut self, number: MessageNumber) -> Option<Entry> {
        let entry = self.entries.remove(&number)?;
        self.index.remove(number, &entry);
        self.changed.push(number);
        self.pass_key(entry.message.key.filter(|_| entry.status.state.holds_key()));
        Some(entry)
    }

    /// Drops the keys of all messages, which unblocks them.
    pub(crate) fn forget_keys(&mut self) {
        self.key_holders.clear();
        for (number, entry) in &mut self.entries {
            self.index.remove(*number, entry);
            entry.message.key = None;
            if entry.status.state == State::Blocked {
                entry.status.state = State::Ready;
            }
            self.index.add(*number, entry);
        }
    }

    pub(crate) const fn has_changes(&self) -> bool {
        !self.changed.is_empty()
    }

    pub(crate) fn take_changed(&mut self) -> Vec<MessageNumber> {
        let mut changed = core::mem::take(&mut self.changed);
        changed.sort_unstable();
        changed.dedup();
        changed
    }

    /// Makes the key's oldest blocked message ready. A restored queue derives this state itself, so it needs no write.
    fn pass_key(&mut self, key: Option<KeyHash>) {
        let Some(key) = key else { return };
        let next = self
            .index
            .blocked
            .range((key, MessageNumber::default())..)
            .next();
        let next = next.filter(|(of, _)| *of == key).map(|(_, number)| *number);
        match next.and_then(|number| Some((number, self.entries.get_mut(&number)?))) {
            Some((number, entry)) => {
                self.index.remove(number, entry);
                entry.status.state = State::Ready;
                self.index.add(number, entry);
                self.key_holders.insert(key, number);
            }
            None => drop(self.key_holders.remove(&key)),
        }
    }
}

fn claim_key(
    holders: &mut BTreeMap<KeyHash, MessageNumber>,
    number: MessageNumber,
    entry: &mut Entry,
) {
    if let Some(key) = entry.message.key.filter(|_| entry.status.state.holds_key())
        && *holders.entry(key).or_insert(number) != number
    {
        entry.status.state = State::Blocked;
    }
}

impl Index {
    fn add(&mut self, number: MessageNumber, entry: &Entry) {
        *self.counts.of_mut(entry.status.state) += 1;
        self.deadlines.extend(entry.deadline.map(|at| (at, number)));
        match entry.status.state {
            State::Ready => {
                self.ready.insert(number);
                self.ready_bytes += entry.message.bytes as usize;
            }
            State::Blocked => self
                .blocked
                .extend(entry.message.key.map(|key| (key, number))),
            State::Failed => drop(self.failed.insert(number)),
            State::Leased | State::Waiting => {}
        }
    }

    fn remove(&mut self, number: MessageNumber, entry: &Entry) {
        *self.counts.of_mut(entry.status.state) -= 1;
        if let Some(at) = entry.deadline {
            self.deadlines.remove(&(at, number));
        }
        match (entry.status.state, entry.message.key) {
            (State::Ready, _) => {
                self.ready.remove(&number);
                self.ready_bytes -= entry.message.bytes as usize;
            }
            (State::Blocked, Some(key)) => drop(self.blocked.remove(&(key, number))),
            (State::Failed, _) => drop(self.failed.remove(&number)),
            _ => {}
        }
    }
}
