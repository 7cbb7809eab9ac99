//! The name of a topic, or a pattern in which `*` stands for any characters.

use alloc::borrow::ToOwned as _;
use alloc::format;
use alloc::string::{String, ToString as _};
use core::fmt;
use core::str::FromStr;

use model::{TopicId, TopicName};

/// The pseudo topic id under which a group's durable subscriptions are stored as commits. No real topic has this id.
pub const DURABLE_SUBSCRIPTIONS: TopicId = TopicId::from_bytes(*b"hark-durable-sub");

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum TopicSelector {
    Name(TopicName),
    Pattern(String),
}

impl TopicSelector {
    pub const fn name(&self) -> Option<&TopicName> {
        match self {
            Self::Name(name) => Some(name),
            Self::Pattern(_) => None,
        }
    }

    pub fn as_str(&self) -> &str {
        match self {
            Self::Name(name) => name.as_str(),
            Self::Pattern(pattern) => pattern,
        }
    }

    pub fn matches(&self, topic: &str) -> bool {
        match self {
            Self::Name(name) => name.as_str() == topic,
            Self::Pattern(pattern) => matches(pattern, topic).is_some(),
        }
    }
}

impl fmt::Display for TopicSelector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for TopicSelector {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let name = text.replace('*', "x").parse::<TopicName>();
        match (name, text.contains('*')) {
            (Ok(name), false) => Ok(Self::Name(name)),
            (Ok(_), true) => Ok(Self::Pattern(text.to_owned())),
            (Err(why), false) => Err(why.to_string()),
            (Err(why), true) => Err(format!("{why}; a pattern may also have '*'")),
        }
    }
}

/// Matches a pattern. Each part between two stars takes its leftmost match, which leaves the most room for the rest.
fn matches(pattern: &str, topic: &str) -> Option<()> {
    let mut parts = pattern.split('*');
    let first = parts.next()?;
    let last = parts.next_back()?;
    let mut rest = topic.strip_prefix(first)?.strip_suffix(last)?;
    for part in parts {
        (_, rest) = rest.split_once(part)?;
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_asterisk_is_a_wildcard() {
        let cases = [
            (
                "orders.*",
                "orders.eu orders. orders.eu.west",
                "orders ordersXeu my.orders.eu",
            ),
            ("*.log", "a.log .log", "a.logs alog"),
            ("a*b*a", "aba a.b.b.a", "aa ab a"),
            ("a*a", "aa aba", "a"),
            ("**", "a", ""),
            ("audit", "audit", "audit2 Audit"),
        ];
        for (text, matching, others) in cases {
            let selector: TopicSelector = text.parse().unwrap();
            for (topics, expected) in [(matching, true), (others, false)] {
                for topic in topics.split_whitespace() {
                    assert_eq!(selector.matches(topic), expected, "{text} {topic}");
                }
            }
        }
        for wrong in ["", "a b*", "orders.>", "a?", "[ab]*"] {
            assert!(wrong.parse::<TopicSelector>().is_err(), "{wrong}");
        }
    }
}
