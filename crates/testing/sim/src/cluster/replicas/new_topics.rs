//! Topics that are created by their first message, on brokers with the default mode `gossip`.
//!
//! All nodes start to publish to the same new name at about the same time, through all faults. An operator creates some of
//! these names in either mode. After the faults every node must serve every acknowledged message once.

use std::sync::Arc;
use std::time::Duration;

use broker::{Acks, Broker, NewTopic, Outage, Publish, PublishError, ReadStart};
use model::{Instant, Mode, Record, TopicName};
use parking_lot::Mutex;
use simcluster::Machine;
use sorted::{SortedMap, SortedSet};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::super::commands::topic_name;
use super::check::{G8, G9};
use super::readers::poll_of;
use super::world::World;
use crate::Violation;
use crate::check::ensure;

const FAULT_PHASE: Duration = Duration::from_secs(24);
/// The time after which publishers move to the next name.
const NAME_PERIOD: Duration = Duration::from_secs(3);
const PUBLISH_TIMEOUT: Duration = Duration::from_secs(30);
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(60);

/// The numbers of the acknowledged messages of each topic.
type Acknowledged = SortedMap<TopicName, SortedSet<u64>>;

pub(super) async fn live(world: &World) -> Result<(), Violation> {
    let machines = world.machine_count();
    world.start_cluster(machines);
    world.pass(Duration::from_secs(3)).await?;
    let acknowledged = Arc::<Mutex<Acknowledged>>::default();
    let publishers = (0..machines).map(|machine| {
        let acknowledged = Arc::clone(&acknowledged);
        tokio::spawn(world.clone().publish_to_new_topics(machine, acknowledged))
    });
    let mut clients: Vec<_> = publishers.collect();
    clients.push(tokio::spawn(world.clone().create_rivals()));
    world.storm(FAULT_PHASE).await?;
    world.heal();
    world.pass(Duration::from_secs(1)).await?;
    clients.iter().for_each(JoinHandle::abort);
    let acknowledged = acknowledged.lock().clone();
    let until = world.now().after(CONVERGENCE_TIMEOUT);
    loop {
        world.pass(Duration::from_secs(2)).await?;
        match world.g9_missing(&acknowledged).await? {
            None => return Ok(()),
            Some(missing) => ensure(world.now() < until, G9, || missing)?,
        }
    }
}

impl World {
    fn current_name(&self) -> TopicName {
        let period = self.now().since(Instant::ZERO).as_secs() / NAME_PERIOD.as_secs();
        topic_name(&format!("t{period}"))
    }

    /// Publishes each message once through one node.
    async fn publish_to_new_topics(self, machine: Machine, acknowledged: Arc<Mutex<Acknowledged>>) {
        loop {
            let name = self.current_name();
            if let Some((life, broker)) = self.broker_on(machine) {
                let number = self.next_batch();
                let record = Record {
                    value: Some(number.to_be_bytes().to_vec().into()),
                    ..Record::default()
                };
                let may_forward = self.lock().machines[machine].disk_hangs_until > Instant::ZERO;
                let published = broker.publish(Publish::new(&name, vec![record]), Acks::Usual);
                let answer = timeout(PUBLISH_TIMEOUT, life.run_until_exit(published)).await;
                self.note(format_args!(
                    "publish {number} to {name} through {machine}: {answer:?}"
                ));
                match answer {
                    Ok(Some(Ok(_))) => {
                        self.lock().history.acknowledged += 1;
                        acknowledged.lock().entry(name).or_default().insert(number);
                    }
                    // After its disk has hung, a node forwards messages. If the link then fails, it cannot know the outcome.
                    Ok(Some(Err(PublishError::OutcomeUnknown(Outage::Call(..)))))
                        if may_forward => {}
                    Ok(Some(Err(error))) => {
                        let refusal =
                            || format!("node {machine} refuses a message for {name}: {error}");
                        self.record_violation(ensure(self.is_led(&name), G8, refusal));
                    }
                    // The node was killed or paused.
                    _ => {}
                }
            }
            self.think(200).await;
        }
    }

    fn is_led(&self, name: &TopicName) -> bool {
        let state = self.lock();
        let catalog = state.cluster.catalog();
        let topic = catalog.topic(name);
        topic.is_some_and(|topic| topic.mode == Mode::Leader)
    }

    /// Races the publishers by creating each name explicitly, which gives the topic a different id than theirs.
    async fn create_rivals(self) {
        let mut last = None;
        loop {
            let name = self.current_name();
            if last.replace(name.clone()).as_ref() != Some(&name)
                && let Some((_, life, broker)) = self.any_broker()
            {
                let (mode, partitions) = match self.below(4) {
                    0 => continue,
                    1 => (Mode::Gossip, None),
                    count => (Mode::Leader, Some(count as u32)),
                };
                let new = NewTopic {
                    mode,
                    partitions,
                    ..NewTopic::named(name)
                };
                let _ = timeout(NAME_PERIOD, life.run_until_exit(broker.create_topic(new))).await;
            }
            self.think(5).await;
        }
    }

    /// Returns a description of the first acknowledged message that a node does not serve yet.
    async fn g9_missing(&self, acknowledged: &Acknowledged) -> Result<Option<String>, Violation> {
        for machine in 0..self.machine_count() {
            let Some((_, broker)) = self.broker_on(machine) else {
                return Ok(Some(format!("node {machine} does not serve")));
            };
            for (name, numbers) in acknowledged {
                let read = read_once_each(&broker, name).await?;
                if let Some(number) = numbers.difference(&read).next() {
                    return Ok(Some(format!("node {machine} lacks {number} of {name}")));
                }
            }
        }
        Ok(None)
    }
}

/// Reads a topic from its beginning, until its end or the first error.
async fn read_once_each(broker: &Broker, name: &TopicName) -> Result<SortedSet<u64>, Violation> {
    let mut start = ReadStart::Earliest;
    let mut read = SortedSet::new();
    let mut topic = None;
    loop {
        let poll = poll_of(name, start, 1_000, Duration::from_millis(100));
        let polled = broker.poll(poll).await.ok();
        let Some(polled) = polled.filter(|polled| !polled.records.is_empty()) else {
            return Ok(read);
        };
        // The topic id changes when the node's provisional topic is merged into another of the same name. The reader
        // then starts over, so earlier messages are not duplicates.
        if topic.replace(polled.cursor.topic()) != Some(polled.cursor.topic()) {
            read.clear();
        }
        for delivered in &polled.records {
            let value = delivered.record.value.as_deref().unwrap_or_default();
            let number = u64::from_be_bytes(value.first_chunk().copied().unwrap_or_default());
            ensure(read.insert(number), G9, || {
                format!("{name} has message {number} twice")
            })?;
        }
        start = ReadStart::Cursor(polled.cursor);
    }
}
