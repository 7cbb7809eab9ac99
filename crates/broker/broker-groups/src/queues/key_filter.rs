//! The queues behind MQTT's shared subscriptions. Such a queue has an MQTT filter in its name, and opens only the
//! records whose keys match that filter. The name is `$share/GROUP/FILTER` for the topic `mqtt`, and
//! `$share:TOPIC/GROUP/FILTER` for a topic that claims MQTT names.

use model::TopicName;
use queue::Settings;
use wire::mqtt::Filter;

const PREFIX: &str = "$share";

/// Returns the name of the queue for `share`, which is `$share/GROUP/FILTER`.
pub fn shared_queue_name(share: &Filter, claiming: Option<&TopicName>) -> String {
    match (claiming, share.as_str().strip_prefix(PREFIX)) {
        (Some(topic), Some(rest)) => format!("{PREFIX}:{topic}{rest}"),
        _ => share.to_string(),
    }
}

pub(super) fn key_filter(queue: &str) -> Option<Filter> {
    let rest = queue
        .strip_prefix(PREFIX)
        .filter(|it| it.starts_with(['/', ':']))?;
    rest.splitn(3, '/').nth(2)?.parse().ok()
}

/// Returns the initial settings of a new queue. They differ for a shared MQTT subscription, because MQTT has neither
/// ordering across its members nor dead letters.
pub(super) fn initial_settings(queue: &str) -> Settings {
    match key_filter(queue) {
        Some(_) => Settings {
            key_order: false,
            max_attempts: u32::MAX,
            ..Settings::default()
        },
        None => Settings::default(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_queue_carries_its_filter() {
        let share = "$share/workers/plant/+/temp".parse().unwrap();
        for topic in [None, Some("sensors".parse().unwrap())] {
            let filter = key_filter(&shared_queue_name(&share, topic.as_ref()));
            assert_eq!(filter.unwrap().as_str(), "plant/+/temp");
        }
        for other in ["workers", "$shared/a/b", "$share/a", "a/b/c"] {
            assert_eq!(key_filter(other), None, "{other}");
        }
    }
}
