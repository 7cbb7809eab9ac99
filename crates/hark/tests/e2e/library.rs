//! The `hark-client` library, used as an application would use it, against real nodes.

mod keys;
mod multi_topic;
mod queues;
mod quotas;
mod transactions;

use std::time::Duration;

use hark_client::{
    Client, ConsumerBuilder, Error, ErrorCode, GroupConsumer, Message, NewTopic, Producer,
    ReceivedMessage, Request, Start, TopicUpdate,
};
use sorted::SortedSet;
use tempfile::TempDir;
use tokio::runtime::Builder;
use tokio::time::{sleep, timeout};

use crate::DEADLINE;
use crate::fixtures::{self, single};
use crate::login::Secured;

/// A session timeout that is short, but outlasts two stalls of the machine in a row.
const SESSION: Duration = Duration::from_secs(5);

/// Fails the test if the future hangs, and fails to compile if it is not `Send`.
async fn soon<T>(future: impl Future<Output = T> + Send) -> T {
    timeout(DEADLINE, future).await.unwrap()
}

async fn start() -> (TempDir, fixtures::Node, Client) {
    let (dir, node) = single(&[]).await;
    let client = soon(Client::connect(&node.url())).await.unwrap();
    (dir, node, client)
}

async fn create(client: &Client, partitions: u32) -> Producer {
    let topic = NewTopic {
        name: "t".to_owned(),
        partitions: Some(partitions),
        ..NewTopic::default()
    };
    soon(client.create_topic(&topic)).await.unwrap();
    soon(client.producer("t").connect()).await.unwrap()
}

async fn publish(producer: &Producer, numbers: std::ops::Range<u32>) {
    for number in numbers {
        producer.enqueue(number.to_string()).await;
    }
    soon(producer.flush()).await.unwrap();
}

fn number(message: &ReceivedMessage) -> u32 {
    message.text().unwrap().parse().unwrap()
}

fn from_start(client: &Client) -> ConsumerBuilder {
    client.consumer("t").start(Start::Earliest)
}

async fn join(client: &Client) -> GroupConsumer {
    let member = from_start(client).session_timeout(SESSION);
    soon(member.join("g")).await.unwrap()
}

#[tokio::test]
async fn messages_with_ids_keep_their_order_and_a_reused_id_fails_alone() {
    let (_dir, _node, client) = start().await;
    let producer = create(&client, 1).await;
    let with_id = |id: &str, text: &'static str| Message::new(text).id(id);
    let sent = [
        Message::new("0"),
        with_id("a", "1"),
        with_id("a", "other"),
        Message::new("2"),
        with_id("a", "1"),
        with_id("b", "3"),
    ];
    let mut pending = Vec::new();
    let mut outcomes = Vec::new();
    for message in sent {
        pending.push(producer.enqueue(message).await);
    }
    for receipt in pending {
        outcomes.push(
            soon(receipt)
                .await
                .map(|it| it.offset)
                .map_err(|it| it.code()),
        );
    }
    let reused = Err(Some(ErrorCode::IdReused));
    assert_eq!(outcomes, [Ok(0), Ok(1), reused, Ok(2), Ok(1), Ok(3)]);
}

#[test]
fn messages_that_end_with_their_runtime_fail_the_next_flush() {
    let runtime = || Builder::new_current_thread().enable_all().build().unwrap();
    let (_dir, _node, producer) = runtime().block_on(async {
        let (dir, node, client) = start().await;
        let producer = create(&client, 1).await;
        producer.enqueue("lost").await;
        (dir, node, producer)
    });
    let flushed = runtime().block_on(producer.flush());
    assert!(matches!(flushed, Err(Error::Stopped)), "{flushed:?}");
}

