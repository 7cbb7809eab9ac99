//! A memory-limited node under many concurrent, memory-hungry clients. Only a thorough run has enough clients to exhaust
//! the memory of a node without budgets.

use std::time::Duration;

use model::{Record, Timestamp};
use tempfile::TempDir;
use test_support::{allow_open_files, running_time, scaled};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use wire::{BatchBuilder, Compression};

use crate::DEADLINE;
use crate::fixtures::{MemoryGroup, Node, http, single_limited};

const LIMIT: u64 = 512 << 20;
const CLIENTS: usize = 60;
const LARGE: usize = 1 << 20;
const SMALL_PUBLISHES: usize = 300;
/// The p99 limit for publish latency. A publish that waits for memory held by slow clients takes five seconds; the
/// limit is just below that, so that it does not measure the speed of the machine.
const RECEIPT_WITHIN: Duration = Duration::from_secs(4);
/// The number of stalled readers: close to the node's connection limit.
const READERS: usize = 1700;

const WEBSOCKET: &str = "connection: upgrade\r\nupgrade: websocket\r\nsec-websocket-version: 13\r\n\
                         sec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==\r\n";

/// Slow readers, workers, writers, WebSockets and Kafka clients, large listings and compression bombs: without budgets, each kind alone would
/// exhaust the memory. The node must survive, and must not delay a light client.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_survives_all_memory_heavy_clients_at_once() {
    let Some((_group, _dir, mut node)) = small_node().await else {
        return;
    };
    prepare(&node).await;
    let mut slow = Vec::new();
    for client in 0..scaled(10, CLIENTS) {
        for (path, headers) in [
            ("/poll?topic=large&from=earliest", ""),
            ("/topics/large/stream?from=earliest", ""),
            ("/topics/large/batches?from=earliest", ""),
            ("/topics/large/last", ""),
            ("/poll?topic=expands&from=earliest", ""),
            ("/topics/expands/last", ""),
            ("/admin/topics/wide", ""),
            ("/topics/large/ws?from=earliest", WEBSOCKET),
            ("/topics/expands/ws?from=earliest", WEBSOCKET),
        ] {
            let head = format!("GET {path} HTTP/1.1\r\nhost: localhost\r\n{headers}\r\n");
            slow.push(tokio::spawn(take_slowly(connect(&node, &head).await)));
        }
        for topic in ["large", "expands"] {
            let take = format!(r#"{{"topic":"{topic}","group":"{topic}{client}","max":4}}"#);
            let head = format!(
                "POST /take HTTP/1.1\r\nhost: localhost\r\ncontent-length: {}\r\n\r\n{take}",
                take.len()
            );
            slow.push(tokio::spawn(take_slowly(connect(&node, &head).await)));
        }
        for (path, kind) in [
            ("/publish", "application/json"),
            ("/topics/t/records", "application/octet-stream"),
            ("/topics/t/records", "application/x-ndjson"),
        ] {
            let head = format!(
                "POST {path} HTTP/1.1\r\nhost: localhost\r\ncontent-type: {kind}\r\ncontent-length: 30000000\r\n\r\n"
            );
            slow.push(tokio::spawn(send_slowly(connect(&node, &head).await)));
        }
        let head =
            format!("GET /topics/t/ws?from=none HTTP/1.1\r\nhost: localhost\r\n{WEBSOCKET}\r\n");
        let mut socket = connect(&node, &head).await;
        // A text frame of 30,000,000 bytes.
        let frame = [0x81, 0xff, 0, 0, 0, 0, 0x01, 0xc9, 0xc3, 0x80, 0, 0, 0, 0];
        socket.write_all(&frame).await.unwrap();
        slow.push(tokio::spawn(send_slowly(socket)));
        slow.extend(slow_kafka_clients(&node).await);
    }
    let (receipts, disk) = tokio::join!(publish_quietly(&node), write_beside());
    eprintln!("receipt p99 {receipts:?}, disk beside it {disk:?}");
    slow.iter().for_each(JoinHandle::abort);
    assert!(node.exit_status().is_none(), "{}", node.printed());
    assert!(
        receipts < RECEIPT_WITHIN + disk,
        "{receipts:?}, and the disk {disk:?}"
    );
}

