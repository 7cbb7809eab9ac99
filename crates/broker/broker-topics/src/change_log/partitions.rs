//! Groups partition changes by kind and nodes, so that thousands of changes produce one log line.

use catalog::{Catalog, PartitionState, Topic};
use model::{NodeId, TopicName};
use sorted::SortedMap;

use super::LogLine;

const NAMED_MAX: usize = 5;

/// The partition changes to log for one catalog update: all changes to the partitions that have a replica on this node,
/// and the leader changes of all other partitions of user topics.
pub(super) struct PartitionChanges<'a> {
    catalog: &'a Catalog,
    me: NodeId,
    groups: SortedMap<Change, AffectedPartitions>,
}

/// A kind of partition change. Lines are logged in the order of the variants.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Change {
    Leaderless {
        from: NodeId,
    },
    /// The old leader was fenced or removed.
    Failover {
        from: NodeId,
        to: NodeId,
    },
    /// Leadership returned to the preferred leader.
    Reclaimed {
        from: NodeId,
        to: NodeId,
    },
    HandedOver {
        from: NodeId,
        to: NodeId,
    },
    Elected {
        to: NodeId,
    },
    LeftIsr(NodeId),
    JoinedIsr(NodeId),
}

#[derive(Debug, Default)]
struct AffectedPartitions {
    count: usize,
    /// The first few partitions, sorted by name with internal topics last.
    named: Vec<(bool, TopicName, usize)>,
}

impl<'a> PartitionChanges<'a> {
    pub(super) const fn new(catalog: &'a Catalog, me: NodeId) -> Self {
        Self {
            catalog,
            me,
            groups: SortedMap::new(),
        }
    }

    pub(super) fn add(&mut self, before: &Topic, after: &Topic) {
        let name = self.catalog.public_name(after);
        let pairs = before.partitions.iter().zip(&after.partitions);
        for (index, (old, new)) in pairs.enumerate() {
            let is_replica = old.is_held_by(self.me) || new.is_held_by(self.me);
            if old.epoch == new.epoch || !is_replica && name.is_internal() {
                continue;
            }
            let left = old.isr.iter().filter(|node| !new.isr.contains(node));
            let joined = new.isr.iter().filter(|node| !old.isr.contains(node));
            let of_isr = left
                .copied()
                .map(Change::LeftIsr)
                .chain(joined.copied().map(Change::JoinedIsr));
            let of_leader = self.change_of_leader(old, new).into_iter();
            for change in of_leader.chain(of_isr.filter(|_| is_replica)) {
                self.groups.entry(change).or_default().add(&name, index);
            }
        }
    }

    pub(super) fn lines(&self) -> Vec<LogLine> {
        let groups = self.groups.iter();
        groups.map(|(change, which)| change.line(which)).collect()
    }

    fn change_of_leader(&self, old: &PartitionState, new: &PartitionState) -> Option<Change> {
        let is_gone = |id| self.catalog.node(id).is_none_or(|node| node.fenced);
        Some(match (old.leader, new.leader) {
            (Some(from), None) => Change::Leaderless { from },
            (None, Some(to)) => Change::Elected { to },
            (Some(from), Some(to)) if from == to => return None,
            (Some(from), Some(to)) if is_gone(from) => Change::Failover { from, to },
            (Some(from), Some(to)) if old.preferred_leader() == Some(to) => {
                Change::Reclaimed { from, to }
            }
            (Some(from), Some(to)) => Change::HandedOver { from, to },
            (None, None) => return None,
        })
    }
}

impl Change {
    fn line(self, affected: &AffectedPartitions) -> LogLine {
        let count = count(affected.count);
        let names = affected.names();
        match self {
            Self::Leaderless { from } => {
                LogLine::Warning(format!("no node leads {count} after node {from}: {names}"))
            }
            Self::Failover { from, to } => LogLine::Info(format!(
                "failover: node {to} takes over {count} from node {from}, which is down or stopping: {names}"
            )),
            Self::Reclaimed { from, to } => LogLine::Info(format!(
                "node {to} reclaims {count} from node {from} as the preferred leader: {names}"
            )),
            Self::HandedOver { from, to } => LogLine::Info(format!(
                "node {from} hands over {count} to node {to}: {names}"
            )),
            Self::Elected { to } => LogLine::Info(format!(
                "node {to} leads {count} that had no leader: {names}"
            )),
            Self::LeftIsr(node) => LogLine::Info(format!(
                "node {node} is no longer in sync for {count}: {names}"
            )),
            Self::JoinedIsr(node) => {
                LogLine::Info(format!("node {node} is in sync for {count}: {names}"))
            }
        }
    }
}

impl AffectedPartitions {
    fn add(&mut self, topic: &TopicName, index: usize) {
        self.count += 1;
        let entry = (topic.is_internal(), topic.clone(), index);
        if let Err(at) = self.named.binary_search(&entry) {
            self.named.insert(at, entry);
            self.named.truncate(NAMED_MAX);
        }
    }

    fn names(&self) -> String {
        let named = self.named.iter();
        let named: Vec<_> = named
            .map(|(_, topic, at)| format!("{topic}/{at}"))
            .collect();
        match self.count - named.len() {
            0 => named.join(", "),
            more => format!("{} and {more} more", named.join(", ")),
        }
    }
}

pub(super) fn count(partitions: usize) -> String {
    match partitions {
        1 => "1 partition".to_owned(),
        _ => format!("{partitions} partitions"),
    }
}
