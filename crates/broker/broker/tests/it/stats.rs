//! The counters of all nodes, collected through one.

use broker::{ClusterStats, NewTopic, ReadRequest, Start};
use model::{Mode, NodeId};
use test_broker::until;

use crate::cluster::Hub;
use crate::gossip::{Reader, numbered_texts, send};
use crate::groups::group_poll;
use crate::node::{poll, topic};

/// Returns the records published and delivered in the whole cluster.
fn sums(stats: &ClusterStats) -> (u64, u64) {
    let counters = || stats.nodes.iter().map(|node| node.counters);
    (
        counters().map(|it| it.published.records).sum(),
        counters().map(|it| it.delivered.records).sum(),
    )
}

#[tokio::test(start_paused = true)]
async fn cluster_totals_count_each_record_once() {
    for mode in [Mode::Leader, Mode::Gossip] {
        let (_hub, nodes) = Hub::of(3).await;
        let name = topic("t");
        let new = NewTopic {
            mode,
            replication_factor: Some(3),
            ..NewTopic::named(name.clone())
        };
        nodes[0].broker.create_topic(new).await.unwrap();
        let monitor = nodes[1].broker.monitor();
        for (id, node) in nodes.iter().enumerate() {
            send(&node.broker, &name, &numbered_texts(id, 0..2)).await;
        }
        for node in &nodes {
            Reader::default().read_all(&node.broker, &name, 6).await;
        }
        assert_eq!(sums(&monitor.cluster_stats().await), (6, 18), "{mode:?}");

        let forwarded = ReadRequest {
            copy: Some(NodeId(2)),
            ..poll(&name, Start::Earliest).into()
        };
        let mut delivered = 18 + nodes[0].broker.poll(forwarded).await.unwrap().records.len();
        for node in &nodes {
            let mut member = group_poll(&name, "c");
            member.group = format!("g{}", node.id);
            let read = async || node.broker.group_poll(member.clone(), None).await.unwrap();
            delivered += until(read, |it| !it.polled.records.is_empty())
                .await
                .polled
                .records
                .len();
        }
        assert_eq!(
            sums(&monitor.cluster_stats().await),
            (6, delivered as u64),
            "{mode:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn nodes_that_are_down_or_hung_are_listed_as_unavailable() {
    let (hub, nodes) = Hub::of(4).await;
    nodes[0].broker.count_connections_with(|| 7);
    hub.fence(NodeId(2), true);
    hub.pause(NodeId(3));
    let stats = nodes[1].broker.monitor().cluster_stats().await;
    let responded = Vec::from_iter(stats.nodes.iter().map(|it| (it.id.0, it.connections)));
    assert_eq!(responded, [(0, Some(7)), (1, None)]);
    let [(NodeId(2), down), (NodeId(3), hung)] = &stats.unavailable[..] else {
        panic!("{stats:?}");
    };
    assert!(
        down.contains("is down") && hung.contains("in time"),
        "{stats:?}"
    );
}
