//! Requests for unknown topics and groups, with and without a majority.

use std::time::Duration;

use broker::ReadStart;
use model::limits::GROUP_NAME_BYTES_MAX;
use model::{NodeId, TopicId};
use tokio::time::Instant;
use wire::cursor::Cursor;

use super::groups::poll_in;
use crate::calls::Calls as _;
use crate::cluster::Hub;
use crate::fixtures::{error_code, peek, texts, topic};

macro_rules! reported {
    ($answer:expr) => {{
        let error = $answer.unwrap_err();
        (error.code().as_str(), error.to_string())
    }};
}

/// Requests for an unknown group do not create `__groups`, and fail as they would if it existed.
#[tokio::test(start_paused = true)]
async fn looking_up_a_group_creates_nothing() {
    let (hub, nodes, name) = Hub::with_spread_topic(2, 2).await;
    let id = nodes[0].topic(&name).unwrap().id;
    for node in &nodes {
        let broker = &node.broker;
        let member = broker.try_commit("g", Some("one"), Cursor::new(id, []));
        let too_long = "x".repeat(GROUP_NAME_BYTES_MAX + 1);
        let codes = [
            error_code!(broker.group("g")),
            error_code!(broker.delete_group("g")),
            error_code!(broker.reset_group("g", &name, &ReadStart::Latest)),
            error_code!(broker.group_unsubscribe("g", "one")),
            error_code!(member),
            error_code!(broker.group(&too_long)),
        ];
        assert_eq!(codes[..3], ["unknown_group"; 3]);
        assert_eq!(codes[3..5], ["not_a_member"; 2]);
        assert_eq!(codes[5], "invalid_group_name");
        assert!(broker.groups().await.groups.is_empty());
    }
    assert!(hub.catalog().topic(&topic("__groups")).is_none());
}

#[tokio::test(start_paused = true)]
async fn requests_that_need_a_majority_fail_fast() {
    let (hub, nodes, name) = Hub::with_spread_topic(2, 2).await;
    nodes[0].send_one(&name, 0, "a").await;
    hub.move_to_minority(NodeId(0));
    let broker = &nodes[0].broker;
    let unknown = topic("unknown");
    let foreign = Cursor::new(TopicId::from_bytes([7; 16]), []);
    let begun = Instant::now();
    let refusals = [
        reported!(broker.topic_detailed(&unknown).await),
        reported!(broker.poll(peek(&unknown, ReadStart::Earliest)).await),
        reported!(broker.poll(peek(&name, ReadStart::Cursor(foreign))).await),
        reported!(broker.last(&unknown).await),
        reported!(broker.group("g").await),
        reported!(broker.group_poll(poll_in("g", &name, "one"), None).await),
    ];
    let each = begun.elapsed() / 6;
    assert!(each < Duration::from_millis(1500), "{each:?}");
    for (code, why) in refusals {
        assert_eq!(code, "cluster_unavailable", "{why}");
        assert!(why.contains("no majority"), "{why}");
    }
    let begun = Instant::now();
    let read = broker.poll(peek(&name, ReadStart::Earliest)).await.unwrap();
    assert_eq!(texts(&read.records), ["a"]);
    assert!(begun.elapsed() < Duration::from_secs(1));
}
