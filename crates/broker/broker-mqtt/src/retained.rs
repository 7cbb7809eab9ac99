//! Keeps an index of each companion topic, and brings it to the topic's end whenever a client needs it.
//!
//! A publish writes the companion first, and a subscription joins the feed first. So a value may arrive twice, but none is missed.

mod cache;
mod replay;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use broker_api::{PollResponse, ReadMode, ReadStart};
use broker_partitions::node::Node;
use broker_partitions::node::tenants::budget_of;
use broker_partitions::topic::Topic;
use broker_read::UnorderedCursor;
use memory::PoolShare;
use model::{Timestamp, TopicId, TopicName};
use mqtt::fanout::has_reached;
use mqtt::{Refusal, RetainedIndex, RetainedSource, RetainedView};
use parking_lot::Mutex;
use quota::Quota;
use sorted::SortedMap;
use tokio::sync::OwnedMutexGuard;
use tokio::time::Instant;
use wire::Cursor;

pub(crate) use self::cache::RetainedCache;
use crate::Mqtt;
use crate::lookup::{READ_RECORDS_MAX, without_unresolved};
use crate::rights::Rights;
use crate::system::is_reserved;

/// The time for which an index may keep names that have expired, or that an operator has deleted.
const TRIM_INTERVAL: Duration = Duration::from_secs(1);
/// More than the names of one read can take.
const ROOM_BYTES_MIN: usize = 2 << 20;

/// By the name of the companion.
#[derive(Debug, Default)]
pub(crate) struct RetainedIndexes(Mutex<SortedMap<TopicName, Arc<SharedIndex>>>);

/// The records that an index must have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Freshness {
    /// All that were stored before the call, which may need a call to another node.
    Current,
    /// The records that were stored before the latest `Current` lookup.
    Known,
}

#[derive(Debug)]
struct SharedIndex {
    state: Arc<tokio::sync::Mutex<IndexState>>,
    /// The number of callers so far. One read serves all that came before it began.
    requests: AtomicU64,
    /// The size of the index after its last update, for metrics, which must not wait for the lock.
    messages: AtomicUsize,
}

#[derive(Debug)]
pub(crate) struct IndexState {
    pub(crate) index: RetainedIndex,
    pub(crate) memory: PoolShare,
    /// The companion that the index describes. Another one may take its name.
    topic: TopicId,
    cursor: UnorderedCursor,
    served: u64,
    /// The start of the companion, and the time at which it was looked up.
    start: Option<(Cursor, Instant)>,
    expired_at: Option<Instant>,
    /// The memory that the names need which were left out for lack of it.
    lacking_bytes: usize,
}

impl RetainedIndexes {
    pub(crate) fn messages(&self) -> usize {
        let all = self.0.lock();
        all.values().map(|it| it.messages.load(SeqCst)).sum()
    }
}

impl IndexState {
    /// Adds records to the index. Returns the number of those that it has no room for.
    fn apply(
        &mut self,
        node: &Node,
        polled: &PollResponse,
        cursor: &UnorderedCursor,
        may_reorder: bool,
    ) -> usize {
        let source = RetainedSource {
            link: polled.cursor.topic(),
            generation_of: &|link| cursor.generation_of(link),
            may_reorder,
        };
        let mut skipped = 0;
        for record in &polled.records {
            let (tenant, open) = (node.tenants.of_record(&record.record), self.memory.room());
            let room =
                tenant.byte_room(Quota::RetainedNames, budget_of(&node.budget.sessions, open));
            if !self.index.apply(source, record, tenant, room.max(open)) {
                let name_bytes = record.record.key.as_ref().map_or(0, |it| it.len());
                self.lacking_bytes += RetainedIndex::cost_of("") + name_bytes;
                skipped += 1;
            }
            self.memory.set(self.index.bytes());
        }
        skipped
    }

    /// Scans the index for expired messages, unless it has just done so.
    fn expire(&mut self, time: Timestamp) {
        let is_due = |last: Instant| last.elapsed() >= TRIM_INTERVAL;
        if self.expired_at.is_none_or(is_due) {
            self.index.expire(time);
            self.expired_at = Some(Instant::now());
        }
    }

    fn make_room(&mut self, time: Timestamp) {
        if self.memory.room() < ROOM_BYTES_MIN {
            self.expire(time);
            self.index.forget_deletions();
            self.memory.set(self.index.bytes());
        }
    }
}

impl Mqtt {
    /// Locks the index of a companion, which then has all records that were stored before the call.
    pub(crate) async fn retained_index(
        &self,
        companion: &Arc<Topic>,
    ) -> Result<OwnedMutexGuard<IndexState>, Refusal> {
        self.lock_index(companion, Freshness::Current).await
    }

