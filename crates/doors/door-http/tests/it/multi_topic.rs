//! Polls, event streams and WebSockets with several topics and patterns.

use std::time::Duration;

use futures_util::future::join;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::node::{cursor, node, waiting_polls};
use crate::stream::{Event, events};
use crate::ws::{next, open, send};

fn line(record: &Value) -> String {
    let text = |field: &str| record[field].as_str().unwrap();
    format!("{}:{}", text("topic"), text("message"))
}

fn lines(response: &Value) -> Vec<String> {
    let mut lines = Vec::from_iter(response["records"].as_array().unwrap().iter().map(line));
    lines.sort();
    lines
}

#[tokio::test(start_paused = true)]
async fn records_name_their_topic_unless_the_request_has_only_one() {
    let node = node().await;
    let large = "x".repeat(100_000);
    for (topic, message) in [("orders.eu", "1"), ("audit", "2"), ("other", "3")] {
        node.publish(topic, message).await;
    }
    let first = node
        .get_ok("/poll?topic=orders.*,audit&from=earliest")
        .await;
    assert_eq!(lines(&first), ["audit:2", "orders.eu:1"]);
    for (topic, message) in [
        ("orders.us", &*large),
        ("orders.us", "4"),
        ("audit", &*large),
    ] {
        node.publish(topic, message).await;
    }
    let body = json!({"topics": ["orders.*", "audit"], "cursor": cursor(&first)});
    let paced = node.post_ok("/poll", body).await;
    let expected = [
        format!("audit:{large}"),
        "orders.us:4".to_owned(),
        format!("orders.us:{large}"),
    ];
    assert!(lines(&paced) == expected);

    let one = node
        .post_ok("/poll", json!({"topics": ["other"], "from": "earliest"}))
        .await;
    assert_eq!(one, node.get_ok("/poll?topic=other&from=earliest").await);
    assert_eq!(one["records"][0].get("topic"), None);
}

#[tokio::test(start_paused = true)]
async fn topic_ids_list_the_topics_that_are_not_excluded() {
    let node = node().await;
    let mut expected = json!({});
    for topic in ["t.a", "t.b", "t.old.1", "t.old.2"] {
        node.publish(topic, "1").await;
        if ["t.a", "t.old.2"].contains(&topic) {
            expected[topic] = node.get_ok(&format!("/admin/topics/{topic}")).await["id"].clone();
        }
    }
    let path = "/poll?topic=t.*,!t.b,!t.old.*,t.old.2&from=earliest";
    let read = node.get_ok(path).await;
    assert_eq!(lines(&read), ["t.a:1", "t.old.2:1"]);
    assert_eq!(read.get("topic_ids"), None);
    for (rest, records) in [("max=0", 0), ("max=9", 2), ("group=g&consumer=c", 2)] {
        let read = node.get_ok(&format!("{path}&topic_ids=true&{rest}")).await;
        assert_eq!(read["topic_ids"], expected, "{rest}");
        assert_eq!(lines(&read).len(), records, "{rest}");
    }
}

