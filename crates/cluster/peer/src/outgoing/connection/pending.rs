//! Tracks the calls on one connection that await a response.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::error::{CallError, DeliveryState};
use crate::outbox::{Outbox, RequestTicket};
use crate::protocol::Frame;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum CallFailure {
    /// The peer did not process the request.
    NotTaken(String),
    UnknownService,
    /// The peer processed the request but could not respond.
    Failed(String),
    Lost(String),
}

type Answer = Result<Bytes, CallFailure>;

#[derive(Debug, Default)]
pub(super) struct PendingCalls(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    waiting: HashMap<u64, oneshot::Sender<Answer>>,
    calls_so_far: u64,
    /// The reason for rejecting new calls, once the connection is closing.
    closed: Option<String>,
}

impl PendingCalls {
    pub(super) fn is_open(&self) -> bool {
        self.0.lock().closed.is_none()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.lock().waiting.is_empty()
    }

    pub(super) fn calls_so_far(&self) -> u64 {
        self.0.lock().calls_so_far
    }

    pub(super) fn register<'a>(
        &'a self,
        call: u64,
        ticket: &Arc<RequestTicket>,
        outbox: &'a Outbox,
    ) -> Result<PendingCall<'a>, CallError> {
        let mut state = self.0.lock();
        if let Some(reason) = &state.closed {
            return Err(CallError::Lost {
                reason: reason.clone(),
                delivery: DeliveryState::NotSent,
            });
        }
        let (sender, receiver) = oneshot::channel();
        state.waiting.insert(call, sender);
        state.calls_so_far += 1;
        Ok(PendingCall {
            pending: self,
            outbox,
            ticket: Arc::clone(ticket),
            call,
            receiver,
        })
    }

    /// Delivers a response to its caller. Drops it if the call was cancelled.
    pub(super) fn complete(&self, call: u64, answer: Answer) {
        let waiting = self.0.lock().waiting.remove(&call);
        if let Some(waiting) = waiting {
            // The caller may have just cancelled.
            let _given_up = waiting.send(answer);
        }
    }

    pub(super) fn close(&self) {
        let mut state = self.0.lock();
        state
            .closed
            .get_or_insert_with(|| "the other node takes no new calls".to_owned());
    }

    pub(super) fn close_if_empty(&self, reason: &str) -> bool {
        let mut state = self.0.lock();
        if state.waiting.is_empty() {
            state.closed.get_or_insert_with(|| reason.to_owned());
        }
        state.waiting.is_empty()
    }

    pub(super) fn end(&self, reason: &str) {
        let waiting = {
            let mut state = self.0.lock();
            state.closed.get_or_insert_with(|| reason.to_owned());
            std::mem::take(&mut state.waiting)
        };
        for sender in waiting.into_values() {
            // The caller may have just cancelled.
            let _given_up = sender.send(Err(CallFailure::Lost(reason.to_owned())));
        }
    }
}

/// A pending call. Dropping it cancels the call, on the peer too.
pub(super) struct PendingCall<'a> {
    pending: &'a PendingCalls,
    outbox: &'a Outbox,
    ticket: Arc<RequestTicket>,
    call: u64,
    receiver: oneshot::Receiver<Answer>,
}

impl PendingCall<'_> {
    pub(super) async fn answer(&mut self) -> Answer {
        let answer = (&mut self.receiver).await;
        answer.unwrap_or_else(|_| Err(CallFailure::Lost("closed".to_owned())))
    }
}

impl Drop for PendingCall<'_> {
    fn drop(&mut self) {
        let was_waiting = self.pending.0.lock().waiting.remove(&self.call).is_some();
        if was_waiting && self.ticket.cancel() == DeliveryState::Unknown {
            self.outbox.push(Frame::Cancel { call: self.call });
        }
    }
}
