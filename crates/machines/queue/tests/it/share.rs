//! Takes that select partitions, and the other parts of a queue that share groups use.

use std::sync::Arc;
use std::time::Duration;

use model::{Incarnation, NodeId, Offset, PartitionId, PartitionIndex, TopicId};
use proptest::collection::{btree_set, vec};
use proptest::prelude::*;
use queue::{
    CallId, Error, GrantedLease, Input, Message, MessageNumber, MessageState, PartitionSelection,
    QueueReply, Request, SavedQueue, SeekRequest, Settings, ShareGateway, ShareGroupConfig,
    ShareStart, TakeRequest, Verdict,
};
use sorted::{SortedMap, SortedSet};
use wire::Cursor;

use crate::host::{Host, PARTITION, cursor, grants, message, take};

const SUCCESSOR: TopicId = TopicId::from_bytes([9; 16]);

fn partition(index: u32) -> PartitionId {
    PartitionId {
        index: PartitionIndex(index),
        ..PARTITION
    }
}

fn at(partition: PartitionId, offset: u64) -> Message {
    Message {
        partition,
        ..message(offset, None)
    }
}

fn offset(value: u64) -> Offset {
    Offset::new(value).unwrap()
}

fn open(host: &mut Host, messages: impl IntoIterator<Item = Message>) {
    let from = host.queue.cursor().clone();
    let messages = messages.into_iter().collect();
    host.feed(Input::Found {
        to: from.clone(),
        from,
        messages,
    });
    host.settle();
}

fn select(host: &mut Host, partitions: impl IntoIterator<Item = u32>, max: usize) -> CallId {
    let selection = PartitionSelection {
        links: vec![PARTITION.topic],
        partitions: partitions.into_iter().map(PartitionIndex).collect(),
        max_bytes: 450,
        max_with_batch: 0,
    };
    let token = host.submit(Request::Take(TakeRequest {
        selection: Some(Arc::new(selection)),
        ..take(0, max)
    }));
    host.settle();
    token
}

fn leased(host: &mut Host, token: CallId) -> Option<Vec<GrantedLease>> {
    let place = host.replies.iter().position(|it| it.0 == token)?;
    Some(grants(host.replies.remove(place).1.unwrap()))
}

fn positions(grants: Option<Vec<GrantedLease>>) -> Vec<(u32, u64)> {
    let messages = grants.into_iter().flatten().map(|it| it.message);
    messages
        .map(|it| (it.partition.index.0, it.offset.get()))
        .collect()
}

fn sharing() -> ShareGroupConfig {
    ShareGroupConfig {
        owner: Some("mail".into()),
        caps_failed: true,
        max_locks: Some(100),
        start: ShareStart::Ago(Duration::from_secs(60)),
        texts: vec![("share.auto.offset.reset".into(), "by_duration:PT1M".into())],
        ..ShareGroupConfig::default()
    }
}

#[test]
fn a_take_waits_for_its_partitions_and_holds_up_no_later_take() {
    let mut host = Host::new(Settings::default());
    open(
        &mut host,
        (0..6).map(|it| at(partition(it % 2), (it / 2).into())),
    );
    let waiting = select(&mut host, [2], 9);
    let served = select(&mut host, [0, 1], 9);
    // It gets runs of offsets, up to its size.
    assert_eq!(
        positions(leased(&mut host, served)),
        [(0, 0), (0, 1), (0, 2), (1, 0)]
    );
    assert_eq!(leased(&mut host, waiting), None);
    open(&mut host, [at(partition(2), 7)]);
    assert_eq!(positions(leased(&mut host, waiting)), [(2, 7)]);
}

#[test]
fn a_waiting_take_is_starved_only_once_the_queue_stops_reading() {
    let mut host = Host::new(Settings::default());
    select(&mut host, [1, 2], 1);
    open(&mut host, (0..999).map(|it| at(PARTITION, it)));
    assert_eq!(host.queue.starved(), SortedSet::new());
    open(&mut host, [at(PARTITION, 999)]);
    assert_eq!(host.queue.starved(), [1, 2].map(PartitionIndex).into());
}

