//! Recovery from one survivor after a majority of the voters is permanently lost.

use control::testing::MemoryDisk;
use control::{Change, Key, RecoverError, StoppedNode, StoreError};
use model::ClusterId;

use crate::helpers::{has_topic, sleep_secs, topic};
use crate::world::{Node, World};

async fn read(world: &World, id: u16) -> StoppedNode {
    let store = world.nodes[&id].disk.open();
    StoppedNode::read(store).await.unwrap()
}

async fn recover_from(world: &mut World, id: u16) -> ClusterId {
    let all: Vec<u16> = world.nodes.keys().copied().collect();
    all.into_iter().for_each(|id| world.kill(id));
    let survivor = read(world, id).await;
    let recovered = survivor.recover([id.to_be_bytes()[1]; 4]).await;
    world.start(id).await.unwrap();
    recovered.unwrap()
}

/// Tells the cluster that the disk of node `id` is lost, and restarts the node on an empty one.
async fn replace(world: &mut World, by: u16, id: u16) {
    world.commit(by, world.forget_disk(by, id)).await;
    world.nodes.insert(id, Node::on(MemoryDisk::new()));
    world.start(id).await.unwrap();
    // Wait, because the next node may join through this one.
    world.until_equal().await;
}

#[tokio::test(start_paused = true)]
async fn one_survivor_of_three_keeps_its_log_and_admits_new_nodes() {
    let mut world = World::of(3).await;
    // Run once without and once with frequent snapshots.
    for (round, snapshot_after) in [(0, None), (1, Some(40))] {
        world.snapshot_after = snapshot_after;
        let first = round * 100;
        for n in first..first + 50 {
            world.commit(2, topic(n)).await;
        }
        world.until_equal().await;
        let before = world.control(2).view();
        let cluster = recover_from(&mut world, 2).await;

        let control = world.control(2);
        control.propose(topic(first + 50)).await.unwrap();
        let view = control.view();
        let status = control.status();
        assert_eq!(view.cluster(), Some(cluster));
        assert_eq!(
            control.identity().member.map(|it| it.cluster),
            Some(cluster)
        );
        assert_eq!(view.topics().count(), before.topics().count() + 1);
        assert!(status.voters.iter().eq(&status.me), "{status:?}");
        for id in [1, 3] {
            replace(&mut world, 2, id).await;
        }
        world.converge(3).await;
    }
}

/// The survivor missed the last commits. They are lost, including the registration of another node's restart.
#[tokio::test(start_paused = true)]
async fn nodes_with_a_longer_log_rejoin_the_recovered_cluster() {
    let mut world = World::of(5).await;
    world.isolate(1, true);
    world.note(1, false);
    world.kill(2);
    world.start(2).await.unwrap();
    world.commit(2, topic(7)).await;
    world.isolate(1, false);
    world.kill(1);
    world.until_equal().await;
    let more = world.control(2).status().applied;
    let cluster = recover_from(&mut world, 1).await;
    let knows = async |id| read(&world, id).await.last_entry();
    assert!(knows(2).await.unwrap().position >= more.unwrap());
    world.commit(1, topic(8)).await;

    // The nodes that did not rejoin form a majority of the old cluster, but cannot reach the new one.
    world.restart_together(&[2, 3, 4]).await;
    world.commit(2, topic(9)).await;
    sleep_secs(60).await;
    let view = world.control(1).view();
    assert!(has_topic(&view, 8) && !has_topic(&view, 7) && !has_topic(&view, 9));
    assert!(!has_topic(&world.control(2).view(), 8));

    for id in 2..=4 {
        world.kill(id);
        read(&world, id).await.rejoin(cluster).await.unwrap();
        let again = read_again(&world, id).await;
        assert_eq!(
            again.check_rejoin(cluster),
            Err(RecoverError::Rejoined(cluster))
        );
        world.start(id).await.unwrap();
    }
    world.converge(4).await;
    let view = world.control(2).view();
    assert!(has_topic(&view, 8) && !has_topic(&view, 7) && !has_topic(&view, 9));
    assert_eq!(view.nodes().count(), 5);
}

/// Reads a copy of the disk, because reopening it would invalidate the running node's store.
async fn read_again(world: &World, id: u16) -> StoppedNode {
    let copy = world.nodes[&id].disk.copy();
    StoppedNode::read(copy.open()).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn an_impossible_or_needless_recovery_changes_nothing() {
    let fresh = StoppedNode::read(MemoryDisk::new().open()).await;
    assert_eq!(fresh.unwrap_err(), RecoverError::NeverJoined);

    let mut alone = World::of(1).await;
    alone.kill(1);
    let only = read(&alone, 1).await;
    assert_eq!(only.check(), Err(RecoverError::VotesAlone));
    let outsider = only.member().cluster;

    let mut world = World::of(3).await;
    (1..=3).for_each(|id| world.kill(id));
    let before = world.nodes[&1].disk.saved();
    let survivor = read(&world, 1).await;
    assert_eq!(survivor.check(), Ok(()));
    let mine = survivor.member().cluster;
    for wanted in [outsider, mine] {
        assert!(survivor.check_rejoin(wanted).is_err());
        assert!(read(&world, 1).await.rejoin(wanted).await.is_err());
    }
    let recovered = mine.recovered([1; 4]);
    assert_eq!(survivor.check_rejoin(recovered), Ok(()));
    assert_eq!(world.nodes[&1].disk.saved(), before);

    // A node that has rejoined but not yet replicated anything cannot be the survivor.
    read(&world, 2).await.rejoin(recovered).await.unwrap();
    let empty = read(&world, 2).await;
    assert_eq!(empty.check(), Err(RecoverError::NotInCatalog));

    let damage = Change::Put(Key::Committed, vec![1, 2, 3, 4, 5]);
    let store = world.nodes[&3].disk.open();
    store.commit(vec![damage]).await.unwrap();
    let damaged = StoppedNode::read(world.nodes[&3].disk.open()).await;
    let error = damaged.unwrap_err();
    assert!(
        matches!(error, RecoverError::Store(StoreError::Damaged(_))),
        "{error}"
    );
}
