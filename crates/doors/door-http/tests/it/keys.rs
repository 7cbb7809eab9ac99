//! Filters by key, and the starts `last:N` and `last-per-key`.

use std::time::Duration;

use futures_util::future::{join, join_all};
use model::Mode;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::node::{
    NDJSON, Node, assert_error, cursor, execute, messages, node, node_with, waiting_polls,
};
use crate::stream::{events, texts};
use crate::ws;

const PAUSE: Duration = Duration::from_millis(10);

/// Publishes messages in one request. The key of each is its text before the hyphen.
async fn publish(node: &Node, topic: &str, texts: &[impl AsRef<str>]) {
    let line = |text: &str| json!({"key": text.split('-').next(), "message": text}).to_string();
    let lines = Vec::from_iter(texts.iter().map(|it| line(it.as_ref()))).join("\n");
    let request = node.upload(&format!("/topics/{topic}/records"), NDJSON, lines);
    assert_eq!(execute(request).await.0, 200);
}

/// Publishes to `t` with ascending timestamps.
async fn publish_in_order(node: &Node, numbers: std::ops::Range<u32>) {
    for n in numbers {
        let key = ["a", "b", "c"][n as usize % 3];
        let timestamp = 1000 + n;
        let body =
            json!({"topic": "t", "key": key, "message": format!("{n:02}"), "timestamp": timestamp});
        node.post_ok("/publish", body).await;
    }
}

async fn switch(node: &Node, mode: Mode) {
    let topic = "t".parse().unwrap();
    node.broker.switch_mode(&topic, mode, None).await.unwrap();
}

/// Polls until a response is empty, and returns the messages sorted, with that response.
async fn drain(node: &Node, query: &str, from: &str) -> (Vec<String>, Value) {
    let query = format!("{query}&timeout_ms=0");
    let mut polled = node.get_ok(&format!("/poll?{query}&from={from}")).await;
    let mut all = Vec::new();
    while !messages(&polled).is_empty() {
        all.extend(messages(&polled).into_iter().map(str::to_owned));
        polled = node.poll_after(&query, &polled).await;
    }
    all.sort();
    (all, polled)
}

