//! Sends each request in the form that the receiver's release supports.

use std::time::Duration;

use broker_api::error::{Outage, PublishError};
use broker_api::{Acks, Publisher};
use broker_partitions::replica::AppendOutcome;
use broker_remote::version::{
    VERSION_OF_FINDING_MESSAGES, VERSION_OF_MONITORING, VERSION_OF_PUBLISHERS,
};
use broker_remote::{PartitionEpoch, RpcClient, RpcError, unexpected_response};
use model::{Mode, NodeId, PartitionId, PartitionIndex, TopicId};
use tokio::time::timeout;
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
    let request = match acks {
        _ if remote.has_announced(leader, VERSION_OF_MONITORING) => Request::Append {
            topic,
            partition,
            batches,
            acks,
        },
        // Nodes of cluster version 0 know only `LegacyAppend`.
        Acks::None | Acks::Leader if remote.cluster.catalog().version() > 0 => {
            Request::LegacyAppendLeaderAck {
                topic,
                partition,
                batches,
            }
        }
        _ => Request::LegacyAppend {
            topic,
            partition,
            batches,
        },
    };
    let (outcomes, copies) = match remote.request(leader, revision, request, limit).await? {
        Response::Receipts(outcomes) if outcomes.len() == count => return Ok(outcomes),
        Response::LegacyReceipts(outcomes) if outcomes.len() == count => (outcomes, vec![1; count]),
        Response::LegacyReceiptsWithCopies { outcomes, copies } if outcomes.len() == count => {
            (outcomes, copies)
        }
        _ => return Err(unexpected_response(leader)),
    };
    let outcomes = outcomes.into_iter().zip(copies);
    let receipts =
        outcomes.map(|(it, copies)| Ok(it?.receipt(Mode::Leader, partition.index, copies)));
    Ok(receipts.collect())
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
    let request = match remote.has_announced(node, VERSION_OF_MONITORING) {
        true => Request::AppendForDrained { topic, batch, acks },
        false => Request::LegacyAppendForDrained { topic, batch, acks },
    };
    match remote.request(node, revision, request, limit).await {
        Ok(Response::Receipt(outcome)) => outcome,
        Ok(Response::LegacyReceiptForDrained { outcome, copies }) => {
            outcome.map(|(log, it)| it.receipt(Mode::Gossip, log, copies))
        }
        Ok(_) => Err(PublishError::OutcomeUnknown(Outage::UnexpectedResponse(
            node,
        ))),
        Err(RpcError::Unknown(why)) => Err(PublishError::OutcomeUnknown(why)),
        Err(error) => Err(PublishError::LeaderUnavailable(error.into_cause())),
    }
}

/// Returns a topic's recent publishers on a node. Empty if the node does not respond or support the request.
pub(crate) async fn publishers(remote: &RpcClient, node: NodeId, topic: TopicId) -> Vec<Publisher> {
    let request = Request::Publishers { topic };
    let limit = QUERY_TIMEOUT + remote.cluster.failure_grace();
    // The limit also covers the version probe.
    let response = timeout(limit, async {
        remote.understands(node, VERSION_OF_PUBLISHERS).await.ok()?;
        remote.request(node, 0, request, limit).await.ok()
    });
    match response.await {
        Ok(Some(Response::Publishers(publishers))) => publishers,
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
    remote
        .check_announced(node, VERSION_OF_FINDING_MESSAGES)
        .ok()?;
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
