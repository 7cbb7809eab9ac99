//! Descriptions count the records from before changes of mode or partitions.

use broker::{Acks, NewTopic, TopicTotals};
use model::Mode;

use crate::calls::Calls as _;
use crate::cluster::{Hub, until_applied};
use crate::fixtures::{numbered_texts, publish_of, topic};

#[tokio::test(start_paused = true)]
async fn every_node_counts_all_records_after_each_change() {
    let (_hub, nodes) = Hub::of(3).await;
    let name = topic("news");
    let admin = &nodes[0].broker;
    let created = admin.create(NewTopic::named(name.clone())).await.created;
    let changes = [
        (Mode::Leader, Some(4)),
        (Mode::Gossip, None),
        (Mode::Leader, Some(2)),
        (Mode::Leader, Some(1)),
    ];
    let mut before = TopicTotals::default();
    for (round, (mode, partitions)) in changes.into_iter().enumerate() {
        for node in &nodes {
            node.topic_detailed(&name).await.unwrap();
            let publish = publish_of(&name, &numbered_texts(round, 0..10));
            node.publish(publish, Acks::All).await.unwrap();
        }
        let changed = admin.switch(&name, mode, partitions).await;
        assert_eq!(changed.created, created);
        until_applied(&nodes).await;
        let mut totals = before;
        for node in &nodes {
            let listed = node.topics_detailed().await.remove(0);
            let described = node.topic_detailed(&name).await.unwrap();
            for topic in [listed, described] {
                totals = topic.totals();
                assert_eq!(totals.records, before.records + 30, "{topic:?}");
                assert!(totals.bytes > before.bytes, "{topic:?}");
                assert_eq!(
                    (topic.created, topic.predecessors.len()),
                    (created, round + 1)
                );
            }
        }
        before = totals;
    }
}

#[tokio::test(start_paused = true)]
async fn an_unreachable_predecessor_is_reported() {
    let (hub, nodes) = Hub::of(2).await;
    let name = topic("news");
    let created = nodes[0].create(NewTopic::named(name.clone())).await;
    nodes[0].send_texts(&name, &numbered_texts(0, 0..5)).await;
    nodes[0].switch(&name, Mode::Gossip, None).await;
    let leader = created.partitions[0].leader.unwrap();
    let other = nodes.iter().find(|node| node.id != leader).unwrap();
    until_applied(&nodes).await;
    hub.part([leader]);
    let listed = other.topics_detailed().await.remove(0);
    let reasons = Vec::from_iter(listed.all_partitions().filter_map(|it| it.silence.as_ref()));
    assert!(
        matches!(&reasons[..], [why] if why.contains("before a change")),
        "{listed:?}"
    );
}
