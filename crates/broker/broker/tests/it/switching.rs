//! Topics that change their mode while they are written and read.

use std::iter::repeat;
use std::sync::Arc;
use std::time::Duration;

use broker::{Acks, Broker, Delivered, NewTopic, Publish, PublishError, ReadStart};
use bytes::Bytes;
use model::{Mode, NodeId, Offset, PartitionIndex, TopicName};
use sorted::SortedMap;
use test_broker::{Retry, eventually, until};
use tokio::time::Instant;
use wire::cursor::Cursor;

use crate::calls::Calls as _;
use crate::cluster::{ClusterNode, Hub};
use crate::fixtures::{
    after, assert_code, group_poll, keyed, message_limit, poll, producer_batch, publish_of,
    replicated_topic, texts, timed, topic, topic_in_mode,
};
use crate::load::Load;

const TIMEOUT: Duration = Duration::from_secs(30);
const KEYS: usize = 6;

async fn cluster(mode: Mode) -> (Arc<Hub>, Vec<ClusterNode>, TopicName) {
    let mut new = topic_in_mode("news", mode, Some(3));
    new.partitions = (mode == Mode::Leader).then_some(4);
    Hub::with_topic(3, new).await
}

async fn publish(
    broker: Broker,
    name: TopicName,
    key: usize,
    number: usize,
) -> Result<(), PublishError> {
    let record = keyed(&format!("key-{key}"), &format!("{key}:{number}"));
    let publish = Publish::new(&name, vec![record]);
    broker.publish(publish, Acks::Usual).await.map(drop)
}

#[derive(Default)]
struct Read(SortedMap<usize, Vec<usize>>, usize);

impl Read {
    fn take(&mut self, records: &[Delivered]) {
        for text in texts(records) {
            let (key, number) = text.split_once(':').unwrap();
            let of_key = self.0.entry(key.parse().unwrap()).or_default();
            of_key.push(number.parse().unwrap());
            self.1 += 1;
        }
    }

    fn check(&self, counts: &[usize]) {
        for (key, count) in counts.iter().enumerate() {
            let read = self.0.get(&key).cloned().unwrap_or_default();
            let first_wrong = read.iter().enumerate().find(|(at, number)| at != *number);
            assert_eq!(first_wrong, None, "key {key}: {count} were published");
            assert_eq!(read.len(), *count, "key {key}");
        }
    }
}

/// Reads from the beginning until `count` is set and that many records have arrived.
async fn follow(broker: Broker, name: TopicName, count: Arc<tokio::sync::OnceCell<usize>>) -> Read {
    let mut read = Read::default();
    let mut start = ReadStart::Earliest;
    let mut late = None;
    while count.get().is_none_or(|count| read.1 < *count) {
        let mut poll = poll(&name, start);
        poll.wait = Duration::from_millis(200);
        let polled = broker.poll(poll).await.unwrap();
        assert_eq!(polled.gaps, []);
        read.take(&polled.records);
        start = ReadStart::Cursor(polled.cursor);
        if let Some(count) = count.get() {
            let since = late.get_or_insert_with(Instant::now);
            assert!(since.elapsed() < TIMEOUT, "{} of {count}", read.1);
        }
    }
    read
}

async fn both_ways_under_load(first: Mode, then: Mode) {
    changed_under_load(first, &[(then, None), (first, None)]).await;
}

async fn changed_under_load(first: Mode, changes: &[(Mode, Option<u32>)]) {
    let (_hub, nodes, name) = cluster(first).await;
    let load = Load::default();
    let broker = |at: usize| nodes[at % nodes.len()].broker.clone();
    let publishers = (0..KEYS).map(|key| {
        let broker = broker(key);
        let name = name.clone();
        let publish = move |number| publish(broker.clone(), name.clone(), key, number);
        tokio::spawn(load.clone().run(publish))
    });
    let publishers: Vec<_> = publishers.collect();
    let count = Arc::new(tokio::sync::OnceCell::new());
    let readers = (0..nodes.len()).map(|at| {
        let following = follow(broker(at), name.clone(), Arc::clone(&count));
        tokio::spawn(following)
    });
    let readers: Vec<_> = readers.collect();
    for (mode, partitions) in changes {
        load.until_more(330).await;
        let switched = nodes[1].switch_mode(&name, *mode, *partitions);
        let switched = switched.await.unwrap();
        assert_eq!(switched.mode, *mode);
        let count = switched.partitions.len() as u32;
        assert!(partitions.is_none_or(|wanted| wanted == count), "{count}");
    }
    load.until_more(330).await;
    load.stop();
    let mut counts = Vec::new();
    for publisher in publishers {
        let (count, result) = publisher.await.unwrap();
        result.unwrap();
        counts.push(count);
    }
    count.set(counts.iter().sum()).unwrap();
    for reader in readers {
        reader.await.unwrap().check(&counts);
    }
    for node in &nodes {
        let read = follow(node.broker.clone(), name.clone(), Arc::clone(&count)).await;
        read.check(&counts);
    }
}

