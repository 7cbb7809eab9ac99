//! The client side of calls to the brokers of other nodes.
//!
//! ```text
//! append ─► queue of the partition ─► one call at a time, with all queued batches ─► outcomes
//! read   ─► leaders from the catalog ─► one concurrent call per leader ─► parts
//! group  ─► partition of `__groups` ─► its leader, the coordinator ─► response
//! ```
//!
//! A node that is not the leader, or does not know it yet, rejects a request without side effects. The caller then
//! refreshes its catalog and retries once. A request lost on a broken link is resent if it is idempotent ([`retry`]). A
//! node that is known to be down is not called, and calls to a node that fails end early ([`failover`]).

pub mod answer;
mod append;
mod codec;
mod failover;
mod fetches;
mod gather;
pub mod message;
mod monitoring;
mod profiles;
pub mod replication;
mod retry;
mod spread;
mod status;
#[cfg(test)]
mod tests;
pub mod version;
mod watch;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use broker_api::environment::{CallError, Cluster};
use broker_api::error::Outage;
use broker_partitions::node::counts::Counts;
use bytes::Bytes;
use model::{NodeId, PartitionIndex, TopicId};
use tokio::time::{Instant, timeout};

pub use self::answer::ReservedResponse;
use self::append::AppendQueues;
pub use self::append::{is_idempotent, too_late};
use self::failover::Suspects;
pub use self::fetches::{FetchSize, Fetches};
pub use self::message::{
    ChangedReplica, FollowedReplica, FollowerLog, GroupRequest, Lane, NextStep, PartitionEpoch,
    Pushed, ReplicaUpdate, Response, Session,
};
use self::message::{Request, RequestKind};
pub use self::monitoring::{NodeReplicas, REPORT_TIMEOUT};

const REFRESH_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout of a request that is not a long poll.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout of such a request to a fenced node.
const FENCED_TIMEOUT: Duration = Duration::from_secs(1);
const REROUTED_RETRIES_MAX: usize = 2;

/// Decodes the bytes as a request and as a response, and encodes each again. For fuzzing: anything that decodes must
/// round-trip exactly.
#[doc(hidden)]
pub fn reread(bytes: &Bytes) -> [Option<Bytes>; 2] {
    let request = Request::decode(bytes.clone());
    let response = Response::decode(bytes.clone());
    let request = request.ok().map(|request| request.encode());
    [request, response.ok().map(|response| response.encode())]
}

#[derive(Debug, Clone)]
pub struct Remote {
    pub(crate) cluster: Arc<dyn Cluster>,
    queues: Arc<AppendQueues>,
    suspects: Arc<Suspects>,
    counts: Arc<Counts>,
    /// The topic whose leaders coordinate the groups.
    groups_topic: TopicId,
}

#[derive(Debug, Default)]
struct Leaders {
    /// The catalog revision that the grouping is based on.
    revision: u64,
    others: BTreeMap<NodeId, Vec<PartitionEpoch>>,
    /// Partitions without a leader, or led by this node before it has opened them.
    no_leader: Vec<PartitionIndex>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RpcError {
    /// Not executed: the node is not the leader, or does not know it yet.
    Moved(Outage),
    /// Not executed: the node was unreachable, or rejected the request.
    Unavailable(Outage),
    /// The request may or may not have been executed.
    Unknown(Outage),
}

impl RpcError {
    pub fn into_text(self) -> String {
        self.into_cause().to_string()
    }

    pub fn into_cause(self) -> Outage {
        match self {
            Self::Moved(why) | Self::Unavailable(why) | Self::Unknown(why) => why,
        }
    }
}

impl Remote {
    pub fn new(cluster: Arc<dyn Cluster>, counts: Arc<Counts>, groups_topic: TopicId) -> Self {
        Self {
            cluster,
            queues: Arc::default(),
            suspects: Arc::default(),
            counts,
            groups_topic,
        }
    }

