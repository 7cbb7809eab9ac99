//! Parking frees a connection's buffers during a long poll, and must be invisible to the client.

use std::time::Duration;

use serde_json::json;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::node::{Node, TIMEOUT, node, node_with, until_counted, waiting_polls};
use crate::{MEMORY, alone};

/// The size of hyper's read buffer, and of its write buffer.
const BUFFER_BYTES: usize = 8 * 1024;
/// The read buffer of a connection in memory, which a socket does not have.
const PIPE_BYTES: usize = 8 * 1024;
const CLIENTS: usize = 25;
const POLL: &str = "/poll?topic=t&timeout_ms=300000";
const GROUP: &str = "auto_commit=true&consumer=c&from=latest&session_timeout_ms=1800000&group=g";
const POLL_BODY: &str = r#"{"topic":"t","timeout_ms":300000}"#;
const LAST_REQUEST: &str = "GET /healthz HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n";

/// Builds a request. Each line of `headers` must end in CRLF.
fn request(line: &str, headers: &str, body: &str) -> String {
    let length = if body.is_empty() || headers.contains("chunked") {
        String::new()
    } else {
        format!("content-length: {}\r\n", body.len())
    };
    format!("{line}\r\nhost: localhost\r\nuser-agent: test\r\n{headers}{length}\r\n{body}")
}

async fn send(node: &Node, request: &str) -> TcpStream {
    let mut stream = TcpStream::connect(node.address).await.unwrap();
    stream.write_all(request.as_bytes()).await.unwrap();
    stream
}

async fn read(stream: &mut (impl AsyncRead + Unpin), until: Option<&str>) -> String {
    let mut bytes = Vec::new();
    let read = async {
        while stream.read_buf(&mut bytes).await.unwrap() > 0
            && until.is_none_or(|text| !String::from_utf8_lossy(&bytes).contains(text))
        {}
    };
    let is_in_time = tokio::time::timeout(TIMEOUT, read).await.is_ok();
    let text = String::from_utf8_lossy(&bytes).into_owned();
    assert!(is_in_time, "no end of {text}");
    text
}

#[test]
fn a_waiting_poll_and_its_connection_afterwards_keep_no_buffers() {
    alone(compare_memory);
}

#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn compare_memory() {
    let node = node().await;
    node.create(json!({"name": "t"})).await;
    for number in 0..CLIENTS {
        // Create the groups first, so that their memory is not measured.
        node.get_ok(&format!("/poll?topic=t&timeout_ms=0&{GROUP}{number}"))
            .await;
    }
    let get = |path: &str| request(&format!("GET {path} HTTP/1.1"), "", "");
    let post = |path: &str, body| request(&format!("POST {path} HTTP/1.1"), "", body);
    for raw_request in [
        get(&format!("{POLL}&{GROUP}NUMBER")),
        get(POLL),
        get("/topics/t/batches?timeout_ms=300000"),
        post("/poll", POLL_BODY),
        post("/topics/t/fetch", r#"{"timeout_ms":300000}"#),
        request(&format!("GET {POLL} HTTP/1.0"), "", ""),
        request(&format!("GET {POLL} HTTP/1.1"), "connection: Close\r\n", ""),
    ] {
        let parked = measure(&node, &raw_request).await;
        // A request with this header is never parked.
        let unparked = measure(
            &node,
            &raw_request.replace("host:", "upgrade: h2c\r\nhost:"),
        )
        .await;
        let context = format!("{parked:?} against {unparked:?} for {raw_request}");
        assert!(
            parked.waiting + 2 * BUFFER_BYTES <= unparked.waiting,
            "a buffer is kept: {context}"
        );
        assert!(
            parked.waiting < 2 * BUFFER_BYTES,
            "the poll outweighs the buffers: {context}"
        );
        let is_closing = raw_request.contains("HTTP/1.0") || raw_request.contains("Close");
        assert!(
            is_closing || parked.afterwards < BUFFER_BYTES,
            "a buffer is kept afterwards: {context}"
        );
    }
}