#[test]
fn a_partition_at_its_limit_of_locks_waits_for_an_answer_and_is_not_read() {
    let mut host = Host::new(Settings::default());
    let limit = |max| {
        Request::Share(ShareGroupConfig {
            max_locks: Some(max),
            ..sharing()
        })
    };
    host.call(limit(2));
    open(&mut host, (0..1_010).map(|it| at(PARTITION, it)));
    open(&mut host, [at(partition(1), 0)]);
    let first = select(&mut host, [0, 1], 9);
    let held = leased(&mut host, first).unwrap();
    assert_eq!(positions(Some(held.clone())), [(0, 0), (0, 1), (1, 0)]);

    assert!(host.restart());
    let second = select(&mut host, [0, 1], 9);
    assert_eq!(leased(&mut host, second), None);
    assert_eq!(host.queue.starved(), [PartitionIndex(1)].into());
    host.answer(&held[1..2], Verdict::Ack);
    assert_eq!(positions(leased(&mut host, second)), [(0, 2)]);
    let third = select(&mut host, [0], 9);
    host.call(limit(4));
    assert_eq!(positions(leased(&mut host, third)), [(0, 3), (0, 4)]);
}

#[test]
fn a_misrouted_copy_goes_to_the_take_of_its_original_partition() {
    let mut host = Host::new(Settings::default());
    open(
        &mut host,
        [at(
            PartitionId {
                topic: SUCCESSOR,
                ..PARTITION
            },
            5,
        )],
    );
    let first = select(&mut host, [0], 1);
    let lease = leased(&mut host, first).unwrap()[0].lease;
    let wrong = select(&mut host, [0], 1);
    let right = select(&mut host, [3], 1);
    host.feed(Input::Misrouted(vec![(lease, partition(3))]));
    host.settle();
    assert_eq!(leased(&mut host, wrong), None);
    assert_eq!(leased(&mut host, right).unwrap()[0].attempt, 1);
}

#[test]
fn failed_messages_cannot_fill_a_queue_that_caps_them() {
    let mut host = Host::new(Settings {
        max_open: 4,
        ..Settings::of_share_group()
    });
    host.call(Request::Share(sharing()));
    for _ in 0..9 {
        host.publish(None);
        let grants = host.take(1);
        host.answer(&grants, Verdict::Reject { reason: None });
    }
    assert!(host.restart());
    let failed = host
        .queue
        .failed(MessageNumber(0))
        .map(|it| it.message.offset.get());
    assert_eq!(Vec::from_iter(failed), [7, 8]);
    assert_eq!(host.queue.unfinished_by_partition(), SortedMap::new());
    host.feed(Input::Trimmed(PARTITION, offset(9)));
    let totals = host.queue.totals();
    assert_eq!(
        (host.queue.open_count(), totals.failed, totals.lost),
        (0, 9, 0)
    );
}

#[test]
fn a_seek_keeps_other_partitions_and_its_floors_survive_a_restart_and_a_backup() {
    let mut host = Host::new(Settings::default());
    host.call(Request::Share(sharing()));
    open(&mut host, [at(partition(0), 4), at(partition(1), 8)]);
    let next = PartitionId {
        topic: SUCCESSOR,
        index: PartitionIndex(1),
    };
    let seek = Request::Seek(SeekRequest {
        moved: [PARTITION].into(),
        cursor: cursor(2),
        floors: vec![(next, offset(20))],
    });
    let grants = host.take(1);
    let refused = host.submit(seek.clone());
    assert_eq!(host.replies.pop(), Some((refused, Err(Error::InUse))));
    host.feed(Input::Undelivered(vec![grants[0].lease]));
    host.call(seek);
    assert!(host.restart());
    let saved = SavedQueue::from_records(host.queue.save().to_records()).unwrap();
    assert!(saved.has_share_state());
    let mut host = Host::new(Settings::default());
    host.call(Request::Restore(Box::new(saved)));
    assert_eq!(host.queue.sharing(), Some(&sharing()));

    let to = Cursor::new(SUCCESSOR, []);
    let messages = vec![at(next, 19)];
    host.feed(Input::Found {
        from: cursor(2),
        to,
        messages,
    });
    assert_eq!(host.queue.cursor().position(next.index), Some(offset(20)));
    let unfinished = host.queue.unfinished_by_partition();
    assert_eq!(unfinished, [(partition(1), (offset(8), 1))].into());
}

