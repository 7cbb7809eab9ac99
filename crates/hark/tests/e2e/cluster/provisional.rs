//! Provisional topics: in a two-node cluster, the learner creates gossip topics while the only voter is down.

use super::{DEADLINE, hark_ok, hark_on};
use crate::fixtures::Cluster;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_topics_of_both_brokers_merge() {
    let mut cluster = Cluster::new(2).unwrap();
    for node in &mut cluster.nodes {
        node.options(["--default-mode", "gossip"]);
    }
    cluster.introduce();
    cluster.up().await.unwrap();
    let voter = cluster.agreed().await.unwrap();
    let other = 1 - voter;
    let urls = [cluster.node(voter).url(), cluster.node(other).url()];
    let [at_voter, at_other] = &urls;

    cluster.node(voter).kill();
    for topic in ["alone", "both", "taken"] {
        hark_ok(at_other, &["pub", topic, "one"]);
        let read = ["sub", topic, "--from", "earliest", "-n", "1", "-t", "30"];
        assert_eq!(hark_ok(at_other, &read), "one\n");
    }
    let in_group = ["sub", "alone", "--group", "g", "-n", "1", "-t", "30"];
    assert_eq!(hark_ok(at_other, &in_group), "one\n");

    cluster.node(other).kill();
    cluster.node(voter).up().await.unwrap();
    hark_ok(at_voter, &["pub", "both", "two"]);
    hark_ok(at_voter, &["topic", "create", "taken", "--mode", "leader"]);

    cluster.node(other).up().await.unwrap();
    for (topic, expected) in [("alone", "one"), ("both", "one two"), ("taken", "one")] {
        for url in &urls {
            crate::until(topic, DEADLINE, async || {
                let read = hark_on(url, &["sub", topic, "--from", "earliest", "--until", "end"]);
                let read = String::from_utf8_lossy(&read.stdout);
                let mut lines: Vec<_> = read.lines().collect();
                lines.sort_unstable();
                lines.join(" ") == expected
            })
            .await;
        }
    }
}
