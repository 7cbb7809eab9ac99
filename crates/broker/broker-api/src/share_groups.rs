//! The request and response types of share groups (KIP-932). A share group has one queue for each of its topics.

use std::time::Duration;

use groups::GroupName;
use model::{Offset, PartitionIndex, TopicId, TopicName};
pub use queue::{
    AssignedTopic, Heartbeat as ShareHeartbeat, Member as ShareMember,
    MemberError as ShareMemberError, MemberIdentity as ShareMemberIdentity, ShareGateway,
    ShareGroupConfig, ShareGroupConfigChange, ShareStart,
};
use sorted::SortedSet;
use wire::Batch;

use super::{Lease, LeasedRecord, QueueSettings, Verdict};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareAssignment {
    pub epoch: u32,
    pub topics: Vec<AssignedTopic>,
    /// The time until the member's next heartbeat.
    pub interval: Duration,
}

/// A share group member's verdicts on its leases, together with its request for more messages. Both are persisted in
/// one write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareFetch {
    pub group: String,
    pub member: String,
    pub topics: Vec<ShareFetchTopic>,
    /// The maximum number of messages to lease. With 0, the request only reports verdicts on leases. Clamped to
    /// `TAKE_RECORDS_MAX`.
    pub max_records: usize,
    /// A higher record limit, which applies only if it lets the fetch return a whole stored batch. With 0, the fetch
    /// returns no batches. Clamped to `POLL_RECORDS_MAX`.
    pub max_with_batch: usize,
    pub max_bytes: usize,
    pub wait: Duration,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareFetchTopic {
    pub name: TopicName,
    /// The partitions from which to lease messages.
    pub partitions: SortedSet<PartitionIndex>,
    pub answers: Vec<(Verdict, Vec<Lease>)>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ShareFetchOutcome {
    /// One entry for each topic of the request; `None` if the group has no queue for it.
    pub topics: Vec<Option<ShareTopicOutcome>>,
    /// The duration of the new leases. If no lease was granted, the lease duration of the first topic.
    pub lease: Duration,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ShareTopicOutcome {
    /// The leases on which the member's verdict had no effect.
    pub refused: SortedSet<Lease>,
    /// The leased records that are not in `batches`.
    pub records: Vec<LeasedRecord>,
    pub batches: Vec<LeasedBatch>,
}

/// A batch whose records are all leased.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeasedBatch {
    pub partition: PartitionIndex,
    pub batch: Batch,
    /// The lease of the first record. The leases of the other records [follow from it](Lease::after).
    pub lease: Lease,
    pub duration: Duration,
    /// Counts from 1.
    pub attempt: u32,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareGroupDescription {
    pub epoch: u32,
    pub members: Vec<ShareMember>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareGroupSummary {
    pub group: GroupName,
    pub has_members: bool,
}

/// A share group's progress in a topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareProgress {
    pub name: TopicName,
    pub id: TopicId,
    /// One entry for each partition, in order.
    pub partitions: Vec<SharePosition>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SharePosition {
    /// All messages before this offset are done or have failed.
    pub start: Offset,
    /// The number of messages that are neither done nor failed; `None` if the partition's leader does not respond.
    pub lag: Option<u64>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareSettings {
    /// The settings of the queue that has the group's name.
    pub queue: QueueSettings,
    pub sharing: ShareGroupConfig,
}

impl Default for ShareSettings {
    fn default() -> Self {
        Self {
            queue: QueueSettings::of_share_group(),
            sharing: ShareGroupConfig {
                caps_failed: true,
                ..ShareGroupConfig::default()
            },
        }
    }
}
