//! Readers of one node share their calls to the leaders.

use std::time::Duration;

use broker::{Broker, MultiPollRequest, MultiReadStart, ReadStart};
use futures_util::future::{join, join_all};
use model::{NodeId, TopicName};
use tokio::time::sleep;

use super::{LONG, led_by, wait};
use crate::calls::Calls as _;
use crate::cluster::Hub;
use crate::fixtures::{after, texts};
use crate::multi_topic::from;

const MESSAGES: usize = 10;
const MESSAGE_BYTES: usize = 10_000;

#[derive(Debug, Clone, Copy)]
enum Reader {
    Topic,
    Pattern,
}

/// Reads all messages with long polls, and pauses before each poll.
async fn follow(broker: &Broker, name: &TopicName, reader: Reader, pause: Duration) -> Vec<String> {
    let mut seen = Vec::new();
    let mut start = ReadStart::Earliest;
    let mut multi_start = MultiReadStart::At(ReadStart::Earliest);
    while seen.len() < MESSAGES {
        sleep(pause).await;
        match reader {
            Reader::Topic => {
                let polled = broker.poll(wait(name, start)).await.unwrap();
                seen.extend(texts(&polled.records));
                start = after(&polled);
            }
            Reader::Pattern => {
                let poll = MultiPollRequest {
                    start: multi_start,
                    wait: LONG,
                    ..from("*", ReadStart::Earliest)
                };
                let polled = broker.poll_topics(poll).await.unwrap();
                seen.extend(polled.topics.iter().flat_map(|it| texts(&it.records)));
                multi_start = MultiReadStart::After(polled.cursor);
            }
        }
    }
    seen
}

/// Returns the calls and the response bytes between nodes for a run of messages.
async fn traffic(reader: Reader, readers: u64) -> (usize, usize) {
    let (hub, nodes, name) = Hub::with_spread_topic(3, 3).await;
    hub.throttle(nodes[0].id, 100 << 20);
    let partition = led_by(&nodes[0].broker, &name, NodeId(1))[0];
    let messages = Vec::from_iter((0..MESSAGES).map(|it| it.to_string().repeat(MESSAGE_BYTES)));
    let following =
        (0..readers).map(|it| follow(&nodes[0].broker, &name, reader, Duration::from_millis(it)));
    let publishing = async {
        sleep(Duration::from_secs(1)).await;
        let calls = hub.calls();
        hub.take_traffic(nodes[0].id);
        for message in &messages {
            nodes[1].send_one(&name, partition, message).await;
            sleep(Duration::from_millis(500)).await;
        }
        let (sent, received) = hub.take_traffic(nodes[0].id);
        (hub.calls() - calls, sent + received)
    };
    let (seen, traffic) = join(join_all(following), publishing).await;
    assert!(seen.iter().all(|it| *it == messages));
    traffic
}

#[tokio::test(start_paused = true)]
async fn traffic_between_nodes_does_not_grow_with_the_readers() {
    for reader in [Reader::Topic, Reader::Pattern] {
        let (few_calls, _) = traffic(reader, 10).await;
        let (calls, bytes) = traffic(reader, 200).await;
        assert!(
            calls <= few_calls + few_calls / 4,
            "{reader:?}: {few_calls} calls, then {calls}"
        );
        let published = MESSAGES * MESSAGE_BYTES;
        assert!(
            (published..2 * published).contains(&bytes),
            "{reader:?}: {bytes} bytes"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_poll_that_joins_an_earlier_one_sees_every_record_with_a_receipt() {
    let (hub, nodes, name) = Hub::with_spread_topic(2, 2).await;
    let partition = led_by(&nodes[0].broker, &name, NodeId(1))[0];
    let first = nodes[0]
        .broker
        .resolve(&name, &ReadStart::Earliest)
        .await
        .unwrap();
    let earlier = nodes[0].spawn_poll(wait(&name, ReadStart::Cursor(first.clone())));
    nodes[1].until_waiting(1).await;
    hub.throttle(nodes[0].id, 1 << 20);

    // The response with the first record is still on its way when the later poll begins.
    let large = "a".repeat(20_000);
    nodes[1].send_one(&name, partition, &large).await;
    sleep(Duration::from_millis(1)).await;
    nodes[1].send_one(&name, partition, "b").await;
    assert!(!earlier.is_finished());
    let later = nodes[0]
        .broker
        .poll(wait(&name, ReadStart::Cursor(first)))
        .await
        .unwrap();
    assert_eq!(texts(&earlier.await.unwrap().unwrap().records), [&*large]);
    assert_eq!(texts(&later.records), [&*large, "b"]);
}

#[tokio::test(start_paused = true)]
async fn records_that_were_fetched_before_their_deletion_are_not_served() {
    let (_hub, nodes, name) = Hub::with_spread_topic(2, 2).await;
    let broker = &nodes[0].broker;
    let partition = led_by(&nodes[0].broker, &name, NodeId(1))[0];
    let start = ReadStart::Cursor(broker.resolve(&name, &ReadStart::Earliest).await.unwrap());
    nodes[1].send_one(&name, partition, "a").await;
    let polled = broker.poll(wait(&name, start.clone())).await.unwrap();
    assert_eq!(texts(&polled.records), ["a"]);
    broker.empty_topic(&name).await.unwrap();
    let polled = broker.poll(wait(&name, start)).await.unwrap();
    assert_eq!((polled.records.len(), polled.gaps.len()), (0, 1));
}

#[tokio::test(start_paused = true)]
async fn polls_that_join_earlier_ones_report_a_leader_that_is_down() {
    let (hub, nodes, name) = Hub::with_spread_topic(3, 3).await;
    let broker = &nodes[0].broker;
    let short = Duration::from_secs(4);
    let start = ReadStart::Cursor(broker.resolve(&name, &ReadStart::Earliest).await.unwrap());
    let pattern = broker
        .poll_topics(from("*", ReadStart::Latest))
        .await
        .unwrap()
        .cursor;
    let polls = async |wait| {
        let one = broker.poll(broker::PollRequest {
            wait,
            ..super::wait(&name, start.clone())
        });
        let start = MultiReadStart::After(pattern.clone());
        let (one, all) = join(
            one,
            broker.poll_topics(MultiPollRequest {
                start,
                wait,
                ..from("*", ReadStart::Latest)
            }),
        )
        .await;
        (
            one.unwrap().unavailable.len(),
            all.unwrap().unavailable.len(),
        )
    };
    let later = async {
        sleep(short / 2).await;
        hub.pause(NodeId(2));
        let down = async {
            sleep(short / 4).await;
            hub.set_down(NodeId(2), true);
        };
        join(polls(short), down).await.0
    };
    assert_eq!(join(polls(short), later).await.1, (1, 1));
}
