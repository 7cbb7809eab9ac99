//! Commands against a cluster: failover between nodes, and `hark node`.

use std::io::{BufReader, Read as _, Write as _, read_to_string};
use std::process::{Child, ChildStdout, Stdio};

use serde_json::{Value, json};

use crate::support::{
    Node, Process, Signal, cluster, hark, lines, next_line, run, unreachable_url, until,
    until_acknowledged,
};

const HALF: usize = 1000;

fn leader_and_other<'a>(nodes: &'a [Node], topic: &str) -> (&'a Node, &'a Node) {
    let described = nodes[0].json(&format!("topic describe {topic}"));
    let leads = |node: &&Node| described["partitions"][0]["leader"] == node.id();
    let leader = nodes.iter().find(leads).unwrap();
    let other = nodes.iter().rfind(|node| !leads(node)).unwrap();
    (leader, other)
}

fn start(node: &Node, args: &[&str]) -> (Process, BufReader<ChildStdout>) {
    let mut command = node.hark(args);
    let piped = command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child: Child = piped.spawn().unwrap();
    let stdout = BufReader::new(child.stdout.take().unwrap());
    (Process(child), stdout)
}

#[test]
fn clients_fail_over_when_their_only_configured_server_dies() {
    let (directory, nodes) = cluster();
    nodes[0].ok("topic create t");
    let (leader, other) = leader_and_other(&nodes, "t");
    let acks = directory.path().join("acks");
    let count = (2 * HALF).to_string();
    let follow = ["sub", "t", "--from", "earliest", "-n", &count, "-t", "60"];
    let (mut follower, mut read) = start(other, &follow);
    let publish = ["pub", "t", "--acks-file", acks.to_str().unwrap()];
    let (mut publisher, mut printed) = start(other, &publish);
    let mut input = publisher.0.stdin.take().unwrap();

    input.write_all(lines(0..HALF).as_bytes()).unwrap();
    until_acknowledged(&acks, HALF);
    // The consumer discovers the other nodes before it prints its first message.
    let mut messages = next_line(&mut read);
    other.signal(Signal::KILL);
    input.write_all(lines(HALF..2 * HALF).as_bytes()).unwrap();
    drop(input);

    assert!(publisher.0.wait().unwrap().success());
    let summary = read_to_string(&mut printed).unwrap();
    assert!(
        summary.starts_with(&format!("published {count} lines")),
        "{summary}"
    );
    read.read_to_string(&mut messages).unwrap();
    assert!(follower.0.wait().unwrap().success());
    assert_eq!(messages, lines(0..2 * HALF));
    let described = leader.json("topic describe t");
    assert_eq!(
        described["partitions"][0]["end"],
        2 * HALF,
        "each is there once"
    );
}

#[test]
fn a_dead_server_is_skipped_in_both_list_forms() {
    let (_directory, nodes) = cluster();
    until("the second node knows the third", || {
        nodes[1].json("status")["nodes"][2].is_object()
    });
    let unreachable_url = unreachable_url();
    let together = format!("{unreachable_url},{}", nodes[2].url);
    let one_by_one = ["--server", &unreachable_url, "--server", &nodes[1].url];
    for servers in [&["--server", together.as_str()][..], &one_by_one] {
        let args = [&["status", "--output", "json"], servers].concat();
        let answer = run(&mut hark(&args)).exits(0);
        let status: Value = serde_json::from_str(&answer.stdout).unwrap();
        assert_eq!(status["nodes"].as_array().unwrap().len(), 3, "{status}");
    }
}

/// Waits until every node reports a controller, and all nodes as live voters.
pub(crate) fn until_formed(nodes: &[Node]) {
    until("all see all alive and voting", || {
        nodes.iter().all(|node| {
            let cluster = node.json("node list");
            let seen = cluster["nodes"].as_array().unwrap();
            let whole = |node: &&Value| node["liveness"] == "alive" && node["role"] == "voter";
            !cluster["controller"].is_null() && seen.iter().filter(whole).count() == nodes.len()
        })
    });
}

