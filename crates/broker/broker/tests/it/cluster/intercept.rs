//! Counts and disturbs the commands and calls of the test cluster's brokers.

use std::future::pending;
use std::time::Duration;

use broker::Broker;
use broker::environment::{CallError, ProposeError};
use bytes::Bytes;
use catalog::{Command, CommandOutcome};
use futures_util::future::BoxFuture;
use model::NodeId;
use parking_lot::{MappedMutexGuard, MutexGuard};
use simcluster::{ClusterState, Host, Machine, node_id};
use sorted::{SortedMap, SortedSet};

use super::Hub;

/// The request kinds that nodes send periodically to compare clocks.
const CLOCK_REQUESTS: [u8; 2] = [14, 30];
/// The request kinds that forward client requests: appends, reads and group requests.
const CLIENT_REQUESTS: [u8; 11] = [1, 2, 3, 4, 5, 6, 7, 8, 80, 165, 222];
/// Responses up to this size are never queued.
const SMALL_BYTES: usize = 64 * 1024;

#[derive(Debug, Default)]
pub(super) struct Interceptor {
    /// Hung nodes, which accept requests but never handle them.
    mute: SortedSet<NodeId>,
    /// The delay of the next client request that is forwarded to a node.
    delays: SortedMap<NodeId, Duration>,
    /// The number of each node's next responses to client requests that are lost after it has handled them.
    lost_answers: SortedMap<NodeId, usize>,
    /// The number of each node's next responses that fail with [`CallError::Rerouted`].
    rerouted_answers: SortedMap<NodeId, usize>,
    /// Nodes whose large responses are queued until the test releases them.
    congested: SortedSet<NodeId>,
    withholds_producer_ids: bool,
    queued: Vec<Bytes>,
    queued_bytes_max: usize,
    answer_bytes: usize,
    calls: usize,
    /// The bytes of requests and responses that each node has sent and received.
    traffic: SortedMap<NodeId, (usize, usize)>,
}

impl Hub {
    pub(crate) fn mute(&self, id: NodeId) {
        self.interceptor.lock().mute.insert(id);
    }

    pub(crate) fn delay_next_request(&self, id: NodeId, delay: Duration) {
        self.interceptor.lock().delays.insert(id, delay);
    }

    pub(crate) fn lose_answers(&self, id: NodeId, count: usize) {
        self.interceptor.lock().lost_answers.insert(id, count);
    }

    /// Fails a node's next `count` responses to client requests, as if the link had been cut and rerouted.
    pub(crate) fn reroute_answers(&self, id: NodeId, count: usize) {
        self.interceptor.lock().rerouted_answers.insert(id, count);
    }

    /// Refuses all reservations of producer ids, which nodes otherwise make shortly after they start.
    pub(crate) fn withhold_producer_ids(&self) {
        self.interceptor.lock().withholds_producer_ids = true;
    }

    pub(crate) fn congest(&self, id: NodeId) {
        self.interceptor.lock().congested.insert(id);
    }

    /// Sends the responses that wait at congested nodes, and returns their size.
    pub(crate) fn release_queued(&self) -> usize {
        let queued = std::mem::take(&mut self.interceptor.lock().queued);
        let bytes = queued.iter().map(Bytes::len).sum();
        drop(queued);
        self.released.notify_waiters();
        bytes
    }

    pub(crate) fn queued_bytes_max(&self) -> usize {
        self.interceptor.lock().queued_bytes_max
    }

    pub(crate) fn answer_bytes(&self) -> usize {
        self.interceptor.lock().answer_bytes
    }

    pub(crate) fn catalog_reads(&self) -> usize {
        self.cluster.lock().catalog_reads
    }

    /// Returns the number of calls between brokers, except clock comparisons.
    pub(crate) fn calls(&self) -> usize {
        self.interceptor.lock().calls
    }

