//! Takes a consistent cut for a backup: the backup includes exactly the transactions that were committed at one moment,
//! across all logs.
//!
//! A *cut* lists the offset range and the open transactions of each log. The backup client pauses the commits of
//! transactions, reads the groups, and then requests the cut, which ends the pause. It then reads the logs past any
//! open transactions, and omits the batches that the cut excludes.

use archive::{CommitPause, LogCut, Response};
use broker_api::error::BackupError;
use broker_partitions::topic::led_locally;
use broker_transactions::Transactions;
use model::{NodeId, PartitionId};
use sorted::SortedMap;
use tasks::try_join_all;

use crate::Backups;
use crate::read::until_committed;

const LOGS_PER_CALL: usize = 10_000;

impl Backups {
    pub(crate) async fn pause_commits(&self) -> Result<Response, BackupError> {
        self.refresh().await?;
        let catalog = self.node.catalog();
        let Some(epochs) = Transactions::coordinator_epochs(&catalog) else {
            return Ok(Response::Done);
        };
        let id = u64::from_ne_bytes(self.node.random_bytes());
        let is_paused = self.transactions.pause_commits(&catalog, id).await;
        Ok(Response::Paused(
            is_paused.then_some(CommitPause { id, epochs }),
        ))
    }

    pub(crate) async fn cut(&self, pause: CommitPause) -> Result<Response, BackupError> {
        let cuts = self.cut_all().await;
        let has_lasted = self
            .transactions
            .resume_commits(&self.node.catalog(), pause.id)
            .await;
        let cuts = cuts?;
        // Discard the cut if a transaction coordinator has changed meanwhile. The new one knows nothing of the pause,
        // and may have committed transactions.
        self.topics.refresh().await?;
        let has_moved =
            Transactions::coordinator_epochs(&self.node.catalog()) != Some(pause.epochs);
        Ok(Response::Cut((has_lasted && !has_moved).then_some(cuts)))
    }

    /// Asks the leaders of these logs for their cuts.
    async fn cuts_of(&self, logs: Vec<PartitionId>) -> Result<Vec<LogCut>, BackupError> {
        let mut by_leader = SortedMap::<NodeId, Vec<_>>::new();
        for log in logs {
            by_leader.entry(self.leader_of(log)?).or_default().push(log);
        }
        let mut calls = Vec::new();
        for (node, logs) in &by_leader {
            for some in logs.chunks(LOGS_PER_CALL) {
                calls.push(self.cuts_at(*node, some.to_vec()));
            }
        }
        Ok(try_join_all(calls).await?.into_iter().flatten().collect())
    }

    /// Returns the cuts of the logs that this node leads. First waits for records that are not replicated yet to be
    /// committed, because they may already have been acknowledged under `acks=leader`.
    pub(crate) async fn led_cuts(&self, logs: &[PartitionId]) -> Result<Vec<LogCut>, BackupError> {
        let mut replicas = Vec::with_capacity(logs.len());
        for log in logs {
            let topic = self.open_topic(log.topic)?;
            let replica = led_locally(&topic, log.index)?;
            replicas.push((replica.synced_end(), replica));
        }
        let mut cuts = Vec::with_capacity(logs.len());
        for (synced, replica) in replicas {
            until_committed(&replica, synced).await?;
            let start = replica.start();
            let (end, open) = replica.undecided_transactions();
            cuts.push(LogCut {
                log: replica.id,
                start,
                end,
                open,
            });
        }
        Ok(cuts)
    }

    async fn cut_all(&self) -> Result<Vec<LogCut>, BackupError> {
        self.topics.refresh().await?;
        let catalog = self.node.catalog();
        let mut topics = self.topics.all();
        topics.retain(|it| catalog.restoring(it.id).is_none());
        let mut logs = Vec::from_iter(topics.iter().flat_map(|it| self.topics.chain(it).log_ids()));
        // Skip origin logs, which have no transactions and no partitions in the catalog.
        logs.retain(|it| catalog.partition(*it).is_some());
        self.cuts_of(logs).await
    }
}
