//! An edge node that sends what no correct one would, and the credentials that it receives.

use catalog::{AuthorizationBasis, Command, ConfinementChanges, Refusal, User};
use control::testing::MemoryDisk;
use control::{ControlError, Key, ProposeError};
use model::NodeId;

use crate::helpers::{has_topic, raft, remove_node, sleep_secs, topic};
use crate::hostile::speak;
use crate::world::World;

const EDGE: u16 = 4;

async fn with_edge_node() -> World {
    let mut world = World::of(3).await;
    world.edges.insert(EDGE);
    world.start(EDGE).await.unwrap();
    world.until_equal().await;
    world
}

#[tokio::test(start_paused = true)]
async fn the_leader_refuses_its_administration() {
    let world = with_edge_node().await;
    let user = Command::PutUser(User {
        name: "thief".to_owned(),
        credential: Vec::new(),
    });
    let revision = world.control(1).view().revision();
    for command in [user, remove_node(1), Command::RaiseVersion { version: 99 }] {
        match world.control(EDGE).propose(command).await {
            Err(ProposeError::Refused(Refusal::Invalid(why))) => assert!(why.contains("to a hub")),
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(world.control(1).fresh().await.unwrap().revision(), revision);
    world.commit(EDGE, topic(1)).await;
    assert!(has_topic(&world.control(1).fresh().await.unwrap(), 1));
}

#[tokio::test(start_paused = true)]
async fn neither_its_requests_nor_its_responses_depose_the_leader() {
    let world = with_edge_node().await;
    let term = world.control(1).status().term;
    // With its own boot id, and with that of a hub.
    for boot in [EDGE, 1].map(|id| world.control(id).boot()) {
        for (hub, kind) in [(1, 1), (2, 1), (3, 1), (1, 2), (2, 2), (3, 2), (1, 3)] {
            let request = speak(kind, term + 100, EDGE.into());
            let answer = world.control(hub).handle(raft(EDGE), boot, request).await;
            assert!(answer.ends_with(b"to a hub"), "{answer:?}");
        }
    }
    let edge = world.control(EDGE);
    let boot = world.control(1).boot();
    edge.handle(raft(1), boot, speak(1, term + 100, 1)).await;
    sleep_secs(1).await;
    assert_eq!(edge.status().term, term + 100);
    world.commit(1, topic(1)).await;
    sleep_secs(10).await;
    assert!(world.control(1).status().term < term + 100);
}

#[tokio::test(start_paused = true)]
async fn its_id_does_not_return_as_a_hub() {
    let mut world = with_edge_node().await;
    world.kill(EDGE);
    world.commit(1, world.forget_disk(1, EDGE)).await;
    world.edges.remove(&EDGE);
    let as_hub = world.open(EDGE, MemoryDisk::new().open()).await;
    let error: ControlError = world.register_from(&as_hub, 1, EDGE).await.unwrap_err();
    assert!(error.to_string().contains("cannot become a hub"), "{error}");
}

fn confine(users: &[&str]) -> Command {
    let users = Some(users.iter().map(|it| (*it).to_owned()).collect());
    Command::ConfineNode {
        id: NodeId(EDGE),
        changes: ConfinementChanges {
            topics: None,
            users,
        },
    }
}

fn credential(name: &str, version: u32) -> Vec<u8> {
    format!("secret of {name}, version {version}").into_bytes()
}

/// Replaces the previous version of a user's credential, on behalf of that user.
fn change(world: &World, name: &str, version: u32) -> Command {
    let user = User {
        name: name.to_owned(),
        credential: credential(name, version),
    };
    let before = version.checked_sub(1).map(|it| credential(name, it));
    let basis = AuthorizationBasis::Account(name.to_owned());
    let catalog = world.control(1).view();
    catalog.guard(basis, &Command::SwapUser { user, before })
}

/// Waits until the edge node has the hubs' catalog, and checks whose credentials are on its disk.
async fn assert_holds(world: &World, expected: &[&str]) {
    let whole = world.control(1).fresh().await.unwrap();
    let redacted = whole
        .confinement(NodeId(EDGE))
        .unwrap()
        .redact_catalog(&whole);
    let has_it = || *world.control(EDGE).view() == redacted;
    world.until("the edge node is current", 30, has_it).await;
    sleep_secs(1).await;
    let saved = world.nodes[&EDGE].disk.saved();
    let stored = saved.values.values().chain(saved.log.values());
    let stored = Vec::from_iter(stored.flatten().copied());
    let stored = String::from_utf8_lossy(&stored);
    for name in ["root", "till"] {
        let is_stored = stored.contains(&format!("secret of {name}"));
        assert_eq!(is_stored, expected.contains(&name), "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn it_follows_the_catalog_without_the_credentials_of_other_users() {
    let mut world = with_edge_node().await;
    for name in ["root", "till"] {
        world.commit(1, change(&world, name, 0)).await;
    }
    world.until_equal().await;
    world.commit(1, confine(&["ti*"])).await;
    assert_holds(&world, &["till"]).await;

    // Neither commands, accepted or refused, nor a new leader need another snapshot.
    let snapshot = |world: &World| world.nodes[&EDGE].disk.saved().values[&Key::Snapshot].clone();
    let first = snapshot(&world);
    let as_root = AuthorizationBasis::Account("root".to_owned());
    let [accepted, outdated] =
        [1, 2].map(|n| world.control(1).view().guard(as_root.clone(), &topic(n)));
    world.commit(1, accepted.clone()).await;
    for name in ["root", "till"] {
        world.commit(1, change(&world, name, 1)).await;
    }
    for refused in [outdated, change(&world, "till", 7)] {
        world.control(1).propose(refused).await.unwrap_err();
    }
    world.commit(EDGE, topic(3)).await;
    let leader = world.until_leader(30).await;
    world.kill(leader);
    world.until_replaced(leader, 30).await;
    world.start(leader).await.unwrap();
    assert_holds(&world, &["till"]).await;
    assert_eq!(snapshot(&world), first);
    let guard = accepted.encode();
    let saved = world.nodes[&EDGE].disk.saved();
    assert!(
        !saved
            .log
            .values()
            .any(|entry| entry.windows(guard.len()).any(|it| it == guard))
    );

    // A node that is away gets what it may have at its return.
    world.kill(EDGE);
    world.commit(1, change(&world, "till", 2)).await;
    world.commit(1, confine(&["root"])).await;
    world.start(EDGE).await.unwrap();
    assert_holds(&world, &["root"]).await;
    world.commit(1, confine(&["*"])).await;
    world.commit(1, change(&world, "till", 3)).await;
    assert_holds(&world, &["root", "till"]).await;
}

#[tokio::test(start_paused = true)]
async fn it_joins_without_them_whether_or_not_the_log_is_purged() {
    for entries_per_snapshot in [4, 4096] {
        let mut world = World::with_snapshots(3, entries_per_snapshot).await;
        for name in ["root", "till"] {
            world.commit(1, change(&world, name, 0)).await;
        }
        world.commit(1, confine(&["till"])).await;
        for version in 1..300 {
            world.commit(1, change(&world, "root", version)).await;
        }
        world.edges.insert(EDGE);
        world.start(EDGE).await.unwrap();
        assert_holds(&world, &["till"]).await;
    }
}
