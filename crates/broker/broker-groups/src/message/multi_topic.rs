//! The messages of group members that read several topics. Supported from inter-node protocol version 14 on.

use std::time::Duration;

use broker_api::{
    Assignment, MemberOptions, Origin, PartitionOutage, ReadStart, TopicRecords, TopicSet,
};
use broker_remote::codec::RpcFormat;
use model::TopicName;
use wire::cursor::Cursor;

#[derive(Debug, Clone, PartialEq)]
pub struct TopicsPollRequest {
    pub group: String,
    pub consumer: String,
    pub set: TopicSet,
    /// The named topics, and those that match a pattern and that the client may read. Sorted.
    pub names: Vec<TopicName>,
    /// The catalog revision at which `names` was determined.
    pub revision: u64,
    /// True if this poll is the retry after [`TopicsPollResponse::Outdated`]. The member then joins regardless of the
    /// catalog revision, and does not wait for records.
    pub is_repeated: bool,
    /// The moment at which the client began to read, from its cursor. Topics that appeared later are read from their
    /// first record. `None` in the client's first poll.
    pub origin: Option<Origin>,
    pub done: Vec<Cursor>,
    pub after: Vec<Cursor>,
    pub start: ReadStart,
    /// The options that apply to every topic. Their `after` field is unused.
    pub options: MemberOptions,
    pub max_records: usize,
    pub wait: Duration,
    pub session_timeout: Duration,
}

/// The patterns that a group subscribes to durably.
#[derive(Debug, Clone, PartialEq)]
pub struct Patterns {
    /// The patterns, as a set without plain topic names.
    pub set: TopicSet,
    /// The user whose read rights limit the topics that the patterns match. `None` for a client with all rights.
    pub reader: Option<String>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct TopicsCommit {
    pub group: String,
    pub consumer: Option<String>,
    pub cursors: Vec<Cursor>,
}

#[derive(Debug, Clone, PartialEq)]
pub enum TopicsPollResponse {
    /// The member must join, but its patterns were matched against an older catalog. The client's node must match them
    /// again at this revision, so that all members pick up a new topic in the same rebalance.
    Outdated(u64),
    Read(TopicsPage),
}

#[derive(Debug, Clone, Default, PartialEq)]
pub struct TopicsPage {
    pub topics: Vec<TopicRecords>,
    /// The member's position in each topic.
    pub cursors: Vec<(TopicName, Cursor)>,
    pub unavailable: Vec<(TopicName, PartitionOutage)>,
    pub assignment: Assignment,
    pub origin: Origin,
    /// A catalog revision that has all topics of `cursors`.
    pub revision: u64,
}

wire::coded! { RpcFormat:
    struct TopicsPollRequest {
        group, consumer, set, names, revision, is_repeated, origin, done, after, start, options, max_records, wait,
        session_timeout,
    }
    struct Patterns { set, reader }
    struct TopicsCommit { group, consumer, cursors }
    enum TopicsPollResponse { 0 => Outdated(revision), 1 => Read(read) }
    struct TopicsPage { topics, cursors, unavailable, assignment, origin, revision }
}