#[test]
fn an_unbound_queue_keeps_its_settings_and_takes_another_topic() {
    let mut host = Host::new(Settings::of_share_group());
    open(&mut host, [at(PARTITION, 0)]);
    host.call(Request::Unbind);
    assert!(host.restart());
    assert_eq!((host.queue.topic(), host.queue.open_count()), (None, 0));
    let topic = "other".parse().unwrap();
    let start = cursor(3);
    assert_eq!(host.call(Request::Bind { topic, start }), QueueReply::Done);
    assert_eq!(host.queue.settings(), &Settings::of_share_group());
}

#[test]
fn the_leases_of_an_abandoned_session_end_even_after_a_restart() {
    let mut host = Host::new(Settings::of_share_group());
    host.call(Request::Share(sharing()));
    open(&mut host, (0..6).map(|it| at(PARTITION, it)));
    for (id, node) in [(1, Some(1)), (2, Some(2)), (3, None)] {
        let gateway = node.map(|it| ShareGateway {
            node: NodeId(it),
            incarnation: Incarnation(7),
        });
        host.call(Request::Take(TakeRequest {
            gateway,
            ..take(id, 2)
        }));
    }
    assert!(host.restart());
    let mut sessions = host.queue.sessions();
    assert_eq!(sessions.pop_first().unwrap().gateway.node, NodeId(1));
    host.feed(Input::Abandoned(sessions));
    let again = host.take(9).into_iter();
    let again = again.map(|it| (it.message.offset.get(), it.attempt));
    assert_eq!(Vec::from_iter(again), [(2, 2), (3, 2)]);
    assert_eq!(host.queue.sessions().len(), 1);
}

#[derive(Debug, Clone)]
enum Step {
    Open(u32, u8),
    Take(SortedSet<u32>, usize),
    Ack,
    Release,
    SwitchKeyOrder,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        4 => (0..4_u32, 0..3_u8).prop_map(|(index, key)| Step::Open(index, key)),
        3 => (btree_set(0..4_u32, 1..3), 1..4_usize).prop_map(|(set, max)| Step::Take(SortedSet::from_iter(set), max)),
        2 => Just(Step::Ack),
        1 => Just(Step::Release),
        1 => Just(Step::SwitchKeyOrder),
    ]
}

proptest! {
    #[test]
    fn takes_get_only_their_partitions_and_never_wait_beside_a_ready_message(steps in vec(step(), 1..80)) {
        let mut host = Host::new(Settings { max_attempts: u32::MAX, ..Settings::default() });
        let mut waiting = SortedMap::new();
        let mut held = Vec::<GrantedLease>::new();
        for (step, number) in steps.into_iter().zip(0..) {
            let release = Verdict::Nack { delay: Some(Duration::ZERO), counts: true, reason: None };
            match step {
                Step::Open(index, key) => {
                    open(&mut host, [Message { partition: partition(index), ..message(number, Some(&key.to_string())) }]);
                }
                Step::Take(set, max) => drop(waiting.insert(select(&mut host, set.clone(), max), set)),
                Step::Ack => host.answer(held.pop().as_slice(), Verdict::Ack),
                Step::Release => host.answer(held.pop().as_slice(), release),
                Step::SwitchKeyOrder => {
                    let key_order = Some(Some(!host.queue.settings().key_order));
                    host.call(Request::Configure(queue::SettingsChange { key_order, ..Default::default() }));
                }
            }
            for (token, reply) in std::mem::take(&mut host.replies) {
                let set = waiting.remove(&token).unwrap();
                let grants = grants(reply.unwrap());
                prop_assert!(!grants.is_empty());
                prop_assert!(grants.iter().all(|it| set.contains(&it.message.partition.index.0)));
                held.extend(grants);
            }
            for ready in host.queue.messages(MessageNumber(0), Some(MessageState::Ready)) {
                prop_assert!(waiting.values().all(|set| !set.contains(&ready.message.partition.index.0)));
            }
        }
    }
}
