//! Runs clients and checks their responses against the committed log.

use std::time::Duration;

use catalog::{Command, CommandOutcome};
use control::{Control, ProposeError};

use super::super::check::{E6, M4};
use super::super::membership::Process;
use super::world::{State, World};
use crate::Violation;
use crate::check::ensure;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(25);

#[derive(Debug, Default)]
pub(super) struct History {
    /// Acknowledged commands not yet checked, each with the node's applied index at the time of the response.
    pending: Vec<(Vec<u8>, u64)>,
    acknowledged: u64,
}

impl History {
    pub(super) const fn acknowledged(&self) -> u64 {
        self.acknowledged
    }
}

impl World {
    /// Sends random commands and fresh reads to random processes, forever.
    pub(super) async fn run_client(self, number: u64) {
        loop {
            let pause = 20 + self.lock().rng.below(400);
            tokio::time::sleep(Duration::from_millis(pause)).await;
            let Some((process, control)) = self.lock().some_process() else {
                continue;
            };
            let looks = self.lock().rng.chance(30);
            let world = self.clone();
            let done = self.spawn(process, async move {
                if looks {
                    world.read_fresh(process, &control).await;
                } else {
                    let command = world.lock().generator.command(&control.view());
                    let _ = world.ask(process, &control, command).await;
                }
            });
            if tokio::time::timeout(REQUEST_TIMEOUT, done).await.is_err() {
                self.lock().note(format_args!(
                    "client {number} gives up on process {process}"
                ));
            }
        }
    }

    /// Proposes a command through a process. Returns whether it was committed, even if the catalog refused it.
    pub(super) async fn ask(&self, process: Process, control: &Control, command: Command) -> bool {
        let bytes = command.encode();
        let answer = control.propose(command.clone()).await;
        let mut state = self.lock();
        state.note(format_args!("process {process}: {command:?}: {answer:?}"));
        match answer {
            Ok(outcome) => state.acknowledge(control, bytes, &outcome),
            Err(ProposeError::Refused(_)) => state.note_refused(&command),
            Err(ProposeError::Unavailable(_)) => return false,
        }
        true
    }

    async fn read_fresh(&self, process: Process, control: &Control) {
        let seen_before = self.lock().watch.newest_revision;
        let answer = control.fresh().await;
        let mut state = self.lock();
        if let Ok(catalog) = answer {
            let revision = catalog.revision();
            state.note(format_args!("process {process}: fresh at {revision}"));
            let fresh = ensure(revision >= seen_before, M4, || {
                format!(
                    "process {process} returned stale revision {revision} after {seen_before} was observed"
                )
            });
            state.hold(fresh);
            state.watch.newest_revision = state.watch.newest_revision.max(revision);
        }
    }
}

impl State {
    fn some_process(&mut self) -> Option<(Process, Control)> {
        let serving: Vec<(Process, Control)> = self
            .serving()
            .map(|(id, _, control)| (id, control.clone()))
            .collect();
        self.rng.pick(&serving).cloned()
    }

    fn acknowledge(&mut self, control: &Control, command: Vec<u8>, outcome: &CommandOutcome) {
        self.history.acknowledged += 1;
        let applied = control.status().applied.unwrap_or_default();
        self.history.pending.push((command, applied));
        let catalog = control.view();
        self.watch.newest_revision = self.watch.newest_revision.max(catalog.revision());
        if let CommandOutcome::Topic(topic) = outcome {
            let shown = catalog.topic_by_id(topic.id).is_some() || catalog.is_deleted(topic.id);
            let held = ensure(shown, E6, || {
                format!("topic {} was acknowledged, and is not shown", topic.name)
            });
            self.hold(held);
        }
    }

    /// Checks E6: every acknowledged command is in the committed log.
    pub(super) fn check_history(&mut self) -> Result<(), Violation> {
        let known = self.watch.agreed.len() as u64;
        let mut due = (self.history.pending).extract_if(.., |(_, applied)| *applied < known);
        let lost = due.find(|(command, _)| !self.watch.commands.contains(command));
        ensure(lost.is_none(), E6, || {
            let command = lost.map(|(command, _)| Command::decode(&command));
            format!("acknowledged, and not in the log: {command:?}")
        })
    }
}
