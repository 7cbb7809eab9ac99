//! Every route asks the policy for the right operation on the right resource, and obeys the answer.

use std::collections::BTreeSet;
use std::sync::Arc;

use broker::{Operation, Policy, Principal, Resource};
use door_http::ServerOptions;
use futures_util::{SinkExt as _, StreamExt as _};
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::node::{Node, PATIENCE, answer, cursor, node_under};

/// A request, its body, and the rights without which it is refused. Lists and open routes need none.
const ROUTES: &str = r#"
GET / | |
GET /healthz | |
GET /readyz | |
GET /openapi.json | |
GET /topics | |
GET /admin/topics | |
GET /admin/groups | |
GET /subscribers | |
POST /publish | {"topic":"t","message":"m"} | write to topic 't'
POST /topics/{topic}/records | m | write to topic 't'
POST /topics/{topic}/batches?partition=0 | BATCH | write to topic 't'
POST /producers | | write to the cluster
POST /producers?topic=t | | write to topic 't'
GET /poll?topic=t | | read topic 't'
GET /poll?topic=t&order=hlc | | read topic 't'
POST /poll | {"topic":"t","group":"g","consumer":"c"} | read topic 't', read group 'g'
GET /topics/{topic}/batches | | read topic 't'
POST /topics/{topic}/fetch | {} | read topic 't'
GET /topics/{topic}/stream | | read topic 't'
POST /topics/{topic}/stream | {} | read topic 't'
GET /topics/{topic}/ws | UPGRADE | read topic 't'
GET /topics/{topic}/last | | read topic 't'
GET /topics/{topic}/last?key=k | | read topic 't'
POST /subscribe | {"topics":["t","u"],"group":"g","consumer":"c"} | read topic 't', read topic 'u', read group 'g'
POST /subscribe | {"topic":"t"} | alter topic 't'
POST /unsubscribe | {"group":"g","consumer":"c"} | read group 'g'
POST /unsubscribe | {"topic":"t"} | alter topic 't'
POST /commit | {"group":"g","cursor":"CURSOR"} | read group 'g'
POST /admin/topics?name=u | | create topic 'u'
GET /admin/topics/{topic} | | describe topic 't'
GET /replicas/{topic} | | describe topic 't'
PATCH /admin/topics/{topic} | {"retention_ms":60000} | alter topic 't'
PATCH /admin/topics/{topic} | {"partitions":2} | alter topic 't'
PATCH /admin/topics/{topic} | {"min_isr":1} | alter topic 't'
PATCH /admin/topics/{topic} | {"cleanup":"compact"} | alter topic 't'
POST /admin/topics/{topic}/mode | {"mode":"gossip"} | alter topic 't'
POST /admin/topics/{topic}/delete-records | {"partition":0,"before":1} | delete topic 't'
DELETE /admin/topics/{topic} | | delete topic 't'
GET /admin/groups/{group} | | describe group 'g'
POST /admin/groups/{group}/reset | {"topic":"t","from":"latest"} | describe topic 't', alter group 'g'
DELETE /admin/groups/{group} | | delete group 'g'
GET /status | | describe the cluster
GET /metrics | | describe the cluster
GET /admin/nodes | | describe the cluster
POST /admin/nodes/{node}/drain | | alter the cluster
POST /admin/nodes/{node}/activate | | alter the cluster
POST /admin/nodes/{node}/replace | | alter the cluster
DELETE /admin/nodes/{node} | | alter the cluster
POST /internal/brokers | {"version":1,"brokers":[]} | alter the cluster
"#;

