//! The gRPC admin calls for topics, groups and status, and the error codes of invalid requests.

use grpc_api::*;
use tonic::Code;

use super::{Hark, code_of, commit, follow, member, message, records, start};
use crate::fixtures::single;

fn named(topic: &str) -> TopicRequest {
    let topic = topic.to_owned();
    TopicRequest { topic }
}

#[tokio::test]
async fn responses_include_node_names_placement_and_totals() {
    let (_dir, node) = single(&["--node-name", "A"]).await;
    let hark = Hark::of(&node);
    hark.publish(message("t", "first")).await.unwrap();
    let changes = ConfigureTopicRequest {
        topic: "t".to_owned(),
        partitions: Some(2),
        ..ConfigureTopicRequest::default()
    };
    hark.call::<Topic>("ConfigureTopic", changes).await.unwrap();
    let list: ListTopicsResponse = hark.call("ListTopics", ListTopicsRequest {}).await.unwrap();
    let listed = &list.topics[0];
    assert_eq!((listed.records, &*list.node_names[0].name), (1, "A"));
    assert_eq!(
        (&listed.leaders, &listed.placement[1].isr),
        (&vec![0], &vec![0])
    );
    let topic: Topic = hark.call("DescribeTopic", named("t")).await.unwrap();
    assert_eq!((topic.records, topic.predecessors[0].records), (Some(1), 1));
    let status: StatusResponse = hark.call("Status", StatusRequest {}).await.unwrap();
    assert_eq!(status.nodes[0].name, "A");
    let by_name = SubscribeRequest {
        prefer_name: "A".to_owned(),
        ..follow("t", "earliest")
    };
    let mut reader = hark.subscribe(by_name).await;
    assert_eq!(records(&mut reader, 1).await.0[0].message(), b"first");
}

#[tokio::test]
async fn topics_are_created_changed_and_deleted() {
    let (_dir, node, hark) = start().await;
    let new = CreateTopicRequest {
        name: "t".to_owned(),
        partitions: Some(2),
        mqtt_filter: "d/#".to_owned(),
        config: Some(TopicConfig {
            retention_ms: Some(60_000),
            ..TopicConfig::default()
        }),
        ..CreateTopicRequest::default()
    };
    let created: Topic = hark.call("CreateTopic", new.clone()).await.unwrap();
    assert_eq!(
        (
            created.partitions.len(),
            created.effective.unwrap().retention_ms
        ),
        (2, Some(60_000))
    );
    assert_eq!(created.mqtt_filter, "d/#");
    let again = hark.call::<Topic>("CreateTopic", new).await.unwrap_err();
    assert_eq!(again.code(), Code::AlreadyExists);

    let changes = ConfigureTopicRequest {
        topic: "t".to_owned(),
        config: Some(TopicConfig {
            cleanup: "compact".to_owned(),
            ..TopicConfig::default()
        }),
        reset: vec!["retention_ms".to_owned()],
        ..ConfigureTopicRequest::default()
    };
    hark.call::<Topic>("ConfigureTopic", changes).await.unwrap();
    let by_http = node.get("/admin/topics/t").await.unwrap();
    assert_eq!(by_http["config"], serde_json::json!({"cleanup": "compact"}));

    // A subscription continues across a mode switch.
    let mut reader = hark.subscribe(follow("u", "earliest")).await;
    hark.publish(message("u", "led")).await.unwrap();
    let switch = SwitchModeRequest {
        topic: "u".to_owned(),
        mode: "gossip".to_owned(),
        partitions: None,
    };
    hark.call::<Topic>("SwitchMode", switch).await.unwrap();
    assert_eq!(
        hark.publish(message("u", "gossiped")).await.unwrap().mode,
        "gossip"
    );
    assert_eq!(records(&mut reader, 2).await.0[1].message(), b"gossiped");

    hark.call::<Done>("DeleteTopic", named("t")).await.unwrap();
    let gone = hark
        .call::<Topic>("DescribeTopic", named("t"))
        .await
        .unwrap_err();
    assert_eq!(
        (gone.code(), code_of(&gone)),
        (Code::NotFound, Some("unknown_topic"))
    );
    let list: ListTopicsResponse = hark.call("ListTopics", ListTopicsRequest {}).await.unwrap();
    assert_eq!(Vec::from_iter(list.topics.iter().map(|it| &it.name)), ["u"]);
    let status: StatusResponse = hark.call("Status", StatusRequest {}).await.unwrap();
    assert_eq!(
        (&*status.login, status.topics, &*status.nodes[0].liveness),
        ("off", 1, "alive")
    );
}

