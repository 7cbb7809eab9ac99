//! Commits, queues, delayed messages, users and rules.

use super::*;

async fn take(node: &Node, topic: &str, max: usize) -> Vec<Value> {
    let body =
        json!({"topic": topic, "group": format!("{topic}-queue"), "max": max, "timeout_ms": 3000});
    node.post("/take", Some(body)).await.unwrap()["records"]
        .as_array()
        .unwrap()
        .clone()
}

async fn answer(node: &Node, topic: &str, route: &str, records: &[Value]) {
    let leases = Vec::from_iter(records.iter().map(|it| &it["lease"]));
    node.post(
        route,
        Some(json!({"group": format!("{topic}-queue"), "leases": leases})),
    )
    .await
    .unwrap();
}

async fn drain(node: &Node, topic: &str, count: usize) -> Vec<Value> {
    let mut all = Vec::new();
    until("the queue has delivered", async || {
        let taken = take(node, topic, 100).await;
        if !taken.is_empty() {
            answer(node, topic, "/ack", &taken).await;
        }
        all.extend(taken);
        all.len() >= count
    })
    .await;
    all
}

#[tokio::test]
async fn groups_queues_and_delayed_messages_continue_in_both_modes() {
    let source = Cluster::form(3).await;
    let server = source.servers();
    let dir = source.path("backup");
    let node = &source.nodes[0];
    let mut expected = Vec::new();
    for mode in ["leader", "gossip"] {
        run(&server, &format!("topic create {mode} --mode {mode}")).ok();
        publish(node, mode, 0..6).await;
        let read = run(&server, &format!("sub {mode} --group {mode}-group -n 4")).ok();
        // In gossip mode, the group has never seen this node's log.
        publish(&source.nodes[2], mode, 6..7).await;
        run(&server, &format!("group create {mode}-queue --queue --topic {mode} --lease 1h --failed-topic {mode}-failed")).ok();
        let mut taken = Vec::new();
        until("five jobs are leased", async || {
            taken.extend(take(node, mode, 5 - taken.len()).await);
            taken.len() == 5
        })
        .await;
        answer(node, mode, "/ack", &[taken[1].clone(), taken[3].clone()]).await;
        answer(node, mode, "/reject", &taken[4..]).await;
        records(node, &format!("{mode}-failed"), 1).await;
        until("the failed job has left the queue", async || {
            let queue = node
                .get(&format!("/admin/groups/{mode}-queue/messages?state=failed"))
                .await
                .unwrap();
            queue["messages"][0]["in_failed_topic"] == true
        })
        .await;
        let delayed =
            json!({"topic": mode, "message": "later", "id": "reminder", "delay_ms": 3_600_000});
        source.nodes[1]
            .post("/publish", Some(delayed))
            .await
            .unwrap();
        expected.push((mode, read, taken));
    }
    summary(node, "backup", &dir, "");

    let (_temp, target) = single(&[]).await;
    let restored = summary(&target, "restore", &dir, "");
    assert_eq!(restored["groups"], 4);
    assert_eq!(restored["delayed_messages"], 2);
    for (mode, read, taken) in expected {
        let rest = run(
            &target.url(),
            &format!("sub {mode} --group {mode}-group --from latest -n 3"),
        )
        .ok();
        let mut all = Vec::from_iter(read.lines().chain(rest.lines()));
        all.sort_unstable();
        assert_eq!(all, numbered(0..7), "{mode}");

        let closed = messages(&[taken[1].clone(), taken[3].clone(), taken[4].clone()]);
        let mut open = numbered(0..7);
        open.retain(|it| !closed.contains(it));
        let jobs = drain(&target, mode, 4).await;
        assert_eq!(messages(&jobs), open, "{mode}");
        assert_eq!(
            jobs.iter().filter(|it| it["attempt"] == 2).count(),
            2,
            "{jobs:?}"
        );
        run(&target.url(), &format!("group redrive {mode}-queue")).ok();
        assert_eq!(
            messages(&drain(&target, mode, 1).await),
            messages(&taken[4..])
        );

        let scheduled = format!("/topics/{mode}/scheduled");
        assert_eq!(
            target.get(&scheduled).await.unwrap(),
            node.get(&scheduled).await.unwrap()
        );
    }
}

#[tokio::test]
async fn a_waiting_worker_gets_only_the_open_jobs_of_a_restored_topic() {
    let (temp, node) = single(&[]).await;
    let dir = temp.path().join("backup");
    publish(&node, "jobs", 0..5).await;
    let done = take(&node, "jobs", 3).await;
    answer(&node, "jobs", "/ack", &done).await;
    let delayed = json!({"topic": "jobs", "message": "m5", "delay_ms": 4_000});
    node.post("/publish", Some(delayed)).await.unwrap();
    summary(&node, "backup", &dir, "");
    run(&node.url(), "topic delete jobs --yes").ok();
    assert_eq!(take(&node, "jobs", 1).await, [Value::Null; 0]);
    summary(&node, "restore", &dir, "--topic jobs");
    let rest = drain(&node, "jobs", 6 - done.len()).await;
    assert_eq!(messages(&[done, rest].concat()), numbered(0..6));
    assert_eq!(messages(&records(&node, "jobs", 6).await), numbered(0..6));
}