#[tokio::test]
async fn keys_headers_and_tombstones_arrive_unchanged() {
    let (_dir, _node, client) = start().await;
    let producer = create(&client, 1).await;
    let binary = Message::new(vec![0xff, 0])
        .key(vec![0xfe])
        .header("h", vec![0xfd])
        .timestamp_ms(7);
    let mut pending = Vec::new();
    for message in [binary, Message::new("").key(""), Message::tombstone("k")] {
        pending.push(producer.enqueue(message).await);
    }
    // Queued messages outlive their producer.
    drop(producer);
    let mut alone = soon(from_start(&client).subscribe()).await.unwrap();
    let mut member = join(&client).await;
    let expected: [(&[u8], Option<&[u8]>); 3] =
        [(&[0xfe], Some(&[0xff, 0])), (b"", Some(b"")), (b"k", None)];
    for (receipt, (key, value)) in pending.into_iter().zip(expected) {
        let receipt = soon(receipt).await.unwrap();
        let message = soon(alone.recv()).await.unwrap();
        assert_eq!(
            (message.key.as_deref(), message.value.as_deref()),
            (Some(key), value)
        );
        assert_eq!(
            (receipt.offset, receipt.timestamp, receipt.copies),
            (message.offset, message.timestamp_ms, 1)
        );
        assert_eq!(
            message.header("h"),
            (message.timestamp_ms == 7).then_some(&[0xfd][..])
        );
        assert_eq!(soon(member.recv()).await.unwrap(), message);
        if let Ok(key) = str::from_utf8(key) {
            assert_eq!(
                client.last("t", Some(key)).await.unwrap(),
                value.map(|_| message)
            );
        }
    }
    assert_eq!(client.last("t", Some("absent")).await.unwrap(), None);
}

#[tokio::test]
async fn a_consumer_resumes_at_its_cursor_and_survives_cancellation() {
    let (_dir, _node, client) = start().await;
    let producer = create(&client, 3).await;
    publish(&producer, 9000..9010).await;
    let mut latest = soon(client.consumer("t").subscribe()).await.unwrap();
    publish(&producer, 0..3000).await;
    let mut seen = Vec::new();
    soon(async {
        while seen.len() < 3000 {
            tokio::select! {
                biased;
                message = latest.recv() => seen.push(number(&message.unwrap())),
                () = tokio::task::yield_now() => continue,
            }
            if seen.len() % 700 == 0 {
                let cursor = latest.cursor().unwrap();
                latest = client.consumer("t").resume(&cursor).await.unwrap();
            }
        }
    })
    .await;
    seen.sort_unstable();
    assert_eq!(seen, Vec::from_iter(0..3000));
}

#[tokio::test]
async fn a_consumer_decodes_a_compressed_batch_from_its_middle() {
    let (_dir, _node, client) = start().await;
    create(&client, 1).await;
    let mut batch = wire::BatchBuilder::new(model::Timestamp::default());
    for number in 0..3 {
        let value = Some(number.to_string().into());
        batch
            .push(&model::Record {
                value,
                ..model::Record::default()
            })
            .unwrap();
    }
    let batch = compress::build(batch, wire::Compression::Gzip).unwrap();
    let request = Request::post(&["topics", "t", "batches"]).query("partition", 0);
    let request = request.body("application/octet-stream", batch.bytes().clone());
    client.call_bytes(&request).await.unwrap();
    let mut consumer = client
        .consumer("t")
        .start(Start::Offset(1))
        .subscribe()
        .await
        .unwrap();
    for expected in [1, 2] {
        assert_eq!(number(&soon(consumer.recv()).await.unwrap()), expected);
    }
}

