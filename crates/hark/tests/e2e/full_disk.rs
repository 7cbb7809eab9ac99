//! The disk of a node fills up, and the operator does what `docs/errors/disk_full.md` says.

use std::fs::{self, File};
use std::path::Path;

use bytes::Bytes;
use files::durable::free_bytes;
use reqwest::Method;
use serde_json::{Value, json};
use test_support::{FileSystem, fill_disk, is_thorough, on_small_disk, scaled};

use crate::fixtures::{Cluster, Node, http, test_name};
use crate::until;

const KEPT: usize = 100;

#[test]
fn a_node_recovers_on_ext4() {
    check_full_disk(FileSystem::Ext4, "log");
}

#[test]
fn a_node_recovers_on_xfs() {
    check_full_disk(FileSystem::Xfs, "log");
}

#[test]
fn a_node_recovers_on_btrfs() {
    check_full_disk(FileSystem::Btrfs, "log");
}

#[test]
fn a_node_recovers_on_tmpfs() {
    check_full_disk(FileSystem::Tmpfs, "log");
}

#[test]
fn a_node_with_sqlite_recovers_on_btrfs() {
    check_full_disk(FileSystem::Btrfs, "sqlite");
}

#[test]
fn workers_drain_a_full_disk() {
    on_small_disk(FileSystem::Ext4, &test_name(), |root| {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_all().build().unwrap().block_on(drain(root));
    });
}

#[test]
fn sqlite_reuses_the_space_of_a_deleted_topic() {
    on_small_disk(FileSystem::Tmpfs, &test_name(), |root| {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_all().build().unwrap().block_on(refill(root));
    });
}

#[test]
fn a_first_start_without_space_names_the_directory_and_the_remedy() {
    on_small_disk(FileSystem::Tmpfs, &test_name(), |root| {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_all().build().unwrap();
        runtime.block_on(start_without_space(root));
    });
}

/// Each amount of free space fails another step of the start. With more, the node starts, and waits for space.
async fn start_without_space(root: &Path) {
    let data = root.join("data");
    let filler = root.join("filler");
    for free_kib in [8, 32, 64] {
        fill_disk(&filler);
        let file = File::options().write(true).open(&filler).unwrap();
        let filled = file.metadata().unwrap().len();
        file.set_len(filled - free_kib * 1024).unwrap();

        let output = tempfile::NamedTempFile::new().unwrap();
        let mut node = crate::fixtures::node(&data);
        node.output = Some(output.path().to_owned());
        let (_, printed) = node.refused().await.unwrap();
        let advice = format!("too little space for {}; free some", data.display());
        assert!(printed.contains(&advice), "with {free_kib} KiB: {printed}");
        fs::remove_dir_all(&data).unwrap();
    }
}

async fn refill(root: &Path) {
    let mut node = crate::fixtures::node(&root.join("data"));
    node.options(["--store", "sqlite"]);
    node.up().await.unwrap();
    let client = http();
    let large = Bytes::from(vec![b'x'; 900_000]);
    let url = node.url() + "/topics/large/records";
    let send = async || {
        let answer = client.post(&url).body(large.clone()).send().await;
        answer.is_ok_and(|it| it.status().is_success())
    };
    let mut published = 0;
    while send().await {
        published += 1;
    }
    assert!(published > 100);
    let deleted = node.ask(Method::DELETE, "/admin/topics/large", None).await;
    deleted.unwrap();
    for _ in 0..published / 2 {
        until("records are accepted again", send).await;
    }
    node.stop().await.unwrap();
}

/// Checks that finishing the jobs that have filled a disk frees it, even if the last one stays. So does emptying their topic.
async fn drain(root: &Path) {
    let mut node = crate::fixtures::node(&root.join("data"));
    node.up().await.unwrap();
    let topic =
        json!({"name": "jobs", "partitions": 1, "config": {"retention_policy": "consumed"}});
    node.post("/admin/topics", Some(topic)).await.unwrap();
    let client = http();
    let job = Bytes::from(vec![b'x'; 900_000]);
    let url = node.url() + "/topics/jobs/records";
    let send = async || {
        let answer = client.post(&url).body(job.clone()).send().await;
        answer.is_ok_and(|it| it.status().is_success())
    };
    let fill = async || {
        let mut published = 0;
        while send().await {
            published += 1;
        }
        published
    };
    let published = fill().await;
    assert!(published > 100);
    for _ in 1..published {
        let take = json!({"topic": "jobs", "group": "workers", "max": 1, "timeout_ms": 30_000});
        let taken = node.post("/take", Some(take)).await.unwrap();
        let ack = json!({"group": "workers", "leases": [taken["records"][0]["lease"]]});
        node.post("/ack", Some(ack)).await.unwrap();
    }
    let has_room = async || free_bytes(&root.join("data")).unwrap() > published * 800_000;
    until("jobs are accepted again", send).await;
    until("the finished jobs free their space", has_room).await;

    fill().await;
    node.post("/admin/topics/jobs/empty", None).await.unwrap();
    until("jobs are accepted again", send).await;
    until("the deleted jobs free their space", has_room).await;
    node.stop().await.unwrap();
}

