//! Compares a hub's defaults for topics with those of another hub.
//!
//! Each node applies its own defaults. If they differ, a topic's behaviour depends on the node that creates or leads it.

use broker::BrokerOptions;
use broker::settings::effective;
use bytes::Bytes;
use catalog::TopicSettings;
use model::{Mode, NodeId};

use super::client::ask_for_defaults;
use super::{ClusterJoin, PROBE_INTERVAL};

/// The complete request. It is sent to the `Discover` service, which also handles probes. Releases before 0.4.0 treat
/// it as a probe of an unknown version, and send an empty response.
pub(super) const REQUEST: &[u8] = &[3];

/// The name and value of each command-line option that sets a default for topics. The response encodes these values as
/// big-endian numbers in this order, so add new options at the end.
#[derive(Debug, Clone, Copy)]
pub(super) struct TopicDefaults([(&'static str, u64); 7]);

impl TopicDefaults {
    pub(super) fn of(options: &BrokerOptions) -> Self {
        let topic = effective(&TopicSettings::default(), &options.topic_defaults);
        let retention = topic.retention.map_or(u64::MAX, |it| it.as_secs());
        let is_gossip = options.default_mode == Mode::Gossip;
        Self([
            ("--default-mode", is_gossip.into()),
            ("--default-partitions", options.default_partitions.into()),
            (
                "--default-replication-factor",
                options.default_copies.into(),
            ),
            ("--no-auto-create-topics", options.auto_create_topics.into()),
            ("--retention", retention),
            (
                "--retention-bytes",
                topic.retention_bytes.unwrap_or(u64::MAX),
            ),
            ("--max-message-bytes", topic.max_message_bytes as u64),
        ])
    }

    pub(super) fn encode(&self) -> Bytes {
        self.0.iter().flat_map(|it| it.1.to_be_bytes()).collect()
    }

    fn warn_if_other(&self, node: NodeId, response: &[u8]) {
        let options = self.differences(response).join(", ");
        if !options.is_empty() {
            tracing::warn!(
                "this node and node {node} differ in {options}, so a topic depends on the node that creates or leads it; \
                 start all nodes with the same values"
            );
        }
    }

    /// Returns the options that have a different value in the response. Options that are missing from the response
    /// count as equal.
    fn differences(&self, response: &[u8]) -> Vec<&'static str> {
        let pairs = self.0.iter().zip(response.as_chunks().0);
        let differing = pairs.filter(|((_, own), other)| own.to_be_bytes() != **other);
        differing.map(|((option, _), _)| *option).collect()
    }
}

impl ClusterJoin {
    /// Warns if this hub's topic defaults differ from those of the first other hub that responds. Comparing with one
    /// hub is enough, because every hub makes this comparison at startup.
    pub(crate) async fn warn_of_other_defaults(&self) {
        loop {
            let catalog = self.control.view();
            let me = self.control.identity().node();
            let mut is_any_silent = false;
            for hub in catalog.hubs().filter(|it| Some(it.id) != me) {
                match ask_for_defaults(self.links.peers(), hub).await {
                    None => is_any_silent = true,
                    Some(response) if response.is_empty() => {}
                    Some(response) => return self.defaults.warn_if_other(hub.id, &response),
                }
            }
            if !is_any_silent {
                return;
            }
            tokio::time::sleep(PROBE_INTERVAL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use model::limits::BATCH_BYTES_DEFAULT;

    use super::*;

    #[test]
    fn only_values_that_both_nodes_have_and_that_differ_are_named() {
        let own = TopicDefaults::of(&BrokerOptions::default());
        let mut options = BrokerOptions {
            default_mode: Mode::Gossip,
            ..BrokerOptions::default()
        };
        options.topic_defaults.retention = Some(Duration::from_secs(60));
        options.topic_defaults.max_message_bytes = Some(BATCH_BYTES_DEFAULT);
        let other = TopicDefaults::of(&options).encode();
        assert_eq!(own.differences(&other), ["--default-mode", "--retention"]);
        assert_eq!(own.differences(&other[..11]), ["--default-mode"]);
        for response in [&[][..], &own.encode(), &own.encode().repeat(2)] {
            assert!(own.differences(response).is_empty());
        }
    }
}
