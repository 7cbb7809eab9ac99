//! Topic properties: additional settings, which the catalog stores as text. The catalog itself interprets only a few of
//! them.

use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;

use links::prelude::*;
use model::TopicId;
use sorted::SortedMap;
use wire::mqtt::Filter;

use crate::{Catalog, ExceededLimit, MQTT_CLAIM_PROPERTY, Map, Refusal};

/// The maximum size of one topic's property names and values.
const TOPIC_BYTES_MAX: usize = 2 << 10;
/// The maximum total size of the properties of all topics. It keeps a snapshot below the snapshot size limit.
pub const PROPERTY_BYTES_MAX: usize = 16 << 20;

/// A topic's properties, by name.
pub type Properties = SortedMap<String, String>;

/// The properties of all topics that have any. A superseded topic passes its properties to its successor.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct PropertyTable {
    pub(crate) by_topic: Map<TopicId, Arc<Properties>>,
    /// The total size, derived from `by_topic`.
    pub(crate) bytes: usize,
    /// The parsed values of [`MQTT_CLAIM_PROPERTY`], derived from `by_topic`. The entry of a topic is rewritten
    /// whenever any of its properties changes.
    pub(crate) mqtt_claims: Arc<SortedMap<TopicId, Filter>>,
}

impl PropertyTable {
    /// Checks that the properties of `topic` can be replaced by these.
    pub(crate) fn check(&self, topic: TopicId, properties: &Properties) -> Result<(), Refusal> {
        let bytes = size(properties);
        if bytes > TOPIC_BYTES_MAX {
            return Err(Refusal::Invalid(format!(
                "the further settings of a topic have at most {TOPIC_BYTES_MAX} bytes"
            )));
        }
        let is_printable = |text: &str| !text.chars().any(char::is_control);
        let mut all = properties.iter();
        if !all.all(|(name, value)| !name.is_empty() && is_printable(name) && is_printable(value)) {
            let message = "a setting needs a name, and must not hold control characters";
            return Err(Refusal::Invalid(message.into()));
        }
        let replaced = self.by_topic.get(&topic).map_or(0, |it| size(it));
        if self.bytes - replaced + bytes > PROPERTY_BYTES_MAX {
            return Err(Refusal::Limit(ExceededLimit::Other(format!(
                "the further settings of a cluster have at most {PROPERTY_BYTES_MAX} bytes; remove some"
            ))));
        }
        Ok(())
    }

    pub(crate) fn put(&mut self, topic: TopicId, properties: Properties) {
        self.take(topic);
        if let Some(Ok(filter)) = properties.get(MQTT_CLAIM_PROPERTY).map(|it| it.parse()) {
            Arc::make_mut(&mut self.mqtt_claims).insert(topic, filter);
        }
        if !properties.is_empty() {
            self.bytes += size(&properties);
            self.by_topic.insert_mut(topic, Arc::new(properties));
        }
    }

    pub(crate) fn take(&mut self, topic: TopicId) -> Properties {
        let taken = self.by_topic.get(&topic).map(|it| Properties::clone(it));
        let taken = taken.unwrap_or_default();
        self.by_topic.remove_mut(&topic);
        self.bytes -= size(&taken);
        if self.mqtt_claims.contains_key(&topic) {
            Arc::make_mut(&mut self.mqtt_claims).remove(&topic);
        }
        taken
    }
}

pub(crate) fn size(properties: &Properties) -> usize {
    let sizes = properties.iter();
    sizes.map(|(name, value)| name.len() + value.len()).sum()
}

impl Catalog {
    /// Returns a topic's properties. For a superseded topic, returns the properties of its latest successor.
    pub fn properties_of(&self, topic: TopicId) -> &Properties {
        static NONE: Properties = Properties::new();
        let mut last = topic;
        while let Some(after) = self.succession(last) {
            last = after.next;
        }
        self.properties.by_topic.get(&last).map_or(&NONE, |it| it)
    }

    /// Checks that a topic, which need not exist yet, can have these properties.
    pub fn check_properties(&self, topic: TopicId, properties: &Properties) -> Result<(), Refusal> {
        self.properties.check(topic, properties)
    }
}
