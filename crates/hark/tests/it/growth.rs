//! Running publishers use the partitions that Kafka's `CreatePartitions` adds.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use hark_client::{Client, Message};

use crate::support::{Node, TIMEOUT, finish, node, until_acknowledged};

/// A `CreatePartitions` request of version 0, which raises the topic `t` to 4 partitions.
const GROW: &[u8] =
    b"\0\0\0\x1e\0\x25\0\0\0\0\0\x07\xff\xff\0\0\0\x01\0\x01t\0\0\0\x04\xff\xff\xff\xff\0\0\x75\x30\0";
const KEYS: usize = 32;

fn grow(node: &Node) {
    let mut stream = TcpStream::connect(node.address()).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream.write_all(GROW).unwrap();
    stream.read_exact(&mut [0; 4]).unwrap();
}

/// Checks that the topic has two first messages, and then each key once in its partition among four.
fn assert_spread(node: &Node) {
    let printed = node.ok("--output json sub t --from earliest --until end");
    assert_eq!(printed.lines().count(), 2 + KEYS);
    for line in printed.lines() {
        let record: serde_json::Value = serde_json::from_str(line).unwrap();
        let expected = match record["key"].as_str().unwrap() {
            "first" => 0,
            key => wire::partition_for_key(key.as_bytes(), 4).0,
        };
        assert_eq!(record["partition"], expected, "{line}");
    }
}

#[test]
fn hark_pub_follows_after_its_next_receipt() {
    let (directory, node) = node();
    node.ok("topic create t --partitions 1");
    let acks = directory.path().join("acks");
    let options = ["pub", "t", "--key-separator", ":", "--acks-file"];
    let mut publisher = node.begin(&[&options[..], &[acks.to_str().unwrap()]].concat());
    let mut input = publisher.stdin.take().unwrap();
    for count in 1..=2 {
        writeln!(input, "first:").unwrap();
        until_acknowledged(&acks, count);
        if count == 1 {
            grow(&node);
        }
    }
    (0..KEYS).for_each(|key| writeln!(input, "{key}:").unwrap());
    drop(input);
    finish(publisher).exits(0);
    assert_spread(&node);
}

#[tokio::test]
async fn a_producer_follows_after_its_next_receipt() {
    let (_directory, node) = node();
    node.ok("topic create t --partitions 1");
    let client = Client::new(&node.url.clone().into()).unwrap();
    let producer = client.producer("t").connect().await.unwrap();
    let send = async |key: String| {
        producer.send(Message::new("").key(key)).await.unwrap();
    };
    send("first".to_owned()).await;
    grow(&node);
    send("first".to_owned()).await;
    for key in 0..KEYS {
        send(key.to_string()).await;
    }
    assert_spread(&node);
}
