//! Every route needs a login and the right operation on the right resource.

use std::collections::BTreeSet;

use broker::UserChanges;
use futures_util::StreamExt as _;
use login::{AclEntry, Effect, parse_operation, parse_pattern};
use reqwest::{Method, RequestBuilder};
use serde_json::{Value, json};

use crate::node::{Node, PATIENCE, answer, cursor, node, waiting_polls};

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
GET /topic-names | |
GET /admin/users | |
GET /admin/acls | |
GET /whoami | |
POST /publish | {"topic":"t","message":"m"} | write topic t
POST /topics/{topic}/records | m | write topic t
POST /topics/{topic}/batches?partition=0 | BATCH | write topic t
POST /producers | | idempotent-write cluster
POST /producers?topic=t | | write topic t
GET /poll?topic=t | | read topic t
GET /poll?topic=t&order=hlc | | read topic t
POST /poll | {"topic":"t","group":"g","consumer":"c"} | read topic t, read group g
GET /topics/{topic}/batches | | read topic t
POST /topics/{topic}/fetch | {} | read topic t
GET /topics/{topic}/stream | | read topic t
POST /topics/{topic}/stream | {} | read topic t
GET /topics/{topic}/ws | UPGRADE | read topic t
GET /topics/{topic}/last | | read topic t
GET /topics/{topic}/last?key=k | | read topic t
POST /subscribe | {"topics":["t","u"],"group":"g","consumer":"c"} | read topic t, read topic u, read group g
POST /subscribe | {"topic":"t"} | alter topic t
POST /unsubscribe | {"group":"g","consumer":"c"} | read group g
POST /unsubscribe | {"topic":"t"} | alter topic t
POST /commit | {"group":"g","cursor":"CURSOR"} | read group g, read topic t
POST /poll | {"topic":"u","group":"g","consumer":"c","cursor":"CURSOR"} | read topic t
POST /admin/topics?name=u | | create topic u
GET /admin/topics/{topic} | | describe topic t
GET /replicas/{topic} | | describe topic t
PATCH /admin/topics/{topic} | {"retention_ms":60000} | alter-configs topic t
PATCH /admin/topics/{topic} | {"partitions":2} | alter topic t
PATCH /admin/topics/{topic} | {"min_isr":1} | alter topic t
PATCH /admin/topics/{topic} | {"cleanup":"compact"} | alter-configs topic t
POST /admin/topics/{topic}/mode | {"mode":"gossip"} | alter topic t
POST /admin/topics/{topic}/delete-records | {"partition":0,"before":1} | delete topic t
DELETE /admin/topics/{topic} | | delete topic t
GET /admin/groups/{group} | | describe group g
POST /admin/groups/{group}/reset | {"topic":"t","from":"latest"} | describe topic t, alter group g
DELETE /admin/groups/{group} | | delete group g
GET /status | | describe cluster
GET /metrics | | describe cluster
GET /admin/nodes | | describe cluster
POST /admin/nodes/{node}/drain | | alter cluster
POST /admin/nodes/{node}/activate | | alter cluster
POST /admin/nodes/{node}/replace | | alter cluster
DELETE /admin/nodes/{node} | | alter cluster
POST /internal/brokers | {"version":1,"brokers":[]} | cluster-action cluster
GET /topics/{topic}/ws?from=none | UPGRADE | write topic t
POST /admin/users | {"name":"eve","admin":true} | alter cluster
PATCH /admin/users/{user} | {"password":"mine"} | alter cluster
DELETE /admin/users/{user} | | alter cluster
POST /admin/users/{user}/tokens | {"name":"n","expires_in_ms":null} | alter cluster
DELETE /admin/users/{user}/tokens?name=n | | alter cluster
POST /admin/acls | {"principal":"ann","operation":"all","resource":"cluster"} | alter cluster
DELETE /admin/acls?principal=ann&operation=all&resource=cluster | | alter cluster
"#;

const EVERYTHING: [&str; 3] = ["all topic *", "all group *", "all cluster"];

