//! Handovers and pacing, with simulated time.

use std::time::Duration;

use groups::{Delivery, DeliveryRequest, DeliveryTracker, GroupLookup, InstanceId};
use model::limits::{HANDOVER_TIMEOUT, LATE_COMMIT_MAX};
use model::{Instant, Offset, PartitionId, PartitionIndex, TopicId};
use sorted::SortedMap;
use wire::cursor::Cursor;

const SESSION: Duration = Duration::from_secs(10);
const SECOND: Duration = Duration::from_secs(1);
const TOPIC: TopicId = TopicId::from_bytes([1; 16]);
const PARTITION: PartitionId = PartitionId {
    topic: TOPIC,
    index: PartitionIndex(0),
};

/// A group that reads one endless partition.
#[derive(Default)]
struct World {
    deliveries: DeliveryTracker,
    now: Instant,
    state: State,
}

#[derive(Default)]
struct State {
    expired: Vec<InstanceId>,
    commit: u64,
}

impl GroupLookup for State {
    fn is_member(&self, consumer: &InstanceId) -> bool {
        !self.expired.contains(consumer)
    }

    fn commit(&self, _: PartitionId) -> Option<Offset> {
        Offset::new(self.commit)
    }
}

fn offset(value: u64) -> Offset {
    Offset::new(value).unwrap()
}

fn cursor(next: u64) -> Cursor {
    Cursor::new(TOPIC, [(PARTITION.index, offset(next))])
}

impl World {
    /// Returns the number of records that a poll gets, and its session timeout.
    fn poll(
        &mut self,
        name: &str,
        assigned: &[PartitionId],
        after: Option<u64>,
    ) -> (usize, Duration) {
        let consumer = name.parse().unwrap();
        let ahead = after.map(cursor);
        let session = self.deliveries.begin_poll(self.now, &consumer, SESSION);
        self.deliveries.give_up(&consumer, TOPIC, ahead.as_ref());
        let claim = DeliveryRequest {
            consumer: &consumer,
            topic: TOPIC,
            assigned,
            after: ahead.as_ref(),
            max_records: 500,
            max_uncommitted: None,
            requested_session: SESSION,
            session,
        };
        let grant = self.deliveries.claim(self.now, &claim, &self.state);
        if grant.partitions.is_empty() {
            return (0, session);
        }
        let start = after.unwrap_or(self.state.commit);
        let end = start + grant.max_records as u64;
        let delivery = Delivery {
            records: grant.max_records,
            offsets: SortedMap::from([(PARTITION.index, offset(start)..offset(end))]),
            cursor: &cursor(end),
        };
        assert!(self.deliveries.deliver(self.now, &claim, &grant, delivery));
        (grant.max_records, session)
    }

    fn read(&mut self, name: &str) -> usize {
        self.poll(name, &[PARTITION], None).0
    }

    fn commit(&mut self, name: &str, next: u64) {
        self.state.commit = next;
        let positions = [(PARTITION, offset(next))];
        self.deliveries
            .committed(self.now, &name.parse().unwrap(), &positions);
    }

    fn pass(&mut self, time: Duration) {
        self.now = self.now.after(time);
    }
}

#[test]
fn the_batch_size_adapts_to_a_slow_member_after_one_timeout() {
    // Each row has milliseconds per batch and per record, whether the member is alone, and the expected final batch
    // size.
    let cases = [
        (0, 1, false, 500..=500),
        (0, 30, false, 100..=120),
        (0, 30, true, 500..=500),
        (0, 1000, false, 2..=4),
        (0, 3000, false, 1..=2),
        (12_000, 0, false, 500..=500),
        (12_000, 30, false, 400..=500),
    ];
    for (per_batch, per_record, is_alone, expected) in cases {
        let mut world = World::default();
        let mut records = 0;
        for round in 0..20 {
            if !is_alone {
                world.poll("other", &[], None);
            }
            let session;
            (records, session) = world.poll("slow", &[PARTITION], None);
            let took = Duration::from_millis(per_batch + per_record * records as u64);
            assert!(
                round == 0 || took < session,
                "{per_batch} {per_record}: {took:?} in {session:?}"
            );
            world.pass(took);
            world.commit("slow", world.state.commit + records as u64);
        }
        assert!(
            expected.contains(&records),
            "{per_batch} {per_record}: {records}"
        );
    }
}

#[test]
fn batches_shrink_while_members_with_new_names_time_out() {
    let mut world = World::default();
    let sizes = ["a", "b", "c", "d", "e"].map(|name| {
        let records = world.read(name);
        world.pass(SESSION);
        world.state.expired.push(name.parse().unwrap());
        records
    });
    assert_eq!(sizes, [500, 16, 4, 1, 1]);
    // A fast member is back at full batches after a few polls.
    assert_eq!(["f"; 4].map(|name| world.read(name)), [1, 8, 64, 500]);
}