/// With small records, the per-record overhead of a pending response dominates its memory use.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn readers_stalled_in_a_backlog_of_small_records_do_not_exhaust_memory() {
    for (path, headers) in [
        ("/poll?topic=small&from=earliest&max=10000", ""),
        ("/topics/small/stream?from=earliest", ""),
        ("/topics/small/ws?from=earliest", WEBSOCKET),
        ("/topics/small/batches?from=earliest", ""),
    ] {
        let Some((_group, _dir, mut node)) = small_node().await else {
            return;
        };
        fill_with_small_records(&node).await;
        let head = format!("GET {path} HTTP/1.1\r\nhost: localhost\r\n{headers}\r\n");
        let mut readers = Vec::new();
        for _ in 0..scaled(20, READERS) {
            readers.push(connect(&node, &head).await);
        }
        for reader in &mut readers {
            // Longer than response headers or an error, so the read must include records.
            let mut records = [0; 2000];
            let read = timeout(DEADLINE, reader.read_exact(&mut records)).await;
            let ended = node.exit_status();
            let printed = || node.printed();
            assert!(
                matches!(read, Ok(Ok(_))),
                "{path}: {read:?}, {ended:?}\n{}",
                printed()
            );
        }
        node.status().await.unwrap();
    }
}

async fn small_node() -> Option<(Option<MemoryGroup>, TempDir, Node)> {
    allow_open_files(20_000).then_some(())?;
    let group = MemoryGroup::new(LIMIT);
    // Without a cgroup, limit the address space instead. That also counts untouched mappings, so double the limit.
    let limit = group.as_ref().map_or_else(
        || format!("ulimit -v {}", 2 * LIMIT / 1024),
        MemoryGroup::join,
    );
    let (dir, node) = single_limited(&limit).await;
    Some((group, dir, node))
}

/// Fills a topic with small records. Its partition count maximizes the cursor length of each stream event.
async fn fill_with_small_records(node: &Node) {
    let create = "/admin/topics?name=small&partitions=64";
    node.post(create, None).await.unwrap();
    let line = |key| format!("{{\"key\":\"{key}\",\"message\":\"{key:050}\"}}\n");
    let client = http();
    let request = client.post(format!("{}/topics/small/records", node.url()));
    let request = request.header("content-type", "application/x-ndjson");
    let answer = request
        .body((0..scaled(15_000, 50_000)).map(line).collect::<String>())
        .send();
    answer.await.unwrap().error_for_status().unwrap();
}

async fn prepare(node: &Node) {
    let client = http();
    let send = async |path: &str, body: Vec<u8>| {
        let request = client.post(format!("{}{path}", node.url())).body(body);
        let answer = request.send().await.unwrap();
        let status = answer.status();
        assert!(
            status.is_success(),
            "{path}: {}",
            answer.text().await.unwrap()
        );
    };
    send("/admin/topics?name=wide&partitions=1000", Vec::new()).await;
    send("/admin/topics?name=expands", Vec::new()).await;
    for _ in 0..20 {
        send("/topics/large/records", vec![b'x'; LARGE]).await;
    }
    send("/topics/expands/batches?partition=0", expanding()).await;
}

/// Returns a 64 KiB batch that decompresses to a 64 MiB message.
fn expanding() -> Vec<u8> {
    let mut builder = BatchBuilder::new(Timestamp::default());
    // A placeholder record. The builder uses the compressed payload only if it is smaller than this.
    let record = Record {
        value: Some(vec![0; LARGE].into()),
        ..Record::default()
    };
    builder.push(&record).unwrap();
    let batch = builder.build_with(Compression::Gzip, |_| {
        let value = vec![0; (64 << 20) - 100];
        let mut record = vec![0; 3];
        put_varint(&mut record, -1);
        put_varint(&mut record, value.len() as i64);
        record.extend(value);
        record.push(0);
        let mut payload = Vec::new();
        put_varint(&mut payload, record.len() as i64);
        payload.extend(record);
        compress::compress(Compression::Gzip, &payload)
    });
    batch.unwrap().bytes().to_vec()
}

