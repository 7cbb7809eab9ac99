//! Generates random catalog commands, including stale ones and duplicates.

use std::collections::VecDeque;
use std::time::Duration;

use catalog::{Catalog, Command, NodeState, TopicChanges, TopicSettings};
use model::{Incarnation, Mode, NodeId, PartitionId, PartitionIndex, Rng, Timestamp, TopicId};

const REPLAY_BUFFER: usize = 12;
/// Topic count at which deletions start to outnumber creations.
const TOPICS: usize = 12;

#[derive(Debug)]
pub(super) struct CommandGenerator {
    rng: Rng,
    made: u64,
    earlier: VecDeque<Command>,
}

impl CommandGenerator {
    pub(super) const fn new(seed: u64) -> Self {
        Self {
            rng: Rng::new(seed),
            made: 0,
            earlier: VecDeque::new(),
        }
    }

    /// Returns a random command from a client whose possibly stale catalog is `seen`.
    pub(super) fn command(&mut self, seen: &Catalog) -> Command {
        if self.rng.chance(15)
            && let Some(command) = self.again()
        {
            return command;
        }
        let command = self.draw(seen);
        if self.earlier.len() == REPLAY_BUFFER {
            self.earlier.pop_front();
        }
        self.earlier.push_back(command.clone());
        command
    }

    /// Returns a `CreateTopic` with a unique name. It succeeds unless no node can host a partition.
    pub(super) fn topic(&mut self) -> Command {
        self.made += 1;
        let number = u128::from(self.made) << 64 | u128::from(self.rng.next());
        Command::CreateTopic {
            id: TopicId::from_bytes(number.to_be_bytes()),
            name: topic_name(&format!("t{}", self.made)),
            partitions: 1 + self.rng.below(4) as u32,
            replication_factor: 1,
            mode: Mode::Leader,
            settings: TopicSettings::default(),
            created: Timestamp::default(),
            preferred_leader: None,
        }
    }

    fn again(&mut self) -> Option<Command> {
        let place = self.rng.below(self.earlier.len() as u64) as usize;
        self.earlier.get(place).cloned()
    }

    fn draw(&mut self, seen: &Catalog) -> Command {
        let topics = seen.topics().count();
        match self.rng.below(10) {
            0..4 if topics < TOPICS => self.topic(),
            0..5 => self.deletion(seen).unwrap_or_else(|| self.topic()),
            5 => self.change(seen).unwrap_or_else(|| self.topic()),
            6 | 7 => self.alteration(seen).unwrap_or_else(|| self.topic()),
            8 => self.stale_fence(seen).unwrap_or_else(|| self.topic()),
            _ => Command::TakeProducerIds {
                count: 1 + self.rng.below(9) as u32,
            },
        }
    }

    fn some_topic(&mut self, seen: &Catalog) -> Option<TopicId> {
        let topics: Vec<TopicId> = seen.topics().map(|topic| topic.id).collect();
        self.rng.pick(&topics).copied()
    }

    fn deletion(&mut self, seen: &Catalog) -> Option<Command> {
        Some(Command::DeleteTopic {
            id: self.some_topic(seen)?,
        })
    }

    fn change(&mut self, seen: &Catalog) -> Option<Command> {
        self.made += 1;
        let retention = Some(Some(Duration::from_secs(self.made)));
        Some(Command::ConfigureTopic {
            id: self.some_topic(seen)?,
            changes: TopicChanges {
                retention,
                ..TopicChanges::default()
            },
        })
    }

    /// Returns a command that sets or clears a partition's leader, sometimes with a stale epoch.
    fn alteration(&mut self, seen: &Catalog) -> Option<Command> {
        let partition = PartitionId {
            topic: self.some_topic(seen)?,
            index: PartitionIndex(0),
        };
        let state = seen.partition(partition)?;
        let leader = state
            .leader
            .map_or_else(|| state.preferred_leader(), |_| None);
        Some(Command::AlterPartition {
            partition,
            expected_epoch: state.epoch.saturating_sub(u64::from(self.rng.chance(40))),
            leader,
            isr: state.isr.clone(),
        })
    }

    /// Returns a delayed `Fence` command for a node's previous incarnation.
    fn stale_fence(&mut self, seen: &Catalog) -> Option<Command> {
        let nodes: Vec<(NodeId, Incarnation)> = seen
            .nodes()
            .map(|node| (node.id, node.incarnation))
            .collect();
        let (id, incarnation) = *self.rng.pick(&nodes)?;
        Some(Command::Fence {
            id,
            incarnation: Incarnation(incarnation.0.checked_sub(1)?),
            fenced: self.rng.chance(50),
        })
    }
}

/// Returns the operator's command that declares the disk of a node's current incarnation lost.
pub(super) fn forget_disk(catalog: &Catalog, id: NodeId, lose_partitions: bool) -> Command {
    let incarnation = catalog.node(id).map(|node| node.incarnation);
    Command::ForgetDisk {
        id,
        incarnation: incarnation.unwrap_or_default(),
        lose_partitions,
    }
}

/// Draws the state for an operator's command that drains or reactivates a node.
pub(super) fn node_state(rng: &mut Rng) -> NodeState {
    if rng.chance(50) {
        NodeState::Draining
    } else {
        NodeState::Active
    }
}

pub(super) fn topic_name(name: &str) -> model::TopicName {
    #[expect(clippy::expect_used, reason = "the simulator uses only valid names")]
    name.parse().expect("a topic name")
}
