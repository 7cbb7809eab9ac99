//! The request and response types of reads that follow several topics.

use std::sync::Arc;
use std::time::Duration;

use model::limits::{TOPIC_NAME_BYTES_MAX, TOPICS_MAX};
use model::{Delivered, NodeId, TopicId, TopicName};
use sorted::{SortedMap, SortedSet};
use thiserror::Error;
use wire::TopicSelector;

use super::{
    Assignment, FOLLOWED_TOPICS_MAX, Gap, MultiCursor, PartitionOutage, ReadAllowance, ReadOrder,
    ReadStart,
};

/// Maximum patterns and exclusions in one request. Each may be compared with the name of every topic.
const PATTERNS_MAX: usize = 100;
/// The prefix that excludes a name or pattern from the matches of the other patterns.
const EXCLUDE: char = '!';

/// The topics that a request asks for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TopicSelection {
    /// Exactly one name, without a pattern.
    One(TopicName),
    Several(TopicSet),
}

/// Topic names, patterns, and exclusions from the patterns. Cheap to clone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicSet {
    names: Arc<SortedSet<TopicName>>,
    patterns: Arc<[TopicSelector]>,
    excluded: Arc<[TopicSelector]>,
}

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum SelectionError {
    #[error("{0}")]
    Name(String),
    #[error(
        "a request has at most {FOLLOWED_TOPICS_MAX} topic names and {PATTERNS_MAX} patterns (the limit is fixed)"
    )]
    TooMany,
}

