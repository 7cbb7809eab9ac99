use futures_util::future::join_all;
use parking_lot::Mutex;
use reqwest::Method;
use serde_json::{Value, json};
use sorted::SortedSet;
use test_broker::until;

use crate::node::{Node, TIMEOUT, assert_error, execute, messages, node};

async fn take(node: &Node, more: Value) -> Value {
    let mut body = json!({"topic": "jobs", "group": "q", "lease_ms": 600_000});
    for (name, value) in more.as_object().unwrap() {
        body[name] = value.clone();
    }
    node.post_ok("/take", body).await
}

async fn answer(node: &Node, route: &str, leases: &[&Value]) -> (u16, Value) {
    node.post(route, json!({"group": "q", "leases": leases}))
        .await
}

async fn until_queue(node: &Node, field: &str, expected: u64) -> Value {
    let group = async || node.get("/admin/groups/q").await.1;
    until(group, |it| it["queue"][field] == expected).await
}

#[tokio::test(start_paused = true)]
async fn twenty_workers_share_one_partition_and_finish_the_job_of_a_dead_one() {
    let node = node().await;
    for n in 0..60 {
        node.publish("jobs", &n.to_string()).await;
    }
    let abandoned = take(&node, json!({"lease_ms": 1000, "consumer": "dead"})).await;
    assert_eq!(messages(&abandoned), ["0"]);
    let done = Mutex::new(SortedSet::new());
    let worker = async |_| {
        while done.lock().len() < 60 {
            let taken = take(&node, json!({"timeout_ms": 200})).await;
            for record in taken["records"].as_array().unwrap() {
                let attempt = if record["message"] == "0" { 2 } else { 1 };
                assert_eq!(record["attempt"], attempt);
                let acked = answer(&node, "/ack", &[&record["lease"]]).await;
                assert_eq!(acked, (200, json!({"results": [{"ok": true}]})));
                let is_new = done.lock().insert(record["message"].to_string());
                assert!(is_new, "{record}");
            }
        }
    };
    tokio::time::timeout(TIMEOUT, join_all((0..20).map(worker)))
        .await
        .unwrap();

    let late = answer(&node, "/ack", &[&abandoned["records"][0]["lease"]]).await;
    assert_error(&late, 409, "lease_lost");
    let group = node.get_ok("/admin/groups/q").await;
    assert_eq!(group["lag"], 0);
    assert_eq!(
        group["queue"]["totals"],
        json!({"acked": 60, "nacked": 0, "expired": 1, "failed": 0, "lost": 0})
    );
}

#[tokio::test(start_paused = true)]
async fn a_failed_message_is_listed_with_its_reason_and_redriven() {
    let node = node().await;
    let config = json!({"max_attempts": 1, "failed_topic": "dead"});
    let queue = json!({"name": "q", "kind": "queue", "config": config});
    assert_eq!(node.post("/admin/groups", queue).await.0, 201);
    node.publish("jobs", "aé").await;
    let first = take(&node, json!({"consumer": "w"})).await;
    assert_eq!(node.get_ok("/admin/groups?failed=true").await["total"], 0);
    let nack = json!({"group": "q", "leases": [first["records"][0]["lease"]], "reason": "é".repeat(300) + "KeyError"});
    node.post_ok("/nack", nack).await;
    let copied = node.get_ok("/poll?topic=dead&from=earliest").await;
    assert_eq!(copied["records"][0]["headers"]["hark-failed-queue"], "q");

    let failed = node.get_ok("/admin/groups/q/messages?state=failed").await;
    let listed = &failed["messages"][0];
    assert_eq!(
        (&listed["consumer"], &listed["record"]["message"]),
        (&json!("w"), &json!("aé"))
    );
    let ends = format!("{}…{}KeyError", "é".repeat(100), "é".repeat(150));
    assert_eq!(listed["reason"], ends);
    assert_eq!(listed.get("truncated"), None);
    let path = "/admin/groups/q/messages?state=failed&truncate=2";
    let cut = &node.get_ok(path).await["messages"][0];
    assert_eq!(
        (&cut["truncated"], &cut["record"]["message"]),
        (&json!(true), &json!("a"))
    );
    let queue = &node.get_ok("/admin/groups?failed=true&max=1").await["groups"][0];
    assert_eq!(
        (&queue["lag"], &queue["diagnosis"][0]["reason"]),
        (&json!(0), &json!("failed_messages"))
    );
    let redriven = execute(node.request(Method::POST, "/admin/groups/q/redrive")).await;
    assert_eq!(redriven, (200, json!({"count": 1, "remaining": 0})));
    let mut again = take(&node, json!({"consumer": "w"})).await;
    again["records"][0]["lease"] = first["records"][0]["lease"].clone();
    assert_eq!(again, first);
}

