//! Records what the clients know of each transaction, and checks the invariants T1 to T3.

use model::Record;
use sorted::{SortedMap, SortedSet};

use super::super::check::{T1, T2, T3};
use crate::check::{Violation, ensure};

/// The state of each transaction, by its number. A message's value has the number of its transaction, followed by its
/// own number within that transaction.
#[derive(Debug, Default)]
pub(super) struct Ledger(SortedMap<u64, Transaction>);

#[derive(Debug, Default)]
struct Transaction {
    messages: u64,
    stage: Stage,
    read: SortedSet<u64>,
    copied: SortedSet<u64>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    #[default]
    Begun,
    Stored,
    CommitSent,
    Committed,
}

impl Ledger {
    pub(super) fn new_message(&mut self, number: u64) -> Record {
        let transaction = self.0.entry(number).or_default();
        transaction.messages += 1;
        Record {
            value: Some(format!("{number} {}", transaction.messages).into()),
            ..Record::default()
        }
    }

    pub(super) fn reach(&mut self, number: u64, stage: Stage) {
        self.0.entry(number).or_default().stage = stage;
    }

    pub(super) fn on_input(&mut self, value: &[u8]) -> Result<(), Violation> {
        let (transaction, message) = self.find(value)?;
        ensure(transaction.read.insert(message), T2, || {
            "a message is read twice".to_owned()
        })
    }

    pub(super) fn on_output(&mut self, value: &[u8]) -> Result<(), Violation> {
        let (transaction, message) = self.find(value)?;
        ensure(transaction.copied.insert(message), T3, || {
            "a message is copied twice".to_owned()
        })
    }

    pub(super) fn is_read(&self, number: u64) -> bool {
        self.0[&number].is_read()
    }

    pub(super) fn aborted(&self) -> u64 {
        self.0
            .values()
            .filter(|it| it.stage == Stage::Stored)
            .count() as u64
    }

    pub(super) fn check_complete(&self) -> Result<(), Violation> {
        for (number, it) in &self.0 {
            let detail = || format!("transaction {number}: {it:?}");
            ensure(
                it.is_read() || it.read.is_empty() && it.stage < Stage::Committed,
                T2,
                detail,
            )?;
            ensure(it.copied == it.read, T3, detail)?;
        }
        Ok(())
    }

    fn find(&mut self, value: &[u8]) -> Result<(&mut Transaction, u64), Violation> {
        let text = String::from_utf8_lossy(value);
        let numbers = text
            .split_once(' ')
            .and_then(|(number, message)| Some((number.parse().ok()?, message.parse().ok()?)));
        let found = numbers.and_then(|(number, message)| Some((self.0.get_mut(&number)?, message)));
        let found = found.filter(|(it, _)| it.stage >= Stage::CommitSent);
        found.ok_or_else(|| Violation::new(T1, format!("{text:?} is delivered without a commit")))
    }
}

impl Transaction {
    fn is_read(&self) -> bool {
        self.read.len() as u64 == self.messages
    }
}
