//! Maps a topic or group that Hark has derived, such as the topic for retained MQTT messages, to its source.

use std::borrow::Cow;

use catalog::Catalog;
use model::TopicName;
use model::limits::GROUP_NAME_BYTES_MAX;
use wire::mqtt::{DEFAULT_TOPIC, Filter, RETAINED_SUFFIX};

/// The length from which the name of a share group's queue may have been truncated. The topic name within it may then
/// be incomplete, so it cannot be looked up.
const CUT_NAME_BYTES: usize = GROUP_NAME_BYTES_MAX - ".99999".len() - 3;

/// The topic whose MQTT messages another topic holds. For a topic of retained messages, it is the main topic to which
/// they were published. For any other MQTT topic, it is the topic itself.
pub(super) struct MqttSource<'a> {
    pub(super) topic: Cow<'a, TopicName>,
    /// The filter of the MQTT names that `topic` claims, or `None` for the default topic, which gets all other names.
    pub(super) claim: Option<&'a Filter>,
}

/// Returns true if the keys of a topic's records are MQTT names.
pub fn has_mqtt_names(catalog: &Catalog, topic: &TopicName) -> bool {
    MqttSource::of(catalog, topic).is_some()
}

/// Returns the groups to which a queue of this name may belong. An MQTT shared subscription has the queue
/// `$share[:TOPIC]/GROUP/FILTER`, and a share group has `GROUP.TOPIC.N`, in which both names may contain dots.
pub(super) fn source_groups<'a>(
    catalog: &'a Catalog,
    queue: &'a str,
) -> impl Iterator<Item = &'a str> {
    let is_shared = queue.starts_with("$share/") || queue.starts_with("$share:");
    let shared = queue.split('/').nth(1).filter(|_| is_shared);
    let numbered = queue.rsplit_once('.');
    let numbered = numbered.filter(|(_, number)| number.parse::<u32>().is_ok());
    let stem = numbered.map_or("", |(stem, _)| stem);
    let owners = stem.match_indices('.').filter_map(move |(at, _)| {
        let group = stem.get(..at)?;
        let topic = stem.get(at + 1..)?;
        let exists = topic.parse().is_ok_and(|it| catalog.topic(&it).is_some());
        (exists || stem.len() >= CUT_NAME_BYTES).then_some(group)
    });
    shared.into_iter().chain(owners)
}

impl<'a> MqttSource<'a> {
    pub(super) fn of(catalog: &'a Catalog, topic: &'a TopicName) -> Option<Self> {
        let topic = match topic.as_str().strip_suffix(RETAINED_SUFFIX) {
            Some(source) => Cow::Owned(source.parse::<TopicName>().ok()?),
            None => Cow::Borrowed(topic),
        };
        let claim = match topic.as_str() {
            DEFAULT_TOPIC => None,
            _ => Some(catalog.mqtt_claim_by_name(&topic)?),
        };
        Some(Self { topic, claim })
    }
}
