//! The requests and responses of the control service: Raft RPCs, and requests forwarded to the leader.
//!
//! The first byte is the kind. The fields that follow use the encodings in `codec`.
//!
//! | kind | request | |
//! |---|---|---|
//! | 1 | append | vote, previous position (optional), committed position (optional), count `u32`, entries |
//! | 2, 3 | vote, pre-vote | vote, last position (optional), is leadership transfer `u8` |
//! | 4 | snapshot | vote, position (optional) and membership, CRC-32C of all contents `u32`, their length `u64`, offset `u64`, `bytes` |
//! | 5 | transfer | vote, to node `u64`, last position (optional) |
//! | 6 | propose | proposal id 16 bytes, command `bytes` |
//! | 7 | read index | |
//! | 8 | boot id | |
//! | 9 | status | |
//! | 10 | users | |
//! | 11 | rollback | |
//!
//! | kind | response | |
//! |---|---|---|
//! | 0 | failed | reason `bytes` |
//! | 1 | appended | 0 success; 1 partial: position (optional); 2 conflict; 3 higher vote: vote |
//! | 2 | voted | vote, granted `u8`, last position (optional) |
//! | 3 | next snapshot chunk | offset `u64` |
//! | 4 | snapshot installed | vote |
//! | 5 | transfer accepted | |
//! | 6 | proposed | index `u64`, result `bytes` |
//! | 7 | read index | index `u64` |
//! | 8 | boot id | 16 bytes |
//! | 9 | status | see `status` |
//! | 10 | not the leader | leader `u64` (optional) |
//! | 11 | users | revision of the catalog `u64`, whether it has users `u8` |
//! | 12 | rollback | optional: time `u64`, node id `u16`, incarnation `u64` |

use bytes::Bytes;
use catalog::{CommandOutcome, RaftId, Refusal, Rollback};
use model::{BootId, limits};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, TransferLeaderRequest, VoteResponse,
};
use wire::codec::{Coded, DecodeError};

use crate::Status;
use crate::codec::{RaftFormat, Reader, Writer};
use crate::raft_types::{Position, Proposal, SnapshotMeta, TypeConfig, Vote};

#[derive(Debug, Clone)]
pub(crate) enum Request {
    Append(AppendEntriesRequest<TypeConfig>),
    Vote(VoteRequest),
    PreVote(VoteRequest),
    Snapshot(SnapshotChunk),
    Transfer(TransferLeaderRequest<TypeConfig>),
    Propose(Proposal),
    /// Requests the index that a linearizable read must wait for (`ReadIndex`).
    Read,
    GetBootId,
    Status,
    /// Asks whether the receiver's catalog has users. A node whose protocol version is below 10 responds with a
    /// failure.
    Users,
    /// Asks when the cluster was last restored from copies of its data directories, according to the receiver's
    /// catalog. Supported from protocol version 16 on.
    GetRollback,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SnapshotChunk {
    pub(crate) vote: Vote,
    pub(crate) meta: SnapshotMeta,
    /// CRC-32C of the whole contents.
    pub(crate) checksum: u32,
    /// Length of the whole contents.
    pub(crate) length: u64,
    pub(crate) offset: u64,
    pub(crate) bytes: Bytes,
}

#[derive(Debug, Clone)]
pub(crate) enum Response {
    Failed(String),
    Appended(AppendEntriesResponse),
    Voted(VoteResponse<TypeConfig>),
    SnapshotNext(u64),
    SnapshotInstalled(Vote),
    TransferAccepted,
    Proposed(u64, Result<CommandOutcome, Refusal>),
    ReadIndex(u64),
    BootId(BootId),
    Status(Box<Status>),
    NotLeader(Option<RaftId>),
    /// The revision of the catalog, and whether it has users.
    Users(u64, bool),
    Rollback(Option<Rollback>),
}

/// A vote or pre-vote request. Unlike openraft's, it does not name the leader that authorised a transfer.
#[derive(Debug, Clone)]
pub(crate) struct VoteRequest {
    pub(crate) vote: Vote,
    pub(crate) last_log_id: Option<Position>,
    pub(crate) leadership_transfer: bool,
}

/// The wire form of an [`AppendResult`]. It omits the conflict hint, and the log positions that the sender can derive
/// from its request.
#[derive(Debug, Clone, Copy)]
pub(crate) enum AppendEntriesResponse {
    Success,
    PartialSuccess(Option<Position>),
    Conflict,
    HigherVote(Vote),
}

impl From<openraft::raft::VoteRequest<TypeConfig>> for VoteRequest {
    fn from(request: openraft::raft::VoteRequest<TypeConfig>) -> Self {
        Self {
            vote: request.vote,
            last_log_id: request.last_log_id,
            leadership_transfer: request.leadership_transfer_from.is_some(),
        }
    }
}

impl From<AppendResult<TypeConfig>> for AppendEntriesResponse {
    fn from(result: AppendResult<TypeConfig>) -> Self {
        match result {
            // openraft accepts all entries of a request or none.
            Ok(_) => Self::Success,
            Err(AppendError::Conflict { .. }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote),
        }
    }
}

impl AppendEntriesResponse {
    /// Converts this response into the result of `request`. Returns `None` if a correct follower could not have sent
    /// this response to that request.
    pub(crate) fn result_of(
        self,
        request: &AppendEntriesRequest<TypeConfig>,
    ) -> Option<AppendResult<TypeConfig>> {
        match self {
            Self::Success => Some(Ok(request.last_log_id())),
            Self::PartialSuccess(position) => {
                let sent = request.prev_log_id..=request.last_log_id();
                sent.contains(&position).then_some(Ok(position))
            }
            Self::Conflict => {
                let log_id = request.prev_log_id?;
                Some(Err(AppendError::Conflict { log_id, hint: None }))
            }
            Self::HigherVote(vote) => Some(Err(AppendError::HigherVote(vote))),
        }
    }
}

impl Request {
    pub(crate) fn vote(&self) -> Option<&Vote> {
        match self {
            Self::Append(request) => Some(&request.vote),
            Self::Vote(request) | Self::PreVote(request) => Some(&request.vote),
            Self::Snapshot(chunk) => Some(&chunk.vote),
            Self::Transfer(request) => Some(request.from_leader()),
            Self::Propose(_)
            | Self::Read
            | Self::GetBootId
            | Self::Status
            | Self::Users
            | Self::GetRollback => None,
        }
    }