/// A rule for ann, as `OPERATION KIND [NAME]`.
fn rule(effect: Effect, right: &str) -> AclEntry {
    let words = Vec::from_iter(right.split(' '));
    AclEntry {
        principal: "ann".to_owned(),
        operation: parse_operation(words[0]).unwrap(),
        resource: parse_pattern(words[1], words.get(2).map(|it| (*it).to_owned())).unwrap(),
        effect,
    }
}

/// A node with the topic `t`, the administrator root, and ann, who has these rights and the password `secret`.
async fn guarded(node: Node, rights: &[&str]) -> Node {
    node.publish("t", "first").await;
    for (name, is_admin) in [("root", true), ("ann", false)] {
        let settings = UserChanges {
            password: Some("secret".to_owned().into()),
            is_admin: Some(is_admin),
        };
        node.broker.add_user(name, settings).await.unwrap();
    }
    for right in rights {
        node.broker
            .add_rule(&rule(Effect::Allow, right))
            .await
            .unwrap();
    }
    node
}

fn request(node: &Node, route: &str, body: &str) -> RequestBuilder {
    let (method, path) = route.split_once(' ').unwrap();
    let path = path.replace("{topic}", "t").replace("{group}", "g");
    let path = path.replace("{node}", "0").replace("{user}", "root");
    let request = node.request(method.parse().unwrap(), &path);
    match body {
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
    }
}

async fn as_ann(node: &Node, route: &str, body: &str) -> (u16, Value) {
    answer(request(node, route, body).basic_auth("ann", Some("secret"))).await
}

#[tokio::test]
async fn every_route_needs_a_login_and_each_of_its_rights() {
    let node = guarded(node().await, &EVERYTHING).await;
    let (_, polled) = as_ann(&node, "GET /poll?topic=t&from=earliest", "").await;
    let state = || {
        (
            node.broker.topics(),
            node.broker.users(),
            node.broker.rules(),
        )
    };
    let (before, mut tried) = (state(), BTreeSet::new());
    for row in ROUTES.trim().lines() {
        let row: Vec<_> = row.split('|').map(str::trim).collect();
        let (route, body) = (row[0], row[1].replace("CURSOR", cursor(&polled)));
        tried.insert(route.split('?').next().unwrap().to_owned());
        let expected = if route.ends_with('z') { 200 } else { 401 };
        assert_eq!(
            answer(request(&node, route, &body)).await.0,
            expected,
            "{route}"
        );
        if row[2].is_empty() {
            assert_eq!(as_ann(&node, route, &body).await.0, 200, "{route}");
        }
        for lacking in row[2].split_terminator(", ") {
            let denial = rule(Effect::Deny, lacking);
            node.broker.add_rule(&denial).await.unwrap();
            let (status, refusal) = as_ann(&node, route, &body).await;
            assert_eq!(
                (status, &refusal["error"]["code"]),
                (403, &json!("not_authorized")),
                "{route}"
            );
            node.broker.remove_rule(&denial).await.unwrap();
        }
    }
    assert_eq!(state(), before);
    let (_, index) = as_ann(&node, "GET /", "").await;
    let (_, routes) = index.as_str().unwrap().split_once(".json:\n\n").unwrap();
    let route = |line: &str| Vec::from_iter(line.split_whitespace()).join(" ");
    assert_eq!(tried, routes.lines().map(route).collect());
}

#[tokio::test]
async fn lists_leave_out_what_the_client_may_not_see() {
    let node = node().await;
    node.publish("t", "first").await;
    for name in ["open", "secret"] {
        node.create(json!({"name": name, "mode": "gossip"})).await;
        node.post_ok(
            "/subscribe",
            json!({"topic": "t", "group": name, "consumer": "c"}),
        )
        .await;
    }
    for name in ["open", "secret"] {
        node.publish(name, "m").await;
        let member = format!("/poll?topic={name}&group=open&consumer=c");
        let polled = node.get_ok(&member).await;
        node.get_ok(&format!("{member}&timeout_ms=0&cursor={}", cursor(&polled)))
            .await;
    }
    let of_root =
        json!({"principal": "root", "operation": "read", "resource": "topic", "name": "secret"});
    node.post_ok("/admin/acls", of_root).await;
    let node = guarded(node, &["write topic open", "read group op*"]).await;
    for path in [
        "/topics",
        "/admin/topics",
        "/admin/groups",
        "/admin/groups/open",
        "/subscribers",
        "/topic-names",
        "/admin/acls",
    ] {
        let list = as_ann(&node, &format!("GET {path}"), "")
            .await
            .1
            .to_string();
        assert!(list.contains("open") && !list.contains("secret"), "{list}");
    }
    let users = as_ann(&node, "GET /admin/users", "").await.1.to_string();
    assert!(users.contains("ann") && !users.contains("root"), "{users}");
}

