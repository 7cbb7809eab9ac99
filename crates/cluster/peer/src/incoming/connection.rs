//! Serves one incoming connection: reads requests, and writes responses in any order.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use model::limits;
use tokio::sync::Semaphore;
use tokio::task::{Id, JoinError};
use tokio::time::{Instant, interval, sleep_until, timeout};

use super::calls::{CallPermit, RunningCalls};
use super::{Server, stopping};
use crate::activity::ConnectionActivity;
use crate::error::Rejection;
use crate::handshake::Session;
use crate::link_meter::Direction;
use crate::outbox::{FrameOrder, Outbox, WriterHandle};
use crate::protocol::{Frame, FrameError, Role};
use crate::reader::{self, BudgetPermits, ReadError, ReadLimits, ReceivedFrame};
use crate::transport::Transport;
use crate::{Caller, Lane, Service};

pub(crate) struct Connection<'a> {
    server: &'a Server,
    caller: Caller,
    lane: Lane,
    /// The period of silence after which the caller is considered dead.
    silence_max: Duration,
    outbox: Outbox,
    calls: RunningCalls,
    /// The next time to check whether the connection has drained. Set once shutdown begins.
    closing: Option<Instant>,
}

enum Event {
    Received(Option<Result<ReceivedFrame, ReadError>>),
    Done(Result<Id, JoinError>),
    Tick,
    WriterEnded(String),
    Closing,
    DrainCheck,
}

/// Time for the peer to close after our goodbye frame. Requests that crossed the goodbye on the wire are rejected
/// explicitly during this time, so the peer knows that they are safe to retry.
const DRAIN_INTERVAL: Duration = Duration::from_secs(1);

const TICK_MIN: Duration = Duration::from_millis(1);

/// `Ok` to continue, or the reason for closing the connection.
type LoopResult = Result<(), String>;

impl<'a> Connection<'a> {
    /// Serves requests until the connection closes, and returns the reason.
    pub(crate) async fn serve(
        server: &'a Server,
        session: Session,
        transport: Transport,
    ) -> String {
        let activity = ConnectionActivity::new(server.shared.link_meter(session.they.id));
        let (outbox, receiver) = Outbox::new();
        let (read, write) = transport.stream.into_halves();
        let silence = server.shared.timings.silence;
        let mut writer = receiver.spawn(write, Arc::clone(&activity), silence);

        let read_limits = read_limits(server, &session);
        let frames = reader::frames(
            read,
            Some(read_limits),
            Arc::clone(&activity),
            outbox.clone(),
        );

        let keep_alive = session.keep_alive(&server.shared.timings);
        let connection = Self {
            server,
            silence_max: silence + keep_alive.unwrap_or_default(),
            caller: Caller {
                claim: session.they,
                release: Some(session.release),
                address: transport.address,
                certificate: transport.certificate,
            },
            lane: session.lane,
            outbox,
            calls: RunningCalls::default(),
            closing: None,
        };
        let end = connection.run(frames, &activity, &mut writer).await;

        // `run` has dropped the outbox, so the writer exits after flushing the queued frames.
        if !writer.has_ended() {
            let _closed = timeout(silence, writer.ended()).await;
        }
        end
    }

    async fn run(
        mut self,
        frames: impl futures_util::Stream<Item = Result<ReceivedFrame, ReadError>>,
        activity: &ConnectionActivity,
        writer: &mut WriterHandle,
    ) -> String {
        let mut frames = std::pin::pin!(frames);
        let mut closing = self.server.closing.clone();
        let begin = Instant::now();
        let mut ticks = interval((self.server.shared.timings.silence / 4).max(TICK_MIN));

        loop {
            let drain_check = self.closing;
            let event = tokio::select! {
                received = frames.next() => Event::Received(received),
                Some(done) = self.calls.next_done() => Event::Done(done),
                _ = ticks.tick() => Event::Tick,
                ended = writer.ended() => Event::WriterEnded(ended),
                _ = closing.wait_for(|closing| *closing), if drain_check.is_none() => Event::Closing,
                () = sleep_until(drain_check.unwrap_or(begin)), if drain_check.is_some() => {
                    Event::DrainCheck
                }
            };

            let result = match event {
                Event::Received(Some(Ok(received))) => self.on_frame(received, activity),
                Event::Received(Some(Err(error))) => Err(error.to_string()),
                Event::Received(None) => Err("closed".to_owned()),
                Event::Done(done) => self.on_done(done),
                Event::Tick => self.on_tick(activity),
                Event::WriterEnded(how) => Err(how),
                Event::Closing => {
                    self.outbox.push(stopping().into());
                    self.schedule_drain_check()
                }
                Event::DrainCheck if self.calls.is_empty() => Err(stopping().reason),
                Event::DrainCheck => self.schedule_drain_check(),
            };
            if let Err(end) = result {
                return end;
            }
        }
    }

    fn on_frame(&mut self, received: ReceivedFrame, activity: &ConnectionActivity) -> LoopResult {
        match received.frame {
            Frame::Request {
                call,
                service,
                body,
            } => self.on_request(call, service, body, received.held),
            Frame::Cancel { call } => {
                self.calls.cancel(call);
                Ok(())
            }
            Frame::Receiving(Role::Caller, rate) => {
                activity.on_progress(Direction::Send, rate);
                Ok(())
            }
            Frame::Answer { .. }
            | Frame::Compressed { .. }
            | Frame::Receiving(Role::Server, _)
            | Frame::Failure { .. }
            | Frame::UnknownService { .. }
            | Frame::Goodbye { .. }
            | Frame::Busy => Err(FrameError::Unexpected.to_string()),
        }
    }

