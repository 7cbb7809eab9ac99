//! Subscribers end with the retained value, in whatever order the origin logs arrive.

use std::task::Waker;

use model::{Rng, Timestamp};
use mqtt::fanout::{Fanout, ReadChunk, SubscriberId};
use mqtt::{MemoryMeter, Message, RetainedIndex, RetainedSource, SharedMessage};
use sorted::SortedMap;

use crate::fixtures::{message, subscription, time, topic};
use crate::log::{Log, link_id};

const ORIGINS: usize = 3;

/// One node with one subscriber. Its log serves as the topic and as the companion.
struct Node {
    log: Log,
    index: RetainedIndex,
    meter: MemoryMeter,
    fanout: Fanout,
    subscriber: SubscriberId,
    received: Vec<Message>,
    /// Set once the topic has left gossip mode.
    late_before: Option<Timestamp>,
}

impl Node {
    fn new() -> Self {
        let log = Log::new(ORIGINS);
        let meter = MemoryMeter::new(1 << 20);
        let mut fanout = Fanout::new(topic(), None, meter.clone());
        fanout.start(log.end());
        let subscriber = fanout.join("reader".into(), log.end(), None);
        fanout.subscribe(subscriber, subscription("#", log.end()));
        fanout.take(subscriber, 1, Waker::noop());
        Self {
            log,
            index: RetainedIndex::default(),
            meter,
            fanout,
            subscriber,
            received: Vec::new(),
            late_before: None,
        }
    }

    /// Delivers a retained message whose payload is its timestamp. `has_copy` is false while the companion lacks it.
    fn arrive(&mut self, name: &str, origin: usize, second: i64, has_copy: bool) {
        let message = Message {
            payload: second.to_string().into(),
            retain: true,
            ..message(name)
        };
        let mut record = message.to_record("pump".into(), time(second));
        record.timestamp = Some(time(second));
        let from = self.log.end();
        let position = self.log.append(origin, record);
        let source = RetainedSource {
            link: link_id(0),
            generation_of: &|_| 0,
            may_reorder: true,
        };
        if has_copy {
            let record = self.log.get(position);
            (self.index).apply(source, record, Default::default(), usize::MAX);
        }
        let read = self.log.read(&from, 1, &mut Rng::new(1));
        self.fanout.on_live(ReadChunk {
            has_several_origins: self.late_before.is_none(),
            late_before: self.late_before,
            ..self.log.chunk(&read)
        });
        self.take();
    }

    fn audit(&mut self) {
        for conflict in self.fanout.audit(&self.index, time(1000)) {
            let winner = SharedMessage::of(link_id(0), self.log.get(conflict.winner), &self.meter);
            self.fanout.correct(conflict.subscriber, &winner.unwrap());
        }
        self.take();
    }

    fn take(&mut self) {
        let (taken, _) = self.fanout.take(self.subscriber, usize::MAX, Waker::noop());
        let messages = taken.iter().map(|it| it.entry.message.clone());
        self.received.extend(messages);
    }

    /// Audits until nothing is left, and returns the names and payloads of all deliveries.
    fn finish(mut self) -> Vec<(String, i64)> {
        (0..4).for_each(|_| self.audit());
        assert!(!self.fanout.needs_audit());
        assert_eq!(self.meter.used(), 0);
        assert_eq!(self.fanout.cursor(self.subscriber), Some(self.log.end()));
        let second = |it: &Message| str::from_utf8(&it.payload).unwrap().parse().unwrap();
        let received = self.received.iter();
        received
            .map(|it| (it.name.to_string(), second(it)))
            .collect()
    }
}

#[test]
fn only_a_message_that_has_lost_is_followed_by_the_winner() {
    // The origin, timestamp and copy of each arrival, and the deliveries.
    let rows: [(&[_], &[_]); 4] = [
        (&[(0, 1, true), (1, 2, true)], &[1, 2]),
        (&[(1, 2, true), (0, 1, true)], &[2, 1, 2]),
        (&[(1, 9, true), (0, 1, true), (0, 2, true)], &[9, 1, 2, 9]),
        (&[(0, 1, true), (1, 9, false)], &[1, 9]),
    ];
    for (arrivals, expected) in rows {
        let mut node = Node::new();
        for &(origin, second, has_copy) in arrivals {
            node.arrive("a", origin, second, has_copy);
        }
        let seconds = Vec::from_iter(node.finish().into_iter().map(|it| it.1));
        assert_eq!(seconds, expected);
    }
}

#[test]
fn the_last_delivery_of_each_name_is_its_newest_value() {
    for seed in 0..50 {
        let mut rng = Rng::new(seed);
        let mut node = Node::new();
        let mut rounds = [0; ORIGINS];
        let mut newest = SortedMap::new();
        for _ in 0..60 {
            let origin = rng.index(ORIGINS);
            let name = rng.index(5).to_string();
            rounds[origin] += 1 + rng.index(4);
            let second = (rounds[origin] * ORIGINS + origin) as i64;
            node.arrive(&name, origin, second, true);
            let known = newest.entry(name).or_default();
            *known = second.max(*known);
            if rng.chance(30) {
                node.audit();
            }
        }
        let mut last = SortedMap::new();
        last.extend(node.finish());
        assert_eq!(last, newest, "seed {seed}");
    }
}

#[test]
fn a_republished_message_that_has_lost_is_followed_by_the_winner() {
    // The second before which messages are late, the second of the last message, and the deliveries.
    let rows: [(_, _, &[_]); 3] = [(50, 1, &[9, 1, 9]), (50, 20, &[9, 20]), (0, 1, &[9, 1])];
    for (late_before, last, expected) in rows {
        let mut node = Node::new();
        node.late_before = Some(time(late_before));
        node.arrive("a", 0, 9, true);
        node.arrive("a", 0, last, false);

        let seconds = Vec::from_iter(node.finish().into_iter().map(|it| it.1));
        assert_eq!(seconds, expected);
    }
}
