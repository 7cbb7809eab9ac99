//! Provisional topics: in a two-node cluster, the learner creates gossip topics while the only voter is down.

use crate::fixtures::{Cluster, run};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn topics_created_while_the_other_broker_was_down_are_merged() {
    let cluster = Cluster::new(2).with_options(&["--default-mode", "gossip"]);
    let mut cluster = cluster.started().await;
    let voter = cluster.agreed().await.unwrap();
    let other = 1 - voter;
    let urls = [cluster.node(voter).url(), cluster.node(other).url()];
    let [at_voter, at_other] = &urls;

    cluster.node(voter).kill();
    for topic in ["alone", "both", "taken"] {
        run(at_other, &format!("pub {topic} one")).ok();
        let read = format!("sub {topic} --from earliest -n 1 -t 30");
        assert_eq!(run(at_other, &read).ok(), "one\n");
    }
    assert_eq!(run(at_other, "sub alone -g g -n 1 -t 30").ok(), "one\n");

    cluster.node(other).kill();
    cluster.node(voter).up().await.unwrap();
    run(at_voter, "pub both two").ok();
    run(at_voter, "topic create taken --mode leader").ok();

    cluster.node(other).up().await.unwrap();
    for (topic, expected) in [("alone", "one"), ("both", "one two"), ("taken", "one")] {
        for url in &urls {
            crate::until(topic, async || {
                let read = format!("sub {topic} --from earliest --until end");
                let (_, read, _) = run(url, &read).output();
                let mut lines: Vec<_> = read.lines().collect();
                lines.sort_unstable();
                lines.join(" ") == expected
            })
            .await;
        }
    }
}
