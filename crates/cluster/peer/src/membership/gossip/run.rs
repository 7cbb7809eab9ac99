//! The event loop that drives the SWIM state machine.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use model::limits::DATAGRAM_RECEIVED_BYTES_MAX;
use model::{Instant, NodeId};
use parking_lot::Mutex;
use sorted::SortedSet;
use tasks::LogRateLimiter;
use tokio::net::UdpSocket;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;

use super::{Clock, GossipCounters, GossipOptions, MemberSyncClient, Request};
use crate::datagram::{NONCE_BYTES, Sealer};
use crate::membership::{Input, MemberRow, MemberView, Output, Swim};

/// The interval at which round-trip times and counters are republished.
const PUBLISH_INTERVAL: Duration = Duration::from_secs(1);
/// The limit on concurrent `MemberSync` calls. If UDP is blocked, every message needs one.
const EXCHANGES_MAX: usize = 32;
const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct TaskContext {
    pub(super) publish: watch::Sender<Arc<MemberView>>,
    pub(super) counters: Arc<Mutex<GossipCounters>>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) exchange: Arc<dyn MemberSyncClient>,
}

enum Event {
    Datagram(usize, SocketAddr),
    Request(Option<Request>),
    Exchanged(NodeId, Option<Bytes>),
    Time,
}

struct GossipTask {
    swim: Swim,
    sealer: Sealer,
    socket: UdpSocket,
    /// True if the cluster has no key. Only loopback senders are accepted then.
    is_keyless: bool,
    shared: TaskContext,
    counters: GossipCounters,
    answers: PendingResponses,
    exchanges: JoinSet<(NodeId, Option<Bytes>)>,
    published_at: Instant,
    challenges: LogRateLimiter,
    /// Nodes for which the warning about blocked UDP has been logged.
    without_datagrams: SortedSet<NodeId>,
    ended: bool,
}

/// Incoming `MemberSync` calls that await a response, each with the `ticket` of its [`Input::Asked`].
#[derive(Default)]
struct PendingResponses {
    waiting: Vec<(u64, oneshot::Sender<Option<Bytes>>)>,
    given: u64,
}

/// Runs until the node leaves or the request channel closes.
pub(super) async fn run(
    options: GossipOptions,
    socket: UdpSocket,
    shared: TaskContext,
    mut requests: mpsc::Receiver<Request>,
) {
    let now = shared.clock.now();
    let keys = options.keys.as_ref();
    let mut run = GossipTask {
        swim: Swim::new(now, options.me, options.profile, options.seed),
        sealer: Sealer::new(options.cluster, options.me.boot, keys),
        socket,
        is_keyless: keys.is_none(),
        shared,
        counters: GossipCounters::default(),
        answers: PendingResponses::default(),
        exchanges: JoinSet::new(),
        published_at: now,
        challenges: LogRateLimiter::default(),
        without_datagrams: SortedSet::new(),
        ended: false,
    };
    run.input(Input::Tick);
    // The extra byte reveals oversized datagrams, which the socket would silently truncate.
    let mut buffer = [0; DATAGRAM_RECEIVED_BYTES_MAX + 1];
    while !run.ended {
        let event = run.next(&mut buffer, &mut requests).await;
        run.on_event(event, &buffer);
    }
}

impl GossipTask {
    /// Waits for the next event. Datagrams take priority over timers, so that an ack that arrived in time is read
    /// before its probe times out. All other events take priority over datagrams, because anyone can flood the port.
    async fn next(&mut self, buffer: &mut [u8], requests: &mut mpsc::Receiver<Request>) -> Event {
        let wait = self
            .swim
            .deadline()
            .map_or(PUBLISH_INTERVAL, |at| at.since(self.shared.clock.now()));
        tokio::select! {
            biased;
            request = requests.recv() => Event::Request(request),
            Some(done) = self.exchanges.join_next() => match done {
                Ok((with, answer)) => Event::Exchanged(with, answer),
                Err(_) => Event::Time,
            },
            received = self.socket.recv_from(buffer) => match received {
                Ok((length, from)) => Event::Datagram(length, from),
                // A UDP receive error reports that an earlier datagram was not delivered, which SWIM tolerates.
                Err(_) => Event::Time,
            },
            () = tokio::time::sleep(wait) => Event::Time,
        }
    }

    fn on_event(&mut self, event: Event, buffer: &[u8]) {
        match event {
            Event::Datagram(length, from) => {
                self.on_datagram(buffer.get(..length).unwrap_or_default(), from);
            }
            Event::Request(Some(request)) => self.on_request(request),
            Event::Request(None) => self.ended = true,
            Event::Exchanged(with, answer) => self.input(Input::Exchanged { with, answer }),
            Event::Time => self.input(Input::Tick),
        }
    }

