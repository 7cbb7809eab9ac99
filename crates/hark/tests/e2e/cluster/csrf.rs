//! Cross-site request forgery: no request that a foreign web page can trigger may change the cluster.
//!
//! The routes come from `GET /` and their parameters from `/openapi.json`. New routes are therefore covered
//! automatically, and a new parameter as soon as [`query_parameter`] has a value for it.

use std::time::Duration;

use futures_util::future::join_all;
use reqwest::{Client, Method};
use serde_json::{Value, json};
use test_support::{is_thorough, scaled};

use crate::fixtures::{Cluster, http};

const NODES: usize = 3;
/// A gossip topic with one replica.
const TOPIC: &str = "spread";
/// A group whose member has uncommitted messages.
const GROUP: &str = "work";
/// The time to read a response body. Streams never end on their own.
const ANSWER_WAIT: Duration = Duration::from_millis(20);
/// Response fields that change without any request, and are excluded from the comparison. Sorted.
const VOLATILE_FIELDS: [&str; 12] = [
    "bytes",
    "client",
    // Unknown for a moment after a stall. An election still shows in `term`.
    "controller",
    "diagnosis",
    "disk",
    "followers",
    "last",
    "last_heard",
    "revision",
    "round_trip_us",
    "silent_voters",
    "since",
];

const FIREFOX: (&str, &str) = (
    "user-agent",
    "Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0",
);
const FOREIGN: (&str, &str) = ("origin", "http://evil.example");

type Headers = &'static [(&'static str, &'static str)];

/// Requests that page elements send without a preflight. The last is a script's HEAD request.
static ELEMENTS: [(&str, Method, Headers); 7] = [
    ("image", Method::GET, &[FIREFOX, ("accept", "image/*")]),
    (
        "image, to a node on the browser's machine",
        Method::GET,
        &[
            FIREFOX,
            ("sec-fetch-site", "cross-site"),
            ("sec-fetch-dest", "image"),
        ],
    ),
    (
        "link",
        Method::GET,
        &[
            FIREFOX,
            ("sec-fetch-site", "cross-site"),
            ("sec-fetch-mode", "navigate"),
            ("sec-fetch-dest", "document"),
        ],
    ),
    ("prefetch", Method::GET, &[FIREFOX, ("purpose", "prefetch")]),
    (
        "audio on a phone",
        Method::GET,
        &[(
            "user-agent",
            "AppleCoreMedia/1.0.0.8C148 (iPhone; U; CPU OS 4_2_1 like Mac OS X; en_us)",
        )],
    ),
    (
        "WebSocket",
        Method::GET,
        &[
            FIREFOX,
            FOREIGN,
            ("connection", "upgrade"),
            ("upgrade", "websocket"),
            ("sec-websocket-version", "13"),
            ("sec-websocket-key", "dGhlIHNhbXBsZSBub25jZQ=="),
        ],
    ),
    ("script", Method::HEAD, &[FIREFOX]),
];

/// The headers of a cross-origin form submission or script request.
const FORM: Headers = &[
    FIREFOX,
    FOREIGN,
    ("content-type", "application/x-www-form-urlencoded"),
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cross_site_requests_do_not_change_the_cluster() {
    // A new controller would change the state.
    let cluster = Cluster::new(NODES).started_with_stable_controller().await;
    let cursor = prepare(&cluster).await;
    let member = cluster.any().unwrap();
    let client = http();
    let table = client.get(member.url()).send().await.unwrap();
    let table = table.text().await.unwrap();
    let description = member.get("/openapi.json").await.unwrap();
    let routes = table.lines().filter_map(|line| {
        let (method, path) = line.strip_prefix("  ")?.split_once(' ')?;
        let path = path.trim();
        let method: Method = method.parse().ok()?;
        description["paths"][path]
            .is_object()
            .then_some((method, path))
    });
    let routes: Vec<(Method, &str)> = routes.collect();
    assert!(routes.len() > 40, "{table}");

    let before = state(&cluster).await;
    let last = routes.len() - 1;
    for (number, (method, path)) in routes.into_iter().enumerate() {
        let queries = queries(&description["paths"][path], &method, &cursor);
        let path = path
            .replace("{topic}", TOPIC)
            .replace("{group}", GROUP)
            .replace("{id}", "m")
            .replace("{node}", "1");
        for query in queries {
            let target = format!("{path}?{query}");
            let urls = Vec::from_iter(cluster.nodes.iter().map(|it| it.url() + &target));
            if method == Method::GET {
                let from_all = |url| ELEMENTS.iter().map(move |element| (url, element));
                // A small run sends each element to one of the nodes.
                let requests = urls.iter().flat_map(from_all).step_by(scaled(NODES, 1));
                join_all(requests.map(|(url, it)| send(&client, &it.1, url, it.2))).await;
            } else {
                for url in &urls {
                    assert_eq!(send(&client, &method, url, FORM).await, 403, "{target}");
                }
            }
        }
        // No request undoes another, so one costly comparison covers all before it. A thorough run names the route.
        if number < last && !is_thorough() {
            continue;
        }
        for (after, before) in state(&cluster).await.iter().zip(&before) {
            assert_eq!(after, before, "up to {method} {path}");
        }
    }
    // Control: the same GET from a non-browser client does change the state.
    for member in &cluster.nodes {
        let poll = format!("/poll?topic={TOPIC}&timeout_ms=0");
        member.get(&poll).await.unwrap();
    }
    assert_ne!(state(&cluster).await, before);
}

/// Creates the topics and the group. Returns a cursor that would commit the group's progress.
async fn prepare(cluster: &Cluster) -> String {
    let member = cluster.any().unwrap();
    for (name, mode) in [(TOPIC, "gossip"), ("led", "leader")] {
        let topic = json!({"name": name, "mode": mode, "replication_factor": 1});
        member.post("/admin/topics", Some(topic)).await.unwrap();
    }
    let subscribers = member.get("/subscribers").await.unwrap();
    let topics = subscribers["topics"].as_array().unwrap();
    let topic = topics.iter().find(|topic| topic["topic"] == TOPIC).unwrap();
    let replica = usize::try_from(topic["homes"][0].as_u64().unwrap()).unwrap();
    let replica = &cluster.nodes[replica];
    for topic in [TOPIC, "led"] {
        let message = json!({"topic": topic, "key": "k", "message": "m"});
        replica.post("/publish", Some(message)).await.unwrap();
    }
    let join = format!("/poll?topic=led&group={GROUP}&consumer=c&session_timeout_ms=1800000");
    let polled = replica.post(&join, None).await.unwrap();
    assert_eq!(polled["records"].as_array().unwrap().len(), 1, "{polled}");
    polled["cursor"].as_str().unwrap().to_owned()
}

async fn send(client: &Client, method: &Method, url: &str, headers: Headers) -> u16 {
    let mut request = client.request(method.clone(), url);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let mut answer = request.send().await.unwrap();
    // A stream may not read the topic until the client has consumed its first chunk.
    let read = async { while let Ok(Some(_)) = answer.chunk().await {} };
    let _ = tokio::time::timeout(ANSWER_WAIT, read).await;
    answer.status().as_u16()
}

/// Returns every node's view of subscribers, topics, groups and nodes.
async fn state(cluster: &Cluster) -> Vec<Value> {
    let mut state = Vec::new();
    for member in &cluster.nodes {
        for target in [
            "/subscribers",
            "/admin/topics",
            "/admin/topics/led",
            "/admin/topics/spread",
            "/admin/groups",
            "/admin/groups/work",
            "/admin/nodes",
        ] {
            state.push(member.get(target).await.unwrap());
        }
    }
    state.iter_mut().for_each(remove_volatile_fields);
    state
}

fn remove_volatile_fields(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|name, _| VOLATILE_FIELDS.binary_search(&name.as_str()).is_err());
            fields.values_mut().for_each(remove_volatile_fields);
        }
        Value::Array(values) => values.iter_mut().for_each(remove_volatile_fields),
        _ => {}
    }
}

