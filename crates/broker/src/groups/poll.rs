//! Reads as a member of a group.
//!
//! Each poll is a sign of life, and so is each few seconds of a poll that waits. A rebalance ends
//! the wait: the member joins again and answers at once with what it holds now.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::ready;
use model::limits::HEARTBEAT_INTERVAL_MAX;
use model::{Offset, PartitionId, PartitionIndex, TopicName};
use tokio::time::{Instant, timeout_at};
use wire::cursor::Cursor;

use super::Groups;
use super::coordinator::Coordinator;
use super::member::check_session_timeout;
use super::slot::{Membership, Slot};
use crate::api::{
    Assignment, GroupPoll, GroupPolled, Order, Polled, Share, Start, deadline, is_to_come,
};
use crate::error::{FetchError, GroupError};
use crate::node::budget::AnswerMemory;
use crate::read::{Decoder, FIRST_ANSWER_WAIT_MAX, Output as _, Purpose, Read, Scan};
use crate::topic::Topic;

type GroupRead = Box<Read<Decoder>>;

impl Coordinator {
    /// Joins if need be; `None` when the deadline passes before the group is complete. The join goes
    /// on then, and the next poll finds it done.
    pub(super) async fn member_by(
        self: &Arc<Self>,
        slot: &Arc<Slot>,
        poll: &GroupPoll,
        topic: TopicName,
        deadline: Instant,
    ) -> Result<Option<Arc<Membership>>, GroupError> {
        let topics = BTreeSet::from([topic]);
        let join = self.join_group(slot, topics, poll.session_timeout, false);
        // Even a poll that does not wait gives the disk the time to store a new member.
        let patience = deadline.max(Instant::now() + JOIN_PATIENCE);
        timeout_at(patience, Box::pin(join)).await.ok().transpose()
    }
}

impl Groups {
    pub(crate) async fn group_poll(
        &self,
        coordinator: &Arc<Coordinator>,
        mut poll: GroupPoll,
        after: Option<Cursor>,
        memory: &mut AnswerMemory,
    ) -> Result<GroupPolled, GroupError> {
        check_session_timeout(poll.session_timeout)?;
        if let Some(done) = &poll.done {
            let known = self.topics.look_for(done.topic()).await;
            known.map_err(FetchError::from)?;
        }
        let mut deadline = deadline(poll.wait);
        if self.topics.by_name(&poll.topic).is_none() {
            let waited = self.wait_for_topic(coordinator, &poll, deadline);
            if let Some(nothing) = Box::pin(waited).await? {
                return Ok(nothing);
            }
        }
        self.read
            .topic_to_read_from(&poll.topic, &poll.start)
            .await?;
        if let Some(done) = &poll.done {
            let slot = coordinator.known_slot(&poll.group, &poll.consumer)?;
            Box::pin(self.commit_done(coordinator, &slot, done)).await?;
        }
        // Only now: a consumer that cannot join is not remembered.
        let slot = coordinator.slot(&poll.group, &poll.consumer)?;
        if slot.was_before(&poll.topic) {
            poll.start = Start::Earliest;
        }
        let (topic, start) = self.topic_of_group(coordinator, &slot.group, &poll).await?;
        poll.start = start;
        if topic.is_former() {
            // Once the others have read their part, all go on in the next one.
            deadline = deadline.min(Instant::now() + FORMER_WAIT_MAX);
        }
        let name = topic.agreed().name.clone();
        let mut has_rebalanced = false;
        let (mut read, membership) = loop {
            let joined = coordinator.member_by(&slot, &poll, name.clone(), deadline);
            let Some(membership) = joined.await? else {
                return Ok(nothing_yet(&topic));
            };
            let positions = self.member_positions(coordinator, &slot, &membership, &topic, &poll);
            let positions = Box::pin(positions).await?;
            let mut read = member_read(&topic, positions, &poll, after.as_ref(), deadline);
            if has_rebalanced {
                read.first_answer_wait = FIRST_ANSWER_WAIT_MAX;
                let read = self.read.wait(read, memory, pin!(ready(()))).await?;
                break (read, membership);
            }
            match self
                .wait_as_member(coordinator, &slot, &membership, read, memory, deadline)
                .await?
            {
                Some(read) => break (read, membership),
                None => has_rebalanced = true,
            }
        };
        read.stop();
        Box::pin(self.leave_out_handled(coordinator, &slot.group, &mut read.scan)).await;
        let (records, bytes) = read.scan.output.size();
        memory.shrink_to(bytes + RECORD_BYTES_BESIDE * records);
        if poll.auto_commit {
            // If this fails the records are not handed out: the new owner of the partitions gets them.
            self.commit_positions(coordinator, &slot, &membership, known_positions(&read.scan))
                .await?;
        }
        self.read.count_delivery((records, bytes));
        Ok(GroupPolled {
            assignment: self.assignment(&membership),
            polled: read.into_polled(None),
        })
    }

