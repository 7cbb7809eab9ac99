//! Recognises delayed messages that their topic has already stored. Delivering them would store nothing, so their
//! receipts must report them as duplicates.

use std::time::Duration;

use broker_api::{ID_WINDOW, Publish, ScheduledMessage, is_generated_id};
use sorted::{SortedMap, SortedSet};
use tokio::time::timeout;

use super::Scheduler;
use super::accept::to_publish;
use super::placement::chosen;
use crate::rpc::TargetTopic;

/// The longest time for which a topic remembers a message id. A message that is due later than this is never a repeat,
/// because the topic will have forgotten the id by then.
const REMEMBERED_MAX: Duration = ID_WINDOW.saturating_add(Duration::from_secs(60));
/// The timeout of the lookup. It is short, because scheduling must work while the topic is unavailable.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

impl Scheduler {
    /// Returns the indexes of the messages that are repeats.
    pub(super) async fn find_repeats(
        &self,
        target: &TargetTopic,
        messages: &[ScheduledMessage],
    ) -> SortedSet<usize> {
        let mut repeats = SortedSet::new();
        let Some(topic) = self.topics.by_name(&target.name) else {
            return repeats;
        };

        let forgotten = self.node.time().after(REMEMBERED_MAX);
        let mut by_partition = SortedMap::<_, (Vec<usize>, Vec<_>)>::new();
        for (at, message) in messages.iter().enumerate() {
            if message.deliver_at < forgotten && !is_generated_id(message.id.as_bytes()) {
                let (places, records) = by_partition.entry(chosen(&topic, message)).or_default();
                places.push(at);
                records.push(to_publish(message));
            }
        }

        let lookups = async {
            for (partition, (places, records)) in by_partition {
                let publish = Publish {
                    partition,
                    ..Publish::new(&topic.name, records)
                };
                let found = self.publish.find_repeats(&topic, &publish).await;
                let found = places.into_iter().zip(found);
                repeats.extend(found.filter_map(|(at, is_repeat)| is_repeat.then_some(at)));
            }
        };
        let _ = timeout(LOOKUP_TIMEOUT, lookups).await;
        repeats
    }
}
