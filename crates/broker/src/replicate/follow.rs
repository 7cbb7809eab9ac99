//! Copies partitions that other nodes lead.
//!
//! For each node that leads something of which this one keeps a copy there are two lanes with one request
//! under way in each: one for copies in sync, and one for those that have yet to catch up. What an answer
//! brings for all partitions goes to the store together, so one sync makes it durable, and the next request
//! acknowledges all of it.

mod producers;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use model::{LeaderEpoch, NodeId, Offset, PartitionId};
use replica::Tip;
use seglog::{Health, ReadError, StoreError};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::Replication;
use crate::partition::Partition;
use crate::remote::{Copied, Followed, Following, Lane, Led, Moved, Next, Session};
use crate::replica::Replica;
use crate::revision::News;
use crate::topic::Topic;

/// How much one answer brings.
const ANSWER_BYTES: u32 = 4 << 20;
/// How long a leader waits for something to send.
const WAIT: Duration = Duration::from_millis(150);
/// An answer that is so much later is a reason to look after the leader.
const LATE: Duration = Duration::from_millis(100);
/// How long after a failure it is tried again.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// How often a node that can store nothing looks whether it can again.
const FULL_RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The least time between two lists of all copies, for each copy: a few times what it takes.
const LIST_INTERVAL_PER_COPY: Duration = Duration::from_micros(10);
const LIST_INTERVAL_MIN: Duration = Duration::from_millis(2);
/// The longest pause between two large answers to copies that catch up.
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// A copy that this node keeps.
#[derive(Debug)]
struct Copy {
    replica: Arc<Replica>,
    epoch: LeaderEpoch,
}

/// What came of one answer.
#[derive(Debug, Default)]
struct Brought {
    /// The places of copies that may have changed.
    changed: BTreeSet<usize>,
    bytes: usize,
}

/// To list all copies takes time for each, so that is not done after each of many changes.
#[derive(Debug)]
struct Pace {
    listed: Instant,
    copies: usize,
}

impl Pace {
    fn new(copies: usize) -> Self {
        Self {
            listed: Instant::now(),
            copies,
        }
    }

    /// When they may be listed again. At once, if that was long ago.
    fn next(&self) -> Instant {
        let copies = u32::try_from(self.copies).unwrap_or(u32::MAX);
        match LIST_INTERVAL_PER_COPY.saturating_mul(copies) {
            // A timer would take longer.
            short if short < LIST_INTERVAL_MIN => self.listed,
            pause => self.listed + pause,
        }
    }
}

async fn until(time: Instant) {
    if time > Instant::now() {
        sleep_until(time).await;
    }
}

/// From which leader, in which lane and under which epoch this node copies a partition.
fn source_of(partition: &Partition, me: NodeId) -> Option<((NodeId, Lane), LeaderEpoch)> {
    partition.with_agreed(|agreed| {
        let leader = agreed
            .leader
            .filter(|it| *it != me && agreed.is_held_by(me))?;
        Some(((leader, lane_of(&agreed.isr, me)), agreed.leader_epoch))
    })
}

fn are_same(some: &[Copy], others: &[Copy]) -> bool {
    let is_same =
        |(a, b): (&Copy, &Copy)| Arc::ptr_eq(&a.replica, &b.replica) && a.epoch == b.epoch;
    some.len() == others.len() && some.iter().zip(others).all(is_same)
}

impl Replication {
    /// Keeps copies until it is stopped.
    pub(crate) async fn follow_leaders(self: Arc<Self>, mut stopped: News) {
        let mut news = self.topics.applied.news_of_copies();
        let mut tasks: BTreeMap<(NodeId, Lane), JoinHandle<()>> = BTreeMap::new();
        loop {
            news.mark_seen();
            let topics = self.topics.copied();
            let pace = Pace::new(topics.len());
            tasks.retain(|_, task| !task.is_finished());
            for (leader, lane) in self.lanes_of_copies(&topics) {
                let follow = || tokio::spawn(Arc::clone(&self).follow_leader(leader, lane));
                tasks.entry((leader, lane)).or_insert_with(follow);
            }
            drop(topics);
            tokio::select! {
                biased;
                () = stopped.changed() => break,
                () = async { news.changed().await; until(pace.next()).await } => {}
                // A task may have ended between two looks.
                () = sleep(Duration::from_secs(1)) => {}
            }
        }
        for task in tasks.into_values() {
            task.abort();
            // It was told to end.
            let _ = task.await;
        }
    }

