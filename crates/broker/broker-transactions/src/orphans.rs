//! Aborts orphaned transactions, which no coordinator knows. They would block readers indefinitely.
//!
//! A log has an orphaned transaction only if the coordinator has lost data. A group also has one if a transaction's
//! offset commit arrived after that transaction's marker. Participants never abort a transaction because of a timeout
//! of their own; they ask the coordinator about each transaction that stays open.

use std::sync::Arc;
use std::time::Duration;

use broker_groups::message::staged::TransactionRequest;
use broker_partitions::replica::Replica;
use broker_partitions::transaction_table::OpenTransaction;
use groups::GroupName;
use model::PartitionIndex;
use sorted::{SortedMap, SortedSet};
use tasks::join_all;
use tokio::time::{sleep, timeout};
use transactions::{Participant, ParticipantTarget, Reply, Request, coordinator_of};
use wire::transaction::Outcome;

use crate::{TRANSACTIONS, Transactions};

const INTERVAL: Duration = Duration::from_secs(5);
const PARTICIPANTS_PER_REQUEST_MAX: usize = 10_000;

/// An open transaction, as its participant sees it.
enum OrphanCandidate {
    Log(Arc<Replica>, OpenTransaction),
    Group(GroupName, groups::Transaction),
}

impl Transactions {
    pub async fn abort_orphans(self: Arc<Self>) {
        let mut seen = SortedSet::new();
        loop {
            self.replay_damaged().await;
            self.resolve(&mut seen).await;
            sleep(INTERVAL).await;
        }
    }

    /// Asks the coordinators about the transactions that are open now and were already open in the previous round.
    async fn resolve(&self, seen: &mut SortedSet<(Participant, u64)>) {
        if !TRANSACTIONS.exists_in(&self.node.catalog()) {
            return;
        }

        let before = std::mem::take(seen);
        let mut suspects = SortedMap::<_, Vec<_>>::new();
        let logs = self
            .topics
            .transactional_replicas()
            .into_iter()
            .filter(|it| it.serves())
            .flat_map(|log| {
                let open = log.open_transactions().into_iter();
                open.map(move |it| OrphanCandidate::Log(Arc::clone(&log), it))
            });
        let staged = self.groups.staged_transactions().into_iter();
        for suspect in logs.chain(staged.map(|(group, it)| OrphanCandidate::Group(group, it))) {
            let key = suspect.key();
            if before.contains(&key) {
                suspects
                    .entry(coordinator_of(key.0.producer))
                    .or_default()
                    .push(suspect);
            }
            seen.insert(key);
        }

        let mut questions = Vec::new();
        for (index, suspects) in &suspects {
            let chunks = suspects.chunks(PARTICIPANTS_PER_REQUEST_MAX);
            questions.extend(chunks.map(|it| self.resolve_at(*index, it)));
        }
        join_all(questions).await;
    }

    async fn resolve_at(&self, coordinator: PartitionIndex, suspects: &[OrphanCandidate]) {
        let request = Request::Resolve(suspects.iter().map(|it| it.key().0).collect());
        let Ok(Reply::Orphans(orphans)) = self.call_at(coordinator, &request).await else {
            return;
        };
        let orphans = SortedSet::from_iter(orphans);

        for suspect in suspects.iter().filter(|it| orphans.contains(&it.key().0)) {
            match suspect {
                OrphanCandidate::Log(log, open) => {
                    // This node may be a deposed leader that has merely missed the real marker. Aborting is still safe,
                    // because a deposed leader cannot commit the abort marker.
                    if let Ok(Some(marked)) = log.abort_orphan(&*self.node.store, *open)
                        && let Ok(Ok(Ok(_))) = timeout(INTERVAL, marked).await
                    {
                        self.node.counts.transactions.orphaned.add(1);
                        tracing::warn!(partition = %log.id, first = %open.first, "aborted a transaction that its coordinator has lost");
                    }
                }
                OrphanCandidate::Group(group, transaction) => {
                    let request =
                        TransactionRequest::End(*transaction, group.clone(), Outcome::Abort);
                    // After a failure, the next round finds the offsets again.
                    let _ended = self.groups.call_for_transaction(request).await;
                }
            }
        }
    }

    /// Repairs the damage that was found at startup in a log with transactions, and replays the log again.
    async fn replay_damaged(&self) {
        for log in self.topics.transactional_replicas() {
            let Some(at) = log.damaged_transactions() else {
                continue;
            };
            // Treat the damage as permanent only if the log has no other replicas. Otherwise the repair may have failed
            // because of a temporary problem on those replicas, and may succeed later.
            let is_beyond_repair =
                !self.replication.repair(log.id, at).await && !log.is_replicated();
            let id = log.id;
            if let Ok(snapshot) = self.node.metadata.run(move |db| db.transactions(id)).await {
                let replayed = self.node.try_on_disk(move |store| {
                    log.replay_transactions(store, snapshot, is_beyond_repair)
                });
                if let Err(why) = replayed.await {
                    tracing::warn!(partition = %id, why, "could not replay the transactions of a damaged log; retrying");
                }
            }
        }
    }
}

impl OrphanCandidate {
    /// Returns the participant, and a number that distinguishes this transaction from the participant's others.
    fn key(&self) -> (Participant, u64) {
        let (target, producer, number) = match self {
            Self::Log(log, open) => (
                ParticipantTarget::Log(log.id),
                open.producer,
                open.first.get(),
            ),
            Self::Group(group, it) => (
                ParticipantTarget::Group(group.as_str().into()),
                it.producer,
                it.serial.0,
            ),
        };
        (Participant { target, producer }, number)
    }
}
