//! Requests that pages of other sites can make a browser send.

use reqwest::Method;
use serde_json::json;

use crate::node::{Node, assert_error, assert_status, cursor, execute, messages, node, node_with};

async fn status_as(node: &Node, host: &str) -> String {
    let request = format!(
        "POST /publish HTTP/1.1\r\nhost: {host}\r\norigin: http://{host}\r\nconnection: close\r\n\
         content-length: 27\r\n\r\n{{\"topic\":\"t\",\"message\":\"m\"}}"
    );
    node.raw(request.as_bytes()).await
}

/// DNS rebinding: a page can resolve its own domain to the node, which makes its requests same-origin.
#[tokio::test(start_paused = true)]
async fn a_foreign_host_header_is_refused_on_every_address() {
    for address in ["127.0.0.1:0", "0.0.0.0:0"] {
        let node = node_with(|it| {
            it.address = address;
            it.options.hosts = vec!["hark.example".parse().unwrap()];
        })
        .await;
        let response = status_as(&node, "evil.example").await;
        assert_status(&response, 403);
        assert!(response.contains("\"forbidden_host\""), "{response}");
        assert!(response.contains("--allow-host evil.example"), "{response}");
        for host in [
            "localhost",
            "192.0.2.1:7070",
            "[::1]",
            "hark-1",
            "hark.example:80",
        ] {
            let response = status_as(&node, host).await;
            assert_status(&response, 200);
        }
    }
}

/// Any page can make a browser load links and images, and a group poll commits offsets.
#[tokio::test(start_paused = true)]
async fn a_browser_get_cannot_poll_as_a_group() {
    let node = node().await;
    node.publish("t", "unread").await;
    let poll = "/poll?topic=t&group=g&consumer=c&timeout_ms=0&auto_commit=true";
    let as_browser = "user-agent: Mozilla/5.0 (X11; Linux x86_64) Gecko/20100101 Firefox/140.0";
    let response = node
        .exchange(&format!("GET {poll}"), &format!("{as_browser}\r\n\r\n"))
        .await;
    assert_status(&response, 405);
    assert!(response.contains("POST /poll"), "{response}");
    assert_eq!(node.get("/admin/groups/g").await.0, 404);

    // A browser's POST is allowed, and so is a GET from a non-browser client, as in earlier releases.
    let request = node
        .request(Method::POST, "/poll?topic=t&group=g&consumer=c&max=1")
        .header("user-agent", "Mozilla/5.0");
    let (status, first) = execute(request).await;
    assert_eq!((status, messages(&first)), (200, vec!["unread"]), "{first}");
    let released = node.get_ok(poll).await;
    assert_eq!(messages(&released), ["unread"]);
}

/// An ordinary read subscribes the node to a gossip topic, which then replicates the whole topic.
#[tokio::test(start_paused = true)]
async fn a_browser_get_does_not_subscribe_the_node() {
    let node = node().await;
    node.create(json!({"name": "t", "mode": "gossip"})).await;
    node.publish("t", "hello").await;
    let subscribers = async || node.get("/subscribers").await.1["topics"][0]["nodes"].clone();
    for path in [
        "/poll?topic=t&from=earliest",
        "/poll?topic=t&from=earliest&prefer=0",
        "/poll?topic=t*&from=earliest",
        "/topics/t/last",
        "/topics/t/browse",
        "/topics/t/batches?from=earliest",
    ] {
        let request = node.request(Method::GET, path);
        let response = request.header("user-agent", "Mozilla/5.0").send().await;
        assert!(response.text().await.unwrap().contains("hello"), "{path}");
        assert_eq!(subscribers().await, json!([]), "{path}");
    }
    let path = "/topics/t/stream?from=earliest";
    let stream = node.request(Method::GET, path);
    let mut stream = stream.header("user-agent", "Mozilla/5.0").send().await;
    assert!(stream.chunk().await.unwrap().is_some());
    assert_eq!(subscribers().await, json!([]));
    node.get("/poll?topic=t&from=earliest").await;
    assert_eq!(subscribers().await, json!([0]));
}

