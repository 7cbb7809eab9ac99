//! Finds the topics that names and patterns select, and distinguishes new topics from those that existed when a reader
//! began.

use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use broker_api::error::{FetchError, GroupError, LimitExceeded, TopicError};
use broker_api::{FOLLOWED_PARTITIONS_MAX, FOLLOWED_TOPICS_MAX, IdPrefix, Origin, TopicSet};
use broker_partitions::revision::RevisionWatcher;
use broker_partitions::topic::Topic;
use links::prelude::*;
use model::{Timestamp, TopicName};
use sorted::SortedMap;
use tokio::time::timeout;

use super::Topics;

/// The time to wait for a revision that is probably about to be replicated to this node, before the node asks the
/// cluster for it.
const APPLY_WAIT: Duration = Duration::from_millis(200);
/// The largest clock skew between nodes at which a new topic is never mistaken for an old one.
const CLOCK_SKEW_MAX: Duration = Duration::from_secs(30);

/// A callback that returns whether the caller may read a topic now.
pub type ReadAuthorizer<'a> = &'a (dyn Fn(&TopicName) -> bool + Sync);

/// The current topics of a [`TopicSet`] that the caller may read.
#[expect(missing_debug_implementations, reason = "it holds a closure")]
pub struct MatchedTopics<'a> {
    /// Sorted by name.
    pub topics: Vec<Arc<Topic>>,
    /// A catalog revision that is fully reflected in `topics`.
    pub revision: u64,
    service: &'a Topics,
    set: &'a TopicSet,
    may_read: ReadAuthorizer<'a>,
    changes: CatalogWatcher,
}

/// A watcher of the catalog, including the access rules, and of provisional topics.
#[derive(Debug)]
pub struct CatalogWatcher {
    applied: RevisionWatcher,
    inserted: RevisionWatcher,
}

impl Topics {
    pub fn matches<'a>(
        &'a self,
        set: &'a TopicSet,
        may_read: ReadAuthorizer<'a>,
    ) -> MatchedTopics<'a> {
        // Watch first, so that no change is missed.
        let changes = self.changes();
        let revision = self.origin().revision;
        MatchedTopics {
            topics: self.matching(set, may_read),
            revision,
            service: self,
            set,
            may_read,
            changes,
        }
    }

    pub fn changes(&self) -> CatalogWatcher {
        CatalogWatcher {
            applied: self.applied.watcher(),
            inserted: self.inserted.watcher(),
        }
    }

    pub fn by_prefix(&self, prefix: IdPrefix) -> Option<Arc<Topic>> {
        let maps = self.maps.read();
        let (id, topic) = maps.by_id.range(prefix.first_id()..).next()?;
        (prefix == (*id).into() && !topic.name.is_internal()).then(|| Arc::clone(topic))
    }

    /// Returns the current catalog revision and time, as the starting point of a reader. [`Self::existed_at`] later
    /// uses it to distinguish new topics from existing ones.
    pub fn origin(&self) -> Origin {
        Origin {
            // Shutdown sets the applied revision to `u64::MAX`, so cap it at the catalog's revision.
            revision: self.applied.revision().min(self.node.catalog().revision()),
            time: self.node.time(),
        }
    }

    /// Returns true if the topic certainly existed at `origin`. Any other topic counts as new, so that it is read from
    /// its first record and nothing is skipped.
    pub fn existed_at(&self, topic: &Arc<Topic>, origin: Origin) -> bool {
        let first = self.oldest_of(topic);
        let is_unchanged = first.agreed().changed <= origin.revision;
        let since = self.existing_since(&first);
        since <= origin.time && (is_unchanged || since < origin.time.before(CLOCK_SKEW_MAX))
    }

    pub fn first_created(&self, topic: &Arc<Topic>) -> Timestamp {
        self.oldest_of(topic).created
    }

    /// Returns the topic's oldest predecessor, or else the topic itself.
    pub(crate) fn oldest_of(&self, topic: &Arc<Topic>) -> Arc<Topic> {
        let oldest = self.predecessors_of(topic).pop();
        oldest.unwrap_or_else(|| Arc::clone(topic))
    }

    /// Waits until this node has applied a revision that another node has reported. Also succeeds if the cluster has no
    /// such revision, which can happen after the cluster was restored from a backup.
    pub async fn catch_up_with(&self, revision: u64) -> Result<(), TopicError> {
        let reached = timeout(APPLY_WAIT, self.applied.reached(revision));
        if reached.await.is_err() {
            self.refresh().await?;
        }
        Ok(())
    }

    /// Fails if a named topic does not exist and a publish would not create it.
    pub async fn check_named(&self, set: &TopicSet) -> Result<(), FetchError> {
        for name in set.names().iter().filter(|name| !self.would_create(name)) {
            self.find_topic(name).await?;
        }
        Ok(())
    }

    pub fn matching(&self, set: &TopicSet, may_read: ReadAuthorizer<'_>) -> Vec<Arc<Topic>> {
        let maps = self.maps.read();
        let named = set.names().iter();
        let mut found =
            SortedMap::from_iter(named.filter_map(|name| maps.by_name.get_key_value(name)));
        for pattern in set.patterns() {
            let prefix = pattern.as_str().split('*').next().unwrap_or_default();
            // Some prefixes, such as ".", are not valid topic names. In that case, scan from the first topic.
            let first = prefix
                .parse()
                .map_or(Bound::Unbounded, Bound::<TopicName>::Included);
            let from_prefix = maps.by_name.range((first, Bound::Unbounded));
            let candidates = from_prefix
                .skip_while(|(name, _)| name.as_str() < prefix)
                .take_while(|(name, _)| name.as_str().starts_with(prefix));
            let matching = candidates.filter(|(name, _)| pattern.matches(name.as_str()));
            found.extend(matching.filter(|(name, _)| !set.excludes(name)));
        }
        let mut topics: Vec<_> = found.into_values().cloned().collect();
        drop(maps);
        topics.retain(|topic| !topic.name.is_internal() && may_read(&topic.name));
        topics
    }
}

impl MatchedTopics<'_> {
    /// Waits until the set of matching topics changes, or the node shuts down. Cancel safe.
    pub async fn changed(&mut self) {
        while !self.service.node.is_closed() {
            self.changes.changed().await;
            let now = self.service.matching(self.set, self.may_read);
            let ids = now.iter().map(|it| it.id);
            if ids.ne(self.topics.iter().map(|it| it.id)) {
                return;
            }
        }
    }
}

impl CatalogWatcher {
    pub async fn changed(&mut self) {
        tokio::select! {
            biased;
            () = self.applied.changed() => {}
            () = self.inserted.changed() => {}
        }
    }
}

/// Fails if these topics exceed the number of topics or partitions that one read may follow.
pub fn check_followed<'a>(topics: impl Iterator<Item = &'a Arc<Topic>>) -> Result<(), GroupError> {
    let (count, partitions) = topics.fold((0, 0), |(count, partitions), topic| {
        (count + 1, partitions + topic.partitions.len())
    });
    if count <= FOLLOWED_TOPICS_MAX && partitions <= FOLLOWED_PARTITIONS_MAX {
        return Ok(());
    }
    Err(GroupError::Limit(LimitExceeded::Followed {
        topics: FOLLOWED_TOPICS_MAX,
        partitions: FOLLOWED_PARTITIONS_MAX,
    }))
}