/// A long-polling read of several topics, without a group.
#[derive(Debug, Clone)]
pub struct MultiPollRequest {
    pub topics: TopicSet,
    pub start: MultiReadStart,
    /// The record limit across all topics. With 0, the poll only resolves its start position.
    pub max_records: usize,
    /// A soft limit for all topics together.
    pub max_bytes: ReadAllowance,
    pub wait: Duration,
    /// The order within each topic.
    pub order: ReadOrder,
    /// The node whose replicas to read.
    pub prefer: Option<NodeId>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MultiReadStart {
    /// The start position in the topics that exist now. Topics that are created later are read from their first record.
    At(ReadStart),
    After(MultiCursor),
}

/// A poll of several topics by a group member. The fields mean the same as in
/// [`GroupPollRequest`](super::GroupPollRequest) and [`MemberOptions`](super::MemberOptions).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MultiGroupPollRequest {
    pub group: String,
    pub consumer: String,
    pub topics: TopicSet,
    pub done: Option<MultiCursor>,
    pub after: Option<MultiCursor>,
    pub start: ReadStart,
    pub auto_commit: bool,
    pub never_commits: bool,
    /// The limit for each topic.
    pub max_uncommitted: Option<u32>,
    pub prefer: Option<NodeId>,
    /// The limit for all topics together.
    pub max_records: usize,
    pub wait: Duration,
    pub session_timeout: Duration,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MultiCommit {
    pub group: String,
    /// The committing member. `None` is allowed only while the group has no members.
    pub consumer: Option<String>,
    pub cursor: MultiCursor,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MultiPollResponse {
    /// The topics that had records or gaps, each at most once.
    pub topics: Vec<TopicRecords>,
    /// Sorted by topic and partition.
    pub unavailable: Vec<(TopicName, PartitionOutage)>,
    pub cursor: MultiCursor,
    /// The id of the topic that is being read under each name. Omits topics whose start position is unknown.
    pub ids: SortedMap<TopicName, TopicId>,
    /// `None` without a group.
    pub assignment: Option<Assignment>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicRecords {
    pub name: TopicName,
    /// The id of the topic that stores the records, which may be a predecessor.
    pub id: TopicId,
    pub records: Vec<Delivered>,
    pub gaps: Vec<Gap>,
}

impl TopicRecords {
    /// Moves the records and gaps out of a response. Returns `None` if the response has neither.
    pub fn take(name: &TopicName, polled: &mut crate::PollResponse) -> Option<Self> {
        (!polled.records.is_empty() || !polled.gaps.is_empty()).then(|| Self {
            name: name.clone(),
            id: polled.cursor.topic(),
            records: std::mem::take(&mut polled.records),
            gaps: std::mem::take(&mut polled.gaps),
        })
    }
}

impl TopicSelection {
    /// Parses texts that each hold names and patterns, separated by commas.
    pub fn parse<'a>(texts: impl IntoIterator<Item = &'a str>) -> Result<Self, SelectionError> {
        let mut texts = texts.into_iter().flat_map(|text| text.split(','));
        let first = texts.next().unwrap_or_default();
        let mut rest = texts.peekable();
        if rest.peek().is_none() && !first.contains('*') {
            return name(first).map(Self::One);
        }
        let all = [first].into_iter().chain(rest);
        TopicSet::parse(all).map(Self::Several)
    }
}

impl TopicSet {
    /// Parses texts that each hold one name, pattern or exclusion.
    pub fn parse<'a>(texts: impl IntoIterator<Item = &'a str>) -> Result<Self, SelectionError> {
        let mut names = SortedSet::new();
        let mut patterns = SortedSet::new();
        let mut excluded = SortedSet::new();
        for (count, whole) in texts.into_iter().enumerate() {
            let text = whole.strip_prefix(EXCLUDE).unwrap_or(whole);
            if text.len() > TOPIC_NAME_BYTES_MAX {
                // Reject an overlong text here, because parsing it as a pattern would copy it.
                name(text)?;
            }

            match text.parse().map_err(SelectionError::Name)? {
                selector if whole.starts_with(EXCLUDE) => excluded.insert(selector),
                TopicSelector::Name(name) => names.insert(name),
                pattern @ TopicSelector::Pattern(_) => patterns.insert(pattern),
            };

            let is_too_many = names.len() > FOLLOWED_TOPICS_MAX
                || patterns.len() + excluded.len() > PATTERNS_MAX
                || count > TOPICS_MAX;
            if is_too_many {
                return Err(SelectionError::TooMany);
            }
        }

        if patterns.is_empty() && !excluded.is_empty() {
            let why = "'!' excludes topics from a pattern, and the request has no pattern";
            return Err(SelectionError::Name(why.to_owned()));
        }

        Ok(Self {
            excluded: excluded.into_iter().collect(),
            names: Arc::new(names),
            patterns: patterns.into_iter().collect(),
        })
    }

    /// Returns the topics that are named explicitly.
    pub fn names(&self) -> &SortedSet<TopicName> {
        &self.names
    }

    pub fn patterns(&self) -> &[TopicSelector] {
        &self.patterns
    }

    pub fn excluded(&self) -> &[TopicSelector] {
        &self.excluded
    }

    /// Returns the set of the patterns and their exclusions, if there are any.
    pub fn only_patterns(&self) -> Option<Self> {
        (!self.patterns.is_empty()).then(|| Self {
            names: Arc::default(),
            ..self.clone()
        })
    }

    pub fn matches(&self, name: &TopicName) -> bool {
        self.names.contains(name)
            || self.patterns.iter().any(|it| it.matches(name.as_str())) && !self.excludes(name)
    }

    /// Returns true if an exclusion matches the topic, so that no pattern selects it.
    pub fn excludes(&self, name: &TopicName) -> bool {
        self.excluded.iter().any(|it| it.matches(name.as_str()))
    }

    /// Returns the texts that parse to this set: the names, the patterns and the exclusions, each sorted.
    pub fn texts(&self) -> Vec<String> {
        let names = self.names.iter().map(TopicName::to_string);
        let patterns = self.patterns.iter().map(TopicSelector::to_string);
        let excluded = self.excluded.iter().map(|it| format!("{EXCLUDE}{it}"));
        names.chain(patterns).chain(excluded).collect()
    }
}

impl MultiPollResponse {
    /// Returns the position before this response's records and gaps.
    pub fn rewound(&self) -> MultiCursor {
        let mut cursor = self.cursor.clone();
        for topic in &self.topics {
            let records = topic.records.iter().map(|it| (it.partition, it.offset));
            let gaps = topic.gaps.iter().map(|it| (it.partition, it.from));
            for (partition, at) in records.chain(gaps) {
                if cursor
                    .position(topic.id, partition)
                    .is_none_or(|end| at < end)
                {
                    cursor.set(topic.id, partition, at);
                }
            }
        }
        cursor
    }
}

fn name(text: &str) -> Result<TopicName, SelectionError> {
    let name = text.parse::<TopicName>();
    name.map_err(|why| SelectionError::Name(why.to_string()))
}