#[tokio::test(start_paused = true)]
async fn a_topic_switches_to_gossip_mode_and_back() {
    both_ways_under_load(Mode::Leader, Mode::Gossip).await;
}

#[tokio::test(start_paused = true)]
async fn a_topic_is_repartitioned_up_and_down() {
    let sizes = [9, 2].map(|partitions| (Mode::Leader, Some(partitions)));
    changed_under_load(Mode::Leader, &sizes).await;
}

#[tokio::test(start_paused = true)]
async fn a_topic_switches_to_leader_mode_and_back() {
    both_ways_under_load(Mode::Gossip, Mode::Leader).await;
}

/// A consumer of one partition continues in it after a repartitioning, and a new partition is read from its start.
#[tokio::test(start_paused = true)]
async fn selected_partitions_are_read_across_a_repartitioning() {
    let (_hub, nodes, name) = cluster(Mode::Leader).await;
    let broker = &nodes[0].broker;
    let send = |partition, text| broker.send_one(&name, partition, text);
    send(1, "one").await;
    send(2, "other").await;
    broker.repartition(&name, 6).await.unwrap();
    send(1, "one more").await;
    send(5, "new").await;
    for (partition, expected) in [(1, vec!["one", "one more"]), (5, vec!["new"])] {
        let mut start = ReadStart::Earliest;
        let mut read = Vec::new();
        let began = Instant::now();
        while read.len() < expected.len() {
            assert!(began.elapsed() < TIMEOUT, "{read:?}");
            let mut poll = poll(&name, start);
            poll.partitions = Some(vec![PartitionIndex(partition)]);
            poll.wait = Duration::from_secs(1);
            let batches = broker.batches(poll.clone()).await.unwrap();
            assert!(
                batches
                    .parts
                    .iter()
                    .all(|part| part.index == PartitionIndex(partition))
            );
            let polled = broker.poll(poll).await.unwrap();
            read.extend(texts(&polled.records));
            start = ReadStart::Cursor(polled.cursor);
        }
        assert_eq!(read, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_group_finishes_the_predecessor_before_the_successor() {
    let (_hub, nodes, name) = cluster(Mode::Leader).await;
    nodes[0].send_texts(&name, &["0:0", "0:1", "0:2"]).await;
    nodes[0].switch(&name, Mode::Gossip, None).await;
    nodes[1].send_texts(&name, &["0:3", "0:4"]).await;
    let mut read = Read::default();
    let mut done = None::<Cursor>;
    let retry = Retry::start();
    while read.1 < 5 {
        retry.pause(&read.0).await;
        let mut poll = group_poll(&name, "one");
        poll.done = done;
        let polled = nodes[2].poll_group(poll).await.polled;
        read.take(&polled.records);
        done = Some(polled.cursor);
    }
    let mut numbers = read.0.remove(&0).unwrap();
    // Records without keys are spread over partitions, but all records from before the change come first.
    numbers[..3].sort_unstable();
    assert_eq!(numbers, [0, 1, 2, 3, 4]);
}

/// A key's newest record is found in the predecessor at first, and later across all origin logs.
#[tokio::test(start_paused = true)]
async fn last_of_key_spans_a_mode_change_on_every_node() {
    let (_hub, nodes, name) = cluster(Mode::Leader).await;
    let key = Bytes::from_static(b"key");
    let send = async |node: usize, text: &str, at: u64| {
        let mut record = timed(at, text);
        record.key = Some(key.clone());
        nodes[node].submit(Publish::new(&name, vec![record])).await;
    };
    let is_last = async |text: &str| {
        for node in &nodes {
            let last = async || node.last_of_key(&name, &key).await.unwrap().record;
            until(last, |it| texts(&[it.clone().unwrap()]) == [text]).await;
        }
    };
    send(0, "led", 9).await;
    let broker = &nodes[0].broker;
    broker.switch(&name, Mode::Gossip, None).await;
    is_last("led").await;
    send(2, "second", 2).await;
    send(1, "third", 3).await;
    send(0, "first", 1).await;
    is_last("third").await;
}

#[tokio::test(start_paused = true)]
async fn start_positions_span_a_mode_change() {
    let (_hub, nodes, name) = cluster(Mode::Leader).await;
    let broker = &nodes[0].broker;
    broker.send_texts(&name, &["0:0"]).await;
    broker.switch(&name, Mode::Gossip, None).await;
    let last = broker.last(&name).await.unwrap().record.unwrap();
    assert_eq!(texts(&[last]), ["0:0"]);
    let latest = broker.resolve(&name, &ReadStart::Latest).await.unwrap();
    broker.send_texts(&name, &["0:1"]).await;
    for (start, expected) in [
        (ReadStart::Earliest, vec!["0:0", "0:1"]),
        (ReadStart::Offset(Offset::ZERO), vec!["0:0", "0:1"]),
        (ReadStart::Cursor(latest), vec!["0:1"]),
    ] {
        let mut found = Vec::new();
        let mut start = start;
        while found.len() < expected.len() {
            let polled = broker.poll_from(&name, start).await;
            found.extend(texts(&polled.records));
            start = ReadStart::Cursor(polled.cursor);
        }
        assert_eq!(found, expected);
    }
    assert_eq!(broker.topics().len(), 1);
    // The topic is already in gossip mode, and the invalid partition count is not ignored.
    let refused = broker.switch_mode(&name, Mode::Gossip, Some(4)).await;
    assert_code!(refused, "invalid_setting");
    broker.delete_topic(&name).await.unwrap();
    assert_eq!(broker.topics().len(), 0);
    let gone = broker.resolve(&name, &ReadStart::Earliest).await.unwrap();
    assert!(gone.awaits_topic());
}

async fn all_from(
    broker: &Broker,
    name: &TopicName,
    start: ReadStart,
    count: usize,
) -> Vec<Delivered> {
    let mut all = Vec::new();
    let mut start = start;
    let begun = Instant::now();
    while all.len() < count {
        assert!(begun.elapsed() < TIMEOUT, "{:?}", texts(&all));
        let polled = broker.poll_from(name, start).await;
        all.extend(polled.records);
        start = ReadStart::Cursor(polled.cursor);
    }
    all
}

#[tokio::test(start_paused = true)]
async fn offsets_only_grow_however_fast_the_mode_changes() {
    let (_hub, nodes, name) = cluster(Mode::Leader).await;
    let broker = &nodes[0].broker;
    let mut count = 0;
    for mode in [Mode::Gossip, Mode::Leader, Mode::Gossip, Mode::Leader] {
        for _ in 0..5 {
            broker.send_texts(&name, &[&format!("0:{count}")]).await;
            count += 1;
        }
        broker
            .switch(&name, mode, (mode == Mode::Leader).then_some(1))
            .await;
    }
    broker.send_texts(&name, &["0:20"]).await;
    let all = all_from(broker, &name, ReadStart::Earliest, 21).await;
    let offsets = all.iter().map(|record| (record.partition, record.offset));
    let offsets: sorted::SortedSet<_> = offsets.collect();
    assert_eq!(offsets.len(), 21, "no offset is reused");
    // From record 12 on there is only one log, so its offsets order the records on every node.
    for node in &nodes {
        let from = ReadStart::Offset(all[12].offset);
        let rest = all_from(&node.broker, &name, from, 9).await;
        assert_eq!(texts(&rest), texts(&all[12..]));
    }
    let partition = all[12].partition;
    let before = all[12].offset;
    let beyond_end = broker.delete_records(&name, partition, Offset::MAX).await;
    assert!(beyond_end.is_err());
    let kept = all_from(broker, &name, ReadStart::Earliest, 21).await;
    assert_eq!(kept.len(), 21, "a refused deletion deletes nothing");
    // Deleting records before an offset also covers the predecessors.
    broker.delete_before(&name, partition, before).await;
    let left = all_from(broker, &name, ReadStart::Earliest, 9).await;
    assert!(texts(&left).contains(&"0:12".to_owned()));
    assert!(
        left.iter()
            .all(|it| it.partition != partition || it.offset >= before)
    );
}

#[tokio::test(start_paused = true)]
async fn the_minimum_isr_size_survives_changes_of_partitions_and_mode() {
    let (_hub, nodes) = Hub::of(3).await;
    let broker = &nodes[0].broker;
    let name = topic("news");
    let new = NewTopic {
        replication_factor: Some(3),
        in_sync_min: Some(3),
        ..NewTopic::named(name.clone())
    };
    broker.create(new).await;
    for (mode, partitions, expected) in [
        (Mode::Leader, Some(2), Some(3)),
        (Mode::Gossip, None, None),
        (Mode::Leader, None, Some(3)),
    ] {
        let changed = broker.switch(&name, mode, partitions).await;
        assert_eq!(changed.effective_in_sync_min(), expected);
    }
}

/// A node that missed the mode change accepts messages for the gossip topic, in an epoch that started after the change.
#[tokio::test(start_paused = true)]
async fn offsets_grow_even_if_an_isolated_node_missed_the_mode_change() {
    let (hub, nodes) = Hub::of(3).await;
    let name = topic("news");
    let new = topic_in_mode("news", Mode::Gossip, None);
    let first = &nodes[0].broker;
    let away = NodeId(2);
    first.create(new).await;
    first.send_texts(&name, &["0:0", "0:1"]).await;
    hub.set_down(away, true);
    let switched = first.switch_mode(&name, Mode::Leader, Some(3)).await;
    let changed = switched.unwrap().created;
    eventually("the change is in the past", || first.now() > changed).await;
    let late = ["2:0", "2:1", "2:2", "2:3"];
    for text in late {
        nodes[2].send_texts(&name, &[text]).await;
    }
    first.send_texts(&name, &["1:0", "1:1", "1:2"]).await;
    hub.fence(away, false);
    hub.cut(away, false);
    first.send_texts(&name, &["1:3", "1:4"]).await;
    for node in &nodes {
        let all = all_from(&node.broker, &name, ReadStart::Earliest, 11).await;
        let mut ends = SortedMap::new();
        for record in &all {
            let before = ends.insert(record.partition, record.offset);
            assert!(before < Some(record.offset), "{before:?} {record:?}");
        }
        let found: sorted::SortedSet<String> = texts(&all).into_iter().collect();
        assert!(late.iter().all(|text| found.contains(*text)), "{found:?}");
        assert_eq!(found.len(), 11);
    }
}

#[tokio::test(start_paused = true)]
async fn a_successor_accepts_out_of_order_batches_from_before_the_change() {
    let (_hub, nodes, name) = cluster(Mode::Gossip).await;
    let broker = &nodes[0].broker;
    let grant = broker.new_producer().await.unwrap();
    let append = async |number| {
        let batch = producer_batch(grant, number, &["x"]);
        broker.append_to(&name, 0, batch).await
    };
    append(0).await.unwrap();
    broker.switch(&name, Mode::Leader, Some(1)).await;
    // Skip some sequence numbers, as if their batches had been in flight to a node that died.
    append(5).await.unwrap();
    for number in [2, 3, 6, 4, 7] {
        let receipt = append(number).await.unwrap();
        assert!(!receipt.duplicate, "{number}");
    }
    assert!(append(4).await.unwrap().duplicate);
    assert!(append(9).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn an_origin_log_that_has_only_refused_messages_delays_no_change_and_no_reader() {
    for next in [Mode::Leader, Mode::Gossip] {
        let new = NewTopic {
            settings: message_limit(2_000),
            ..replicated_topic("news", 1, 3)
        };
        let (hub, nodes, name) = Hub::with_topic(3, new).await;
        nodes[0].send(&name, &["a", "b"]).await;
        nodes[0].switch(&name, Mode::Gossip, None).await;
        hub.until_switched(&nodes).await;
        let mut starts = Vec::new();
        // The cursors are from before and after a refusal.
        for _ in 0..2 {
            for node in &nodes {
                starts.push(after(&node.peek(&name, ReadStart::Latest).await.unwrap()));
            }
            let refused = nodes[0].publish(publish_of(&name, &["x".repeat(3_000)]), Acks::Usual);
            assert_code!(refused.await, "message_too_large");
        }

        let began = Instant::now();
        nodes[0].switch(&name, Mode::Leader, Some(1)).await;
        nodes[0].switch(&name, next, None).await;
        assert_eq!(nodes[0].send(&name, &["c"]).await[0].offset.get(), 2);
        hub.until_switched(&nodes).await;
        for (node, start) in nodes.iter().flat_map(|it| repeat(it).zip(&starts)) {
            let polled = node.poll_from(&name, start.clone()).await;
            assert_eq!(
                (texts(&polled.records), polled.gaps),
                (vec!["c".to_owned()], vec![])
            );
        }
        assert!(began.elapsed() < Duration::from_secs(3), "{next:?}");
    }
}
