//! `hark node recover` after a majority of the voters is lost permanently.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use super::{create_topic, create_unreplicated_topic, has_topic, leaders};
use crate::fixtures::{Cluster, Node, command, run};
use crate::until;

const REFUSED: i32 = 5;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_only_survivor_of_three_recovers_and_accepts_new_nodes() {
    let mut cluster = Cluster::form(3).await;
    create_unreplicated_topic(cluster.node(1), "t", 12).await;
    let record = record_of(cluster.node(1), 1, "before").await;
    let data = cluster.node(1).data.clone();
    let running = recover(&data, &["--yes"]);
    assert!(is_refused(&running, "in use"), "{running:?}");
    cluster.node(1).stop().await.unwrap();
    // Wait without `--yes`: until the others have elected a controller, the recovery would be carried out.
    until("the others agree without it", async || {
        is_refused(&recover(&data, &[]), "needs no recovery")
    })
    .await;
    let needless = recover(&data, &["--yes"]);
    assert!(is_refused(&needless, "needs no recovery"), "{needless:?}");

    for id in [0, 2] {
        lose(cluster.node(id));
    }
    let (code, printed) = recover(&data, &[]);
    let explains = printed.contains("last entry") && printed.contains("Nothing is changed yet");
    assert!(code == 0 && explains, "{printed}");
    let (code, printed) = recover(&data, &["--yes"]);
    assert!(code == 0 && printed.contains("--rejoin"), "{printed}");
    let twice = recover(&data, &["--yes"]);
    assert!(is_refused(&twice, "only voter"), "{twice:?}");

    let survivor = cluster.node(1);
    survivor.up().await.unwrap();
    let receipt = survivor.post("/publish", Some(record)).await.unwrap();
    assert_eq!(receipt["offset"], 1, "{receipt}");
    create_topic(survivor, "after", 4).await;
    assert_eq!(leaders(survivor, "after").await, [1; 4]);

    let server = survivor.url();
    for id in [0, 2] {
        let replace = format!("node replace {id} --yes --lose-partitions");
        run(&server, &replace).ok();
        cluster.node(id).up().await.unwrap();
    }
    cluster.formed().await.unwrap();
    for member in &cluster.nodes {
        assert!(has_topic(member, "t").await && has_topic(member, "after").await);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_survivor_keeps_its_records_and_must_rejoin_explicitly() {
    let mut cluster = Cluster::form(5).await;
    create_unreplicated_topic(cluster.node(1), "t", 20).await;
    let record = record_of(cluster.node(3), 3, "kept").await;
    for member in &mut cluster.nodes {
        member.kill();
    }
    let old = cluster.path("old-n4");
    fs::rename(&cluster.node(4).data, &old).unwrap();
    for id in [0, 2] {
        lose(cluster.node(id));
    }
    let data = cluster.node(1).data.clone();
    let (code, answer) = recover(&data, &["--yes", "--output", "json"]);
    assert_eq!(code, 0, "{answer}");
    let answer: Value = serde_json::from_str(&answer).unwrap();
    let recovered = answer["becomes"].as_str().unwrap();
    cluster.node(1).up().await.unwrap();

    let (code, printed) = cluster.node(3).refused().await.unwrap();
    let rejoin = format!("hark node recover --rejoin {recovered}");
    assert!(
        code == REFUSED && printed.contains(&rejoin),
        "{code} {printed}"
    );
    let data = cluster.node(3).data.clone();
    let foreign = recover(&data, &["--yes", "--rejoin", &"7".repeat(32)]);
    assert!(
        is_refused(&foreign, "was not recovered from"),
        "{foreign:?}"
    );
    let (code, printed) = recover(&data, &["--yes", "--rejoin", recovered]);
    assert_eq!(code, 0, "{printed}");
    cluster.node(3).up().await.unwrap();
    cluster.agreed().await.unwrap();
    let receipt = cluster
        .node(1)
        .post("/publish", Some(record))
        .await
        .unwrap();
    assert_eq!(receipt["offset"], 1, "{receipt}");

    // The old data directory of a replaced node cannot rejoin.
    let replace = "node replace 4 --yes --lose-partitions";
    run(&cluster.node(1).url(), replace).ok();
    let (code, printed) = recover(&old, &["--yes", "--rejoin", recovered]);
    assert_eq!(code, 0, "{printed}");
    let mut late = crate::fixtures::node(&old);
    late.options(["--peers", &cluster.node(1).peer.to_string()]);
    let (code, printed) = late.refused().await.unwrap();
    assert!(
        code == REFUSED && printed.contains("given up"),
        "{code} {printed}"
    );
    cluster.agreed().await.unwrap();
}

/// Publishes a record to a partition of `t` that node `id` leads, and returns the request body.
async fn record_of(member: &Node, id: usize, message: &str) -> Value {
    let led = leaders(member, "t").await;
    let partition = led.iter().position(|leader| *leader == id).unwrap();
    let record = json!({"topic": "t", "message": message, "partition": partition});
    let receipt = member.post("/publish", Some(record.clone())).await.unwrap();
    assert_eq!(receipt["offset"], 0, "{receipt}");
    record
}

fn lose(member: &mut Node) {
    member.kill();
    fs::remove_dir_all(&member.data).unwrap();
}

fn recover(data: &Path, options: &[&str]) -> (i32, String) {
    let mut recover = command();
    recover.args(["node", "recover", "--data"]).arg(data);
    let output = recover.args(options).output().unwrap();
    let printed = [output.stdout, output.stderr].concat();
    (
        output.status.code().unwrap(),
        String::from_utf8(printed).unwrap(),
    )
}

fn is_refused(outcome: &(i32, String), why: &str) -> bool {
    let (code, printed) = outcome;
    *code == REFUSED && printed.contains(why)
}
