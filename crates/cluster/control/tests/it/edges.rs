//! An edge node that sends what no correct one would.

use catalog::{Command, Refusal, User};
use control::testing::MemoryDisk;
use control::{ControlError, ProposeError};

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
    let (edge, boot) = (world.control(EDGE), world.control(1).boot());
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
