//! Node identity: copied directories, taken ids, and crashes during registration.

use std::time::Duration;

use catalog::{Command, Refusal};
use control::testing::MemoryDisk;
use control::{Control, ControlError, ProposeError, Role};
use model::NodeId;
use tokio::time::Instant;

use crate::helpers::sleep_secs;
use crate::world::{Node, World};

/// Registers `control` as `id` through node 1, which must refuse.
async fn refused(world: &World, control: &Control, id: u16) -> Refusal {
    match world.register_from(control, 1, id).await.unwrap_err() {
        ControlError::Refused(refusal) => refusal,
        other => panic!("not refused: {other}"),
    }
}

#[tokio::test(start_paused = true)]
async fn a_copied_directory_is_refused_while_the_original_runs_and_after_it_restarts() {
    let mut world = World::of(3).await;
    // While the original runs, the copy registers as if it were a restart.
    let duplicate = world.open_copy(3).await;
    let refusal = refused(&world, &duplicate, 3).await;
    assert!(matches!(refusal, Refusal::AlreadyRunning(NodeId(3), _)));
    duplicate.crash();
    // After the original has restarted, the copy's history lacks the latest boot.
    let old = world.nodes[&3].disk.copy();
    world.kill(3);
    world.start(3).await.unwrap();
    world.kill(3);
    world.start(3).await.unwrap();
    let duplicate = world.open(3, old.open()).await;
    assert_eq!(
        world.control(1).view().admit(&duplicate.claim()),
        Err(Refusal::OldCopy(NodeId(3)))
    );
    world.kill(3);
    let refusal = refused(&world, &duplicate, 3).await;
    assert_eq!(refusal, Refusal::OldCopy(NodeId(3)));
    duplicate.crash();
    world.start(3).await.unwrap();
    world.until_equal().await;
}

#[tokio::test(start_paused = true)]
async fn a_boot_is_durable_before_its_registration_returns() {
    let mut world = World::of(3).await;
    for id in [1, 3] {
        world.kill(id);
        world.start(id).await.unwrap();
        let original = world.control(id);
        let copy = world.open_copy(id).await;
        let registered = original.view().node(NodeId(id)).unwrap().incarnation;
        assert_eq!(copy.claim().known_boots, [original.boot()]);
        assert_eq!(copy.claim().incarnation, registered);
        copy.crash();
    }
}

