//! Maps MQTT topic names to Hark topics. A topic can *claim* an MQTT filter, and then stores the messages whose MQTT
//! names match it. Unclaimed names belong to the topic `mqtt`.
//!
//! A claim is a topic property, so a successor inherits it, and it is deleted with its topic.

use alloc::format;
use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec::Vec;

use model::limits::TOPIC_NAME_BYTES_MAX;
use model::{TopicId, TopicName};
use sorted::Order as _;
use wire::mqtt::{DEFAULT_TOPIC, Filter, RETAINED_SUFFIX, SHARE_PREFIX};

use crate::{Catalog, Refusal};

/// The cluster version that adds rules for MQTT names, claims, and support for more than
/// [`EARLIER_USERS_MAX`](crate::EARLIER_USERS_MAX) users.
pub const VERSION_OF_MQTT: u8 = 20;
/// The property with the filter that a topic claims.
pub const MQTT_CLAIM_PROPERTY: &str = "hark.mqtt.filter";

const CLAIMS_MAX: usize = 256;
/// The maximum length of the filter of a claim or a rule.
const FILTER_BYTES_MAX: usize = 1024;

/// Parses the filter of a claim or a rule.
pub fn parse_mqtt_filter(text: &str) -> Result<Filter, Refusal> {
    let why = if !(1..=FILTER_BYTES_MAX).contains(&text.len()) || text.contains(char::is_control) {
        format!(
            "an MQTT filter has 1 to {FILTER_BYTES_MAX} bytes here, on one line and without control characters"
        )
    } else if text.starts_with(SHARE_PREFIX) {
        "'$share/GROUP/' is not part of an MQTT name; give only the filter that follows it".into()
    } else {
        match text.parse() {
            Ok(filter) => return Ok(filter),
            Err(error) => error.to_string(),
        }
    };
    Err(Refusal::Invalid(why))
}

impl Catalog {
    /// Returns each topic that claims an MQTT filter, with that filter, sorted by topic name. Omits the topics that are
    /// hidden until their restore completes.
    pub fn mqtt_claims(&self) -> Vec<(TopicName, Filter)> {
        let claims = self.properties.mqtt_claims.iter();
        let visible = claims.filter(|(id, _)| self.restoring(**id).is_none());
        let mut claims: Vec<_> = visible
            .filter_map(|(id, filter)| Some((self.topic_by_id(*id)?.name.clone(), filter.clone())))
            .collect();
        claims.order_by(|a, b| a.0.cmp(&b.0));
        claims
    }

    /// Returns the filter that a topic claims. For a superseded topic, returns the claim of its latest successor.
    pub fn mqtt_claim_of(&self, topic: TopicId) -> Option<&Filter> {
        self.properties.mqtt_claims.get(&self.newest(topic))
    }

    /// Returns the filter that the topic of this name claims.
    pub fn mqtt_claim_by_name(&self, name: &TopicName) -> Option<&Filter> {
        let claims = Some(&self.properties.mqtt_claims).filter(|it| !it.is_empty())?;
        claims.get(&self.topic(name)?.id)
    }

    /// Returns the claims whose filters `is_wanted` selects, with their topics.
    pub fn mqtt_claims_touching(
        &self,
        is_wanted: impl Fn(&Filter) -> bool,
    ) -> impl Iterator<Item = (&TopicName, &Filter)> {
        let claims = self.properties.mqtt_claims.iter();
        let wanted = claims.filter(move |(_, filter)| is_wanted(filter));
        wanted.filter_map(|(id, filter)| Some((&self.topic_by_id(*id)?.name, filter)))
    }

    /// Returns true if both catalogs have the same MQTT claims. Compares pointers only, so it may return false for
    /// equal contents.
    pub fn shares_mqtt_claims_with(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.properties.mqtt_claims, &other.properties.mqtt_claims)
    }

    /// Checks that a new topic of this name can claim `filter`.
    pub fn check_mqtt_claim(&self, name: &TopicName, filter: &str) -> Result<(), Refusal> {
        let name = name.as_str();
        let filter = parse_mqtt_filter(filter)?;
        let name_bytes_max = TOPIC_NAME_BYTES_MAX - RETAINED_SUFFIX.len();

        let claims = &self.properties.mqtt_claims;
        let overlapping = claims
            .iter()
            .find(|(_, other)| other.overlaps(&filter))
            .and_then(|(id, other)| Some((self.topic_by_id(*id)?, other)));

        Err(Refusal::Invalid(if name == DEFAULT_TOPIC {
            format!(
                "topic '{DEFAULT_TOPIC}' has all MQTT names that no other topic claims, so it takes no MQTT filter"
            )
        } else if name.ends_with(RETAINED_SUFFIX) {
            format!(
                "a topic whose name ends with '{RETAINED_SUFFIX}' stores retained messages, so it takes no MQTT filter"
            )
        } else if name.len() > name_bytes_max {
            format!(
                "the name of a topic with an MQTT filter has at most {name_bytes_max} characters, because its retained messages are in NAME{RETAINED_SUFFIX}"
            )
        } else if let Some((topic, other)) = overlapping {
            format!(
                "the MQTT filter '{filter}' overlaps '{other}', which topic '{}' claims; an MQTT name belongs to one topic",
                topic.name
            )
        } else if claims.len() >= CLAIMS_MAX {
            format!(
                "a cluster has at most {CLAIMS_MAX} topics with an MQTT filter; delete some, or use wider filters"
            )
        } else {
            return Ok(());
        }))
    }
}
