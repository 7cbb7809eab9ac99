//! The messages between brokers.
//!
//! A request consists of:
//!
//! | field | encoding |
//! |---|---|
//! | version | one byte, 1 |
//! | revision | u64, the caller's catalog revision |
//! | kind | a tag byte, then the variant's fields in declaration order |
//!
//! A response consists of the version, a tag byte and the variant's fields. The tags are in the table at the end of
//! this file, and [`codec`](super::codec) encodes the field types.
//!
//! The receiver checks that it leads the requested partitions in the caller's leader epoch. If not, it first catches up
//! to the caller's catalog revision, so that it finds a topic that was just created. A caller whose catalog is stale
//! gets `NotLeader`, and retries with the right node.

pub mod classic;
pub mod groups;
pub mod monitoring;
pub mod multi_topic;
pub mod origin;
mod preconditions;
pub mod profile;
pub mod queues;
pub mod receipt;
mod replication;
pub mod scheduled;
mod size;
pub mod survey;

use std::time::Duration;

use broker_api::error::{FetchError, GroupError, Limit, PublishError, ScheduleError};
use broker_api::{
    Acks, Delivered, Extent, FetchedPartition, GroupDescription, Lag, NodeHealth, NodeStats, Poll,
    Polled, Publisher, Receipt, Start,
};
use broker_partitions::metadata::provisional::Stage;
use bytes::Bytes;
use model::{
    LeaderEpoch, NodeId, Offset, PartitionId, PartitionIndex, Timestamp, TopicId, TopicName,
};
use wire::Batch;
use wire::codec::DecodeError;
use wire::cursor::Cursor;

use self::groups::Visit;
pub use self::groups::{GroupRequest, GroupResponse};
use self::monitoring::FollowerEnd;
use self::origin::LogExtent;
pub use self::origin::Pushed;
use self::profile::Profile;
use self::receipt::PeerReceipt;
pub use self::replication::{
    ChangedReplica, FollowedReplica, FollowerLog, Lane, NextStep, ReplicaUpdate, Session,
};
use self::scheduled::{ScheduleRequest, ScheduleResponse};
use self::survey::{SurveyRequest, SurveyResponse};
use super::codec::{Reader, Rpc, Writer};

const VERSION: u8 = 1;

#[derive(Debug, Clone, PartialEq)]
pub struct Request {
    /// The catalog revision that the caller routed the request by.
    pub revision: u64,
    pub kind: RequestKind,
}

/// A partition, with the leader epoch that the caller expects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PartitionEpoch {
    pub index: PartitionIndex,
    pub epoch: LeaderEpoch,
}

