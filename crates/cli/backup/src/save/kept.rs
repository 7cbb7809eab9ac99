//! Keeps data that may have been removed from the cluster by mistake, until `--prune` is given.
//!
//! A *state* is a topic as one backup run has copied it. The backup keeps the last state of a deleted topic. It also
//! keeps the state from before a topic lost records other than by its usual retention, or changed its retention
//! settings. An earlier state shares its files with the topic's current state.
//!
//! Some clients, such as Kafka Streams, delete records all the time, so the number of states of one topic is limited.

use archive::CopiedTopic;
use catalog::RETENTION_POLICY;
use sorted::{SortedMap, SortedSet};
use terminal::output::note;

use super::Run;
use super::topic::logs_of;
use crate::selector_of;

/// The number of a topic's earlier states that are kept because they are the most recent. Of the states before those,
/// only the one with the most records is kept.
const LATEST_STATES: usize = 2;

impl Run {
    /// Returns the topic states of the last run that must be kept in addition to the `current` ones. All are marked as
    /// deleted, so that a restore includes them only on request.
    pub(super) fn states_to_keep(&self, current: &[CopiedTopic]) -> Vec<CopiedTopic> {
        let current = SortedMap::from_iter(current.iter().map(|it| (it.topic.id(), it)));
        let mut kept = Vec::new();
        for earlier in self.previous.iter().flat_map(|it| &it.topics) {
            if let Some(now) = current
                .get(&earlier.topic.id())
                .filter(|_| !earlier.is_deleted)
            {
                if !self.may_be_mistake(earlier, now) {
                    continue;
                }
                let name = &earlier.topic.name;
                let selector = selector_of(earlier);
                note(&format!(
                    "hark: warning: records of '{name}' were deleted, or its retention has changed; \
                     `hark restore --topic {selector} --as NAME` brings back its earlier state"
                ));
            }
            kept.push(CopiedTopic {
                is_deleted: true,
                ..earlier.clone()
            });
        }
        thin_out(&mut kept);
        kept
    }

    fn may_be_mistake(&self, earlier: &CopiedTopic, now: &CopiedTopic) -> bool {
        let retention = |it: &CopiedTopic| {
            let policy = it
                .topic
                .properties
                .iter()
                .find(|it| it.0 == RETENTION_POLICY);
            let settings = &it.topic.settings;
            (
                settings.retention,
                settings.retention_bytes,
                policy.cloned(),
            )
        };
        let deleted_at = earlier
            .topic
            .id()
            .and_then(|id| self.deletions.borrow().get(&id).copied());
        // A changed setting may delete records only after this run, and the next run would mistake that for the usual
        // retention. So the change itself is a reason to keep the earlier state.
        let has_new_settings = retention(earlier) != retention(now)
            || now.topic.is_compacted && !earlier.topic.is_compacted;
        deleted_at >= Some(earlier.copied) && has_lost_records(earlier, now)
            || has_new_settings && earlier.records() > 0
    }
}

/// Keeps the first [`LATEST_STATES`] states of each topic in `states`, which are its most recent. Of its other states,
/// keeps only the one with the most records.
fn thin_out(states: &mut Vec<CopiedTopic>) {
    let mut places = SortedMap::<_, Vec<usize>>::new();
    for (at, state) in states.iter().enumerate() {
        places.entry(state.topic.id()).or_default().push(at);
    }
    let mut surplus = SortedSet::new();
    for places in places.values() {
        let earlier = places.iter().skip(LATEST_STATES).copied();
        let size = |at: &usize| states.get(*at).map(CopiedTopic::records);
        let largest = earlier.clone().max_by_key(size);
        surplus.extend(earlier.filter(|at| Some(*at) != largest));
    }
    let mut is_surplus = (0..).map(|at| surplus.contains(&at));
    states.retain(|_| is_surplus.next() == Some(false));
}

fn has_lost_records(earlier: &CopiedTopic, now: &CopiedTopic) -> bool {
    let now = logs_of(Some(now));
    logs_of(Some(earlier)).iter().any(|(id, (log, extent))| {
        let has_records = log.chunks.iter().any(|it| it.end > extent.start);
        has_records && now.get(id).is_none_or(|(_, now)| now.start > extent.start)
    })
}
