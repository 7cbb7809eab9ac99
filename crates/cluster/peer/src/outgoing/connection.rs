//! One outgoing connection: writes requests, and matches responses that arrive in any order.

mod pending;
mod round_trip;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use catalog::PeerIdentity;
use futures_util::{Stream, StreamExt};
use model::limits;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, interval, sleep, sleep_until, timeout, timeout_at};

use self::pending::{CallFailure, PendingCall, PendingCalls};
use self::round_trip::RoundTripEstimator;
use crate::activity::ConnectionActivity;
use crate::error::{CallError, DeliveryState, SentFlag};
use crate::handshake::Session;
use crate::link_meter::Direction;
use crate::outbox::{Outbox, RequestTicket, WriterHandle};
use crate::peers::PeerContext;
use crate::protocol::{FRAME_HEADER_BYTES, Frame, FrameError, Role};
use crate::reader::{self, ReadError, ReceivedFrame};
use crate::transport::Transport;
use crate::{Lane, PeerTimings, Service};

/// The call id reserved for keep-alive pings.
const PING: u64 = 0;
const TICK_MIN: Duration = Duration::from_millis(1);
/// The number of round trips added to the timeout of a call. They cover the request, the response and a retransmission.
const ROUND_TRIPS: u32 = 4;
/// The time without progress after which queued data counts as stuck. On a link that is known to be slow, the
/// connection's silence timeout applies instead.
const FAST_LINK_GAP_MAX: Duration = Duration::from_secs(2);
const NOT_IN_USE: &str = "not in use";

/// A shared handle to a connection. Dropping the last reference closes the connection.
pub(crate) struct Connection {
    session: Session,
    since: Instant,
    silence_max: Duration,
    /// True if the connection is silent while idle; see [`Session::keep_alive`].
    is_quiet: bool,
    /// A channel that closes when the [`Driver`] task ends.
    running: watch::Receiver<()>,
    activity: Arc<ConnectionActivity>,
    outbox: Outbox,
    pending: Arc<PendingCalls>,
    next_call: AtomicU64,
    call_slots: Arc<Semaphore>,
    bytes: Arc<Semaphore>,
    round_trip: Arc<RoundTripEstimator>,
    driver: JoinHandle<()>,
}

impl Connection {
    pub(crate) fn start(shared: &PeerContext, session: Session, transport: Transport) -> Arc<Self> {
        let timings = shared.timings.clone();
        let activity = ConnectionActivity::new(shared.link_meter(session.they.id));
        let (outbox, receiver) = Outbox::new();
        let (read, write) = transport.stream.into_halves();
        let writer = receiver.spawn(write, Arc::clone(&activity), timings.silence);

        let pending = Arc::new(PendingCalls::default());
        let round_trip = Arc::new(RoundTripEstimator::default());
        let keep_alive = session.keep_alive(&timings);
        let (is_running, running) = watch::channel(());
        let driver = Driver {
            timings,
            keep_alive,
            closes_when_idle: session.lane != Lane::Callback,
            _is_running: is_running,
            activity: Arc::clone(&activity),
            outbox: outbox.clone(),
            pending: Arc::clone(&pending),
            round_trip: Arc::clone(&round_trip),
            ping_sent: None,
            last_use: Instant::now(),
            calls_seen: 0,
        };
        let frames = reader::frames(read, None, Arc::clone(&activity), outbox.clone());

        Arc::new(Self {
            session,
            since: Instant::now(),
            silence_max: shared.timings.silence,
            is_quiet: keep_alive.is_some(),
            running,
            activity,
            outbox,
            pending,
            next_call: AtomicU64::new(PING + 1),
            call_slots: Arc::new(Semaphore::new(limits::PEER_CALLS_IN_FLIGHT_MAX)),
            bytes: Arc::new(Semaphore::new(
                limits::PEER_REQUEST_BYTES_PER_CONNECTION_MAX,
            )),
            round_trip,
            driver: tasks::spawn(driver.run(frames, writer)),
        })
    }

    /// Returns the identity that this node presented in the handshake.
    pub(super) const fn we(&self) -> &PeerIdentity {
        &self.session.we
    }

    /// Returns the identity that the peer presented in the handshake.
    pub(crate) const fn they(&self) -> &PeerIdentity {
        &self.session.they
    }

    pub(super) fn is_open(&self) -> bool {
        self.pending.is_open()
    }

    /// Returns a future that ends when the connection has closed, and does not keep it open.
    pub(crate) fn closed(&self) -> impl Future<Output = ()> + use<> {
        let mut running = self.running.clone();
        async move { while running.changed().await.is_ok() {} }
    }

    pub(super) fn age(&self) -> Duration {
        self.since.elapsed()
    }

    pub(crate) fn silence(&self) -> Duration {
        self.activity.silence()
    }

