//! This node's provisional topics, and the view of the catalog that includes them.
//!
//! A *provisional* topic is a gossip topic that was created without a majority, so the committed catalog lacks it.
//! Later the catalog adopts it, or its messages are merged into another topic that has taken the name.
//!
//! Services read the catalog through [`ProvisionalTopics::view`]. They therefore treat a provisional topic like any
//! other gossip topic, and a provisional topic that has lost its name to another topic like a deleted one. `adoption`
//! resolves provisional topics.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use catalog::Catalog;
use model::{TopicId, TopicName};
use parking_lot::Mutex;
use sorted::SortedMap;

use crate::metadata::provisional::{AdoptionStage, ProvisionalEntry};
use crate::revision::{RevisionCounter, RevisionWatcher};

/// The provisional topics whose adoption or merge this node has not finished yet.
#[derive(Debug, Default)]
pub struct ProvisionalTopics {
    /// Lets catalog readers skip the lock while there are no entries.
    has_entries: AtomicBool,
    state: Mutex<State>,
    changes: RevisionCounter,
}

#[derive(Debug, Default)]
struct State {
    entries: SortedMap<TopicId, ProvisionalEntry>,
    cached: Option<CachedView>,
}

#[derive(Debug)]
struct CachedView {
    agreed: Arc<Catalog>,
    view: Arc<Catalog>,
}

impl ProvisionalTopics {
    /// Returns the committed catalog as it will be once the provisional topics are adopted or discarded.
    pub fn view(&self, agreed: Arc<Catalog>) -> Arc<Catalog> {
        if !self.has_entries.load(Ordering::Acquire) {
            return agreed;
        }
        let mut state = self.state.lock();
        if let Some(cached) = &state.cached
            && Arc::ptr_eq(&cached.agreed, &agreed)
        {
            return Arc::clone(&cached.view);
        }
        let mut view = Catalog::clone(&agreed);
        for entry in state.entries.values() {
            entry.apply_to(&mut view);
        }
        let view = Arc::new(view);
        state.cached = Some(CachedView {
            agreed,
            view: Arc::clone(&view),
        });
        view
    }

    pub fn put(&self, entry: ProvisionalEntry) {
        let mut state = self.state.lock();
        if let Some(cached) = &mut state.cached {
            entry.apply_to(Arc::make_mut(&mut cached.view));
        }
        state.entries.insert(entry.topic.id, entry);
        self.has_entries.store(true, Ordering::Release);
        drop(state);
        self.changes.advance();
    }

    /// Removes an entry. The committed catalog must already know its id, so that the view stays the same.
    pub fn remove(&self, id: TopicId) {
        let mut state = self.state.lock();
        state.entries.remove(&id);
        if state.entries.is_empty() {
            state.cached = None;
            self.has_entries.store(false, Ordering::Release);
        }
        drop(state);
        self.changes.advance();
    }

    pub fn entries(&self) -> Vec<ProvisionalEntry> {
        self.state.lock().entries.values().cloned().collect()
    }

    pub fn ids(&self) -> Vec<TopicId> {
        self.state.lock().entries.keys().copied().collect()
    }

    pub fn contains(&self, id: TopicId) -> bool {
        self.state.lock().entries.contains_key(&id)
    }

    pub fn count(&self) -> usize {
        self.state.lock().entries.len()
    }

    /// Returns true while this node has another provisional topic called `name`, whose messages must still be merged
    /// into the topic `id`.
    pub fn has_to_merge(&self, name: &TopicName, id: TopicId) -> bool {
        let is_unmerged = |it: &ProvisionalEntry| {
            it.stage == AdoptionStage::Open && it.topic.name == *name && it.topic.id != id
        };
        self.state.lock().entries.values().any(is_unmerged)
    }

    pub fn changes(&self) -> RevisionWatcher {
        self.changes.watcher()
    }
}

impl ProvisionalEntry {
    fn apply_to(&self, view: &mut Catalog) {
        match self.stage {
            AdoptionStage::Open | AdoptionStage::Adopted => view.anticipate(&self.topic),
            // Hide the merged topic even if, after a crash, the local catalog does not yet have the command that
            // discards it.
            AdoptionStage::Merged => view.anticipate_discard(self.topic.id),
        }
    }
}