    /// Looks at the current retained messages of a topic, as far as `rights` allow.
    pub(crate) async fn view_retained<T>(
        &self,
        topic: &TopicName,
        rights: &Rights,
        look: impl FnOnce(RetainedView<'_>) -> T,
    ) -> Result<T, Refusal> {
        self.view_indexes(topic, Some(rights), Freshness::Current, look)
            .await
    }

    async fn view_indexes<T>(
        &self,
        topic: &TopicName,
        rights: Option<&Rights>,
        freshness: Freshness,
        look: impl FnOnce(RetainedView<'_>) -> T,
    ) -> Result<T, Refusal> {
        let routes = self.routes();
        let lock = async |topic: Option<&TopicName>| match topic.and_then(|it| self.companion(it)) {
            Some(companion) => self.lock_index(&companion, freshness).await.map(Some),
            None => Ok(None),
        };
        // In this order, a topic without a leader delays no other.
        let own = lock(Some(topic)).await?;
        let inherited = lock(Some(&routes.default).filter(|it| *it != topic)).await?;
        Ok(look(RetainedView {
            own: own.as_ref().map(|it| &it.index),
            inherited: inherited.as_ref().map(|it| &it.index),
            // Release 0.3.0 let clients retain reserved names.
            is_wanted: &|name| {
                routes.topic_of(name) == topic
                    && !is_reserved(name)
                    && rights.is_none_or(|it| it.may_read(topic, name))
            },
            time: self.node.time(),
        }))
    }

    pub(crate) async fn lock_index(
        &self,
        companion: &Arc<Topic>,
        freshness: Freshness,
    ) -> Result<OwnedMutexGuard<IndexState>, Refusal> {
        let shared = self.shared_index(companion);
        let ticket = match freshness {
            Freshness::Current => shared.requests.fetch_add(1, SeqCst) + 1,
            Freshness::Known => shared.requests.load(SeqCst).max(1),
        };
        let mut state = Arc::clone(&shared.state).lock_owned().await;
        if state.served < ticket {
            let requests = shared.requests.load(SeqCst);
            self.update_index(companion, &mut state).await?;
            self.trim_index(companion, &mut state).await;
            state.served = requests;
            shared.messages.store(state.index.messages(), SeqCst);
        }
        Ok(state)
    }

    fn shared_index(&self, companion: &Topic) -> Arc<SharedIndex> {
        let mut all = self.retained.0.lock();
        if !all.contains_key(&companion.name) {
            all.retain(|name, _| self.topics.by_name(name).is_some());
        }
        let shared = all.entry(companion.name.clone()).or_insert_with(|| {
            let state = IndexState {
                index: RetainedIndex::default(),
                memory: self.node.budget.sessions.share(),
                topic: companion.id,
                cursor: UnorderedCursor::default(),
                served: 0,
                start: None,
                expired_at: None,
                lacking_bytes: 0,
            };
            Arc::new(SharedIndex {
                state: Arc::new(state.into()),
                requests: AtomicU64::new(0),
                messages: AtomicUsize::new(0),
            })
        });
        Arc::clone(shared)
    }

    async fn trim_index(&self, companion: &Topic, state: &mut IndexState) {
        if (state.start.as_ref()).is_some_and(|(_, at)| at.elapsed() < TRIM_INTERVAL) {
            return;
        }
        state.expire(self.node.time());
        let mode = ReadMode::Subscribing;
        let start = (self.read).resolve(&companion.name, ReadStart::Earliest, mode, None);
        let Ok(start) = Box::pin(start).await else {
            return;
        };
        let start = without_unresolved(&start);
        if state.start.as_ref().is_none_or(|it| it.0 != start) {
            let is_kept = |id| {
                self.topics.by_id(id).is_some()
                    && !self.read.ids_ahead_of(id).contains(&start.topic())
            };
            state.index.trim(&start, is_kept);
            state.memory.set(state.index.bytes());
        }
        state.start = Some((start, Instant::now()));
    }

    async fn update_index(
        &self,
        companion: &Arc<Topic>,
        state: &mut IndexState,
    ) -> Result<(), Refusal> {
        state.make_room(self.node.time());
        let catalog = self.node.catalog();
        let may_complete = (1..=state.memory.room()).contains(&state.lacking_bytes);
        if may_complete || catalog.newest(state.topic) != catalog.newest(companion.id) {
            state.lacking_bytes = 0;
            state.topic = companion.id;
            state.index = RetainedIndex::default();
            state.cursor = UnorderedCursor::default();
        }
        let mut end = None::<Arc<Cursor>>;
        loop {
            let (polled, cursor) = self.read_unordered(&companion.name, &state.cursor).await?;
            if cursor == state.cursor {
                return Ok(());
            }
            let skipped = state.apply(
                &self.node,
                &polled,
                &cursor,
                self.read.may_reorder_keys(companion),
            );
            if skipped > 0 {
                let topic = &companion.name;
                tracing::warn!(%topic, skipped, "no memory is left to index retained MQTT messages; give the node more memory");
            }
            // These records may have expired long ago.
            state
                .expired_at
                .take_if(|_| polled.records.len() >= READ_RECORDS_MAX);
            state.make_room(self.node.time());
            state.cursor = cursor;
            let end = match &end {
                Some(end) => end,
                None => end.insert(self.end_of(&companion.name).await?),
            };
            if has_reached(&polled.cursor, end) {
                return Ok(());
            }
        }
    }
}
