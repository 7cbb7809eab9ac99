//! Gives followers what this node leads.
//!
//! A follower has one request under way in each of its lanes. The request says how far its copies are on
//! its disk, and so acknowledges what the answer before it brought.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use model::limits::{FETCH_BYTES_MAX, PEER_FETCH_WAIT_MAX};
use model::{Instant, NodeId, Offset, TopicId};
use parking_lot::Mutex;
use seglog::{ReadError, Store};
use tokio::time::timeout_at;
use wire::Batch;

use super::Replication;
use crate::api::deadline;
use crate::node::budget::AnswerMemory;
use crate::remote::answer::{Answered, not_leader};
use crate::remote::message::{
    Copied, Followed, Following, Lane, Led, Moved, Next, Response, Session,
};
use crate::replica::{Replica, bytes_of};

/// How often a follower counts as heard for copies that have not changed.
const REFRESH_INTERVAL: Duration = Duration::from_millis(100);

/// The nodes that copy from this one.
#[derive(Debug, Default)]
pub(crate) struct Followers(Mutex<BTreeMap<(NodeId, Lane), Arc<Follower>>>);

/// A node that copies, in one session.
#[derive(Debug)]
struct Follower {
    node: NodeId,
    number: u64,
    copies: tokio::sync::Mutex<Copies>,
}

impl Followers {
    /// The session that a request belongs to. One that is not known begins if all copies are named.
    fn session(
        &self,
        node: NodeId,
        session: Session,
        copies: Vec<Following>,
    ) -> Option<Arc<Follower>> {
        let mut sessions = self.0.lock();
        let known = sessions.get(&(node, session.lane));
        if let Some(known) = known.filter(|known| known.number == session.number) {
            return Some(Arc::clone(known));
        }
        if copies.is_empty() {
            return None;
        }
        let follower = Arc::new(Follower {
            node,
            number: session.number,
            copies: tokio::sync::Mutex::new(Copies {
                all: copies.into_iter().map(Copy::new).collect(),
                refreshed: None,
                turn: 0,
            }),
        });
        sessions.insert((node, session.lane), Arc::clone(&follower));
        Some(follower)
    }
}

#[derive(Debug)]
struct Copies {
    all: Vec<Copy>,
    /// When all of them were last counted as heard.
    refreshed: Option<Instant>,
    /// So that no copy is always last.
    turn: usize,
}

/// A copy that another node keeps.
#[derive(Debug)]
struct Copy {
    asked: Following,
    /// The partition, while this node leads it in the epoch that was asked for.
    replica: Option<Arc<Replica>>,
    /// Whether its log is known to be the beginning of the leader's.
    fits: bool,
    /// Whether the leader's log could not be read for it in this request.
    is_unreadable: bool,
    /// The start and the committed end that the follower has heard of.
    told: (Offset, Offset),
}

/// What was found in the store for a copy.
struct Found {
    fits: bool,
    next: Option<Next>,
}

impl Replication {
    /// Answers once there is more for any of the copies, at the latest after `wait`.
    pub(crate) async fn answer_follow(
        self: &Arc<Self>,
        from: NodeId,
        session: Session,
        (copies, moved): (Vec<Following>, &[Moved]),
        max_bytes: u32,
        wait: Duration,
    ) -> Answered {
        let Some(follower) = self.followers.session(from, session, copies) else {
            return Response::NoSession.into();
        };
        let max_bytes = (max_bytes as usize).min(FETCH_BYTES_MAX);
        // If the call is cancelled, the follower's process may have ended.
        let mut watch = Watch {
            replication: self,
            follower: Some(from),
        };
        let answer = self.until_news(&follower, moved, max_bytes, wait).await;
        watch.follower = None;
        answer
    }

    async fn until_news(
        self: &Arc<Self>,
        follower: &Follower,
        moved: &[Moved],
        max_bytes: usize,
        wait: Duration,
    ) -> Answered {
        let deadline = deadline(wait.min(PEER_FETCH_WAIT_MAX));
        let mut copies = follower.copies.lock().await;
        copies.acknowledge(follower.node, moved, self.node.now());
        let mut memory = AnswerMemory::to(follower.node);
        let mut is_late = false;
        loop {
            // Before the look: a notification after it is not missed.
            let notified = self.topics.shared.copying.notified();
            copies.find(|asked| self.led_in(asked.topic, asked.partition));
            let news = copies.with_news();
            if !news.is_empty() {
                memory.take(&self.node.budget, max_bytes).await;
                let parts = self
                    .next_parts(&mut copies, follower.node, news, max_bytes)
                    .await;
                if !parts.is_empty() {
                    let response = Response::Followed(parts);
                    return Answered { response, memory };
                }
            }
            if is_late || self.node.is_closed() {
                let response = Response::Followed(copies.commits());
                return Answered { response, memory };
            }
            is_late = timeout_at(deadline, notified).await.is_err();
        }
    }

