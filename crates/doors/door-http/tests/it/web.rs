//! HTTP conventions that hold for every route: allowed methods, error headers, and reads without side effects.

use std::time::Duration;

use door_http::{Limits, serve_short_requests, waiting_handler};
use serde_json::{Value, json};
use sorted::{SortedMap, SortedSet};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::Instant;

use crate::node::{NDJSON, Node, execute, node, node_with, raw_over};

const PAGE: &str = "http://app.example";
const STREAM: &str = "/topics/t/stream";
const BROWSER: &str = "Mozilla/5.0 (X11; Linux x86_64) Gecko/20100101 Firefox/140.0";

/// Starts a node that allows the origin [`PAGE`].
async fn for_pages(change: fn(&mut Limits)) -> Node {
    let node = node_with(|it| {
        it.options.origins = vec![PAGE.parse().unwrap()];
        change(&mut it.limits);
    });
    node.await
}

/// Returns all paths with their methods, with example values for the path parameters.
fn routes() -> SortedMap<String, SortedSet<String>> {
    let description: Value = serde_json::from_str(include_str!("../../openapi.json")).unwrap();
    let paths = description["paths"].as_object().unwrap().iter();
    let methods = |item: &Value| {
        let names = item.as_object().unwrap().keys();
        let names = names.filter(|name| *name != "parameters");
        names.map(|name| name.to_uppercase()).collect()
    };
    let named = |path: &str| {
        let path = path.replace("{topic}", "t").replace("{group}", "g");
        path.replace("{node}", "0")
    };
    paths
        .map(|(path, item)| (named(path), methods(item)))
        .collect()
}

async fn exchange(node: &Node, request: &str) -> (u16, SortedMap<String, String>, String) {
    exchange_over(node.connect(), request).await
}

async fn exchange_over(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    request: &str,
) -> (u16, SortedMap<String, String>, String) {
    let response = raw_over(stream, request.as_bytes()).await;
    let (head, body) = response.split_once("\r\n\r\n").expect(&response);
    let mut lines = head.lines();
    let status = lines.next().unwrap().split(' ').nth(1).unwrap();
    let headers = lines.map(|line| line.split_once(": ").unwrap());
    let headers = headers.map(|(name, value)| (name.to_lowercase(), value.to_owned()));
    (status.parse().unwrap(), headers.collect(), body.to_owned())
}

#[tokio::test(start_paused = true)]
async fn every_path_lists_its_allowed_methods() {
    let node = for_pages(|_| ()).await;
    for (path, mut methods) in routes() {
        if methods.contains("GET") {
            methods.insert("HEAD".to_owned());
        }
        for method in ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "BREW"] {
            if methods.contains(method) {
                continue;
            }
            let request = format!(
                "{method} {path} HTTP/1.1\r\nhost: localhost\r\norigin: {PAGE}\r\nconnection: close\r\n\r\n"
            );
            let (status, headers, _) = exchange(&node, &request).await;
            assert_eq!(status, 405, "{method} {path}");
            let allowed = headers["allow"].split(',').map(str::to_owned);
            assert_eq!(
                allowed.collect::<SortedSet<_>>(),
                methods,
                "{method} {path}"
            );
            assert_eq!(headers["access-control-allow-origin"], PAGE);
        }
    }
}