#[tokio::test]
async fn a_token_cannot_prolong_itself() {
    let node = guarded(node().await, &[]).await;
    let new = |name: &str| json!({"name": name, "expires_in_ms": 60_000}).to_string();
    let (status, created) = as_ann(&node, "POST /admin/users/ann/tokens", &new("ci")).await;
    assert_eq!(status, 201);
    assert_eq!(
        as_ann(&node, "PATCH /admin/users/ann", r#"{"admin":true}"#)
            .await
            .0,
        403
    );
    let rows = [
        ("POST /admin/users/ann/tokens", new("more"), 403),
        (
            "PATCH /admin/users/ann",
            r#"{"password":"mine"}"#.to_owned(),
            403,
        ),
        ("DELETE /admin/users/ann/tokens?name=ci", String::new(), 200),
        ("GET /whoami", String::new(), 401),
    ];
    for (route, body, expected) in rows {
        let request = request(&node, route, &body).bearer_auth(created["token"].as_str().unwrap());
        assert_eq!(answer(request).await.0, expected, "{route}");
    }
}

#[tokio::test]
async fn tokens_that_are_added_at_once_all_stay() {
    let node = guarded(node().await, &[]).await;
    let names = Vec::from_iter((0..20).map(|n| n.to_string()));
    let added = names
        .iter()
        .map(|name| node.broker.add_token("ann", name, None));
    futures_util::future::try_join_all(added).await.unwrap();
    assert_eq!(node.broker.users()[0].tokens.len(), names.len());
}

/// Nothing is published: what waits must end by itself.
#[tokio::test]
async fn streams_and_polls_end_with_the_right_or_the_login() {
    for end in ["rule", "revoked", "deleted", "expired"] {
        let node = guarded(node().await, &["all topic t", "read group g"]).await;
        let lifetime = (end == "expired").then_some(std::time::Duration::from_secs(3));
        let (_, token) = node
            .broker
            .add_token("ann", "page", lifetime)
            .await
            .unwrap();
        let (token, address) = (token.exposed(), node.address);
        let stream = node.request(
            Method::GET,
            &format!("/topics/t/stream?access_token={token}"),
        );
        let stream = stream.send().await.unwrap();
        let mut sockets = Vec::new();
        for from in ["latest", "none"] {
            let url = format!("ws://{address}/topics/t/ws?access_token={token}&from={from}");
            sockets.push(tokio_tungstenite::connect_async(url).await.unwrap().0);
        }
        let polls = [
            "/poll?topic=t",
            "/topics/t/batches?timeout_ms=30000",
            "/poll?topic=t&group=g&consumer=c&from=latest",
        ]
        .map(|path| tokio::spawn(answer(node.request(Method::GET, path).bearer_auth(token))));
        waiting_polls(&node, 5).await;

        match end {
            "rule" => {
                node.broker
                    .remove_rule(&rule(Effect::Allow, "all topic t"))
                    .await
            }
            "revoked" => node.broker.revoke_token("ann", "page").await,
            "deleted" => node.broker.delete_user("ann", false).await,
            _ => Ok(()),
        }
        .unwrap();
        let mut said = vec![stream.text().await.unwrap()];
        for poll in polls {
            said.push(poll.await.unwrap().1.to_string());
        }
        for mut socket in sockets {
            let frame = tokio::time::timeout(PATIENCE, socket.next()).await.unwrap();
            said.push(frame.unwrap().unwrap().to_string());
            assert!(socket.next().await.unwrap().unwrap().is_close());
        }
        let code = if end == "rule" {
            "not_authorized"
        } else {
            "not_authenticated"
        };
        assert!(
            said.iter().all(|text| text.contains(code)),
            "{end}: {said:?}"
        );
    }
}