fn check_full_disk(file_system: FileSystem, store: &str) {
    on_small_disk(file_system, &test_name(), |root| {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_all().build().unwrap();
        runtime.block_on(async {
            alone(root, file_system, store).await;
            // The catalog is the same with both stores. It runs out of space first where every write needs new blocks.
            let is_hardest = store == "log" && !overwrites_in_place(file_system);
            if is_hardest || is_thorough() {
                in_a_cluster(root).await;
            }
        });
    });
}

/// Checks that a node survives a full disk, restarts on it after a crash or a clean stop, and accepts writes once a
/// topic is deleted.
async fn alone(root: &Path, file_system: FileSystem, store: &str) {
    let mut node = crate::fixtures::node(&root.join("data"));
    node.options(["--store", store]);
    node.up().await.unwrap();
    for _ in 0..KEPT {
        publish(&node, "kept", "x").await.unwrap();
    }
    // Not as JSON, which is slow in an unoptimised build.
    let client = http();
    let large = Bytes::from(vec![b'x'; 900_000]);
    let url = node.url() + "/topics/large/records";
    let send = || client.post(&url).body(large.clone()).send();
    while send().await.is_ok_and(|it| it.status().is_success()) {}
    fill_disk(&root.join("other"));
    until("small records are refused", async || {
        loop {
            if let Err(error) = publish(&node, "large", "x").await {
                return error.to_string().contains("disk_full");
            }
        }
    })
    .await;
    node.kill();
    node.up().await.unwrap();
    // Skip Btrfs and tmpfs: on a file system where every write needs new blocks, another program can use up the last
    // ones.
    if overwrites_in_place(file_system) {
        for _ in 0..scaled(1, 3) {
            node.stop().await.unwrap();
            fill_disk(&root.join("other"));
            node.up().await.unwrap();
        }
    }
    assert_eq!(count(&node, "kept").await, KEPT);
    let deleted = node.ask(Method::DELETE, "/admin/topics/large", None).await;
    deleted.unwrap();
    until("records are taken again", async || {
        publish(&node, "kept", "x").await.is_ok()
    })
    .await;
    assert_eq!(count(&node, "kept").await, KEPT + 1);
    node.stop().await.unwrap();
    fs::remove_dir_all(&node.data).unwrap();
    fs::remove_file(root.join("other")).unwrap();
}

/// Checks that a node with a full disk keeps running and applying catalog changes.
async fn in_a_cluster(root: &Path) {
    let cluster = Cluster::form(2).await;
    let mut third = crate::fixtures::node(&root.join("third"));
    third.options(["--peers".to_owned(), cluster.peers()]);
    third.up().await.unwrap();
    fill_disk(&root.join("other"));
    for number in 0..50 {
        let topic = json!({"name": format!("t{number}"), "partitions": 1});
        let node = cluster.any().unwrap();
        node.post("/admin/topics", Some(topic)).await.unwrap();
    }
    until("the third node knows all topics", async || {
        let topics = third.get("/admin/topics").await.unwrap();
        topics["topics"].as_array().map(Vec::len) >= Some(50)
    })
    .await;
    third.stop().await.unwrap();
}

fn overwrites_in_place(file_system: FileSystem) -> bool {
    matches!(file_system, FileSystem::Ext4 | FileSystem::Xfs)
}

async fn publish(node: &Node, topic: &str, message: &str) -> anyhow::Result<Value> {
    let record = json!({"topic": topic, "message": message});
    Ok(node.post("/publish", Some(record)).await?)
}

async fn count(node: &Node, topic: &str) -> usize {
    let target = format!("/poll?topic={topic}&from=earliest&max=1000");
    let polled = node.get(&target).await.unwrap();
    polled["records"].as_array().unwrap().len()
}
