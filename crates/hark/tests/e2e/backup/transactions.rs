//! Transactions are copied whole, or not at all.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::{Buf as _, BufMut as _, Bytes};
use model::{ProducerEpoch, ProducerId, Record, Sequence, Timestamp};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::SetOnce;

use super::*;

/// A Kafka producer, because only that can leave a transaction open.
struct Producer {
    stream: TcpStream,
    /// The transactional id, the producer id and the epoch, which begin most requests.
    identity: Vec<u8>,
    producer: wire::batch::Producer,
}

fn string(text: &str) -> Vec<u8> {
    [&(text.len() as u16).to_be_bytes(), text.as_bytes()].concat()
}

/// Returns a list of one topic, with the start of a list of its partition 0.
fn first_partition(topic: &str) -> Vec<u8> {
    [&[0, 0, 0, 1], &*string(topic), &[0, 0, 0, 1, 0, 0, 0, 0]].concat()
}

/// Repeats a request until the error code, which lies `code_at` bytes before the end of the response, is 0.
async fn call(
    stream: &mut TcpStream,
    key: i16,
    version: i16,
    body: &[u8],
    code_at: usize,
) -> Bytes {
    let mut request = Vec::new();
    request.put_u32(10 + body.len() as u32);
    request.put_i16(key);
    request.put_i16(version);
    request.put_slice(&[&[0; 6], body].concat());
    let mut response = Vec::new();
    until("the request succeeds", async || {
        stream.write_all(&request).await.unwrap();
        response = vec![0; stream.read_u32().await.unwrap() as usize];
        stream.read_exact(&mut response).await.unwrap();
        response.drain(..response.len() - code_at);
        response[..2] == [0, 0]
    })
    .await;
    Bytes::from(response).slice(2..)
}

impl Producer {
    async fn new(node: &Node, id: &str) -> Self {
        let mut stream = TcpStream::connect(node.http).await.unwrap();
        let init = [string(id), 600_000_u32.to_be_bytes().into()].concat();
        let mut granted = call(&mut stream, 22, 0, &init, 12).await;
        let identity = [string(id), granted.to_vec()].concat();
        let producer = wire::batch::Producer {
            id: ProducerId(granted.get_u64()),
            epoch: ProducerEpoch(granted.get_u16()),
            base_sequence: Sequence::ZERO,
        };
        Self {
            stream,
            identity,
            producer,
        }
    }

    /// Sends the producer's only message to a topic.
    async fn send(&mut self, topic: &str, text: &'static str) {
        let add = [self.identity.clone(), first_partition(topic)].concat();
        call(&mut self.stream, 24, 0, &add, 2).await;
        let mut builder = wire::BatchBuilder::new(Timestamp::default()).producer(self.producer);
        builder
            .push(&Record {
                value: Some(text.into()),
                ..Record::default()
            })
            .unwrap();
        let batch = builder.build().unwrap().in_transaction();
        let mut produce = self.identity[..self.identity.len() - 10].to_vec();
        produce.put_i16(-1);
        produce.put_u32(30_000);
        produce.put_slice(&first_partition(topic));
        produce.put_u32(batch.bytes().len() as u32);
        produce.put_slice(batch.bytes());
        call(&mut self.stream, 0, 3, &produce, 22).await;
    }

    async fn end(mut self, commits: bool) {
        self.identity.push(commits.into());
        call(&mut self.stream, 26, 0, &self.identity, 2).await;
    }
}

/// Relays a backup's calls to a node, and holds the first one after the cut.
#[derive(Default)]
struct Relay {
    holds: SetOnce<()>,
    released: SetOnce<()>,
}

impl Relay {
    async fn serve(self: Arc<Self>, listener: TcpListener, node: SocketAddr) {
        while let Ok((client, _)) = listener.accept().await {
            let (mut requests, mut to_client) = client.into_split();
            let (mut responses, mut to_node) = TcpStream::connect(node).await.unwrap().into_split();
            tokio::spawn(async move { tokio::io::copy(&mut responses, &mut to_client).await });
            let relay = Arc::clone(&self);
            tokio::spawn(async move {
                let held = [
                    b"\r\n\r\n",
                    &*archive::encode(&archive::Request::ReadAccess),
                ]
                .concat();
                let mut sent = Vec::new();
                while let Ok(count @ 1..) = requests.read_buf(&mut sent).await {
                    if sent.ends_with(&held) {
                        let _ = relay.holds.set(());
                        relay.released.wait().await;
                    }
                    let _ = to_node.write_all(&sent[sent.len() - count..]).await;
                }
            });
        }
    }
}

/// Restores a topic next to the original, and returns its messages in the order of their offsets.
async fn restored(node: &Node, dir: &Path, topic: &str, name: &str) -> Vec<String> {
    summary(
        node,
        "restore",
        dir,
        &format!("--topic {topic} --as {name}"),
    );
    let records = read(node, name, "from=earliest").await.0;
    let described = node.get(&format!("/admin/topics/{name}")).await.unwrap();
    assert_eq!(described["records"], records.len());
    records
        .iter()
        .map(|it| it["message"].as_str().unwrap().to_owned())
        .collect()
}

