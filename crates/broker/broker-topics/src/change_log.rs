//! Logs catalog changes. Every node logs the changes of topics and leaders. A change of an in-sync set is logged only
//! on the partition's replicas.

mod partitions;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use broker_api::environment::Cluster;
use broker_partitions::revision::RevisionWatcher;
use catalog::{Catalog, Topic};
use links::prelude::*;
use model::{Mode, NodeId, TopicId};
use parking_lot::Mutex;
use sorted::SortedSet;

use self::partitions::PartitionChanges;

/// Maximum number of log lines per catalog update, counted separately for topics and partitions.
const LINES_MAX: usize = 20;

#[derive(Debug)]
pub struct ChangeLog {
    cluster: Arc<dyn Cluster>,
    logged: Mutex<Arc<Catalog>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum LogLine {
    Info(String),
    Warning(String),
}

impl ChangeLog {
    /// Starts from the current catalog, so that a restart does not log old changes again.
    pub fn new(cluster: Arc<dyn Cluster>) -> Arc<Self> {
        let logged = Mutex::new(cluster.catalog());
        Arc::new(Self { cluster, logged })
    }

    pub async fn run(self: Arc<Self>, mut stopped: RevisionWatcher) {
        let mut changes = self.cluster.changes();
        loop {
            self.log_up_to(&Arc::clone(&changes.borrow_and_update()));
            let changed = stopped.unless_changed(changes.changed()).await;
            if !matches!(changed, Some(Ok(()))) {
                // Log the leadership transfers that the shutdown has just made.
                return self.log_up_to(&self.cluster.catalog());
            }
        }
    }

    fn log_up_to(&self, after: &Arc<Catalog>) {
        let before = std::mem::replace(&mut *self.logged.lock(), Arc::clone(after));
        for line in describe(&before, after, self.cluster.me()) {
            match line {
                LogLine::Info(text) => tracing::info!("{text}"),
                LogLine::Warning(text) => tracing::warn!("{text}"),
            }
        }
    }
}

fn describe(before: &Catalog, after: &Catalog, me: NodeId) -> Vec<LogLine> {
    let touched: SortedSet<TopicId> = match after.touched_since(before.revision()) {
        Some(touched) => touched.collect(),
        None => before
            .topics()
            .chain(after.topics())
            .map(|it| it.id)
            .collect(),
    };

    let mut deleted = Vec::new();
    let mut created = Vec::new();
    let mut partitions = PartitionChanges::new(after, me);
    for id in touched {
        match (before.topic_by_id(id), after.topic_by_id(id)) {
            (Some(old), Some(new)) => {
                partitions.add(old, new);
                if new.partitions.len() > old.partitions.len() {
                    let name = after.public_name(new);
                    let count = new.partitions.len();
                    created.push(LogLine::Info(format!(
                        "topic {name} has grown to {count} partitions"
                    )));
                }
            }
            (Some(old), None) if !old.name.is_internal() => {
                deleted.push(LogLine::Info(format!("topic {} was deleted", old.name)));
            }
            (None, Some(new)) if !new.name.is_internal() => {
                created.push(LogLine::Info(describe_new(after, new)));
            }
            _ => {}
        }
    }

    // Deletions first: a new topic may have taken the name of a deleted one.
    deleted.append(&mut created);
    let mut lines = capped(deleted, "topics were created, changed or deleted");
    lines.extend(capped(
        partitions.lines(),
        "changes of leaders and in-sync replicas",
    ));
    lines
}

/// Describes a new topic, or the successor of one whose mode or partitions were changed.
fn describe_new(catalog: &Catalog, topic: &Topic) -> String {
    let name = &topic.name;
    let layout = layout(topic);
    let predecessor = catalog.before(topic.id).pop();
    match predecessor.and_then(|id| catalog.topic_by_id(id)) {
        Some(old) => format!(
            "topic {name} was changed from {} to {layout}",
            self::layout(old)
        ),
        None => format!("topic {name} was created in {layout}"),
    }
}

fn layout(topic: &Topic) -> String {
    match topic.mode {
        Mode::Gossip => "gossip mode".to_owned(),
        Mode::Leader => format!(
            "leader mode with {}",
            partitions::count(topic.partitions.len())
        ),
    }
}

fn capped(mut lines: Vec<LogLine>, what: &str) -> Vec<LogLine> {
    if lines.len() > LINES_MAX {
        let more = lines.drain(LINES_MAX - 1..).count();
        lines.push(LogLine::Info(format!("{more} more {what}")));
    }
    lines
}