/// Every error response must have CORS headers, whichever layer produces it.
#[tokio::test(start_paused = true)]
async fn every_error_response_has_cors_headers_for_allowed_origins() {
    let node = for_pages(|it| {
        it.body_timeout = Duration::from_millis(100);
        it.body_bytes_max = 1000;
    })
    .await;
    let check = async |line: &str, more: &str, expected: u16| {
        let request =
            format!("{line} HTTP/1.1\r\n{more}origin: {PAGE}\r\nconnection: close\r\n\r\n");
        let (status, headers, body) = exchange(&node, &request).await;
        assert_eq!(status, expected, "{request}{body}");
        assert_eq!(headers["access-control-allow-origin"], PAGE, "{request}");
        assert!(body.contains("\"code\""), "{request}{body}");
        headers
    };
    let host = "host: localhost\r\n";
    check("GET /status", "host: a.example\r\n", 403).await;
    for invalid in ["", "host: a b\r\n", &host.repeat(2)] {
        check("GET /status", invalid, 400).await;
    }

    let records = "POST /topics/t/records";
    let chunks = "transfer-encoding: gzip, chunked\r\n";
    for (line, more, status) in [
        ("GET /no/such/path", "", 404),
        ("GET /topics/%2e%2e/last", "", 400),
        ("GET /poll?topic=%ff", "", 400),
        ("GET /poll?topic=t&x=y", "", 400),
        ("GET /topics/none/last", "", 404),
        ("POST /publish", "content-length: 2000\r\n", 413),
        ("POST /publish", "content-length: 20\r\n", 408),
        ("POST /publish", "content-type: text/css\r\n", 415),
        ("POST /publish", chunks, 501),
        (records, chunks, 501),
    ] {
        check(line, &format!("{host}{more}"), status).await;
    }

    let headers = check("GET /topics/t/ws", host, 426).await;
    assert_eq!(headers["sec-websocket-version"], "13");
    assert_eq!(headers["upgrade"], "websocket");
    for (line, coding) in [
        ("POST /publish", "zstd"),
        (records, "identity\r\ncontent-encoding: br"),
    ] {
        let headers = check(line, &format!("{host}content-encoding: {coding}\r\n"), 415).await;
        assert_eq!(headers["accept-encoding"], "gzip");
    }

    // HTTP/1.0 needs no `host` header.
    let (status, ..) = exchange(&node, "GET /healthz HTTP/1.0\r\n\r\n").await;
    assert_eq!(status, 200);
    let topics = node.get("/topics").await.1;
    assert_eq!(topics, json!({"topics": []}), "nothing was stored");
}

