//! Keeps the session timeout and heartbeat interval that a group sets for its reconciling members. They are deleted
//! with the group.

use alloc::vec::Vec;
use core::time::Duration;

use model::limits::{SESSION_TIMEOUT_MAX, SESSION_TIMEOUT_MIN};
use sorted::SortedMap;

use super::session::retention;
use super::{Context, Group, State};
use crate::commits::Slot;
use crate::insert::InsertAll;
use crate::{CallId, Error, GroupReply, StateRecord, TimingSetting};

#[derive(Debug, Default)]
pub(crate) struct Timings(SortedMap<TimingSetting, Slot<Duration>>);

impl Timings {
    pub(super) fn restore(stored: SortedMap<TimingSetting, Duration>) -> Self {
        let slots = stored
            .into_iter()
            .map(|(timing, it)| (timing, Slot::new(Some(it))));
        Self(slots.insert_all())
    }

    pub(super) fn is_vacant(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn stored(&self) -> impl Iterator<Item = (TimingSetting, Duration)> {
        self.0
            .iter()
            .filter_map(|(timing, slot)| Some((*timing, *slot.value()?)))
    }

    pub(super) fn get(&self, timing: TimingSetting) -> Duration {
        let own = self.0.get(&timing).and_then(Slot::value).copied();
        own.unwrap_or_else(|| timing.default_value())
    }

    /// Handles the completion of a write, by calling `change` on the setting's slot.
    pub(super) fn end_write(
        &mut self,
        timing: TimingSetting,
        change: impl FnOnce(&mut Slot<Duration>),
    ) {
        self.0.get_mut(&timing).map(change);
        self.0.retain(|_, slot| !slot.is_vacant());
    }
}

impl Group {
    /// Stores settings, and deletes those given as `None`. Each member adopts them with its next heartbeat.
    pub(crate) fn set_timings(
        &mut self,
        cx: &mut Context<'_>,
        token: CallId,
        changes: &[(TimingSetting, Option<Duration>)],
    ) {
        let is_invalid = |(timing, value): &(TimingSetting, Option<Duration>)| {
            let allowed = SESSION_TIMEOUT_MIN..=SESSION_TIMEOUT_MAX;
            *timing == TimingSetting::SessionTimeout
                && value.is_some_and(|it| !allowed.contains(&it))
        };
        if changes.iter().any(is_invalid) {
            return cx.out.refuse(token, Error::InvalidSessionTimeout);
        }
        if let State::Empty { since } = &mut self.state {
            *since = cx.now;
            self.wake_at(cx.now.after(retention(cx)));
        }
        let records = changes
            .iter()
            .map(|(timing, value)| self.propose_timing(*timing, *value));
        let records = records.collect();
        self.write_commits(cx, token, records, GroupReply::Configured);
    }

    /// Returns the tombstones of all settings.
    pub(super) fn unset_timings(&mut self) -> Vec<StateRecord> {
        let all = Vec::from_iter(self.timings.0.keys().copied());
        all.into_iter()
            .map(|it| self.propose_timing(it, None))
            .collect()
    }

    pub(super) fn timing_record(
        &self,
        timing: TimingSetting,
        value: Option<Duration>,
    ) -> StateRecord {
        StateRecord::Timing {
            group: self.name.clone(),
            timing,
            value,
        }
    }

    fn propose_timing(&mut self, timing: TimingSetting, value: Option<Duration>) -> StateRecord {
        self.timings
            .0
            .entry(timing)
            .or_insert(Slot::new(None))
            .propose();
        self.timing_record(timing, value)
    }
}
