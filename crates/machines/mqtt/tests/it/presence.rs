//! The events and facts that follow from a coordinator's records.

use model::NodeId;
use mqtt::ConnectionId;
use mqtt::coordinator::{
    CallId, ConnectRequest, Coordinator, Disconnection, Input, Output, Request, SessionTable,
    StateRecord, WriteId,
};
use mqtt::presence::{
    Annotation, ConnectionInfo, Disconnect, Endpoint, Event, EventQueue, PresenceTable, Protocol,
    Reason, WriteCause,
};

use crate::fixtures::{CLIENT, connect, owner, time};

struct Observer {
    machine: Coordinator,
    presence: PresenceTable,
    log: Vec<(StateRecord, ConnectionInfo)>,
    events: Vec<Event>,
}

impl Observer {
    fn new() -> Self {
        Self {
            machine: Coordinator::new(SessionTable::default(), owner(0), time(0)),
            presence: PresenceTable::default(),
            log: Vec::new(),
            events: Vec::new(),
        }
    }

    fn feed(&mut self, input: Input, cause: &WriteCause) {
        self.machine.handle(time(5), input);
        while let Some(output) = self.machine.poll() {
            let Output::Persist(_, records) = output else {
                continue;
            };
            for record in records {
                let change = self.presence.apply(&record, cause, time(5));
                self.events
                    .extend(change.ended.into_iter().chain(change.began));
                self.log.push((record, change.info));
            }
        }
    }

    fn call(&mut self, request: Request, info: ConnectionInfo) {
        let cause = WriteCause::request(&request, info);
        self.feed(Input::Request(CallId(0), request), &cause);
    }

    /// Connects through `node`, and takes the session from a connection to the node before it.
    fn connect(&mut self, node: u16, expiry: u32) {
        let request = ConnectRequest {
            evicted: Some(connection(node - 1)),
            ..connect(connection(node), expiry, None)
        };
        self.call(Request::Connect(Box::new(request)), info(node, None));
    }
}

fn connection(node: u16) -> ConnectionId {
    ConnectionId {
        owner: owner(node),
        number: u64::from(node) << 8,
    }
}

fn info(keep_alive_seconds: u16, reason: Option<Reason>) -> ConnectionInfo {
    let at = time(5);
    ConnectionInfo {
        endpoint: Some(Endpoint {
            address: "10.0.0.7:50312".parse().ok(),
            protocol: Protocol::V311,
            keep_alive_seconds,
            is_local: false,
        }),
        last_disconnect: reason.map(|reason| Disconnect { at, reason }),
    }
}

fn event(client: &str, seconds: i64) -> Event {
    Event {
        client: client.into(),
        user: None,
        node: NodeId(1),
        connected_at: time(0),
        endpoint: None,
        time: time(seconds),
        reason: None,
        is_repeated: false,
    }
}

#[test]
fn each_connection_ends_before_the_next_begins() {
    for expiry in [0, 3600] {
        let mut observer = Observer::new();
        observer.connect(1, expiry);
        observer.connect(2, expiry);
        // The first disconnect comes too late.
        for node in [1, 2] {
            let request = Request::Disconnect {
                client: CLIENT.into(),
                connection: connection(node),
                update: None,
                disconnection: Disconnection::default(),
            };
            observer.call(request, info(node, Some(Reason::KeepAliveTimeout)));
        }
        observer.connect(3, expiry);
        for _ in 0..20 {
            let down = vec![NodeId(3)];
            observer.feed(Input::Round { down }, &WriteCause::timer());
        }
        let summary = |it: &Event| (it.endpoint.unwrap().keep_alive_seconds, it.reason);
        let expected = [
            (1, None),
            (1, Some(Reason::TakenOver)),
            (2, None),
            (2, Some(Reason::KeepAliveTimeout)),
            (3, None),
            (3, Some(Reason::NodeLost)),
        ];
        assert_eq!(
            Vec::from_iter(observer.events.iter().map(summary)),
            expected
        );
        assert_eq!(observer.presence.offline(), usize::from(expiry > 0));

        let mut replayed = PresenceTable::default();
        let events = observer.log.iter().flat_map(|(record, info)| {
            let change = replayed.apply(record, &WriteCause::stored(*info), time(0));
            change.ended.into_iter().chain(change.began)
        });
        assert_eq!(Vec::from_iter(events), observer.events);
        let last = replayed.info_of(CLIENT, connection(3)).last_disconnect;
        let expected = (expiry > 0).then_some(Reason::NodeLost);
        assert_eq!(last.map(|it| it.reason), expected);
    }
}

#[test]
fn a_full_queue_keeps_the_latest_event_of_each_client() {
    let mut queue = EventQueue::new(8 * event("a", 0).size());
    queue.push(WriteId(1), event("a", 0));
    let dropped: usize = (1..=8).map(|n| queue.push(WriteId(2), event("b", n))).sum();
    assert_eq!((dropped, queue.next_batch()), (7, vec![]));
    queue.set_persisted(WriteId(2));
    assert_eq!(queue.next_batch(), [event("a", 0), event("b", 8)]);
    assert_eq!(queue.unpublished(), 2);
    for n in 0..100 {
        queue.push(WriteId(3), event(&n.to_string(), 0));
        assert!(queue.bytes() <= 8 * event("a", 0).size());
    }
}

#[test]
fn any_client_id_gives_a_valid_key_and_stays_text() {
    let record = event("a/+#%\"\\\n", 0).to_record();
    let value = record.value.unwrap();
    assert_eq!(
        record.key.unwrap(),
        r#"$SYS/events/connection/a%2F%2B%23%25"\%0A"#
    );
    let value = str::from_utf8(&value).unwrap();
    assert!(
        value.contains(r#""client_id":"a/+#%\"\\\u000a","#),
        "{value}"
    );
    let keys = ["a", "b"].map(|end| event(&("/".repeat(65_000) + end), 0).to_record().key);
    assert_ne!(keys[0], keys[1]);
    assert!(wire::mqtt::name_of(keys[0].as_ref().unwrap()).is_some());
}

#[test]
fn released_annotations_are_read_as_before() {
    test_support::check_golden("presence", |kind, bytes| match kind {
        "annotation" => Annotation::decode(&bytes)
            .map(|it| (it.encode(), format!("{it:?}")))
            .unwrap(),
        _ => ConnectionInfo::decode(&bytes)
            .map(|it| (it.encode(), format!("{it:?}")))
            .unwrap(),
    });
}

#[test]
fn every_reason_survives_its_encoding() {
    for (index, reason) in Reason::ALL.into_iter().enumerate() {
        assert_eq!(reason as usize, index);
        let info = info(60, Some(reason));
        assert_eq!(ConnectionInfo::decode(&info.encode()), Ok(info));
    }
}
