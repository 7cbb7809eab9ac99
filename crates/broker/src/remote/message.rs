//! What brokers say to each other.
//!
//! A request is
//!
//! | field | |
//! |---|---|
//! | version | one byte, 1 |
//! | revision | u64, the catalog as the caller knows it |
//! | ask | one byte that says which, and then its fields in the order in which they stand below |
//!
//! and an answer is the version and then one byte that says which answer, and its fields. The bytes
//! of each word are described where it is coded, in [`codec`](super::codec).
//!
//! The receiver checks whether it leads what it is asked for, under the epoch that the caller
//! believes in. If not, it first learns the catalog as far as the caller knows it, so that a topic made
//! a moment ago is found. So a caller that is behind is told, and asks the right one.

mod copying;
pub(crate) mod groups;
pub(crate) mod origin;
pub(crate) mod profile;
pub(crate) mod receipt;

use std::time::Duration;

use bytes::Bytes;
use model::{
    LeaderEpoch, NodeId, Offset, PartitionId, PartitionIndex, Timestamp, TopicId, TopicName,
};
use wire::Batch;
use wire::codec::DecodeError;

pub(crate) use self::copying::{Copied, Followed, Following, Lane, Moved, Next, Session};
use self::groups::Visit;
pub(crate) use self::groups::{GroupAnswer, GroupAsk};
use self::origin::LogExtent;
pub(crate) use self::origin::Pushed;
use self::profile::Profile;
use self::receipt::PeerReceipt;
use super::codec::{Reader, Rpc, Writer};
use crate::api::{
    Acks, Delivered, Extent, FetchedPartition, GroupDescription, Lag, NodeHealth, Poll, Polled,
    Publisher, Start,
};
use crate::error::{FetchError, GroupError, Limit, PublishError};
use crate::metadata::provisional::Stage;

/// The first byte of every message.
const VERSION: u8 = 1;

/// A question to another broker.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Request {
    /// The catalog's revision that the caller's beliefs are from.
    pub(crate) revision: u64,
    pub(crate) ask: Ask,
}

/// A partition as the caller believes it to be led.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Led {
    pub(crate) index: PartitionIndex,
    pub(crate) epoch: LeaderEpoch,
}

/// What is asked for. Nothing but [`Ask::Group`] is passed on: what a node does not lead it does not
/// answer for.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Ask {
    /// 1: append these batches to one partition, in this order; each has its own outcome.
    Append {
        topic: TopicId,
        partition: Led,
        batches: Vec<Batch>,
    },
    /// 2: batches from these positions on. A position before the first record kept reads from there;
    /// 2⁶³ − 1 is the end as it is now, 2⁶³ − 2 the first record kept. Answered once something is there,
    /// at the latest after `wait`. A caller that needs only some records of each partition, and not the batches
    /// as they were written, says how many: large batches are cut to that.
    Fetch {
        topic: TopicId,
        positions: Vec<(Led, Offset)>,
        max_bytes: u32,
        max_records: Option<u32>,
        wait: Duration,
    },
    /// 3: where these partitions stand for a start, which is no cursor.
    Resolve {
        topic: TopicId,
        partitions: Vec<Led>,
        start: Start,
    },
    /// 4: where these partitions begin and end.
    Extents {
        topic: TopicId,
        partitions: Vec<Led>,
    },
    /// 5: the newest of the last records of these partitions.
    Last {
        topic: TopicId,
        partitions: Vec<Led>,
    },
    /// 6: drop the records before an offset.
    DeleteRecords {
        topic: TopicId,
        partition: Led,
        before: Offset,
    },
    /// 7: something of one group; `coordinator` is its partition of the internal topic.
    Group { coordinator: Led, ask: GroupAsk },
    /// 8: the groups that this node keeps, in the order of their names, after this one.
    Groups { after: Option<String> },
    /// 9: what comes next for the copies of a session. Answered once there is something, at the latest after
    /// `wait`.
    Follow {
        session: Session,
        /// All of them, if the session begins.
        copies: Vec<Following>,
        moved: Vec<Moved>,
        max_bytes: u32,
        wait: Duration,
    },
    /// 10: the process of a node has ended, as the caller has found; to the controller.
    Ended { node: NodeId, incarnation: u64 },
    /// 13: read records from the copies of this node.
    Poll(Poll),
    /// 12: how far the followers of these partitions are behind.
    Lags {
        topic: TopicId,
        partitions: Vec<Led>,
    },
    /// 14: whether the node understands commands and messages of this version.
    Understands { version: u8 },
    /// 15: batches of this node's copy, as long as all from one offset to the other is committed. For a node on which
    /// they are damaged.
    Batches {
        topic: TopicId,
        partition: PartitionIndex,
        from: Offset,
        to: Offset,
    },
    /// 16: take what comes next of these origin logs.
    Push { parts: Vec<Pushed> },
    /// 17: how far these origin logs of a topic are at the caller; all of them, or those that have changed.
    Tell {
        topic: TopicId,
        heads: Vec<(PartitionIndex, Offset)>,
        is_all: bool,
    },
    /// 18: what this node has of an origin log from an offset on.
    Pull {
        log: PartitionId,
        from: Offset,
        max_bytes: u32,
    },
    /// 19: answer once this node has an origin log up to here.
    Await {
        log: PartitionId,
        end: Offset,
        wait: Duration,
    },
    /// 20: keep a gossiped topic, or no longer.
    Subscribe { topic: TopicId, is_on: bool },
    /// 21: which logs of a gossiped topic this node has.
    Logs { topic: TopicId },
    /// 22: the newest record with a key before an offset, as far back as one turn goes.
    Seek {
        topic: TopicId,
        partition: Led,
        key: Bytes,
        before: Offset,
    },
    /// 23: what producers have written to a partition, for a copy that cannot read it in the log: records may be
    /// deleted or compacted away.
    Producers { topic: TopicId, partition: Led },
    /// 24: which consumers of a group have spoken to this node.
    Visits { group: String },
    /// 25: take a batch for a gossiped topic that a client has published through the caller, which is drained.
    Take {
        topic: TopicId,
        batch: Batch,
        acks: Acks,
    },
    /// 30: what time it is by the clock of this node.
    Time,
    /// 31: since when all records before some offsets of these logs are on this node.
    Ages { logs: Vec<PartitionId> },
    /// 32: who has published to a topic through this node.
    Publishers { topic: TopicId },
    /// 45: announces a provisional topic, and asks for its stage.
    Provisional { topic: TopicId, name: TopicName },
    /// 33: how the store and the disk of the caller are; answered with the same.
    Health(NodeHealth),
    /// 40: store these profiles, unless newer ones are known.
    Profiles { profiles: Vec<Profile> },
    /// 41: change the receiver's own subscriptions, or those that it holds as pending for another `node`.
    ChangeSubscriptions {
        node: NodeId,
        topics: Vec<TopicName>,
        is_on: bool,
    },
    /// 11: as `Append`, answered once the batches are on the leader's disk.
    AppendQuickly {
        topic: TopicId,
        partition: Led,
        batches: Vec<Batch>,
    },
}