/// The memory of one connection, in bytes.
#[derive(Debug)]
struct ConnectionMemory {
    waiting: usize,
    afterwards: usize,
}

/// Opens and closes connections one by one. Medians leave out the node's periodic work, such as starting the history of
/// each group.
async fn measure(node: &Node, raw_request: &str) -> ConnectionMemory {
    let mut clients = Vec::new();
    let mut added = [0; CLIENTS];
    for (number, added) in added.iter_mut().enumerate() {
        let raw_request = raw_request.replace("NUMBER", &number.to_string());
        let before = settled_memory().await;
        let mut client = node.connect();
        client.write_all(raw_request.as_bytes()).await.unwrap();
        clients.push(client);
        waiting_polls(node, clients.len() as u64).await;
        *added = settled_memory().await.saturating_sub(before);
    }
    node.publish("t", "news").await;
    for client in &mut clients {
        read(client, Some("news")).await;
    }
    let mut freed = [0; CLIENTS];
    for (client, freed) in clients.into_iter().zip(&mut freed) {
        let before = settled_memory().await;
        drop(client);
        *freed = before.saturating_sub(settled_memory().await);
    }
    let median = |mut bytes: [usize; CLIENTS]| *bytes.select_nth_unstable(CLIENTS / 2).1;
    ConnectionMemory {
        waiting: median(added) - PIPE_BYTES,
        // The node may have closed the connection already.
        afterwards: median(freed).saturating_sub(PIPE_BYTES),
    }
}

