//! Random crashes, cut links and slow disks. Acknowledged commands must survive, and none may apply twice.

use std::time::Duration;

use catalog::{Command, NodeState};
use control::Role;
use model::Rng;
use sorted::SortedSet;

use crate::helpers::{first_of, has_topic, run_paused, set_state, sleep_ms, topic};
use crate::world::World;

const NODES: u16 = 6;

fn any_node(rng: &mut Rng) -> u16 {
    1 + rng.below(NODES.into()) as u16
}

/// The results that were acknowledged to clients.
#[derive(Default)]
struct Acknowledged {
    topics: SortedSet<u32>,
    ids: SortedSet<u64>,
}

async fn run(seed: u64) {
    let mut world = World::with_seed(seed);
    world.snapshot_after = Some(20);
    let rng = &mut Rng::new(seed);
    for id in 1..=NODES {
        world.start(id).await.unwrap();
        let sync = Duration::from_millis(rng.below(4) * 5);
        world.nodes[&id].disk.set_sync_time(sync);
    }
    world.converge(NODES.into()).await;
    let mut acknowledged = Acknowledged::default();
    for n in 0..60 {
        disturb(&mut world, rng).await;
        ask(&world, rng, n, &mut acknowledged).await;
        check_leaders(&world);
        sleep_ms(rng.below(800)).await;
    }
    heal(&mut world).await;
    world.until_leader(10).await;
    for id in 1..=NODES {
        world.commit(1, set_state(id, NodeState::Active)).await;
    }
    world.converge(NODES.into()).await;
    let view = world.control(1).view();
    for n in &acknowledged.topics {
        assert!(has_topic(&view, *n), "seed {seed}: topic {n}");
    }
}

async fn disturb(world: &mut World, rng: &mut Rng) {
    let id = any_node(rng);
    let runs = world.nodes[&id].control.is_some();
    let down = usize::from(NODES) - world.running().count();
    match rng.below(10) {
        0 if runs && down < 2 => world.kill(id),
        1 | 2 if !runs => drop(world.start(id).await),
        3 => world.cut(id, any_node(rng), true),
        4 => {
            let other = any_node(rng);
            (1..=NODES).for_each(|id| world.cut(id, other, rng.below(2) == 0));
        }
        5 | 6 => (1..=NODES).for_each(|a| (1..=NODES).for_each(|b| world.cut(a, b, false))),
        _ => {}
    }
}

async fn ask(world: &World, rng: &mut Rng, n: u32, acknowledged: &mut Acknowledged) {
    let id = any_node(rng);
    let Some(control) = world.nodes[&id].control.clone() else {
        return;
    };
    let what = rng.below(8);
    if what == 0 {
        let states = [NodeState::Active, NodeState::Draining];
        let state = states[rng.below(2) as usize];
        control.propose(set_state(any_node(rng), state)).await.ok();
    } else if what < 5 {
        if control.propose(topic(n)).await.is_ok() {
            acknowledged.topics.insert(n);
            assert!(has_topic(&control.view(), n));
        }
    } else if let Ok(taken) = control.propose(Command::TakeProducerIds { count: 2 }).await {
        let first = first_of(&taken);
        assert!(
            acknowledged.ids.insert(first) && acknowledged.ids.insert(first + 1),
            "{first} given twice"
        );
    }
}

/// Asserts at most one leader per leader id, which in openraft is the pair of term and node.
fn check_leaders(world: &World) {
    let mut seen = SortedSet::new();
    for control in world.running() {
        let status = control.status();
        if status.role == Role::Leader {
            assert!(
                seen.insert((status.term, status.me)),
                "two leaders of one term"
            );
        }
    }
}

async fn heal(world: &mut World) {
    for id in 1..=NODES {
        (1..=NODES).for_each(|other| world.cut(id, other, false));
    }
    let down = |id: &u16| world.nodes[id].control.is_none();
    let down: Vec<u16> = (1..=NODES).filter(down).collect();
    world.restart_together(&down).await;
}

#[test]
fn acknowledged_commands_survive_random_faults() {
    let setting = |name, default| std::env::var(name).map_or(default, |it| it.parse().unwrap());
    let first = setting("CONTROL_SEED", 1);
    for seed in first..first + setting("CONTROL_SEEDS", 2) {
        println!("CONTROL_SEED={seed} CONTROL_SEEDS=1 cargo test -p control --test it chaos");
        run_paused(run(seed));
    }
}
