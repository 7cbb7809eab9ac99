//! The steps of a history, and their text.

use std::fmt;
use std::str::FromStr;

use model::Mode;
use simcluster::Machine;

use super::HUBS;

/// The mode in which a topic is created, and what happens to it afterwards.
///
/// Its text is like `gossip; publish 0; switch 1; restore`. The number of a step names a hub.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct History {
    pub(super) mode: Mode,
    pub(super) steps: Vec<Step>,
}

/// One step of a history. Its `Machine` is the hub that gets the request, or the fault. If that hub is absent, a
/// request goes to the next one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    /// Publishes two records and a retained MQTT message. Each node that is cut off gets a record too.
    Publish(Machine),
    /// Makes the history's cursor, group, queue and MQTT session read to the end of the topic.
    Read(Machine),
    /// Makes the history's cursor, group, queue and MQTT session read at most one message each.
    ReadSome(Machine),
    /// Changes the topic from leader mode to gossip mode, or back.
    Switch(Machine),
    /// Changes the number of partitions through a successor. Does nothing in gossip mode.
    Repartition(Machine),
    /// Adds a partition in place. Does nothing in gossip mode.
    AddPartition(Machine),
    Empty(Machine),
    /// Deletes the topic, and creates it in the other mode.
    Recreate(Machine),
    /// Brings all nodes back, backs the cluster up, and restores the backup into a new cluster.
    Restore,
    /// Kills a hub, after bringing any other one back.
    Stop(Machine),
    /// Cuts a hub off, after bringing any other one back.
    Isolate(Machine),
    /// Cuts the edge node's uplink. If the edge node has not joined the cluster yet, it joins first.
    EdgeAway,
    /// Brings all nodes back.
    Heal,
    /// Brings all nodes back, and compares their answers with the oracle.
    Check,
}

impl Step {
    pub(super) const fn all(hub: Machine) -> [Self; 14] {
        [
            Self::Publish(hub),
            Self::Read(hub),
            Self::ReadSome(hub),
            Self::Switch(hub),
            Self::Repartition(hub),
            Self::AddPartition(hub),
            Self::Empty(hub),
            Self::Recreate(hub),
            Self::Restore,
            Self::Stop(hub),
            Self::Isolate(hub),
            Self::EdgeAway,
            Self::Heal,
            Self::Check,
        ]
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Publish(hub) => write!(f, "publish {hub}"),
            Self::Read(hub) => write!(f, "read {hub}"),
            Self::ReadSome(hub) => write!(f, "read_some {hub}"),
            Self::Switch(hub) => write!(f, "switch {hub}"),
            Self::Repartition(hub) => write!(f, "repartition {hub}"),
            Self::AddPartition(hub) => write!(f, "add_partition {hub}"),
            Self::Empty(hub) => write!(f, "empty {hub}"),
            Self::Recreate(hub) => write!(f, "recreate {hub}"),
            Self::Restore => f.write_str("restore"),
            Self::Stop(hub) => write!(f, "stop {hub}"),
            Self::Isolate(hub) => write!(f, "isolate {hub}"),
            Self::EdgeAway => f.write_str("edge_away"),
            Self::Heal => f.write_str("heal"),
            Self::Check => f.write_str("check"),
        }
    }
}

impl fmt::Display for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.mode.as_str())?;
        self.steps.iter().try_for_each(|it| write!(f, "; {it}"))
    }
}

impl FromStr for History {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut words = text.split(';').map(str::trim);
        let mode = match words.next() {
            Some("leader") => Mode::Leader,
            Some("gossip") => Mode::Gossip,
            _ => return Err("a history begins with 'leader' or 'gossip'".to_owned()),
        };

        let steps = words.map(|word| {
            let mut all = (0..HUBS).flat_map(Step::all);
            let step = all.find(|it| it.to_string() == word);
            step.ok_or_else(|| unknown_step(word))
        });
        Ok(Self {
            mode,
            steps: steps.collect::<Result<_, _>>()?,
        })
    }
}

fn unknown_step(word: &str) -> String {
    let steps = Step::all(0).map(|it| it.to_string().replace('0', "HUB"));
    let steps = steps.join(", ");
    format!("there is no step '{word}'; the steps are {steps}, where HUB is below {HUBS}")
}
