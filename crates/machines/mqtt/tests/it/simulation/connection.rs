//! The host of one connection, which drives its session as the broker does.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::{Wake, Waker};

use model::Instant;
use mqtt::coordinator::{ConnectRequest, Disconnection, Reply, Request};
use mqtt::fanout::SubscriberId;
use mqtt::session::{Input, Output, Publication, Session, SessionLocation};
use mqtt::{ClientId, ConnectionId, NodeRun, SharedMessage, StoredSession};
use wire::Cursor;

use super::World;
use crate::fixtures::topic;

pub(super) struct Connection {
    id: ConnectionId,
    client: usize,
    node: usize,
    /// `None` until the coordinator has admitted the connection.
    session: Option<Session>,
    state: State,
    discards_will: bool,
    subscriber: Option<SubscriberId>,
    online_since: Option<Arc<Cursor>>,
    mail: Arc<MailFlag>,
    timer: Option<Instant>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum State {
    Open,
    /// Finishes the packets that it has received.
    Closing,
    /// Waits for the reply to its last request.
    Leaving,
}

struct MailFlag(AtomicBool);

impl Wake for MailFlag {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Relaxed);
    }
}

impl World {
    /// Opens a connection to a random node, and returns its number.
    pub(super) fn accept(&mut self, client: usize) -> u64 {
        let node = self.rng.index(self.nodes.len());
        self.last_connection += 1;
        let id = ConnectionId {
            owner: self.nodes[node].owner,
            number: self.last_connection,
        };
        let connection = Connection {
            id,
            client,
            node,
            session: None,
            state: State::Open,
            discards_will: false,
            subscriber: None,
            online_since: None,
            mail: Arc::new(MailFlag(true.into())),
            timer: None,
        };
        self.connections.insert(id.number, connection);
        self.take_session(self.cluster.epoch, self.clients[client].connect(id));
        id.number
    }

    pub(super) fn connections_of(&self, owner: NodeRun) -> Vec<u64> {
        let own = self.connections.values().filter(|it| it.id.owner == owner);
        own.map(|it| it.id.number).collect()
    }

    pub(super) fn is_established(&self, number: u64) -> bool {
        self.connections
            .get(&number)
            .is_some_and(|it| it.session.is_some())
    }

    pub(super) fn feed(&mut self, number: u64, input: Input) {
        let now = self.instant();
        let last = match input {
            Input::Packet(_) => State::Open,
            _ => State::Closing,
        };
        let connection = self
            .connections
            .get_mut(&number)
            .filter(|it| it.state <= last);
        if let Some(session) = connection.and_then(|it| it.session.as_mut()) {
            session.handle(now, input);
            self.drive(number);
        }
    }

    pub(super) fn close(&mut self, number: u64, discards_will: bool) {
        if let Some(it) = self
            .connections
            .get_mut(&number)
            .filter(|it| it.state == State::Open)
        {
            it.state = State::Closing;
            it.discards_will = discards_will;
            self.feed(number, Input::Closing);
        }
    }

    pub(super) fn remove(&mut self, number: u64) {
        if let Some(it) = self.connections.remove(&number) {
            it.subscriber
                .into_iter()
                .for_each(|id| self.nodes[it.node].fanout.leave(id));
            self.hang_up(it.client, number);
        }
    }

    pub(super) fn drive(&mut self, number: u64) {
        let is_active = |it: &Connection| it.session.is_some() && it.state != State::Leaving;
        if !self.connections.get(&number).is_some_and(is_active) {
            return;
        }
        let mut it = self.connections.remove(&number).unwrap();
        let mut session = it.session.take().unwrap();
        loop {
            while let Some(output) = session.poll() {
                self.perform(&mut it, &mut session, output);
            }
            let mut has_progressed = false;
            while let Some(packet) = session.poll_packet() {
                self.send_to_client(it.client, number, packet);
                self.risk_crash(it.node, 4, "crash after a packet");
                has_progressed = true;
            }
            if !(has_progressed || self.take_messages(&it, &mut session)) {
                break;
            }
        }
        if let Some(at) = session.deadline().filter(|at| it.timer != Some(*at)) {
            it.timer = Some(at);
            self.at(at.as_nanos() / 1_000_000, move |world| {
                world.feed(number, Input::Tick);
            });
        }
        let is_done = it.state == State::Closing && session.is_settled();
        it.session = Some(session);
        self.connections.insert(number, it);
        if is_done {
            self.leave(number);
        }
    }

