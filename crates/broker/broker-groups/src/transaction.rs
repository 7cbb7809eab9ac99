//! The groups' part in transactions: stages a cursor or acks, and applies or drops them when the transaction's marker
//! arrives.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use broker_api::error::{FetchError, GroupError, Outage, QueueError};
use broker_api::{
    ClassicGroupError, ConsumedInput, DuplicatePolicy, ReadMode, ReadPositions, ReadRequest,
    ReadStart,
};
use broker_partitions::topic::Topic;
use groups::{CommitRequest, EndTransactionRequest, Error, GroupName, GroupReply, Request};
use model::{Delivered, Offset, PartitionId};
use queue::LeaseError;
use sorted::SortedSet;
use wire::Cursor;
use wire::transaction::{Outcome, Transaction};

use crate::Groups;
use crate::commit::{commits_at, positions_of};
use crate::coordinator::Coordinator;
use crate::error::stopping;
use crate::member::name;
use crate::message::GroupRequest;
use crate::message::staged::TransactionRequest;

/// The maximum number of records that [`Groups::continues`] skips because compaction may remove them.
///
/// Each one needs a search of the topic for its key. Beyond this limit, the client gets a conflict and polls again.
const SUPERSEDED_CHECKS_MAX: usize = 32;

impl Groups {
    /// Sends a request to the group's coordinator, which may be this node.
    pub async fn call_for_transaction(
        &self,
        request: TransactionRequest,
    ) -> Result<(), GroupError> {
        self.call_group(GroupRequest::Transaction(Box::new(request)))
            .await
            .map(drop)
    }

    /// Returns the transactions that have staged anything in this node's groups and queues.
    pub fn staged_transactions(&self) -> Vec<(GroupName, Transaction)> {
        let mut all = Vec::new();
        for coordinator in self.coordinators.all() {
            let queues = coordinator.queues.all();
            all.extend(queues.iter().flat_map(|it| it.transactions()));
            let machine = coordinator.machine.lock();
            let is_idle = machine.in_flight == 0 && machine.held.is_none();
            if is_idle && machine.coordinator.transactions().next().is_none() {
                coordinator.may_have_staged.store(false, Ordering::SeqCst);
            }
            let staged = machine.coordinator.transactions();
            all.extend(staged.map(|(group, it)| (group.clone(), it)));
        }
        all
    }

    pub(crate) async fn serve_transaction(
        &self,
        coordinator: &Coordinator,
        request: TransactionRequest,
    ) -> Result<(), GroupError> {
        let group: GroupName = name(request.group())?;
        let (transaction, input) = match request {
            TransactionRequest::Stage(transaction, input) => (transaction, input),
            TransactionRequest::End(transaction, _, outcome) => {
                return match coordinator.queues.get(&group) {
                    Some(queue) => queue.end_transaction(transaction, outcome).await,
                    None => {
                        self.end_transaction(coordinator, group, transaction, outcome)
                            .await
                    }
                };
            }
        };

        match input {
            ConsumedInput::Ack { leases, .. } => {
                let queue = coordinator.queue_of(group.as_str(), &leases)?;
                let queue = queue.ok_or(GroupError::Lease(LeaseError::Foreign))?;
                queue.stage(transaction, &leases).await
            }
            ConsumedInput::Commit { .. } if coordinator.queues.get(&group).is_some() => {
                Err(QueueError::IsQueue.into())
            }
            ConsumedInput::Commit { from, cursor, .. } => {
                // So far the group may exist only at a fallback coordinator. Report a conflict, so that the member
                // polls again, which creates the group here.
                let is_gossip = self.topics.is_or_became_gossip(cursor.topic());
                match coordinator.check_group_exists(&group) {
                    Err(GroupError::Unknown { .. }) if is_gossip => Err(GroupError::CommitConflict),
                    exists => exists,
                }?;
                self.stage_cursor(coordinator, group, transaction, &from, &cursor)
                    .await
            }
        }
    }

    /// Stages `cursor` if the group's commits are at `from`. Checking membership would not be enough, because a member
    /// that has lost its partitions may still commit the records that it has received.
    async fn stage_cursor(
        &self,
        coordinator: &Coordinator,
        group: GroupName,
        transaction: Transaction,
        from: &Cursor,
        cursor: &Cursor,
    ) -> Result<(), GroupError> {
        let topic = self.topic_of(cursor).await?;
        let start = |id: &PartitionId| from.position(id.index).unwrap_or_default();
        let mut moved = positions_of(&topic, cursor);
        moved.retain(|(id, to)| start(id) < *to);

        let handover = coordinator.handovers.of(&group);
        let exclusive = handover.commits.write().await;
        let own = coordinator.with_machine(|it| it.staged(&group, transaction));
        let unstable = coordinator.unstable_partitions(&group);
        let stored = coordinator.commits(&group, Some(moved.iter().map(|(id, _)| *id).collect()));
        for (id, _) in &moved {
            let is_taken = unstable.contains(id) && !own.iter().any(|(staged, _)| staged == id);
            let commit = stored.get(id).copied();
            if is_taken || !self.continues(&topic, *id, commit, start(id)).await? {
                return Err(GroupError::CommitConflict);
            }
        }

        let request = CommitRequest {
            group,
            fence: None,
            offsets: commits_at(moved),
        };
        let staged = coordinator.request(Request::Stage(transaction, request));
        drop(exclusive);

        match staged.await.map_err(|_| stopping())?.map_err(not_stored)? {
            GroupReply::Committed(results) => results
                .into_iter()
                .try_for_each(|(_, it)| it.map_err(not_stored)),
            _ => Err(stopping()),
        }
    }

