//! The gRPC door, with a client in Rust and one in Python.

mod admin;
mod client;
mod fan_out;
mod faults;
mod keys;
mod multi_topic;
mod protocol;
mod python;
mod queues;
mod scheduled;
mod transactions;

use futures_util::TryStreamExt as _;
use grpc_api::publish_response::Outcome;
use grpc_api::{
    CommitRequest, Done, Header, PublishRequest, Receipt, Record, SubscribeRequest,
    SubscribeResponse, UnsubscribeRequest,
};
use serde_json::json;
use sorted::SortedMap;
use tempfile::TempDir;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Endpoint;
use tonic::{Code, Streaming};

pub(crate) use self::client::{Hark, code_of, message};
use crate::fixtures::{Node, single};
use crate::login::Secured;
use crate::{DEADLINE, until};

async fn start() -> (TempDir, Node, Hark) {
    let (dir, node) = single(&[]).await;
    let hark = Hark::of(&node);
    (dir, node, hark)
}

async fn create(node: &Node, topic: serde_json::Value) {
    node.post("/admin/topics", Some(topic)).await.unwrap();
}

fn follow(topic: &str, start: &str) -> SubscribeRequest {
    SubscribeRequest {
        topic: topic.to_owned(),
        start: start.to_owned(),
        ..SubscribeRequest::default()
    }
}

fn member(topic: &str, consumer: &str) -> SubscribeRequest {
    SubscribeRequest {
        group: "g".to_owned(),
        consumer: consumer.to_owned(),
        ..follow(topic, "")
    }
}

async fn next(stream: &mut Streaming<SubscribeResponse>) -> SubscribeResponse {
    timeout(DEADLINE, stream.message())
        .await
        .unwrap()
        .unwrap()
        .unwrap()
}

async fn records(stream: &mut Streaming<SubscribeResponse>, count: usize) -> (Vec<Record>, String) {
    let mut records = Vec::new();
    loop {
        let response = next(stream).await;
        records.extend(response.records);
        if records.len() >= count {
            return (records, response.cursor);
        }
    }
}

/// Publishes over one stream, and returns a receipt or an error code for each message.
async fn publish_all(hark: &Hark, messages: Vec<PublishRequest>) -> Vec<Result<Receipt, String>> {
    let responses = hark
        .publish_stream(tokio_stream::iter(messages))
        .await
        .unwrap();
    let outcomes = responses.map_ok(|response| match response.outcome.unwrap() {
        Outcome::Receipt(receipt) => Ok(receipt),
        Outcome::Error(error) => Err(error.code),
    });
    timeout(DEADLINE, outcomes.try_collect())
        .await
        .unwrap()
        .unwrap()
}

fn number(record: &Record) -> usize {
    str::from_utf8(record.message())
        .unwrap()
        .trim()
        .parse()
        .unwrap()
}

async fn commit(hark: &Hark, consumer: &str, cursor: String) -> Result<Done, tonic::Status> {
    let group = "g".to_owned();
    let consumer = consumer.to_owned();
    hark.call(
        "Commit",
        CommitRequest {
            group,
            consumer,
            cursor,
        },
    )
    .await
}

