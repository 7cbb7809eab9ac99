//! The messages of group members that read several topics. Supported from version 14 on.

use std::time::Duration;

use model::TopicName;
use wire::codec::{Coded, DecodeError};
use wire::cursor::Cursor;

use crate::api::{Assignment, MemberOptions, Origin, Start, TopicRecords, TopicSet, Unavailable};
use crate::remote::codec::{Reader, Rpc, Writer};

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct TopicsPoll {
    pub(crate) group: String,
    pub(crate) consumer: String,
    pub(crate) set: TopicSet,
    /// The named topics, and those that match a pattern and that the client may read. Sorted.
    pub(crate) names: Vec<TopicName>,
    /// The catalog revision at which `names` was determined.
    pub(crate) revision: u64,
    /// True if the poll follows [`TopicsPolled::Outdated`]. It then joins at any revision, and waits for no records.
    pub(crate) is_repeated: bool,
    /// The origin in the client's cursor.
    pub(crate) origin: Option<Origin>,
    pub(crate) done: Vec<Cursor>,
    pub(crate) after: Vec<Cursor>,
    pub(crate) start: Start,
    /// The options for every topic. Their `after` is unused.
    pub(crate) options: MemberOptions,
    pub(crate) max_records: usize,
    pub(crate) wait: Duration,
    pub(crate) session_timeout: Duration,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct TopicsCommit {
    pub(crate) group: String,
    pub(crate) consumer: Option<String>,
    pub(crate) cursors: Vec<Cursor>,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum TopicsPolled {
    /// The member must join, and its node must first match the topics again at this catalog revision. So all members
    /// join with a new topic in the same rebalance.
    Outdated(u64),
    Read(TopicsRead),
}

#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct TopicsRead {
    pub(crate) topics: Vec<TopicRecords>,
    /// The member's position in each topic.
    pub(crate) cursors: Vec<(TopicName, Cursor)>,
    pub(crate) unavailable: Vec<(TopicName, Unavailable)>,
    pub(crate) assignment: Assignment,
    pub(crate) origin: Origin,
    /// A catalog revision that has all topics of `cursors`.
    pub(crate) revision: u64,
}

wire::coded! { Rpc:
    struct TopicsPoll {
        group, consumer, set, names, revision, is_repeated, origin, done, after, start, options, max_records, wait,
        session_timeout,
    }
    struct TopicsCommit { group, consumer, cursors }
    enum TopicsPolled { 0 => Outdated(revision), 1 => Read(read) }
    struct TopicsRead { topics, cursors, unavailable, assignment, origin, revision }
    struct TopicRecords { name, id, records, gaps }
    struct Origin { revision, time }
}

/// Encoded as the list of its texts.
impl Coded<Rpc> for TopicSet {
    fn write(&self, to: &mut Writer) {
        to.put(&self.texts());
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let texts: Vec<String> = from.get()?;
        let set = Self::parse(texts.iter().map(String::as_str)).ok();
        set.filter(|set| set.texts() == texts)
            .ok_or_else(|| from.invalid("topic set"))
    }
}
