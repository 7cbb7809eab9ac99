//! What web pages of other sites can make a browser send.

use door_http::ServerOptions;
use reqwest::Method;
use serde_json::json;

use crate::node::{Node, cursor, messages, node, node_on, node_with};

async fn status_as(node: &Node, host: &str) -> String {
    let request = format!(
        "POST /publish HTTP/1.1\r\nhost: {host}\r\norigin: http://{host}\r\nconnection: close\r\n\
         content-length: 27\r\n\r\n{{\"topic\":\"t\",\"message\":\"m\"}}"
    );
    node.raw(request.as_bytes()).await
}

/// A page can give its own name the address of any node, and is of the node's origin then.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_name_that_is_not_the_nodes_own_is_refused_on_every_address() {
    for address in ["127.0.0.1:0", "0.0.0.0:0"] {
        let options = ServerOptions {
            hosts: vec!["hark.example".parse().unwrap()],
            ..ServerOptions::default()
        };
        let node = node_on(address, options.into()).await;
        let answer = status_as(&node, "evil.example").await;
        assert!(answer.starts_with("HTTP/1.1 403"), "{address}: {answer}");
        assert!(answer.contains("\"forbidden_host\""), "{answer}");
        assert!(answer.contains("--allow-host evil.example"), "{answer}");
        for host in [
            "localhost",
            "192.0.2.1:7070",
            "[::1]",
            "hark-1",
            "hark.example:80",
        ] {
            let answer = status_as(&node, host).await;
            assert!(answer.starts_with("HTTP/1.1 200"), "{host}: {answer}");
        }
    }
}

/// Browsers load links and images of any page without asking, and a poll of a group commits.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_link_changes_no_group() {
    let node = node().await;
    node.publish("t", "unread").await;
    let poll = "/poll?topic=t&group=g&consumer=c&timeout_ms=0&auto_commit=true";
    let as_browser = "user-agent: Mozilla/5.0 (X11; Linux x86_64) Gecko/20100101 Firefox/140.0";
    let image = format!(
        "GET {poll} HTTP/1.1\r\nhost: localhost\r\n{as_browser}\r\nconnection: close\r\n\r\n"
    );
    let answer = node.raw(image.as_bytes()).await;
    assert!(answer.starts_with("HTTP/1.1 405"), "{answer}");
    assert!(answer.contains("POST /poll"), "{answer}");
    assert_eq!(node.get("/admin/groups/g").await.0, 404);

    // A page of the node's own site, and a program as in earlier releases.
    let request = node
        .request(Method::POST, "/poll?topic=t&group=g&consumer=c&max=1")
        .header("user-agent", "Mozilla/5.0");
    let (status, first) = crate::node::answer(request).await;
    assert_eq!((status, messages(&first)), (200, vec!["unread"]), "{first}");
    let released = node.get_ok(poll).await;
    assert_eq!(messages(&released), ["unread"]);
}

/// A node that is read from keeps a gossiped topic, and copies all of it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_link_subscribes_no_node() {
    let node = node().await;
    let gossiped = json!({"name": "t", "mode": "gossip"});
    node.create(gossiped).await;
    node.publish("t", "hello").await;
    let subscribers = async || node.get("/subscribers").await.1["topics"][0]["nodes"].clone();
    for path in [
        "/poll?topic=t&from=earliest",
        "/poll?topic=t&from=earliest&prefer=0",
        "/topics/t/last",
        "/topics/t/batches?from=earliest",
    ] {
        let request = node.request(Method::GET, path);
        let request = request.header("user-agent", "Mozilla/5.0");
        let answer = request.send().await.unwrap().bytes().await.unwrap();
        assert!(String::from_utf8_lossy(&answer).contains("hello"), "{path}");
        assert_eq!(subscribers().await, json!([]), "{path}");
    }
    let path = "/topics/t/stream?from=earliest";
    let stream = node.request(Method::GET, path);
    let stream = stream.header("user-agent", "Mozilla/5.0").send().await;
    assert!(stream.unwrap().chunk().await.unwrap().is_some());
    assert_eq!(subscribers().await, json!([]));
    node.get("/poll?topic=t&from=earliest").await;
    assert_eq!(subscribers().await, json!([0]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn parameters_of_a_poll_may_come_in_a_body() {
    let node = node().await;
    let topic = json!({"name": "t", "partitions": 3});
    node.create(topic).await;
    for partition in 0..3 {
        let message = json!({"topic": "t", "message": partition, "partition": partition});
        node.post_ok("/publish", message).await;
    }
    let poll = json!({"topic": "t", "from": 0, "partition": [0, 2], "max": 10.0});
    let answer = node.post_ok("/poll", poll).await;
    let mut came = messages(&answer);
    came.sort_unstable();
    assert_eq!(came, ["0", "2"]);
    let next = json!({"topic": "t", "partition": "0,2", "cursor": cursor(&answer)});
    let message = json!({"topic": "t", "message": "3", "partition": 2});
    node.post_ok("/publish", message).await;
    let answer = node.post_ok("/poll", next.clone()).await;
    assert_eq!(messages(&answer), ["3"], "{answer}");
    let (status, refused) = node.post("/poll?max=1", next).await;
    assert_eq!(
        (status, &refused["error"]["code"]),
        (400, &json!("invalid_query"))
    );
}

/// Browsers ask before they send JSON for a page of another site, and show the page only answers that allow it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pages_of_allowed_sites_are_welcome() {
    let node = node_with(ServerOptions {
        origins: vec!["http://app.example".parse().unwrap()],
        ..ServerOptions::default()
    })
    .await;
    let ask =
        "access-control-request-method: POST\r\naccess-control-request-headers: content-type\r\n";
    let message = "content-type: application/json\r\ncontent-length: 27\r\n";
    let body = r#"{"topic":"t","message":"m"}"#;
    let cases = [
        ("OPTIONS /publish", "http://app.example", ask, "", 200),
        ("POST /publish", "http://app.example", message, body, 200),
        ("GET /topics/none/last", "http://app.example", "", "", 404),
        ("OPTIONS /publish", "http://evil.example", ask, "", 403),
        ("POST /publish", "http://evil.example", message, body, 403),
        ("POST /publish", "https://app.example", message, body, 403),
    ];
    for (line, origin, headers, body, status) in cases {
        let request = format!(
            "{line} HTTP/1.1\r\nhost: localhost\r\norigin: {origin}\r\nconnection: close\r\n{headers}\r\n{body}"
        );
        let answer = node.raw(request.as_bytes()).await;
        assert!(
            answer.starts_with(&format!("HTTP/1.1 {status}")),
            "{line} {origin}: {answer}"
        );
        let allows = format!("access-control-allow-origin: {origin}\r\n");
        assert_eq!(answer.contains(&allows), status != 403, "{answer}");
    }
}