#[test]
fn an_extended_session_timeout_shrinks_again_for_a_fast_member() {
    let mut world = World::default();
    world.read("a");
    world.pass(15 * SECOND);
    let sessions = Vec::from_iter((0..400).map(|_| {
        let (_, session) = world.poll("a", &[PARTITION], None);
        world.pass(SECOND);
        session
    }));
    assert_eq!((sessions[0], sessions[399]), (31 * SECOND, SESSION));
}

#[test]
fn a_handover_waits_while_the_previous_owner_commits() {
    for (commits, timeout) in [(0, SESSION), (3, HANDOVER_TIMEOUT)] {
        let mut world = World::default();
        world.read("a");
        world.poll("a", &[], Some(500));
        assert_eq!(world.read("b"), 0);
        for next in 1..=commits {
            world.commit("a", next);
            world.pass(timeout / 2);
            assert_eq!(world.read("b"), 0);
        }
        world.pass(timeout);
        assert_eq!(world.read("b"), 500);
        assert!(world.deliveries.is_displaced(&"a".parse().unwrap()));
    }
}

#[test]
fn a_displaced_member_cannot_rewind_the_group_while_it_keeps_its_positions() {
    let mut world = World::default();
    let name: InstanceId = "a".parse().unwrap();
    world.read("a");
    world.state.expired.push(name.clone());
    world.read("b");
    world.commit("b", 500);

    world.state.expired.clear();
    world.poll("a", &[PARTITION], Some(1));
    assert!(world.deliveries.is_overtaken(&name));

    // A poll without `after` starts at the group's commits.
    world.read("a");
    assert!(!world.deliveries.is_overtaken(&name));
}

#[test]
fn empty_commits_delay_a_handover_indefinitely() {
    let mut world = World::default();
    world.read("a");
    for _ in 0..10 {
        let name = "a".parse().unwrap();
        world.deliveries.committed(world.now, &name, &[]);
        world.pass(HANDOVER_TIMEOUT / 2);
        assert_eq!(world.read("b"), 0);
    }
}

#[test]
fn a_handover_completes_when_the_previous_owner_commits_polls_or_leaves() {
    let endings: [fn(&mut World); 5] = [
        |world| world.commit("a", 500),
        |world| assert_eq!(world.poll("a", &[], None).0, 0),
        |world| assert_eq!(world.poll("a", &[], Some(0)).0, 0),
        |world| world.deliveries.leave(&"a".parse().unwrap()),
        |world| world.state.expired.push("a".parse().unwrap()),
    ];
    for end in endings {
        let mut world = World::default();
        world.read("a");
        assert_eq!(world.read("b"), 0);
        end(&mut world);
        assert!(world.read("b") > 0);
    }
}

#[test]
fn a_new_coordinator_learns_of_uncommitted_batches_from_polls() {
    let mut world = World::default();
    world.poll("a", &[], Some(30));
    assert_eq!(world.read("b"), 0);
    world.commit("a", 30);
    assert!(world.deliveries.take_released());
    assert_eq!(world.read("b"), 500);
}

#[test]
fn only_consumers_with_a_batch_are_remembered_for_long() {
    let mut world = World::default();
    world.read("busy");
    world.poll("idle", &[], None);
    world.pass(LATE_COMMIT_MAX / 2);
    assert!(world.deliveries.prune(world.now, |_| false));
    let is_known = |name: &str| world.deliveries.is_known(&name.parse().unwrap());
    assert_eq!(["busy", "idle"].map(is_known), [true, false]);
    world.pass(LATE_COMMIT_MAX / 2);
    assert!(!world.deliveries.prune(world.now, |_| false));
}

#[test]
fn only_a_commit_ends_a_stall() {
    let stalls = |world: &World| {
        let stalls = world.deliveries.stalls(world.now, SECOND).into_iter();
        Vec::from_iter(stalls.map(|it| (it.offset.get(), it.age.as_secs())))
    };
    let mut world = World::default();
    world.read("a");
    assert_eq!(stalls(&world), []);
    world.pass(2 * SECOND);
    world.read("a");
    world.pass(SECOND);
    assert_eq!(stalls(&world), [(0, 3)], "a redelivery keeps the age");
    world.commit("a", 10);
    world.pass(SECOND);
    assert_eq!(stalls(&world), [(10, 1)]);
    world.commit("a", 500);
    world.pass(SECOND);
    assert_eq!(stalls(&world), []);
}