#[tokio::test]
async fn a_backup_passes_open_transactions_and_the_next_run_adds_them() {
    let (dir, node) = single(&[]).await;
    let dir = dir.path().join("backup");
    for topic in ["a", "b"] {
        run(&node.url(), &format!("topic create {topic} --partitions 1")).ok();
    }
    publish(&node, "a", 0..1).await;
    let mut late = Producer::new(&node, "late").await;
    let mut doomed = Producer::new(&node, "doomed").await;
    late.send("a", "late").await;
    doomed.send("a", "aborted").await;
    let messages = json!([{"topic": "a", "message": "whole"}, {"topic": "b", "message": "whole"}]);
    node.post(
        "/transactions",
        Some(json!({"id": "1", "messages": messages})),
    )
    .await
    .unwrap();
    publish(&node, "a", 1..2).await;

    for _ in 0..2 {
        assert_eq!(summary(&node, "backup", &dir, "")["records"], 4);
    }
    assert_eq!(
        restored(&node, &dir, "a", "a1").await,
        ["m0", "whole", "m1"]
    );
    assert_eq!(restored(&node, &dir, "b", "b1").await, ["whole"]);

    late.send("b", "late").await;
    late.end(true).await;
    doomed.end(false).await;
    summary(&node, "backup", &dir, "");
    assert_eq!(
        restored(&node, &dir, "a", "a2").await,
        ["m0", "late", "whole", "m1"]
    );
    assert_eq!(restored(&node, &dir, "b", "b2").await, ["whole", "late"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transaction_stays_whole_if_compaction_overtakes_the_run() {
    let (dir, node) = single(&["--retention-interval", "200ms"]).await;
    let dir = dir.path().join("backup");
    run(
        &node.url(),
        "topic create table -p 1 --cleanup compact --segment-bytes 64KiB",
    )
    .ok();
    let transact = async |text: &str| {
        let messages = ["table", "log"].map(|it| json!({"topic": it, "key": "k", "message": text}));
        let body = json!({"id": text, "messages": messages});
        node.post("/transactions", Some(body)).await.unwrap();
    };
    transact("old").await;
    let relay = Arc::new(Relay::default());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let words = format!("backup {}", dir.display());
    tokio::spawn(Arc::clone(&relay).serve(listener, node.http));
    let backup = tokio::task::spawn_blocking(move || run(&url, &words).ok());
    until("the run has its cut", async || relay.holds.initialized()).await;

    transact("new").await;
    until("the old value is compacted", async || {
        let filler = json!({"topic": "table", "key": "filler", "message": "x".repeat(200_000)});
        node.post("/publish", Some(filler)).await.unwrap();
        let first = node
            .get("/poll?topic=table&from=earliest&max=1")
            .await
            .unwrap();
        first["records"][0]["message"] == "new"
    })
    .await;
    relay.released.set(()).unwrap();
    backup.await.unwrap();
    assert_eq!(restored(&node, &dir, "log", "copy").await, ["old", "new"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_under_load_has_the_output_of_exactly_the_input_that_its_group_has_committed() {
    let source = Cluster::form(3).await;
    let (_dir, target) = single(&[]).await;
    let dir = source.path("backup");
    let node = &source.nodes[0];
    for topic in ["in", "a", "b"] {
        run(&node.url(), &format!("topic create {topic} --partitions 1")).ok();
    }
    run(&node.url(), "pub in")
        .input(&"line\n".repeat(20_000))
        .ok();
    let transact = async |id: usize| {
        let polled = node
            .get("/poll?topic=in&group=g&consumer=c&max=1")
            .await
            .ok()?;
        polled["records"].get(0)?;
        let body = json!({
            "id": id.to_string(),
            "messages": [{"topic": "a", "message": "x"}, {"topic": "b", "message": "x"}],
            "commit": {"group": "g", "from": polled["from"], "cursor": polled["cursor"]},
        });
        node.post("/transactions", Some(body)).await.ok()
    };
    let mut ids = 0..;
    until("the first transaction commits", async || {
        transact(ids.next().unwrap()).await.is_some()
    })
    .await;
    let server = node.url();
    let words = format!("backup {}", dir.display());
    // On a busy machine a run may outlast the pause of the transactions. It says so, and the operator repeats it.
    let is_consistent = move |_: &_| {
        let (code, _, said) = run(&server, &words).output();
        assert!(
            code == 0 || code == 9 && said.contains("transaction"),
            "{code}: {said}"
        );
        code == 0
    };
    let backups = tokio::task::spawn_blocking(|| {
        assert!(
            (0..12).filter(is_consistent).nth(2).is_some(),
            "most runs are inconsistent"
        );
    });
    while !backups.is_finished() {
        transact(ids.next().unwrap()).await;
    }
    backups.await.unwrap();

    summary(&target, "restore", &dir, "");
    let committed = 20_000
        - target.get("/admin/groups/g").await.unwrap()["lag"]
            .as_u64()
            .unwrap();
    for topic in ["a", "b"] {
        assert_eq!(
            read(&target, topic, "from=earliest").await.0.len() as u64,
            committed
        );
    }
}