#[tokio::test]
async fn two_members_share_a_topic_and_process_each_message_once() {
    let (_dir, _node, client) = start().await;
    let producer = create(&client, 4).await;
    publish(&producer, 0..200).await;
    let mut first = join(&client).await;
    let mut seen = vec![number(&soon(first.recv()).await.unwrap())];
    // The first member holds a message through a rebalance, for longer than its session.
    let mut second = join(&client).await;
    sleep(SESSION + Duration::from_secs(1)).await;
    soon(first.commit()).await.unwrap();
    publish(&producer, 200..400).await;
    let mut partitions = [SortedSet::new(), SortedSet::new()];
    while seen.len() < 400 {
        let (index, message) = tokio::select! {
            message = soon(first.recv()) => (0, message.unwrap()),
            message = soon(second.recv()) => (1, message.unwrap()),
        };
        seen.push(number(&message));
        partitions[index].insert(message.partition);
        [&mut first, &mut second][index].mark_processed();
    }
    seen.sort_unstable();
    assert_eq!(seen, Vec::from_iter(0..400));
    assert!(
        partitions[0].len() >= 2 && partitions[1].len() == 2,
        "{partitions:?}"
    );

    soon(second.close()).await.unwrap();
    publish(&producer, 400..440).await;
    for _ in 0..40 {
        assert!(number(&soon(first.recv()).await.unwrap()) >= 400);
    }
}

#[tokio::test]
async fn the_next_member_gets_only_the_unprocessed_messages() {
    let (_dir, _node, client) = start().await;
    publish(&create(&client, 1).await, 0..5).await;
    for next in 0..3 {
        // The session outlasts the test, so the next member can join only if this one leaves the group explicitly.
        let member = from_start(&client).session_timeout(DEADLINE * 5);
        let mut member = soon(member.join("g")).await.unwrap();
        assert_eq!(number(&soon(member.recv()).await.unwrap()), next);
        member.mark_processed();
        soon(member.recv()).await.unwrap();
        match next {
            0 => soon(member.close()).await.unwrap(),
            _ => drop(member),
        }
    }
}

#[tokio::test]
async fn topics_are_administered_and_errors_have_codes() {
    let (_dir, _node, client) = start().await;
    let producer = create(&client, 2).await;
    let again = NewTopic {
        name: "t".to_owned(),
        ..NewTopic::default()
    };
    let exists = client.create_topic(&again).await.unwrap_err();
    assert_eq!(exists.code(), Some(ErrorCode::TopicExists));
    let update = TopicUpdate {
        max_message_bytes: Some(Some(2000)),
        ..TopicUpdate::default()
    };
    soon(client.configure_topic("t", &update)).await.unwrap();
    let described = soon(client.describe_topic("t")).await.unwrap();
    assert_eq!(
        (
            described.partitions.len(),
            described.config.max_message_bytes
        ),
        (2, Some(2000))
    );
    assert_eq!(soon(client.list_topics()).await.unwrap()[0].name, "t");

    // The server rejects the first message. The producer then knows the limit, and rejects the second itself.
    for _ in 0..2 {
        let error = soon(producer.send(vec![0; 3000])).await.unwrap_err();
        assert_eq!(
            (error.code(), error.is_outcome_unknown()),
            (Some(ErrorCode::MessageTooLarge), false)
        );
        soon(producer.send("small")).await.unwrap();
    }
    assert!(producer.flush().await.is_err() && producer.flush().await.is_ok());

    soon(client.delete_topic("t")).await.unwrap();
    for (name, code) in [
        ("t", ErrorCode::UnknownTopic),
        ("a/b", ErrorCode::InvalidTopicName),
    ] {
        assert_eq!(
            client.describe_topic(name).await.unwrap_err().code(),
            Some(code)
        );
    }
}

#[tokio::test]
async fn clients_follow_a_topic_that_gains_partitions() {
    let (_dir, _node, client) = start().await;
    let producer = create(&client, 1).await;
    let mut alone = from_start(&client).subscribe().await.unwrap();
    let mut member = join(&client).await;
    publish(&producer, 0..10).await;
    let update = TopicUpdate {
        partitions: Some(3),
        ..TopicUpdate::default()
    };
    client.configure_topic("t", &update).await.unwrap();
    publish(&producer, 10..20).await;
    let mut seen = [SortedSet::new(), SortedSet::new()];
    for _ in 0..20 {
        seen[0].insert(number(&soon(alone.recv()).await.unwrap()));
        seen[1].insert(number(&soon(member.recv()).await.unwrap()));
        member.mark_processed();
    }
    assert_eq!(seen, [(); 2].map(|()| SortedSet::from_iter(0..20)));
}