    fn on_datagram(&mut self, datagram: &[u8], from: SocketAddr) {
        self.counters.bytes_received += datagram.len() as u64;
        let is_heard = !self.is_keyless || from.ip().to_canonical().is_loopback();
        self.counters.not_from_here += u64::from(!is_heard);
        let opened = is_heard.then(|| self.sealer.open(datagram)).flatten();
        // Treat an invalid datagram as a tick, so that a flood of invalid datagrams cannot starve the timers.
        self.input(opened.map_or(Input::Tick, |opened| {
            Input::Message(Bytes::from(opened.message))
        }));
    }

    fn on_request(&mut self, request: Request) {
        match request {
            Request::MemberList(member_list) => self.input(Input::MemberList(member_list)),
            Request::Asked(body, answer) => {
                let ticket = self.answers.expect(answer);
                self.input(Input::Asked { ticket, body });
            }
            Request::Exited(node) => self.input(Input::Exited(node)),
            Request::Keys(keys) => {
                self.is_keyless = keys.is_none();
                self.sealer.set_keys(keys.as_ref());
            }
            Request::Leave => {
                self.input(Input::Leave);
                self.ended = true;
            }
        }
    }

    fn input(&mut self, input: Input) {
        let now = self.shared.clock.now();
        self.swim.handle(now, input);
        let mut changed = false;
        while let Some(output) = self.swim.poll() {
            match output {
                Output::Send {
                    address, message, ..
                } => self.send(&message, address),
                Output::Exchange { with, body } => self.exchange(with, body),
                Output::Answer { ticket, body } => self.answers.give(ticket, body),
                Output::Changed => changed = true,
                Output::Challenged { by } => {
                    if let Some(suppressed) = self.challenges.permit() {
                        tracing::warn!(incarnation = %by.incarnation, address = %by.address, kept_back = suppressed,
                            "gossip says that another process was registered as this node; checking with another node");
                    }
                }
            }
        }
        self.publish(now, changed);
    }

    /// Drops the datagram if the socket is not ready. The protocol tolerates loss.
    fn send(&mut self, message: &[u8], to: SocketAddr) {
        let mut nonce = [0; NONCE_BYTES];
        let sealed = getrandom::fill(&mut nonce)
            .ok()
            .and_then(|()| self.sealer.seal(nonce, message).ok());
        match sealed.map(|datagram| self.socket.try_send_to(&datagram, to)) {
            Some(Ok(length)) => self.counters.bytes_sent += length as u64,
            Some(Err(_)) | None => self.counters.unsent += 1,
        }
    }

    fn exchange(&mut self, with: NodeId, body: Bytes) {
        if self.exchanges.len() >= EXCHANGES_MAX {
            return;
        }
        let call = self.shared.exchange.exchange(with, body);
        self.exchanges.spawn(async move {
            let answer = tokio::time::timeout(EXCHANGE_TIMEOUT, call).await;
            (with, answer.ok().flatten())
        });
    }

    /// Publishes the view, but wakes subscribers only if `changed` is set.
    fn publish(&mut self, now: Instant, changed: bool) {
        if !changed && now.since(self.published_at) < PUBLISH_INTERVAL {
            return;
        }
        self.published_at = now;
        self.counters.datagrams = self.sealer.counters();
        self.counters.swim = self.swim.counters();
        *self.shared.counters.lock() = self.counters;
        let rows = self.swim.rows();
        let wall = self.shared.clock.wall();
        rows.iter().for_each(|row| self.note_datagrams(row));
        self.shared.publish.send_if_modified(|view| {
            *view = Arc::new(MemberView::after(view, rows, now, wall));
            changed
        });
    }
}

impl GossipTask {
    /// Logs when UDP to a node stops or resumes working. Firewalls and port mappings often allow only TCP.
    fn note_datagrams(&mut self, row: &MemberRow) {
        let node = row.id;
        let address = row.address.map(tracing::field::display);
        if !row.are_datagrams_lost {
            if self.without_datagrams.remove(&node) && row.liveness.is_up() {
                tracing::info!(%node, address, "UDP gets through again");
            }
        } else if self.without_datagrams.insert(node) {
            tracing::warn!(%node, address, "UDP does not get through between this node and another; \
                calls are used to see who is alive. If TCP gets through, let UDP pass on the port of --peer-address too");
        }
    }
}

impl PendingResponses {
    fn expect(&mut self, answer: oneshot::Sender<Option<Bytes>>) -> u64 {
        self.waiting.retain(|(_, waiting)| !waiting.is_closed());
        self.given += 1;
        self.waiting.push((self.given, answer));
        self.given
    }

    fn give(&mut self, ticket: u64, body: Option<Bytes>) {
        if let Some(place) = self.waiting.iter().position(|(known, _)| *known == ticket) {
            let _ = self.waiting.swap_remove(place).1.send(body);
        }
    }
}
