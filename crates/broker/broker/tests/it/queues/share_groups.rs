//! Share groups through nodes that do not coordinate them, and across a failover.

use std::time::Duration;

use broker::{
    Broker, Client, LeasedRecord, LoginOptions, Publish, ShareFetch, ShareFetchTopic,
    ShareHeartbeat, ShareMemberError, ShareMemberIdentity, ShareTopicOutcome, Verdict,
};
use model::{Mode, Offset, PartitionIndex};
use test_broker::until;

use super::cluster::Cluster;
use super::{send, take, text};
use crate::calls::Calls as _;
use crate::fixtures::{keyed, topic};

pub(crate) fn client(broker: &Broker) -> Client {
    broker.client(LoginOptions::default())
}

/// Returns the member's epoch and the number of its topics.
pub(crate) async fn heartbeat(
    client: &Client,
    epoch: u32,
) -> Result<(u32, usize), ShareMemberError> {
    let identity = ShareMemberIdentity {
        id: "one".into(),
        client: "".into(),
        host: "".into(),
        rack: None,
    };
    let topics = (epoch == 0).then(|| [topic("t"), topic("u")].into());
    let beat = ShareHeartbeat {
        identity,
        epoch,
        topics,
    };
    let assigned = until(
        async || client.share_heartbeat("q", beat.clone()).await,
        Result::is_ok,
    )
    .await;
    assigned.unwrap().map(|it| (it.epoch, it.topics.len()))
}

pub(crate) async fn fetch(client: &Client, name: &str, acks: &[LeasedRecord]) -> ShareTopicOutcome {
    let fetch = ShareFetch {
        group: "q".to_owned(),
        member: "one".to_owned(),
        topics: vec![ShareFetchTopic {
            name: topic(name),
            partitions: (0..3).map(PartitionIndex).collect(),
            answers: vec![(Verdict::Ack, acks.iter().map(|it| it.lease).collect())],
        }],
        max_records: 1,
        max_with_batch: 0,
        max_bytes: usize::MAX,
        wait: Duration::from_secs(5),
    };
    let fetched = until(
        async || client.share_fetch(fetch.clone()).await,
        Result::is_ok,
    )
    .await;
    fetched.unwrap().topics.remove(0).unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_member_joins_again_after_a_failover_and_keeps_its_records_in_all_topics() {
    for mode in [Mode::Leader, Mode::Gossip] {
        let cluster = Cluster::new(mode).await;
        let (old, _) = cluster.node(0);
        let (_, other) = cluster.node(1);
        let member = client(other);
        assert_eq!(heartbeat(&member, 0).await, Ok((1, 1)));
        // The member has awaited this topic, so it gets the first message too.
        other
            .submit(Publish::new(
                &topic("u"),
                vec![keyed("k", "first"), keyed("k", "second")],
            ))
            .await;
        assert_eq!(heartbeat(&member, 1).await, Ok((2, 2)));
        send(other, &["a1", "a2"]).await;
        let held = [
            fetch(&member, "t", &[]).await,
            fetch(&member, "u", &[]).await,
        ];

        cluster.hub.set_down(old, true);
        assert_eq!(heartbeat(&member, 2).await, Err(ShareMemberError::Unknown));
        assert_eq!(heartbeat(&member, 0).await, Ok((1, 2)));
        for (held, (name, expected)) in held.iter().zip([("t", "a2"), ("u", "second")]) {
            let next = fetch(&member, name, &held.records).await;
            assert!(next.refused.is_empty());
            assert_eq!(Vec::from_iter(next.records.iter().map(text)), [expected]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_records_that_were_fetched_through_a_failed_node_are_released() {
    // Node 0 is also the coordinator.
    for failing in [0, 1] {
        let cluster = Cluster::new(Mode::Leader).await;
        let (id, gateway) = cluster.node(failing);
        let (_, other) = cluster.node(2);
        assert_eq!(heartbeat(&client(other), 0).await, Ok((1, 1)));
        send(other, &["a1", "b1"]).await;
        let lost = fetch(&client(gateway), "t", &[]).await.records;
        let kept = fetch(&client(other), "t", &[]).await.records;

        cluster.hub.set_down(id, true);
        let again = fetch(&client(other), "t", &[]).await.records;
        let again = Vec::from_iter(again.iter().map(|it| (text(it), it.attempt)));
        assert_eq!(again, [(text(&lost[0]), 2)]);
        let next = fetch(&client(other), "t", &kept).await;
        assert!(next.refused.is_empty() && next.records.is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn a_seek_in_one_partition_repeats_its_messages_in_both_modes() {
    for mode in [Mode::Leader, Mode::Gossip] {
        let cluster = Cluster::new(mode).await;
        let (_, other) = cluster.node(1);
        let member = client(cluster.node(2).1);
        send(other, &["a1"]).await;
        let done = fetch(&member, "t", &[]).await.records;
        assert!(fetch(&member, "t", &done).await.records.is_empty());
        let index = done[0].delivered.partition;
        let position =
            async || member.share_progress("q").await.unwrap()[0].partitions[index.0 as usize];
        assert_eq!(
            position().await.start,
            done[0].delivered.offset.saturating_add(1)
        );
        assert_eq!(position().await.lag, Some(0));

        member
            .share_seek("q", topic("t"), vec![(index, Offset::ZERO)])
            .await
            .unwrap();
        assert_eq!(position().await.lag, Some(1));
        take(other, ["a1"]).await;
    }
}
