//! Many subscribers of one topic, which share a read and its encodings.

use std::time::Duration;

use futures_util::future::{join, join_all};
use model::Mode;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::node::{Node, messages, node, waiting_polls};
use crate::stream::{events, texts};
use crate::ws;

const STREAM: &str = "/topics/t/stream?from=earliest";
const PAUSE: Duration = Duration::from_millis(10);

/// Returns the messages in groups of one key, each in its order of arrival.
fn by_key(mut messages: Vec<String>) -> Vec<String> {
    messages.sort_by_key(|it| it.chars().next());
    messages
}

/// Publishes a message whose first character is its key.
async fn publish(node: &Node, message: &str) {
    let record = json!({"topic": "t", "key": message.get(..1), "message": message});
    node.post_ok("/publish", record).await;
}

async fn over_socket(node: &Node, count: usize, pause: Duration) -> Vec<Value> {
    let mut socket = ws::open(node, "/topics/t/ws?from=earliest").await;
    let mut frames = Vec::new();
    while frames.len() < count {
        frames.push(ws::next(&mut socket).await);
        sleep(pause).await;
    }
    frames
}

#[tokio::test(start_paused = true)]
async fn early_late_and_slow_subscribers_get_every_message_once_across_changes_of_mode() {
    let node = node().await;
    node.create(json!({"name": "t", "partitions": 3})).await;
    let padding = |n: usize| " ".repeat([0, 0, 0, 5_000, 0, 0, 40_000][n % 7]);
    let all = Vec::from_iter((0..120).map(|n| format!("{}-{n}{}", n % 5, padding(n))));
    let publishing = async {
        for (n, burst) in all.chunks(4).enumerate() {
            for message in burst {
                publish(&node, message).await;
            }
            sleep(PAUSE).await;
            if let 10 | 20 = n {
                let mode = if n == 10 { Mode::Gossip } else { Mode::Leader };
                node.broker
                    .switch_mode(&"t".parse().unwrap(), mode, None)
                    .await
                    .unwrap();
            }
        }
    };
    let subscriber = async |n: u32| {
        sleep(PAUSE * n).await;
        if n.is_multiple_of(2) {
            return texts(&events(&node, STREAM, None, |it| texts(it).len() >= all.len()).await);
        }
        let frames = over_socket(&node, all.len(), PAUSE * (n % 3)).await;
        Vec::from_iter(frames.iter().map(|it| {
            it["record"]["message"]
                .as_str()
                .unwrap_or_else(|| panic!("{it}"))
                .to_owned()
        }))
    };
    let (seen, ()) = join(join_all((0..12).map(subscriber)), publishing).await;
    for (n, seen) in seen.into_iter().enumerate() {
        assert!(by_key(seen) == by_key(all.clone()), "subscriber {n}");
    }
}

#[tokio::test(start_paused = true)]
async fn subscribers_share_one_read_and_each_can_resume_after_any_message() {
    const SUBSCRIBERS: u64 = 50;
    let node = node().await;
    node.create(json!({"name": "t", "partitions": 1})).await;
    let streams = (0..SUBSCRIBERS).map(|_| events(&node, STREAM, None, |it| texts(it).len() == 4));
    let publishing = async {
        waiting_polls(&node, SUBSCRIBERS).await;
        publish(&node, "a").await;
        // The shared read waits too.
        waiting_polls(&node, SUBSCRIBERS + 1).await;
        let lines = ["b", "c", "d"]
            .map(|it| format!("{{\"message\":\"{it}\"}}\n"))
            .concat();
        let published = node
            .upload("/topics/t/records", "application/x-ndjson", lines)
            .send()
            .await;
        assert_eq!(published.status(), 200);
    };
    let (seen, ()) = join(join_all(streams), publishing).await;
    assert!(seen.iter().all(|it| *it == seen[0]));
    assert_eq!(
        node.metric("hark_records_delivered_total").await,
        4 * SUBSCRIBERS as usize
    );
    for (at, event) in seen[0].iter().enumerate() {
        let path = format!(
            "/poll?topic=t&timeout_ms=0&cursor={}",
            event.id.as_ref().unwrap()
        );
        assert_eq!(
            messages(&node.get_ok(&path).await),
            ["a", "b", "c", "d"][at..]
        );
    }
}
