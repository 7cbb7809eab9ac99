//! A new subscription gets no live message that is older than the retained value which it was sent, and no value twice.

use std::sync::Arc;
use std::time::Duration;

use model::{Delivered, Instant, Offset, PartitionIndex};
use mqtt::session::{
    InboundPacket, Input, Options, OutboundPacket, Output, RetainHandling, Session,
    SessionLocation, SubscriptionRequest,
};
use mqtt::{
    Delivery, DeliveryOptions, Filter, MemoryMeter, Message, PacketId, RetainedReplay,
    RetainedVersion, SharedMessage, StoredSession, Subscription, SubscriptionOptions,
};

use crate::fixtures::{Host, connect, connection, message, time, topic};
use crate::log::{cursor, link_id};

/// The partition, offset and second of a value in the companion. Deliveries are known by their offsets.
type Value = (u32, u64, i64);

struct Client {
    session: Session,
    meter: MemoryMeter,
    now: Instant,
    received: Vec<u64>,
}

impl Client {
    fn new() -> Self {
        Self::resuming(|_| {})
    }

    /// Resumes a subscription to "a" that began at the offset `start`. Its replay waits for the backlog.
    fn interrupted(start: usize) -> Self {
        let mut client = Self::resuming(|stored| {
            let filter: Filter = "a".parse().unwrap();
            let subscription = Subscription {
                filter: filter.clone(),
                options: SubscriptionOptions::default(),
                starts: vec![(topic(), Arc::new(cursor(0, [start])))],
            };
            (stored.subscriptions).insert(filter.clone(), Arc::new(subscription));
            stored.progress.replays.push(RetainedReplay {
                filter,
                topic: topic(),
                after: None,
            });
        });
        client.feed(Input::Behind(true));
        client
    }

    fn resuming(edit: impl FnOnce(&mut StoredSession)) -> Self {
        let mut host = Host::new(1);
        host.connect(connect(connection(1, 1), 0, None));
        let options = Options {
            window: 16,
            receive_max: None,
            client_bytes: 0,
        };
        let mut stored = host.session().unwrap().clone();
        edit(&mut stored);
        Self {
            session: Session::new(Instant::ZERO, stored, SessionLocation::Cluster, options),
            meter: MemoryMeter::new(1 << 20),
            now: Instant::ZERO,
            received: Vec::new(),
        }
    }

    /// Subscribes a second after the previous packet, and answers each replay with `retained`.
    fn subscribe(&mut self, filters: &[&str], retained: Option<Value>) {
        let request = |filter: &&str| SubscriptionRequest {
            filter: filter.parse().unwrap(),
            options: SubscriptionOptions::default(),
            retained: RetainHandling::Always,
        };
        let packet = InboundPacket::Subscribe(PacketId::MIN, filters.iter().map(request).collect());
        self.now = self.now.after(Duration::from_secs(1));
        self.feed(Input::Packet(packet));
        self.serve(retained);
    }

    fn serve(&mut self, retained: Option<Value>) {
        while let Some(output) = self.session.poll() {
            let starts = vec![(topic(), Arc::new(cursor(0, [0])))];
            self.feed(match output {
                Output::Locate(filters) => Input::Located(vec![Ok(starts); filters.len()]),
                Output::ReadRetained(replay, _) => Input::Retained {
                    replay,
                    entries: Vec::from_iter(retained.map(|it| self.entry(it))),
                    after: None,
                },
                Output::Save(_) => Input::Saved,
                _ => continue,
            });
        }
    }

    fn deliver(&mut self, values: &[Value]) {
        let deliveries = values.iter().map(|it| Delivery {
            entry: self.entry(*it),
            grant: DeliveryOptions::default(),
        });
        self.feed(Input::Deliver(deliveries.collect()));
    }

    fn feed(&mut self, input: Input) {
        self.session.handle(self.now, input);
        while let Some(packet) = self.session.poll_packet() {
            if let OutboundPacket::Publish(it) = packet {
                self.received.push(it.delivery.entry.position.offset.get());
            }
        }
    }

