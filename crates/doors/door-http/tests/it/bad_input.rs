//! Invalid requests, each with its documented status and error code.

use std::time::Duration;

use serde_json::Value;

use crate::node::{Node, assert_status, cursor, node_with};

/// A raw request and its expected response. `{H}` expands to the `host` and `connection: close` headers.
struct Case<'a> {
    name: &'a str,
    request: Vec<u8>,
    status: u16,
    /// Empty if the HTTP parser rejects the request, in which case the response has no body.
    code: &'a str,
}

fn case<'a>(name: &'a str, request: impl AsRef<[u8]>, status: u16, code: &'a str) -> Case<'a> {
    let text = request.as_ref();
    let at = text.windows(3).position(|window| window == b"{H}");
    let request = match at {
        Some(at) => {
            let hosts = b"host: localhost\r\nconnection: close\r\n";
            [&text[..at], hosts, &text[at + 3..]].concat()
        }
        None => text.to_vec(),
    };
    Case {
        name,
        request,
        status,
        code,
    }
}

/// Parses a table of requests without headers or body. Each row is `STATUS CODE | METHOD TARGET | NAME`.
fn cases(rows: &str) -> Vec<Case<'_>> {
    let cases = rows.trim().lines().map(|row| {
        let columns = Vec::from_iter(row.trim().split(" | "));
        let (status, code) = columns[0].split_once(' ').unwrap();
        let request = format!("{} HTTP/1.1\r\n{{H}}\r\n", columns[1]);
        case(columns[2], request, status.parse().unwrap(), code)
    });
    cases.collect()
}

fn post<'a>(name: &'a str, path: &str, body: &str, status: u16, code: &'a str) -> Case<'a> {
    let length = body.len();
    let request = format!(
        "POST {path} HTTP/1.1\r\n{{H}}content-type: application/json\r\ncontent-length: {length}\r\n\r\n{body}"
    );
    case(name, request, status, code)
}

async fn node() -> Node {
    let node = node_with(|it| {
        it.limits.body_timeout = Duration::from_millis(200);
        it.limits.body_bytes_max = 64 * 1024;
    });
    node.await
}

async fn check(node: &Node, cases: Vec<Case<'_>>) {
    for case in cases {
        let response = node.raw(&case.request).await;
        let context = format!("{}: {response}", case.name);
        let (head, body) = response.split_once("\r\n\r\n").expect(&context);
        let status = head.split(' ').nth(1).unwrap_or_default();
        assert_eq!(status, case.status.to_string(), "{context}");
        if case.code.is_empty() {
            assert_eq!(body, "", "{context}");
            continue;
        }
        let json: Value = serde_json::from_str(body).expect(&context);
        assert_eq!(json["error"]["code"], case.code, "{context}");
        let message = json["error"]["message"].as_str().unwrap();
        let is_printable = !message.is_empty() && !message.contains(char::is_control);
        assert!(is_printable, "{context}");
        assert!(head.contains("content-type: application/json"), "{context}");
    }
    let (status, _) = node.get("/healthz").await;
    assert_eq!(status, 200, "the node is still healthy");
}

#[tokio::test(start_paused = true)]
async fn malformed_http_is_rejected() {
    let get = |headers: String| format!("GET / HTTP/1.1\r\n{{H}}{headers}");
    let post = |rest| format!("POST /publish HTTP/1.1\r\n{{H}}{rest}");
    let long = |bytes| "y".repeat(bytes);
    let two_lengths = "content-length: 1\r\ncontent-length: 2\r\n\r\nab";
    let malformed = [
        ("garbage", "\x16\x03\x01 hello\r\n\r\n".to_owned()),
        ("a space in a header name", post("a b: c\r\n\r\n")),
        ("two lengths", post(two_lengths)),
        ("a negative length", post("content-length: -1\r\n\r\n")),
        ("an unknown coding", post("transfer-encoding: gzip\r\n\r\n")),
        ("another version", "GET / HTTP/3.0\r\n{H}\r\n".to_owned()),
    ];
    let long_target = format!("GET /{} HTTP/1.1\r\n{{H}}\r\n", long(70_000));
    let too_large = [
        ("a long head", get(format!("x: {}\r\n\r\n", long(20_000)))),
        ("a head without end", get(format!("x: {}", long(200_000)))),
        ("too many headers", get("a: b\r\n".repeat(200) + "\r\n")),
        ("a long target", long_target),
    ];
    let node = node().await;
    for (rows, status) in [(&malformed[..], 400), (&too_large, 431)] {
        let cases = rows.iter().map(|(name, it)| case(name, it, status, ""));
        check(&node, cases.collect()).await;
    }
}