    /// Returns the bytes that a node has sent and received since the last call.
    pub(crate) fn take_traffic(&self, id: NodeId) -> (usize, usize) {
        let mut interceptor = self.interceptor.lock();
        interceptor.traffic.remove(&id).unwrap_or_default()
    }

    /// Delivers a copy of a response, as a connection would, after waiting in the queue if the node is congested.
    async fn send(&self, from: NodeId, answer: Bytes) -> Bytes {
        let copy = Bytes::copy_from_slice(&answer);
        let released = self.released.notified();
        let is_queued = self.interceptor.lock().enqueue(from, answer);
        if is_queued {
            released.await;
        }
        copy
    }
}

impl Host for Hub {
    fn cluster(&self) -> MappedMutexGuard<'_, ClusterState> {
        MutexGuard::map(self.cluster.lock(), |cluster| cluster)
    }

    fn commit(&self, proposer: Machine, command: &Command) -> Result<CommandOutcome, ProposeError> {
        let is_withheld = match *command {
            Command::TakeProducerIds { .. } => self.interceptor.lock().withholds_producer_ids,
            // The tests decide when a node that does not answer is fenced.
            Command::Fence { id, .. } if id != node_id(proposer) => {
                self.catalog().node(id).is_some_and(|it| !it.fenced)
            }
            _ => false,
        };
        if is_withheld {
            return Err(ProposeError::Unavailable("left to the test".to_owned()));
        }
        Ok(self.cluster.lock().commit(command)?)
    }

    fn on_call(&self, request: &[u8]) {
        if !is_among(request, &CLOCK_REQUESTS) {
            self.interceptor.lock().calls += 1;
        }
    }

    fn serve<'a>(
        &'a self,
        from: NodeId,
        to: NodeId,
        broker: &'a Broker,
        request: Bytes,
    ) -> BoxFuture<'a, Result<Bytes, CallError>> {
        Box::pin(async move {
            if self.interceptor.lock().mute.contains(&to) {
                return pending().await;
            }
            let is_for_client = is_among(&request, &CLIENT_REQUESTS);
            self.interceptor.lock().count(from, to, request.len());

            let delay = is_for_client.then(|| self.interceptor.lock().delays.remove(&to));
            if let Some(delay) = delay.flatten() {
                tokio::time::sleep(delay).await;
            }

            let answer = broker.rpc().answer(from, request).await;
            let answer = self.send(to, answer).await;

            let mut interceptor = self.interceptor.lock();
            interceptor.count(to, from, answer.len());
            if is_for_client && take_fault(&mut interceptor.lost_answers, to) {
                return Err(CallError::Broken("the answer is lost".to_owned()));
            }
            if is_for_client && take_fault(&mut interceptor.rerouted_answers, to) {
                return Err(CallError::Rerouted);
            }
            Ok(answer)
        })
    }
}

impl Interceptor {
    fn count(&mut self, from: NodeId, to: NodeId, bytes: usize) {
        self.traffic.entry(from).or_default().0 += bytes;
        self.traffic.entry(to).or_default().1 += bytes;
    }

    /// Queues a response if it is large and its node is congested. Returns whether it was queued.
    fn enqueue(&mut self, from: NodeId, answer: Bytes) -> bool {
        self.answer_bytes += answer.len();
        if answer.len() <= SMALL_BYTES || !self.congested.contains(&from) {
            return false;
        }

        self.queued.push(answer);
        let bytes = self.queued.iter().map(Bytes::len).sum();
        self.queued_bytes_max = self.queued_bytes_max.max(bytes);
        true
    }
}

fn is_among(request: &[u8], kinds: &[u8]) -> bool {
    // The request kind is byte 9, after the version and the revision.
    request.get(9).is_some_and(|kind| kinds.contains(kind))
}

/// Uses up one of the faults that are left for a node. Returns false if there is none.
fn take_fault(faults: &mut SortedMap<NodeId, usize>, node: NodeId) -> bool {
    let left = faults.entry(node).or_default();
    std::mem::replace(left, left.saturating_sub(1)) > 0
}
