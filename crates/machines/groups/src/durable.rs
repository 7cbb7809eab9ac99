//! Durable subscriptions: the topic names and patterns whose records are retained for a group, even while it has no
//! member or commit.
//!
//! Each is stored as a commit in [`DURABLE_SUBSCRIPTIONS`], so it shares the budget, expiry and backup of commits, and
//! earlier releases ignore it. The metadata is `SELECTOR[,EXCLUDED...][ READER]`, and the partition is a hash of that
//! text.

use alloc::string::{String, ToString};
use alloc::vec::Vec;

use model::limits::COMMIT_METADATA_BYTES_MAX;
use model::{Offset, PartitionId, PartitionIndex, TopicName};
use wire::{DURABLE_SUBSCRIPTIONS, TopicSelector, murmur2};

use crate::Commit;

/// Returns whether a user may read a topic.
pub type ReadRights<'a> = &'a dyn Fn(&str, &TopicName) -> bool;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DurableSubscription {
    pub selector: TopicSelector,
    pub excluded: Vec<TopicSelector>,
    /// The user whose read rights limit the topics that a pattern matches. `None` if the matches are not limited by
    /// rights.
    pub reader: Option<String>,
}

impl DurableSubscription {
    pub const fn to_name(name: TopicName) -> Self {
        Self {
            selector: TopicSelector::Name(name),
            excluded: Vec::new(),
            reader: None,
        }
    }

    /// Returns true if the subscription covers a topic. Does not check whether `reader` may read the topic.
    pub fn matches(&self, topic: &TopicName) -> bool {
        let matches = |it: &TopicSelector| it.matches(topic.as_str());
        matches(&self.selector) && !self.excluded.iter().any(matches)
    }

    /// Returns the commit that stores the subscription. Exclusions that do not fit in the metadata are omitted, which
    /// can only retain more records.
    pub fn to_commit(&self) -> (PartitionId, Commit) {
        let reader = self.reader.iter().flat_map(|it| [" ", it]);
        let reader = String::from_iter(reader);
        let mut text = self.selector.to_string();
        for excluded in self.excluded.iter().map(TopicSelector::as_str) {
            if text.len() + excluded.len() + reader.len() < COMMIT_METADATA_BYTES_MAX {
                text.extend([",", excluded]);
            }
        }
        text.push_str(&reader);
        let partition = PartitionId {
            topic: DURABLE_SUBSCRIPTIONS,
            index: PartitionIndex(murmur2(text.as_bytes()).cast_unsigned()),
        };
        let commit = Commit {
            offset: Offset::ZERO,
            leader_epoch: None,
            metadata: text.into(),
        };
        (partition, commit)
    }

    pub(crate) fn from_commit(commit: &Commit) -> Option<Self> {
        Self::parse(&commit.metadata)
    }

    pub fn parse(metadata: &str) -> Option<Self> {
        let mut parts = metadata.splitn(2, ' ');
        let mut selectors = parts.next()?.split(',').map(|it| it.parse().ok());
        Some(Self {
            selector: selectors.next()??,
            excluded: selectors.collect::<Option<_>>()?,
            reader: parts.next().map(String::from),
        })
    }
}

#[cfg(test)]
mod tests {
    use alloc::format;

    use super::*;

    fn subscription(excluded: Vec<TopicSelector>, reader: Option<&str>) -> DurableSubscription {
        DurableSubscription {
            selector: "t.*".parse().unwrap(),
            excluded,
            reader: reader.map(String::from),
        }
    }

    #[test]
    fn a_subscription_survives_as_a_commit() {
        let excluded = || Vec::from(["t.a", "t.b*"].map(|it| it.parse().unwrap()));
        for (subscription, text) in [
            (subscription(Vec::new(), None), "t.*"),
            (subscription(excluded(), None), "t.*,t.a,t.b*"),
            (subscription(excluded(), Some("a, b")), "t.*,t.a,t.b* a, b"),
        ] {
            let (_, commit) = subscription.to_commit();
            assert_eq!(&*commit.metadata, text);
            let stored = DurableSubscription::from_commit(&commit);
            assert_eq!(stored, Some(subscription));
        }
    }

    #[test]
    fn too_many_exclusions_leave_the_reader_in_place() {
        let excluded = (0..100).map(|it| format!("t.{it:0100}").parse().unwrap());
        let (_, commit) = subscription(excluded.collect(), Some("ann")).to_commit();
        assert!(commit.metadata.len() <= COMMIT_METADATA_BYTES_MAX);
        let stored = DurableSubscription::from_commit(&commit).unwrap();
        assert_eq!(stored.reader.as_deref(), Some("ann"));
    }
}