fn put_varint(out: &mut Vec<u8>, value: i64) {
    let mut rest = ((value << 1) ^ (value >> 63)) as u64;
    while rest > 0x7f {
        out.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    out.push(rest as u8);
}

/// Connects with a tiny receive buffer, so that responses back up in the node, and sends `head`.
async fn connect(node: &Node, head: &str) -> TcpStream {
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(4096).unwrap();
    let stream = socket.connect(node.http).await;
    let mut stream = stream.unwrap_or_else(|error| panic!("{error}: {}", node.printed()));
    stream.write_all(head.as_bytes()).await.unwrap();
    stream
}

/// Starts a consumer that sends fetches but hardly reads, a producer that trickles, and a client with many fields.
async fn slow_kafka_clients(node: &Node) -> [JoinHandle<()>; 3] {
    let request = |key: u8, version: u8, body: &[u8]| {
        let length = u32::try_from(10 + body.len()).unwrap().to_be_bytes();
        [&length[..], &[0, key, 0, version, 0, 0, 0, 1, 0, 0], body].concat()
    };
    let one = 1_u32.to_be_bytes();
    let most = i32::MAX.to_be_bytes();
    // The replica id, the wait, the least and most bytes, the isolation level; then partition 0 of one topic at offset 0.
    let limits = [&[0xff; 4][..], &one, &one, &most, &[0]].concat();
    let partition = [&one[..], b"\0\x05large", &one, &[0; 12], &most].concat();
    let fetches = request(1, 4, &[limits, partition].concat()).repeat(20);
    let names = [&50_000_u32.to_be_bytes()[..], &b"\0\x04wide".repeat(50_000)].concat();
    let started = async |bytes: &[u8]| {
        let mut stream = connect(node, "").await;
        // The node may already have cut the client off.
        let _ = stream.write_all(bytes).await;
        stream
    };
    [
        tokio::spawn(take_slowly(started(&fetches).await)),
        tokio::spawn(send_slowly(started(&30_000_000_u32.to_be_bytes()).await)),
        tokio::spawn(take_slowly(started(&request(3, 1, &names)).await)),
    ]
}

async fn take_slowly(mut stream: TcpStream) {
    let mut part = [0; 4096];
    while stream.read(&mut part).await.is_ok_and(|bytes| bytes > 0) {
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

/// Sends a 10 MiB burst, then a trickle.
async fn send_slowly(mut stream: TcpStream) {
    let mut sent = stream.write_all(&vec![b' '; 10 * LARGE]).await;
    while sent.is_ok() {
        tokio::time::sleep(Duration::from_millis(100)).await;
        sent = stream.write_all(&[b' '; 1000]).await;
    }
}

async fn publish_quietly(node: &Node) -> Duration {
    let client = http();
    let url = format!("{}/publish", node.url());
    let mut times = Vec::new();
    for _ in 0..scaled(150, SMALL_PUBLISHES) {
        tokio::time::sleep(Duration::from_millis(20)).await;
        let begun = running_time();
        let message = r#"{"topic":"quiet","message":"small"}"#;
        let answer = client.post(&url).body(message).send().await.unwrap();
        times.push(running_time() - begun);
        assert_eq!(answer.status(), 200, "{}", answer.text().await.unwrap());
    }
    percentile_99(times)
}

/// Returns the p99 latency of a small synced write, including scheduling delay, as a baseline.
async fn write_beside() -> Duration {
    let file = tempfile::tempfile().unwrap();
    let mut times = Vec::new();
    for _ in 0..scaled(150, SMALL_PUBLISHES) {
        tokio::time::sleep(Duration::from_millis(20)).await;
        let begun = running_time();
        let mut file = file.try_clone().unwrap();
        let written = tokio::task::spawn_blocking(move || {
            std::io::Write::write_all(&mut file, &[0; 4096]).and_then(|()| file.sync_data())
        });
        written.await.unwrap().unwrap();
        times.push(running_time() - begun);
    }
    percentile_99(times)
}

fn percentile_99(mut times: Vec<Duration>) -> Duration {
    times.sort_unstable();
    times[times.len() * 99 / 100]
}