    fn leaders(&self, topic: TopicId, partitions: &[PartitionIndex]) -> Leaders {
        let (catalog, me) = (self.cluster.catalog(), self.cluster.me());
        let mut leaders = Leaders {
            revision: catalog.revision(),
            ..Leaders::default()
        };
        let topic = catalog.topic_by_id(topic);
        for index in partitions {
            let state = topic.and_then(|topic| topic.partition(*index));
            match state.and_then(|state| Some((state.leader?, state.leader_epoch))) {
                Some((leader, epoch)) if leader != me => {
                    let led = PartitionEpoch {
                        index: *index,
                        epoch,
                    };
                    leaders.others.entry(leader).or_default().push(led);
                }
                _ => leaders.no_leader.push(*index),
            }
        }
        leaders
    }

    fn leader(
        &self,
        topic: TopicId,
        index: PartitionIndex,
    ) -> Result<(NodeId, PartitionEpoch, u64), RpcError> {
        let leaders = self.leaders(topic, &[index]);
        let found = leaders.others.into_iter().next();
        let found = found.and_then(|(node, led)| Some((node, led.first().copied()?)));
        let (node, led) = found.ok_or_else(no_leader)?;
        Ok((node, led, leaders.revision))
    }

    pub fn request_timeout(&self, node: NodeId) -> Duration {
        match self.cluster.catalog().node(node) {
            Some(node) if !node.fenced => RESPONSE_TIMEOUT,
            _ => FENCED_TIMEOUT,
        }
    }

    /// Sends a request, and converts the generic rejections into errors. Fails immediately if the node is known to be
    /// down.
    pub async fn request(
        &self,
        to: NodeId,
        revision: u64,
        request: RequestKind,
        request_timeout: Duration,
    ) -> Result<Response, RpcError> {
        match self
            .request_raw(to, revision, request, request_timeout)
            .await?
        {
            Response::NotLeader { leader, .. } => {
                Err(RpcError::Moved(Outage::NotLeader { node: to, leader }))
            }
            Response::Behind { revision } => {
                Err(RpcError::Moved(Outage::Behind { node: to, revision }))
            }
            Response::Refused(why) => {
                let why = Box::new(codec::parse_outage(&why));
                Err(RpcError::Unavailable(Outage::Rejected(to, why)))
            }
            answer => Ok(answer),
        }
    }

    /// Sends a request, and returns the response as is, including rejections.
    async fn request_raw(
        &self,
        to: NodeId,
        revision: u64,
        request: RequestKind,
        request_timeout: Duration,
    ) -> Result<Response, RpcError> {
        if self.cluster.is_down(to) {
            return Err(RpcError::Unavailable(Outage::Down(to)));
        }
        let (mut request, mut timeout) = (
            Request {
                revision,
                kind: request,
            },
            request_timeout,
        );
        let mut retries = 0..REROUTED_RETRIES_MAX;
        let called = loop {
            let sent = Instant::now();
            self.counts.calls.sent.add(1);
            let called = tokio::select! {
                biased;
                called = self.cluster.call(to, request.encode(), timeout) => Ok(called),
                error = self.until_failed_over(to, &request.kind) => Err(error),
            };
            if !matches!(called, Ok(Ok(_))) {
                self.counts.calls.failed.add(1);
            }
            match called? {
                Err(CallError::Rerouted)
                    if request.kind.is_repeatable() && retries.next().is_some() =>
                {
                    timeout = timeout.saturating_sub(request.kind.shorten_wait(sent.elapsed()));
                }
                called => break called,
            }
        };
        let answer = called.map_err(|error| {
            let may_have_arrived = error.may_have_arrived();
            let why = Outage::Call(to, Box::new(error));
            match may_have_arrived {
                true => RpcError::Unknown(why),
                false => RpcError::Unavailable(why),
            }
        })?;
        Response::decode(answer)
            .map_err(|error| RpcError::Unknown(Outage::InvalidResponse(to, Box::new(error))))
    }

    /// Brings the local catalog up to date, on a best-effort basis.
    pub async fn refresh(&self) {
        let _ = timeout(REFRESH_TIMEOUT, self.cluster.fresh()).await;
    }
}

pub const fn no_leader() -> RpcError {
    RpcError::Unavailable(Outage::NoLeader)
}

pub const fn unexpected_response(to: NodeId) -> RpcError {
    RpcError::Unknown(Outage::UnexpectedResponse(to))
}

fn unexpected(from: NodeId, answer: Result<Response, RpcError>) -> Outage {
    answer
        .err()
        .unwrap_or_else(|| unexpected_response(from))
        .into_cause()
}