/// The operation of a request. A node rejects requests for partitions that it does not lead, and does not forward them.
#[derive(Debug, Clone, PartialEq)]
pub enum RequestKind {
    /// Appends batches to one partition, in order. Each batch has its own outcome.
    Append {
        topic: TopicId,
        partition: PartitionEpoch,
        batches: Vec<Batch>,
    },
    /// Long-polls for batches at these positions, for at most `wait`. A position before the log start reads from the
    /// start. Offset 2⁶³ − 1 means the current end, and 2⁶³ − 2 the log start. With `max_records`, large batches are
    /// trimmed to that many records per partition.
    Fetch {
        topic: TopicId,
        positions: Vec<(PartitionEpoch, Offset)>,
        max_bytes: u32,
        max_records: Option<u32>,
        wait: Duration,
    },
    /// Resolves a start position, which must not be a cursor, to offsets.
    Resolve {
        topic: TopicId,
        partitions: Vec<PartitionEpoch>,
        start: Start,
    },
    Extents {
        topic: TopicId,
        partitions: Vec<PartitionEpoch>,
    },
    Last {
        topic: TopicId,
        partitions: Vec<PartitionEpoch>,
    },
    DeleteRecords {
        topic: TopicId,
        partition: PartitionEpoch,
        before: Offset,
    },
    /// A request to a group coordinator. `coordinator` is the group's partition of `__groups`.
    Group {
        coordinator: PartitionEpoch,
        request: GroupRequest,
    },
    /// Lists the groups that the receiver coordinates, sorted by name, starting after `after`.
    Groups {
        after: Option<String>,
    },
    Survey(SurveyRequest),
    /// Waits up to `wait` for records after any of these positions. Supported from version 14 on.
    Watch {
        cursors: Vec<Cursor>,
        wait: Duration,
    },
    Scheduled(ScheduleRequest),
    /// A replication fetch, which long-polls for at most `wait`.
    Follow {
        session: Session,
        /// All replicas of the session in its first request, and empty afterwards.
        copies: Vec<FollowedReplica>,
        moved: Vec<ChangedReplica>,
        max_bytes: u32,
        wait: Duration,
    },
    /// Reports to the controller that a node's process has exited.
    Ended {
        node: NodeId,
        incarnation: u64,
    },
    /// Reads records from the receiver's replicas.
    Poll(Poll),
    Lags {
        topic: TopicId,
        partitions: Vec<PartitionEpoch>,
    },
    /// Checks that the receiver supports commands and messages of this version.
    Understands {
        version: u8,
    },
    /// Fetches `from..to` from the receiver's replica, to repair damaged records. The whole range must be committed.
    Batches {
        topic: TopicId,
        partition: PartitionIndex,
        from: Offset,
        to: Offset,
    },
    /// Pushes the next batches of origin logs.
    Push {
        parts: Vec<Pushed>,
    },
    /// Reports the caller's end offsets of a topic's origin logs: all of them if `is_all`, otherwise the changed ones.
    Tell {
        topic: TopicId,
        heads: Vec<(PartitionIndex, Offset)>,
        is_all: bool,
    },
    Pull {
        log: PartitionId,
        from: Offset,
        max_bytes: u32,
    },
    /// Waits until the receiver has an origin log up to `end`.
    Await {
        log: PartitionId,
        end: Offset,
        wait: Duration,
    },
    /// Subscribes the receiver to a gossip topic, or unsubscribes it.
    Subscribe {
        topic: TopicId,
        is_on: bool,
    },
    Logs {
        topic: TopicId,
    },
    /// Runs one round of the backward search for a key, starting before `before`.
    Seek {
        topic: TopicId,
        partition: PartitionEpoch,
        key: Bytes,
        before: Offset,
    },
    /// Returns a partition's producer table, for a follower that cannot rebuild it because records were deleted or
    /// compacted.
    Producers {
        topic: TopicId,
        partition: PartitionEpoch,
    },
    /// Returns the start of a partition's window of message ids, for a follower that catches up.
    IdWindow {
        topic: TopicId,
        partition: PartitionEpoch,
    },
    /// Lists the consumers of a group that have connected to the receiver.
    Visits {
        group: String,
    },
    /// Appends a batch to the receiver's origin log on behalf of a drained caller.
    Take {
        topic: TopicId,
        batch: Batch,
        acks: Acks,
    },
    /// Like `Take`, with a receipt that names its nodes.
    TakeWithNodes {
        topic: TopicId,
        batch: Batch,
        acks: Acks,
    },
    /// Like `Append` and `AppendQuickly`, with receipts that name their nodes.
    AppendWithNodes {
        topic: TopicId,
        partition: PartitionEpoch,
        batches: Vec<Batch>,
        acks: Acks,
    },
    Stats,
    /// Lists the receiver's replicas of a leader-mode topic, and the followers of those that it leads.
    Replicas {
        topic: TopicId,
    },
    Time,
    /// Returns the ages of the records in the receiver's replicas of these logs.
    Ages {
        logs: Vec<PartitionId>,
    },
    /// Lists the clients that published to a topic through the receiver.
    Publishers {
        topic: TopicId,
    },
    /// Announces a provisional topic, and returns its stage on the receiver.
    Provisional {
        topic: TopicId,
        name: TopicName,
    },
    Health(NodeHealth),
    /// Stores node profiles, unless the receiver has newer ones.
    Profiles {
        profiles: Vec<Profile>,
    },
    /// Returns the advertised addresses of the receiver's extra client ports.
    Listeners,
    /// Changes the receiver's own subscriptions, or those that it holds as pending for another `node`.
    ChangeSubscriptions {
        node: NodeId,
        topics: Vec<TopicName>,
        is_on: bool,
    },
    /// Like `Append`, but responds once the batches are on the leader's disk.
    AppendQuickly {
        topic: TopicId,
        partition: PartitionEpoch,
        batches: Vec<Batch>,
    },
}