#[tokio::test(start_paused = true)]
async fn invalid_selections_starts_and_cursors_are_refused() {
    let node = node().await;
    node.publish("audit", "1").await;
    node.publish("audit", "2").await;
    let first = node.get_ok("/poll?topic=a*&from=earliest").await;
    let one = node.get_ok("/poll?topic=audit&from=earliest").await;
    let many_patterns = Vec::from_iter((0..101).map(|number| format!("{number}*")));
    let name = "invalid_topic_name";
    let query = "invalid_query";
    let bad_cursor = "invalid_cursor";
    let one = cursor(&one);
    let first = cursor(&first);
    let refused = [
        (json!({"topic": "a,", "timeout_ms": 0}), name),
        (json!({"topic": "a*>"}), name),
        (json!({"topic": "a,!b"}), name),
        (json!({"topics": []}), name),
        (json!({"topic": "a*", "max": 0}), query),
        (json!({"topic": "a", "topic_ids": true}), query),
        (json!({"topic": "a", "topics": ["b"]}), query),
        (json!({"topic": "a*", "partition": "0"}), query),
        (json!({"topic": "a,__groups"}), "unknown_topic"),
        (json!({"topics": many_patterns}), "invalid_request"),
        (json!({"topic": "a*", "cursor": one}), bad_cursor),
        (json!({"topic": "audit", "cursor": first}), bad_cursor),
    ];
    for path in [
        "/poll?topic=a*&from=9",
        "/poll?topic=a*&from=9&group=g&consumer=c",
    ] {
        let error = &node.get(path).await.1["error"];
        assert_eq!(error["code"], "offset_out_of_range");
        assert_eq!(error["end"], 2);
        let message = error["message"].as_str().unwrap();
        assert!(message.contains("topic 'audit'"), "{message}");
    }
    for (body, code) in refused {
        let (_, refused) = node.post("/poll", body.clone()).await;
        assert_eq!(refused["error"]["code"], code, "{body}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_resumes_after_any_event() {
    let node = node().await;
    for (topic, message) in [
        ("t.a", "1"),
        ("t.a", "2"),
        ("t.b", "3"),
        ("t.b", &"x".repeat(20_000)),
    ] {
        node.publish(topic, message).await;
    }
    let path = "/topics/t.*,u/stream?from=earliest";
    let data = |events: &[Event]| {
        Vec::from_iter(events.iter().filter_map(|it| it.data.as_ref().map(line)))
    };
    let all = events(&node, path, None, |events| data(events).len() == 4).await;
    node.publish("u", "last").await;
    for (at, event) in all.iter().enumerate() {
        let mut expected = data(&all[at + 1..]);
        expected.push("u:last".to_owned());
        let rest = events(&node, path, event.id.as_deref(), |it| {
            data(it).len() >= expected.len()
        });
        let mut rest = data(&rest.await);
        rest.sort();
        expected.sort();
        assert!(rest == expected, "after event {at}");
    }
}

#[tokio::test(start_paused = true)]
async fn frequent_messages_share_a_long_cursor_and_the_last_one_has_it() {
    const MESSAGES: usize = 200;
    let node = node().await;
    node.create(json!({"name": "t.wide", "partitions": 500}))
        .await;
    for partition in 0..500 {
        let record = json!({"topic": "t.wide", "partition": partition, "message": "old"});
        node.post_ok("/publish", record).await;
    }
    let with_data = |events: &[Event]| events.iter().filter(|it| it.data.is_some()).count();
    let streamed = events(&node, "/topics/t.*/stream", None, |it| {
        with_data(it) == MESSAGES
    });
    let publishing = async {
        waiting_polls(&node, 1).await;
        for _ in 0..MESSAGES {
            node.publish("t.wide", "new").await;
            sleep(Duration::from_millis(1)).await;
        }
    };
    let (events, ()) = join(streamed, publishing).await;
    let cursors = events.iter().filter(|it| it.id.is_some()).count();
    assert!(cursors < MESSAGES / 10, "{cursors}");
    assert!(events.last().unwrap().id.is_some());
}

#[tokio::test(start_paused = true)]
async fn a_socket_follows_new_topics_and_cannot_publish() {
    let node = node().await;
    node.publish("t.old", "old").await;
    let mut socket = open(&node, "/topics/t.*/ws").await;
    node.publish("t.new", "first").await;
    assert_eq!(line(&next(&mut socket).await["record"]), "t.new:first");
    send(&mut socket, json!({"message": "m"})).await;
    assert_eq!(next(&mut socket).await["error"]["code"], "invalid_request");
}

#[tokio::test(start_paused = true)]
async fn a_member_subscribes_polls_and_commits() {
    let node = node().await;
    node.publish("t.a", "1").await;
    node.publish("t.b", "2").await;
    let member =
        json!({"group": "g", "consumer": "c", "topic": "t.*", "session_timeout_ms": 300_000});
    let joined = node.post_ok("/subscribe", member.clone()).await;
    assert_eq!(joined["assignment"].as_object().unwrap().len(), 2);
    let polled = node.post_ok("/poll", member).await;
    assert_eq!(lines(&polled), ["t.a:1", "t.b:2"]);
    assert_eq!(polled["generation"], joined["generation"]);
    let commit = json!({"group": "g", "consumer": "c", "cursor": cursor(&polled)});
    node.post_ok("/commit", commit).await;
    assert_eq!(node.get_ok("/admin/groups/g").await["lag"], 0);
}
