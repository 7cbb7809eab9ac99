//! Tracks the sources of a failed topic (a dead-letter topic): the topics from which a queue has copied messages to it.
//!
//! Each source is stored as a separate property, so that two queues can add sources concurrently.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use model::TopicName;

use crate::Catalog;

/// The prefix of a property name that records a source. The rest of the name is the source topic's name, or
/// [`UNLISTED`].
pub const FAILED_SOURCE_PREFIX: &str = "hark.from.";

/// The placeholder that is stored instead of further source names once [`SOURCES_BYTES_MAX`] is reached.
const UNLISTED: &str = "*";
/// The maximum total size of a topic's source properties. It leaves most of the topic's property space for its
/// settings.
const SOURCES_BYTES_MAX: usize = 768;

impl Catalog {
    /// Returns the sources of a topic. An item of `None` stands for the sources that did not fit in the list.
    pub fn failed_sources(&self, topic: &TopicName) -> impl Iterator<Item = Option<TopicName>> {
        self.source_names(topic).map(|name| name.parse().ok())
    }

    /// Returns the properties to add to `failed` before it can hold messages copied from `source`. If `source` is
    /// itself a failed topic, its own sources are included.
    pub fn missing_failed_sources(&self, failed: &TopicName, source: &TopicName) -> Vec<String> {
        let mut known = Vec::from_iter(self.source_names(failed));
        let count = known.len();
        for name in self.source_names(source).chain([source.as_str()]) {
            if name == failed.as_str() || known.contains(&name) || known.contains(&UNLISTED) {
                continue;
            }
            let all = known.iter().chain([&name]);
            let bytes: usize = all.map(|it| FAILED_SOURCE_PREFIX.len() + it.len()).sum();
            known.push(if bytes > SOURCES_BYTES_MAX {
                UNLISTED
            } else {
                name
            });
        }
        let added = known.into_iter().skip(count);
        added
            .map(|it| format!("{FAILED_SOURCE_PREFIX}{it}"))
            .collect()
    }

    fn source_names<'a>(&'a self, topic: &TopicName) -> impl Iterator<Item = &'a str> + use<'a> {
        let properties = self.topic(topic).map(|it| self.properties_of(it.id));
        let names = properties.into_iter().flat_map(|it| it.keys());
        names.filter_map(|it| it.strip_prefix(FAILED_SOURCE_PREFIX))
    }
}