#[derive(Debug, Clone, PartialEq)]
pub enum Response {
    /// The request cannot be decoded or served, or its response is too large.
    Refused(String),
    /// The receiver has not caught up to the caller's catalog revision. Nothing was executed.
    Behind {
        revision: u64,
    },
    /// The receiver is not the leader as of `revision`. Nothing was executed.
    NotLeader {
        leader: Option<NodeId>,
        revision: u64,
    },
    AppendOutcome(Vec<Result<PeerReceipt, PublishError>>),
    /// One part per requested position, in order.
    Fetched(Vec<FetchedPartition>),
    Resolved(Vec<(PartitionIndex, Result<Offset, FetchError>)>),
    Extents(Vec<(PartitionIndex, Extent)>),
    /// `None` if there is no matching record.
    Last(Option<Delivered>),
    /// The partition's bounds after the deletion.
    Deleted(Extent),
    FetchFailed(FetchError),
    Group(Box<GroupResponse>),
    GroupFailed(GroupError),
    Groups {
        groups: Vec<GroupDescription>,
        more: bool,
    },
    Survey(SurveyResponse),
    /// The watched topics that have records, or that the node no longer leads.
    Ready(Vec<TopicId>),
    Scheduled(Result<ScheduleResponse, ScheduleError>),
    /// Like `AppendOutcome`, with the number of disks that have each batch. Sent from cluster version 1 on.
    Published {
        outcomes: Vec<Result<PeerReceipt, PublishError>>,
        copies: Vec<u16>,
    },
    /// One part for each replica of the session that has an update.
    ReplicaUpdate(Vec<ReplicaUpdate>),
    Noted,
    Polled(Polled),
    Lags(Vec<(PartitionIndex, Vec<Lag>)>),
    /// The durable end offset of each pushed log; `None` for a log that the receiver did not accept.
    Taken(Vec<Option<Offset>>),
    /// The origin logs in which the receiver is ahead, with their end offsets.
    Ahead(Vec<(PartitionIndex, Offset)>),
    Logs(Vec<LogExtent>),
    /// The key was not found in this round. The next round searches before this offset.
    Further(Offset),
    /// A producer table, encoded as in `hark.db`, and the offset that it covers.
    Producers {
        table: Bytes,
        up_to: Offset,
    },
    /// The offset before which all message ids have expired.
    IdWindow(Offset),
    Visits(Vec<Visit>),
    /// The origin log and receipt of a batch appended for a drained node.
    TakenFor {
        taken: Result<(PartitionIndex, PeerReceipt), PublishError>,
        copies: u16,
    },
    Receipts(Vec<Result<Receipt, PublishError>>),
    Receipt(Result<Receipt, PublishError>),
    Stats(Box<NodeStats>),
    Replicas(Vec<LogExtent>, Vec<FollowerEnd>),
    Time(Timestamp),
    /// For each log, pairs of an offset and the minimum age of all records before it.
    Ages(Vec<Vec<(Offset, Duration)>>),
    Publishers(Vec<Publisher>),
    /// The stage of a provisional topic; `None` if the receiver never had it.
    Stage(Option<Stage>),
    Health(NodeHealth),
    Listeners(Vec<Option<String>>),
    /// The receiver's profile after the change, or the limit that prevented it.
    Profile(Result<Profile, Limit>),
    /// The replication session is unknown, so the follower must start a new one.
    NoSession,
}

