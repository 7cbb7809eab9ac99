//! Node names, subscriptions of nodes and topic lists, as the command line shows them.

use serde_json::json;
use tempfile::TempDir;

use crate::support::{Node, Signal, cluster_with, lines, node, until};

/// Starts the nodes A, B and C, with the ids 0 to 2.
pub(crate) fn cluster() -> (TempDir, Vec<Node>) {
    let (directory, nodes) = cluster_with("--node-name {name}");
    for node in &nodes {
        until("all names are known", || {
            let cluster = node.json("node list");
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
fn commands_show_and_accept_node_names() {
    let (_directory, nodes) = cluster();
    let [a, b, c] = &nodes[..] else { panic!() };
    a.ok("topic create chat --partitions 3 --rf 3");
    a.ok("pub chat hello");
    assert_eq!(b.ok("subscribe news"), "node B is subscribed to news\n");
    b.ok("subscribe chat");
    b.ok("subscribe chat --node c");
    until("the subscriptions are listed", || {
        a.ok("subscribers") == "chat: [B, C]\nnews: [B]\n"
    });
    assert_eq!(b.json("status")["subscriptions"], json!(["chat", "news"]));
    a.ok("unsubscribe chat --node B");
    // A node waits only briefly for the others to learn of a change to its subscriptions.
    until("only C is subscribed", || {
        a.json("subscribers")["topics"][0]["names"] == json!(["C"])
    });

    until("the topic list shows the replicas", || {
        row(&a.ok("topic list"), "chat").ends_with(&["A,B,C".into(), "-".into()])
    });
    let leader = row(&a.ok("topic describe chat"), "0").remove(1);
    assert!(["A", "B", "C"].contains(&leader.as_str()), "{leader}");
    let read = "sub chat --from earliest -n 1 -t 30 --prefer-replica";
    assert_eq!(a.ok(&format!("{read} B")), "hello\n");
    check_unknown_nodes(a, read);
    a.run("node remove B --yes").warns("node 1 (B) is running");

    assert_eq!(a.json("node drain B")["nodes"][1]["state"], "draining");
    assert_eq!(a.json("node activate B")["nodes"][1]["state"], "active");
    a.run("node remove C").exits(2).warns("node remove C --yes");
    c.signal(Signal::KILL);
    until("the description names the node that is down", || {
        a.ok("topic describe chat").contains("node 2 (C) is down")
    });
    until("its replicas are behind", || {
        row(&a.ok("topic list"), "chat").ends_with(&["C".into()])
    });
    assert_eq!(row(&a.ok("node list"), "2")[1], "C");
    assert_eq!(a.ok("subscribers"), "chat: [C]\nnews: [B]\n");
}

/// Checks that commands refuse an unknown name or id. `read` is a subscriber's command that ends with an option for a node.
fn check_unknown_nodes(node: &Node, read: &str) {
    for (command, code) in [
        (&*format!("{read} E"), 5),
        ("node drain E", 5),
        ("subscribe chat --node E", 5),
        ("load chat --node E", 5),
        (&format!("{read} 7"), 5),
        (&format!("{read} 7 --group g"), 5),
        ("subscribe chat --node 7", 5),
        ("load chat --node 7", 5),
        ("node drain 7", 4),
        ("node remove 7 --yes", 4),
    ] {
        let refused = node.run(command).exits(code);
        refused.warns("the nodes are A (0), B (1), C (2)");
    }
}

#[test]
fn a_read_is_not_listed_as_a_subscription() {
    let (_directory, nodes) = cluster();
    let [a, b, c] = &nodes[..] else { panic!() };
    a.ok("topic create chat --mode gossip");
    a.ok("pub chat hello");
    a.ok("sub chat --from earliest -n 1");
    b.ok("subscribe chat");
    until("another node lists both", || {
        c.ok("subscribers") == "chat: [B]; read recently on A\n"
    });
    let listed = &c.json("subscribers")["topics"][0];
    assert_eq!(
        [&listed["nodes"], &listed["subscribed"], &listed["readers"]],
        [&json!([0, 1]), &json!([1]), &json!([0])]
    );
    assert_eq!(a.json("status")["recent_reads"], json!(["chat"]));
    assert_eq!(row(&a.ok("status"), "subscriptions")[1], "none");

    a.ok("subscribe chat");
    a.ok("unsubscribe chat --node B");
    until("only A is subscribed", || {
        a.ok("subscribers") == "chat: [A]\n"
    });
}

#[test]
fn load_sends_through_a_named_node_and_reports_show_names() {
    let (directory, nodes) = cluster();
    let log = directory.path().join("load.log");
    let log = log.to_str().unwrap();
    nodes[0].ok("topic create t --mode gossip");
    let report = nodes[0].ok(&[
        "load", "t", "-n", "9", "-s", "2", "--node", "c", "--log", log,
    ]);
    assert_eq!(row(&report, "sender")[4..6], ["(node", "B)"], "{report}");
    assert_eq!(report.matches("node C").count(), 2, "{report}");
    assert_eq!(nodes[0].ok(&["analyze", log]), report);
    let sender = &nodes[0].json(&["analyze", log])["senders"][0];
    assert_eq!([&sender["node"], &sender["node_name"]], ["node 2", "C"]);
    let logs = &nodes[0].json("topic describe t")["partitions"];
    assert_eq!((&logs[0]["leader"], &logs[1]), (&json!(2), &json!(null)));

    // Retry: a node that takes more than a second to tell its name is shown by its address.
    until("the receiver is shown as node B", || {
        let report = nodes[1].ok("load t -n 1 --no-spread");
        report.contains("receiver 0 (node B)")
    });
    let report = nodes[0].ok("verify --duration 1s");
    assert!(
        report.contains("node 0 (A), node 1 (B), node 2 (C)"),
        "{report}"
    );
}

#[test]
fn every_log_names_the_nodes_of_a_failover() {
    let (directory, nodes) = cluster();
    // A failover needs a majority without the leader, so the change of the voters must be complete.
    for node in &nodes {
        until("all nodes are voters", || {
            let cluster = node.json("node list");
            cluster["voters_changing"] != true
                && (0..3).all(|id| cluster["nodes"][id]["role"] == "voter")
        });
    }
    nodes[0].ok("topic create sports --rf 2");
    let mut partition = json!(null);
    until("both replicas are in sync", || {
        partition = nodes[0].json("topic describe sports")["partitions"][0].take();
        ["replicas", "isr"].map(|it| partition[it].as_array().unwrap().len()) == [2, 2]
    });
    let [from, to] =
        [0, 1].map(|at| usize::try_from(partition["replicas"][at].as_u64().unwrap()).unwrap());
    assert_eq!(partition["leader"], from);
    let names = ["A", "B", "C"];
    nodes[from].signal(Signal::KILL);
    let taken = format!("failover: node {to} ({}) takes over", names[to]);
    let lost = format!("from node {from} ({}), which is down", names[from]);
    for (id, name) in names.into_iter().enumerate().filter(|(id, _)| *id != from) {
        let log = directory.path().join(format!("d{id}/logs/{name}.log"));
        until(&format!("{name} logs the failover"), || {
            let text = std::fs::read_to_string(&log).unwrap();
            let is_it = |line: &str| {
                [&taken, &lost, "sports/0"]
                    .iter()
                    .all(|it| line.contains(it))
            };
            text.lines().any(is_it)
        });
    }
}

#[test]
fn a_topic_keeps_its_totals_when_partitions_or_mode_change() {
    let (_directory, node) = node();
    node.run_with_input("pub news", &lines(0..100)).exits(0);
    let first = node.json("topic describe news");
    let changes = ["topic config news --partitions 2", "topic mode news gossip"];
    for change in changes {
        node.run(change).exits(0).warns("keys of news may move");
        assert_eq!(
            node.run(change).exits(0).stderr,
            "",
            "a repeat changes nothing"
        );
        let list = node.json("topic list");
        let described = node.json("topic describe news");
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
        row(&node.ok("topic describe news"), "records"),
        ["records", "100"]
    );
}