#[tokio::test(start_paused = true)]
async fn a_description_names_the_idle_workers() {
    let node = node().await;
    node.create(json!({"name": "jobs"})).await;
    let wait = |name: &str| take(&node, json!({"consumer": name, "timeout_ms": 300_000}));
    let described = async {
        until_queue(&node, "waiting_takes", 3).await;
        node.get_ok("/admin/groups/q").await
    };

    tokio::select! {
        taken = async { tokio::join!(wait("b"), wait("a"), wait("b")) } => panic!("{taken:?}"),
        group = described => assert_eq!(group["queue"]["idle_workers"], json!(["a", "b"])),
    }
}

#[tokio::test(start_paused = true)]
async fn a_worker_that_disconnects_while_it_waits_gets_no_message() {
    let node = node().await;
    node.create(json!({"name": "jobs"})).await;
    tokio::select! {
        taken = take(&node, json!({"timeout_ms": 300_000})) => panic!("{taken}"),
        _ = until_queue(&node, "waiting_takes", 1) => {}
    }
    until_queue(&node, "waiting_takes", 0).await;
    node.publish("jobs", "a").await;
    assert_eq!(take(&node, json!({})).await["records"][0]["attempt"], 1);
}

/// Returns requests, and the codes with which they fail while the queue "q" has this lease and the group "g" exists.
#[rustfmt::skip]
fn bad_requests(lease: &Value) -> Vec<(&'static str, Value, &'static str)> {
    let mistyped = lease.as_str().unwrap().replacen("-0-", "-1-", 1);
    let new_queue = |name: &str, config: Value| json!({"name": name, "kind": "queue", "config": config});
    vec![
        ("/take", json!({"topic": "jobs", "group": "g"}), "wrong_group_kind"),
        ("/poll", json!({"topic": "jobs", "group": "q", "consumer": "c"}), "wrong_group_kind"),
        ("/ack", json!({"group": "g", "leases": [lease]}), "wrong_group_kind"),
        ("/take", json!({"topic": "other", "group": "q"}), "wrong_topic"),
        ("/take", json!({"topic": "jobs", "group": "q", "max": 0}), "invalid_request"),
        ("/take", json!({"topic": "jobs", "group": "q", "lease_ms": 999, "ack": [lease]}), "invalid_setting"),
        ("/take", json!({"topic": "jobs", "group": "q", "consumer": "a\nb"}), "invalid_group_name"),
        ("/take", json!({"topic": "jobs", "group": ""}), "invalid_group_name"),
        ("/ack", json!({"group": "none", "leases": [lease]}), "unknown_group"),
        ("/ack", json!({"group": "q", "leases": ["nonsense"]}), "invalid_lease"),
        ("/ack", json!({"group": "q", "leases": [mistyped]}), "invalid_lease"),
        ("/ack", json!({"group": "q", "leases": vec![lease; 1001]}), "invalid_request"),
        ("/nack", json!({"group": "q", "leases": [lease], "delay_ms": u64::MAX}), "invalid_setting"),
        ("/extend", json!({"group": "q", "leases": [lease], "lease_ms": 0}), "invalid_setting"),
        ("/admin/groups", new_queue("q", json!({"max_open": 5})), "invalid_setting"),
        ("/admin/groups", new_queue("r", json!({"max_attempts": 0})), "invalid_setting"),
        ("/admin/groups", new_queue("r", json!({"failed_topic": "__groups"})), "invalid_setting"),
        ("/admin/groups", json!({"name": "r", "kind": "consumer"}), "invalid_request"),
        ("/admin/groups/q/reset", json!({"topic": "jobs", "from": "latest"}), "group_not_empty"),
    ]
}

#[tokio::test(start_paused = true)]
async fn bad_requests_get_their_errors_and_leave_the_lease_intact() {
    let node = node().await;
    node.publish("jobs", "a").await;
    let member = json!({"topic": "jobs", "group": "g", "consumer": "c"});
    node.post_ok("/subscribe", member).await;
    let taken = take(&node, json!({})).await;
    let lease = &taken["records"][0]["lease"];
    for (route, body, code) in bad_requests(lease) {
        let (_, refused) = node.post(route, body.clone()).await;
        assert_eq!(refused["error"]["code"], code, "{route} {body}");
    }
    assert_eq!(node.get("/admin/groups/r").await.0, 404);
    let group = until_queue(&node, "leased", 1).await;
    assert_eq!(group["queue"]["totals"]["acked"], 0);
    let (status, mixed) = answer(&node, "/ack", &[&json!("nonsense"), lease]).await;
    assert_eq!(
        (status, &mixed["results"][0]["error"]["code"]),
        (200, &json!("invalid_lease"))
    );
    assert_eq!(mixed["results"][1], json!({"ok": true}));
}

