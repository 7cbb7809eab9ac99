//! Scripted leader failures, each run with several seeds.

use std::time::Duration;

use catalog::Command;
use control::{Control, Role};
use simcluster::{Machine, NetworkFault};

use super::super::check::{B2, V2};
use super::world::{State, World};
use crate::Violation;
use crate::check::ensure;

/// Time within which an impaired leader must be replaced.
const REPLACED: Duration = Duration::from_secs(10);

/// Time within which a deposed leader must step down after it resumes.
const STEPS_DOWN: Duration = Duration::from_secs(2);

/// A delay after which a proposal is in flight but unlikely to be committed.
const UNDER_WAY: Duration = Duration::from_millis(2);

/// A scenario in which the leader fails.
#[derive(Debug, Clone, Copy)]
pub struct Script {
    pub name: &'static str,
    pub(super) nodes: usize,
    /// Injects the fault, given the leader's machine.
    happens: fn(&mut State, Machine),
}

pub const SCRIPTS: &[Script] = &[
    Script {
        name: "a leader that can send but not receive",
        nodes: 3,
        happens: |state, leader| state.links.set(&NetworkFault::Deaf(leader)),
    },
    Script {
        name: "a leader that can receive but not send",
        nodes: 3,
        happens: |state, leader| state.links.set(&NetworkFault::Mute(leader)),
    },
    Script {
        name: "an isolated leader",
        nodes: 5,
        happens: |state, leader| state.links.set(&NetworkFault::Alone(leader)),
    },
    Script {
        name: "a leader in a minority of two out of five",
        nodes: 5,
        happens: |state, leader| {
            let others: Vec<Machine> = state.links.others(leader).collect();
            for other in others.into_iter().skip(1) {
                state.links.cut(leader, other);
                state.links.cut(other, leader);
            }
        },
    },
    Script {
        name: "a leader that is paused for ten seconds",
        nodes: 3,
        happens: |state, leader| {
            let _ = state.pause(leader, REPLACED);
        },
    },
];

impl Script {
    /// Forms a cluster, loses some responses, then impairs the leader with a proposal in flight. Checks that a stable
    /// new leader takes over in time and that the healed cluster converges.
    pub(super) async fn play(&self, world: &World) -> Result<(), Violation> {
        for machine in 0..self.nodes {
            world.start(machine, machine == 0);
            world.pass(Duration::from_millis(500)).await?;
        }
        world.pass(Duration::from_secs(8)).await?;
        let leader = world.lock().leading_machine();
        let leader = leader.ok_or_else(|| Violation::new(V2, "there is no leader"))?;
        let others: Vec<Machine> = (0..self.nodes).filter(|it| *it != leader).collect();
        for other in &others {
            world.ask_again(leader, *other).await?;
        }
        world.ask_once(leader);
        tokio::time::sleep(UNDER_WAY).await;
        {
            let mut state = world.lock();
            state.note(format_args!("{}: {leader}", self.name));
            (self.happens)(&mut state, leader);
        }
        world.replaced(leader, &others).await?;
        world.converge_all().await
    }
}

impl World {
    /// Drops the leader's response to force a retry. The history and catalog checks would detect a double apply.
    async fn ask_again(&self, leader: Machine, other: Machine) -> Result<(), Violation> {
        self.lock().links.cut(leader, other);
        self.ask_once(other);
        self.pass(Duration::from_millis(700)).await?;
        self.lock().links.heal();
        self.pass(Duration::from_secs(3)).await
    }

    /// Proposes a command without awaiting the response.
    fn ask_once(&self, machine: Machine) {
        let asker = self.lock().serving_on(&[machine]).first().cloned();
        if let Some((process, control)) = asker {
            let command = Command::TakeProducerIds { count: 1 };
            let world = self.clone();
            let asking = async move { world.ask(process, &control, command).await };
            drop(self.spawn(process, asking));
        }
    }

    /// Checks that one of `others` replaces the impaired leader in time, and stays leader for 20 seconds (B2).
    async fn replaced(&self, old: Machine, others: &[Machine]) -> Result<(), Violation> {
        self.pass(REPLACED).await?;
        let new = self.lock().leading_among(others);
        ensure(new.is_some(), B2, || {
            format!("the leader on machine {old} was not replaced")
        })?;
        let was_stopped = self.lock().is_paused(old);
        self.resume_on(old);
        let before = self.lock().watch.terms();
        self.pass(STEPS_DOWN).await?;
        let leads_on = was_stopped && self.lock().believes_to_lead(old);
        ensure(!leads_on, B2, || {
            format!("the leader on machine {old} was replaced but has not stepped down")
        })?;
        self.pass(Duration::from_secs(20) - STEPS_DOWN).await?;
        let state = self.lock();
        let kept = state.leading_among(others);
        ensure(kept == new, B2, || {
            format!("machine {new:?} led, and then {kept:?}")
        })?;
        let changes = state.watch.terms() - before;
        ensure(changes <= 1, B2, || {
            format!("{changes} leaders in 20 seconds")
        })
    }
}

impl State {
    fn is_paused(&self, machine: Machine) -> bool {
        let process = self.process_on(machine);
        process.is_some_and(|process| self.pause_of(process).is_on())
    }

    fn believes_to_lead(&self, machine: Machine) -> bool {
        let serving = self.serving_on(&[machine]);
        serving
            .iter()
            .any(|(_, control)| control.status().role == Role::Leader)
    }

    pub(super) fn leading_machine(&self) -> Option<Machine> {
        let all: Vec<Machine> = (0..self.machines.len()).collect();
        self.leading_among(&all)
    }

    /// Returns the leader among `machines`, provided that it recently heard from a quorum.
    fn leading_among(&self, machines: &[Machine]) -> Option<Machine> {
        let leads = |control: &Control| {
            let status = control.status();
            status.role == Role::Leader && status.controller == status.me
        };
        let mut leading = self.serving().filter(|(_, _, control)| leads(control));
        leading.find_map(|(id, _, _)| self.machine_of(id).filter(|it| machines.contains(it)))
    }
}