impl Request {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = Writer::with_capacity(self.kind.bytes_guess());
        out.u8(VERSION).put(self).finish().into()
    }

    pub fn decode(bytes: Bytes) -> Result<Self, DecodeError> {
        Reader::shared(&bytes).version(VERSION)?.last()
    }
}

impl Response {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = Writer::with_capacity(self.bytes_guess());
        out.u8(VERSION).put(self).finish().into()
    }

    pub(crate) fn decode(bytes: Bytes) -> Result<Self, DecodeError> {
        Reader::shared(&bytes).version(VERSION)?.last()
    }
}

wire::coded! { Rpc:
    struct Request { revision, kind }
    struct PartitionEpoch { index, epoch }
    struct Lag { node, records, time }
    enum Stage { 0 => Open, 1 => Adopted, 2 => Merged }
    enum RequestKind {
        1 => Append { topic, partition, batches },
        2 => Fetch { topic, positions, max_bytes, max_records, wait },
        3 => Resolve { topic, partitions, start },
        4 => Extents { topic, partitions },
        5 => Last { topic, partitions },
        6 => DeleteRecords { topic, partition, before },
        7 => Group { coordinator, request },
        8 => Groups { after },
        70 => Survey(request),
        130 => Watch { cursors, wait },
        120 => Scheduled(request),
        9 => Follow { session, copies, moved, max_bytes, wait },
        10 => Ended { node, incarnation },
        13 => Poll(poll),
        12 => Lags { topic, partitions },
        14 => Understands { version },
        15 => Batches { topic, partition, from, to },
        16 => Push { parts },
        17 => Tell { topic, heads, is_all },
        18 => Pull { log, from, max_bytes },
        19 => Await { log, end, wait },
        20 => Subscribe { topic, is_on },
        21 => Logs { topic },
        22 => Seek { topic, partition, key, before },
        23 => Producers { topic, partition },
        135 => IdWindow { topic, partition },
        24 => Visits { group },
        25 => Take { topic, batch, acks },
        80 => AppendWithNodes { topic, partition, batches, acks },
        81 => TakeWithNodes { topic, batch, acks },
        82 => Stats,
        83 => Replicas { topic },
        45 => Provisional { topic, name },
        30 => Time,
        31 => Ages { logs },
        32 => Publishers { topic },
        33 => Health(health),
        40 => Profiles { profiles },
        110 => Listeners,
        41 => ChangeSubscriptions { node, topics, is_on },
        11 => AppendQuickly { topic, partition, batches },
    }
    enum Response {
        0 => Refused(why),
        1 => Behind { revision },
        2 => NotLeader { leader, revision },
        3 => AppendOutcome(outcomes),
        4 => Fetched(parts),
        5 => Resolved(positions),
        6 => Extents(extents),
        7 => Last(last),
        8 => Deleted(left),
        9 => FetchFailed(error),
        10 => Group(answer),
        11 => GroupFailed(error),
        12 => Groups { groups, more },
        70 => Survey(response),
        130 => Ready(topics),
        120 => Scheduled(outcome),
        13 => Published { outcomes, copies },
        14 => ReplicaUpdate(parts),
        15 => Noted,
        16 => NoSession,
        18 => Polled(polled),
        17 => Lags(lags),
        19 => Taken(ends),
        20 => Ahead(heads),
        21 => Logs(logs),
        22 => Further(before),
        23 => Producers { table, up_to },
        135 => IdWindow(start),
        24 => Visits(visits),
        25 => TakenFor { taken, copies },
        80 => Receipts(outcomes),
        81 => Receipt(outcome),
        82 => Stats(stats),
        83 => Replicas(logs, followers),
        45 => Stage(stage),
        30 => Time(time),
        31 => Ages(ages),
        32 => Publishers(publishers),
        33 => Health(health),
        110 => Listeners(addresses),
        41 => Profile(outcome),
    }
}