#[test]
fn node_list_shows_all_nodes_and_node_add_prints_a_command() {
    let (_directory, nodes) = cluster();
    until_formed(&nodes);
    let list = nodes[1].ok("node list");
    let status = nodes[1].ok("status");
    for word in ["CORNER", "NEIGHBOURS", "010", "controller", "voter", "here"] {
        assert!(list.contains(word), "{word}: {list}");
        assert!(status.contains(word), "{word}: {status}");
    }
    let controller = |node: &Node, args: &str| node.json(args)["controller"].clone();
    // The controller may hand over to a higher id between the two commands.
    until("both commands name the same controller", || {
        controller(&nodes[1], "status") == controller(&nodes[0], "node list")
    });

    let plan = nodes[0].json("node add --rack r");
    assert_eq!((&plan["id"], &plan["changed"]), (&json!(3), &json!(false)));
    let serve = plan["serve"].as_str().unwrap();
    let peer = nodes[0].peer();
    for word in ["--id 3 ", "--rack r", peer] {
        assert!(serve.contains(word), "{word}: {serve}");
    }
}

#[test]
fn a_drained_node_gets_no_partitions_and_can_be_removed_when_empty() {
    let (_directory, mut nodes) = cluster();
    let drained = nodes[0].json("node drain 010");
    assert_eq!(drained["nodes"][2]["state"], "draining");
    until("the second node knows of the drain", || {
        nodes[1].json("node list")["nodes"][2]["state"] == "draining"
    });
    nodes[1].ok("topic create t --partitions 12 --rf 1");
    let held = |id: u64| {
        let described = nodes[0].json("topic describe t");
        let partitions = described["partitions"].as_array().unwrap().clone();
        // While a partition moves, it lists both nodes.
        let replicas = partitions
            .iter()
            .flat_map(|it| it["replicas"].as_array().unwrap());
        replicas.filter(|it| **it == id).count()
    };
    assert!(held(0) > 0 && held(1) > 0 && held(2) == 0);
    let shown = nodes[2].ok("topic describe t");
    let http = nodes[1].url.strip_prefix("http://").unwrap();
    assert!(shown.contains("LEADER") && shown.contains(http), "{shown}");
    let active = nodes[0].json("node activate 2");
    assert_eq!(active["nodes"][2]["state"], "active");
    until("it gets its share", || held(2) > 0);

    let refused = [
        ("node replace 2 --yes", "node_in_use"),
        ("node remove 1 --yes", "stop it first"),
    ];
    for (args, says) in refused {
        let answer = nodes[0].run(args).exits(5);
        answer.warns(says);
    }
    // Gossip messages that the node accepts before and after the drain must survive its removal.
    nodes[0].ok("topic create g --mode gossip");
    nodes[2].ok("pub g before");
    nodes[0].json("node drain 2");
    nodes[2].ok("pub g after");
    until("it has nothing more", || held(2) == 0);
    nodes.pop().unwrap().stop();
    let cluster = nodes[0].json("node remove 2 --yes");
    assert_eq!(cluster["nodes"].as_array().unwrap().len(), 2);
    until("both messages reach the second node", || {
        let read = nodes[1].ok("sub g --from earliest --until end");
        read.contains("before") && read.contains("after")
    });
    let added = nodes[0].json("node add");
    assert_eq!(added["id"], 3, "a removed id never comes back");
    nodes[0].run("node drain 2").exits(4);
}

#[test]
fn a_running_node_exits_with_a_reason_when_it_is_removed() {
    let (_directory, mut nodes) = cluster();
    until_formed(&nodes);
    nodes[0].ok("node drain 2");
    nodes[0].ok("node remove 2 --yes");
    let (code, printed) = nodes.pop().unwrap().complaint();
    assert_eq!(code, Some(5), "{printed}");
    assert!(printed.contains("was removed"), "{printed}");
}

#[test]
fn a_killed_node_can_be_replaced_once_it_is_detected() {
    let (_directory, nodes) = cluster();
    nodes[0].ok("topic create g --mode gossip");
    let replace = ["node", "replace", "2", "--lose-partitions", "--yes"];
    let refused = nodes[0].run(&replace).exits(5);
    let says = "stop it first, and try again in a few seconds";
    refused.warns(says);
    nodes[2].signal(Signal::KILL);
    // The node may have accepted messages that no other node has.
    until("its removal needs a confirmation", || {
        let refused = nodes[0].run("node remove 2 --yes").exits(5);
        refused.stderr.contains("accept their loss")
    });
    until("the node is given up", || {
        nodes[0].run(&replace).code == Some(0)
    });
}
