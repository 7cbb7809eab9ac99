//! Simulates the histories of one topic: changes of mode and partitions, deletions, restores and absent nodes.
//!
//! A *history* is a list of such steps.
//!
//! They run one after the other, and each waits for its result. The reference model, or *oracle*, is a plain list of
//! messages. Whatever its history, the topic must serve those messages to readers, groups, queues, lookups and MQTT
//! sessions just as a new topic would.

mod checks;
mod enumeration;
mod nodes;
mod oracle;
mod publishing;
mod readers;
mod restore;
mod step;
mod topic;

use std::fmt::Display;
use std::time::Duration;

use broker::Broker;
use model::{Instant, Mode, TopicName};
use simcluster::Machine;

use self::nodes::AbsentNodes;
use self::oracle::Oracle;
use self::readers::Readers;
pub use self::step::History;
use self::step::Step;
use super::super::commands::topic_name;
use super::check::H1;
use super::world::World;
use super::{Report, Scenario, simulate};
use crate::Violation;
use crate::trace::Trace;

pub(super) const HUBS: usize = 3;
const EDGE: Machine = HUBS;
/// The time in which an operation must succeed, or a result appear.
const DEADLINE: Duration = Duration::from_secs(60);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// The state of one history while it runs.
struct Run<'a> {
    world: &'a World,
    /// The topic under test. It is MQTT's default topic, so MQTT clients see each message under its key as the MQTT
    /// name.
    name: TopicName,
    oracle: Oracle,
    mode: Mode,
    readers: Readers,
    absences: AbsentNodes,
}

impl History {
    /// Runs the history. The seed determines the delays of disks and of the network.
    pub fn run(&self, seed: u64) -> Result<Report, Violation> {
        self.play(seed, Trace::OFF).0
    }

    pub fn trace(&self, seed: u64) -> String {
        let (result, trace) = self.play(seed, Trace::ON);
        trace.finish(&result)
    }

    fn play(&self, seed: u64, trace: Trace) -> (Result<Report, Violation>, Trace) {
        simulate(seed, trace, Scenario::Histories, async |world| {
            live(world, self).await
        })
    }
}

pub(super) async fn live(world: &World, history: &History) -> Result<(), Violation> {
    world.note(format_args!("history: {history}"));
    world.start_cluster(HUBS);
    drop(tokio::spawn(
        world.sim_cluster().maintain_edge_connections(),
    ));

    let mut run = Run {
        world,
        name: topic_name(mqtt::DEFAULT_TOPIC),
        oracle: Oracle::default(),
        mode: history.mode,
        readers: Readers::default(),
        absences: AbsentNodes::default(),
    };
    run.until_ready().await?;
    run.create(0).await?;
    run.subscribe_session().await?;

    // Check once before the final publish. The last step may have left the topic with empty logs, which are a source of
    // bugs of their own.
    let ending = [Step::Heal, Step::Check, Step::Publish(1), Step::Check];
    for (number, step) in (1..).zip(history.steps.iter().chain(&ending)) {
        world.note(format_args!("step {number}: {step}"));
        let result = Box::pin(run.step(*step)).await;
        result.map_err(|it| it.at(format!("step {number}, {step}")))?;
    }
    Ok(())
}

impl Run<'_> {
    async fn step(&mut self, step: Step) -> Result<(), Violation> {
        match step {
            Step::Publish(hub) => self.publish(hub).await,
            Step::Read(hub) => self.read_all(self.present(hub)).await,
            Step::ReadSome(hub) => self.read_some(self.present(hub)).await,
            Step::Switch(hub) => self.switch(self.present(hub)).await,
            Step::Repartition(hub) => self.repartition(self.present(hub)).await,
            Step::AddPartition(hub) => self.add_partition(self.present(hub)).await,
            Step::Empty(hub) => self.empty(self.present(hub)).await,
            Step::Recreate(hub) => self.recreate(self.present(hub)).await,
            Step::Restore => self.restore().await,
            Step::Stop(hub) => self.stop(hub).await,
            Step::Isolate(hub) => self.isolate(hub).await,
            Step::EdgeAway => self.cut_off_edge().await,
            Step::Heal => self.heal().await,
            Step::Check => self.check().await,
        }
    }

    /// Repeats a request through a node until it succeeds.
    async fn until_done<T, E: Display>(
        &self,
        machine: Machine,
        request: impl AsyncFn(&Broker) -> Result<T, E>,
    ) -> Result<T, Violation> {
        let deadline = Deadline::new(self.world, H1);
        loop {
            match self.attempt(machine, &request).await {
                Ok(done) => return Ok(done),
                Err(why) => deadline.pause(why).await?,
            }
        }
    }

    async fn attempt<T, E: Display>(
        &self,
        machine: Machine,
        request: impl AsyncFnOnce(&Broker) -> Result<T, E>,
    ) -> Result<T, String> {
        let Some((life, broker)) = self.world.broker_on(machine) else {
            return Err(format!("node {machine} does not serve"));
        };
        match life.request(request(&broker)).await {
            Some(result) => result.map_err(|error| format!("node {machine}: {error}")),
            None => Err(format!("node {machine} does not respond")),
        }
    }
}

/// Limits the wait for a result.
struct Deadline<'a> {
    world: &'a World,
    invariant: &'static str,
    until: Instant,
}

impl<'a> Deadline<'a> {
    fn new(world: &'a World, invariant: &'static str) -> Self {
        Self {
            world,
            invariant,
            until: world.now().after(DEADLINE),
        }
    }

    /// Waits before the next attempt. If the deadline has passed, returns a violation with `obstacle` as its detail.
    async fn pause(&self, obstacle: String) -> Result<(), Violation> {
        if self.world.now() >= self.until {
            return Err(Violation::new(self.invariant, obstacle));
        }
        self.world.note(format_args!("not yet: {obstacle}"));
        self.world.pass(RETRY_INTERVAL).await
    }
}
