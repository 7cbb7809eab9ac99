//! The encoding of the API's types.

use broker_partitions::metadata::MessageIdEntry;
use std::time::Duration;

use broker_api::environment::Liveness;
use broker_api::{
    Acks, Assignment, ClientConnection, Counters, CursorCommit, Delivered, FetchedPartition, Gap,
    GapReason, GroupCommit, GroupDescription, GroupJoinRequest, GroupMember, GroupPollRequest,
    GroupPollResponse, GroupReset, Lag, MemberOptions, MetricSample, MetricScope, MetricValues,
    NodeHealth, NodeSet, NodeStats, Origin, PartitionExtent, PeerLinkStats, PollRequest,
    PollResponse, Publisher, ReadStart, Receipt, RpcCounters, ScheduledMessage, StoreCondition,
    TopicRecords, TopicSet, Traffic,
};
use broker_partitions::metadata::provisional::AdoptionStage;
use model::{Header, Mode, NodeId, Offset, PartitionIndex, Record};
use seglog::DiskSpace;
use wire::codec::{Coded, DecodeError};
use wire::cursor::Cursor;
use wire::{Batch, Condition, coded};

use super::{Reader, RpcFormat, Writer};

coded! { RpcFormat:
    struct MessageIdEntry { message, offset, timestamp }
    enum Acks {
        0 => None,
        1 => Leader,
        2 => All,
        3 => Usual,
        4 => Copies(count),
    }
    enum StoreCondition { 0 => Ok, 1 => DiskFull, 2 => Stopped, 3 => DiskSlow }
    enum MetricScope { 1 => Cluster, 2 => Topic(name), 3 => Group(name) }
    struct MetricSample { time, figures }
    enum MetricValues { 1 => Traffic { published, delivered, disk_used }, 2 => Progress { lag, acked, failed } }
    struct ClientConnection { client, protocol, user, agent, is_encrypted, age, bytes_received, bytes_sent }
    struct DiskSpace { used_bytes, free_bytes }
    struct NodeHealth { condition, disk }
    enum ReadStart {
        0 => Earliest,
        1 => Latest,
        2 => Offset(at),
        3 => Time(time),
        4 => Cursor(cursor),
    }
    struct Delivered { partition, offset, record }
    enum GapReason { 0 => Deleted, 1 => Damaged }
    struct Gap { partition, from, to, reason }
    struct PartitionExtent { start, end, bytes }
    struct FetchedPartition { index, start, end, batches; watermarks: None }
    struct GroupJoinRequest { group, consumer, topics, session_timeout }
    struct GroupReset { group, topic, start, partition, is_dry_run }
    struct GroupPollRequest { group, consumer, topic, done, start, auto_commit, max_records, wait, session_timeout }
    struct MemberOptions { after, prefer, never_commits, max_uncommitted }
    struct PollRequest { topic, partitions, start, max_records, wait }
    struct CursorCommit { group, consumer, cursor }
    struct Assignment { generation, partitions }
    struct GroupPollResponse { polled, assignment }
    struct Publisher { client, agent, producer, silent, records }
    struct ScheduledMessage { id, deliver_at, partition, record }
    struct Header { name, value }
    struct Record { key, value, headers, timestamp }
    struct TopicRecords { name, id, records, gaps }
    struct Origin { revision, time }
    enum Mode { 0 => Leader, 1 => Gossip }
    struct Receipt {
        mode, partition, offset, leader_epoch, copies, nodes, timestamp, duplicate
        => |it| it.copies == it.nodes.copies()
    }
    enum Condition { 0 => Absent, 1 => Present, 2 => Version(version) }
    struct NodeStats { id, uptime, connections, partitions_led, counters, links }
    struct PeerLinkStats { node, liveness, round_trip, is_relayed }
    enum Liveness { 0 => Alive, 1 => Suspect, 2 => Down, 3 => Away }
    struct Traffic { records, bytes }
    struct RpcCounters { sent, failed, answered }
    struct Counters {
        published, publishes_failed, delivered, polls_waiting, bytes_in_flight, commits, logins_failed, calls,
        bytes_copied, bytes_copied_again
    }
    struct Lag { node, records, time }
    enum AdoptionStage { 0 => Open, 1 => Adopted, 2 => Merged }

    // `unavailable` is not encoded. The node that serves the client fills it in.
    struct PollResponse { records, gaps, cursor; unavailable: Vec::new() }
    struct GroupMember { member_id, consumer, partitions; client: None, heard: None, is_shared: false }
    struct GroupCommit { topic, partition, offset, lag; end: None, reason: None, is_held: false }
}

/// The states of a group, indexed by their tags.
const STATES: [&str; 4] = [
    "empty",
    "preparing_rebalance",
    "completing_rebalance",
    "stable",
];
/// Added to the state's tag if the description of a queue follows.
const QUEUE_FLAG: u8 = 0x80;

impl Coded<RpcFormat> for GroupDescription {
    fn write(&self, to: &mut Writer) {
        let state = STATES.iter().position(|state| *state == self.state);
        to.put(&self.name)
            .u8(state.unwrap_or(0) as u8 | self.queue.as_ref().map_or(0, |_| QUEUE_FLAG))
            .put(&self.generation)
            .put(&self.members)
            .put(&self.commits)
            .items(&self.queue);
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let name = from.get()?;
        let tag = from.u8()?;
        let state = STATES.get(usize::from(tag & !QUEUE_FLAG));
        Ok(Self {
            name,
            state: state.ok_or_else(|| from.unknown("GroupState", tag))?,
            generation: from.get()?,
            members: from.get()?,
            commits: from.get()?,
            uncommitted: Vec::new(),
            committed: None,
            queue: (tag & QUEUE_FLAG != 0).then(|| from.get()).transpose()?,
        })
    }
}

/// Encoded as microseconds.
impl Coded<RpcFormat> for Duration {
    fn write(&self, to: &mut Writer) {
        to.put(&u64::try_from(self.as_micros()).unwrap_or(u64::MAX));
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        from.get().map(Self::from_micros)
    }
}

/// Encoded as on disk, and validated again when decoded.
impl Coded<RpcFormat> for Batch {
    fn write(&self, to: &mut Writer) {
        to.sized(self.bytes());
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Self::parse(from.get()?).map_err(|_| from.invalid("batch"))
    }
}

/// Encoded as the topic id and the positions, sorted by partition.
impl Coded<RpcFormat> for Cursor {
    fn write(&self, to: &mut Writer) {
        to.put(&self.topic()).list(self.positions().iter());
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let (topic, positions): (_, Vec<(PartitionIndex, Offset)>) = from.get()?;
        from.check(positions.is_sorted_by(|a, b| a.0 < b.0), "cursor")?;
        Ok(Self::new(topic, positions))
    }
}

/// Encoded as the list of its texts.
impl Coded<RpcFormat> for TopicSet {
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

/// Encoded as a 16-bit count and the ids in ascending order.
impl Coded<RpcFormat> for NodeSet {
    fn write(&self, to: &mut Writer) {
        to.put(&self.copies()).items(self.iter());
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let count = from.get::<u16>()?;
        let mut previous = None;
        let ids = (0..count).map(|_| {
            let id: NodeId = from.get()?;
            from.check(previous.replace(id) < Some(id), "nodes")?;
            Ok(id)
        });
        ids.collect()
    }
}