/// Allows everything until it is given a list of rights.
#[derive(Debug, Default)]
struct Rights(Mutex<Option<Vec<&'static str>>>);

impl Rights {
    fn only(&self, rights: impl IntoIterator<Item = &'static str>) {
        *self.0.lock() = Some(Vec::from_iter(rights));
    }
}

impl Policy for Rights {
    fn allows(&self, _: &Principal, operation: Operation, resource: Resource<'_>) -> bool {
        let (asked, rights) = (format!("{operation} {resource}"), self.0.lock());
        rights.as_ref().is_none_or(|it| it.contains(&&*asked))
    }
}

async fn guarded() -> (Node, Arc<Rights>) {
    let rights = Arc::new(Rights::default());
    let node = node_under(rights.clone(), "127.0.0.1:0", ServerOptions::default()).await;
    node.publish("t", "first").await;
    (node, rights)
}

async fn send(node: &Node, route: &str, body: &str) -> (u16, Value) {
    let (method, path) = route.split_once(' ').unwrap();
    let path = path.replace("{topic}", "t").replace("{group}", "g");
    let request = node.request(method.parse().unwrap(), &path.replace("{node}", "0"));
    let request = match body {
        "BATCH" => {
            let mut batch = wire::BatchBuilder::new(node.broker.now());
            batch.push(&model::Record::default()).unwrap();
            request.body(batch.build().unwrap().bytes().to_vec())
        }
        "UPGRADE" => request
            .header("connection", "upgrade")
            .header("upgrade", "websocket")
            .header("sec-websocket-version", "13")
            .header("sec-websocket-key", "dGhlIHNhbXBsZSBub25jZQ=="),
        _ => request.body(body.to_owned()),
    };
    answer(request).await
}

#[tokio::test]
async fn every_route_needs_each_of_its_rights() {
    let (node, policy) = guarded().await;
    let (_, polled) = node.get("/poll?topic=t&from=earliest").await;
    let (before, mut tried) = (node.broker.topics(), BTreeSet::new());
    for row in ROUTES.trim().lines() {
        let row: Vec<_> = row.split('|').map(str::trim).collect();
        let (route, body) = (row[0], row[1].replace("CURSOR", cursor(&polled)));
        tried.insert(route.split('?').next().unwrap().to_owned());
        if row[2].is_empty() {
            policy.only([]);
            assert_eq!(send(&node, route, &body).await.0, 200, "{route}");
        }
        for lacking in row[2].split_terminator(", ") {
            policy.only(row[2].split(", ").filter(|right| *right != lacking));
            let message = format!("an anonymous client may not {lacking}");
            let error = json!({"error": {"code": "not_authorized", "message": message}});
            assert_eq!(send(&node, route, &body).await, (403, error), "{route}");
        }
    }
    assert_eq!(node.broker.topics(), before);
    let (_, index) = node.get("/").await;
    let (_, routes) = index.as_str().unwrap().split_once(".json:\n\n").unwrap();
    let route = |line: &str| Vec::from_iter(line.split_whitespace()).join(" ");
    assert_eq!(tried, routes.lines().map(route).collect());
}

#[tokio::test]
async fn lists_leave_out_what_the_client_may_not_see() {
    let (node, policy) = guarded().await;
    for name in ["open", "secret"] {
        let topic = json!({"name": name, "mode": "gossip"});
        assert_eq!(node.post("/admin/topics", topic).await.0, 201);
        let member = json!({"topic": "t", "group": name, "consumer": "c"});
        assert_eq!(node.post("/subscribe", member).await.0, 200);
    }
    policy.only(["describe topic 'open'", "describe group 'open'"]);
    for path in ["/topics", "/admin/topics", "/admin/groups", "/subscribers"] {
        let list = node.get(path).await.1.to_string();
        assert!(list.contains("open") && !list.contains("secret"), "{list}");
    }
}

#[tokio::test]
async fn open_connections_lose_a_right_that_is_taken_away() {
    let (node, policy) = guarded().await;
    let stream = reqwest::get(node.url("/topics/t/stream")).await.unwrap();
    let url = format!("ws://{}/topics/t/ws?from=none", node.address);
    let (mut socket, _) = tokio_tungstenite::connect_async(url).await.unwrap();

    policy.only(["write to topic 't'"]);
    node.publish("t", "ends the read that was waiting").await;
    let events = tokio::time::timeout(PATIENCE, stream.text()).await.unwrap();
    assert!(events.unwrap().contains("not_authorized"));

    policy.only([]);
    socket.send(r#"{"message":"m"}"#.into()).await.unwrap();
    let frame = socket.next().await.unwrap().unwrap().to_string();
    assert!(frame.contains("not_authorized"), "{frame}");
}
