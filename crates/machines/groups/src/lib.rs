//! The consumer group coordinator, as a state machine without I/O.
//!
//! A *group* divides the partitions of its topics among its *members*, so that each partition has one reader at a time,
//! and stores the offsets that they *commit*. One [`Coordinator`] holds many groups, whichever door (protocol front
//! end) their members use. The *host* is the code that drives the coordinator and does its I/O.
//!
//! ```text
//!   doors ──Request──►┌──────────────────────────────┐──Reply────►  doors
//!  topics ──Changed──►│ Coordinator                  │
//!     log ──Persisted►│  Group*                      │──Persist──►  internal topic
//!   clock ──now──────►│   Member*  Commit*  Topics   │──deadline─►  clock
//!                     └──────────────────────────────┘
//!
//!                    first member joins
//!        ┌───────┐ ──────────────────────►┌────────────────────┐◄──────────────┐
//!        │ Empty │                        │ PreparingRebalance │               │ a member joins,
//!        └───────┘◄────────────────────── └────────────────────┘               │ leaves, changes,
//!                    no members left       │ all have joined, or               │ or times out;
//!                                          │ the rebalance timeout             │ topics change
//!                                          │ has passed: generation + 1        │
//!                   a member assigns       ▼            the coordinator        │
//!             ┌─────────────────────┐◄─────┴──────────►┌────────┐  assigns     │
//!             │ CompletingRebalance │─────────────────►│ Stable │──────────────┤
//!             └─────────────────────┘ leader has synced└────────┘              │
//!                        └─────────────────────────────────────────────────────┘
//! ```
//!
//! **Three kinds of member.** [`MemberSubscription::ByClient`] members use Kafka's classic protocol: the group leader
//! computes an assignment that is opaque to the coordinator. If a group has any [`MemberSubscription::ByServer`]
//! member, the coordinator assigns partitions to all members, with the sticky assignor ([`assign`]). `ByClient` members
//! of such a *mixed* group must use a standard assignor of the [`consumer_protocol`]. Both kinds *rejoin* in every
//! rebalance. The third kind, a [`ReconcilingMember`], does not rejoin: a rebalance only changes its *target*
//! assignment, to which it converges over its following heartbeats.
//!
//! **Fencing.** Every completed rebalance starts a new *generation*. Commits, syncs and heartbeats of another
//! generation are refused, so a member that missed a rebalance cannot overwrite the new owner's commits. If the
//! coordinator assigned the partitions, it also refuses a commit for a partition that the member does not own.
//!
//! **Deliveries.** A `ByServer` member that is not reconciling *reads through the coordinator*: it gets its records by
//! polling the host, whereas a Kafka consumer fetches from the partition leaders. [`DeliveryTracker`] tracks the
//! records that each such member has received and not committed. It delays the handover of their partitions, shrinks
//! the batches of slow members, and decides which late commits the host stores with [`Request::LateCommit`].
//!
//! **Chains.** A change of mode or partition count can replace a topic by a successor with a new id. A topic and its
//! predecessors form a *chain*, which clients see as one topic. Each topic in a chain is a *link*.
//!
//! **Durability.** The coordinator acknowledges a commit or announces a generation only after [`Input::Persisted`]. The
//! host appends the records of each [`Output::Persist`] in order. After a restart, [`CoordinatorLoader`] replays them,
//! and the members continue in the same generation.
//!
//! **Time.** All deadlines are monotonic. A group and its commits are deleted after [`Options::commit_retention`]
//! without members or new commits. That timer restarts with the process: a monotonic clock does not survive a restart,
//! and a wall clock that jumps ahead would delete commits early. Keeping commits too long is harmless; losing them is
//! not.
//!
//! The crate has no sockets, files, clocks, tasks, logging or randomness, and no protocol-specific error names. It
//! learns about partitions only through [`Input::PartitionsChanged`].

#![no_std]

extern crate alloc;

pub mod assign;
mod commits;
pub mod consumer_protocol;
mod coordinator;
mod deliveries;
mod durable;
mod error;
mod group;
mod input;
mod insert;
mod member;
mod member_records;
mod members;
mod name;
mod options;
mod outbox;
mod output;
mod reconciling;
mod record;
mod restore;
mod room;
mod topics;

pub use commits::Commit;
pub use coordinator::Coordinator;
pub use deliveries::{
    Delivery, DeliveryAllowance, DeliveryRequest, DeliveryTracker, GroupLookup, PartitionStall,
};
pub use durable::{DurableSubscription, ReadRights};
pub use error::Error;
pub use input::{
    CallId, CommitRequest, EndTransactionRequest, FetchCommitsRequest, Input, JoinRequest,
    LeaveRequest, LeavingMember, MemberFence, MemberSubscription, Request, SyncRequest,
};
pub use name::{GroupName, InstanceId, MemberId, NameError};
pub use options::Options;
pub use output::{
    Assignment, CandidateMember, Description, GroupReply, HeartbeatReply, JoinReply,
    MemberDescription, Output, StateName, Summary, SyncReply, WriteId,
};
pub use reconciling::{
    Assignor, GroupTargets, HeldPartition, MemberEpoch, MemberTargets, PatternMatches,
    PatternUpdate, ReconcileReply, ReconcileRequest, ReconciliationState, ReconcilingMember,
    TimingSetting, TopicSelection,
};
pub use record::{AssignmentSource, Membership, StateRecord, StoredMember};
pub use restore::CoordinatorLoader;
pub use room::GrowthAllowance;
pub use wire::transaction::Transaction;