#[tokio::test(start_paused = true)]
async fn invalid_paths_and_methods_are_rejected() {
    let node = node().await;
    let long = "a".repeat(250);
    let rows = format!(
        "
        404 not_found | GET /nothing/here | no such path
        404 not_found | GET /topics/ | a trailing slash
        405 method_not_allowed | DELETE /publish | another method
        405 method_not_allowed | BREW /publish | an unknown method
        400 invalid_path | GET /topics/../last | two dots
        400 invalid_path | GET /topics/%2e%2e/last | two dots, escaped
        400 invalid_path | GET /topics/.%2E/last | two dots, half escaped
        400 invalid_path | GET /%2e%2e/%2e%2e/etc/passwd | path traversal
        400 invalid_path | GET /topics/a%00b/last | NUL
        400 invalid_topic_name | GET /topics/a%2fb/last | a slash in a name
        400 invalid_topic_name | GET /topics/a%0d%0ab/last | a line end in a name
        400 invalid_topic_name | GET /topics/%1b[31m/last | a terminal's escape in a name
        400 invalid_topic_name | GET /topics/%d0%b0/last | letters that look alike
        400 invalid_path | GET /topics/%ff%fe/last | not UTF-8
        400 invalid_topic_name | GET /topics/{long}/last | a long name
        404 unknown_topic | GET /topics/none/last | an unknown topic
        404 unknown_topic | GET /topics/__groups/last | a reserved topic
        400 invalid_group_name | GET /admin/groups/a%0ab | a group with a line end
        426 websocket_required | GET /topics/t/ws | no WebSocket
    "
    );
    check(&node, cases(&rows)).await;
}

#[tokio::test(start_paused = true)]
async fn only_navigations_from_other_sites_are_allowed() {
    let node = node().await;
    let fetch = |site, mode, destination| {
        format!("sec-fetch-site: {site}\r\nsec-fetch-mode: {mode}\r\nsec-fetch-dest: {destination}")
    };
    let image = fetch("cross-site", "no-cors", "image");
    let frame = fetch("same-site", "navigate", "iframe");
    let group_poll = "GET /poll?topic=t&group=g&consumer=c&auto_commit=true";
    let refused = [
        (
            "a foreign page",
            "POST /publish",
            "origin: http://evil.example",
        ),
        ("a page without a site", "GET /status", "origin: null"),
        ("an image of another site", group_poll, &image),
        (
            "a frame in a page of another port",
            "GET /poll?topic=t",
            &frame,
        ),
    ];
    let refused = refused.map(|(name, line, headers)| {
        let request = format!("{line} HTTP/1.1\r\n{{H}}{headers}\r\n\r\n");
        case(name, request, 403, "cross_origin")
    });
    check(&node, refused.into()).await;

    for (host, headers) in [
        ("localhost:7070", "origin: http://localhost:7070".to_owned()),
        ("localhost", fetch("same-origin", "cors", "empty")),
        ("localhost", fetch("cross-site", "navigate", "document")),
    ] {
        let request = format!(
            "GET /healthz HTTP/1.1\r\nhost: {host}\r\n{headers}\r\nconnection: close\r\n\r\n"
        );
        assert_status(&node.raw(request.as_bytes()).await, 200);
    }
}

#[tokio::test(start_paused = true)]
async fn responses_have_the_headers_that_their_status_requires() {
    let node = node().await;
    let cases = [
        ("DELETE /publish", "allow: POST"),
        ("PUT /admin/topics/t", "allow: GET,HEAD,PATCH,DELETE"),
        ("GET /topics/t/ws", "upgrade: websocket"),
        ("GET /status", "cache-control: no-store"),
    ];
    for (request, header) in cases {
        let response = node.exchange(request, "\r\n").await;
        assert!(response.lines().any(|it| it == header), "{response}");
    }
}

#[tokio::test(start_paused = true)]
async fn invalid_query_parameters_are_rejected() {
    let node = node().await;
    node.publish("t", "m").await;
    node.publish("u", "m").await;
    let (_, polled) = node.get("/poll?topic=u&from=earliest").await;
    let foreign = cursor(&polled);
    let mut damaged = foreign.to_owned();
    let last = damaged.pop().unwrap();
    damaged.push(if last == 'A' { 'Q' } else { 'A' });
    let long = "g".repeat(250);
    let rows = format!("
        400 invalid_query | GET /poll | no topic
        400 invalid_query | GET /poll?topic=t&tiemout_ms=5 | an unknown parameter
        400 invalid_query | GET /poll?topic=t&%1b[31m=5 | a terminal's escape
        400 invalid_query | GET /poll?topic=t&topic=u | a parameter twice
        400 invalid_query | GET /poll?topic=t&max=many | no number
        400 invalid_query | GET /poll?topic=t&max=-1 | a negative number
        400 invalid_query | GET /poll?topic=t&max=0 | a maximum of zero
        400 invalid_query | POST /topics/t/records?key=%ff | a key that is no text
        400 invalid_query | GET /poll?topic=t&max=99999999999999999999 | a huge number
        400 invalid_query | GET /poll?topic=t&cursor=x&from=latest | cursor and from
        400 invalid_query | GET /poll?topic=t&consumer=c | a consumer without group
        400 invalid_query | GET /poll?topic=t&group=g | a group without consumer
        400 invalid_query | GET /poll?topic=t&group=g&consumer=c&partition=0 | a partition in a group
        400 invalid_topic_name | GET /poll?topic=a/b | a bad name
        400 invalid_from | GET /poll?topic=t&from=yesterday | a bad start
        400 invalid_cursor | GET /poll?topic=t&cursor=!!! | no cursor
        400 invalid_cursor | GET /poll?topic=t&cursor={damaged} | a damaged cursor
        400 foreign_cursor | GET /poll?topic=t&cursor={foreign} | a cursor of another topic
        400 foreign_cursor | GET /topics/t/stream?cursor={foreign} | a stream with it
        409 offset_out_of_range | GET /poll?topic=t&from=7 | an offset past the end
        400 invalid_from | GET /poll?topic=t&from=9223372036854775808 | a huge offset
        404 unknown_topic | GET /poll?topic=__hark | an unknown topic
        404 unknown_partition | GET /poll?topic=t&partition=9 | an unknown partition
        400 invalid_query | GET /poll?topic=t&partition=0,x | no partition
        400 invalid_group_name | GET /poll?topic=t&consumer=c&group={long} | a group name too long
        400 invalid_session_timeout | GET /poll?topic=t&group=g&consumer=c&session_timeout_ms=1 | a session too short
        400 invalid_query | GET /status?verbose=1 | parameters where there are none
        400 invalid_query | POST /admin/topics?partitions=3 | a topic without name
        400 invalid_replication_factor | POST /admin/topics?name=x&rf=3 | too many copies
        400 invalid_partitions | POST /admin/topics?name=x&partitions=0 | no partitions
        400 invalid_partitions | POST /admin/topics?name=x&partitions=4000000000 | too many partitions
        400 invalid_query | POST /publish?acks=copies=0 | acknowledgements that do not exist
        400 invalid_setting | POST /admin/topics?name=x&mode=gossip&partitions=2 | partitions of a gossip topic
        400 invalid_query | POST /admin/topics?name=x&mode=maybe | an unknown mode
        400 reserved_name | POST /admin/topics?name=__consumer_offsets | a reserved name
    ");
    check(&node, cases(&rows)).await;
}

#[tokio::test(start_paused = true)]
async fn invalid_json_bodies_are_rejected() {
    let node = node().await;
    node.publish("t", "m").await;
    let deep = format!(
        "{{\"topic\":\"t\",\"message\":{}1{}}}",
        "[".repeat(5000),
        "]".repeat(5000)
    );
    let bare_deep = "[".repeat(50_000);
    check(&node, vec![
        post("nothing", "/publish", "", 400, "invalid_json"),
        post("half of it", "/publish", "{\"topic\":\"t\",", 400, "invalid_json"),
        post("more than one", "/publish", "{\"topic\":\"t\",\"message\":\"m\"}{}", 400, "invalid_json"),
        post("a list", "/publish", "[]", 400, "invalid_request"),
        post("an unknown field", "/publish", "{\"topic\":\"t\",\"message\":\"m\",\"prio\":1}", 400, "invalid_request"),
        post("an escape in a field's name", "/publish", "{\"topic\":\"t\",\"\\u001b[31m\":1}", 400, "invalid_request"),
        post("a field twice", "/publish", "{\"topic\":\"t\",\"topic\":\"u\",\"message\":\"m\"}", 400, "invalid_request"),
        post("no message", "/publish", "{\"topic\":\"t\"}", 400, "invalid_request"),
        post("a text as partition", "/publish", "{\"topic\":\"t\",\"message\":\"m\",\"partition\":\"0\"}", 400, "invalid_request"),
        post("a huge integer", "/publish", "{\"topic\":\"t\",\"message\":\"m\",\"partition\":123456789012345678901234567890}", 400, "invalid_request"),
        post("a number past all bounds", "/publish", "{\"topic\":\"t\",\"message\":\"m\",\"timestamp\":1e999}", 400, "invalid_json"),
        post("a negative time", "/publish", "{\"topic\":\"t\",\"message\":\"m\",\"timestamp\":-1}", 400, "invalid_request"),
        post("deep", "/publish", &deep, 400, "json_too_deep"),
        post("deep and without end", "/publish", &bare_deep, 400, "json_too_deep"),
        post("a control character", "/publish", "{\"topic\":\"t\",\"message\":\"\u{1}\"}", 400, "invalid_json"),
        post("half a surrogate", "/publish", "{\"topic\":\"t\",\"message\":\"\\ud800\"}", 400, "invalid_json"),
        post("no base64", "/publish", "{\"topic\":\"t\",\"message\":\"?\",\"message_encoding\":\"base64\"}", 400, "invalid_request"),
        post("an unknown encoding", "/publish", "{\"topic\":\"t\",\"message\":\"\",\"message_encoding\":\"rot13\"}", 400, "invalid_request"),
        post("two dots as a topic", "/publish", "{\"topic\":\"..\",\"message\":\"m\"}", 400, "invalid_topic_name"),
        post("a topic with NUL", "/publish", "{\"topic\":\"a\\u0000b\",\"message\":\"m\"}", 400, "invalid_topic_name"),
        post("a reserved topic", "/publish", "{\"topic\":\"__groups\",\"message\":\"m\"}", 400, "reserved_name"),
        post("an unknown partition", "/publish", "{\"topic\":\"t\",\"message\":\"m\",\"partition\":9}", 404, "unknown_partition"),
        post("no topics", "/subscribe", "{\"group\":\"g\",\"consumer\":\"c\"}", 400, "invalid_request"),
        post("a group without name", "/subscribe", "{\"group\":\"\",\"consumer\":\"c\",\"topic\":\"t\"}", 400, "invalid_group_name"),
        post("an invalid commit cursor", "/commit", "{\"group\":\"g\",\"cursor\":\"?\"}", 400, "invalid_cursor"),
        post("a setting out of bounds", "/admin/topics", "{\"name\":\"x\",\"config\":{\"segment_bytes\":1}}", 400, "invalid_setting"),
        post("an unknown setting", "/admin/topics", "{\"name\":\"x\",\"config\":{\"colour\":1}}", 400, "invalid_request"),
        case("not UTF-8", b"POST /publish HTTP/1.1\r\n{H}content-length: 28\r\n\r\n{\"topic\":\"t\",\"message\":\"\xff\xfe\"}".as_slice(), 400, "invalid_json"),
        case("a form", "POST /publish HTTP/1.1\r\n{H}content-type: multipart/form-data\r\ncontent-length: 2\r\n\r\n{}", 415, "unsupported_media_type"),
        case("a foreign page's form", "POST /publish HTTP/1.1\r\n{H}origin: http://elsewhere.example\r\ncontent-type: application/x-www-form-urlencoded\r\ncontent-length: 2\r\n\r\n{}", 403, "cross_origin"),
        case("a type that is no text", b"POST /publish HTTP/1.1\r\n{H}content-type: \xff\r\ncontent-length: 2\r\n\r\n{}".as_slice(), 415, "unsupported_media_type"),
        case("a compressed body", "POST /publish HTTP/1.1\r\n{H}content-encoding: gzip\r\ncontent-length: 2\r\n\r\n{}", 400, "body_incomplete"),
        case("a compressed raw body", "POST /topics/t/records HTTP/1.1\r\n{H}content-encoding: zstd\r\ncontent-length: 2\r\n\r\n{}", 415, "unsupported_media_type"),
    ]).await;
}

#[tokio::test(start_paused = true)]
async fn oversized_slow_and_unterminated_bodies_are_rejected() {
    let node = node().await;
    let chunk = format!("1000\r\n{}\r\n", "x".repeat(0x1000));
    let chunked = |path: &str, media: &str, chunks: usize| {
        format!(
            "POST {path} HTTP/1.1\r\n{{H}}content-type: {media}\r\ntransfer-encoding: chunked\r\n\r\n{}",
            chunk.repeat(chunks)
        )
    };
    check(&node, vec![
        case("announced too large", "POST /publish HTTP/1.1\r\n{H}content-length: 99999999999\r\n\r\n", 413, "body_too_large"),
        case("announced past all numbers", "POST /publish HTTP/1.1\r\n{H}content-length: 99999999999999999999999\r\n\r\n", 400, ""),
        case("chunked without end", chunked("/publish", "application/json", 100), 413, "body_too_large"),
        case("raw and chunked without end", chunked("/topics/t/records", "a/b", 100), 413, "body_too_large"),
        case("a line without end", chunked("/topics/t/records", "application/x-ndjson", 100), 413, "body_too_large"),
        case("an invalid chunk size", "POST /publish HTTP/1.1\r\n{H}transfer-encoding: chunked\r\n\r\nzz\r\n", 400, "body_incomplete"),
        case("a body that stops", "POST /publish HTTP/1.1\r\n{H}content-length: 100\r\n\r\n{", 408, "body_timeout"),
        case("lines that stop", "POST /topics/t/records HTTP/1.1\r\n{H}content-type: application/x-ndjson\r\ncontent-length: 100\r\n\r\n{\"message\":\"a\"}\n{", 408, "body_timeout"),
    ]).await;
}

/// Request smuggling: chunked encoding overrides `content-length`, and the connection closes afterwards.
#[tokio::test(start_paused = true)]
async fn ambiguous_framing_cannot_smuggle_a_request() {
    let node = node().await;
    let chunk = "{\"topic\":\"t\",\"message\":\"m\"}";
    for lengths in [
        "content-length: 5\r\ntransfer-encoding: chunked",
        "transfer-encoding: chunked\r\ncontent-length: 5",
    ] {
        let request = format!(
            "POST /publish HTTP/1.1\r\nhost: localhost\r\n{lengths}\r\n\r\n{:x}\r\n{chunk}\r\n0\r\n\r\n\
             POST /admin/topics?name=hidden HTTP/1.1\r\nhost: localhost\r\n\r\n",
            chunk.len()
        );
        let response = node.raw(request.as_bytes()).await;
        assert_eq!(response.matches("HTTP/1.1 ").count(), 1, "{response}");
    }
    assert_eq!(node.get("/admin/topics/hidden").await.0, 404);
}