#[tokio::test]
async fn a_message_is_read_unchanged_over_grpc_and_http() {
    let (_dir, node, hark) = start().await;
    let mut live = hark.subscribe(follow("t", "")).await;
    assert!(
        next(&mut live).await.records.is_empty(),
        "it begins before the topic"
    );
    let header = |name: &str, value: Option<&'static [u8]>| Header {
        name: name.to_owned(),
        value: value.map(Into::into),
    };
    let sent = PublishRequest {
        key: Some("k".into()),
        headers: vec![
            header("a", Some(b"1")),
            header("a", None),
            header("ü", Some(b"")),
        ],
        timestamp: Some(5),
        ..message("t", *b"\0\xff")
    };
    let receipt = hark
        .clone()
        .with_gzip()
        .publish(sent.clone())
        .await
        .unwrap();
    assert_eq!(
        (receipt.offset, receipt.copies, &*receipt.mode),
        (0, 1, "leader")
    );
    assert_eq!(receipt.nodes, [0]);
    let (read, cursor) = records(&mut live, 1).await;
    let got = (
        &read[0].key,
        &read[0].message,
        &read[0].headers,
        read[0].timestamp,
    );
    assert_eq!(got, (&sent.key, &sent.message, &sent.headers, 5));
    assert_eq!(
        node.get("/topics/t/last").await.unwrap()["record"]["message"],
        "AP8="
    );

    let deletion = json!({"topic": "t", "key": "k", "message": null});
    node.post("/publish", Some(deletion)).await.unwrap();
    let polled = node
        .get(&format!("/poll?topic=t&cursor={cursor}"))
        .await
        .unwrap();
    assert_eq!(polled["records"][0]["offset"], 1);
    let mut resumed = hark
        .subscribe(SubscribeRequest {
            cursor,
            ..follow("t", "")
        })
        .await;
    let (read, _) = records(&mut resumed, 1).await;
    assert_eq!(
        (read.len(), read[0].offset, &read[0].message),
        (1, 1, &None)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_with_an_id_is_stored_once() {
    let (_dir, node) = single(&[]).await;
    let with_id = |id: &str, text: &str| PublishRequest {
        id: id.to_owned(),
        ..message("t", text)
    };
    let hark = Hark::of(&node);
    for is_repeat in [false, true] {
        let receipt = hark.publish(with_id("a", "0")).await.unwrap();
        assert_eq!((receipt.offset, receipt.duplicate), (0, is_repeat));
    }
    let long = "x".repeat(2000);
    let sent = [("a", "other"), ("b", "1"), (&long, "2"), ("b", "1")];
    let outcomes = publish_all(&hark, sent.map(|(id, text)| with_id(id, text)).to_vec()).await;
    let place = |it: Result<Receipt, String>| it.map(|it| (it.offset, it.duplicate));
    let reused = Err("id_reused".to_owned());
    let invalid = Err("invalid_request".to_owned());
    let expected = [reused, Ok((1, false)), invalid, Ok((1, true))];
    assert_eq!(Vec::from_iter(outcomes.into_iter().map(place)), expected);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_keeps_its_order_and_a_bad_message_fails_alone() {
    let (_dir, node) = single(&[]).await;
    create(
        &node,
        json!({"name": "t", "partitions": 3, "config": {"max_message_bytes": 2000}}),
    )
    .await;
    create(&node, json!({"name": "g", "mode": "gossip"})).await;
    let request = |n: usize| {
        let usual = message(["t", "g", "t", "new"][n % 4], n.to_string());
        match (n % 1000, n % 4, n / 3000) {
            (100, ..) => (message("t", [b'x'; 3000]), Some("message_too_large")),
            (101, ..) => (message("no topic", ""), Some("invalid_topic_name")),
            (102, ..) => (
                PublishRequest {
                    partition: Some(9),
                    ..usual
                },
                Some("unknown_partition"),
            ),
            (103, ..) => (
                PublishRequest {
                    acks: "local".to_owned(),
                    ..usual
                },
                None,
            ),
            (_, 0 | 2, 0) => (
                PublishRequest {
                    partition: Some(n as u32 % 3),
                    ..usual
                },
                None,
            ),
            _ => (
                PublishRequest {
                    key: Some((n % 7).to_string().into()),
                    ..usual
                },
                None,
            ),
        }
    };
    let (sent, expected): (Vec<_>, Vec<_>) = (0..12_000).map(request).unzip();
    let hark = Hark::of(&node);
    let mut places = SortedMap::new();
    let outcomes = publish_all(&hark, sent).await;
    assert!(
        outcomes
            .iter()
            .map(|it| it.as_ref().err().map(String::as_str))
            .eq(expected)
    );
    for (n, receipt) in outcomes
        .into_iter()
        .enumerate()
        .filter_map(|(n, it)| Some((n, it.ok()?)))
    {
        places.insert((receipt.topic, receipt.partition, receipt.offset), n);
    }
    for ((a, earlier), (b, later)) in places.iter().zip(places.iter().skip(1)) {
        assert!((&a.0, a.1) != (&b.0, b.1) || earlier < later, "{a:?} {b:?}");
    }
    for topic in ["t", "g", "new"] {
        let count = places.keys().filter(|place| place.0 == topic).count();
        let (read, _) = records(&mut hark.subscribe(follow(topic, "earliest")).await, count).await;
        let at = |it: &Record| places[&(topic.to_owned(), it.partition, it.offset)];
        assert!(read.len() == count && read.iter().all(|it| at(it) == number(it)));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_messages_pass_and_larger_ones_are_refused() {
    let (_dir, node) = single(&["--max-message-bytes", "16MiB"]).await;
    let hark = Hark::of(&node);
    let large = Vec::from_iter((0..15_u32 << 20).map(|n| (n % 251) as u8));
    hark.publish(message("t", large.clone())).await.unwrap();
    let sent = [large.clone(), vec![0; 17 << 20], b"small".to_vec()].map(|it| message("t", it));
    let outcomes = publish_all(&hark, sent.into()).await;
    let outcomes = Vec::from_iter(
        outcomes
            .into_iter()
            .map(|it| it.map(|receipt| receipt.offset)),
    );
    assert_eq!(
        outcomes,
        [Ok(1), Err("message_too_large".to_owned()), Ok(2)]
    );
    let (read, _) = records(&mut hark.subscribe(follow("t", "earliest")).await, 3).await;
    assert!(
        read.iter()
            .map(Record::message)
            .eq([&large[..], &large, b"small"])
    );
    for hark in [hark.clone(), hark.with_gzip()] {
        let refused = hark
            .publish(message("t", vec![0; 33 << 20]))
            .await
            .unwrap_err();
        assert_eq!(
            (refused.code(), code_of(&refused)),
            (Code::ResourceExhausted, Some("body_too_large"))
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_reader_delays_nobody_stays_in_its_group_and_misses_nothing() {
    const COUNT: usize = 20_000;
    let (_dir, node) = single(&[]).await;
    create(&node, json!({"name": "t"})).await;
    // All streams share one connection, whose flow-control window exceeds the sum of the slow streams' windows.
    let endpoint = Endpoint::from_shared(node.url())
        .unwrap()
        .initial_stream_window_size(64 << 10);
    let hark = Hark::new(&endpoint, None);
    let in_group = SubscribeRequest {
        session_timeout_ms: Some(5000),
        ..member("t", "slow")
    };
    let mut slow = [
        hark.subscribe(follow("t", "earliest")).await,
        hark.subscribe(in_group).await,
    ];
    let mut generation = 0;
    while generation == 0 {
        generation = next(&mut slow[1]).await.generation;
    }
    let mut quick = hark.subscribe(follow("t", "earliest")).await;

    let sent = Vec::from_iter((0..COUNT).map(|n| message("t", format!("{n:1000}"))));
    let (outcomes, (read, _)) = tokio::join!(publish_all(&hark, sent), records(&mut quick, COUNT));
    assert!(outcomes.iter().all(Result::is_ok) && read.iter().map(number).eq(0..COUNT));
    let delivered = node.status().await.unwrap().counters.records_delivered;
    assert!(
        delivered < 2 * COUNT as u64,
        "it has read ahead for the slow ones: {delivered}"
    );

    let heard = async || {
        node.get("/admin/groups/g").await.unwrap()["members"][0]["last_heard"]
            .as_i64()
            .unwrap()
    };
    let stalled = heard().await;
    until("it is heard after its timeout", async || {
        heard().await > stalled + 6000
    })
    .await;
    assert_eq!(
        node.get("/admin/groups/g").await.unwrap()["generation"],
        generation
    );
    for stream in &mut slow {
        assert!(
            records(stream, COUNT)
                .await
                .0
                .iter()
                .map(number)
                .eq(0..COUNT)
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_shares_partitions_and_continues_at_its_commits() {
    let (_dir, node) = single(&[]).await;
    create(&node, json!({"name": "t", "partitions": 2})).await;
    let hark = Hark::of(&node);
    let mut streams = [
        hark.subscribe(member("t", "a")).await,
        hark.subscribe(member("t", "b")).await,
    ];
    for stream in &mut streams {
        while next(stream)
            .await
            .assignment
            .iter()
            .flat_map(|it| &it.partitions)
            .count()
            != 1
        {}
    }
    let spread = |n: u32| PublishRequest {
        partition: Some(n % 2),
        ..message("t", n.to_string())
    };
    publish_all(&hark, Vec::from_iter((0..20).map(spread))).await;
    let [mut a, mut b] = streams;
    let (of_a, cursor) = records(&mut a, 10).await;
    let (of_b, _) = records(&mut b, 10).await;
    assert!(of_a.iter().all(|it| it.partition != of_b[0].partition));

    // Only `a` commits. After `b` leaves, `a` receives `b`'s records, and none of its own again.
    commit(&hark, "a", cursor).await.unwrap();
    drop(b);
    let leave = UnsubscribeRequest {
        group: "g".to_owned(),
        consumer: "b".to_owned(),
    };
    hark.call::<Done>("Unsubscribe", leave).await.unwrap();
    let (again, cursor) = records(&mut a, 10).await;
    assert_eq!(again, of_b);
    commit(&hark, "a", cursor).await.unwrap();
    drop(a);
    hark.publish(message("t", "20")).await.unwrap();
    let (rest, _) = records(&mut hark.subscribe(member("t", "a")).await, 1).await;
    assert_eq!(Vec::from_iter(rest.iter().map(number)), [20]);
}

#[tokio::test]
async fn members_read_without_committing_over_both_protocols() {
    let (_dir, node, hark) = start().await;
    hark.publish(message("t", "0")).await.unwrap();
    let looking = SubscribeRequest {
        commit: Some(false),
        prefer: Some(0),
        start: "latest".to_owned(),
        ..member("t", "a")
    };
    let mut stream = hark.subscribe(looking).await;
    while next(&mut stream).await.generation == 0 {}
    hark.publish(message("t", "1")).await.unwrap();
    assert_eq!(number(&records(&mut stream, 1).await.0[0]), 1);
    drop(stream);

    let mut poll = json!({"topic": "t", "group": "g", "consumer": "a", "max": 1, "commit": false, "prefer": 0});
    for expected in ["0", "1"] {
        let answer = node.post("/poll", Some(poll.clone())).await.unwrap();
        assert_eq!(answer["records"][0]["message"], expected);
        poll["cursor"] = answer["cursor"].clone();
    }
    assert_eq!(
        node.get("/admin/groups/g").await.unwrap()["commits"],
        json!([])
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn streams_end_when_their_right_or_token_is_revoked() {
    let it = Secured::start(&[]).await;
    it.add_user("app", "read,write t --group g");
    let token = it.admin("token add ci --for app").ok();
    let endpoint = Endpoint::from_shared(it.node.url()).unwrap();
    let hark = Hark::new(&endpoint, Some(format!("Bearer {}", token.trim())));
    let (send, sent) = mpsc::channel(1);
    let mut receipts = hark
        .publish_stream(ReceiverStream::new(sent))
        .await
        .unwrap();
    send.send(message("t", "m")).await.unwrap();
    receipts.message().await.unwrap().unwrap();
    let mut readers = [
        hark.subscribe(member("t", "c")).await,
        hark.subscribe(follow("t", "earliest")).await,
    ];
    for (reader, right) in readers.iter_mut().zip(["--group g", "t"]) {
        records(reader, 1).await;
        it.admin(&format!("acl remove app read {right}")).ok();
        let ended = timeout(DEADLINE, reader.message()).await.unwrap();
        assert_eq!(ended.unwrap_err().code(), Code::PermissionDenied);
    }

    let mut foreign = hark
        .publish_stream(tokio_stream::iter([message("other", "m")]))
        .await
        .unwrap();
    let refused = foreign.message().await.unwrap().unwrap().outcome;
    assert!(matches!(refused, Some(Outcome::Error(error)) if error.code == "not_authorized"));
    assert_eq!(
        foreign.message().await.unwrap_err().code(),
        Code::PermissionDenied
    );

    it.admin("token revoke ci --for app").ok();
    let ended = timeout(DEADLINE, receipts.message()).await.unwrap();
    assert_eq!(ended.unwrap_err().code(), Code::Unauthenticated);
}
