//! Avoids periodic work on the leader of an idle partition.
//!
//! A follower that is fully caught up *sleeps*: its fetch session stops checking the partition, and the session's fetches count
//! as its heartbeats. A partition whose followers all sleep is *settled*, and its ISR is not checked. Any change to the
//! partition wakes the followers and unsettles it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use catalog::PartitionState;
use model::{Instant, LeaderEpoch, NodeId, Offset, PartitionId};
use parking_lot::Mutex;
use sorted::SortedSet;
use tokio::sync::Notify;

use super::Replica;
use super::outcome::AppendOutcomes;

/// The state that all sleeping replicas of a follower's fetch session share.
#[derive(Debug)]
pub struct FetchSessionSignal {
    pub follower: NodeId,
    last_fetch: AtomicU64,
    is_closed: AtomicBool,
    /// The indexes, within the session, of the replicas that were woken.
    woken: Mutex<Vec<usize>>,
    pub wake: Notify,
}

/// A follower's replica that is caught up, so that the leader need not check it on each fetch.
#[derive(Debug)]
pub struct SleepingReplica {
    pub session: Arc<FetchSessionSignal>,
    /// The replica's index among the partitions of the fetch session.
    pub place: usize,
    pub epoch: LeaderEpoch,
    pub start: Offset,
    pub end: Offset,
    /// The leader's start offset, as the follower knows it.
    pub leader_start: Offset,
}

/// The partitions that are no longer settled, so that their in-sync sets must be checked again.
#[derive(Debug, Default)]
pub struct UnsettledPartitions(Mutex<SortedSet<PartitionId>>);

#[derive(Debug, Default)]
pub(super) struct IdleState {
    /// The sleeping followers. Each has the time of the last of its fetches that was reported to the state machine.
    sleepers: Vec<(SleepingReplica, Instant)>,
    is_settled: bool,
}

impl FetchSessionSignal {
    pub fn new(follower: NodeId, now: Instant) -> Arc<Self> {
        Arc::new(Self {
            follower,
            last_fetch: now.as_nanos().into(),
            is_closed: AtomicBool::new(false),
            woken: Mutex::default(),
            wake: Notify::new(),
        })
    }

    pub fn last_fetch(&self) -> Instant {
        Instant::from_nanos(self.last_fetch.load(Ordering::SeqCst))
    }

    /// Records a fetch, which confirms the positions of all sleeping replicas. Call it after reporting the positions that have
    /// changed.
    pub fn note_fetch(&self, now: Instant) {
        self.last_fetch.fetch_max(now.as_nanos(), Ordering::SeqCst);
    }

    pub fn close(&self) {
        self.is_closed.store(true, Ordering::SeqCst);
    }

    pub fn take_woken(&self) -> Vec<usize> {
        std::mem::take(&mut self.woken.lock())
    }
}

impl UnsettledPartitions {
    pub fn take(&self) -> SortedSet<PartitionId> {
        std::mem::take(&mut self.0.lock())
    }

    pub(super) fn add(&self, id: PartitionId) {
        self.0.lock().insert(id);
    }
}

impl Replica {
    /// Puts a follower to sleep if it is fully caught up, and returns whether it did so. The caller must have just
    /// reported the follower's position.
    pub fn sleep(&self, sleeper: SleepingReplica) -> bool {
        let mut outcomes = self.outcomes.lock();
        let has_all = outcomes.replica.leads()
            && self.leader_epoch() == sleeper.epoch
            && self.start() <= sleeper.leader_start
            && self.offered_end() == sleeper.end;
        if has_all {
            let known = sleeper.session.last_fetch();
            outcomes.idle.sleepers.push((sleeper, known));
        }
        has_all
    }

    /// Marks the partition as settled if all followers are in sync, asleep, and have fetched within `silence`.
    pub fn settle(&self, agreed: &PartitionState, now: Instant, silence: Duration) -> bool {
        let mut outcomes = self.outcomes.lock();
        outcomes.count_heartbeats();
        let sleeps = |node: &NodeId| {
            let mut sleepers = outcomes.idle.sleepers.iter();
            sleepers.any(|(it, at)| it.session.follower == *node && now.since(*at) < silence)
        };
        let mut followers = agreed.replicas.iter().filter(|it| **it != self.context.me);
        outcomes.idle.is_settled = followers.all(|it| agreed.isr.contains(it) && sleeps(it));
        outcomes.idle.is_settled
    }

    /// Wakes one follower, or all if `follower` is `None`. Call it before changing the partition, so that the fetches
    /// made while asleep still count as caught up.
    pub(super) fn wake(&self, outcomes: &mut AppendOutcomes, follower: Option<NodeId>) {
        outcomes.count_heartbeats();
        outcomes
            .idle
            .sleepers
            .retain(|(SleepingReplica { session, place, .. }, _)| {
                let stays = follower.is_some_and(|it| it != session.follower);
                if !stays {
                    session.woken.lock().push(*place);
                    session.wake.notify_one();
                }
                stays
            });
        if std::mem::take(&mut outcomes.idle.is_settled) {
            self.context.unsettled.add(self.id);
        }
    }
}

impl AppendOutcomes {
    /// Reports the latest fetch of each sleeping follower's session to the state machine, as a heartbeat.
    pub(super) fn count_heartbeats(&mut self) {
        self.idle.sleepers.retain_mut(|(sleeper, known)| {
            let session = &sleeper.session;
            let is_closed = session.is_closed.load(Ordering::SeqCst);
            let fetched = session.last_fetch();
            if std::mem::replace(known, fetched) < fetched {
                self.replica
                    .follower_synced(session.follower, sleeper.end, fetched);
                self.replica
                    .set_follower_start(session.follower, sleeper.start);
            }
            !is_closed
        });
    }
}

#[cfg(test)]
mod tests {
    use model::Mode;

    use super::super::testing::{offset, partition, replica};
    use super::*;

    const SILENCE: Duration = Duration::from_millis(300);

    #[tokio::test(start_paused = true)]
    async fn a_settled_partition_needs_no_reports_until_it_changes() {
        let nodes = vec![NodeId(0), NodeId(1)];
        let end = offset(5);
        let agreed = PartitionState {
            replicas: nodes.clone(),
            isr: nodes,
            leader: Some(NodeId(0)),
            leader_epoch: LeaderEpoch(0),
            epoch: 0,
        };
        let replica = replica(partition(1, 0), Mode::Leader, end);
        let began = Instant::ZERO;
        replica.agree(&agreed, began);
        let session = FetchSessionSignal::new(NodeId(1), began);
        let unsettled = &replica.context.unsettled;
        let sleeper = |end| SleepingReplica {
            session: Arc::clone(&session),
            place: 7,
            epoch: agreed.leader_epoch,
            start: Offset::ZERO,
            end,
            leader_start: Offset::ZERO,
        };
        assert_eq!(unsettled.take(), [replica.id].into());
        assert!(!replica.sleep(sleeper(offset(4))) && !replica.settle(&agreed, began, SILENCE));
        replica.follower_synced(NodeId(1), agreed.leader_epoch, Offset::ZERO..end, began);
        assert!(replica.sleep(sleeper(end)) && replica.settle(&agreed, began, SILENCE));

        let later = began.after(Duration::from_secs(3600));
        session.note_fetch(later);
        assert!(session.take_woken().is_empty() && unsettled.take().is_empty());
        replica.moved_start(offset(1));
        assert_eq!(
            (session.take_woken(), unsettled.take()),
            (vec![7], [replica.id].into())
        );
        assert_eq!(
            replica.next_isr(later, Duration::ZERO, |_| false, |_| false),
            None
        );
    }
}
