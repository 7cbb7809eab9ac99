//! Delivers the values under `$SYS/broker` with QoS 0. A new subscription first receives all values, and then each
//! value that changes.

use std::sync::Arc;

use model::Instant;
use mqtt::session::{Input, Output};
use mqtt::{Delivery, DeliveryOptions, Filter, SharedMessage};

use super::MqttConnection;
use crate::system::{INTERVAL, PREFIX, SysTopicSample};

/// A connection's progress in delivering the `$SYS` values. Each mask has one bit for each value of a [`SysTopicSample`].
#[derive(Debug, Default)]
pub(super) struct SysTopicReader {
    /// The time of the next check for changes, while a subscription may match a value.
    pub(super) due: Option<Instant>,
    /// The time of the sample that was checked last.
    seen: Instant,
    /// The mask of the values that a new subscription has not received yet.
    retained: u32,
    changed: u32,
}

impl MqttConnection {
    /// Schedules a check for changed values if a resumed session has a subscription that may match one.
    pub(super) fn resume_system_values(&mut self) {
        if self.reads_system_values() {
            self.system.due = Some(self.service().node.now());
        }
    }

    /// Starts the periodic checks when the session subscribes to `$SYS` values, and queues the current values when it
    /// asks for their retained messages.
    pub(super) fn note_system_interest(&mut self, output: &Output) {
        match output {
            Output::Attach(it) if may_match(&it.filter) && self.system.due.is_none() => {
                // Update the subscription count first, so that a new sample includes this subscription.
                self.count_memory();
                self.system.seen = self.service().system_sample().at;
                self.system.due = Some(self.service().node.now().after(INTERVAL));
            }
            Output::ReadRetained(replay, ..)
                if may_match(&replay.filter) && replay.after.is_none() =>
            {
                let routes = self.service().routes();
                self.system.retained |= mask(&self.service().system_sample(), &|_, name| {
                    replay.filter.matches(name) && *routes.topic_of(name) == replay.topic
                });
            }
            _ => {}
        }
    }

    /// Passes waiting values to the session. Returns true if there were any.
    pub(super) fn take_system_values(&mut self) -> bool {
        let Some(due) = self.system.due else {
            return false;
        };

        let now = self.service().node.now();
        if due <= now {
            let sample = self.service().system_sample();
            let seen = std::mem::replace(&mut self.system.seen, sample.at);
            self.system.changed |= mask(&sample, &|changed_at, _| changed_at > seen);
            self.system.due = self.reads_system_values().then(|| now.after(INTERVAL));
        }

        let wanted = self.session.wanted();
        if wanted == 0 || self.system.retained | self.system.changed == 0 {
            return false;
        }

        let mut deliveries = Vec::new();
        for (index, (_, entry)) in self.service().system_sample().values.iter().enumerate() {
            let bit = 1 << index;
            if deliveries.len() < wanted && (self.system.retained | self.system.changed) & bit != 0
            {
                let grant = self.system_grant(entry, self.system.retained & bit != 0);
                let entry = Arc::clone(entry);
                deliveries.extend(grant.map(|grant| Delivery { entry, grant }));
                self.system.retained &= !bit;
                self.system.changed &= !bit;
            }
        }

        self.feed(Input::Deliver(deliveries));
        true
    }

    /// Returns `None` unless the client subscribes to a value, and may read it.
    fn system_grant(&self, entry: &SharedMessage, is_retained: bool) -> Option<DeliveryOptions> {
        let name = &entry.message.name;
        let all = self.session.subscriptions().map(Arc::as_ref);
        let matching = all.filter(|it| may_match(&it.filter) && it.filter.matches(name));
        let mut grant = DeliveryOptions::combined(entry, self.client_id(), matching)?;
        grant.retain |= is_retained;
        let topic = self.sources.routes.topic_of(name);
        self.publisher.rights.may_read(topic, name).then_some(grant)
    }

    fn reads_system_values(&self) -> bool {
        self.session.subscriptions().any(|it| may_match(&it.filter))
    }
}

fn may_match(filter: &Filter) -> bool {
    let text = filter.as_str();
    text.starts_with(PREFIX) || text.starts_with("$SYS/+") || text == "$SYS/#"
}

/// Returns the mask of the values for which `is_selected`, given the time of the last change and the name, returns
/// true.
fn mask(sample: &SysTopicSample, is_selected: &dyn Fn(Instant, &str) -> bool) -> u32 {
    let values = sample.values.iter().enumerate();
    let selected = values.filter(|(_, (at, entry))| is_selected(*at, &entry.message.name));
    selected.map(|(index, _)| 1 << index).sum()
}
