//! The calls of a publish.

use std::time::Duration;

use broker_api::error::{Outage, PublishError};
use broker_api::{Acks, Publisher};
use broker_partitions::replica::AppendOutcome;
use broker_remote::{PartitionEpoch, RpcClient, RpcError, unexpected_response};
use model::{NodeId, PartitionId, PartitionIndex, TopicId};
use wire::Batch;

use super::{Request, Response};
use crate::retried::{LateProducers, StoredRun};

/// A node that takes longer is skipped, because a client is waiting.
const QUERY_TIMEOUT: Duration = Duration::from_secs(1);

/// Appends batches to a partition of `leader`, and returns one outcome per batch.
pub(crate) async fn append(
    remote: &RpcClient,
    leader: NodeId,
    revision: u64,
    (topic, partition): (TopicId, PartitionEpoch),
    (batches, acks): (Vec<Batch>, Acks),
    limit: Duration,
) -> Result<Vec<AppendOutcome>, RpcError> {
    let count = batches.len();
    let request = Request::Append {
        topic,
        partition,
        batches,
        acks,
    };
    match remote.request(leader, revision, request, limit).await? {
        Response::Receipts(outcomes) if outcomes.len() == count => Ok(outcomes),
        _ => Err(unexpected_response(leader)),
    }
}

/// Appends a batch to the origin log of `node`, on behalf of this drained node.
pub(crate) async fn append_for_drained(
    remote: &RpcClient,
    node: NodeId,
    revision: u64,
    topic: TopicId,
    (batch, acks): (Batch, Acks),
    limit: Duration,
) -> AppendOutcome {
    let request = Request::AppendForDrained { topic, batch, acks };
    match remote.request(node, revision, request, limit).await {
        Ok(Response::Receipt(outcome)) => outcome,
        Ok(_) => Err(PublishError::OutcomeUnknown(Outage::UnexpectedResponse(
            node,
        ))),
        Err(RpcError::Unknown(why)) => Err(PublishError::OutcomeUnknown(why)),
        Err(error) => Err(PublishError::LeaderUnavailable(error.into_cause())),
    }
}

/// Returns a topic's recent publishers on a node. Empty if the node does not respond.
pub(crate) async fn publishers(remote: &RpcClient, node: NodeId, topic: TopicId) -> Vec<Publisher> {
    let request = Request::Publishers { topic };
    let limit = QUERY_TIMEOUT + remote.cluster.failure_grace();
    match remote.request_report(node, request, limit).await {
        Ok(Response::Publishers(publishers)) => publishers,
        _ => Vec::new(),
    }
}

/// Asks a partition's leader which of these messages it has. Returns `None` if it cannot tell.
pub(crate) async fn find_messages(
    remote: &RpcClient,
    id: PartitionId,
    messages: Vec<[u8; 16]>,
) -> Option<Vec<bool>> {
    let (node, partition, revision) = remote.leader(id.topic, id.index).ok()?;
    let (topic, limit) = (id.topic, QUERY_TIMEOUT + remote.cluster.failure_grace());
    let request = Request::FindMessages {
        topic,
        partition,
        messages,
    };
    match remote.request(node, revision, request, limit).await {
        Ok(Response::FoundMessages(found)) => Some(found),
        _ => None,
    }
}

/// Asks the leaders of a successor's partitions for the sequence numbers of these producers. Fails unless all respond.
pub(crate) async fn stored_runs(
    remote: &RpcClient,
    topic: TopicId,
    partitions: Vec<PartitionIndex>,
    late: &LateProducers,
) -> Result<Vec<StoredRun>, PublishError> {
    let request = |partitions| Request::StoredRuns {
        topic,
        partitions,
        late: late.clone(),
    };
    let read = |response| match response {
        Response::StoredRuns(runs) => Some(runs),
        _ => None,
    };
    let mut runs = Vec::new();
    for (_, result) in remote
        .request_leaders(topic, partitions, None, request, read)
        .await
    {
        runs.extend(result.map_err(|it| PublishError::LeaderUnavailable(it.into_cause()))?);
    }
    Ok(runs)
}