    /// Returns true if a group whose commit is `stored` has finished all messages before `from`, and none after it.
    pub(crate) async fn continues(
        &self,
        topic: &Arc<Topic>,
        id: PartitionId,
        stored: Option<Offset>,
        from: Offset,
    ) -> Result<bool, FetchError> {
        // A missing commit, or a partition that the cursor omits, gives offset 0. Raise both offsets to the log's first
        // offset before comparing them.
        let span = self.topics.span(topic, id.index);
        let stored = span.raise(stored.unwrap_or_default());
        if stored >= span.raise(from) {
            return Ok(stored == span.raise(from));
        }

        // The commit is before `from`. That is acceptable only if all records between them are transaction markers, or
        // are aborted, deleted or replaced by a newer record of their key.
        let mut next = stored;
        for _ in 0..SUPERSEDED_CHECKS_MAX {
            let positions = ReadPositions::Start {
                start: ReadStart::Cursor(Cursor::new(topic.id, [(id.index, next)])),
                partitions: Some(vec![id.index]),
            };
            let request = ReadRequest {
                max_records: 1,
                is_repeated: true,
                duplicates: DuplicatePolicy::Primary,
                mode: ReadMode::Passive,
                stays_in_link: true,
                ..ReadRequest::new(topic.name.clone(), positions, Duration::from_secs(1))
            };
            let polled = self.read.poll(request).await?;
            next = match polled.records.first() {
                _ if polled.cursor.topic() != topic.id => return Ok(true),
                Some(it) if it.offset >= from => it.offset,
                Some(it) if self.is_superseded(topic, it).await? => it.offset.saturating_add(1),
                Some(_) => return Ok(false),
                None if span.is_finished_at(polled.cursor.position(id.index).unwrap_or(next)) => {
                    return Ok(true);
                }
                None => (polled.cursor.position(id.index).filter(|it| *it >= from))
                    .ok_or(FetchError::LeaderUnavailable(Outage::LeaderTimeout))?,
            };
            if next >= from {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns true if compaction may remove a record. The member may have read from a replica that has already removed
    /// it, while another replica or a cache still has it.
    async fn is_superseded(&self, topic: &Topic, read: &Delivered) -> Result<bool, FetchError> {
        if !self.node.catalog().is_compacted(topic.id) || read.record.key.is_none() {
            return Ok(false);
        }
        let newest = self
            .read
            .last(&topic.name, read.record.key.as_ref(), ReadMode::Passive);
        let is_other = |it: Delivered| (it.partition, it.offset) != (read.partition, read.offset);
        Ok(newest.await?.record.is_none_or(is_other))
    }

    async fn end_transaction(
        &self,
        coordinator: &Coordinator,
        group: GroupName,
        transaction: Transaction,
        outcome: Outcome,
    ) -> Result<(), GroupError> {
        let staged = coordinator.with_machine(|it| it.staged(&group, transaction));
        let implied = match outcome {
            Outcome::Commit => self.implied_by_staged(coordinator, &group, &staged),
            Outcome::Abort => Ok(Vec::new()),
        };
        let implied = implied.map_err(|error| match error {
            ClassicGroupError::Failed(error) => error,
            ClassicGroupError::Refused(error) => not_stored(error),
        })?;

        let set = implied
            .iter()
            .filter_map(|(id, it)| Some((*id, it.as_ref()?.offset)));
        let set = Vec::from_iter(staged.iter().map(|(id, it)| (*id, it.offset)).chain(set));

        let end = EndTransactionRequest {
            group: group.clone(),
            transaction,
            outcome,
            implied,
        };
        let ended = coordinator.call_with_permits(Request::EndTransaction(end), set.len());
        match ended.await.ok_or_else(stopping)? {
            Ok(_) | Err(Error::GroupNotFound) => {}
            Err(error) => return Err(not_stored(error)),
        }

        // If nothing is staged here, there may have been no write that would reveal a lost leadership, so confirm it
        // explicitly. Otherwise a deposed coordinator would report success while the new one still has staged offsets.
        if staged.is_empty() && !coordinator.log.is_confirmed().await {
            return Err(GroupError::CoordinatorUnavailable(Outage::EpochUnconfirmed));
        }

        if outcome == Outcome::Commit && !staged.is_empty() {
            self.progress
                .set(&group, &self.shared_positions(&group, &set));
            self.node.counts.commits.add(1);
            self.note_commit(group.as_str(), None);
            coordinator.finish_deliveries(&group, &set);
        }
        coordinator.slots.notify(&group);
        Ok(())
    }
}

impl Coordinator {
    /// Returns the partitions whose commit an open transaction may change.
    pub(crate) fn unstable_partitions(&self, group: &GroupName) -> SortedSet<PartitionId> {
        if self.may_have_staged.load(Ordering::SeqCst) {
            self.machine.lock().coordinator.unstable_partitions(group)
        } else {
            SortedSet::new()
        }
    }
}

fn not_stored(error: Error) -> GroupError {
    GroupError::NotDurable(Outage::Reported {
        text: error.to_string().into(),
        advises_retry: false,
    })
}