    /// The group's commits in the member's partitions. A partition without one begins at the earliest, if
    /// the poll says so or the partition came later than the group.
    async fn member_positions(
        &self,
        coordinator: &Coordinator,
        slot: &Slot,
        membership: &Membership,
        topic: &Arc<Topic>,
        poll: &GroupPoll,
    ) -> Result<Vec<(PartitionIndex, Offset)>, GroupError> {
        let mine = membership
            .partitions
            .iter()
            .filter(|id| id.topic == topic.id);
        let mine: Vec<PartitionId> = mine.copied().collect();
        let mut known = coordinator.commits(&slot.group, Some(mine.clone()));
        if poll.start != Start::Earliest && known.len() < mine.len() {
            let begun = self.begin_group(coordinator, slot, membership, topic, &mine, &poll.start);
            known = Box::pin(begun).await?;
        }
        let unknown = mine
            .iter()
            .filter(|id| !known.contains_key(id))
            .map(|id| id.index);
        let unknown: Vec<PartitionIndex> = unknown.collect();
        let begun = match poll.start == Start::Earliest || topic.gains_partitions() {
            true => {
                self.read
                    .positions(topic, &unknown, &Start::Earliest)
                    .await?
            }
            // Where that is will be known when the leader answers again.
            false => Vec::new(),
        };
        let known = known.into_iter().map(|(id, at)| (id.index, at));
        let mut positions: Vec<(PartitionIndex, Offset)> = known.chain(begun).collect();
        positions.sort_unstable();
        Ok(positions)
    }

    /// Waits for records, and sends heartbeats meanwhile. `None` if the member holds other partitions now, or must join
    /// again to learn which.
    async fn wait_as_member(
        &self,
        coordinator: &Coordinator,
        slot: &Slot,
        membership: &Arc<Membership>,
        mut read: GroupRead,
        memory: &mut AnswerMemory,
        deadline: Instant,
    ) -> Result<Option<GroupRead>, GroupError> {
        let interval = heartbeat_interval(membership.session_timeout);
        read.first_answer_wait = read.first_answer_wait.min(interval);
        // The first heartbeat is due at once: another member may have joined already.
        let mut next_beat = Instant::now();
        read = self.read.wait(read, memory, pin!(ready(()))).await?;
        while read.scan.output.is_empty() {
            // Created before the heartbeat, so that no rebalance is missed.
            let rebalance = slot.changed.notified();
            let now = Instant::now();
            let is_over = self.node.is_closed() || now >= deadline;
            if !is_over || now >= next_beat || is_stale(slot, membership) {
                next_beat = now + interval;
                if coordinator.heartbeat(slot, membership).await?.as_ref() != Some(membership) {
                    return Ok(None);
                }
            }
            if is_over {
                break;
            }
            let interrupt = timeout_at(next_beat.min(deadline), rebalance).map(drop);
            read = self.read.wait(read, memory, pin!(interrupt)).await?;
        }
        Ok(Some(read))
    }
}

/// How long a member waits in a topic from before a change of its mode.
const FORMER_WAIT_MAX: Duration = Duration::from_millis(500);
/// What a record takes in an answer besides its own bytes, about.
const RECORD_BYTES_BESIDE: usize = 64;

/// The least time that a poll gives a join.
const JOIN_PATIENCE: Duration = Duration::from_millis(500);

/// Another call for the same consumer has learned more.
fn is_stale(slot: &Slot, membership: &Arc<Membership>) -> bool {
    slot.membership().is_none_or(|known| known != *membership)
}

pub(super) fn heartbeat_interval(session_timeout: Duration) -> Duration {
    (session_timeout / 3).min(HEARTBEAT_INTERVAL_MAX)
}

/// A read from these positions, or from those of `after` where they are further.
fn member_read(
    topic: &Arc<Topic>,
    mut positions: Vec<(PartitionIndex, Offset)>,
    poll: &GroupPoll,
    after: Option<&Cursor>,
    deadline: Instant,
) -> GroupRead {
    let after = after.filter(|after| after.topic() == topic.id);
    for (index, next) in &mut positions {
        if let Some(at) = after.and_then(|after| after.position(*index))
            && !is_to_come(at)
            && (is_to_come(*next) || at > *next)
        {
            *next = at;
        }
    }
    let (topic, output) = (
        Arc::clone(topic),
        Decoder::new(poll.max_records, Order::Partition),
    );
    let scan = Scan::new(topic, positions, Purpose::Group, Share::default(), output);
    Read::new(scan, deadline)
}

fn known_positions(scan: &Scan<Decoder>) -> Vec<(PartitionId, Offset)> {
    let known = scan.positions.iter().filter(|(_, at)| !is_to_come(*at));
    let known = known.map(|(index, at)| (scan.topic.partition_id(*index), *at));
    known.collect()
}

/// The answer to a consumer whose group is still rebalancing.
fn nothing_yet(topic: &Topic) -> GroupPolled {
    GroupPolled {
        polled: Polled {
            cursor: Cursor::new(topic.id, []),
            ..Polled::before_topic()
        },
        assignment: Assignment::default(),
    }
}