async fn settled_memory() -> usize {
    // Paused time advances only when every task waits.
    tokio::time::sleep(Duration::from_millis(1)).await;
    MEMORY.current_usage()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_poll_that_waited_is_answered_like_one_that_did_not() {
    let node = node().await;
    node.create(json!({"name": "t"})).await;
    let both = "connection: keep-alive\r\nconnection: close\r\n";
    let upgrade = "connection: upgrade\r\nupgrade: h2c\r\n";
    let in_chunks = "transfer-encoding: chunked\r\n";
    let chunked = format!("{:x}\r\n{POLL_BODY}\r\n0\r\n\r\n", POLL_BODY.len());
    // The last column is true if the connection is kept alive.
    let rows = [
        ("GET", "1.1", "", "", true),
        ("GET", "1.1", "connection: Keep-Alive\r\n", "", true),
        ("GET", "1.1", "connection: close\r\n", "", false),
        ("GET", "1.1", "connection: te, close\r\n", "", false),
        ("GET", "1.1", both, "", false),
        ("GET", "1.1", upgrade, "", true),
        ("GET", "1.0", "", "", false),
        ("GET", "1.0", "connection: keep-alive\r\n", "", true),
        ("POST", "1.1", "", POLL_BODY, true),
        ("POST", "1.0", "", POLL_BODY, false),
        ("POST", "1.1", in_chunks, &chunked, true),
        // An ignored body must not be parsed as the next request.
        ("GET", "1.1", "", "GET /status HTTP/1.1\r\n\r\n", true),
    ];
    for (method, version, headers, body, keeps_alive) in rows {
        let path = if method == "GET" { POLL } else { "/poll" };
        let raw_request = request(&format!("{method} {path} HTTP/{version}"), headers, body);
        // The number of bytes of the next request that are pipelined with this one.
        for early in [0, 10, LAST_REQUEST.len()] {
            let (early, late) = LAST_REQUEST.split_at(early);
            let mut stream = send(&node, &format!("{raw_request}{early}")).await;
            waiting_polls(&node, 1).await;
            node.publish("t", "news").await;
            let mut received = read(&mut stream, Some("\"cursor\"")).await;
            if keeps_alive {
                stream.write_all(late.as_bytes()).await.unwrap();
            }
            received += &read(&mut stream, None).await;
            let context = format!("{raw_request}{early}\n{received}");
            assert!(
                received.starts_with(&format!("HTTP/{version} 200")),
                "{context}"
            );
            assert_eq!(received.matches("news").count(), 1, "{context}");
            let responses = received.matches("HTTP/1.").count();
            assert_eq!(responses, 1 + usize::from(keeps_alive), "{context}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_ignored_body_that_arrives_late_is_not_parsed_as_a_request() {
    let node = node().await;
    node.create(json!({"name": "t"})).await;
    let raw_request = request(&format!("GET {POLL} HTTP/1.1"), "", LAST_REQUEST);
    let (head, body) = raw_request.split_at(raw_request.len() - LAST_REQUEST.len());
    let mut stream = node.connect();
    stream.write_all(head.as_bytes()).await.unwrap();
    waiting_polls(&node, 1).await;
    stream.write_all(body.as_bytes()).await.unwrap();
    node.publish("t", "news").await;
    let received = read(&mut stream, None).await;
    assert!(received.contains("news"), "{received}");
    assert_eq!(received.matches("HTTP/1.").count(), 1, "{received}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unread_responses_survive_parking() {
    let node = node().await;
    node.create(json!({"name": "t"})).await;
    node.publish("old", &"x".repeat(8000)).await;
    let last = request("GET /topics/old/last HTTP/1.1", "", "");
    let poll = request(&format!("GET {POLL} HTTP/1.1"), "connection: close\r\n", "");
    // For some count in this range, the socket buffer is full just as the poll begins.
    for count in (1..80).step_by(2) {
        let mut stream = send(&node, &(last.repeat(count) + &poll)).await;
        // If the socket buffer is full, the poll does not start until the client reads.
        let waits = tokio::time::timeout(Duration::from_millis(50), waiting_polls(&node, 1));
        let _ = waits.await;
        let publish = async {
            waiting_polls(&node, 1).await;
            node.publish("t", "news").await;
        };
        let (received, ()) = tokio::join!(read(&mut stream, None), publish);
        assert_eq!(received.matches(&"x".repeat(8000)).count(), count);
        assert!(received.contains("news"));
        until_counted(&node, |counters| counters.polls_waiting == 0).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_connection_that_has_polled_still_has_its_timeouts() {
    let short = Duration::from_millis(500);
    let long = Duration::from_secs(3600);
    for (header, idle, afterwards) in [(long, short, ""), (short, long, "GET /")] {
        let node =
            node_with(|it| (it.limits.header_timeout, it.limits.idle_timeout) = (header, idle))
                .await;
        node.create(json!({"name": "t"})).await;
        let poll = request(&format!("GET {POLL} HTTP/1.1"), "", "");
        let mut stream = node.connect();
        stream.write_all(poll.as_bytes()).await.unwrap();
        waiting_polls(&node, 1).await;
        node.publish("t", "news").await;
        read(&mut stream, Some("\"cursor\"")).await;
        stream.write_all(afterwards.as_bytes()).await.unwrap();
        assert_eq!(read(&mut stream, None).await, "");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_connection_that_has_polled_does_not_delay_shutdown() {
    let long = Duration::from_secs(3600);
    let mut node = node_with(|it| {
        it.limits.header_timeout = long;
        it.limits.drain_timeout = long;
    })
    .await;
    node.create(json!({"name": "t"})).await;
    let mut streams = Vec::new();
    for rest in ["", "\r\n", "GET /healt"] {
        for (early, late) in [(rest, ""), ("", rest)] {
            let raw_request = request("POST /poll HTTP/1.1", "", POLL_BODY) + early;
            let mut stream = send(&node, &raw_request).await;
            waiting_polls(&node, 1).await;
            node.publish("t", "news").await;
            read(&mut stream, Some("\"cursor\"")).await;
            stream.write_all(late.as_bytes()).await.unwrap();
            streams.push(stream);
        }
    }
    let mut waiting = send(&node, &request("POST /poll HTTP/1.1", "", POLL_BODY)).await;
    waiting_polls(&node, 1).await;
    node.stop().await;
    assert!(read(&mut waiting, None).await.contains("shutting_down"));
    for stream in &mut streams {
        assert_eq!(read(stream, None).await, "");
    }
}
