//! Topics and their partitions.

use alloc::borrow::ToOwned;
use alloc::string::String;
use core::fmt;
use core::str::FromStr;

use thiserror::Error;

use crate::TopicId;
use crate::limits::TOPIC_NAME_BYTES_MAX;

/// The number of a partition within its topic, counted from 0 without gaps.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PartitionIndex(pub u32);

impl fmt::Display for PartitionIndex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PartitionId {
    pub topic: TopicId,
    pub index: PartitionIndex,
}

/// Writes `TOPIC-INDEX`, the name of the partition's directory.
impl fmt::Display for PartitionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}

/// A topic's choice between consistency and availability during a network partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum Mode {
    /// Consistent: each partition has one leader, and no acknowledged record is lost.
    #[default]
    Leader,
    /// Available: every node accepts writes, and all replicas converge.
    Gossip,
}

impl Mode {
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Gossip => "gossip",
        }
    }
}

/// The name of a topic: 1 to 249 of `a-z A-Z 0-9 . _ -`, and neither `.` nor `..`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicName(String);

/// The prefix of a predecessor's name.
///
/// A change of mode or partition count creates a new topic, the successor, which takes over the name. The old topic,
/// its predecessor, keeps its records under a name with this prefix.
pub const PREDECESSOR_PREFIX: &str = "__was.";
#[rustfmt::skip]
const INTERNAL: [&str; 9] = [
    "__groups", "__progress", "__scheduled", "__subscriptions", "__transactions", "__cluster_metadata", "__consumer_offsets", "__share_group_state", "__transaction_state",
];

impl TopicName {
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns true if the name is reserved for an internal topic of Hark, including future ones, or of Kafka.
    pub fn is_internal(&self) -> bool {
        self.is_predecessor() || self.0.starts_with("__hark") || INTERNAL.contains(&&*self.0)
    }

    /// Returns true for user topics and their predecessors.
    pub fn holds_user_records(&self) -> bool {
        !self.is_internal() || self.is_predecessor()
    }

    pub fn is_predecessor(&self) -> bool {
        self.0.starts_with(PREDECESSOR_PREFIX)
    }
}

impl fmt::Display for TopicName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl FromStr for TopicName {
    type Err = TopicNameError;

    fn from_str(name: &str) -> Result<Self, TopicNameError> {
        let allowed = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'-');
        if name.is_empty() {
            Err(TopicNameError::Empty)
        } else if name.len() > TOPIC_NAME_BYTES_MAX {
            Err(TopicNameError::TooLong)
        } else if !name.bytes().all(allowed) {
            Err(TopicNameError::BadCharacter)
        } else if name == "." || name == ".." {
            Err(TopicNameError::Dots)
        } else {
            Ok(Self(name.to_owned()))
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum TopicNameError {
    #[error("a topic name must not be empty")]
    Empty,
    #[error("a topic name has at most {TOPIC_NAME_BYTES_MAX} characters")]
    TooLong,
    #[error("a topic name may hold only letters, digits, '.', '_' and '-'")]
    BadCharacter,
    #[error("a topic cannot be named '.' or '..'")]
    Dots,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topic_names_are_validated() {
        let long = "x".repeat(TOPIC_NAME_BYTES_MAX + 1);
        let cases: &[(&str, Result<(), TopicNameError>)] = &[
            ("a", Ok(())),
            ("Orders.v2_eu-west", Ok(())),
            ("...", Ok(())),
            ("__commits", Ok(())),
            (&long[1..], Ok(())),
            ("", Err(TopicNameError::Empty)),
            (&long, Err(TopicNameError::TooLong)),
            (".", Err(TopicNameError::Dots)),
            ("..", Err(TopicNameError::Dots)),
            ("../etc", Err(TopicNameError::BadCharacter)),
            ("a/b", Err(TopicNameError::BadCharacter)),
            ("a\0b", Err(TopicNameError::BadCharacter)),
            ("a\nb", Err(TopicNameError::BadCharacter)),
            ("\u{441}", Err(TopicNameError::BadCharacter)),
        ];
        for (name, expected) in cases {
            let parsed = name.parse::<TopicName>();
            assert_eq!(parsed.map(|_| ()), *expected, "{name:?}");
        }
    }
}
