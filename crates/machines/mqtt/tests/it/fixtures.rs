//! Small values, and a coordinator whose writes are persisted at once.

use std::sync::Arc;

use model::{NodeId, Timestamp, TopicId, TopicName};
use mqtt::coordinator::{
    CallId, ConnectRequest, Coordinator, Disconnection, Input, LogKind, Output, Reply, Request,
    SessionTable,
};
use mqtt::{
    ConnectionId, LinkOrder, Message, NodeRun, Qos, SessionExpiry, SessionUpdate, StoredSession,
    Subscription, SubscriptionOptions, Will,
};
use wire::Cursor;

use crate::log::link_id;

pub(crate) const CLIENT: &str = "pump";
pub(crate) const TOMBSTONE_BYTES_MAX: usize = 4096;

pub(crate) struct Host {
    pub(crate) machine: Coordinator,
    kind: LogKind,
    pub(crate) seconds: i64,
    /// The connections whose wills were handed out.
    pub(crate) wills: Vec<ConnectionId>,
}

/// Orders the links of [`crate::log::link_id`] by their numbers.
#[derive(Debug)]
pub(crate) struct NumberedLinks;

impl LinkOrder for NumberedLinks {
    fn generation_of(&self, link: TopicId) -> usize {
        (0..).find(|it| link_id(*it) == link).unwrap()
    }
}

impl Host {
    pub(crate) fn new(node: u16) -> Self {
        Self::with_log(node, LogKind::Cluster)
    }

    pub(crate) fn with_log(node: u16, kind: LogKind) -> Self {
        let table = empty_table(kind);
        Self {
            machine: Coordinator::new(table, owner(node), time(0)),
            kind,
            seconds: 0,
            wills: Vec::new(),
        }
    }

    pub(crate) fn restart(&mut self, own: NodeRun) {
        let mut table = empty_table(self.kind);
        self.machine
            .table()
            .live_records()
            .for_each(|it| table.apply(it));
        self.machine = Coordinator::new(table, own, time(self.seconds));
        self.feed(Input::Tick);
    }

    pub(crate) fn feed(&mut self, input: Input) -> Option<Reply> {
        let now = time(self.seconds);
        let mut reply = None;
        self.machine.handle(now, input);
        while let Some(output) = self.machine.poll() {
            match output {
                Output::Persist(write, _) => self.machine.handle(now, Input::Persisted(write)),
                Output::Reply(_, it) => reply = Some(it),
                Output::PublishWill(due) => self.wills.push(due.connection),
                _ => {}
            }
        }
        reply
    }

    pub(crate) fn call(&mut self, request: Request) -> Reply {
        self.feed(Input::Request(CallId(0), request)).unwrap()
    }

    pub(crate) fn connect(&mut self, connect: ConnectRequest) -> Reply {
        self.call(Request::Connect(Box::new(connect)))
    }

    pub(crate) fn disconnect(
        &mut self,
        connection: ConnectionId,
        update: Option<SessionUpdate>,
        discards_will: bool,
    ) {
        let disconnection = Disconnection {
            discards_will,
            expiry: None,
        };
        let request = Request::Disconnect {
            client: CLIENT.into(),
            connection,
            update,
            disconnection,
        };
        assert_eq!(self.call(request), Reply::Done);
    }

    pub(crate) fn confirm_will(&mut self, connection: ConnectionId) {
        self.feed(Input::WillPublished(CLIENT.into(), connection));
    }

    pub(crate) fn advance_to(&mut self, seconds: i64) {
        self.seconds = seconds;
        self.feed(Input::Tick);
    }

    pub(crate) fn session(&self) -> Option<&StoredSession> {
        self.machine.table().get(CLIENT)
    }
}

fn empty_table(kind: LogKind) -> SessionTable {
    SessionTable::new(kind, TOMBSTONE_BYTES_MAX).with_links(Arc::new(NumberedLinks))
}

/// Returns a request that resumes the session of [`CLIENT`].
pub(crate) fn connect(
    connection: ConnectionId,
    expiry: u32,
    will_delay: Option<u32>,
) -> ConnectRequest {
    let will = |delay_seconds| {
        Arc::new(Will {
            message: message("gone"),
            delay_seconds,
        })
    };
    ConnectRequest {
        client: CLIENT.into(),
        user: None,
        connection,
        is_clean: false,
        expiry: SessionExpiry(expiry),
        will: will_delay.map(will),
        evicted: None,
    }
}

pub(crate) fn owner(node: u16) -> NodeRun {
    NodeRun {
        node: NodeId(node),
        boot: u64::from(node) * 1000,
    }
}

pub(crate) fn connection(node: u16, number: u64) -> ConnectionId {
    ConnectionId {
        owner: owner(node),
        number,
    }
}

pub(crate) fn time(seconds: i64) -> Timestamp {
    Timestamp::from_millis(seconds * 1000).unwrap()
}

pub(crate) fn topic() -> TopicName {
    "mqtt".parse().unwrap()
}

pub(crate) fn message(name: &str) -> Message {
    Message {
        name: name.into(),
        payload: "1".into(),
        qos: Qos::AtLeastOnce,
        ..Message::default()
    }
}

pub(crate) fn subscription(filter: &str, start: Cursor) -> Arc<Subscription> {
    Arc::new(Subscription {
        filter: filter.parse().unwrap(),
        options: SubscriptionOptions {
            qos: Qos::AtLeastOnce,
            ..SubscriptionOptions::default()
        },
        starts: vec![(topic(), Arc::new(start))],
    })
}