/// The answer.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Response {
    /// 0: the request cannot be understood or served, or its answer cannot be sent.
    Refused(String),
    /// 1: the node has not learned yet what the caller knows; nothing was done.
    Behind { revision: u64 },
    /// 2: another one leads, as of this revision; nothing was done.
    NotLeader {
        leader: Option<NodeId>,
        revision: u64,
    },
    /// 3: the outcome of each batch.
    Appended(Vec<Result<PeerReceipt, PublishError>>),
    /// 4: one for each position, in their order.
    Fetched(Vec<FetchedPartition>),
    /// 5
    Resolved(Vec<(PartitionIndex, Result<Offset, FetchError>)>),
    /// 6
    Extents(Vec<(PartitionIndex, Extent)>),
    /// 7: nothing while all are empty.
    Last(Option<Delivered>),
    /// 8: what is left of the partition.
    Deleted(Extent),
    /// 9: a read as a whole has failed.
    FetchFailed(FetchError),
    /// 10
    Group(Box<GroupAnswer>),
    /// 11
    GroupFailed(GroupError),
    /// 12: some groups, and whether there are more.
    Groups {
        groups: Vec<GroupDescription>,
        more: bool,
    },
    /// 13: the outcome of each batch, and on how many disks it is. Only where all nodes understand it.
    Published {
        outcomes: Vec<Result<PeerReceipt, PublishError>>,
        copies: Vec<u16>,
    },
    /// 14: for those copies of which there is something to say.
    Followed(Vec<Followed>),
    /// 15: it was looked into.
    Noted,
    /// 18
    Polled(Polled),
    /// 17
    Lags(Vec<(PartitionIndex, Vec<Lag>)>),
    /// 19: how far each log that was pushed is on this node's disk; nothing for one that it does not take.
    Taken(Vec<Option<Offset>>),
    /// 20: logs that are further at this node.
    Ahead(Vec<(PartitionIndex, Offset)>),
    /// 21
    Logs(Vec<LogExtent>),
    /// 22: this turn did not find the key; the next one searches before this offset.
    Further(Offset),
    /// 23: a table of producers as it is kept in `hark.db`, and up to where it knows the log.
    Producers { table: Bytes, up_to: Offset },
    /// 24
    Visits(Vec<Visit>),
    /// 25: in which log the batch is, and where; on how many disks.
    TakenFor {
        taken: Result<(PartitionIndex, PeerReceipt), PublishError>,
        copies: u16,
    },
    /// 30
    Time(Timestamp),
    /// 31: for each log, offsets and how long all before them have been there.
    Ages(Vec<Vec<(Offset, Duration)>>),
    /// 32
    Publishers(Vec<Publisher>),
    /// 45: the stage of a provisional topic; `None` if this node never had it.
    Stage(Option<Stage>),
    /// 33: how the store and the disk of this node are.
    Health(NodeHealth),
    /// 41: the profile of this node after the change, or the limit that prevented it.
    Profile(Result<Profile, Limit>),
    /// 16: the session is not known; another one is to begin.
    NoSession,
}