    /// Copies what one node leads, for as long as there is something.
    async fn follow_leader(self: Arc<Self>, leader: NodeId, lane: Lane) {
        let mut news = self.topics.applied.news_of_copies();
        let mut changed = None;
        loop {
            let copies = Arc::new(changed.take().unwrap_or_else(|| {
                news.mark_seen();
                self.copies_led_by(leader, lane)
            }));
            if copies.is_empty() {
                return;
            }
            if self.node.health() != Health::Ok {
                // As a copy in sync, this node might be made the leader, and it can store nothing.
                sleep(FULL_RETRY_INTERVAL).await;
                continue;
            }
            let mut pace = Pace::new(copies.len());
            let copying = self.copy_until_failure(leader, lane, &copies);
            tokio::pin!(copying);
            loop {
                tokio::select! {
                    biased;
                    () = async { news.changed().await; until(pace.next()).await } => {
                        news.mark_seen();
                        let listed = self.copies_led_by(leader, lane);
                        if !are_same(&copies, &listed) {
                            changed = Some(listed);
                            break;
                        }
                        pace = Pace::new(copies.len());
                    }
                    why = &mut copying => {
                        tracing::debug!(%leader, catching_up = lane == Lane::CatchUp, why, "nothing was copied");
                        if self.node.health() == Health::Ok {
                            self.watchdog.check_alive(leader).await;
                            let ids = copies.iter().map(|copy| copy.replica.id);
                            self.watchdog.replace_if_fenced(leader, ids).await;
                            sleep(RETRY_INTERVAL).await;
                        }
                        break;
                    }
                }
            }
        }
    }

    fn lanes_of_copies(&self, topics: &[Arc<Topic>]) -> BTreeSet<(NodeId, Lane)> {
        let (me, mut lanes) = (self.node.id(), BTreeSet::new());
        for partition in self.partitions_to_copy(topics) {
            if let Some((lane, _)) = source_of(partition, me)
                && !lanes.contains(&lane)
                && partition.replica().is_some()
            {
                lanes.insert(lane);
            }
        }
        lanes
    }

    fn copies_led_by(&self, leader: NodeId, lane: Lane) -> Vec<Copy> {
        let (me, topics) = (self.node.id(), self.topics.copied());
        let copies = self.partitions_to_copy(&topics).filter_map(|partition| {
            let (_, epoch) = source_of(partition, me).filter(|(it, _)| *it == (leader, lane))?;
            let replica = partition.replica()?;
            Some(Copy { replica, epoch })
        });
        copies.collect()
    }