    fn take_session(&mut self, epoch: u64, mut connect: ConnectRequest) {
        let id = connect.connection;
        let request = Request::Connect(Box::new(connect.clone()));
        self.call_in(Some(epoch), id, request, move |world, reply| match reply {
            None => world.find_admission(id, connect.client),
            Some(Reply::Session(stored)) => world.establish(id.number, *stored),
            Some(Reply::Occupied(earlier)) => {
                world.note("takeover", world.is_established(earlier.number));
                if !world.fault(40) {
                    world.within(20, move |world| world.close(earlier.number, false));
                }
                connect.evicted = Some(earlier);
                world.within(80, move |world| world.take_session(epoch, connect));
            }
            Some(Reply::WillPending) => {
                world.note("connect waits for a will", true);
                world.within(40, move |world| world.take_session(epoch, connect));
            }
            _ => world.remove(id.number),
        });
    }

    /// Asks a new coordinator whether its predecessor has admitted the connection. If not, the client gets another.
    fn find_admission(&mut self, id: ConnectionId, client: ClientId) {
        self.call(
            id,
            Request::Export(client),
            move |world, reply| match reply {
                Reply::Session(stored) if stored.header.is_held_by(id) => {
                    world.note("admission found after a failover", true);
                    world.establish(id.number, *stored);
                }
                _ => world.remove(id.number),
            },
        );
    }

    fn establish(&mut self, number: u64, stored: StoredSession) {
        let now = self.instant();
        let is_resumed = stored.header.is_resumed;
        let it = self.connections.get_mut(&number).unwrap();
        let mut session = Session::new(
            now,
            stored,
            SessionLocation::Cluster,
            self.clients[it.client].options,
        );
        it.online_since = session.cursor(&topic()).map(|_| Arc::new(self.log.end()));
        if it.state == State::Closing {
            session.handle(now, Input::Closing);
        }
        let mut it = self.connections.remove(&number).unwrap();
        for subscription in Vec::from_iter(session.subscriptions().cloned()) {
            self.perform(&mut it, &mut session, Output::Attach(subscription));
        }
        self.acknowledge_connect(it.client, number, is_resumed);
        it.session = Some(session);
        self.connections.insert(number, it);
        self.drive(number);
    }

    /// Abandons the jobs in flight, and stores the session.
    fn leave(&mut self, number: u64) {
        let now = self.instant();
        let Some(it) = self
            .connections
            .get_mut(&number)
            .filter(|it| it.state != State::Leaving)
        else {
            return;
        };
        it.state = State::Leaving;
        let session = it.session.as_mut().unwrap();
        let cursor = it
            .subscriber
            .and_then(|id| self.nodes[it.node].fanout.cursor(id));
        session.handle(now, Input::Advanced(topic(), cursor));
        let request = Request::Disconnect {
            client: self.clients[it.client].id.clone(),
            connection: it.id,
            update: session.last_update(),
            disconnection: Disconnection {
                discards_will: it.discards_will,
                expiry: None,
            },
        };
        let id = it.id;
        let client = it.client;
        self.hang_up(client, number);
        self.call(id, request, move |world, _| world.remove(number));
    }