    /// What producers have written, for one that keeps a copy.
    pub(crate) fn answer_producers(&self, topic: TopicId, partition: Led) -> Response {
        let Some(partition) = self.led_in(topic, partition) else {
            return not_leader(&self.node, None);
        };
        let (table, up_to) = partition.told_producers();
        let table = table.into();
        Response::Producers { table, up_to }
    }

    /// A partition, if this node leads it in that epoch.
    fn led_in(&self, topic: TopicId, led: Led) -> Option<Arc<Replica>> {
        let topic = self.topics.any_by_id(topic)?;
        let partition = topic.partition(led.index)?;
        let me = self.node.id();
        let is_it = partition.with_agreed(|it| it.is_led_by(me) && it.leader_epoch == led.epoch);
        partition.replica().filter(|_| is_it)
    }

    /// What comes next for those copies of which there is news, as far as there is room.
    async fn next_parts(
        self: &Arc<Self>,
        copies: &mut Copies,
        node: NodeId,
        news: Vec<usize>,
        max_bytes: usize,
    ) -> Vec<Followed> {
        let (mut parts, mut to_read, mut left) = (Vec::new(), Vec::new(), max_bytes);
        for place in news {
            let Some(copy) = copies.all.get_mut(place) else {
                continue;
            };
            match copy.kept_in_memory(left) {
                Some(batches) if batches.is_empty() && !copy.has_new_start() => {}
                Some(batches) => {
                    left = left.saturating_sub(bytes_of(&batches));
                    parts.extend(copy.part(place, Next::Batches(batches)));
                }
                None => to_read.extend(copy.reading(place)),
            }
        }
        if to_read.is_empty() || left == 0 {
            return parts;
        }
        let read = self.node.on_disk(move |store| {
            let mut found = Vec::with_capacity(to_read.len());
            for (place, partition, extent, fits) in to_read {
                let read = read(store, node, &partition, extent, fits, left);
                if let Ok(Found {
                    next: Some(Next::Batches(batches)),
                    ..
                }) = &read
                {
                    left = left.saturating_sub(bytes_of(batches));
                }
                found.push((place, read));
            }
            found
        });
        let (now, found) = (self.node.now(), read.await.unwrap_or_default());
        for (place, read) in found {
            let asked = copies.all.get(place).map(|copy| copy.asked);
            if let (Some(asked), Err(ReadError::Damaged { at, .. })) = (asked, &read) {
                // Once that is done, a later request finds it.
                self.repair_soon(asked.id(), *at);
            }
            if let Some(copy) = copies.all.get_mut(place) {
                parts.extend(copy.found(place, node, read, now));
            }
        }
        parts
    }
}

/// Dropped with a follower in it when its connection breaks.
struct Watch<'a> {
    replication: &'a Arc<Replication>,
    follower: Option<NodeId>,
}

impl Drop for Watch<'_> {
    fn drop(&mut self) {
        let runtime = tokio::runtime::Handle::try_current();
        if let (Some(follower), Ok(runtime)) = (self.follower, runtime)
            && !self.replication.node.is_closed()
        {
            let replication = Arc::clone(self.replication);
            runtime.spawn(async move { replication.watchdog.check_alive(follower).await });
        }
    }
}

impl Copies {
    /// The follower has all this on its disk.
    fn acknowledge(&mut self, node: NodeId, moved: &[Moved], now: Instant) {
        self.turn = self.turn.wrapping_add(1);
        self.all
            .iter_mut()
            .for_each(|copy| copy.is_unreadable = false);
        for Moved { place, extent } in moved {
            let place = usize::try_from(*place).ok();
            if let Some(copy) = place.and_then(|place| self.all.get_mut(place)) {
                copy.asked.extent = *extent;
                copy.acknowledge(node, now);
            }
        }
        let is_due = |last: Instant| now.since(last) >= REFRESH_INTERVAL;
        if self.refreshed.is_none_or(is_due) {
            self.refreshed = Some(now);
            self.all.iter().for_each(|copy| copy.acknowledge(node, now));
        }
    }

    /// Looks for partitions that this node leads by now, and forgets those that it no longer does.
    fn find(&mut self, led_for: impl Fn(&Following) -> Option<Arc<Replica>>) {
        for copy in &mut self.all {
            let epoch = copy.asked.partition.epoch;
            let known = copy.replica.as_ref();
            if known.is_none_or(|partition| partition.leader_epoch() != epoch) {
                copy.replica = led_for(&copy.asked);
                copy.fits = false;
            }
        }
    }

