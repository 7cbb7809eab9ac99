//! The outcomes that the clients of the counters have seen.

use sorted::SortedMap;

use super::super::check::{K1, K2, K3};
use crate::check::{Violation, ensure};

/// One conditional publish, with all its retries. It depends on the version of the count before its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Increment {
    pub(super) key: &'static str,
    pub(super) count: u64,
    pub(super) id: u64,
}

#[derive(Debug, Default)]
pub(super) struct Ledger {
    /// True once the writers must begin no further increment.
    pub(super) is_closing: bool,
    /// The highest count of each key that a receipt or a current lookup has shown.
    counts: SortedMap<&'static str, u64>,
    /// The successful increments, by key and count.
    winners: SortedMap<(&'static str, u64), Increment>,
    conflicts: Vec<Increment>,
}

impl Ledger {
    pub(super) fn count_of(&self, key: &'static str) -> u64 {
        self.counts.get(&key).copied().unwrap_or_default()
    }

    /// `known` is the key's count from before the lookup began.
    pub(super) fn on_current_lookup(
        &mut self,
        key: &'static str,
        known: u64,
        found: u64,
    ) -> Result<(), Violation> {
        self.raise(key, found);
        ensure(found >= known, K1, || {
            format!("a lookup of {key} finds {found}, after {known}")
        })
    }

    pub(super) fn on_success(&mut self, increment: Increment) -> Result<(), Violation> {
        self.raise(increment.key, increment.count);
        let rival = self
            .winners
            .insert((increment.key, increment.count), increment);
        ensure(rival.is_none(), K2, || {
            format!("both {increment:?} and {rival:?} succeed")
        })
    }

    pub(super) fn on_conflict(&mut self, increment: Increment) {
        self.conflicts.push(increment);
    }

    /// Compares the topic's records with the outcomes, all of which must be known.
    pub(super) fn check_stored(
        &self,
        stored: &[Increment],
        has_topic_changed: bool,
    ) -> Result<(), Violation> {
        for winner in self.winners.values() {
            let copies = stored.iter().filter(|it| *it == winner).count();
            ensure(copies == 1, K2, || {
                format!("{winner:?} is stored {copies} times")
            })?;
        }
        for refused in &self.conflicts {
            ensure(!stored.contains(refused), K2, || {
                format!("{refused:?} is stored despite its conflict")
            })?;
            let has_rival = self.winners.contains_key(&(refused.key, refused.count));
            ensure(has_rival || has_topic_changed, K3, || {
                format!("{refused:?} is refused, but no other has succeeded")
            })?;
        }
        Ok(())
    }

    fn raise(&mut self, key: &'static str, count: u64) {
        let highest = self.counts.entry(key).or_default();
        *highest = count.max(*highest);
    }
}
