//! An operator replaces disks in turn, while each new disk is behind a slow link. Checks G10 and G11.

use std::time::Duration;

use broker::{Gap, ReadStart, SyncObstacle};
use model::PartitionId;
use simcluster::{Machine, machine_of};
use sorted::{SortedMap, SortedSet};
use tokio::task::JoinHandle;

use super::super::check::{G10, G11, HARNESS};
use super::super::contents::{BatchNumber, StoredBatch};
use super::super::publishers::{Topic, batch_of};
use super::super::readers::poll_of;
use super::super::world::{State, World};
use super::SETTLE_TIME;
use crate::check::{Violation, ensure};

const SLOW_BYTES_PER_SECOND: usize = 125_000;
/// A link speed so low that a node with a new disk copies only part of the topic within [`HASTY_WAIT`].
const CRAWLING_BYTES_PER_SECOND: usize = 2_000;
/// The pause between two hasty replacements. It is long enough for the node to learn which batches it lacks.
const HASTY_WAIT: Duration = Duration::from_secs(10);
const IN_SYNC_WITHIN: Duration = Duration::from_secs(60);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// The last batch of each origin log.
type LastBatches = SortedMap<PartitionId, StoredBatch>;

impl World {
    /// Replaces the disk of each assigned replica, and waits until that node is in sync before replacing the next.
    ///
    /// Half of the seeds keep publishing meanwhile. The nodes must have converged before the call.
    pub(super) async fn replace_disks_in_turn(&self, topic: &Topic) -> Result<(), Violation> {
        let converged = self.lock().witness.origins.last_batches();
        let is_busy = self.chance(50);
        let spawn = |machine| is_busy.then(|| self.publishers_at(topic, machine));
        let mut publishers = Vec::from_iter((0..self.machine_count()).map(spawn));

        for machine in self.assigned_replicas(topic)? {
            // As in a clean shutdown, stop publishing and wait until the node's newest batches have reached another
            // node.
            publishers[machine]
                .iter()
                .flatten()
                .for_each(JoinHandle::abort);
            self.pass(RETRY_INTERVAL).await?;
            self.wait_until("a node does not hand off its batches", |state| {
                state.has_handed_off(machine, &converged)
            })
            .await?;

            self.restart_on_empty_disk(machine, Some(SLOW_BYTES_PER_SECOND))
                .await?;
            let before_start = self.lock().witness.origins.last_batches();
            self.lock().g10_nothing_is_lost(&converged)?;
            publishers[machine] = spawn(machine);
            self.until_in_sync(machine).await?;
            self.lock().g10_has_all(machine, &before_start)?;
            self.heal();
        }

        publishers
            .iter()
            .flatten()
            .flatten()
            .for_each(JoinHandle::abort);
        self.pass(SETTLE_TIME).await
    }

    /// Replaces every disk without waiting until the previous node is in sync. That loses batches, and readers must get
    /// a gap for each of them.
    pub(super) async fn replace_disks_in_haste(&self, topic: &Topic) -> Result<(), Violation> {
        self.lock().witness.origins.allow_holes();
        let machines = self.machine_count();
        for machine in 0..machines {
            self.restart_on_empty_disk(machine, Some(CRAWLING_BYTES_PER_SECOND))
                .await?;
            self.pass(HASTY_WAIT).await?;
        }

        self.heal();
        // Check every node twice. A later node may record its lost batches only after an earlier node was found in
        // sync, and the earlier node must then copy that record.
        for machine in (0..machines).chain(0..machines) {
            self.until_in_sync(machine).await?;
        }
        for machine in self.assigned_replicas(topic)? {
            self.g11_losses_are_gaps(topic, machine).await?;
        }
        Ok(())
    }

    /// Restarts a node on an empty disk. If `link` is set, limits the node's bandwidth to that many bytes per second.
    pub(super) async fn restart_on_empty_disk(
        &self,
        machine: Machine,
        link: Option<usize>,
    ) -> Result<(), Violation> {
        let replaced = self.lock().report.replaced;
        self.lock().kill(machine, None);
        // The disk can be replaced only after the controller has fenced the node.
        self.wait_until("a disk cannot be replaced", |state| {
            state.replace_disk(machine);
            state.report.replaced > replaced
        })
        .await?;

        if let Some(bytes_per_second) = link {
            self.lock().cluster.throttle(machine, bytes_per_second);
        }
        self.start(machine);
        self.wait_until("a node does not start again", |state| state.serves(machine))
            .await
    }

    fn assigned_replicas(&self, topic: &Topic) -> Result<Vec<Machine>, Violation> {
        let listed = self.broker_on(0).map(|(_, it)| it.subscribers());
        let listed = listed
            .into_iter()
            .flatten()
            .find(|it| it.topic == topic.name);
        let listed =
            listed.ok_or_else(|| Violation::new(HARNESS, "node 0 does not list the topic"))?;
        Ok(listed.homes.iter().copied().map(machine_of).collect())
    }

