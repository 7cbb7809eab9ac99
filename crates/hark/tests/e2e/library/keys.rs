//! Filters by key and the last messages, in the library and in `hark sub`, and conditional publishes.

use hark_client::{ErrorCode, Message};

use super::{create, from_start, number, soon, start};
use crate::fixtures::run;

#[tokio::test]
async fn consumers_filter_by_key_and_start_at_the_last_messages() {
    let (_dir, node, client) = start().await;
    let producer = create(&client, 1).await;
    for n in 0..9 {
        let key: &[u8] = [b"a", b"b", b"\xff"][n % 3];
        producer.enqueue(Message::new(n.to_string()).key(key)).await;
    }
    soon(producer.flush()).await.unwrap();

    let binary = || from_start(&client).key(&b"\xff"[..]);
    let mut consumer = soon(binary().subscribe()).await.unwrap();
    for expected in [2, 5, 8] {
        let cursor = consumer.cursor().unwrap();
        let mut resumed = soon(binary().resume(&cursor)).await.unwrap();
        assert_eq!(number(&soon(resumed.recv()).await.unwrap()), expected);
        assert_eq!(number(&soon(consumer.recv()).await.unwrap()), expected);
    }
    let mut last = soon(client.consumer("t").last(2).subscribe())
        .await
        .unwrap();
    assert_eq!(number(&soon(last.recv()).await.unwrap()), 7);
    let mut table = soon(client.consumer("t").last_per_key().subscribe())
        .await
        .unwrap();
    for expected in [6, 7, 8] {
        let mut resumed = soon(client.consumer("t").resume(&table.cursor().unwrap()))
            .await
            .unwrap();
        assert_eq!(number(&soon(resumed.recv()).await.unwrap()), expected);
        assert_eq!(number(&soon(table.recv()).await.unwrap()), expected);
    }
    let refused = soon(binary().join("g")).await.unwrap_err();
    assert_eq!(refused.code(), Some(ErrorCode::InvalidQuery));

    for (words, expected) in [
        ("sub t --key a --from earliest --until end", "0\n3\n6\n"),
        ("sub t* --key-prefix b --from last:2 --until end", "4\n7\n"),
        ("sub t --from last:1 --until end", "8\n"),
        ("sub t --from last-per-key --until end", "6\n7\n8\n"),
        (
            "sub t --from last-per-key --until end --key b --exec cat",
            "7\n",
        ),
    ] {
        assert_eq!(
            run(&node.url(), words).ok().trim(),
            expected.trim(),
            "{words}"
        );
    }
    run(&node.url(), "sub t --key a --group g").fails(2, "skip each other's messages");
}

#[tokio::test]
async fn a_version_holds_until_its_key_changes() {
    let (_dir, _node, client) = start().await;
    let messages = || ["1", "2"].map(|it| Message::new(it).key("k"));
    let receipt = client.publish_if("t", None, messages()).await.unwrap();
    let found = client.last_current("t", Some("k")).await.unwrap().unwrap();
    assert_eq!((number(&found), &found.version), (2, &receipt.version));

    let version = receipt.version.as_deref();
    client.publish_if("t", version, messages()).await.unwrap();
    for version in [version, None] {
        let refused = client.publish_if("t", version, messages()).await;
        assert_eq!(
            refused.unwrap_err().code(),
            Some(ErrorCode::ConditionFailed)
        );
    }
}
