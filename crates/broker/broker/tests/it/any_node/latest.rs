//! A reader that starts at `latest` during an outage gets exactly the messages that are published after its start.

use std::time::Duration;

use broker::{GroupPollRequest, LeaseRequest, Publish, ReadStart};
use model::{PartitionIndex, Record, Timestamp, TopicName};
use test_broker::{options, until};
use tokio::time::sleep;

use super::groups::coordinator;
use super::led_by;
use crate::calls::Calls as _;
use crate::cluster::Hub;
use crate::fixtures::{after, group_poll, peek, poll, record, texts, time};
use crate::queues::request;

/// Separates the steps of a test on the clock.
const STEP: Duration = Duration::from_millis(10);

#[derive(Debug, Clone, Copy)]
enum Outage {
    Restart,
    CutOff,
}

fn publish_to(
    name: &TopicName,
    partition: PartitionIndex,
    timestamp: Option<Timestamp>,
    text: &str,
) -> Publish {
    let record = Record {
        timestamp,
        ..record(text)
    };
    Publish {
        partition: Some(partition),
        ..Publish::new(name, vec![record])
    }
}

#[tokio::test(start_paused = true)]
async fn readers_get_what_is_published_between_the_return_of_a_leader_and_their_next_attempt() {
    let of_publisher = Some(time(1_000));
    for (outage, timestamp) in [
        (Outage::Restart, None),
        (Outage::Restart, of_publisher),
        (Outage::CutOff, None),
        (Outage::CutOff, of_publisher),
    ] {
        let (hub, mut nodes, name) = Hub::with_coordinators(3, 3).await;
        let mut leader = nodes.remove(2);
        let reader = &nodes[0];
        let away = leader.id;

        let mut groups = (0..).map(|number| format!("g{number}"));
        let mut next_group = || {
            groups
                .find(|it| coordinator(&hub, it) == reader.id)
                .unwrap()
        };
        let member = GroupPollRequest {
            start: ReadStart::Latest,
            group: next_group(),
            session_timeout: Duration::from_secs(300),
            ..group_poll(&name, "member")
        };
        let take = LeaseRequest {
            start: ReadStart::Latest,
            group: next_group(),
            ..request(10, Duration::from_secs(1))
        };
        let partition = PartitionIndex(led_by(reader, &name, away)[0]);
        let message = |text| publish_to(&name, partition, timestamp, text);

        leader.submit(message("before")).await;
        sleep(STEP).await;
        hub.set_down(away, true);

        let polled = reader.poll(peek(&name, ReadStart::Latest)).await;
        let start = after(&polled.unwrap());
        reader.poll_until(member.clone(), 3).await;
        assert!(reader.take(take.clone()).await.unwrap().records.is_empty());

        // The group's start must outlast its coordinator.
        let coordinator = hub.crash(nodes.remove(0));
        nodes.insert(0, hub.restart(coordinator, options()).await);
        let reader = &nodes[0];

        sleep(STEP).await;
        hub.set_down(away, false);
        if let Outage::Restart = outage {
            leader = hub.restart(hub.crash(leader), options()).await;
        }
        leader.submit(message("after")).await;
        sleep(STEP).await;

        for node in nodes.iter().chain([&leader]) {
            let polled = node.poll(poll(&name, start.clone())).await.unwrap();
            assert_eq!(
                texts(&polled.records),
                ["after"],
                "{outage:?}, {timestamp:?}"
            );
        }
        let read = async || texts(&reader.poll_group(member.clone()).await.polled.records);
        assert_eq!(
            until(read, |it| !it.is_empty()).await,
            ["after"],
            "{outage:?}, {timestamp:?}"
        );
        let taken = async || reader.take(take.clone()).await.unwrap().records;
        let taken = until(taken, |it| !it.is_empty()).await;
        let taken = Vec::from_iter(taken.into_iter().map(|it| it.delivered));
        assert_eq!(texts(&taken), ["after"], "{outage:?}, {timestamp:?}");
    }
}