    fn entry(&self, value: Value) -> Arc<SharedMessage> {
        let (partition, offset, second) = value;
        let copy = RetainedVersion {
            partition: PartitionIndex(partition),
            offset: Offset::new(offset).unwrap(),
            timestamp: time(second),
        };
        let message = Message {
            retain: true,
            ..message("a")
        };
        let mut record = message.to_record("valve".into(), copy.timestamp);
        record.timestamp = Some(copy.timestamp);
        record.headers.push(copy.to_header());
        let delivered = Delivered {
            partition: copy.partition,
            offset: copy.offset,
            record,
        };
        SharedMessage::of(link_id(0), &delivered, &self.meter).unwrap()
    }
}

#[test]
fn only_the_predecessors_of_a_replayed_value_are_left_out() {
    let round = [(0, 3, 9), (0, 4, 9), (0, 5, 9), (0, 6, 9)];
    // The earlier filters, the new ones, the live messages after the value (0, 5, 9), and all deliveries.
    let rows: [(&[_], &[_], &[_], &[_]); 7] = [
        (&[], &["a"], &round, &[5, 5, 6]),
        (&["b"], &["a"], &round, &[5, 5, 6]),
        (&[], &["a", "#"], &round, &[5, 5, 5, 6]),
        (&["#"], &["a"], &round, &[5, 3, 4, 5, 6]),
        (&["a"], &["a"], &round, &[5, 3, 4, 5, 6]),
        // Other origin logs.
        (&[], &["a"], &[(1, 7, 8), (1, 1, 10)], &[5, 1]),
        // The companion was recreated.
        (&[], &["a"], &[(0, 0, 10)], &[5, 0]),
    ];
    for (earlier, new, live, expected) in rows {
        let mut client = Client::new();
        for filter in earlier {
            client.subscribe(&[*filter], None);
        }
        client.subscribe(new, Some((0, 5, 9)));
        client.deliver(live);
        assert_eq!(client.received, expected, "{earlier:?} {new:?} {live:?}");
    }
}

#[test]
fn a_value_from_before_the_subscription_stands_for_its_message() {
    let value = (0, 5, 0);
    // The earlier filters, the live messages, and all deliveries.
    let rows: [(&[_], &[_], &[_]); 3] = [
        (&[], &[(0, 4, 0), value, (0, 6, 0)], &[5, 6]),
        (&["#"], &[value], &[5, 5]),
        // The companion was recreated.
        (&[], &[(0, 5, 1)], &[5, 5]),
    ];
    for (earlier, live, expected) in rows {
        let mut client = Client::new();
        for filter in earlier {
            client.subscribe(&[*filter], None);
        }
        client.subscribe(&["a"], Some(value));
        client.deliver(live);
        assert_eq!(client.received, expected, "{earlier:?} {live:?}");
    }
}

#[test]
fn an_interrupted_replay_leaves_out_the_values_of_the_backlog() {
    let value = (0, 5, 9);
    // The start of the subscription, the backlog, whether the client subscribes again, and all deliveries.
    let rows: [(_, &[_], _, &[_]); 5] = [
        (0, &[(0, 4, 9), value], false, &[4, 5]),
        (0, &[(0, 4, 9)], false, &[4, 5]),
        (0, &[value], true, &[5, 5]),
        // Only an older subscription has got the message.
        (6, &[value], false, &[5, 5]),
        // A message of another origin log has lost against the value.
        (0, &[value, (1, 7, 8)], false, &[5, 7, 5]),
    ];
    for (start, backlog, subscribes, expected) in rows {
        let mut client = Client::interrupted(start);
        client.deliver(backlog);
        if subscribes {
            client.subscribe(&["a"], None);
        }
        client.feed(Input::Behind(false));
        client.serve(Some(value));
        assert_eq!(client.received, expected, "{start} {backlog:?}");
    }
}

#[test]
fn replayed_values_are_counted_until_they_expire() {
    let mut client = Client::new();
    client.subscribe(&["a"], Some((0, 5, 9)));
    assert!(client.meter.used() > 0);
    client.now = client.now.after(Duration::from_secs(30));
    client.feed(Input::Tick);
    assert_eq!(client.meter.used(), 0);

    client.subscribe(&["+"], Some((0, 5, 9)));
    assert!(client.meter.used() > 0);
    drop(client.session);
    assert_eq!(client.meter.used(), 0);
}
