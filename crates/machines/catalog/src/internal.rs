//! The internal topics, which any node creates on first use. Their ids are fixed, so concurrent creations by two nodes
//! yield one topic.

use model::{Mode, TopicId};

pub const SUBSCRIPTIONS_ID: TopicId = TopicId::from_bytes(*b"hark-__subscribe");
pub const PROGRESS_ID: TopicId = TopicId::from_bytes(*b"hark-__progress-");
pub const GROUPS_ID: TopicId = TopicId::from_bytes(*b"hark-__groups-at");
pub const SCHEDULED_ID: TopicId = TopicId::from_bytes(*b"hark-__scheduled");
pub const TRANSACTIONS_ID: TopicId = TopicId::from_bytes(*b"hark-__transacts");
pub const MQTT_SESSIONS_ID: TopicId = TopicId::from_bytes(*b"hark-__sessions-");

pub(crate) const INTERNAL_TOPICS: [(TopicId, &str, Mode); 6] = [
    (SUBSCRIPTIONS_ID, "__subscriptions", Mode::Gossip),
    (PROGRESS_ID, "__progress", Mode::Gossip),
    (GROUPS_ID, "__groups", Mode::Leader),
    (SCHEDULED_ID, "__scheduled", Mode::Leader),
    (TRANSACTIONS_ID, "__transactions", Mode::Leader),
    (MQTT_SESSIONS_ID, "__hark_mqtt", Mode::Leader),
];

/// Returns true for an id that is reserved for Hark's own use: that of an internal topic, or of a node's local log.
pub(crate) fn is_reserved(id: TopicId) -> bool {
    id.as_bytes().starts_with(b"hark-__")
}
