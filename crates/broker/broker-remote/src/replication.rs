//! The calls of a follower: replication fetches, producer state and repairs.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use model::{Incarnation, LeaderEpoch, NodeId, Offset, PartitionId};
use wire::Batch;

use super::message::{
    ChangedReplica, FollowedReplica, PartitionEpoch, ReplicaUpdate, RequestKind, Response, Session,
};
use super::version::VERSION_OF_QUEUES;
use super::{Remote, RpcError, unexpected};

/// The timeout of a call, in addition to its long-poll wait.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(2);

impl Remote {
    /// Sends a replication fetch. Returns `None` if the leader does not know the session.
    pub async fn follow(
        &self,
        leader: NodeId,
        session: Session,
        (copies, moved): (Vec<FollowedReplica>, Vec<ChangedReplica>),
        max_bytes: u32,
        wait: Duration,
    ) -> Result<Option<Vec<ReplicaUpdate>>, String> {
        let revision = self.cluster.catalog().revision();
        let request = RequestKind::Follow {
            session,
            copies,
            moved,
            max_bytes,
            wait,
        };
        let request_timeout = wait + CALL_TIMEOUT;
        match self
            .request(leader, revision, request, request_timeout)
            .await
        {
            Ok(Response::ReplicaUpdate(parts)) => Ok(Some(parts)),
            Ok(Response::NoSession) => Ok(None),
            other => Err(unexpected(leader, other).to_string()),
        }
    }

    /// Returns the leader's encoded producer table and the offset that it covers. Returns `None` if the leader rejects
    /// the request, as older releases do.
    pub async fn producers(
        &self,
        leader: NodeId,
        PartitionId { topic, index }: PartitionId,
        epoch: LeaderEpoch,
    ) -> Result<Option<(Bytes, Offset)>, String> {
        let partition = PartitionEpoch { index, epoch };
        let request = RequestKind::Producers { topic, partition };
        match self.request_raw(leader, 0, request, CALL_TIMEOUT).await {
            Ok(Response::Producers { table, up_to }) => Ok(Some((table, up_to))),
            Ok(Response::Refused(_)) => Ok(None),
            Ok(_) => Err(format!("node {leader} leads {topic}/{index} no longer")),
            Err(error) => Err(RpcError::into_text(error)),
        }
    }

    /// Returns the offset before which the leader's message ids have expired.
    pub async fn id_window_start(
        &self,
        leader: NodeId,
        PartitionId { topic, index }: PartitionId,
        epoch: LeaderEpoch,
    ) -> Result<Offset, String> {
        if self.cluster.catalog().version() < VERSION_OF_QUEUES {
            return Ok(Offset::ZERO);
        }
        let partition = PartitionEpoch { index, epoch };
        let request = RequestKind::IdWindow { topic, partition };
        match self.request_raw(leader, 0, request, CALL_TIMEOUT).await {
            Ok(Response::IdWindow(start)) => Ok(start),
            Ok(_) => Err(format!("node {leader} no longer leads {topic}/{index}")),
            Err(error) => Err(RpcError::into_text(error)),
        }
    }

    pub async fn report_exit(&self, to: NodeId, node: NodeId, incarnation: Incarnation) {
        let request = RequestKind::Ended {
            node,
            incarnation: incarnation.0,
        };
        // Revision 0 keeps the receiver from waiting for a catalog whose controller may be gone. The caller repeats the
        // report until it has an effect.
        let _ = self.request(to, 0, request, CALL_TIMEOUT).await;
    }

    /// Fetches committed batches from another node's replica, as many as fit in one response.
    pub async fn batches(
        &self,
        node: NodeId,
        of: PartitionId,
        wanted: Range<Offset>,
    ) -> Result<Vec<Batch>, String> {
        let request = RequestKind::Batches {
            topic: of.topic,
            partition: of.index,
            from: wanted.start,
            to: wanted.end,
        };
        match self
            .request(node, 0, request, self.request_timeout(node))
            .await
        {
            Ok(Response::Fetched(parts)) => {
                let part = parts.into_iter().next();
                let batches = part.map(|part| part.batches).unwrap_or(Ok(Vec::new()));
                batches.map_err(|error| error.to_string())
            }
            other => Err(unexpected(node, other).to_string()),
        }
    }
}
