//! Runners-up: the records of a name that are the last in their own logs, but have lost against a record in another
//! log.
//!
//! A runner-up becomes the name's value if the winning record is trimmed from its log, or is followed there by a record
//! with an earlier timestamp. Each runner-up takes as much memory as a name, but does not count as a retained message.

use alloc::vec::Vec;

use quota::Quota;

use super::{RetainedEntry, RetainedIndex, Totals};

impl RetainedIndex {
    pub(super) fn keep_runners_up(&mut self, name: &str, mut records: Vec<RetainedEntry>) {
        if records.is_empty() {
            return;
        }
        for it in &records {
            self.totals.add_runner_up(name, it);
        }
        records.shrink_to_fit();
        self.runners_up.insert(name.into(), records);
    }

    pub(super) fn take_runners_up(&mut self, name: &str) -> Vec<RetainedEntry> {
        let records = self.runners_up.remove(name).unwrap_or_default();
        for it in &records {
            self.totals.remove_runner_up(name, it);
        }
        records
    }

    pub(super) fn remove_runners_up(&mut self, is_removed: impl Fn(&RetainedEntry) -> bool) {
        self.runners_up.retain(|name, records| {
            for it in records.extract_if(.., |it| is_removed(it)) {
                self.totals.remove_runner_up(name, &it);
            }
            !records.is_empty()
        });
    }

    /// Promotes the highest-ranking runner-up to be the value of a name that has no value. All runners-up of a name are
    /// in the same link, so they are compared with the generation 0.
    pub(super) fn promote_runner_up(&mut self, name: &str) {
        let mut others = self.take_runners_up(name);
        let Some(mut value) = others.pop() else {
            return;
        };
        for other in &mut others {
            if other.version_in(0).outranks(&value.version_in(0)) {
                core::mem::swap(other, &mut value);
            }
        }
        self.insert(name, value);
        self.keep_runners_up(name, others);
    }
}

impl Totals {
    fn add_runner_up(&mut self, name: &str, it: &RetainedEntry) {
        let cost = RetainedIndex::cost_of(name);
        it.tenant.hold(Quota::RetainedNames, 0, cost);
        self.bytes += cost;
        self.deleted_bytes += cost;
    }

    fn remove_runner_up(&mut self, name: &str, it: &RetainedEntry) {
        let cost = RetainedIndex::cost_of(name);
        it.tenant.release(Quota::RetainedNames, 0, cost);
        self.bytes -= cost;
        self.deleted_bytes -= cost;
    }
}