    pub(crate) fn encode(&self) -> Bytes {
        Writer::encode(self).into()
    }

    pub(crate) fn decode(bytes: Bytes) -> Result<Self, DecodeError> {
        Reader::shared(&bytes).last()
    }
}

impl Response {
    pub(crate) fn encode(&self) -> Bytes {
        Writer::encode(self).into()
    }

    pub(crate) fn decode(bytes: Bytes) -> Result<Self, DecodeError> {
        Reader::shared(&bytes).last()
    }
}

wire::coded! { RaftFormat:
    enum Request {
        1 => Append(request),
        2 => Vote(request),
        3 => PreVote(request),
        4 => Snapshot(chunk),
        5 => Transfer(request),
        6 => Propose(proposal),
        7 => Read,
        8 => GetBootId,
        9 => Status,
        10 => Users,
        11 => GetRollback,
    }
    enum Response {
        0 => Failed(why),
        1 => Appended(response),
        2 => Voted(response),
        3 => SnapshotNext(offset),
        4 => SnapshotInstalled(vote),
        5 => TransferAccepted,
        6 => Proposed(index, result),
        7 => ReadIndex(index),
        8 => BootId(boot),
        9 => Status(status),
        10 => NotLeader(leader),
        11 => Users(revision, has_users),
        12 => Rollback(rollback),
    }
    struct Rollback { at, node, incarnation }
    struct AppendEntriesRequest<TypeConfig> { vote, prev_log_id, leader_commit, entries => is_consecutive }
    enum AppendEntriesResponse {
        0 => Success,
        1 => PartialSuccess(position),
        2 => Conflict,
        3 => HigherVote(vote),
    }
    struct VoteRequest { vote, last_log_id, leadership_transfer }
    struct VoteResponse<TypeConfig> { vote, vote_granted, last_log_id }
    struct SnapshotChunk { vote, meta, checksum, length, offset, bytes => is_within_limits }
}

impl Coded<RaftFormat> for TransferLeaderRequest<TypeConfig> {
    fn write(&self, to: &mut Writer) {
        to.put(self.from_leader())
            .put(self.to_node_id())
            .put(&self.last_log_id().copied());
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self::new(from.get()?, from.get()?, from.get()?))
    }
}

/// Encoded as `bytes` in the catalog's format.
impl Coded<RaftFormat> for Result<CommandOutcome, Refusal> {
    fn write(&self, to: &mut Writer) {
        to.sized(&catalog::encode_result(self));
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        catalog::decode_result(from.sized()?).map_err(|_| from.invalid("result"))
    }
}

fn is_consecutive(request: &AppendEntriesRequest<TypeConfig>) -> bool {
    let positions = request
        .prev_log_id
        .iter()
        .chain(request.entries.iter().map(|entry| &entry.log_id));
    let first = request.prev_log_id.map_or(0, |prev| prev.index);
    positions
        .zip(first..=u64::MAX)
        .all(|(position, index)| position.index == index)
}

fn is_within_limits(chunk: &SnapshotChunk) -> bool {
    let end = chunk.offset.saturating_add(chunk.bytes.len() as u64);
    end <= chunk.length && chunk.length <= limits::SNAPSHOT_BYTES_MAX as u64
}

#[cfg(test)]
mod tests;
