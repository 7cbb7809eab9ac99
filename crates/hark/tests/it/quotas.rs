//! `hark quota`, and quotas in backups.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::support::{Node, node, run, until};

fn admin_json(node: &Node, args: &str) -> Value {
    serde_json::from_str(&node.admin(&format!("--output json {args}"))).unwrap()
}

#[test]
fn quotas_are_set_listed_removed_and_restored() {
    let (_data, first) = node();
    let (_other_data, second) = node();
    first.ok("quota set * connections=5 bytes_in_per_second=1MiB groups=1");
    first.ok("quota set ann connections=unlimited queues=2");
    first.ok("quota set bob topics=0");
    first.ok("quota remove * groups");
    first.ok("quota remove bob");
    first
        .run("quota set ann bytes_out_per_second=5")
        .warns("at least 1024");
    first.run("quota list").prints("unlimited");
    let mut expected = json!({"quotas": [
        {"user": "*", "limits": {"connections": 5, "bytes_in_per_second": 1 << 20}},
        {"user": "ann", "limits": {"connections": -1, "queues": 2}},
    ]});
    assert_eq!(first.json("quota list"), expected);

    let dir = tempfile::tempdir().unwrap();
    run(first.hark("backup").arg(dir.path().join("backup"))).exits(0);
    second.ok("quota set ann queues=9");
    run(second.hark("restore").arg(dir.path().join("backup"))).exits(0);
    expected["quotas"][1]["limits"]["queues"] = json!(9);
    assert_eq!(second.json("quota list"), expected);
}

#[test]
fn a_connection_beyond_the_quota_is_refused_and_usage_names_its_user() {
    let (_data, node) = node();
    node.admin("user add root --admin --no-password");
    node.admin("acl allow anonymous describe --cluster");
    node.admin("quota set anonymous connections=1");
    let request = || {
        let mut stream = TcpStream::connect(node.address()).unwrap();
        stream
            .set_read_timeout(Some(Duration::from_secs(30)))
            .unwrap();
        stream
            .write_all(b"GET /whoami HTTP/1.1\r\nhost: localhost\r\n\r\n")
            .unwrap();
        let mut status = [0; 12];
        stream.read_exact(&mut status).unwrap();
        (status, stream)
    };
    let (status, _open) = request();
    assert_eq!((&status, &request().0), (b"HTTP/1.1 200", b"HTTP/1.1 503"));
    let usage = admin_json(&node, "quota usage");
    let held = json!({"user": "anonymous", "held": {"connections": 1}, "memory_bytes": 0, "limits": {"connections": 1}});
    assert_eq!(usage["users"], json!([held]));
    assert_eq!(usage["budgets"][0]["largest_user"], "anonymous");
}

#[test]
fn a_refused_topic_is_not_retried_and_usage_names_its_creator() {
    let (_data, node) = node();
    node.admin("user add root --admin --no-password");
    node.admin("user add ann --admin --no-password");
    node.admin("quota set ann topics=1");
    let token = node.admin("token add test --for ann");
    let as_ann = |args: &str| run(node.hark(args).env("HARK_TOKEN", token.trim()));
    as_ann("topic create own").exits(0);
    let began = Instant::now();
    as_ann("pub new x").exits(6).warns("[too_many_topics]");
    assert!(began.elapsed() < Duration::from_secs(30));
    as_ann("group create q --queue --topic own --failed-topic new")
        .warns("quota of 1 for topics; an administrator can raise it with `hark quota set` [limit_reached]");
    for args in ["quota usage", "quota usage ann"] {
        until("the user holds only its topic", || {
            admin_json(&node, args)["users"][0]["held"] == json!({"topics": 1})
        });
    }
}