#[tokio::test]
async fn nothing_hangs_during_an_outage_and_the_producer_recovers() {
    let (_dir, mut node, client) = start().await;
    create(&client, 1).await;
    let producer = client.producer("t").retry_for(Duration::from_secs(1));
    let producer = producer.connect().await.unwrap();
    producer.send("0").await.unwrap();
    let member = join(&client).await;
    let mut alone = from_start(&client).subscribe().await.unwrap();
    node.kill();
    producer.enqueue("lost").await;
    assert!(soon(producer.flush()).await.unwrap_err().is_transient());
    assert!(soon(member.close()).await.is_err());
    node.up().await.unwrap();
    soon(producer.send("1")).await.unwrap();
    for expected in [0, 1] {
        assert_eq!(number(&soon(alone.recv()).await.unwrap()), expected);
    }
}

#[tokio::test]
async fn a_producer_still_waits_for_a_restart_after_a_failed_batch() {
    let (_dir, mut node, client) = start().await;
    let producer = create(&client, 1).await;
    soon(client.delete_topic("t")).await.unwrap();
    create(&client, 1).await;
    let replaced = soon(producer.send("old")).await.unwrap_err();
    assert_eq!(replaced.code(), Some(ErrorCode::TopicReplaced));
    node.kill();
    let receipt = producer.enqueue("new").await;
    sleep(Duration::from_secs(2)).await;
    node.up().await.unwrap();
    assert_eq!(soon(receipt).await.unwrap().offset, 0);
}

#[tokio::test]
async fn a_member_commits_and_closes_after_its_topic_was_deleted() {
    let (_dir, _node, client) = start().await;
    publish(&create(&client, 1).await, 0..2).await;
    let mut member = join(&client).await;
    soon(member.recv()).await.unwrap();
    soon(client.delete_topic("t")).await.unwrap();
    publish(&create(&client, 1).await, 0..2).await;
    soon(member.commit()).await.unwrap();
    soon(member.recv()).await.unwrap();
    soon(client.delete_topic("t")).await.unwrap();
    member.mark_processed();
    soon(member.close()).await.unwrap();
}

#[tokio::test]
async fn clients_fail_over_when_their_only_configured_node_is_killed() {
    let mut cluster = fixtures::Cluster::form(3).await;
    let client = Client::connect(&cluster.node(0).url()).await.unwrap();
    let producer = create(&client, 3).await;
    let mut alone = from_start(&client).subscribe().await.unwrap();
    let mut member = join(&client).await;
    assert!(producer.send("0").await.unwrap().copies >= 2);
    for number in 1..2000 {
        producer.enqueue(number.to_string()).await;
        if number % 100 == 0 {
            sleep(Duration::from_millis(2)).await;
        }
        if number == 1000 {
            cluster.node(0).kill();
        }
    }
    soon(producer.flush()).await.unwrap();
    let mut seen = SortedSet::new();
    for _ in 0..2000 {
        assert!(seen.insert(number(&soon(alone.recv()).await.unwrap())));
    }
    while !seen.is_empty() {
        seen.remove(&number(&soon(member.recv()).await.unwrap()));
        member.mark_processed();
    }
    assert_eq!(
        client.describe_topic("t").await.unwrap().records,
        Some(2000)
    );
}

