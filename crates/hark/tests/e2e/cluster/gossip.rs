//! A gossip topic during a ten-second network partition. Each of five nodes, in its own network namespace, has a
//! publisher, a consumer and a group member.
//!
//! Every consumer must receive every message exactly once, in its publisher's order. The group must receive every
//! message too, and keep reading on both sides of the partition.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use serde_json::json;
use sorted::{SortedMap, SortedSet};
use test_support::scaled;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::has_topic;
use super::partition::{MINORITY, NODES, cluster, each_cut, net};
use crate::DEADLINE;
use crate::fixtures::{Net, Node, run};

const TOPIC: &str = "news";
const CUT: Duration = Duration::from_secs(10);

/// Message sequence numbers, by the publisher's node id.
type Messages = SortedMap<usize, Vec<u64>>;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_sides_of_a_partition_accept_messages_and_all_are_delivered_once() {
    let Some(net) = net() else { return };
    let mut cluster = cluster(&net).await;
    run(
        &cluster.servers(),
        &format!("topic create {TOPIC} --mode gossip"),
    )
    .ok();
    // A node needs a majority to learn of the topic.
    for member in &cluster.nodes {
        crate::until("every node has the topic", async || {
            has_topic(member, TOPIC).await
        })
        .await;
    }

    let publishing = Arc::new(Publishing::default());
    let members: Vec<Arc<Node>> = cluster.nodes.drain(..).map(Arc::new).collect();
    let publishers = members.iter().enumerate().map(|(id, member)| {
        let member = Arc::clone(member);
        let publishing = Arc::clone(&publishing);
        tokio::spawn(async move { publish(id, &member, &publishing).await })
    });
    let publishers: Vec<_> = publishers.collect();
    let counted = Arc::new(tokio::sync::OnceCell::new());
    let readers = members.iter().map(|member| {
        let member = Arc::clone(member);
        let counted = Arc::clone(&counted);
        tokio::spawn(async move { read(&member, &counted).await })
    });
    let readers: Vec<_> = readers.collect();
    let group = Arc::new(Group::default());
    let of_group = members.iter().enumerate().map(|(id, member)| {
        let member = Arc::clone(member);
        let group = Arc::clone(&group);
        tokio::spawn(async move { read_in_group(id, &member, &group).await })
    });
    let of_group: Vec<_> = of_group.collect();

    sleep(Duration::from_secs(2)).await;
    cut_for_a_while(&net, &publishing, &group).await;
    let healed = Instant::now();
    sleep(Duration::from_secs(2)).await;
    publishing.is_over.store(true, Ordering::SeqCst);
    let mut expected = Messages::new();
    for (id, publisher) in publishers.into_iter().enumerate() {
        let count = publisher.await.unwrap();
        expected.insert(id, (0..count).collect());
    }
    let all = expected.values().map(Vec::len).sum::<usize>();
    counted.set(all).unwrap();
    let everything = expected
        .iter()
        .flat_map(|(id, all)| all.iter().map(|number| (*id, *number)));
    let everything: SortedSet<_> = everything.collect();
    crate::until("the group has everything", async || {
        everything.is_subset(&group.seen.lock().unwrap())
    })
    .await;
    of_group.iter().for_each(JoinHandle::abort);
    let read_by = load(&group.read_by);
    for (id, reader) in readers.into_iter().enumerate() {
        assert_eq!(reader.await.unwrap(), expected, "the reader at node {id}");
    }
    eprintln!(
        "{all} messages are everywhere {:?} after the cut was healed; the group got {}",
        healed.elapsed(),
        read_by.iter().sum::<usize>()
    );
}

