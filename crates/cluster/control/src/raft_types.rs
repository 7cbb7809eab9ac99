//! The type parameters and configuration of openraft, shared by production and simulation.
//!
//! Elections use Pre-Vote (Ongaro's dissertation, 2014, section 9.6), so that a node that returns from a partition does
//! not depose a healthy leader.

use std::fmt;

use bytes::Bytes;
use catalog::{CommandOutcome, Refusal};
use openraft::impls::{EmptyNode, leader_id_adv};
use openraft::{Config, SnapshotPolicy, StepDownPolicy};

use crate::runtime::Runtime;
use crate::state_machine::StateMachine;
use crate::{OpenError, Timings};

openraft::declare_raft_types!(
    /// A log id is (term, leader, index), because openraft allows successive leaders in a term, ordered by node id.
    pub(crate) TypeConfig:
        D = Proposal,
        R = ApplyResult,
        NodeId = u64,
        Node = EmptyNode,
        AsyncRuntime = Runtime,
);

pub(crate) type Raft = openraft::Raft<TypeConfig, StateMachine>;
pub(crate) type LeaderId = leader_id_adv::LeaderId<u64, u64>;
pub(crate) type Vote = openraft::Vote<LeaderId>;
pub(crate) type Position = openraft::LogId<LeaderId>;
pub(crate) type Payload = openraft::EntryPayload<Proposal, Membership>;
pub(crate) type Entry = openraft::Entry<LeaderId, Payload>;
pub(crate) type Membership = openraft::Membership<u64, EmptyNode>;
pub(crate) type StoredMembership = openraft::StoredMembership<LeaderId, Membership>;
pub(crate) type SnapshotMeta = openraft::SnapshotMeta<LeaderId, Membership>;
pub(crate) type Snapshot = openraft::Snapshot<LeaderId, Membership, Bytes>;

/// A catalog command in the Raft log. Retries with the same id take effect only once.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Proposal {
    pub(crate) id: [u8; 16],
    /// The output of [`catalog::Command::encode`].
    pub(crate) command: Bytes,
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "command of {} bytes", self.command.len())
    }
}

/// The result of applying an entry; `None` for blank and membership entries.
pub(crate) type ApplyResult = Option<Result<CommandOutcome, Refusal>>;

const ENTRIES_PER_SNAPSHOT: u64 = 4096;
/// The number of log entries retained after a snapshot, so that a slightly lagging node can catch up without the
/// snapshot.
const ENTRIES_KEPT: u64 = 1024;
const ENTRIES_PER_APPEND: u64 = 128;

pub(crate) fn config(timings: &Timings, snapshot_after: Option<u64>) -> Result<Config, OpenError> {
    let millis =
        |duration: std::time::Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    let per_snapshot = snapshot_after.unwrap_or(ENTRIES_PER_SNAPSHOT);

    let config = Config {
        cluster_name: "hark".to_owned(),
        heartbeat_interval: millis(timings.heartbeat),
        election_timeout_min: millis(timings.election_min),
        election_timeout_max: millis(timings.election_max),
        install_snapshot_timeout: millis(timings.call.saturating_mul(15)),
        max_payload_entries: ENTRIES_PER_APPEND,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(per_snapshot),
        max_in_snapshot_log_to_keep: ENTRIES_KEPT.min(per_snapshot / 2),
        replication_lag_threshold: per_snapshot.saturating_mul(2),
        removed_leader_step_down: StepDownPolicy::After(millis(timings.heartbeat)),
        enable_pre_vote: Some(true),
        // A restarted leader must be elected again, because it may have been replaced.
        enable_leader_restore: Some(false),
        // Allow a follower's log to shrink, because a learner discards its log when it rejoins after a restore. A
        // voter's log cannot shrink like that, because the check of its boot history rejects a stale data directory.
        allow_log_reversion: Some(true),
        backoff: Some("100ms 200ms ...1000ms".to_owned()),
        ..Config::default()
    };

    config
        .validate()
        .map_err(|error| OpenError::Engine(error.to_string()))
}