#[tokio::test]
async fn a_member_sends_heartbeats_while_an_error_waits_for_recv() {
    let (_dir, mut node, client) = start().await;
    publish(&create(&client, 1).await, 0..1).await;
    let member = from_start(&client).session_timeout(SESSION);
    let member = member.retry_for(Duration::from_secs(2));
    let mut member = soon(member.join("g")).await.unwrap();
    soon(member.recv()).await.unwrap();
    node.kill();
    sleep(Duration::from_secs(3)).await;
    node.up().await.unwrap();
    // Longer than the session, so only heartbeats can keep the member in the group.
    sleep(SESSION + Duration::from_secs(2)).await;
    let request = Request::get(&["admin", "groups", "g"]);
    let describe = || client.call::<http_api::GroupAnswer>(&request);
    soon(async {
        while !describe().await.is_ok_and(|it| it.members.len() == 1) {
            sleep(Duration::from_millis(100)).await;
        }
    })
    .await;
}

#[tokio::test]
async fn consumers_that_start_at_the_end_wait_for_every_leader() {
    let mut cluster = fixtures::Cluster::form(3).await;
    let client = Client::connect(&cluster.node(0).url()).await.unwrap();
    let topic = NewTopic {
        name: "t".to_owned(),
        partitions: Some(3),
        replication_factor: Some(1),
        ..NewTopic::default()
    };
    soon(client.create_topic(&topic)).await.unwrap();
    let options = client.consumer("t").session_timeout(SESSION);
    let latest = || options.clone().start(Start::Latest);
    cluster.node(2).kill();
    let latest_many = || client.consumer("t*").start(Start::Latest);
    let (cursor, many, _, _, restarted) = tokio::join!(
        async { soon(latest().subscribe()).await.unwrap().cursor().unwrap() },
        soon(client.consumer("t*").subscribe_many()),
        async { soon(latest().join("g")).await.unwrap().close().await },
        async {
            soon(latest_many().join_many("m"))
                .await
                .unwrap()
                .close()
                .await
        },
        async {
            sleep(Duration::from_secs(8)).await;
            cluster.node(2).up().await
        }
    );
    restarted.unwrap();
    for partition in 0..3 {
        let producer = soon(client.producer("t").partition(partition).connect()).await;
        publish(&producer.unwrap(), 0..1).await;
    }
    let mut alone = soon(latest().resume(&cursor)).await.unwrap();
    let mut member = soon(latest().join("g")).await.unwrap();
    for _ in 0..3 {
        soon(alone.recv()).await.unwrap();
        soon(member.recv()).await.unwrap();
    }
    let member = soon(latest_many().join_many("m")).await;
    for mut many in [many.unwrap(), member.unwrap()] {
        let mut received = 0;
        while received < 3 {
            received += soon(many.poll()).await.unwrap().len();
        }
        many.close().await.unwrap();
    }
    // A group with commits does not wait.
    cluster.node(2).kill();
    soon(latest_many().join_many("m")).await.unwrap();
}

#[tokio::test]
async fn a_client_logs_in_over_tls() {
    let secured = Secured::start(&[]).await;
    secured.add_user("alice", "write t");
    let path = |name| secured.path(name);
    let builder = || Client::builder(&secured.node.http.to_string()).ca_file(path("pki/ca.crt"));
    let admin = builder().token(secured.admin_token());
    create(&admin.connect().await.unwrap(), 1).await;
    for login in [
        builder().password("alice", "correct horse"),
        builder().client_certificate(
            path("pki/client-alice/client.crt"),
            path("pki/client-alice/client.key"),
        ),
    ] {
        let client = login.connect().await.unwrap();
        assert!(!format!("{client:?}").contains("horse"));
        let producer = client.producer("t").connect().await.unwrap();
        producer.send("hello").await.unwrap();
        assert_eq!(
            client.delete_topic("t").await.unwrap_err().code(),
            Some(ErrorCode::NotAuthorized)
        );
    }
    for login in [builder(), builder().password("alice", "wrong")] {
        assert_eq!(
            login.connect().await.unwrap_err().code(),
            Some(ErrorCode::NotAuthenticated)
        );
    }
    let untrusted = Client::connect(&secured.url()).await.unwrap_err();
    assert!(untrusted.to_string().contains("certificate"), "{untrusted}");
}