impl Request {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = Writer::with_capacity(self.ask.bytes_guess());
        out.u8(VERSION).put(self).finish().into()
    }

    pub(crate) fn decode(bytes: Bytes) -> Result<Self, DecodeError> {
        Reader::shared(&bytes).version(VERSION)?.last()
    }
}

impl Ask {
    /// The topic and the partitions of it that the receiver must lead; `None` when it is about groups.
    pub(crate) fn partitions(&self) -> Option<(TopicId, Vec<Led>)> {
        match self {
            Self::Append {
                topic, partition, ..
            }
            | Self::AppendQuickly {
                topic, partition, ..
            }
            | Self::DeleteRecords {
                topic, partition, ..
            }
            | Self::Seek {
                topic, partition, ..
            } => Some((*topic, vec![*partition])),
            Self::Fetch {
                topic, positions, ..
            } => Some((*topic, positions.iter().map(|(led, _)| *led).collect())),
            Self::Resolve {
                topic, partitions, ..
            }
            | Self::Extents { topic, partitions }
            | Self::Lags { topic, partitions }
            | Self::Last { topic, partitions } => Some((*topic, partitions.clone())),
            Self::Group { .. }
            | Self::Groups { .. }
            | Self::Visits { .. }
            | Self::Publishers { .. }
            | Self::Time
            | Self::Ages { .. }
            | Self::Follow { .. }
            | Self::Producers { .. }
            | Self::Ended { .. }
            | Self::Understands { .. }
            | Self::Batches { .. }
            | Self::Push { .. }
            | Self::Tell { .. }
            | Self::Pull { .. }
            | Self::Await { .. }
            | Self::Subscribe { .. }
            | Self::Logs { .. }
            | Self::Take { .. }
            | Self::Provisional { .. }
            | Self::Health(_)
            | Self::Profiles { .. }
            | Self::ChangeSubscriptions { .. }
            | Self::Poll(_) => None,
        }
    }

    /// Whether it is for people who look at a topic, and can be answered in part.
    pub(super) const fn describes(&self) -> bool {
        matches!(self, Self::Extents { .. } | Self::Lags { .. })
    }

    /// About how many bytes it takes.
    fn bytes_guess(&self) -> usize {
        match self {
            Self::Append { batches, .. } | Self::AppendQuickly { batches, .. } => {
                64 + batches.iter().map(sized).sum::<usize>()
            }
            Self::Take { batch, .. } => 64 + sized(batch),
            Self::Push { parts } => {
                let batches = parts.iter().flat_map(|part| &part.batches);
                64 + parts.len() * 64 + batches.map(sized).sum::<usize>()
            }
            _ => 256,
        }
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

    /// About how many bytes it takes.
    fn bytes_guess(&self) -> usize {
        match self {
            Self::Fetched(parts) => {
                let batches = parts.iter().flat_map(|part| part.batches.iter().flatten());
                64 + parts.len() * 32 + batches.map(sized).sum::<usize>()
            }
            _ => 256,
        }
    }
}

/// A batch and the length before it.
fn sized(batch: &Batch) -> usize {
    batch.bytes().len() + 4
}

wire::coded! { Rpc:
    struct Request { revision, ask }
    struct Led { index, epoch }
    struct Lag { node, records, time }
    enum Stage { 0 => Open, 1 => Adopted, 2 => Merged }
    enum Ask {
        1 => Append { topic, partition, batches },
        2 => Fetch { topic, positions, max_bytes, max_records, wait },
        3 => Resolve { topic, partitions, start },
        4 => Extents { topic, partitions },
        5 => Last { topic, partitions },
        6 => DeleteRecords { topic, partition, before },
        7 => Group { coordinator, ask },
        8 => Groups { after },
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
        24 => Visits { group },
        25 => Take { topic, batch, acks },
        45 => Provisional { topic, name },
        30 => Time,
        31 => Ages { logs },
        32 => Publishers { topic },
        33 => Health(health),
        40 => Profiles { profiles },
        41 => ChangeSubscriptions { node, topics, is_on },
        11 => AppendQuickly { topic, partition, batches },
    }
    enum Response {
        0 => Refused(why),
        1 => Behind { revision },
        2 => NotLeader { leader, revision },
        3 => Appended(outcomes),
        4 => Fetched(parts),
        5 => Resolved(positions),
        6 => Extents(extents),
        7 => Last(last),
        8 => Deleted(left),
        9 => FetchFailed(error),
        10 => Group(answer),
        11 => GroupFailed(error),
        12 => Groups { groups, more },
        13 => Published { outcomes, copies },
        14 => Followed(parts),
        15 => Noted,
        16 => NoSession,
        18 => Polled(polled),
        17 => Lags(lags),
        19 => Taken(ends),
        20 => Ahead(heads),
        21 => Logs(logs),
        22 => Further(before),
        23 => Producers { table, up_to },
        24 => Visits(visits),
        25 => TakenFor { taken, copies },
        45 => Stage(stage),
        30 => Time(time),
        31 => Ages(ages),
        32 => Publishers(publishers),
        33 => Health(health),
        41 => Profile(outcome),
    }
}
