//! Keeps the offsets that transactions have staged, and commits or drops them when a transaction ends.
//!
//! Membership is checked when offsets are staged, not when the transaction ends, because by then the transaction's
//! records are already committed, and its offsets can no longer be refused. A non-transactional commit between staging
//! and the end replaces the staged offset.

use alloc::vec::Vec;

use model::PartitionId;
use model::limits::{COMMIT_METADATA_BYTES_MAX, GROUP_COMMITS_MAX};
use sorted::{SortedMap, SortedSet};
use wire::transaction::Outcome;

use super::{Context, Group};
use crate::commits::Commits;
use crate::insert::InsertAll;
use crate::{
    CallId, Commit, CommitRequest, EndTransactionRequest, Error, GroupReply, MemberFence,
    StateRecord, Transaction,
};

/// The fixed memory cost of a transaction's entry, excluding its offsets.
const TRANSACTION_BYTES: usize = 1024;

#[derive(Debug, Default)]
pub(crate) struct StagedOffsets(pub(super) SortedMap<Transaction, Commits>);

impl StagedOffsets {
    pub(crate) fn transactions(&self) -> impl Iterator<Item = Transaction> {
        self.0.keys().copied()
    }

    pub(crate) fn of(&self, transaction: Transaction) -> Vec<(PartitionId, Commit)> {
        let offsets = self.0.get(&transaction).into_iter().flat_map(Commits::iter);
        offsets.map(|(id, commit)| (id, commit.clone())).collect()
    }

    pub(crate) fn partitions(&self) -> SortedSet<PartitionId> {
        self.0.values().flat_map(Commits::partitions).insert_all()
    }

    pub(super) fn bytes(&self) -> usize {
        self.0
            .values()
            .map(|it| TRANSACTION_BYTES + it.bytes())
            .sum()
    }

    /// Handles the completion of a write, by calling `change` on the transaction's staged offsets.
    pub(super) fn end_write(
        &mut self,
        transaction: Transaction,
        change: impl FnOnce(&mut Commits),
    ) {
        let offsets = self.0.entry(transaction).or_default();
        change(offsets);
        if offsets.is_vacant() {
            self.0.remove(&transaction);
        }
    }
}

impl Group {
    pub(crate) fn stage(
        &mut self,
        cx: &mut Context<'_>,
        token: CallId,
        transaction: Transaction,
        request: CommitRequest,
    ) {
        let fence = request.fence.as_ref();
        // Staging does not renew the session. The request comes from a producer, whose consumer may still be connected
        // to a deposed coordinator. Keeping that member alive would hold up every rebalance.
        if let Some(Err(error)) = fence.map(|it| self.check_commit_fence(it)) {
            return cx.out.refuse(token, error);
        }
        let mut results = Vec::new();
        let mut records = Vec::new();
        for (partition, commit) in request.offsets {
            let result = self.check_staged(cx, transaction, fence, partition, &commit);
            if result.is_ok() {
                records.push(self.propose_staged(transaction, partition, Some(commit)));
            }
            results.push((partition, result));
        }
        self.write_commits(cx, token, records, GroupReply::Committed(results));
    }

    /// Commits or drops a transaction's staged offsets. Also drops offsets that were staged late, for transactions of
    /// the same producer that had already ended.
    pub(crate) fn end_transaction(
        &mut self,
        cx: &mut Context<'_>,
        token: CallId,
        end: EndTransactionRequest,
    ) {
        // A write to the staged offsets is in flight, such as a non-transactional commit that replaces one of them. So
        // it is not yet known which offsets to commit. Refuse the transaction marker; its sender retries it.
        if self
            .staged
            .0
            .get(&end.transaction)
            .is_some_and(Commits::has_writes_in_flight)
        {
            return cx.out.refuse(token, Error::RebalanceInProgress);
        }

        let mut changes = Vec::new();
        if end.outcome == Outcome::Commit {
            let staged = self.staged.of(end.transaction).into_iter();
            changes.extend(staged.map(|(id, commit)| (id, Some(commit))));
            changes.extend(end.implied);
        }

        let mut records = Vec::new();
        for (partition, value) in changes {
            self.commits.propose(partition);
            let group = self.name.clone();
            records.push(StateRecord::Commit {
                group,
                partition,
                value,
            });
        }

        // Write the tombstones after the commits. If the write is only partly persisted, the offsets are still staged,
        // and a retried marker commits them.
        records.extend(self.unstage(|transaction, _| transaction.is_ended_by(end.transaction)));
        self.write_commits(cx, token, records, GroupReply::Committed(Vec::new()));
    }

    /// Returns the tombstones of the staged offsets that `is_dropped` selects.
    pub(super) fn unstage(
        &mut self,
        is_dropped: impl Fn(Transaction, PartitionId) -> bool,
    ) -> Vec<StateRecord> {
        let mut dropped = Vec::new();
        for (transaction, offsets) in &self.staged.0 {
            let partitions = offsets.partitions().into_iter();
            dropped.extend(
                partitions
                    .map(|id| (*transaction, id))
                    .filter(|(it, id)| is_dropped(*it, *id)),
            );
        }
        let dropped = dropped.into_iter();
        dropped
            .map(|(transaction, id)| self.propose_staged(transaction, id, None))
            .collect()
    }

    /// Appends a tombstone to `records` for each staged offset that a commit in `records` replaces.
    pub(super) fn replace_staged(&mut self, records: &mut Vec<StateRecord>) {
        if !self.staged.0.is_empty() {
            let committed = records.iter().filter_map(|record| match record {
                StateRecord::Commit { partition, .. } => Some(*partition),
                _ => None,
            });
            let committed: SortedSet<_> = committed.insert_all();
            records.extend(self.unstage(|_, partition| committed.contains(&partition)));
        }
    }

    pub(super) fn staged_records(&self) -> impl Iterator<Item = StateRecord> {
        self.staged.0.iter().flat_map(|(transaction, offsets)| {
            offsets
                .iter()
                .map(|(partition, commit)| StateRecord::Staged {
                    group: self.name.clone(),
                    transaction: *transaction,
                    partition,
                    value: Some(commit.clone()),
                })
        })
    }

    fn propose_staged(
        &mut self,
        transaction: Transaction,
        partition: PartitionId,
        value: Option<Commit>,
    ) -> StateRecord {
        self.staged
            .0
            .entry(transaction)
            .or_default()
            .propose(partition);
        StateRecord::Staged {
            group: self.name.clone(),
            transaction,
            partition,
            value,
        }
    }

    fn check_staged(
        &self,
        cx: &mut Context<'_>,
        transaction: Transaction,
        fence: Option<&MemberFence>,
        partition: PartitionId,
        commit: &Commit,
    ) -> Result<(), Error> {
        let none = Commits::default();
        let (staged, entry_bytes) = self
            .staged
            .0
            .get(&transaction)
            .map_or((&none, TRANSACTION_BYTES), |it| (it, 0));

        self.check_owner(cx, fence, partition)?;
        if commit.metadata.len() > COMMIT_METADATA_BYTES_MAX {
            Err(Error::MetadataTooLarge)
        } else if ![staged, &self.commits]
            .iter()
            .all(|it| it.has_room_for(partition, GROUP_COMMITS_MAX))
        {
            Err(Error::TooManyCommits)
        } else {
            cx.room.take(entry_bytes + staged.growth(partition, commit))
        }
    }
}
