//! Checks that a gossip topic converges after faults stop.

use std::time::Duration;

use broker::ReadStart;

use super::super::check::{G6, G7, HARNESS};
use super::super::publishers::Topic;
use super::super::readers::poll_of;
use super::super::world::{State, World};
use super::reader::ReaderChecker;
use crate::check::{Violation, ensure};

const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(30);
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

impl World {
    /// Waits until every node has every batch. Call after stopping the publishers.
    pub(super) async fn converge(&self) -> Result<(), Violation> {
        let began = self.now();
        loop {
            self.pass(CHECK_INTERVAL).await?;
            let mut state = self.lock();
            let lacks = state.g6_lacks();
            let took = self.now().since(began);
            let Some(why) = lacks else {
                state.report.convergence = state.report.convergence.max(took);
                return Ok(());
            };
            ensure(took < CONVERGENCE_TIMEOUT, G6, || why)?;
        }
    }

    /// Reads the topic from the beginning on each node and checks that nothing is missing.
    pub(super) async fn read_everywhere(&self, topic: &Topic) -> Result<(), Violation> {
        let brokers: Vec<_> = (0..self.machine_count())
            .map(|it| self.broker_on(it))
            .collect();
        for (machine, serving) in brokers.into_iter().enumerate() {
            let Some((_, broker)) = serving else {
                continue;
            };
            let origins = self.lock().witness.origins.clone();
            let mut check = ReaderChecker::after_convergence(origins.clone());
            let mut start = ReadStart::Earliest;
            loop {
                let poll = poll_of(&topic.name, start, 1_000, Duration::ZERO);
                let polled = broker.poll(poll).await.map_err(|error| {
                    Violation::new(G7, format!("a reader of node {machine}: {error}"))
                })?;
                check.receive(topic, &polled)?;
                if polled.records.is_empty() {
                    break;
                }
                start = ReadStart::Cursor(polled.cursor);
            }
            for index in origins.counts().into_keys() {
                let more = check.next_unread(topic.partition(index), None);
                ensure(more.is_none(), G7, || {
                    format!("a reader of node {machine} was not given {more:?}")
                })?;
            }
        }
        Ok(())
    }

    pub(super) async fn wait_until(
        &self,
        otherwise: &str,
        mut is_it: impl FnMut(&mut State) -> bool,
    ) -> Result<(), Violation> {
        let until = self.now().after(CONVERGENCE_TIMEOUT);
        while !is_it(&mut self.lock()) {
            ensure(self.now() < until, HARNESS, || otherwise.to_owned())?;
            self.pass(CHECK_INTERVAL).await?;
        }
        Ok(())
    }
}

impl State {
    pub(super) fn serves(&self, machine: usize) -> bool {
        self.cluster.broker_on(machine).is_some()
    }

    /// Describes the first node that is not serving or lacks batches.
    fn g6_lacks(&self) -> Option<String> {
        let lacks = |(number, machine): (usize, &super::super::machine::SimMachine)| {
            if !self.serves(number) {
                return Some(format!("node {number} does not serve"));
            }
            let contents = machine.contents.lock();
            let difference = self.witness.origins.difference(&contents.replicas)?;
            Some(format!("node {number} has {difference}"))
        };
        self.machines.iter().enumerate().find_map(lacks)
    }
}
