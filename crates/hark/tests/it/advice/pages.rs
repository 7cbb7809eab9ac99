//! The requests that the pages in `docs/errors` recommend succeed.

use serde_json::Value;

use crate::advice::{between, http};
use crate::support::{Node, node};

type Request<'a> = (&'a str, &'a str, &'a [u8]);

const NOT_UTF_8: Request<'_> = (
    "POST",
    "/publish",
    b"{\"topic\":\"news\",\"message\":\"\xff\"}",
);

/// Each case: an error code, a request that causes it, and the request that its page recommends.
const CASES: [(&str, Request<'_>, Request<'_>); 9] = [
    (
        "invalid_from",
        ("GET", "/poll?topic=news&from=yesterday", b""),
        ("GET", "/poll?topic=news&from=2026-01-31", b""),
    ),
    (
        "invalid_json",
        NOT_UTF_8,
        ("POST", "/topics/news/records", b"\xff"),
    ),
    (
        "invalid_json",
        NOT_UTF_8,
        (
            "POST",
            "/publish",
            br#"{"topic":"news","message":"/w==","message_encoding":"base64"}"#,
        ),
    ),
    ("not_found", ("GET", "/nowhere", b""), ("GET", "/", b"")),
    (
        "method_not_allowed",
        ("PUT", "/admin/topics", br#"{"name":"next"}"#),
        ("POST", "/admin/topics", br#"{"name":"next"}"#),
    ),
    (
        "invalid_partitions",
        ("POST", "/admin/topics", br#"{"name":"a","partitions":0}"#),
        ("POST", "/admin/topics", br#"{"name":"a","partitions":1}"#),
    ),
    (
        "invalid_replication_factor",
        (
            "POST",
            "/admin/topics",
            br#"{"name":"b","replication_factor":2}"#,
        ),
        (
            "POST",
            "/admin/topics",
            br#"{"name":"b","replication_factor":1}"#,
        ),
    ),
    (
        "topic_exists",
        ("POST", "/admin/topics", br#"{"name":"news"}"#),
        (
            "PATCH",
            "/admin/topics/news",
            br#"{"retention_ms":3600000}"#,
        ),
    ),
    (
        "unknown_group",
        ("GET", "/admin/groups/readers", b""),
        ("GET", "/poll?topic=news&group=readers&consumer=one", b""),
    ),
];

#[test]
fn the_requests_that_error_pages_recommend_succeed() {
    let (_data, node) = node();
    for topic in ["news", "olds"] {
        node.ok(&format!("pub {topic} hello"));
    }
    for (code, refused, advised) in CASES {
        check(&node, code, refused, advised);
    }
    let polled = http(&node.url, "GET", "/poll?topic=olds&from=earliest", b"");
    let cursor = between(&polled, "\"cursor\":\"", "\"");
    check(
        &node,
        "foreign_cursor",
        ("GET", &format!("/poll?topic=news&cursor={cursor}"), b""),
        ("GET", "/poll?topic=news&from=earliest", b""),
    );
}

fn check(node: &Node, code: &str, refused: Request<'_>, advised: Request<'_>) {
    let response = http(&node.url, refused.0, refused.1, refused.2);
    let (_, body) = response.split_once("\r\n\r\n").unwrap();
    let error: Value = serde_json::from_str(body).unwrap();
    assert_eq!(error["error"]["code"], code, "{response}");
    let response = http(&node.url, advised.0, advised.1, advised.2);
    assert!(response.starts_with("HTTP/1.1 2"), "{code}: {response}");
}