    pub(super) fn round_trip(&self) -> Option<Duration> {
        self.round_trip.smoothed()
    }

    /// Returns the minimum recent round-trip time.
    pub(super) fn distance(&self) -> Option<Duration> {
        self.round_trip.least()
    }

    pub(crate) async fn call(
        &self,
        service: Service,
        body: Bytes,
        deadline: Instant,
        dispatch: &SentFlag,
    ) -> Result<Bytes, CallError> {
        let started = Instant::now();
        let bytes = FRAME_HEADER_BYTES + body.len();
        let ticket = timeout_at(deadline, self.ticket(bytes))
            .await
            .unwrap_or(Err(CallError::TimedOut {
                delivery: DeliveryState::NotSent,
            }))?;

        let mut waiting = self.send(service, body, &ticket)?;
        dispatch.set(DeliveryState::Unknown);
        let answer = tokio::select! {
            biased;
            answer = waiting.answer() => Some(answer),
            () = self.until_overdue(service, started, deadline) => None,
        };

        if matches!(answer, Some(Ok(_))) && !self.activity.had_send_backlog(started) {
            self.activity
                .link
                .on_prompt_transfer(Direction::Send, bytes);
        }

        let answer = match answer {
            Some(Ok(body)) => Ok(body),
            Some(Err(CallFailure::NotTaken(reason))) => Err(CallError::NotTaken(reason)),
            Some(Err(CallFailure::UnknownService)) => Err(CallError::UnknownService),
            Some(Err(CallFailure::Failed(reason))) => Err(CallError::Failed(reason)),
            Some(Err(CallFailure::Lost(reason))) => Err(CallError::Lost {
                reason,
                delivery: ticket.cancel(),
            }),
            None => Err(CallError::TimedOut {
                delivery: ticket.cancel(),
            }),
        };
        answer.inspect_err(|error| dispatch.set(error.delivery()))
    }

    fn send(
        &self,
        service: Service,
        body: Bytes,
        ticket: &Arc<RequestTicket>,
    ) -> Result<PendingCall<'_>, CallError> {
        let call = self.next_call.fetch_add(1, Ordering::Relaxed);
        let waiting = self.pending.register(call, ticket, &self.outbox)?;
        let request = Frame::Request {
            call,
            service: service as u8,
            body,
        };
        if self.is_quiet {
            self.activity.on_request();
        }
        self.outbox.push_with(request, Arc::clone(ticket));
        Ok(waiting)
    }

    /// Waits until a call has timed out.
    ///
    /// If a slow transfer on this connection may have delayed the call, the timeout restarts once the request has
    /// certainly arrived. The handler then gets the whole timeout, and a hung handler still times out even if the link
    /// stays saturated.
    async fn until_overdue(&self, service: Service, started: Instant, deadline: Instant) {
        sleep_until(deadline).await;
        if service == Service::Ping {
            return;
        }
        let margin = self.distance().unwrap_or_default() * ROUND_TRIPS;
        sleep(margin.min(self.silence_max) + self.activity.link.time_for_losses()).await;
        if self.activity.had_backlog(started) && Box::pin(self.drain()).await {
            sleep(deadline - started).await;
            Box::pin(self.drain()).await;
        }
    }

    /// Waits until all queued requests and responses have arrived, by sending a ping behind them. Returns false if the
    /// transfer stops making progress.
    async fn drain(&self) -> bool {
        let ticket = Arc::new(RequestTicket::new(None));
        let Ok(mut ping) = self.send(Service::Ping, Bytes::new(), &ticket) else {
            return false;
        };
        loop {
            let waiting_since = Instant::now();
            let gap_max = if self.activity.link.speed().is_slow() {
                self.silence_max
            } else {
                FAST_LINK_GAP_MAX
            } + self.activity.link.time_for_losses();
            match timeout(gap_max, ping.answer()).await {
                Err(_) if self.activity.had_backlog(waiting_since) && self.silence() < gap_max => {}
                pong => return pong.is_ok(),
            }
        }
    }

    async fn ticket(&self, bytes: usize) -> Result<Arc<RequestTicket>, CallError> {
        let closed = |_| CallError::Closed;
        let bytes = u32::try_from(bytes).map_err(|_| CallError::TooLarge(bytes))?;
        let place = Arc::clone(&self.call_slots).acquire_owned();
        let place = place.await.map_err(closed)?;
        let bytes = Arc::clone(&self.bytes).acquire_many_owned(bytes);
        let bytes = bytes.await.map_err(closed)?;
        Ok(Arc::new(RequestTicket::new(Some([place, bytes]))))
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.driver.abort();
    }
}