#[tokio::test]
async fn groups_are_described_reset_and_deleted() {
    let (_dir, node) = single(&[]).await;
    let hark = Hark::of(&node);
    let group = || "g".to_owned();
    hark.publish(message("t", "m")).await.unwrap();
    let (_, cursor) = records(&mut hark.subscribe(follow("t", "earliest")).await, 1).await;
    commit(&hark, "", cursor).await.unwrap();
    let described: Group = hark
        .call("DescribeGroup", GroupRequest { group: group() })
        .await
        .unwrap();
    assert_eq!((described.commits[0].offset, described.lag), (1, Some(0)));
    let reset = ResetGroupRequest {
        group: group(),
        topic: "t".to_owned(),
        start: "earliest".to_owned(),
    };
    assert_eq!(
        hark.call::<Group>("ResetGroup", reset).await.unwrap().lag,
        Some(1)
    );
    let count = async || {
        hark.call::<ListGroupsResponse>("ListGroups", ListGroupsRequest {})
            .await
            .unwrap()
            .groups
            .len()
    };
    assert_eq!(count().await, 1);
    hark.call::<Done>("DeleteGroup", GroupRequest { group: group() })
        .await
        .unwrap();
    assert_eq!(count().await, 0);
}

#[tokio::test]
async fn invalid_subscriptions_get_the_same_error_codes_as_over_http() {
    let (_dir, _node, hark) = start().await;
    hark.publish(message("t", "m")).await.unwrap();
    let subscriptions = [
        (follow("", ""), "invalid_topic_name"),
        (follow("t", "soon"), "invalid_from"),
        (
            SubscribeRequest {
                cursor: "x".to_owned(),
                ..follow("t", "")
            },
            "invalid_cursor",
        ),
        (
            SubscribeRequest {
                partitions: vec![1],
                ..follow("t", "")
            },
            "unknown_partition",
        ),
        (
            SubscribeRequest {
                partitions: vec![0],
                ..member("t", "c")
            },
            "invalid_request",
        ),
        (
            SubscribeRequest {
                session_timeout_ms: Some(1),
                ..member("t", "c")
            },
            "invalid_session_timeout",
        ),
        (
            SubscribeRequest {
                max_uncommitted: Some(0),
                ..member("t", "c")
            },
            "invalid_request",
        ),
        (
            SubscribeRequest {
                commit: Some(false),
                ..follow("t", "")
            },
            "invalid_request",
        ),
        (member("t", ""), "invalid_request"),
    ];
    for (request, expected) in subscriptions {
        let refused = hark.subscribe(request).await.message().await.unwrap_err();
        assert_eq!(code_of(&refused), Some(expected), "{refused}");
    }
}

#[tokio::test]
async fn invalid_publishes_get_the_same_error_codes_as_over_http_and_store_nothing() {
    let (_dir, node, hark) = start().await;
    let publishes = [
        (
            PublishRequest {
                message: None,
                ..message("t", "")
            },
            "invalid_request",
        ),
        (
            PublishRequest {
                timestamp: Some(-1),
                ..message("t", "")
            },
            "invalid_request",
        ),
        (
            PublishRequest {
                acks: "0".to_owned(),
                ..message("t", "")
            },
            "invalid_request",
        ),
        (message("__groups", ""), "reserved_name"),
    ];
    for (request, expected) in publishes {
        let refused = hark.publish(request).await.unwrap_err();
        assert_eq!(
            (refused.code(), code_of(&refused)),
            (Code::InvalidArgument, Some(expected))
        );
    }
    let unknown = hark.call::<Done>("Nothing", Done {}).await.unwrap_err();
    assert_eq!(unknown.code(), Code::Unimplemented);
    assert_eq!(node.status().await.unwrap().counters.records_published, 0);
}