    /// The places of copies that the follower can be told something of, each first in its turn.
    fn with_news(&self) -> Vec<usize> {
        let news = self.all.iter().enumerate();
        let news = news.filter(|(_, copy)| copy.has_news());
        let mut news: Vec<usize> = news.map(|(place, _)| place).collect();
        let turn = self.turn % news.len().max(1);
        news.rotate_left(turn);
        news
    }

    /// What was committed since the follower was last told.
    fn commits(&mut self) -> Vec<Followed> {
        let copies = self.all.iter_mut().enumerate();
        let parts = copies.filter_map(|(place, copy)| {
            let committed = copy.replica.as_ref()?.end();
            let is_news = copy.fits && committed > copy.told.1;
            is_news.then(|| copy.part(place, Next::Batches(Vec::new())))?
        });
        parts.collect()
    }
}

impl Copy {
    fn new(asked: Following) -> Self {
        Self {
            told: (asked.extent.start, Offset::ZERO),
            asked,
            replica: None,
            fits: false,
            is_unreadable: false,
        }
    }

    fn acknowledge(&self, node: NodeId, now: Instant) {
        let Some(partition) = self.replica.as_ref().filter(|_| self.fits) else {
            return;
        };
        if partition.leader_epoch() == self.asked.partition.epoch {
            let Copied { start, end, .. } = self.asked.extent;
            partition.follower_synced(node, start, end, now);
        }
    }

    fn has_news(&self) -> bool {
        let Some(replica) = self.replica.as_ref().filter(|_| !self.is_unreadable) else {
            return false;
        };
        let end = self.asked.extent.end;
        !self.fits || end < replica.start() || end < replica.synced_end() || self.has_new_start()
    }

    /// Whether the leader has deleted records that the follower may still have.
    fn has_new_start(&self) -> bool {
        let replica = self.replica.as_ref();
        replica.is_some_and(|replica| replica.start() > self.told.0)
    }

    /// What comes next, if that is known without the store.
    fn kept_in_memory(&self, bytes_max: usize) -> Option<Vec<Batch>> {
        let replica = self.replica.as_ref().filter(|_| self.fits)?;
        let end = self.asked.extent.end;
        if end < replica.start() {
            return None;
        }
        if end >= replica.synced_end() || bytes_max == 0 {
            return Some(Vec::new());
        }
        let kept = replica.cache.fresh.batches(end, bytes_max)?;
        (kept.first()?.header().base_offset == end).then_some(kept)
    }

    /// What is to be read for it.
    fn reading(&self, place: usize) -> Option<(usize, Arc<Replica>, Copied, bool)> {
        let replica = Arc::clone(self.replica.as_ref()?);
        Some((place, replica, self.asked.extent, self.fits))
    }

    /// Records what was read.
    fn found(
        &mut self,
        place: usize,
        node: NodeId,
        read: Result<Found, ReadError>,
        now: Instant,
    ) -> Option<Followed> {
        match read {
            Ok(Found { fits, next }) => {
                let is_new = fits && !self.fits;
                self.fits = fits;
                if is_new {
                    self.acknowledge(node, now);
                }
                let news = self.has_new_start().then(|| Next::Batches(Vec::new()));
                self.part(place, next.or(news)?)
            }
            Err(error) => {
                let partition = self.asked.partition.index;
                tracing::warn!(topic = %self.asked.topic, %partition, %node, %error, "cannot be copied");
                self.is_unreadable = true;
                None
            }
        }
    }

    fn part(&mut self, place: usize, next: Next) -> Option<Followed> {
        let replica = self.replica.as_ref()?;
        self.told = (replica.start(), replica.end());
        Some(Followed {
            place: u32::try_from(place).ok()?,
            start: self.told.0,
            committed: self.told.1,
            next,
        })
    }
}

/// Compares the logs, if that was not done yet, and reads what comes next.
fn read(
    store: &dyn Store,
    node: NodeId,
    replica: &Replica,
    extent: Copied,
    fits: bool,
    bytes_max: usize,
) -> Result<Found, ReadError> {
    if !fits || extent.end < replica.start() {
        let joint = replica.joint(store, node, extent.tip())?;
        if let Some(next) = Next::of(joint) {
            let next = Some(next);
            return Ok(Found { fits: false, next });
        }
    }
    let mut next = None;
    if replica.synced_end() > extent.end && bytes_max > 0 {
        // A copy may lack a batch of which the first records are deleted.
        let from = extent.end.max(replica.start());
        next = Some(Next::Batches(store.read(replica.id, from, bytes_max)?));
    }
    Ok(Found { fits: true, next })
}
