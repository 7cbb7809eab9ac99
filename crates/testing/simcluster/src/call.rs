//! Simulates one RPC between two brokers: the request, its handling and the response.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use broker::environment::CallError;
use bytes::Bytes;
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::host::{SimCluster, pass};
use crate::life::ProcessHandle;
use crate::links::Machine;
use crate::state::node_id;

/// The size of the pieces in which a bulk call crosses a slow link. In production it has its own connection, so other
/// calls wait behind one of its packets, not behind the whole message.
const PACKET_BYTES: usize = 1500;

type Responder = oneshot::Sender<Result<Bytes, CallError>>;

#[derive(Debug)]
pub(crate) struct Call {
    pub(crate) cluster: SimCluster,
    pub(crate) from: Machine,
    pub(crate) to: Machine,
    pub(crate) caller: ProcessHandle,
    pub(crate) is_bulk: bool,
    /// The time that the call has spent crossing a slow link, and by which its deadline has yet to be extended.
    pub(crate) queued_us: Arc<AtomicU64>,
}

impl Call {
    /// Sends a request and waits for the response. `None` is a ping, which bypasses the broker.
    ///
    /// If the caller gives up, the request still arrives. The cancellation follows it, unless the link is cut.
    pub(crate) async fn run(
        self,
        request: Option<Bytes>,
        deadline: Duration,
    ) -> Result<Bytes, CallError> {
        if let Some(request) = &request {
            self.cluster.host.on_call(request);
        }
        self.check_route()?;

        let queued_us = Arc::clone(&self.queued_us);
        let (respond, mut response) = oneshot::channel();
        drop(tokio::spawn(self.carry(request, respond)));

        let mut wait = deadline;
        loop {
            if let Ok(outcome) = timeout(wait, &mut response).await {
                return outcome.unwrap_or_else(|_| Err(process_ended()));
            }
            wait = Duration::from_micros(queued_us.swap(0, Ordering::Relaxed));
            if wait.is_zero() {
                return Err(CallError::TimedOut);
            }
        }
    }

    /// Fails if the caller knows at once that the request cannot arrive.
    fn check_route(&self) -> Result<(), CallError> {
        let cluster = self.cluster.lock();
        let is_closed = (cluster.edge_connection(self.from, self.to)).is_some_and(|it| !it.is_open);
        let is_refused = cluster.is_scripted && !cluster.reaches(self.from, self.to);
        if is_closed || is_refused || self.to >= cluster.nodes.len() {
            return Err(self.unreachable());
        }
        Ok(())
    }

    async fn carry(self, request: Option<Bytes>, mut respond: Responder) {
        if !self.caller.wait_while_paused().await {
            return;
        }
        let bytes = request.as_ref().map_or(0, Bytes::len);
        let outcome = match self.cross(self.from, self.to, bytes).await {
            Ok(()) => tokio::select! {
                biased;
                outcome = self.serve(request) => outcome,
                () = self.cancellation(&mut respond) => return,
            },
            Err(error) => Err(error),
        };
        let _ = respond.send(outcome);
    }

    /// Handles the request on the callee, and carries the response back.
    async fn serve(&self, request: Option<Bytes>) -> Result<Bytes, CallError> {
        let callee = self.cluster.lock().broker_on(self.to);
        let (life, broker) = callee.ok_or_else(|| self.unreachable())?;
        if !life.wait_while_paused().await {
            return Err(process_ended());
        }

        let handled = life.run_until_exit(async {
            let Some(request) = request else {
                return Ok(Bytes::new());
            };
            let host = &self.cluster.host;
            (host.serve(node_id(self.from), node_id(self.to), &broker, request)).await
        });
        let response = handled.await.ok_or_else(process_ended)??;

        self.cross(self.to, self.from, response.len()).await?;
        if !self.caller.wait_while_paused().await {
            return pending().await;
        }
        Ok(response)
    }

    /// Completes when the callee learns that the caller has given up.
    async fn cancellation(&self, respond: &mut Responder) {
        respond.closed().await;
        let _ = self.cross(self.from, self.to, 0).await;
    }

    /// Waits while a message crosses the network. If the link is cut, this fails at once in a scripted cluster, and
    /// never returns in a seeded one.
    async fn cross(&self, from: Machine, to: Machine, bytes: usize) -> Result<(), CallError> {
        let delay = self.cluster.lock().links.stream(from, to);
        let Some(delay) = delay else {
            if self.cluster.lock().is_scripted {
                return Err(CallError::Broken("cut off during the call".to_owned()));
            }
            return pending().await;
        };

        self.cross_slow_link(from, to, bytes).await;
        pass(delay).await;
        Ok(())
    }

    /// Waits until the bytes have crossed a slow link, if there is one.
    async fn cross_slow_link(&self, from: Machine, to: Machine, mut bytes: usize) {
        while bytes > 0 {
            let mut slice = bytes;
            if self.is_bulk && bytes > PACKET_BYTES {
                slice = PACKET_BYTES;
                if !self.cluster.lock().advance_bulk(from, to) {
                    return pending().await;
                }
            }

            let Some(time) = self.cluster.lock().enqueue(from, to, slice) else {
                return;
            };
            (self.queued_us).fetch_add(time.as_micros() as u64, Ordering::Relaxed);
            pass(time).await;
            bytes -= slice;
        }
    }

    fn unreachable(&self) -> CallError {
        CallError::Unreachable(format!("node {} cannot be reached", node_id(self.to)))
    }
}

fn process_ended() -> CallError {
    CallError::Broken("the process has ended".to_owned())
}