/// Returns query strings for a route: one with the required parameters, and one more for each optional parameter.
fn queries(path: &Value, method: &Method, cursor: &str) -> Vec<String> {
    let of_method = &path[method.as_str().to_lowercase()]["parameters"];
    let lists = [&path["parameters"], of_method].into_iter();
    let all = lists.filter_map(Value::as_array).flatten();
    let in_query: Vec<&Value> = all.filter(|it| it["in"] == "query").collect();
    let text = |parameter: &&Value| query_parameter(parameter["name"].as_str().unwrap(), cursor);
    let is_needed = |parameter: &&&Value| {
        // Without a zero timeout, a poll would block.
        parameter["required"] == true || parameter["name"] == "timeout_ms"
    };
    let needed: Vec<String> = in_query.iter().filter(is_needed).map(text).collect();
    let needed = needed.join("&");
    let others = in_query.iter().filter(|it| !is_needed(it)).map(text);
    let others = others.map(|other| format!("{needed}&{other}"));
    std::iter::once(needed.clone()).chain(others).collect()
}

/// Returns `name=value` with a value that could change state, plus any parameters that it depends on.
fn query_parameter(name: &str, cursor: &str) -> String {
    let value = match name {
        "topic" | "name" => TOPIC,
        "from" => "earliest",
        "partition" | "prefer" | "timeout_ms" | "node" | "offline_for_ms" => "0",
        "max" | "partitions" | "replication_factor" | "rf" => "1",
        "order" => "hlc",
        "key" | "key_prefix" | "search" => "k",
        "key_encoding" => return "key_encoding=utf8&key=k".to_owned(),
        "keep_headers" | "id_header" => "user-agent",
        "search_in" => "key",
        "since" => cursor,
        "truncate" => "10",
        "subscribe" => "true",
        "mode" => "gossip",
        "contains" | "prefix" | "filter" => "r",
        "degraded" | "each" | "failed" | "topic_ids" | "online" => "true",
        "sort" => "lag",
        // These would commit offsets.
        "group" => return format!("group={GROUP}&consumer=c&cursor={cursor}"),
        "cursor" => return format!("cursor={cursor}&group={GROUP}&consumer=c"),
        "auto_commit" => return format!("auto_commit=true&group={GROUP}&consumer=c"),
        // These would join the group and trigger a rebalance.
        "commit" => return format!("commit=false&group={GROUP}&consumer=new"),
        "consumer" => return format!("consumer=new&group={GROUP}"),
        "acks" => "all",
        "if_version" => return "if_version=absent&key=k".to_owned(),
        "delay_ms" => "1",
        "deliver_at" => "1800000000000",
        "id" => "m",
        "state" => "failed",
        "lose_partitions" | "last" | "in_sync" | "current" | "require_current" => "true",
        "principal" | "user" => "anonymous",
        "effect" => "allow",
        "operation" => "all",
        "resource" => "topic",
        "topic_id" => "00000000000000000000000000000000",
        "after" => return format!("after={cursor}&group={GROUP}&consumer=new"),
        "session_timeout_ms" => return format!("session_timeout_ms=1000&group={GROUP}&consumer=c"),
        other => panic!("say here what a page would write for '{other}'"),
    };
    format!("{name}={value}")
}