#[tokio::test(start_paused = true)]
async fn parameters_of_a_poll_may_come_in_a_body() {
    let node = node().await;
    node.create(json!({"name": "t", "partitions": 3})).await;
    for partition in 0..3 {
        let message = json!({"topic": "t", "message": partition, "partition": partition});
        node.post_ok("/publish", message).await;
    }
    let poll = json!({"topic": "t", "from": 0, "partition": [0, 2], "max": 10.0});
    let response = node.post_ok("/poll", poll).await;
    let mut came = messages(&response);
    came.sort_unstable();
    assert_eq!(came, ["0", "2"]);
    let next = json!({"topic": "t", "partition": "0,2", "cursor": cursor(&response)});
    node.publish_to(2, "3").await;
    let response = node.post_ok("/poll", next.clone()).await;
    assert_eq!(messages(&response), ["3"], "{response}");
    let refused = node.post("/poll?max=1", next).await;
    assert_error(&refused, 400, "invalid_query");
}

/// Browsers send a preflight before a cross-origin JSON request, and expose only responses with CORS headers.
#[tokio::test(start_paused = true)]
async fn requests_from_allowed_origins_are_accepted() {
    let own = "http://app.example";
    let foreign = "http://evil.example";
    let node = node_with(|it| it.options.origins = vec![own.parse().unwrap()]).await;
    let preflight =
        "access-control-request-method: POST\r\naccess-control-request-headers: content-type\r\n";
    let message = "content-type: application/json\r\ncontent-length: 27\r\n";
    let fetch = "content-type: text/plain;charset=UTF-8\r\ncontent-length: 27\r\n";
    let body = r#"{"topic":"t","message":"m"}"#;
    let cases = [
        ("POST /publish", own, fetch, body, 200),
        ("POST /publish", foreign, fetch, body, 403),
        ("POST /publish", "null", fetch, body, 403),
        ("OPTIONS /publish", own, preflight, "", 200),
        ("POST /publish", own, message, body, 200),
        ("GET /topics/none/last", own, "", "", 404),
        ("OPTIONS /publish", foreign, preflight, "", 403),
        ("POST /publish", foreign, message, body, 403),
        ("POST /publish", "https://app.example", message, body, 403),
    ];
    for (line, origin, headers, body, status) in cases {
        let rest = format!("origin: {origin}\r\n{headers}\r\n{body}");
        let response = node.exchange(line, &rest).await;
        assert_status(&response, status);
        let allows = format!("access-control-allow-origin: {origin}\r\n");
        assert_eq!(response.contains(&allows), status != 403, "{response}");
        let is_cached = response.contains("access-control-max-age: 7200\r\n");
        assert_eq!(
            is_cached,
            headers == preflight && status == 200,
            "{response}"
        );
    }
    assert_eq!(node.stored("t").await, ["m", "m"]);
}

/// A page that replaces its `EventSource`, as it must for a new token, needs the start of a quiet stream.
#[tokio::test(start_paused = true)]
async fn an_event_source_gets_its_start_with_an_event() {
    let node = node().await;
    node.publish("t", "old").await;
    for (agent, has_event) in [("Mozilla/5.0", true), ("curl/8.5.0", false)] {
        let request = node.request(Method::GET, "/topics/t/stream");
        let request = request.header("accept", "text/event-stream");
        let mut stream = request.header("user-agent", agent).send().await;
        let first = stream.chunk().await.unwrap().unwrap();
        let first = String::from_utf8_lossy(&first);
        assert!(first.contains("\nid: "), "{first}");
        let event = "\n\nevent: unavailable\ndata: {\"unavailable\":[]}\n\n";
        assert_eq!(first.ends_with(event), has_event, "{first}");
    }
}
