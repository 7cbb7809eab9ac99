//! Keeps an index of each companion topic, and brings it to the topic's end whenever a client needs it.
//!
//! A publish writes the companion first, and a subscription joins the feed first. So a value may arrive twice, but none is missed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use broker_partitions::topic::Topic;
use memory::Share;
use model::{Mode, TopicName};
use mqtt::fanout::has_reached;
use mqtt::{ByteString, Entry, Filter, Refusal, Replay, RetainedIndex};
use parking_lot::Mutex;
use tokio::sync::OwnedMutexGuard;
use wire::Cursor;

use crate::Mqtt;
use crate::lookup::request;

/// By the name of the companion.
#[derive(Debug, Default)]
pub(crate) struct RetainedIndexes(Mutex<BTreeMap<TopicName, Arc<SharedIndex>>>);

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
    pub(crate) memory: Share,
    cursor: Cursor,
    served: u64,
    /// The memory that the names need which were left out for lack of it.
    lacking_bytes: usize,
}

impl RetainedIndexes {
    pub(crate) fn messages(&self) -> usize {
        let all = self.0.lock();
        all.values().map(|it| it.messages.load(SeqCst)).sum()
    }
}

impl Mqtt {
    /// Returns the next retained messages of a replay, and the name after which it continues.
    pub(crate) async fn read_retained(
        &self,
        replay: &Replay,
        max: usize,
    ) -> Result<(Vec<Arc<Entry>>, Option<ByteString>), Refusal> {
        let Some(companion) = self.companion(&replay.topic) else {
            return Ok((Vec::new(), None));
        };
        let page = self
            .retained_page(&companion, &replay.filter, replay.after.as_deref(), max)
            .await?;
        let mut entries = Vec::with_capacity(page.positions.len());
        let mut rest = page.positions.as_slice();
        while !rest.is_empty() {
            let mut found = self.read_at(rest).await?;
            while let Some(entry) = rest.first().and_then(|it| found.remove(it)) {
                entries.extend(entry);
                rest.split_off_first();
            }
        }
        Ok((entries, page.after))
    }

    /// Locks the index of a companion, which then has all records that were stored before the call.
    pub(crate) async fn retained_index(
        &self,
        companion: &Topic,
    ) -> Result<OwnedMutexGuard<IndexState>, Refusal> {
        let shared = self.shared_index(&companion.name);
        let ticket = shared.requests.fetch_add(1, SeqCst) + 1;
        let mut state = Arc::clone(&shared.state).lock_owned().await;
        if state.served < ticket {
            let requests = shared.requests.load(SeqCst);
            self.update_index(companion, &mut state).await?;
            state.served = requests;
            shared.messages.store(state.index.messages(), SeqCst);
        }
        Ok(state)
    }

    async fn retained_page(
        &self,
        companion: &Topic,
        filter: &Filter,
        after: Option<&str>,
        max: usize,
    ) -> Result<mqtt::RetainedPage, Refusal> {
        Ok(self
            .retained_index(companion)
            .await?
            .index
            .page(filter, after, max, self.node.time()))
    }

    fn shared_index(&self, companion: &TopicName) -> Arc<SharedIndex> {
        let mut all = self.retained.0.lock();
        if !all.contains_key(companion) {
            all.retain(|name, _| self.topics.by_name(name).is_some());
        }
        let shared = all.entry(companion.clone()).or_insert_with(|| {
            let state = IndexState {
                index: RetainedIndex::default(),
                memory: self.node.budget.sessions.share(),
                cursor: Cursor::awaiting(),
                served: 0,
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

    async fn update_index(&self, companion: &Topic, state: &mut IndexState) -> Result<(), Refusal> {
        let catalog = self.node.catalog();
        let may_complete = (1..=state.memory.room()).contains(&state.lacking_bytes);
        if may_complete || catalog.newest(state.cursor.topic()) != catalog.newest(companion.id) {
            state.lacking_bytes = 0;
            (state.index, state.cursor) = (RetainedIndex::default(), Cursor::awaiting());
        }
        let mut end = None::<Arc<Cursor>>;
        while end
            .as_ref()
            .is_none_or(|it| !has_reached(&state.cursor, it))
        {
            let polled = self
                .read_stored(request(&companion.name, &state.cursor, Duration::ZERO))
                .await?;
            if polled.cursor == state.cursor {
                break;
            }
            let link = polled.cursor.topic();
            let has_origins = self
                .topics
                .by_id(link)
                .is_some_and(|it| it.mode() == Mode::Gossip);
            let mut skipped = 0;
            for record in &polled.records {
                if !state
                    .index
                    .apply(link, record, has_origins, state.memory.room())
                {
                    skipped += 1;
                    state.lacking_bytes += RetainedIndex::cost_of("")
                        + record.record.key.as_ref().map_or(0, |it| it.len());
                }
                state.memory.set(state.index.bytes());
            }
            if skipped > 0 {
                let topic = &companion.name;
                tracing::warn!(%topic, skipped, "no memory is left to index retained MQTT messages; give the node more memory");
            }
            state.cursor = polled.cursor;
            if end.is_none() {
                end = Some(self.end_of(&companion.name).await?);
            }
        }
        Ok(())
    }
}