/// Partitions the network, checks that every publisher and both sides of the group make progress, and heals it.
async fn cut_for_a_while(net: &Net, publishing: &Publishing, group: &Group) {
    each_cut(|from, to| net.cut(from, to).unwrap());
    sleep(CUT / 2).await;
    let before = load(&group.read_by);
    let accepted = || load(&publishing.accepted);
    let earlier = accepted();
    sleep(CUT / 2).await;
    crate::until("every node accepts messages", async || {
        accepted()
            .iter()
            .zip(earlier)
            .all(|(now, then)| *now >= then + 20)
    })
    .await;
    for (side, is_minor) in [("minority", true), ("majority", false)] {
        let what = format!("the group advances in the {side}");
        crate::until(&what, async || {
            let half = (0..NODES).filter(|id| MINORITY.contains(id) == is_minor);
            half.map(usize::from)
                .any(|id| group.read_by[id].load(Ordering::SeqCst) > before[id])
        })
        .await;
    }
    each_cut(|from, to| net.heal(from, to).unwrap());
}

fn load(counters: &[AtomicUsize; NODES as usize]) -> [usize; NODES as usize] {
    counters.each_ref().map(|it| it.load(Ordering::SeqCst))
}

#[derive(Default)]
struct Publishing {
    is_over: AtomicBool,
    accepted: [AtomicUsize; NODES as usize],
}

#[derive(Default)]
struct Group {
    /// The publisher's node id and the sequence number of each received message.
    seen: Mutex<SortedSet<(usize, u64)>>,
    read_by: [AtomicUsize; NODES as usize],
}

async fn read_in_group(id: usize, member: &Node, group: &Group) {
    let mut place = String::new();
    loop {
        let target = format!(
            "/poll?topic={TOPIC}&group=g&consumer=c{id}&session_timeout_ms=2000&timeout_ms=300&max=50{place}"
        );
        let Ok(answer) = member.get(&target).await else {
            // The group's coordinator has changed or is briefly unavailable.
            place.clear();
            sleep(Duration::from_millis(50)).await;
            continue;
        };
        let records = answer["records"].as_array().unwrap();
        for record in records {
            let (node, number) = record["message"].as_str().unwrap().split_once(' ').unwrap();
            let message = (node.parse().unwrap(), number.parse().unwrap());
            group.seen.lock().unwrap().insert(message);
        }
        group.read_by[id].fetch_add(records.len(), Ordering::SeqCst);
        place = format!("&cursor={}", answer["cursor"].as_str().unwrap());
    }
}

/// Publishes until `is_over` is set, and returns the message count. Every publish must succeed, even during the
/// partition.
async fn publish(id: usize, member: &Node, publishing: &Publishing) -> u64 {
    let mut count = 0;
    while !publishing.is_over.load(Ordering::SeqCst) {
        let message = json!({ "topic": TOPIC, "message": format!("{id} {count}") });
        member.post("/publish", Some(message)).await.unwrap();
        count += 1;
        publishing.accepted[id].fetch_add(1, Ordering::SeqCst);
        sleep(Duration::from_millis(scaled(100, 10))).await;
    }
    count
}

/// Reads until all published messages have arrived and one more poll is empty.
async fn read(member: &Node, counted: &tokio::sync::OnceCell<usize>) -> Messages {
    let mut messages = Messages::new();
    let mut count = 0;
    let mut place = "from=earliest".to_owned();
    let mut late = None;
    loop {
        let target = format!("/poll?topic={TOPIC}&timeout_ms=300&{place}");
        let answer = member.get(&target).await.unwrap();
        assert_eq!(answer["gaps"].as_array().map_or(0, Vec::len), 0, "{answer}");
        place = format!("cursor={}", answer["cursor"].as_str().unwrap());
        let records = answer["records"].as_array().unwrap();
        for record in records {
            let (id, number) = record["message"].as_str().unwrap().split_once(' ').unwrap();
            let of_node = messages.entry(id.parse().unwrap()).or_default();
            of_node.push(number.parse().unwrap());
            count += 1;
        }
        let is_all = counted.get().is_some_and(|all| count >= *all);
        if is_all && records.is_empty() {
            return messages;
        }
        if counted.get().is_some() {
            let since = *late.get_or_insert_with(Instant::now);
            assert!(since.elapsed() < DEADLINE, "{count} of {counted:?}");
        }
    }
}