    async fn until_in_sync(&self, machine: Machine) -> Result<(), Violation> {
        let until = self.now().after(IN_SYNC_WITHIN);
        loop {
            let checked = match self.broker_on(machine) {
                Some((_, broker)) => broker.check_in_sync().await,
                None => Err(SyncObstacle::Undecided),
            };
            self.note(format_args!("is node {machine} in sync: {checked:?}"));
            let Err(obstacle) = checked else {
                return Ok(());
            };
            ensure(self.now() < until, G10, || {
                format!("node {machine} does not get in sync: {obstacle}")
            })?;
            self.pass(RETRY_INTERVAL).await?;
        }
    }

    /// Checks that a reader gets a gap for exactly those batches that it does not get.
    async fn g11_losses_are_gaps(&self, topic: &Topic, machine: Machine) -> Result<(), Violation> {
        let (delivered, gaps) = self.read_with_gaps(topic, machine).await?;
        let written = self.lock().witness.origins.batches();
        let covers = |gap: &Gap, log: PartitionId, batch: &StoredBatch| {
            gap.partition == log.index && gap.from <= batch.base && batch.end <= gap.to
        };

        for (log, batch) in &written {
            let is_reported = gaps.iter().any(|gap| covers(gap, *log, batch));
            ensure(
                is_reported || delivered.contains(&batch.number),
                G11,
                || format!("node {machine} lacks {batch:?} of {log}, and its gaps are {gaps:?}"),
            )?;
        }
        for gap in &gaps {
            let is_due = written.iter().any(|(log, it)| covers(gap, *log, it));
            ensure(is_due, G11, || {
                format!("{gap:?} on node {machine} had no batch")
            })?;
        }
        self.lock().report.gaps += gaps.len() as u64;
        Ok(())
    }

    async fn read_with_gaps(
        &self,
        topic: &Topic,
        machine: Machine,
    ) -> Result<(SortedSet<BatchNumber>, Vec<Gap>), Violation> {
        let serving = self.broker_on(machine);
        let (_, broker) = serving.ok_or_else(|| Violation::new(HARNESS, "a node has exited"))?;
        let mut delivered = SortedSet::new();
        let mut gaps = Vec::new();
        let mut start = ReadStart::Earliest;
        loop {
            let poll = poll_of(&topic.name, start, 1_000, Duration::ZERO);
            let polled = broker.poll(poll).await;
            let polled = polled.map_err(|error| Violation::new(G11, error))?;
            if polled.records.is_empty() && polled.gaps.is_empty() {
                return Ok((delivered, gaps));
            }
            let batches = polled
                .records
                .iter()
                .filter_map(|it| batch_of(&it.record, it.offset));
            delivered.extend(batches.map(|(number, _)| number));
            gaps.extend(polled.gaps);
            start = ReadStart::Cursor(polled.cursor);
        }
    }
}

impl State {
    /// Returns true if every batch written since the nodes converged is on a disk other than that of `machine`.
    fn has_handed_off(&self, machine: Machine, converged: &LastBatches) -> bool {
        let last = self.witness.origins.last_batches();
        let mut newer = last
            .iter()
            .filter(|(log, it)| converged.get(log) != Some(it));
        newer.all(|(log, batch)| {
            let mut others = (0..self.machines.len()).filter(|it| *it != machine);
            others.any(|other| self.has_batch(other, *log, batch))
        })
    }

    fn g10_nothing_is_lost(&self, batches: &LastBatches) -> Result<(), Violation> {
        batches.iter().try_for_each(|(log, batch)| {
            let is_kept = (0..self.machines.len()).any(|it| self.has_batch(it, *log, batch));
            ensure(is_kept, G10, || {
                format!("{batch:?} of {log} is on no disk any more")
            })
        })
    }

    fn g10_has_all(&self, machine: Machine, batches: &LastBatches) -> Result<(), Violation> {
        batches.iter().try_for_each(|(log, batch)| {
            ensure(self.has_batch(machine, *log, batch), G10, || {
                format!("node {machine} is in sync, and lacks {batch:?} of {log}")
            })
        })
    }

    /// Returns true if a machine's disk has the batch. By invariant G4, it then also has all earlier batches of that
    /// log.
    fn has_batch(&self, machine: Machine, log: PartitionId, batch: &StoredBatch) -> bool {
        let contents = self.machines[machine].contents.lock();
        let replica = contents.replicas.get(&log);
        replica.is_some_and(|it| it.batches.contains_key(&batch.base))
    }
}