#[tokio::test(start_paused = true)]
async fn a_filter_selects_by_the_bytes_of_the_key() {
    let node = node().await;
    node.create(json!({"name": "t", "partitions": 3})).await;
    publish(&node, "t", &["a-1", "ab-2", "b-3", "a-4", "-5", "A-6"]).await;
    publish(&node, "u", &["b-7", "a-8"]).await;
    node.publish("t", "keyless").await;
    let binary =
        json!({"topic": "t", "key": "/wA=", "key_encoding": "base64", "message": "binary"});
    node.post_ok("/publish", binary).await;
    let cases: [(&str, &[&str]); 9] = [
        ("topic=t&key=a", &["a-1", "a-4"]),
        ("topic=t&key_prefix=a&max=1", &["a-1", "a-4", "ab-2"]),
        ("topic=t&key=", &["-5"]),
        ("topic=t&key=c", &[]),
        ("topic=t&key=/wA%3D&key_encoding=base64", &["binary"]),
        (
            "topic=t&key_prefix=/w%3D%3D&key_encoding=base64",
            &["binary"],
        ),
        ("topic=u&key_prefix=&partition=0", &["a-8", "b-7"]),
        ("topic=t,u&key=a&max=1", &["a-1", "a-4", "a-8"]),
        ("topic=*&key=b", &["b-3", "b-7"]),
    ];
    for (query, expected) in cases {
        assert_eq!(drain(&node, query, "earliest").await.0, expected, "{query}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_poll_cut_at_its_maximum_continues_with_the_next_match() {
    let node = node().await;
    publish(
        &node,
        "t",
        &["b-1", "b-2", "a-3", "a-4", "b-5", "a-6", "a-7"],
    )
    .await;
    for topics in ["t", "t*"] {
        let query = format!("topic={topics}&key=a&max=2");
        let first = node.get_ok(&format!("/poll?{query}&from=earliest")).await;
        assert_eq!(messages(&first), ["a-3", "a-4"]);
        let (all, _) = drain(&node, &query, "earliest").await;
        assert_eq!(all, ["a-3", "a-4", "a-6", "a-7"]);
    }
}

#[tokio::test(start_paused = true)]
async fn cursors_advance_while_nothing_matches() {
    let node = node_with(|it| it.options.heartbeat = Duration::from_secs(2)).await;
    publish(&node, "t", &["a-0"]).await;
    let started = Instant::now();
    let polls = ["t", "t", "t*"]
        .map(|it| node.spawn_get(&format!("/poll?topic={it}&key=a&timeout_ms=2000")));
    let mut socket = ws::open(&node, "/topics/t/ws?key=a").await;
    let stream = events(&node, "/topics/t/stream?key=a", None, |it| it.len() == 2);
    let publishing = async {
        for text in ["b-1", "b-2", "b-3"] {
            sleep(PAUSE).await;
            publish(&node, "t", &[text]).await;
        }
    };
    let (events, ()) = join(stream, publishing).await;
    let frame = ws::next(&mut socket).await;
    let mut cursors = vec![
        ("t", events[1].id.clone().unwrap()),
        ("t", cursor(&frame).to_owned()),
    ];
    for (topics, poll) in ["t", "t", "t*"].into_iter().zip(polls) {
        let (_, polled) = poll.await.unwrap();
        assert!(messages(&polled).is_empty());
        cursors.push((topics, cursor(&polled).to_owned()));
    }
    assert!(started.elapsed() >= Duration::from_secs(2));
    publish(&node, "t", &["c-4"]).await;
    for (topics, cursor) in cursors {
        let unfiltered = node
            .get_ok(&format!("/poll?topic={topics}&cursor={cursor}"))
            .await;
        assert_eq!(messages(&unfiltered), ["c-4"]);
    }
}

#[tokio::test(start_paused = true)]
async fn readers_of_different_keys_get_their_messages_once_across_changes_of_mode() {
    const KEYS: usize = 12;
    let node = node().await;
    node.create(json!({"name": "t", "partitions": 3})).await;
    let all = Vec::from_iter((0..180).map(|n| format!("k{}-{n}", n % KEYS)));
    let publishing = async {
        for (n, burst) in all.chunks(5).enumerate() {
            publish(&node, "t", burst).await;
            sleep(20 * PAUSE).await;
            if let 10 | 24 = n {
                switch(&node, if n == 10 { Mode::Gossip } else { Mode::Leader }).await;
            }
        }
    };
    let reader = async |n: usize| {
        // The prefix `k1` also matches `k10` and `k11`.
        let (filter, start) = match n % 4 {
            1 => (format!("key_prefix=k{n}"), format!("k{n}")),
            _ => (format!("key=k{n}"), format!("k{n}-")),
        };
        let expected = Vec::from_iter(all.iter().filter(|it| it.starts_with(&start)).cloned());
        let mut seen = Vec::new();
        if n.is_multiple_of(3) {
            let path = format!("/topics/t/stream?from=earliest&{filter}");
            seen = texts(&events(&node, &path, None, |it| texts(it).len() >= expected.len()).await);
        }
        let mut position = "from=earliest".to_owned();
        while seen.len() < expected.len() {
            let polled = node
                .get_ok(&format!("/poll?topic=t&{filter}&max=1&{position}"))
                .await;
            seen.extend(messages(&polled).into_iter().map(str::to_owned));
            position = format!("cursor={}", cursor(&polled));
            sleep(PAUSE * 10 * n as u32).await;
        }
        let by_key = |mut texts: Vec<String>| {
            texts.sort_by_key(|it| it.split('-').next().map(str::to_owned));
            texts
        };
        assert_eq!(by_key(seen), by_key(expected), "{filter}");
    };
    join(join_all((0..KEYS).map(reader)), publishing).await;
    assert_eq!(
        node.metric("hark_records_delivered_total").await,
        180 + 2 * 15
    );
}

#[tokio::test(start_paused = true)]
async fn waiting_polls_share_one_read() {
    const READERS: u64 = 20;
    let node = node().await;
    publish(&node, "t", &["x-0"]).await;
    let polls =
        Vec::from_iter((0..READERS).map(|n| node.spawn_get(&format!("/poll?topic=t&key=k{n}"))));
    // The shared read waits too.
    waiting_polls(&node, READERS + 1).await;
    publish(&node, "t", &["x-1"]).await;
    sleep(PAUSE).await;
    let all = Vec::from_iter((0..READERS).map(|n| format!("k{n}-2")));
    publish(&node, "t", &all).await;
    for (poll, expected) in polls.into_iter().zip(&all) {
        assert_eq!(messages(&poll.await.unwrap().1), [expected]);
    }
    sleep(Duration::from_secs(15)).await;
    assert_eq!(node.broker.monitor().counters().polls_waiting, 0);
}

#[tokio::test(start_paused = true)]
async fn waiting_polls_of_a_pattern_share_one_read_of_each_topic() {
    const READERS: u64 = 20;
    let node = node().await;
    for topic in ["t1", "t2"] {
        publish(&node, topic, &["x-0"]).await;
    }
    node.create(json!({"name": "t-empty"})).await;
    let poll = |n| node.spawn_get(&format!("/poll?topic=t*&key=k{n}&from=earliest"));
    let polls = Vec::from_iter((0..READERS).map(poll));
    waiting_polls(&node, READERS + 3).await;
    let all = Vec::from_iter((0..READERS).map(|n| format!("k{n}-2")));
    publish(&node, "t1", &["x-1"]).await;
    sleep(PAUSE).await;
    // A poll's own read counts every record that it examines.
    let examined = node.metric("hark_records_delivered_total").await;
    for topic in ["t1", "t2"] {
        publish(&node, topic, &["x-2"]).await;
    }
    publish(&node, "t2", &all[..10]).await;
    sleep(PAUSE).await;
    let delivered = node.metric("hark_records_delivered_total").await;
    assert_eq!(delivered - examined, 10);
    publish(&node, "t3", &all[10..]).await;
    for (poll, expected) in polls.into_iter().zip(&all) {
        assert_eq!(messages(&poll.await.unwrap().1), [expected]);
    }
    sleep(Duration::from_secs(15)).await;
    assert_eq!(node.broker.monitor().counters().polls_waiting, 0);
}

#[tokio::test(start_paused = true)]
async fn readers_of_a_pattern_get_their_messages_once_while_its_topics_change() {
    const KEYS: usize = 7;
    let node = node().await;
    node.create(json!({"name": "t", "partitions": 3})).await;
    let all = Vec::from_iter((0..300).map(|n| format!("k{}-{n:03}", n % KEYS)));
    let publishing = async {
        for (n, burst) in all.chunks(10).enumerate() {
            publish(&node, ["t", "t2", "t3"][n % (2 + n / 15)], burst).await;
            sleep(30 * PAUSE * (n as u32 % 3)).await;
            if let 8 | 22 = n {
                switch(&node, if n == 8 { Mode::Gossip } else { Mode::Leader }).await;
            }
        }
    };
    let reader = async |n: usize| {
        let expected = Vec::from_iter(all.iter().skip(n).step_by(KEYS).cloned());
        let mut seen = Vec::new();
        let mut position = "from=earliest".to_owned();
        while seen.len() < expected.len() {
            let path = format!("/poll?topic=t*&key=k{n}&max={}&{position}", 1 + n % 3);
            let polled = node.get_ok(&path).await;
            assert!(messages(&polled).len() <= 1 + n % 3);
            seen.extend(messages(&polled).into_iter().map(str::to_owned));
            position = format!("cursor={}", cursor(&polled));
            sleep(PAUSE * 10 * n as u32).await;
        }
        seen.sort();
        assert_eq!(seen, expected);
    };
    join(join_all((0..KEYS).map(reader)), publishing).await;
}

#[tokio::test(start_paused = true)]
async fn the_last_messages_are_counted_over_partitions_and_changes_of_mode() {
    let node = node().await;
    assert!(drain(&node, "topic=t", "last:3").await.0.is_empty());
    node.create(json!({"name": "t", "partitions": 3})).await;
    for (end, mode) in [(10, Mode::Gossip), (20, Mode::Leader), (30, Mode::Gossip)] {
        publish_in_order(&node, end - 10..end).await;
        for count in [0, 1, 4, 10, 11, 25, 99] {
            for (query, step) in [("topic=t", 1), ("topic=t*", 1), ("topic=t&key=a", 3)] {
                let newest = (0..end).step_by(step).rev().take(count).rev();
                let expected = Vec::from_iter(newest.map(|n| format!("{n:02}")));
                let (found, _) = drain(&node, query, &format!("last:{count}")).await;
                assert_eq!(found, expected, "{query}, last {count} of {end}");
            }
        }
        switch(&node, mode).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_last_messages_are_followed_by_new_ones_and_markers_do_not_count() {
    let node = node().await;
    for n in 0..4 {
        let message = json!({"topic": "t", "key": "a", "message": n.to_string()});
        let body = json!({"id": n.to_string(), "messages": [message]});
        node.post_ok("/transactions", body).await;
    }
    let page = node.get_ok("/topics/t/browse?max=1").await;
    let stream = events(&node, "/topics/t/stream?from=last:2", None, |it| {
        texts(it).len() == 3
    });
    let publishing = async {
        waiting_polls(&node, 1).await;
        node.publish("t", "new").await;
    };
    assert_eq!(texts(&join(stream, publishing).await.0), ["2", "3", "new"]);
    let after = |field: &str| format!("/poll?topic=t&cursor={}", page[field].as_str().unwrap());
    assert_eq!(messages(&node.get_ok(&after("head")).await), ["new"]);
    assert_error(&node.get(&after("next")).await, 400, "invalid_cursor");
}

#[tokio::test(start_paused = true)]
async fn streams_that_share_their_reads_keep_their_own_kind_of_cursor() {
    let node = node().await;
    publish(&node, "t", &["a-1"]).await;
    let follow = async |from: &str| {
        let path = format!("/topics/t/stream?from={from}");
        let all = events(&node, &path, None, |it| texts(it).len() == 4).await;
        let id = all.iter().rev().find_map(|it| it.id.as_deref()).unwrap();
        id.parse::<wire::Cursor>().unwrap().snapshot().is_some()
    };
    let publishing = async {
        for text in ["a-2", "a-3", "a-4"] {
            sleep(Duration::from_secs(1)).await;
            publish(&node, "t", &[text]).await;
        }
    };
    let starts = ["last-per-key", "earliest", "last-per-key", "earliest"];
    let streams = join_all(starts.map(follow));
    assert_eq!(
        join(streams, publishing).await.0,
        [true, false, true, false]
    );
}

#[tokio::test(start_paused = true)]
async fn the_newest_value_of_each_key_is_followed_by_all_later_ones() {
    let node = node().await;
    assert!(drain(&node, "topic=t", "last-per-key").await.0.is_empty());
    publish(&node, "t", &["a-1", "ab-2", "b-3", "a-4"]).await;
    switch(&node, Mode::Gossip).await;
    publish(&node, "t", &["b-5", "c-6", "c-7"]).await;
    let newest = ["ab-2", "a-4", "b-5", "c-7"];
    let cases: [(&str, &[&str]); 3] = [
        ("topic=t&max=1", &["a-4", "ab-2", "b-5", "c-7"]),
        ("topic=t&key_prefix=a&max=1", &["a-4", "ab-2"]),
        ("topic=t&key=c", &["c-7"]),
    ];
    for (query, expected) in cases {
        let (found, last) = drain(&node, query, "last-per-key").await;
        assert_eq!(found, expected, "{query}");
        assert_eq!(last["snapshot"], Value::Null);
    }
    let first = node.get_ok("/poll?topic=t&from=last-per-key").await;
    assert_eq!(first["snapshot"], true);

    let path = "/topics/t/stream?from=last-per-key";
    let all = events(&node, path, None, |it| texts(it).len() == 4).await;
    assert_eq!(texts(&all), newest);
    for (seen, event) in all
        .iter()
        .filter(|it| it.data.is_some())
        .enumerate()
        .take(3)
    {
        let rest = events(&node, path, event.id.as_deref(), |it| {
            texts(it).len() == 3 - seen
        });
        assert_eq!(texts(&rest.await), newest[seen + 1..]);
    }
    let stream = events(&node, path, None, |it| texts(it).len() == 6);
    let publishing = async {
        sleep(Duration::from_secs(1)).await;
        publish(&node, "t", &["a-8", "a-9"]).await;
    };
    assert_eq!(
        texts(&join(stream, publishing).await.0)[4..],
        ["a-8", "a-9"]
    );
    assert_error(
        &node.get("/poll?topic=t*&from=last-per-key").await,
        400,
        "invalid_from",
    );
    assert_error(
        &node.get("/topics/t/batches?from=last-per-key").await,
        400,
        "invalid_query",
    );
}

#[tokio::test(start_paused = true)]
async fn unusable_filters_and_starts_are_refused_with_the_reason() {
    let node = node().await;
    let long = format!("key={}", "k".repeat(1025));
    for (query, reason) in [
        ("key=a&key_prefix=a", "not both"),
        ("key=!&key_encoding=base64", "not base64"),
        (long.as_str(), "at most 1024 bytes"),
        ("key=a&group=g&consumer=c", "skip each other's messages"),
        (
            "from=last:1&group=g&consumer=c",
            "cannot be last:N or last-per-key in a group",
        ),
        ("from=last-per-key&partition=0", "partition"),
        ("from=last:10001", "up to 10000"),
        ("from=last:", "up to 10000"),
        ("from=last:1&cursor=x", "not both"),
    ] {
        for topics in ["t", "t*"] {
            let (status, body) = node.get(&format!("/poll?topic={topics}&{query}")).await;
            assert!(
                status == 400 && body.to_string().contains(reason),
                "{query}: {body}"
            );
        }
    }
    let (_, body) = node
        .post("/take", json!({"topic": "t", "group": "q", "key": "a"}))
        .await;
    assert!(
        body.to_string().contains("skip each other's messages"),
        "{body}"
    );
}
