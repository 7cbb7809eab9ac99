//! Following a topic from a head.

use std::time::Duration;

use broker::{Broker, BrowsePage, BrowseRequest};
use model::{Mode, NodeId};
use wire::cursor::BrowseKind;

use super::{at, first_page, shown};
use crate::any_node::{led_by, spread};
use crate::calls::Calls as _;
use crate::cluster::Hub;

/// Returns a request that waits for the records after the current end of the topic.
async fn from_now(broker: &Broker, request: BrowseRequest) -> BrowseRequest {
    let head = broker.browse(request.clone()).await.unwrap().head;
    BrowseRequest {
        wait: Duration::from_secs(60),
        ..at(&head, &request)
    }
}

async fn next(broker: &Broker, request: &mut BrowseRequest) -> BrowsePage {
    let page = broker.browse(request.clone()).await.unwrap();
    request.cursor = page.head.encode().parse().unwrap();
    page
}

#[tokio::test(start_paused = true)]
async fn a_record_on_another_node_wakes_a_waiting_browse() {
    let (_hub, nodes) = Hub::of(2).await;
    let name = spread(&nodes, "t", 2).await;
    let broker = nodes[0].broker.clone();
    let remote = led_by(&broker, &name, NodeId(1))[0];
    broker.send_one(&name, remote, "old").await;
    let request = from_now(&broker, first_page(&name, BrowseKind::Newest, 9)).await;
    let waiting = tokio::spawn(async move { broker.browse(request).await.unwrap() });
    nodes[0].until_waiting(1).await;
    nodes[1].send_one(&name, remote, "new").await;
    assert_eq!(shown(&waiting.await.unwrap()), ["new"]);
}

#[tokio::test(start_paused = true)]
async fn following_returns_the_newest_records_across_mode_changes_and_recreation() {
    // A successor's offsets derive from the time, so this test needs a hub's running clock.
    let (_hub, nodes) = Hub::of(1).await;
    let name = spread(&nodes, "t", 1).await;
    let broker = &nodes[0].broker;
    let publish = async |texts: &[&str]| broker.send_texts(&name, texts).await;
    publish(&["old"]).await;
    let mut request = from_now(broker, first_page(&name, BrowseKind::Newest, 2)).await;
    let mut check = async |expected: &[&str], skipped| {
        let page = next(broker, &mut request).await;
        assert_eq!(shown(&page), expected);
        assert_eq!((page.skipped, page.next), (skipped, None));
    };
    publish(&["1", "2", "3", "4", "5"]).await;
    check(&["5", "4"], 3).await;

    publish(&["6", "7"]).await;
    broker.switch(&name, Mode::Gossip, None).await;
    publish(&["8"]).await;
    check(&["8", "7"], 1).await;

    publish(&["9", "10", "11"]).await;
    broker.switch(&name, Mode::Leader, Some(1)).await;
    publish(&["12"]).await;
    check(&["12", "11"], 2).await;

    broker.delete_topic(&name).await.unwrap();
    spread(&nodes, "t", 1).await;
    publish(&["again"]).await;
    check(&["again"], 0).await;
}

#[tokio::test(start_paused = true)]
async fn following_returns_the_records_of_an_origin_log_that_arrives_late() {
    let (hub, nodes, name) = Hub::with_gossip_topic(3, 3).await;
    let broker = &nodes[0].broker;
    hub.part([NodeId(2)]);
    nodes[2].send_texts(&name, &["late"]).await;
    broker.send_texts(&name, &["here"]).await;
    let mut request = from_now(broker, first_page(&name, BrowseKind::Newest, 9)).await;
    hub.part([]);
    let page = next(broker, &mut request).await;
    assert_eq!((shown(&page), page.skipped), (vec!["late".into()], 0));
}