#[tokio::test]
async fn users_and_rules_return_and_only_an_administrator_may_back_up() {
    const PASSWORD: &str = "correct horse battery";
    let (temp, source) = single(&[]).await;
    let server = source.url();
    let dir = temp.path().join("backup");
    std::fs::write(temp.path().join("password"), PASSWORD).unwrap();
    let password = format!("--password-file {}", temp.path().join("password").display());
    publish(&source, "orders", 0..3).await;
    run(&server, &format!("user add ann --admin {password}")).ok();
    let as_user = |server: &str, user, words: &str| run(server, words).login(user, PASSWORD);
    as_user(&server, "ann", &format!("user add bob {password}")).ok();
    as_user(&server, "ann", "acl allow bob all *").ok();
    as_user(&server, "ann", "acl deny bob write orders").ok();
    let backup = format!("backup {}", dir.display());
    run(&server, &backup).fails(77, "Log in");
    as_user(&server, "bob", &backup).fails(77, "only an administrator");
    as_user(&server, "ann", &backup).ok();

    let (_temp, target) = single(&[]).await;
    let server = target.url();
    let restored = summary(&target, "restore", &dir, "");
    assert_eq!(
        (&restored["users"], &restored["rules"]),
        (&json!(2), &json!(2))
    );
    run(&server, "sub orders --from earliest -n 1").fails(77, "Log in");
    assert_eq!(
        as_user(&server, "bob", "sub orders --from earliest -n 3")
            .ok()
            .lines()
            .count(),
        3
    );
    as_user(&server, "bob", "pub orders x").fails(77, "write");
}

#[tokio::test]
async fn claims_and_rules_for_mqtt_names_return() {
    let (temp, source) = single(&[]).await;
    let server = source.url();
    let dir = temp.path().join("backup");
    run(&server, "topic create commands --mqtt-filter d/+/cmd/#").ok();
    run(&server, "topic config commands --partitions 3").ok();
    run(&server, "acl allow * read,write --mqtt d/{user}/#").ok();
    run(&server, "acl remove * write --mqtt d/{user}/#").ok();
    run(&server, "acl deny * all --mqtt d/%u").fails(2, "Mosquitto");
    summary(&source, "backup", &dir, "");

    let (_temp, target) = single(&[]).await;
    summary(&target, "restore", &dir, "");
    summary(&target, "restore", &dir, "--topic commands --as old");
    let described = |topic| run(&target.url(), &format!("topic describe {topic}")).ok();
    assert!(described("commands").contains("d/+/cmd/#"));
    assert!(!described("old").contains("d/+/cmd/#"));
    let rule = json!({"principal": "*", "effect": "allow", "operation": "read", "resource": "mqtt", "name": "d/{user}/#"});
    assert_eq!(
        target.get("/admin/acls").await.unwrap()["acls"],
        json!([rule])
    );
}

#[tokio::test]
async fn a_topic_that_is_restored_under_the_name_of_a_companion_becomes_one() {
    let (temp, node) = single(&[]).await;
    let server = node.url();
    let dir = temp.path().join("backup");
    run(&server, "pub values 21 --key room/1").ok();
    summary(&node, "backup", &dir, "");

    summary(&node, "restore", &dir, "--topic values --as mqtt.retained");
    run(&server, "topic config mqtt.retained --cleanup delete").fails(5, "always compacted");
    let described = |topic| run(&server, &format!("topic describe {topic}")).ok();
    assert!(described("mqtt.retained").contains("compact"));
    assert!(!described("values").contains("compact"));
}

#[tokio::test]
async fn a_run_keeps_the_delayed_messages_of_a_node_that_is_down() {
    let mut source = Cluster::form(3).await;
    let dir = source.path("backup");
    run(&source.servers(), "topic create later --mode gossip").ok();
    for node in [0, 2] {
        run(&source.nodes[node].url(), "pub later message --delay 1h").ok();
    }
    summary(&source.nodes[0], "backup", &dir, "");
    source.nodes[2].stop().await.unwrap();
    run(&source.nodes[0].url(), &format!("backup {}", dir.display()))
        .fails(9, "node 2 did not answer");
    let (_temp, target) = single(&[]).await;
    let restore = format!("restore {} --output json", dir.display());
    let (code, printed, _) = run(&target.url(), &restore).output();
    let restored: Value = serde_json::from_str(&printed).unwrap();
    assert_eq!((code, &restored["delayed_messages"]), (0, &json!(2)));
}

#[tokio::test]
async fn a_single_topic_comes_back_with_its_subscriptions_and_retained_messages() {
    let (temp, node) = single(&[]).await;
    let server = node.url();
    let dir = temp.path().join("backup");
    run(
        &server,
        "topic create t --retention-policy consumed --mqtt-filter t/#",
    )
    .ok();
    run(&server, "topic create t.retained --cleanup compact").ok();
    for (group, topic) in [("slow", "t"), ("other", "absent")] {
        let subscribe = json!({"group": group, "consumer": "c", "topics": [topic]});
        node.post("/subscribe", Some(subscribe)).await.unwrap();
    }
    publish(&node, "t", 0..3).await;
    summary(&node, "backup", &dir, "");

    let (_temp, target) = single(&[]).await;
    let restored = summary(&target, "restore", &dir, "--topic t");
    assert_eq!(
        (&restored["topics"], &restored["groups"]),
        (&json!(2), &json!(1))
    );
    assert_eq!(target.get("/admin/groups/slow").await.unwrap()["lag"], 3);
}
