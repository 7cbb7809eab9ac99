//! Processes with a duplicate, stale or foreign node identity are rejected with an explanation.

use std::fs;
use std::path::Path;

use super::{create_topic, create_unreplicated_topic};
use crate::fixtures::{Cluster, run};
use crate::until;

const REFUSED: i32 = 5;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_process_with_a_wrong_identity_is_rejected_with_a_reason() {
    let mut cluster = Cluster::form(3).await;
    let peers = cluster.peers();

    the_same_directory_twice(&mut cluster).await;
    let taken = refused(&cluster, "taken", &["--id", "2", "--peers", &peers]).await;
    assert!(taken.contains("node id 2 is taken"), "{taken}");
    let other_id = {
        cluster.node(2).kill();
        let data = cluster.node(2).data.clone();
        refused_at(&data, &["--id", "3", "--peers", &peers]).await
    };
    assert!(other_id.contains("belongs to node 2"), "{other_id}");
    start_again(&mut cluster, 2).await;

    a_copy_beside_its_original(&mut cluster, &peers).await;
    a_copy_that_is_older(&mut cluster, &peers).await;
    a_node_of_another_cluster(&cluster, &peers).await;
    // The rejected processes have not harmed the cluster.
    cluster.agreed().await.unwrap();
    create_topic(cluster.node(0), "whole", 3).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wiped_node_can_be_replaced_and_a_removed_one_cannot_rejoin() {
    let mut cluster = Cluster::form(3).await;
    let peers = cluster.peers();
    create_unreplicated_topic(cluster.node(0), "kept", 6).await;

    cluster.node(2).kill();
    let old = cluster.path("old-n2");
    fs::rename(&cluster.node(2).data, &old).unwrap();
    let wiped = cluster.node(2).refused().await.unwrap();
    assert_eq!(wiped.0, REFUSED, "{}", wiped.1);
    assert!(wiped.1.contains("hark node replace 2"), "{}", wiped.1);
    let lossy = "node replace 2 --yes";
    fenced(&cluster, 2).await;
    let (code, ..) = run(&cluster.servers(), lossy).output();
    assert_eq!(code, REFUSED, "it holds partitions");
    run(&cluster.servers(), &format!("{lossy} --lose-partitions")).ok();
    start_again(&mut cluster, 2).await;
    let forgotten = refused_at(&old, &["--peers", &peers]).await;
    assert!(forgotten.contains("hark node replace 2"), "{forgotten}");

    cluster.node(1).kill();
    let data = cluster.node(1).data.clone();
    fenced(&cluster, 1).await;
    run(&cluster.servers(), "node remove 1 --yes --lose-partitions").ok();
    let removed = refused_at(&data, &["--peers", &peers]).await;
    assert!(removed.contains("removed from the cluster"), "{removed}");
    let again = refused(&cluster, "again", &["--id", "1", "--peers", &peers]).await;
    assert!(again.contains("choose another --id"), "{again}");
}

/// In a single-node cluster, the copy is its own controller, so no other node can reject it as a duplicate.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_of_a_running_single_node_is_rejected() {
    let mut cluster = Cluster::new(1);
    let original = cluster.node(0);
    original.up().await.unwrap();
    create_topic(original, "t", 1).await;
    let copy = cluster.path("copy");
    let original = cluster.node(0).data.clone();
    copy_directory(&original, &copy);
    let second = refused_at(&copy, &[]).await;
    assert!(second.contains("node 0 is running already"), "{second}");
    assert!(
        second.contains(&cluster.node(0).peer.to_string()),
        "{second}"
    );
}

/// A second process on the same directory fails on the lock, even with different ports.
async fn the_same_directory_twice(cluster: &mut Cluster) {
    let data = cluster.node(1).data.clone();
    let second = refused_at(&data, &[]).await;
    assert!(second.contains("in use"), "{second}");
}

async fn a_copy_beside_its_original(cluster: &mut Cluster, peers: &str) {
    let copy = cluster.path("copy");
    let original = cluster.node(2).data.clone();
    copy_directory(&original, &copy);
    let second = refused_at(&copy, &["--peers", peers]).await;
    assert!(second.contains("node 2 is running already"), "{second}");
    cluster.agreed().await.unwrap();
}

/// Starts a backup of a node that has run since the backup was taken.
async fn a_copy_that_is_older(cluster: &mut Cluster, peers: &str) {
    cluster.node(2).stop().await.unwrap();
    let copy = cluster.path("backup");
    let original = cluster.node(2).data.clone();
    copy_directory(&original, &copy);
    // Restart twice: a directory that is one boot behind is tolerated, because that boot may have failed halfway.
    for _ in 0..2 {
        start_again(cluster, 2).await;
        cluster.node(2).stop().await.unwrap();
    }
    let old = refused_at(&copy, &["--peers", peers]).await;
    assert!(old.contains("an old copy"), "{old}");
    start_again(cluster, 2).await;
}

async fn a_node_of_another_cluster(cluster: &Cluster, peers: &str) {
    let data = cluster.path("foreign");
    let mut foreign = crate::fixtures::node(&data);
    foreign.options(["--id", "7"]);
    foreign.up().await.unwrap();
    foreign.stop().await.unwrap();
    let refused = refused_at(&data, &["--peers", peers]).await;
    assert!(refused.contains("belong to another one"), "{refused}");
    let known = cluster.any().unwrap().get("/status").await.unwrap();
    assert_eq!(known["nodes"].as_array().map(Vec::len), Some(3), "{known}");
}

async fn refused(cluster: &Cluster, name: &str, options: &[&str]) -> String {
    refused_at(&cluster.path(name), options).await
}

async fn refused_at(data: &Path, options: &[&str]) -> String {
    let mut member = crate::fixtures::node(data);
    member.options(options.iter().copied());
    let before = member.printed();
    let (code, printed) = member.refused().await.unwrap();
    let printed = printed.strip_prefix(&before).unwrap_or(&printed).to_owned();
    assert_eq!(code, REFUSED, "{printed}");
    printed
}

async fn start_again(cluster: &mut Cluster, id: usize) {
    cluster.node(id).up().await.unwrap();
    cluster.formed().await.unwrap();
}

async fn fenced(cluster: &Cluster, id: usize) {
    until("it is fenced", async || {
        let nodes = cluster.any().unwrap().get("/admin/nodes").await.unwrap();
        nodes["nodes"][id]["fenced"] == true
    })
    .await;
}

fn copy_directory(from: &Path, to: &Path) {
    let copied = std::process::Command::new("cp")
        .arg("-a")
        .args([from, to])
        .status();
    assert!(copied.unwrap().success());
}
