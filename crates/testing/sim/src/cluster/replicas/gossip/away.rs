//! Checks E1: an edge node serves the records on its disk while its uplink is cut.

use std::time::Duration;

use broker::ReadStart;
use model::{Offset, PartitionId};
use simcluster::Machine;

use super::super::check::E1;
use super::super::publishers::Topic;
use super::super::readers::poll_of;
use super::super::world::World;
use super::reader::ReaderChecker;
use crate::check::{Violation, ensure};

impl World {
    pub(super) async fn read_while_away(self, topic: Topic) {
        loop {
            self.think(2_000).await;
            let away = self.lock().cluster.links.away;
            if let Some(edge) = away {
                self.record_violation(self.read_stored(&topic, edge).await);
            }
        }
    }

    /// Checks that the edge node serves every record on its disk. Skips the check if the node exits, is paused or
    /// regains its uplink during the read.
    async fn read_stored(&self, topic: &Topic, edge: Machine) -> Result<(), Violation> {
        let Some((life, broker)) = self.broker_on(edge) else {
            return Ok(());
        };
        let stored = self.stored_ends(topic, edge);
        let mut check = ReaderChecker::during_faults(self.lock().witness.origins.clone());
        let mut start = ReadStart::Earliest;
        // The newest batches become readable a moment after their sync.
        self.think(50).await;
        loop {
            let poll = poll_of(&topic.name, start, 1_000, Duration::ZERO);
            let polled = match life.request(broker.poll(poll)).await {
                _ if !life.runs() || self.lock().cluster.links.away.is_none() => return Ok(()),
                Some(Ok(polled)) => polled,
                failure => return Err(Violation::new(E1, format!("a poll got {failure:?}"))),
            };
            check.receive(topic, &polled)?;
            self.lock().report.served_away += polled.records.len() as u64;
            if polled.records.is_empty() {
                break;
            }
            start = ReadStart::Cursor(polled.cursor);
        }
        stored.into_iter().try_for_each(|(log, end)| {
            let unread = check.next_unread(log, None).filter(|(at, _)| *at < end);
            ensure(unread.is_none(), E1, || {
                format!("the edge node has {log} up to {end}, and did not serve {unread:?}")
            })
        })
    }

    fn stored_ends(&self, topic: &Topic, machine: Machine) -> Vec<(PartitionId, Offset)> {
        let state = self.lock();
        let contents = state.machines[machine].contents.lock();
        let logs = contents.replicas.iter().filter(|it| it.0.topic == topic.id);
        logs.map(|(log, replica)| (*log, replica.end)).collect()
    }
}
