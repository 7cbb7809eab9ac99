//! A node starts only with its own, newest `hark.db`. With any other, it would recreate missing partitions as empty.

use std::path::{Path, PathBuf};

use broker::{OpenError, bind};
use catalog::{Addresses, Command, PeerIdentity, Registration};
use model::{BootId, Incarnation, NodeId, Site, StorageId, Timestamp};
use tempfile::TempDir;
use test_broker::{data_dir, options};

use crate::calls::Calls as _;
use crate::cluster::Hub;
use crate::fixtures::{assert_mentions, new_topic, texts, topic};
use crate::memory::MemoryStore;
use crate::node::{Engine, open_store};

fn boot(n: u8) -> BootId {
    BootId::from_bytes([n; 16])
}

/// Returns the claim of data directory 1 at boot `n`.
fn claim(n: u8, known: &[u8], incarnation: u64) -> PeerIdentity {
    PeerIdentity {
        cluster: None,
        id: Some(NodeId(0)),
        storage: StorageId::from_bytes([1; 16]),
        boot: boot(n),
        known_boots: known.iter().copied().map(boot).collect(),
        incarnation: Incarnation(incarnation),
    }
}

fn registration(claim: &PeerIdentity) -> Command {
    Command::Register(Registration {
        id: claim.id,
        site: Site::EVERYWHERE,
        storage: claim.storage,
        boot: claim.boot,
        known_boots: claim.known_boots.clone(),
        addresses: Addresses::default(),
        rack: None,
        holder_is_alive: false,
        at: Timestamp::default(),
    })
}

fn refused(dir: &TempDir, claim: &PeerIdentity) -> String {
    match bind(dir.path(), claim) {
        Err(OpenError::Foreign(why)) => why.to_string(),
        other => panic!("not refused: {other:?}"),
    }
}

fn database(dir: &TempDir) -> PathBuf {
    dir.path().join("hark.db")
}

/// Replaces a database file with a cleanly closed copy, removing any `-wal` and `-shm` files.
fn put(from: &Path, to: &Path) {
    for suffix in ["-wal", "-shm"] {
        drop(std::fs::remove_file(format!("{}{suffix}", to.display())));
    }
    std::fs::copy(from, to).unwrap();
}

async fn run(hub: &std::sync::Arc<Hub>, dir: &TempDir, claim: &PeerIdentity, name: &str) {
    bind(dir.path(), claim).unwrap();
    hub.agree(&registration(claim)).unwrap();
    let store = open_store(Engine::Log, dir);
    let opened = hub.open_bound(NodeId(0), dir, store, options());
    let broker = opened.await.unwrap();
    broker.create(new_topic(name, 1)).await;
    broker.send_one(&topic(name), 0, name).await;
    broker.close().await;
    hub.forget(NodeId(0));
}

#[tokio::test(start_paused = true)]
async fn a_lost_or_older_hark_db_prevents_startup() {
    let hub = Hub::new(1);
    let dir = data_dir();
    let aside = data_dir();
    let [backup, newest] = ["backup", "newest"].map(|name| aside.path().join(name));
    run(&hub, &dir, &claim(1, &[], 0), "first").await;
    std::fs::copy(database(&dir), &backup).unwrap();
    run(&hub, &dir, &claim(2, &[1], 1), "second").await;
    std::fs::copy(database(&dir), &newest).unwrap();

    let next = claim(3, &[2], 2);
    put(&backup, &database(&dir));
    let why = refused(&dir, &next);
    assert!(why.contains("hark.db is older"), "{why}");
    assert!(why.contains("hark node replace"), "{why}");
    std::fs::remove_file(database(&dir)).unwrap();
    for _ in 0..2 {
        let why = refused(&dir, &next);
        assert!(why.contains("hark.db is missing"), "{why}");
        assert!(why.contains("hark node replace"), "{why}");
    }
    put(&newest, &database(&dir));
    std::fs::remove_file(dir.path().join("ORIGINAL")).unwrap();
    run(&hub, &dir, &next, "third").await;

    let last = claim(4, &[3], 3);
    bind(dir.path(), &last).unwrap();
    hub.agree(&registration(&last)).unwrap();
    let store = open_store(Engine::Log, &dir);
    let opened = hub.open_bound(NodeId(0), &dir, store, options());
    let broker = opened.await.unwrap();
    for name in ["first", "second", "third"] {
        assert_eq!(texts(&broker.read_all(&topic(name)).await), [name]);
    }
    broker.close().await;
}

/// The next boot succeeds wherever the previous one crashed.
#[tokio::test(start_paused = true)]
async fn a_node_starts_after_a_crash_at_any_step_of_its_last_boot() {
    let hub = Hub::new(1);
    let dir = data_dir();
    // Boot 1 crashed before creating `hark.db`; boot 2 crashed before learning of its registration.
    bind(dir.path(), &claim(2, &[1], 0)).unwrap();
    hub.agree(&registration(&claim(2, &[1], 0))).unwrap();
    run(&hub, &dir, &claim(3, &[1, 2], 0), "t").await;
    // Boot 4 only recorded its id; boot 5 also updated `hark.db`.
    bind(dir.path(), &claim(5, &[3, 4], 3)).unwrap();
    run(&hub, &dir, &claim(6, &[3, 4, 5], 3), "u").await;
}

#[tokio::test(start_paused = true)]
async fn the_hark_db_of_another_directory_is_refused() {
    let hub = Hub::new(1);
    let dir = data_dir();
    run(&hub, &dir, &claim(1, &[], 0), "t").await;
    for incarnation in [0, 1] {
        let other = PeerIdentity {
            storage: StorageId::from_bytes([2; 16]),
            ..claim(2, &[1], incarnation)
        };
        let why = refused(&dir, &other);
        assert!(why.contains("belongs to another data directory"), "{why}");
    }
    bind(dir.path(), &claim(2, &[1], 1)).unwrap();
}

/// A backup from the node's standalone days is rejected after the node has joined a cluster.
#[tokio::test(start_paused = true)]
async fn a_standalone_hark_db_is_refused_after_joining_a_cluster() {
    let dir = data_dir();
    bind(dir.path(), &claim(1, &[], 0)).unwrap();
    let raw = rusqlite::Connection::open(database(&dir)).unwrap();
    raw.execute("UPDATE node SET boot = NULL", []).unwrap();
    drop(raw);
    let why = refused(&dir, &claim(2, &[1], 1));
    assert!(why.contains("hark.db is older"), "{why}");
    bind(dir.path(), &claim(2, &[1], 0)).unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_boot_that_the_catalog_lacks_cannot_open_the_broker() {
    let hub = Hub::new(1);
    let dir = data_dir();
    run(&hub, &dir, &claim(1, &[], 0), "t").await;
    bind(dir.path(), &claim(2, &[1], 1)).unwrap();
    let opened = hub.open_bound(NodeId(0), &dir, MemoryStore::new(), options());
    let Err(OpenError::Foreign(why)) = opened.await else {
        panic!("it was opened");
    };
    assert_mentions(why, "registered");
}
