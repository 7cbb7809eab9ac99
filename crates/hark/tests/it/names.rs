//! Node names, subscriptions of nodes and topic lists, as the command line shows them.

use serde_json::json;
use tempfile::TempDir;
use test_support::eventually;

use crate::support::{Node, TIMEOUT, lines, node, run, run_with_input};

/// Starts the nodes A, B and C, with the ids 0 to 2.
fn cluster() -> (TempDir, Vec<Node>) {
    let (directory, mut nodes) = (tempfile::tempdir().unwrap(), Vec::<Node>::new());
    for (id, name) in [("0", "A"), ("1", "B"), ("2", "C")] {
        let peer = nodes.first().map(|first| first.banner["peer"].clone());
        let mut options = vec![
            "--id",
            id,
            "--node-name",
            name,
            "--peer-address",
            "127.0.0.1:0",
        ];
        if let Some(peer) = &peer {
            options.extend(["--peers", peer.as_str().unwrap()]);
        }
        nodes.push(Node::start(&directory.path().join(name), &options));
    }
    for node in &nodes {
        eventually("all names are known", TIMEOUT, || {
            let cluster = node.json(&["node", "list"]);
            [0, 1, 2].map(|id| cluster["nodes"][id]["name"].clone()) == ["A", "B", "C"]
        });
    }
    (directory, nodes)
}

fn row(table: &str, first: &str) -> Vec<String> {
    let mut rows = table
        .lines()
        .map(|line| Vec::from_iter(line.split_whitespace().map(str::to_owned)));
    rows.find(|row| row.first().is_some_and(|it| it == first))
        .unwrap_or_default()
}

#[test]
fn names_are_listed_and_accepted() {
    let (_directory, nodes) = cluster();
    let [a, b, c] = &nodes[..] else { panic!() };
    a.ok(&["topic", "create", "chat", "--partitions", "3", "--rf", "3"]);
    a.ok(&["pub", "chat", "hello"]);
    assert_eq!(
        b.ok(&["subscribe", "news"]),
        "node B is subscribed to news\n"
    );
    b.ok(&["subscribe", "chat"]);
    b.ok(&["subscribe", "chat", "--node", "c"]);
    eventually("the subscriptions are listed", TIMEOUT, || {
        a.ok(&["subscribers"]) == "chat: [B, C]\nnews: [B]\n"
    });
    assert_eq!(
        b.json(&["status"])["subscriptions"],
        json!(["chat", "news"])
    );
    a.ok(&["unsubscribe", "chat", "--node", "B"]);
    assert_eq!(a.json(&["subscribers"])["topics"][0]["names"], json!(["C"]));

    eventually("the topic list shows the replicas", TIMEOUT, || {
        row(&a.ok(&["topic", "list"]), "chat").ends_with(&["A,B,C".into(), "-".into()])
    });
    let leader = row(&a.ok(&["topic", "describe", "chat"]), "0").remove(1);
    assert!(["A", "B", "C"].contains(&leader.as_str()), "{leader}");
    let read = [
        "sub",
        "chat",
        "--from",
        "earliest",
        "-n",
        "1",
        "-t",
        "30",
        "--prefer-replica",
    ];
    assert_eq!(a.ok(&[&read[..], &["B"]].concat()), "hello\n");
    for command in [
        &[&read[..], &["E"]].concat()[..],
        &["node", "drain", "E"],
        &["subscribe", "chat", "--node", "E"],
    ] {
        run(&mut a.hark(command))
            .exits(5)
            .warns("the nodes are A (0), B (1), C (2)");
    }

    assert_eq!(
        a.json(&["node", "drain", "B"])["nodes"][1]["state"],
        "draining"
    );
    assert_eq!(
        a.json(&["node", "activate", "B"])["nodes"][1]["state"],
        "active"
    );
    run(&mut a.hark(&["node", "remove", "C"]))
        .exits(2)
        .warns("node remove C --yes");
    c.signal("KILL");
    eventually(
        "the description names the node that is down",
        TIMEOUT,
        || {
            a.ok(&["topic", "describe", "chat"])
                .contains("node 2 (C) is down")
        },
    );
    eventually("its replicas are behind", TIMEOUT, || {
        row(&a.ok(&["topic", "list"]), "chat").ends_with(&["C".into()])
    });
    assert_eq!(row(&a.ok(&["node", "list"]), "2")[1], "C");
    assert_eq!(a.ok(&["subscribers"]), "chat: [C]\nnews: [B]\n");
}

#[test]
fn a_topic_keeps_its_totals_when_partitions_or_mode_change() {
    let (_directory, node) = node();
    run_with_input(&mut node.hark(&["pub", "news"]), &lines(0..100)).exits(0);
    let first = node.json(&["topic", "describe", "news"]);
    let changes: [&[&str]; 2] = [
        &["topic", "config", "news", "--partitions", "2"],
        &["topic", "mode", "news", "gossip"],
    ];
    for change in changes {
        run(&mut node.hark(change))
            .exits(0)
            .warns("offsets of news jump");
        assert_eq!(
            run(&mut node.hark(change)).exits(0).stderr,
            "",
            "a repeat changes nothing"
        );
        let (list, described) = (
            node.json(&["topic", "list"]),
            node.json(&["topic", "describe", "news"]),
        );
        for topic in [&list["topics"][0], &described] {
            assert_eq!(
                (&topic["records"], &topic["created"]),
                (&json!(100), &first["created"])
            );
            assert!(
                topic["bytes"].as_u64() >= first["bytes"].as_u64(),
                "{topic}"
            );
        }
        assert_eq!(described["publishers"][0]["records"], 100);
    }
    assert_eq!(
        row(&node.ok(&["topic", "describe", "news"]), "records"),
        ["records", "100"]
    );
}