    /// A node that is leaving copies nothing.
    fn partitions_to_copy<'a>(
        &self,
        topics: &'a [Arc<Topic>],
    ) -> impl Iterator<Item = &'a Partition> {
        let topics = if self.node.is_leaving() { &[] } else { topics };
        topics.iter().flat_map(|topic| topic.partitions.iter())
    }

    /// Copies until something goes wrong, and says what.
    async fn copy_until_failure(
        &self,
        leader: NodeId,
        lane: Lane,
        copies: &Arc<Vec<Copy>>,
    ) -> String {
        loop {
            if let Err(why) = self.copy_in_session(leader, lane, copies).await {
                return why;
            }
        }
    }

    /// Copies for as long as the leader knows the session.
    async fn copy_in_session(
        &self,
        leader: NodeId,
        lane: Lane,
        copies: &Arc<Vec<Copy>>,
    ) -> Result<(), String> {
        let mut number = [0; 8];
        self.node.entropy.fill(&mut number);
        let session = Session {
            lane,
            number: u64::from_ne_bytes(number) | 1,
        };
        self.until_written(copies).await;
        let mut changed: BTreeSet<usize> = (0..copies.len()).collect();
        let mut begins = true;
        loop {
            let extents = self.extents_of(copies, &changed).await?;
            let said = if begins {
                (listed(copies, &extents), Vec::new())
            } else {
                (Vec::new(), moved(&extents))
            };
            begins = false;
            let asked = Instant::now();
            let answer = self
                .remote
                .follow(leader, session, said, ANSWER_BYTES, WAIT);
            let Some(parts) = self.or_check_alive(leader, answer).await? else {
                return Ok(());
            };
            let brought = self.take_parts((leader, lane), copies, parts).await?;
            changed = brought.changed;
            // Those that catch up leave half of the time to everybody else.
            if lane == Lane::CatchUp && brought.bytes >= ANSWER_BYTES as usize / 2 {
                sleep(asked.elapsed().min(PAUSE_MAX)).await;
            }
        }
    }

    /// Waits for writes under way. They may be what this node took while it led, or copied from an earlier
    /// leader: the end that the session begins with must not change behind its back.
    async fn until_written(&self, copies: &[Copy]) {
        loop {
            let written = self.topics.shared.copying.notified();
            if copies.iter().all(|copy| copy.replica.is_written()) {
                return;
            }
            // A write that fails notifies nobody.
            let _ = timeout(RETRY_INTERVAL, written).await;
        }
    }

    /// Waits for an answer, and looks after the leader when it is late.
    async fn or_check_alive<T>(&self, leader: NodeId, answer: impl Future<Output = T>) -> T {
        tokio::pin!(answer);
        loop {
            if let Ok(answer) = timeout(WAIT + LATE, &mut answer).await {
                return answer;
            }
            let look = async {
                sleep(self.node.round_trip(leader)).await;
                self.watchdog.check_alive(leader).await;
            };
            tokio::select! {
                biased;
                answer = &mut answer => return answer,
                () = look => {}
            }
        }
    }

    /// Puts what an answer brings on this node's disk.
    async fn take_parts(
        &self,
        from: (NodeId, Lane),
        copies: &Arc<Vec<Copy>>,
        parts: Vec<Followed>,
    ) -> Result<Brought, String> {
        let mut brought = Brought::default();
        let mut copied = Vec::new();
        let mut committed = Vec::with_capacity(parts.len());
        for part in parts {
            let place = usize::try_from(part.place).unwrap_or(usize::MAX);
            let Some(copy) = copies.get(place) else {
                continue;
            };
            if matches!(part.next, Next::Batches(_)) {
                committed.push((copy, part.committed));
            }
            let is_commit = part.next == Next::Batches(Vec::new());
            if !is_commit || part.start > copy.replica.start() {
                brought.changed.insert(place);
            }
            brought.bytes += part.bytes();
            copied.extend(self.take_part(from, copy, part).await?);
        }
        for done in copied {
            if !done.await.unwrap_or(false) {
                return Err("the store did not take it".to_owned());
            }
        }
        for (copy, committed) in committed {
            copy.replica.heard_committed(copy.epoch, committed);
        }
        Ok(brought)
    }

    /// What these copies hold, by their places. An end that cannot be read is repaired first.
    async fn extents_of(
        &self,
        copies: &Arc<Vec<Copy>>,
        places: &BTreeSet<usize>,
    ) -> Result<Vec<(usize, Copied)>, String> {
        let extent = |copy: &Copy, Tip { end, epoch }| Copied {
            start: copy.replica.start(),
            end,
            last_epoch: epoch,
        };
        let known = places.iter().map(|place| {
            let copy = copies.get(*place)?;
            Some((*place, extent(copy, copy.replica.known_tip()?)))
        });
        if let Some(known) = known.collect::<Option<Vec<_>>>() {
            return Ok(known);
        }
        loop {
            let (copies, places) = (Arc::clone(copies), places.clone());
            let read = self.node.on_disk(move |store| {
                let known = places.into_iter();
                let known = known.filter_map(|place| Some((place, copies.get(place)?)));
                let extents = known.map(|(place, copy)| match copy.replica.tip(store) {
                    Ok(tip) => Ok((place, extent(copy, tip))),
                    Err(error) => Err((Arc::clone(&copy.replica), error)),
                });
                extents.collect::<Result<Vec<_>, _>>()
            });
            match read.await.map_err(|error| error.to_string())? {
                Ok(extents) => return Ok(extents),
                Err((replica, ReadError::Damaged { at, .. })) => {
                    self.repair_end(replica, at).await?;
                }
                Err((_, error)) => return Err(error.to_string()),
            }
        }
    }

    /// Puts the damaged end of a copy back. If no other copy has it, this one ends before it, once it is not in sync: as
    /// long as it is, it could be chosen to lead.
    async fn repair_end(&self, replica: Arc<Replica>, at: Offset) -> Result<(), String> {
        if self.repair(replica.id, at).await {
            return Ok(());
        }
        let catalog = self.node.catalog();
        let state = catalog.partition(replica.id);
        if state.is_none_or(|state| state.isr.contains(&self.node.id())) {
            return Err(format!("the end of {} is damaged", replica.id));
        }
        self.node
            .try_on_disk(move |store| {
                let damage = store.damage_around(replica.id, at);
                let damage = damage.map_err(|error| StoreError::Damaged(error.to_string()))?;
                replica.cut_before(store, damage.start)
            })
            .await
    }

    /// Hands on what came for one copy.
    async fn take_part(
        &self,
        (leader, lane): (NodeId, Lane),
        copy: &Copy,
        part: Followed,
    ) -> Result<Option<oneshot::Receiver<bool>>, String> {
        let replica = Arc::clone(&copy.replica);
        let (start, epoch) = (part.start, copy.epoch);
        match part.next {
            Next::Batches(batches) => {
                let catches_up = lane == Lane::CatchUp;
                self.learn_before_copying((leader, epoch), &replica, &batches, catches_up)
                    .await?;
                if let Some(batch) = batches.iter().find(|b| b.header().producer.is_some()) {
                    // A restart reads from there on.
                    replica.heard_committed(epoch, part.committed);
                    let noted = self.topics.note_producer(&replica, batch).await;
                    noted.map_err(|error| error.to_string())?;
                }
                if catches_up && !batches.is_empty() {
                    replica.marks.lock().source_node = Some(leader);
                }
                let copied = replica.copy(&*self.node.store, epoch, batches);
                if start > replica.start() && start <= replica.synced_end() {
                    // Deleted there, so it must not come back from here.
                    self.node
                        .try_on_disk(move |store| {
                            let bounds = store.delete_before(replica.id, start)?;
                            replica.shrunk(store, bounds.start);
                            Ok::<_, StoreError>(())
                        })
                        .await?;
                }
                Ok(copied)
            }
            Next::Parts { end, epoch } => {
                tracing::info!(partition = %replica.id, %end, "the leader's log is shorter: records that were never committed are dropped");
                self.node
                    .try_on_disk(move |store| replica.cut(store, end, epoch))
                    .await?;
                Ok(None)
            }
            Next::Begins { at } => {
                // Before the copy is empty: a start must not take it for one that nobody wrote to.
                let told = self.ask_producers(leader, epoch, &replica, at).await?;
                self.node
                    .try_on_disk(move |store| {
                        replica.begin_at(store, at)?;
                        replica.learn_producers(told, at);
                        Ok::<_, StoreError>(())
                    })
                    .await?;
                Ok(None)
            }
        }
    }
}

fn lane_of(isr: &[NodeId], me: NodeId) -> Lane {
    if isr.contains(&me) {
        Lane::Live
    } else {
        Lane::CatchUp
    }
}

/// All copies, as a session begins with them.
fn listed(copies: &[Copy], extents: &[(usize, Copied)]) -> Vec<Following> {
    let following = |(copy, (_, extent)): (&Copy, &(usize, Copied))| {
        let PartitionId { topic, index } = copy.replica.id;
        let epoch = copy.epoch;
        Following {
            topic,
            partition: Led { index, epoch },
            extent: *extent,
        }
    };
    copies.iter().zip(extents).map(following).collect()
}

fn moved(extents: &[(usize, Copied)]) -> Vec<Moved> {
    let moved = extents.iter().filter_map(|(place, extent)| {
        Some(Moved {
            place: u32::try_from(*place).ok()?,
            extent: *extent,
        })
    });
    moved.collect()
}