    fn on_request(
        &mut self,
        call: u64,
        service: u8,
        body: Bytes,
        held: Option<BudgetPermits>,
    ) -> LoopResult {
        if let Err(refusal) = self.server.shared.admission.admit(&self.caller.claim) {
            let rejection = Rejection::from(refusal);
            // Send the goodbye first, so that the caller's retry does not reuse this connection.
            self.outbox.push(rejection.clone().into());
            self.not_taken(call, &rejection.reason);
            return Err(format!("not admitted any more: {}", rejection.reason));
        }

        if self.closing.is_some() {
            self.not_taken(call, &stopping().reason);
            return Ok(());
        }

        let has_joined = self.caller.claim.id.is_some();
        match Service::from_number(service).filter(|service| service.travels_on(self.lane)) {
            None => self.outbox.push(Frame::UnknownService { call }),
            Some(service) if !has_joined && !service.is_open_before_join() => {
                self.not_taken(call, "only a node that has joined may ask this");
            }
            // The caller's claimed identity can be trusted here, because `AdmissionPolicy` rejects an edge node that claims
            // to be a hub.
            Some(service) if self.caller.claim.is_edge() && !service.is_open_to_edge_nodes() => {
                self.not_taken(call, "only a hub may ask this");
            }
            // Keep the ping's response in order, so that it shows the caller that all earlier responses have arrived.
            Some(Service::Ping) => queue_response(&self.outbox, call, body, FrameOrder::Kept),
            Some(service) => return self.begin(call, service, body, held),
        }
        Ok(())
    }

    fn begin(
        &mut self,
        call: u64,
        service: Service,
        body: Bytes,
        held: Option<BudgetPermits>,
    ) -> LoopResult {
        let services = Arc::clone(&self.server.services);
        let outbox = self.outbox.clone();
        let caller = self.caller.clone();
        let answer = async move {
            let body = services.handle(caller, service, body).await;
            queue_response(&outbox, call, body, FrameOrder::Free);
            drop(held);
        };
        match self.calls.begin(call, answer) {
            CallPermit::Taken => Ok(()),
            CallPermit::Full => {
                self.not_taken(call, "too many calls at once");
                Ok(())
            }
            CallPermit::Duplicate => Err(FrameError::Unexpected.to_string()),
        }
    }

    fn on_done(&mut self, done: Result<Id, JoinError>) -> LoopResult {
        let (id, panic) = match done {
            Ok(id) => (id, None),
            Err(error) => (error.id(), error.is_panic().then_some(error)),
        };
        let call = self.calls.end(id);
        if let (Some(call), Some(panic)) = (call, panic) {
            tracing::error!(%panic, "the handler of a call from another node panicked");
            self.outbox.push(Frame::Failure {
                call,
                taken: true,
                reason: "an internal error; its log has more".to_owned(),
            });
        }
        Ok(())
    }

    fn on_tick(&self, activity: &ConnectionActivity) -> LoopResult {
        let silence = self.silence_max + activity.link.time_for_losses();
        if activity.silence() > silence {
            return Err(format!("nothing was heard for {silence:?}"));
        }
        // While reads are paused, the caller's pings are not read or answered. So send a keep-alive, unless the write
        // queue is congested: its responses already show the caller that this node is alive.
        if activity.is_paused() && !self.outbox.is_congested() {
            self.outbox.push(Frame::Busy);
        }
        Ok(())
    }

    /// Keeps the connection open for another `DRAIN_INTERVAL`, so that the peer can read its responses and close it.
    fn schedule_drain_check(&mut self) -> LoopResult {
        self.closing = Some(Instant::now() + DRAIN_INTERVAL);
        Ok(())
    }

    fn not_taken(&self, call: u64, reason: &str) {
        self.outbox.push(Frame::Failure {
            call,
            taken: false,
            reason: reason.to_owned(),
        });
    }
}

fn read_limits(server: &Server, session: &Session) -> ReadLimits {
    let own = Semaphore::new(limits::PEER_REQUEST_BYTES_PER_CONNECTION_MAX);
    ReadLimits {
        own: Arc::new(own),
        shared: server.budget(session.lane),
        frame_bytes_max: match session.they.id {
            Some(_) => limits::PEER_FRAME_BYTES_MAX,
            None => limits::PEER_GUEST_FRAME_BYTES_MAX,
        },
    }
}

fn queue_response(outbox: &Outbox, call: u64, body: Bytes, order: FrameOrder) {
    let answer = Frame::Answer { call, body };
    let bytes = answer.wire_bytes();
    let reason = if bytes > limits::PEER_FRAME_BYTES_MAX {
        format!("an answer of {bytes} bytes is too large")
    } else if outbox.offer(answer, order) {
        return;
    } else {
        "too many answers are queued on this connection".to_owned()
    };
    outbox.push(Frame::Failure {
        call,
        taken: true,
        reason,
    });
}