/// The task that reads responses, sends pings, and closes a dead or idle connection.
struct Driver {
    timings: PeerTimings,
    keep_alive: Option<Duration>,
    closes_when_idle: bool,
    _is_running: watch::Sender<()>,
    activity: Arc<ConnectionActivity>,
    outbox: Outbox,
    pending: Arc<PendingCalls>,
    round_trip: Arc<RoundTripEstimator>,
    ping_sent: Option<Instant>,
    last_use: Instant,
    calls_seen: u64,
}

enum Event {
    Received(Option<Result<ReceivedFrame, ReadError>>),
    Tick,
    WriterEnded(String),
}

/// `Ok` to continue, or the reason for closing the connection.
type LoopResult = Result<(), String>;

impl Driver {
    async fn run(
        mut self,
        frames: impl Stream<Item = Result<ReceivedFrame, ReadError>>,
        mut writer: WriterHandle,
    ) {
        let mut frames = std::pin::pin!(frames);
        let mut ticks = interval(self.timings.ping.max(TICK_MIN));
        let end = loop {
            let event = tokio::select! {
                received = frames.next() => Event::Received(received),
                _ = ticks.tick() => Event::Tick,
                ended = writer.ended() => Event::WriterEnded(ended),
            };
            let result = match event {
                Event::Received(Some(Ok(received))) => self.on_frame(received.frame),
                Event::Received(Some(Err(error))) => Err(error.to_string()),
                Event::Received(None) => Err("closed".to_owned()),
                Event::Tick => self.on_tick(),
                Event::WriterEnded(how) => Err(how),
            };
            if let Err(end) = result {
                break end;
            }
        };
        self.pending.end(&end);
    }

    fn on_frame(&mut self, frame: Frame) -> LoopResult {
        match frame {
            Frame::Answer { call: PING, .. } => self.on_pong(),
            Frame::Answer { call, body } => self.pending.complete(call, Ok(body)),
            Frame::Failure {
                call,
                taken: true,
                reason,
            } => self
                .pending
                .complete(call, Err(CallFailure::Failed(reason))),
            Frame::Failure { call, reason, .. } => {
                self.pending
                    .complete(call, Err(CallFailure::NotTaken(reason)));
            }
            Frame::UnknownService { call } => self
                .pending
                .complete(call, Err(CallFailure::UnknownService)),
            Frame::Goodbye { reason, .. } => return self.on_goodbye(&reason),
            Frame::Busy => {}
            Frame::Receiving(Role::Server, rate) => {
                self.activity.on_progress(Direction::Send, rate);
            }
            Frame::Request { .. }
            | Frame::Compressed { .. }
            | Frame::Cancel { .. }
            | Frame::Receiving(Role::Caller, _) => {
                return Err(FrameError::Unexpected.to_string());
            }
        }

        self.stop_if_drained()
    }

    fn on_goodbye(&self, reason: &str) -> LoopResult {
        tracing::debug!(reason, "a node takes no new calls");
        self.pending.close();
        self.stop_if_drained()
    }

    fn on_tick(&mut self) -> LoopResult {
        let silence = self.timings.silence + self.activity.link.time_for_losses();
        let silent_for = match self.keep_alive {
            Some(_) => self.activity.unanswered_for(),
            None => self.activity.silence(),
        };
        if silent_for > silence {
            return Err(format!("nothing was heard for {silence:?}"));
        }
        if self.closes_when_idle && self.is_idle() && self.pending.close_if_empty(NOT_IN_USE) {
            return Err(NOT_IN_USE.to_owned());
        }
        if self.ping_sent.is_none() && self.is_ping_due() {
            self.ping_sent = Some(Instant::now());
            self.outbox.push(Frame::Request {
                call: PING,
                service: Service::Ping as u8,
                body: Bytes::new(),
            });
        }
        if self.ping_sent.is_some() {
            self.activity.on_request();
        }
        Ok(())
    }

    /// Returns whether to send a ping. A connection with a keep-alive interval pings only to measure its first round trip,
    /// to stay open, or to learn whether a slow call has arrived. Other connections always ping.
    fn is_ping_due(&self) -> bool {
        self.keep_alive.is_none_or(|keep_alive| {
            self.round_trip.smoothed().is_none()
                || self.activity.silence() >= keep_alive
                || self.activity.unanswered_for() >= self.timings.ping
        })
    }

    fn on_pong(&mut self) {
        if let Some(sent) = self.ping_sent.take() {
            self.round_trip.add(sent.elapsed());
            self.activity.link.on_round_trip(sent.elapsed());
        }
    }

    fn is_idle(&mut self) -> bool {
        let calls = self.pending.calls_so_far();
        if calls != self.calls_seen || !self.pending.is_empty() {
            self.calls_seen = calls;
            self.last_use = Instant::now();
        }
        self.last_use.elapsed() > self.timings.idle
    }

    fn stop_if_drained(&self) -> LoopResult {
        if !self.pending.is_open() && self.pending.is_empty() {
            return Err("the other node closes".to_owned());
        }
        Ok(())
    }
}
