//! Parsing a body of the maximum size needs only a small multiple of that size, whatever the body contains.

use bytes::Bytes;
use reqwest::{Method, StatusCode};

use crate::node::{Node, node_with};
use crate::{MEMORY, alone};

/// The node's limit. It is far below the default, because an unoptimised build parses slowly.
const BODY_BYTES: usize = 30 << 17;
/// The extra memory that parsing may use, as a multiple of the body size.
const TIMES_MAX: usize = 3;
/// Allowance for the node's and the client's own allocations.
const OVERHEAD_BYTES: usize = 256 << 10;

const MANY_HEADERS: &str = r#"{"topic":"t","message":1,"headers":{"h":["h","h","h","h","h","h","h","h","h","h","h","h","h","h","h","h","h","h","h","h","h","h","h","h"]}},"#;

/// A route, and a body as prefix, repeated middle part and suffix.
type Case = (&'static str, [&'static str; 3]);

#[rustfmt::skip]
const CASES: [Case; 89] = [
    ("POST /subscribe", [r#"{"topics":["t""#, r#","t""#, "]}"]),
    ("POST /subscribe", [r#"{"group":"g","consumer":"c","topics":["t""#, r#","t""#, "]}"]),
    ("POST /subscribe", [r#"{"consumer":"c","topic":"t","group":""#, "g", r#""}"#]),
    ("POST /subscribe", [r#"{"topic":""#, "t", r#""}"#]),
    ("POST /subscribe", [r#"{""#, "t", r#"":1}"#]),
    ("POST /subscribe", [r#"{"node":""#, "1", r#""}"#]),
    ("POST /subscribe", [r#"{"node":["#, "[],", "]}"]),
    ("POST /unsubscribe", [r#"{"topics":["t""#, r#","t""#, "]}"]),
    ("POST /commit", [r#"{"group":"g","cursor":""#, "A", r#""}"#]),
    ("POST /commit", [r#"{"cursor":"A","group":""#, "g", r#""}"#]),
    ("POST /poll", [r#"{"topic":"t","timeout_ms":0,"partition":[0"#, ",0", "]}"]),
    ("POST /poll", [r#"{"topic":"t","timeout_ms":0,"partition":"0"#, ",0", r#""}"#]),
    ("POST /poll", [r#"{"topic":"t","timeout_ms":0,"from":[0"#, ",0", "]}"]),
    ("POST /poll", [r#"{"topic":"t","cursor":""#, "A", r#""}"#]),
    ("POST /poll", [r#"{"topic":"t","group":"g","consumer":""#, "c", r#""}"#]),
    ("POST /topics/t/fetch", [r#"{"timeout_ms":0,"partition":[0"#, ",0", "]}"]),
    ("POST /topics/t/fetch", [r#"{"timeout_ms":0,"partition":"0"#, ",0", r#""}"#]),
    ("POST /topics/t/stream", [r#"{"partition":[0"#, ",0", "]}"]),
    ("POST /topics/t/stream", [r#"{"cursor":""#, "A", r#""}"#]),
    ("POST /topics/t/browse", [r#"{"partition":[0"#, ",0", "]}"]),
    ("POST /topics/t/browse", [r#"{"since":""#, "A", r#""}"#]),
    ("POST /topics/t/browse", [r#"{"search":""#, "s", r#""}"#]),
    ("POST /topics/t/browse", [r#"{"search_in":"key"#, ",key", r#""}"#]),
    ("POST /publish", [r#"{"topic":"t","message":[0"#, ",0", "]}"]),
    ("POST /publish", [r#"{"topic":"t","message":""#, "m", r#""}"#]),
    ("POST /publish", [r#"{"topic":"t","message":""#, r"\n", r#""}"#]),
    ("POST /publish", [r#"{"topic":"t","message":"m","headers":{"h":["h""#, r#","h""#, "]}}"]),
    ("POST /publish", [r#"{"topic":"t","message":"m","headers":{"h":[[]"#, ",[]", "]}}"]),
    ("POST /publish", [r#"{"topic":"t","message":"m","headers":{""#, "h", r#"":1}}"#]),
    ("POST /publish", [r#"{"topic":"t","message_encoding":""#, "m", r#""}"#]),
    ("POST /topics/t/records", [r#"{"message":"m","headers":{"h":["h""#, r#","h""#, "]}}"]),
    ("POST /transactions", [r#"{"id":"1","messages":[{"topic":"t","message":1}"#, r#",{"topic":"t","message":1}"#, "]}"]),
    ("POST /transactions", [r#"{"id":"2","messages":[{"topic":"t","message":""#, "m", r#""}]}"#]),
    ("POST /transactions", [r#"{"id":"3","ack":{"group":"q","leases":["""#, r#","""#, "]}}"]),
    ("POST /transactions", [r#"{"id":"5","messages":["#, MANY_HEADERS, "{}]}"]),
    ("POST /transactions", [r#"{"id":""#, "4", r#""}"#]),
    ("POST /admin/transactions/abort", [r#"{"id":""#, "t", r#""}"#]),
    ("POST /admin/mqtt/sessions", [r#"{"prefix":""#, "c", r#""}"#]),
    ("POST /admin/mqtt/sessions/describe", [r#"{"client_id":""#, "c", r#""}"#]),
    ("POST /admin/mqtt/sessions/delete", [r#"{"client_id":""#, "c", r#""}"#]),
    ("POST /admin/mqtt/retained", [r#"{"filter":""#, "c", r#""}"#]),
    ("POST /admin/mqtt/sessions/delete-matching", [r#"{"prefix":""#, "c", r#""}"#]),
    ("POST /admin/mqtt/retained/tree", [r#"{"prefix":""#, "c", r#""}"#]),
    ("POST /admin/mqtt/retained/read", [r#"{"name":""#, "c", r#""}"#]),
    ("POST /admin/mqtt/retained/delete", [r#"{"filter":""#, "c", r#""}"#]),
    ("POST /mqtt/publish", [r#"{"name":"a","messages":["""#, r#","""#, "]}"]),
    ("POST /mqtt/publish", [r#"{"messages":[],"name":""#, "c", r#""}"#]),
    ("POST /mqtt/stream", [r#"{"filters":["a""#, r#","a""#, "]}"]),
    ("POST /admin/topics", [r#"{"name":""#, "t", r#""}"#]),
    ("POST /admin/topics", [r#"{"name":"t","config":{""#, "t", r#"":1}}"#]),
    // Floats that the parser rewrites as integers.
    ("POST /admin/topics", [r#"{"name":"t","partitions":1.0,"rf":1.0,"#, " ", r#""config":{"min_isr":1.0}}"#]),
    ("PATCH /admin/topics/t", [r#"{"retention_ms":6e9,"#, " ", r#""retention_bytes":"x"}"#]),
    ("PATCH /admin/topics/t", [r#"{"cleanup":""#, "x", r#""}"#]),
    ("POST /admin/topics/t/mode", [r#"{"mode":""#, "x", r#""}"#]),
    ("POST /admin/topics/t/delete-records", [r#"{"partition":""#, "0", r#""}"#]),
    ("POST /take", [r#"{"topic":"t","group":"q","timeout_ms":0,"ack":["""#, r#","""#, "]}"]),
    ("POST /take", [r#"{"topic":"t","group":"q","consumer":""#, "c", r#""}"#]),
    ("POST /ack", [r#"{"group":"q","leases":["""#, r#","""#, "]}"]),
    ("POST /nack", [r#"{"group":"q","leases":[""],"reason":""#, "r", r#""}"#]),
    ("POST /extend", [r#"{"group":"q","leases":[""#, "l", r#""]}"#]),
    ("POST /reject", [r#"{"leases":[""],"group":""#, "g", r#""}"#]),
    ("POST /admin/groups", [r#"{"kind":"queue","name":""#, "q", r#""}"#]),
    ("PATCH /admin/groups/g", [r#"{"failed_topic":""#, "t", r#""}"#]),
    ("POST /admin/groups/g/redrive", [r#"{"max":""#, "1", r#""}"#]),
    ("POST /admin/groups/g/redrive", [r#"{"messages":[{"partition":0,"offset":0}"#, r#",{"partition":0,"offset":0}"#, "]}"]),
    ("POST /admin/groups/g/discard", [r#"{"messages":[{"partition":0,"offset":0}"#, r#",{"partition":0,"offset":0}"#, "]}"]),
    ("POST /admin/topics/t/preview", [r#"{"cleanup":""#, "x", r#""}"#]),
    ("POST /admin/groups/g/reset", [r#"{"topic":"t","from":""#, "0", r#""}"#]),
    ("POST /internal/brokers", [r#"{"version":1,"brokers":[{"peer":"","http":""}"#, r#",{"peer":"","http":""}"#, "]}"]),
    ("POST /internal/brokers", [r#"{"version":1,"brokers":[{"http":"","peer":""#, "p", r#""}]}"#]),
    ("POST /internal/brokers", ["[", "[", "["]),
    ("POST /admin/users", [r#"{"name":""#, "n", r#""}"#]),
    ("POST /admin/users", [r#"{"name":"n","password":""#, "p", r#""}"#]),
    ("PATCH /admin/users/{user}", [r#"{"password":""#, "p", r#""}"#]),
    ("POST /admin/users/{user}/tokens", [r#"{"expires_in_ms":1,"name":""#, "n", r#""}"#]),
    ("POST /admin/acls", [r#"{"principal":"p","resource":"cluster","operation":""#, "o", r#""}"#]),
    ("POST /admin/import", [r#"{"users":[{"name":"n"}"#, r#",{"name":"n"}"#, "]}"]),
    ("POST /admin/import", [r#"{"users":[{"name":"n","password_hash":"$6$AAAA$"#, "A", r#""}]}"#]),
    ("POST /admin/import", [r#"{"users":[{"name":""#, "n", r#""}]}"#]),
    ("POST /admin/issuers", [r#"{"name":"n","iss":"i","audiences":["a""#, r#","a""#, "]}"]),
    ("POST /admin/issuers", [r#"{"name":"n","iss":"i","audiences":["a"],"keys":""#, "k", r#""}"#]),
    ("POST /admin/issuers", [r#"{"name":"n","iss":"i","audiences":["a"],"keys":"{\"keys\":[{}"#, ",{}", r#"]}"}"#]),
    ("POST /admin/nodes/0/confine", [r#"{"topics":["t""#, r#","t""#, "]}"]),
    ("POST /admin/nodes/0/confine", [r#"{"users":["u""#, r#","u""#, "]}"]),
    ("POST /admin/nodes/0/confine", [r#"{"topics":[""#, "t", r#""]}"#]),
    ("POST /admin/quotas", [r#"{"user":""#, "u", r#""}"#]),
    ("POST /admin/quotas", [r#"{"user":"u","remove":["groups""#, r#","groups""#, "]}"]),
    ("POST /admin/quotas", [r#"{"user":"u","set":{""#, "q", r#"":1}}"#]),
    ("POST /admin/acls", [r#"{"principal":"p","operation":"all","resource":"topic","name":""#, "n", r#"*"}"#]),
];

#[test]
fn parsing_a_large_body_needs_bounded_memory() {
    alone(measure);
}

#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn measure() {
    let node = node_with(|it| it.limits.body_bytes_max = BODY_BYTES).await;
    node.publish("t", "m").await;
    check_routes(&node).await;
    let mut heavy = Vec::new();
    for (route, parts) in CASES {
        let (status, taken) = send(&node, route, parts).await;
        let times = taken as f64 / BODY_BYTES as f64;
        let line = format!("{times:5.1} times, {status}: {route} {}", parts.concat());
        // The `1 +` is for the body itself.
        if taken > (1 + TIMES_MAX) * BODY_BYTES + OVERHEAD_BYTES {
            heavy.push(line);
        }
    }
    assert!(heavy.is_empty(), "{}", heavy.join("\n"));
}

async fn check_routes(node: &Node) {
    let description = node.get("/openapi.json").await.1;
    for (path, methods) in description["paths"].as_object().unwrap() {
        for (method, described) in methods.as_object().unwrap() {
            let body = &described["requestBody"]["content"]["application/json"];
            let path = path.replace("{topic}", "t").replace("{group}", "g");
            let path = path.replace("{node}", "0");
            let route = format!("{} {path}", method.to_uppercase());
            let is_measured = CASES.iter().any(|(measured, _)| *measured == route);
            assert!(body.is_null() || is_measured, "{route}");
        }
    }
}

/// Returns the status and the peak memory use of the request.
async fn send(node: &Node, route: &str, [begin, middle, end]: [&str; 3]) -> (StatusCode, usize) {
    let count = (BODY_BYTES - begin.len() - end.len()) / middle.len();
    let body = Bytes::from([begin, &middle.repeat(count), end].concat());
    let (method, path) = route.split_once(' ').unwrap();
    let request = node.request(method.parse::<Method>().unwrap(), path);
    let request = request.media_type("application/json");

    MEMORY.reset_peak_usage();
    let before = MEMORY.current_usage();
    let response = request.body(body).send().await;
    let status = response.status();
    response.bytes().await.unwrap();
    (status, MEMORY.peak_usage() - before)
}
