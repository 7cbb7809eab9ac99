//! Connection handling: timeouts, connection limits and shutdown.

use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Command, Stdio};
use std::time::Duration;

use test_broker::{eventually, until};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::Instant;

use crate::node::{
    Node, TIMEOUT, assert_error, assert_status, messages, node, node_with, raw_over, waiting_polls,
};

/// Returns the lifetime of a connection that sends `first`, and then `piece` repeatedly.
async fn lifetime(node: &Node, first: &[u8], piece: &[u8]) -> Duration {
    let started = Instant::now();
    let mut stream = node.connect();
    stream.write_all(first).await.unwrap();
    let mut buf = [0; 1024];
    loop {
        assert!(started.elapsed() < TIMEOUT, "the connection is still open");
        match tokio::time::timeout(Duration::from_millis(20), stream.read(&mut buf)).await {
            Ok(Ok(0) | Err(_)) => return started.elapsed(),
            Ok(Ok(_)) => {}
            Err(_) if piece.is_empty() => {}
            Err(_) => {
                let _ = stream.write_all(piece).await;
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn slow_request_heads_and_idle_connections_time_out() {
    let limit = Duration::from_millis(200);
    let node = node_with(|it| {
        it.limits.header_timeout = limit;
        it.limits.idle_timeout = 2 * limit;
    })
    .await;
    let silent = lifetime(&node, b"", b"").await;
    let unfinished = b"GET /healthz HTTP/1.1\r\nhost: localhost\r\n";
    let slow = lifetime(&node, unfinished, b"x: y\r\n").await;
    let request = b"GET /healthz HTTP/1.1\r\nhost: localhost\r\n\r\n";
    let idle = lifetime(&node, request, b"").await;
    let second_head = lifetime(&node, &[request, &b"GET "[..]].concat(), b"a").await;
    for (name, lived, least) in [
        ("silent", silent, limit),
        ("slow", slow, limit),
        ("idle", idle, 2 * limit),
        ("second", second_head, limit),
    ] {
        assert!(
            lived >= least && lived < least + limit / 2,
            "{name}: {lived:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_long_poll_outlasts_the_connection_timeouts() {
    let node = node_with(|it| {
        it.limits.header_timeout = Duration::from_millis(50);
        it.limits.idle_timeout = Duration::from_millis(50);
        it.limits.write_timeout = Duration::from_millis(50);
    })
    .await;
    node.publish("t", "m").await;
    let (status, polled) = node.get("/poll?topic=t&timeout_ms=500").await;
    assert_eq!((status, messages(&polled).len()), (200, 0));
}

#[tokio::test(start_paused = true)]
async fn five_hundred_waiting_polls_all_get_the_record() {
    const POLLS: usize = 500;
    let node = node().await;
    node.publish("t", "old").await;
    let polls = [(); POLLS].map(|()| node.spawn_get("/poll?topic=t&timeout_ms=15000"));
    waiting_polls(&node, POLLS as u64).await;
    node.publish("t", "news").await;
    for poll in polls {
        let (status, polled) = poll.await.unwrap();
        assert_eq!((status, messages(&polled)), (200, vec!["news"]));
    }
    assert_eq!(node.broker.monitor().counters().polls_waiting, 0);
}

#[tokio::test(start_paused = true)]
async fn a_connection_beyond_the_limit_gets_an_error_response() {
    let node = node_with(|it| it.limits.connections_max = 2).await;
    let first = node.connect();
    let second = node.connect();
    let response = node.raw(b"").await;
    assert_status(&response, 503);
    let (_, body) = response.split_once("\r\n\r\n").unwrap();
    let body: serde_json::Value = serde_json::from_str(body).unwrap();
    assert_eq!(body["error"]["code"], "too_many_connections");
    drop((first, second));
    until(async || node.get("/topics").await, |it| it.0 == 200).await;
}

#[tokio::test(start_paused = true)]
async fn waiting_clients_cannot_take_all_connections() {
    const READERS: usize = 15;
    let node = node_with(|it| it.limits.connections_max = READERS + 1).await;
    node.publish("t", "old").await;
    let stream = node.open("/topics/t/stream").await;
    let polls = [(); READERS - 1].map(|()| node.spawn_get("/poll?topic=t"));
    waiting_polls(&node, READERS as u64).await;

    for path in ["/poll?topic=t", "/topics/t/batches", "/topics/t/stream"] {
        let refused = node.open(path).await;
        assert_eq!(refused.status(), 503, "{path}");
        assert_eq!(refused.headers()["connection"], "close", "{path}");
        let body: serde_json::Value = refused.json().await.unwrap();
        assert_eq!(body["error"]["code"], "too_many_connections", "{path}");
    }
    // The last refused connection holds its slot until the node notices its end.
    let poll = async || node.get("/poll?topic=t&from=earliest").await;
    let there = until(poll, |it| it.0 != 503).await;
    assert_eq!((there.0, messages(&there.1)), (200, vec!["old"]));
    node.publish("t", "news").await;
    for poll in polls {
        assert_eq!(poll.await.unwrap().0, 200);
    }
    drop(stream);
}

#[tokio::test(start_paused = true)]
async fn health_checks_are_served_beyond_the_connection_limit() {
    let node = node_with(|it| it.limits.connections_max = 1).await;
    let _only = node.connect();
    let exchange = async |request: &str| {
        let request = format!("{request} HTTP/1.1\r\nhost: localhost\r\n\r\n");
        node.raw(request.as_bytes()).await
    };
    for question in ["GET /healthz", "GET /readyz", "HEAD /readyz"] {
        let response = exchange(question).await;
        assert_status(&response, 200);
    }
    for request in ["GET /status", "GET /topics", "POST /healthz"] {
        let response = exchange(request).await;
        assert_status(&response, 503);
        assert!(
            response.contains("at most 1 client connections"),
            "{response}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn shutdown_ends_polls_and_streams_promptly() {
    let mut node = node().await;
    node.publish("t", "m").await;
    let poll = node.spawn_get("/poll?topic=t");
    let stream = node.open("/topics/t/stream").await;
    let _idle = node.connect();
    waiting_polls(&node, 2).await;
    let started = Instant::now();
    node.stop().await;
    assert!(started.elapsed() <= listener::LINGER);
    let refused = poll.await.unwrap();
    assert_error(&refused, 503, "shutting_down");
    let text = stream.text().await.unwrap();
    assert!(text.starts_with("retry: 1000\nid: "), "{text}");
    assert!(
        std::net::TcpStream::connect(node.address).is_err(),
        "the port is still open"
    );
}

const CHILD: &str = "HARK_TEST_DESCRIPTORS_CHILD";

/// Runs the node in a child process of this test binary, with a low file descriptor limit.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shortage_of_descriptors_is_survived() {
    if std::env::var_os(CHILD).is_some() {
        return serve_until_stdin_ends().await;
    }
    let this = std::env::current_exe().unwrap();
    let name = "server::a_shortage_of_descriptors_is_survived";
    let mut child = Command::new("sh")
        .args([
            "-c",
            "ulimit -n 80 && exec \"$0\" --exact --nocapture \"$1\"",
        ])
        .arg(this)
        .arg(name)
        .env(CHILD, "1")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let address = lines.by_ref().map_while(Result::ok).find_map(|line| {
        line.split_once("listening ")
            .map(|(_, address)| address.to_owned())
    });
    let address = address.expect("the child does not listen");

    let request = b"GET /healthz HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n";
    let held: Vec<_> = (0..200)
        .map(|_| std::net::TcpStream::connect(&address).unwrap())
        .collect();
    let is_refused = |mut stream: &std::net::TcpStream| {
        stream.set_nonblocking(true).unwrap();
        let mut bytes = [0; 512];
        let read = stream.read(&mut bytes).unwrap_or(0);
        String::from_utf8_lossy(&bytes[..read]).contains("too_many_connections")
    };
    eventually("a client is refused", || held.iter().any(is_refused)).await;
    drop(held);

    let check = async || raw_over(TcpStream::connect(&address).await.unwrap(), request).await;
    until(check, |response| response.starts_with("HTTP/1.1 200")).await;
    drop(child.stdin.take());
    assert!(child.wait().unwrap().success());
}

async fn serve_until_stdin_ends() {
    let node = node().await;
    // The test harness may capture `println`.
    let mut stdout = std::io::stdout();
    writeln!(stdout, "listening {}", node.address).unwrap();
    let until = tokio::task::spawn_blocking(|| std::io::stdin().read_to_end(&mut Vec::new()));
    until.await.unwrap().unwrap();
}