    fn perform(&mut self, it: &mut Connection, session: &mut Session, output: Output) {
        let id = it.id;
        let node = it.node;
        let now = self.instant();
        let client = self.clients[it.client].id.clone();
        match output {
            Output::FindEnds(names) => {
                let end = Arc::new(self.log.end());
                self.answer(id, Input::EndsFound(vec![end; names.len()]));
            }
            Output::Locate(filters) => {
                let starts = vec![(topic(), Arc::new(self.log.end()))];
                self.answer(id, Input::Located(vec![Ok(starts); filters.len()]));
            }
            Output::Store(round) => {
                let delay_max = if self.fault(3) { 800 } else { 20 };
                self.within(delay_max, move |world| world.store_round(id, node, &round));
            }
            Output::Reread(open) => self.on_node(node, 20, move |world| {
                let meter = &world.nodes[node].meter;
                let some = open[..=world.rng.index(open.len())].iter();
                let entries = some.map(|(packet, at)| {
                    (
                        *packet,
                        SharedMessage::of(at.link, world.log.get(*at), meter),
                    )
                });
                let input = Input::Reread(entries.collect());
                world.feed(id.number, input);
            }),
            Output::Save(update) => {
                self.risk_crash(node, 4, "crash during a save");
                let request = Request::Save {
                    client,
                    connection: id,
                    update,
                };
                self.call(id, request, move |world, reply| match reply {
                    Reply::Done => world.feed(id.number, Input::Saved),
                    _ => world.leave(id.number),
                });
            }
            Output::Attach(subscription) => {
                let fanout = &mut self.nodes[node].fanout;
                let cursor = session.cursor(&topic()).unwrap().clone();
                let join = || fanout.join(client, cursor, it.online_since.clone());
                let subscriber = *it.subscriber.get_or_insert_with(join);
                fanout.subscribe(subscriber, subscription);
                it.mail.0.store(true, Relaxed);
            }
            Output::Detach(subscription) => {
                let fanout = &mut self.nodes[node].fanout;
                let subscriber = it.subscriber.unwrap();
                let (_, has_others) = fanout.unsubscribe(subscriber, &subscription.filter);
                if !has_others {
                    fanout.leave(subscriber);
                    it.subscriber = None;
                    session.handle(now, Input::Advanced(topic(), None));
                }
            }
            other => panic!("no client asks for {other:?}"),
        }
    }

    fn answer(&mut self, id: ConnectionId, input: Input) {
        self.within(20, move |world| world.feed(id.number, input));
    }

    /// Appends a round, or some of it if its outcome is unknown. An append may outlive its node.
    fn store_round(&mut self, id: ConnectionId, node: usize, round: &[Publication]) {
        if self.fault(2) || !self.is_running(id.owner) {
            let count = self.rng.index(round.len() + 1);
            round[..count].iter().for_each(|it| self.store(id, it));
            return self.leave(id.number);
        }
        round.iter().for_each(|it| self.store(id, it));
        self.risk_crash(node, 10, "crash after a store");
        self.answer(id, Input::Stored(vec![Ok(()); round.len()]));
    }

    /// Passes waiting messages to the session. Returns true if there were any.
    fn take_messages(&mut self, it: &Connection, session: &mut Session) -> bool {
        let is_wanted = |_: &SubscriberId| session.wanted() > 0 && it.mail.0.swap(false, Relaxed);
        let Some(id) = it.subscriber.filter(is_wanted) else {
            return false;
        };
        let now = self.instant();
        let waker = Waker::from(Arc::clone(&it.mail));
        let fanout = &mut self.nodes[it.node].fanout;
        let (deliveries, needs_catch_up) = fanout.take(id, session.wanted(), &waker);
        it.mail.0.fetch_or(fanout.has_deliveries(id), Relaxed);
        let has_taken = !deliveries.is_empty();
        if has_taken {
            session.handle(now, Input::Deliver(deliveries));
            session.handle(now, Input::Advanced(topic(), fanout.cursor(id)));
        }
        if needs_catch_up {
            self.request_catch_up(it.node);
        }
        has_taken
    }
}
