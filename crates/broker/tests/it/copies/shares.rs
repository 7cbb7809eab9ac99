//! The nodes with copies of a topic share the work of leading it.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use broker::{BrokerOptions, Commit, NewTopic};
use model::{Mode, NodeId, PartitionIndex, TopicName};
use tokio::time::sleep;
use wire::cursor::Cursor;

use super::Copies;
use crate::node::{eventually, offset, options, topic};

fn restless() -> BrokerOptions {
    BrokerOptions {
        default_copies: 3,
        default_mode: Mode::Leader,
        preferred_leader_delay: Duration::ZERO,
        ..options()
    }
}

impl Copies {
    /// How many partitions of a topic each node leads.
    fn shares(&self, name: &TopicName) -> BTreeMap<NodeId, usize> {
        let (mut shares, catalog) = (BTreeMap::new(), self.hub.catalog());
        for partition in &catalog.topic(name).unwrap().partitions {
            *shares.entry(partition.leader.unwrap()).or_default() += 1;
        }
        shares
    }

    async fn are_shared(&self, name: &TopicName, expected: &[(u16, usize)]) {
        let expected: BTreeMap<_, _> = expected
            .iter()
            .map(|(id, led)| (NodeId(*id), *led))
            .collect();
        let until = Instant::now() + Duration::from_secs(20);
        while self.shares(name) != expected {
            let catalog = self.hub.catalog();
            let partitions = &catalog.topic(name).unwrap().partitions;
            assert!(
                Instant::now() < until,
                "{expected:?}, and not {partitions:#?}"
            );
            sleep(Duration::from_millis(5)).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_topic_is_led_by_all_that_have_it() {
    let mut copies = Copies::new(1, None, restless()).await;
    let new = |name: &str, partitions| NewTopic {
        partitions: Some(partitions),
        ..NewTopic::named(topic(name))
    };
    let broker = &copies.nodes[0].broker;
    let busy = broker.create_topic(new("busy", 12)).await.unwrap();
    broker.create_topic(new("other", 6)).await.unwrap();
    // Makes the 32 partitions of the internal topic.
    let committed = broker.commit(Commit {
        group: "g".to_owned(),
        consumer: None,
        cursor: Cursor::new(busy.id, [(PartitionIndex(0), offset(0))]),
    });
    committed.await.unwrap();

    for id in [1, 2].map(NodeId) {
        copies.hub.register(id);
        copies.nodes.push(copies.hub.start(id, restless()).await);
    }
    let (busy, other) = (topic("busy"), topic("other"));
    copies.are_shared(&busy, &[(0, 4), (1, 4), (2, 4)]).await;
    copies.are_shared(&other, &[(0, 2), (1, 2), (2, 2)]).await;

    eventually("all copies are in sync", || {
        let catalog = copies.hub.catalog();
        let topics = [&busy, &other].map(|name| catalog.topic(name).unwrap());
        let mut partitions = topics.iter().flat_map(|topic| &topic.partitions);
        partitions.all(|partition| partition.isr.len() == 3)
    })
    .await;
    copies.are_shared(&busy, &[(0, 4), (1, 4), (2, 4)]).await;

    // While one is down, the others share what it led.
    copies.lose(NodeId(1), true);
    copies.are_shared(&busy, &[(0, 6), (2, 6)]).await;
    copies.are_shared(&other, &[(0, 3), (2, 3)]).await;
    copies.lose(NodeId(1), false);
    copies.are_shared(&busy, &[(0, 4), (1, 4), (2, 4)]).await;
}
