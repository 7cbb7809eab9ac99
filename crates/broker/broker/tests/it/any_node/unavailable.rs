//! Responses name the partitions and groups that are missing because their node is down.

use broker::{FetchError, GroupError, PartitionOutage, PollRequest, ReadStart};
use model::{NodeId, PartitionIndex};
use tokio::time::Instant;

use super::groups::{one_group_per_node, poll_in};
use super::{led_by, polled, sorted};
use crate::calls::Calls as _;
use crate::cluster::Hub;
use crate::fixtures::{after, by_time, peek};

/// Returns the unavailable partitions, and asserts that each blames `node`.
fn named(unavailable: &[PartitionOutage], node: NodeId) -> Vec<u32> {
    for it in unavailable {
        assert_eq!(it.node, Some(node), "{it:?}");
        assert!(it.reason.contains("node 2"), "{it:?}");
    }
    unavailable.iter().map(|it| it.partition.0).collect()
}

#[tokio::test(start_paused = true)]
async fn a_read_from_the_start_reports_unavailable_partitions() {
    let (hub, nodes, name) = Hub::with_spread_topic(3, 6).await;
    for partition in 0..6 {
        nodes[0]
            .send_one(&name, partition, &partition.to_string())
            .await;
    }
    let broker = &nodes[0].broker;
    let gone = NodeId(2);
    let away = led_by(broker, &name, gone);
    let there = |partition: &u32| !away.contains(partition);
    let expected: Vec<String> = (0..6).filter(there).map(|it| it.to_string()).collect();
    hub.cut(gone, true);

    let read = polled(&nodes[0], peek(&name, ReadStart::Earliest)).await;
    assert_eq!(sorted(&read.records), expected);
    assert_eq!(named(&read.unavailable, gone), away);
    // Every poll reports the partitions for as long as they are unavailable.
    let next = polled(&nodes[0], peek(&name, after(&read))).await;
    assert_eq!(
        (next.records.len(), named(&next.unavailable, gone)),
        (0, away.clone())
    );
    let batches = broker.batches(peek(&name, ReadStart::Earliest)).await;
    assert_eq!(named(&batches.unwrap().unavailable, gone), away);
    let by_time = broker.poll(by_time(peek(&name, ReadStart::Earliest))).await;
    assert_eq!(named(&by_time.unwrap().unavailable, gone), away);
    let others = (0..6).filter(there).map(PartitionIndex).collect();
    let others = PollRequest {
        partitions: Some(others),
        ..peek(&name, ReadStart::Earliest)
    };
    assert_eq!(polled(&nodes[0], others).await.unavailable, []);

    let counted = broker.topics_detailed().await;
    let silent = counted[0]
        .partitions
        .iter()
        .filter(|it| it.silence.is_some());
    let silent: Vec<u32> = silent.map(|it| it.index.0).collect();
    assert_eq!(silent, away);

    hub.cut(gone, false);
    let rest = polled(&nodes[0], peek(&name, after(&next))).await;
    assert_eq!(
        (rest.records.len(), rest.unavailable.len()),
        (away.len(), 0)
    );
}

/// A hung node is reported too, so that an empty response is not mistaken for the end of the topic.
#[tokio::test(start_paused = true)]
async fn an_empty_response_names_a_hung_node() {
    let (hub, nodes, name) = Hub::with_spread_topic(3, 3).await;
    let away = led_by(&nodes[0].broker, &name, NodeId(2));
    hub.mute(NodeId(2));
    let read = polled(&nodes[0], peek(&name, ReadStart::Earliest)).await;
    let silent: Vec<u32> = read.unavailable.iter().map(|it| it.partition.0).collect();
    assert_eq!((read.records.len(), silent), (0, away));
}

#[tokio::test(start_paused = true)]
async fn group_polls_and_listings_report_unavailable_nodes() {
    let (hub, nodes, name) = Hub::with_coordinators(3, 3).await;
    let groups = one_group_per_node(&hub, &nodes);
    for group in &groups {
        nodes[0].poll_until(poll_in(group, &name, "one"), 3).await;
    }
    assert_eq!(nodes[0].groups().await.silent, []);
    let broker = &nodes[0].broker;
    let gone = NodeId(2);
    hub.set_down(gone, true);
    let away = led_by(broker, &name, gone);
    let listed = broker.groups().await;
    let names: Vec<_> = listed.groups.iter().map(|group| &group.name).collect();
    assert_eq!(names, [&groups[0], &groups[1]]);
    assert_eq!(listed.silent.len(), 1, "{:?}", listed.silent);
    assert_eq!(listed.silent[0].node, Some(gone));
    let read = nodes[0]
        .poll_until(poll_in(&groups[0], &name, "one"), 3)
        .await;
    assert_eq!(named(&read.polled.unavailable, gone), away);
    assert_eq!(broker.monitor().status().partitions.unavailable, away.len());

    // The group has no other replica, so changes fail at once.
    let begun = Instant::now();
    let reset = broker
        .reset_group(&groups[2], &name, &ReadStart::Latest)
        .await;
    let refusals = [
        broker.delete_group(&groups[2]).await.unwrap_err(),
        reset.unwrap_err(),
    ];
    for refusal in refusals {
        assert!(refusal.to_string().contains("node 2"), "{refusal}");
        let unavailable = GroupError::Fetch(FetchError::Unavailable(broker::Outage::NoMajority));
        assert_eq!(refusal.code().as_str(), unavailable.code().as_str());
    }
    assert!(begun.elapsed() < std::time::Duration::from_secs(1));
}