/// A file may record the id of a boot that crashed before it registered. The next boot must know that id as its own.
#[tokio::test(start_paused = true)]
async fn an_unregistered_boot_is_known_to_the_next_boot() {
    let mut world = World::of(1).await;
    world.kill(1);
    let disk = world.nodes[&1].disk.clone();
    let begun = world.open(1, disk.open()).await;
    let claim = begun.begin().await.unwrap();
    assert_eq!(claim.boot, begun.boot());
    begun.crash();
    let next = world.open(1, disk.open()).await;
    let known = [&claim.known_boots[..], &[claim.boot]].concat();
    assert_eq!(next.claim().known_boots, known);
    assert_eq!(next.claim().incarnation, claim.incarnation);
    next.crash();
    world.start(1).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_quick_restart_registers_without_waiting_for_failure_detection() {
    let mut world = World::of(3).await;
    world.kill(3);
    world.note(3, true);
    let started = Instant::now();
    world.start(3).await.unwrap();
    assert!(started.elapsed() < Duration::from_secs(2));
}

#[tokio::test(start_paused = true)]
async fn a_taken_id_is_refused() {
    let mut world = World::of(3).await;
    let outsider = world.open(2, MemoryDisk::new().open()).await;
    let refusal = refused(&world, &outsider, 2).await;
    assert!(matches!(refusal, Refusal::IdTaken(NodeId(2), _)));
    world.kill(2);
    let refusal = refused(&world, &outsider, 2).await;
    assert!(matches!(refusal, Refusal::OtherDisk { .. }));
    outsider.crash();
}

#[tokio::test(start_paused = true)]
async fn registration_is_unavailable_while_the_id_holders_liveness_is_unknown() {
    let mut world = World::of(3).await;
    let outsider = world.open(2, MemoryDisk::new().open()).await;
    world.kill(2);
    // Gossip has not detected the crash yet.
    world.note(2, true);
    let registration = outsider.registration(&world.introduction(2)).await;
    let command = Command::Register(registration.unwrap());
    let asked = world.control(1).propose(command.clone()).await;
    let why = asked.unwrap_err();
    assert!(matches!(why, ProposeError::Unavailable(_)), "{why}");
    assert!(why.to_string().contains("whether node 2"), "{why}");
    let asked = tokio::join!(world.control(1).propose(command), async {
        sleep_secs(3).await;
        world.note(2, false);
    });
    let refused = ProposeError::Refused(Refusal::OtherDisk {
        id: NodeId(2),
        registered: world.control(1).view().node(NodeId(2)).unwrap().storage,
        given: outsider.identity().storage,
    });
    assert_eq!(asked.0, Err(refused));
    outsider.crash();
}

/// Gossip can be wrong if datagrams are lost or forged.
#[tokio::test(start_paused = true)]
async fn a_responsive_node_keeps_its_id_even_if_gossip_reports_it_down() {
    let world = World::of(3).await;
    let duplicate = world.open_copy(3).await;
    world.note(3, false);
    let refusal = refused(&world, &duplicate, 3).await;
    assert!(matches!(refusal, Refusal::AlreadyRunning(NodeId(3), _)));
    duplicate.crash();
}

#[tokio::test(start_paused = true)]
async fn a_node_unknown_to_gossip_keeps_its_id_until_it_is_fenced() {
    let mut world = World::of(3).await;
    let duplicate = world.open_copy(2).await;
    world.forget(2);
    let refusal = refused(&world, &duplicate, 2).await;
    assert!(matches!(refusal, Refusal::AlreadyRunning(NodeId(2), _)));
    // If gossip has never seen the process that has the id, it counts as dead only once it is fenced.
    world.kill(2);
    world.forget(2);
    let early = world.register_from(&duplicate, 1, 2);
    let early = tokio::time::timeout(Duration::from_secs(5), early).await;
    assert!(early.is_err());
    sleep_secs(10).await;
    world.register_from(&duplicate, 1, 2).await.unwrap();
    duplicate.crash();
}

#[tokio::test(start_paused = true)]
async fn founding_survives_a_loss_of_power_at_every_step() {
    for commits in 0..18 {
        let mut world = World::new();
        let disk = MemoryDisk::new();
        disk.fail_after(commits);
        world.nodes.insert(7, Node::on(disk.clone()));
        if world.try_start(7).await.is_ok() {
            world.kill(7);
        }
        disk.heal();
        world.start(7).await.unwrap();
        assert_eq!(world.control(7).view().nodes().count(), 1, "{commits}");
        assert_eq!(world.control(7).status().role, Role::Leader);
        let identity = world.control(7).identity();
        assert_eq!(identity.node(), Some(NodeId(7)));
        assert_eq!(
            world.control(7).view().cluster(),
            identity.member.map(|m| m.cluster)
        );
    }
}

#[tokio::test(start_paused = true)]
async fn joining_survives_a_loss_of_power_at_every_step() {
    for commits in 0..12 {
        let mut world = World::of(2).await;
        let disk = MemoryDisk::new();
        disk.fail_after(commits);
        world.nodes.insert(3, Node::on(disk.clone()));
        if world.try_start(3).await.is_ok() {
            world.kill(3);
        }
        world.note(3, false);
        disk.heal();
        world.start(3).await.unwrap();
        world.converge(3).await;
        assert_eq!(world.control(3).identity().node(), Some(NodeId(3)));
    }
}

#[tokio::test(start_paused = true)]
async fn a_data_directory_bootstraps_a_cluster_only_once() {
    let mut world = World::new();
    world.start(1).await.unwrap();
    let again = world.control(1).found(&world.introduction(1)).await;
    assert!(
        matches!(again, Err(ControlError::AlreadyMember)),
        "{again:?}"
    );
    let outsider: Control = world.open(2, MemoryDisk::new().open()).await;
    let early = outsider.register(&world.introduction(2)).await;
    assert!(matches!(early, Err(ControlError::NotMember)), "{early:?}");
    assert!(outsider.fresh().await.is_err());
}
