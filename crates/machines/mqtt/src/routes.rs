//! Maps MQTT names to topics. A topic may claim the names that match one filter. All unclaimed names belong to the
//! default topic.

use alloc::vec::Vec;

use model::TopicName;

use crate::Filter;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Routes {
    pub default: TopicName,
    /// The topics that claim names, each with its filter. No two filters overlap.
    pub claims: Vec<(TopicName, Filter)>,
}

impl Routes {
    pub fn topic_of(&self, name: &str) -> &TopicName {
        let claim = self.claims.iter().find(|(_, filter)| filter.matches(name));
        claim.map_or(&self.default, |(topic, _)| topic)
    }

    /// Returns the topics that store any of the names that `filter` matches.
    pub fn topics_of(&self, filter: &Filter) -> impl Iterator<Item = &TopicName> {
        let is_claimed = self.claims.iter().any(|(_, claim)| claim.covers(filter));
        let claims = self
            .claims
            .iter()
            .filter(|(_, claim)| claim.overlaps(filter));
        let default = (!is_claimed).then_some(&self.default);
        default.into_iter().chain(claims.map(|(topic, _)| topic))
    }

    pub fn claim_of(&self, topic: &TopicName) -> Option<&Filter> {
        let mut claims = self.claims.iter();
        claims.find(|it| it.0 == *topic).map(|it| &it.1)
    }
}