/// `EventSource` never reconnects after a status other than 200.
#[tokio::test(start_paused = true)]
async fn a_refused_event_source_is_told_to_reconnect() {
    let full = for_pages(|it| it.connections_max = 1).await;
    let _only = full.connect();
    let stopped = for_pages(|_| ()).await;
    stopped.broker.close().await;
    check_refusal(async || full.connect(), STREAM, "too_many_connections").await;
    check_refusal(async || stopped.connect(), "/readyz", "store_stopped").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_waiting_for_peers_tells_an_event_source_to_reconnect() {
    let waiting = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let waits = waiting.local_addr().unwrap();
    tokio::spawn(async move {
        let origins = vec![PAGE.parse().unwrap()];
        let handler = waiting_handler(origins, true, || "its peers".to_owned());
        let closing = || std::sync::Arc::new(listener::ClosingService);
        serve_short_requests(
            &waiting,
            listener::TransportOptions::default(),
            handler,
            closing(),
            closing(),
        )
        .await;
    });
    let connect = async || TcpStream::connect(waits).await.unwrap();
    check_refusal(connect, STREAM, "not_registered").await;
}

async fn check_refusal<S: AsyncRead + AsyncWrite + Unpin>(
    connect: impl AsyncFn() -> S,
    path: &str,
    code: &str,
) {
    for (accept, expected) in [("text/event-stream", 200), ("*/*", 503)] {
        let request = format!(
            "GET {path} HTTP/1.1\r\nhost: localhost\r\norigin: {PAGE}\r\naccept: {accept}\r\n\
                 connection: close\r\n\r\n"
        );
        let (status, headers, body) = exchange_over(connect().await, &request).await;
        let name = format!("{code} {accept}: {headers:?} {body}");
        assert_eq!(status, expected, "{name}");
        assert_eq!(headers["access-control-allow-origin"], PAGE, "{name}");
        assert!(body.contains(&format!("\"code\":\"{code}\"")), "{name}");
        if status == 200 {
            assert_eq!(headers["content-type"], "text/event-stream", "{name}");
            assert!(
                body.starts_with("retry: 3000\nevent: error\ndata: {"),
                "{name}"
            );
        } else {
            assert_eq!(headers["retry-after"], "1", "{name}");
        }
    }
}

/// Any page can make a browser send a HEAD without an `Origin` header.
#[tokio::test(start_paused = true)]
async fn head_requests_have_no_side_effects_and_do_not_wait() {
    let node = node().await;
    node.publish("t", "unread").await;
    node.post_ok("/poll?topic=t&group=g&consumer=c&timeout_ms=0", json!(null))
        .await;
    node.post_ok("/unsubscribe", json!({"group": "g", "consumer": "c"}))
        .await;
    let state = async || {
        let group = node.get("/admin/groups/g").await;
        (group, node.get("/admin/topics").await)
    };
    let before = state().await;
    let queries = [
        ("/poll", "?topic=t"),
        ("/poll", "?topic=t&group=g&consumer=c&auto_commit=true"),
        ("/poll", "?topic=early"),
        ("/topics/t/batches", ""),
        ("/topics/t/stream", "?from=earliest"),
    ];
    let plain = routes()
        .into_iter()
        .filter(|(_, methods)| methods.contains("GET"));
    let plain: Vec<_> = plain.map(|(path, _)| (path, "")).collect();
    let queries = queries.map(|(path, query)| (path.to_owned(), query));
    for (path, query) in plain.into_iter().chain(queries) {
        for agent in ["curl/8.5.0", BROWSER] {
            let request = |method: &str| {
                format!(
                    "{method} {path}{query} HTTP/1.1\r\nhost: localhost\r\nuser-agent: {agent}\r\nconnection: close\r\n\r\n"
                )
            };
            let started = Instant::now();
            let (status, headers, body) = exchange(&node, &request("HEAD")).await;
            assert_eq!(started.elapsed(), Duration::ZERO, "{path}{query}");
            assert_eq!(body, "", "{path}{query}");
            let waits = ["/poll", "/topics/t/batches", "/topics/t/stream"];
            if !waits.contains(&path.as_str()) || status != 200 {
                let (of_get, headers_of_get, _) = exchange(&node, &request("GET")).await;
                assert_eq!(status, of_get, "{path}{query}");
                assert_eq!(
                    headers.get("content-type"),
                    headers_of_get.get("content-type")
                );
            }
            assert_eq!(state().await, before, "{path}{query}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn compressed_bodies_are_read_within_the_limit() {
    let node = node_with(|it| it.limits.body_bytes_max = 200_000).await;
    let packed = |text: &str| compress::compress(wire::Compression::Gzip, text.as_bytes());
    let lines = String::from_iter((0..5000).map(|n| format!("{{\"message\":\"{n}\"}}\n")));
    let bomb = "x".repeat(300_000);
    let message = r#"{"topic":"t","message":"json"}"#;
    let cases = [
        ("/publish", "application/json", packed(message), 200),
        ("/topics/t/records", "text/plain", packed("raw"), 200),
        ("/topics/many/records", NDJSON, packed(&lines), 200),
        ("/topics/t/records", "text/plain", packed(&bomb), 413),
        ("/topics/t/records", NDJSON, packed(&bomb), 413),
        ("/topics/t/records", "text/plain", b"no gzip".to_vec(), 400),
    ];
    for (path, media, body, expected) in cases {
        let request = node.upload(path, media, body);
        let request = request.header("content-encoding", "gzip");
        let (status, response) = execute(request).await;
        assert_eq!(status, expected, "{path} {media}: {response}");
    }
    assert_eq!(node.stored("t").await, ["json", "raw"]);
    assert_eq!(node.stored("many").await.len(), 5000);
}

/// Clients and proxies normalize `..` in a path, so a group with that name must be reachable by query.
#[tokio::test(start_paused = true)]
async fn groups_with_path_like_names_can_be_described_reset_and_deleted() {
    let node = node().await;
    node.publish("t", "m").await;
    for name in [".", "..", "a/b"] {
        let poll = json!({"topic": "t", "group": name, "consumer": "c", "timeout_ms": 0});
        node.post_ok("/poll", poll).await;
        node.post_ok("/unsubscribe", json!({"group": name, "consumer": "c"}))
            .await;
        let path = format!("/admin/groups/-?group={name}");
        assert_eq!(node.get(&path).await.1["name"], name);
        let reset = json!({"topic": "t", "from": "latest"});
        let path_of_reset = format!("/admin/groups/-/reset?group={name}");
        node.post_ok(&path_of_reset, reset).await;
        node.delete_ok(&path).await;
        assert_eq!(node.get(&path).await.0, 404);
    }
    assert_eq!(node.get("/admin/groups/a?group=b").await.0, 400);
}