#[tokio::test(start_paused = true)]
async fn a_queue_has_its_own_metrics_and_none_of_a_consumer_group() {
    let node = node().await;
    for timestamp in [1, 2, 1_000_000, 1_000_001, 1_000_002] {
        let message = json!({"topic": "jobs", "message": "m", "timestamp": timestamp});
        node.post_ok("/publish", message).await;
    }
    for route in ["/ack", "/reject"] {
        let taken = take(&node, json!({})).await;
        let answered = answer(&node, route, &[&taken["records"][0]["lease"]]).await;
        assert_eq!(answered.0, 200);
    }
    take(&node, json!({})).await;

    let metrics = node.metrics().await;
    let value = |series: &str| {
        let mut lines = metrics.lines();
        let found = lines.find_map(|it| it.strip_prefix("hark_queue_")?.strip_prefix(series));
        found.map(|it| it.trim().parse::<u64>().unwrap())
    };
    for (series, expected) in [
        (r#"backlog{queue="q"}"#, 2),
        (r#"open_messages{queue="q",state="leased"}"#, 1),
        (r#"failed_messages{queue="q"}"#, 1),
        (r#"idle_seconds{queue="q"}"#, 0),
        (r#"paused{queue="q"}"#, 0),
        (r#"acks_total{queue="q"}"#, 1),
        (r#"failures_total{queue="q"}"#, 1),
        (r#"nacks_total{queue="q"}"#, 0),
    ] {
        assert_eq!(value(series), Some(expected), "{series}: {metrics}");
    }
    let age = value(r#"oldest_message_age_seconds{queue="q"}"#).unwrap();
    let now = node.get_ok("/whoami").await["time"].as_u64().unwrap() / 1000;
    assert!((now - 1500..=now - 1000).contains(&age), "{age} at {now}");
    assert!(!metrics.contains(r#"group="q""#), "{metrics}");
}

#[tokio::test(start_paused = true)]
async fn a_large_message_is_listed_whole_in_the_queue_and_in_its_failed_topic() {
    let node = node().await;
    for name in ["jobs", "dead"] {
        let config = json!({"max_message_bytes": 8 << 20});
        node.create(json!({"name": name, "config": config})).await;
    }
    let queue = json!({"name": "q", "kind": "queue", "config": {"failed_topic": "dead"}});
    assert_eq!(node.post("/admin/groups", queue).await.0, 201);
    let large = "abcdefg\n".repeat(520 << 10);
    for message in ["small", &large, "last"] {
        node.publish("jobs", message).await;
    }
    let mut leases = Vec::new();
    for _ in 0..3 {
        leases.push(take(&node, json!({})).await["records"][0]["lease"].take());
    }
    let check = async |state: &str| {
        let path = format!("/admin/groups/q/messages?state={state}");
        let page = node.get_ok(&path).await;
        let [small, listed] = [0, 1].map(|at| &page["messages"][at]);
        assert_eq!(small["record"]["message"], "small");
        assert_eq!(
            (&listed["offset"], listed.get("truncated")),
            (&json!(1), None)
        );
        assert!(listed["record"]["message"] == large);
        page
    };
    assert!(check("leased").await["next"].is_string());
    assert_eq!(
        answer(&node, "/reject", &Vec::from_iter(&leases)).await.0,
        200
    );
    let first = async || node.get_ok("/admin/groups/q/messages?truncate=0").await;
    until(first, |it| it["messages"] == json!([])).await;
    assert_eq!(
        check("failed").await["messages"][1]["in_failed_topic"],
        true
    );
}

#[tokio::test(start_paused = true)]
async fn a_take_on_a_mistyped_topic_says_so_and_can_be_corrected() {
    let node = node().await;
    node.publish("jobs", "a").await;
    node.publish("other", "b").await;
    let of = |topic| json!({"topic": topic, "group": "q", "timeout_ms": 100});
    let mistyped = node.post_ok("/take", of("jbos")).await;
    assert_eq!(mistyped, json!({"records": [], "awaits_topic": true}));
    let corrected = node.post_ok("/take", of("jobs")).await;
    assert_eq!(corrected["records"][0]["message"], "a");
    assert_eq!(
        node.post_ok("/take", of("jobs")).await,
        json!({"records": []})
    );
    for topic in ["other", "jbos"] {
        assert_eq!(node.post("/take", of(topic)).await.0, 409);
    }
}
