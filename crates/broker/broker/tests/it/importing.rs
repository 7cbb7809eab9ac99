//! A standalone node's topics and producer ids are imported into the cluster that it joins.

use std::sync::Arc;

use broker::StandaloneCluster;
use broker::environment::OsEntropy;
use model::NodeId;
use tempfile::TempDir;
use test_broker::{TestClock, data_dir, options};

use crate::calls::Calls as _;
use crate::cluster::Hub;
use crate::fixtures::{new_topic, texts, topic};
use crate::node::{Engine, Node};

/// Returns the directory of a standalone node that has these topics, one record each, and has allocated a producer id.
async fn standalone_dir(names: &[&str]) -> TempDir {
    let node = Node::new(Engine::Log).await;
    for name in names {
        let name = node.add_topic(name, 2).await;
        node.send(&name, &[name.as_str()]).await;
    }
    assert_eq!(node.new_producer().await.unwrap().id.0, 0);
    node.into_dir().await
}

/// Converts the directory to the layout of a release without clusters.
fn forget_cluster(dir: &TempDir) {
    std::fs::remove_file(dir.path().join("alone.catalog")).unwrap();
    let database = rusqlite::Connection::open(dir.path().join("hark.db")).unwrap();
    let changed = database.execute("UPDATE node SET cluster = NULL", []);
    assert_eq!(changed.unwrap(), 1);
}

#[tokio::test(start_paused = true)]
async fn standalone_topics_are_imported() {
    assert_imported(&standalone_dir(&["a", "b"]).await).await;
}

#[tokio::test(start_paused = true)]
async fn topics_of_a_release_without_clusters_are_imported() {
    let dir = standalone_dir(&["a", "b"]).await;
    forget_cluster(&dir);
    assert_imported(&dir).await;
}

async fn assert_imported(dir: &TempDir) {
    let hub = Hub::registered(2);
    for start in 0..2 {
        let broker = hub.open_on_log(NodeId(1), dir).await;
        let catalog = hub.catalog();
        assert_eq!(catalog.topics().count(), 2);
        if start == 0 {
            let newest = catalog.topics().map(|topic| topic.changed).max();
            let last = Some(catalog.revision());
            assert_eq!(newest, last, "the producer ids were taken before");
        }
        for name in ["a", "b"] {
            assert_eq!(
                texts(&broker.read_all(&topic(name)).await),
                [name],
                "start {start}"
            );
        }
        let producer = broker.new_producer().await.unwrap().id.0;
        assert!(producer >= 1000, "{producer} was given out before");
        broker.close().await;
        hub.forget(NodeId(1));
    }
}

#[tokio::test(start_paused = true)]
async fn a_topic_whose_name_is_taken_in_the_cluster_is_kept() {
    let dir = standalone_dir(&["a", "b"]).await;
    let hub = Hub::registered(2);
    let other = hub.start(NodeId(0), options()).await;
    other.create(new_topic("a", 1)).await;
    let read = async |name: &str| {
        let broker = hub.open_on_log(NodeId(1), &dir).await;
        let found = texts(&broker.read_all(&topic(name)).await);
        broker.close().await;
        hub.forget(NodeId(1));
        found
    };
    assert_eq!(read("a").await, [] as [String; 0], "the cluster's");
    assert_eq!(read("b").await, ["b"]);
    other.delete_topic(&topic("a")).await.unwrap();
    assert_eq!(
        read("a").await,
        ["a"],
        "the next start after the name is free"
    );
}

#[tokio::test(start_paused = true)]
async fn topics_of_another_cluster_are_not_imported() {
    let dir = data_dir();
    for (cluster, expected) in [(1, 1), (2, 0), (1, 0)] {
        let hub = Hub::new(cluster);
        hub.register(NodeId(0));
        let broker = hub.open_on_log(NodeId(0), &dir).await;
        if expected > 0 {
            broker.create(new_topic("t", 1)).await;
        }
        assert_eq!(broker.topics().len(), expected);
        broker.close().await;
        hub.forget(NodeId(0));
    }
}

/// A standalone node rebuilds a lost catalog file from `hark.db`.
#[tokio::test(start_paused = true)]
async fn a_lost_standalone_catalog_is_rebuilt() {
    let dir = standalone_dir(&["a"]).await;
    std::fs::remove_file(dir.path().join("alone.catalog")).unwrap();
    let broker = Node::open(Engine::Log, &dir).await.unwrap();
    assert_eq!(texts(&broker.read_all(&topic("a")).await), ["a"]);
}

#[tokio::test(start_paused = true)]
async fn a_damaged_standalone_catalog_is_refused() {
    let dir = standalone_dir(&["a"]).await;
    std::fs::write(dir.path().join("alone.catalog"), b"no catalog").unwrap();
    let clock = TestClock::running();
    let opened = StandaloneCluster::open(dir.path(), clock, Arc::new(OsEntropy)).await;
    let refused = opened.unwrap_err().to_string();
    assert!(refused.starts_with("alone.catalog: "), "{refused}");
}
