use std::time::Duration;

use futures_util::StreamExt;
use reqwest::Method;
use serde_json::{Value, json};

use crate::node::{Node, TIMEOUT, assert_error, messages, node, node_with};

#[derive(Debug, Default, Clone, PartialEq)]
pub(crate) struct Event {
    pub(crate) id: Option<String>,
    name: Option<String>,
    pub(crate) data: Option<Value>,
    is_comment: bool,
}

pub(crate) async fn events(
    node: &Node,
    path: &str,
    last_id: Option<&str>,
    mut enough: impl FnMut(&[Event]) -> bool,
) -> Vec<Event> {
    let mut request = node.request(Method::GET, path);
    if let Some(id) = last_id {
        request = request.header("last-event-id", id);
    }
    let response = request.send().await;
    assert_eq!(response.status(), 200);
    assert_eq!(response.headers()["content-type"], "text/event-stream");
    let mut bytes = response.bytes_stream();
    let mut text = String::new();
    let mut events = Vec::new();
    while !enough(&events) {
        let piece = tokio::time::timeout(TIMEOUT, bytes.next()).await;
        let Some(piece) = piece.unwrap_or_else(|_| panic!("no more than {events:?}")) else {
            break;
        };
        text.push_str(std::str::from_utf8(&piece.unwrap()).unwrap());
        while let Some((block, rest)) = text.split_once("\n\n") {
            events.push(event(block));
            text = rest.to_owned();
        }
    }
    events
}

fn event(block: &str) -> Event {
    let mut event = Event::default();
    for line in block.lines() {
        match line.split_once(": ") {
            Some(("id", id)) => event.id = Some(id.to_owned()),
            Some(("event", name)) => event.name = Some(name.to_owned()),
            Some(("data", data)) => event.data = Some(serde_json::from_str(data).unwrap()),
            Some(("", _)) => event.is_comment = true,
            Some(("retry", _)) => {}
            _ => panic!("what is {line:?}?"),
        }
    }
    event
}

pub(crate) fn texts(events: &[Event]) -> Vec<String> {
    let data = events.iter().filter_map(|event| event.data.as_ref());
    data.map(|data| data["message"].as_str().unwrap_or("?").to_owned())
        .collect()
}

/// Starts a node with the messages `0..count`, spread round-robin over three partitions.
async fn node_with_messages(count: u32) -> Node {
    let node = node().await;
    node.create(json!({"name": "t", "partitions": 3})).await;
    for n in 0..count {
        node.publish_to(n % 3, &n.to_string()).await;
    }
    node
}

#[tokio::test(start_paused = true)]
async fn a_stream_resumes_after_every_event() {
    let node = node_with_messages(9).await;
    let path = "/topics/t/stream?from=earliest";
    let all = events(&node, path, None, |seen| texts(seen).len() == 9).await;
    assert_eq!((all[0].data.as_ref(), all[0].id.is_some()), (None, true));
    for (at, event) in all.iter().enumerate() {
        let id = event.id.as_deref().expect("an event without id");
        let rest = texts(&all[at + 1..]);
        if rest.is_empty() {
            continue;
        }
        // The header must take precedence over the query, which a browser resends unchanged.
        let resumed = events(&node, path, Some(id), |it| texts(it).len() >= rest.len()).await;
        let sorted = |mut texts: Vec<String>| {
            texts.sort();
            texts
        };
        assert_eq!(sorted(texts(&resumed)), sorted(rest), "after event {at}");
        let (_, polled) = node.get(&format!("/poll?topic=t&cursor={id}")).await;
        assert!(!messages(&polled).is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_is_live_and_nothing_is_missed_before_the_first_record() {
    let node = node_with(|it| it.options.heartbeat = Duration::from_millis(30)).await;
    node.publish("t", "old").await;
    let path = "/topics/t/stream";
    let quiet = events(&node, path, None, |it| it.iter().any(|it| it.is_comment)).await;
    let first = quiet[0].id.clone().expect("no first id");
    node.publish("t", "while away").await;
    let seen = events(&node, path, Some(&first), |seen| !texts(seen).is_empty()).await;
    assert_eq!(texts(&seen), ["while away"]);
}

#[tokio::test(start_paused = true)]
async fn a_gap_is_reported_as_an_event() {
    let node = node().await;
    for n in 0..4 {
        node.publish("t", &n.to_string()).await;
    }
    let path = "/topics/t/stream?from=earliest";
    let start = events(&node, path, None, |seen| !seen.is_empty()).await;
    let body = json!({"partition": 0, "before": 2});
    node.post_ok("/admin/topics/t/delete-records", body).await;
    let id = start[0].id.as_deref();
    let seen = events(&node, "/topics/t/stream", id, |seen| texts(seen).len() == 3).await;
    let gap = seen.iter().find(|it| it.name.as_deref() == Some("gap"));
    let expected = json!({"partition": 0, "from": 0, "to": 2, "reason": "deleted"});
    assert_eq!(gap.unwrap().data, Some(expected));
    assert_eq!(texts(&seen), ["?", "2", "3"]);
}

#[tokio::test(start_paused = true)]
async fn one_partition_can_be_followed() {
    let node = node_with_messages(6).await;
    let path = "/topics/t/stream?from=earliest&partition=1";
    let seen = events(&node, path, None, |seen| texts(seen).len() == 2).await;
    assert_eq!(texts(&seen), ["1", "4"]);
    let id = seen[1].id.as_deref();
    let resumed = events(&node, path, id, |seen| !texts(seen).is_empty()).await;
    assert_eq!(texts(&resumed), ["4"]);
    let response = node.get("/topics/t/stream?partition=3").await;
    assert_error(&response, 404, "unknown_partition");
}

#[tokio::test(start_paused = true)]
async fn the_last_event_of_a_burst_has_an_id_despite_many_partitions() {
    let node = node().await;
    node.create(json!({"name": "t", "partitions": 70})).await;
    for n in 0..3 {
        node.publish_to(n * 30, &n.to_string()).await;
    }
    let path = "/topics/t/stream?from=earliest";
    let seen = events(&node, path, None, |seen| texts(seen).len() == 3).await;
    let last = seen.last().unwrap();
    let id = last.id.as_deref().expect("the burst ends without an id");
    node.publish("t", "next").await;
    let resumed = events(&node, path, Some(id), |seen| !texts(seen).is_empty()).await;
    assert_eq!(texts(&resumed), ["next"]);
}
