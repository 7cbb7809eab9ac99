//! Compaction: of each key a topic keeps the newest record.
//!
//! Every node works on its own copies, one log after the other, once enough was written since the last time. It goes
//! through what is new, notes where each key stands last, and rewrites finished parts without the records that are
//! followed by a newer one. Only what is committed counts: nothing newer can be taken back. Offsets never change.

mod newest;
mod survivors;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use model::{Offset, PartitionId};
use seglog::{Health, Part, Store, StoreError};

use self::newest::Newest;
use self::survivors::{Limits, Survivors};
use super::Retention;
use crate::replica::Replica;
use crate::revision::{RevisionWatcher, every};
use crate::topic::Topic;

/// How long a record stays that says that its key was deleted. A copy that was away for longer may not hear of it.
const DELETIONS_KEPT: Duration = Duration::from_secs(7 * 24 * 3600);

/// What is known of a log since this start.
#[derive(Debug, Default)]
struct Known {
    /// Where its finished parts ended at the last look. What is younger may still be sent again by its producers.
    finished: Offset,
    /// Before this, no key stands twice.
    clean: Offset,
}

impl Retention {
    /// Compacts from time to time until it is stopped.
    pub(crate) async fn compact_regularly(self: Arc<Self>, mut stopped: RevisionWatcher) {
        let mut ticks = every(self.node.options.retention_interval);
        let mut known = BTreeMap::new();
        while stopped.unless_changed(ticks.tick()).await.is_some() {
            tokio::select! {
                biased;
                () = stopped.changed() => return,
                () = self.compact_all(&mut known) => {}
            }
        }
    }

    async fn compact_all(&self, known: &mut BTreeMap<PartitionId, Known>) {
        let catalog = self.node.catalog();
        let mut topics = self.topics.with_internal();
        topics.retain(|topic| catalog.is_compacted(topic.id) && !topic.is_deleted());
        let is_there = |id: &PartitionId| topics.iter().any(|topic| topic.id == id.topic);
        known.retain(|id, _| is_there(id));
        for topic in &topics {
            for log in topic.replicas() {
                let known = known.entry(log.id).or_default();
                if let Err(why) = self.compact(topic, &log, known).await {
                    tracing::warn!(topic = %topic.name, partition = %log.id.index, why, "not compacted; it is tried again later");
                }
            }
        }
    }

    async fn compact(
        &self,
        topic: &Arc<Topic>,
        log: &Arc<Replica>,
        known: &mut Known,
    ) -> Result<(), String> {
        let parts = self.finished_parts(log, Offset::MAX).await?;
        let finished = parts.last().map_or(Offset::ZERO, |part| part.offsets.end);
        let finished = std::mem::replace(&mut known.finished, finished);
        let bytes = |is_wanted: &dyn Fn(&Part) -> bool| -> u64 {
            let wanted = parts.iter().filter(|part| is_wanted(part));
            wanted.map(|part| part.bytes).sum()
        };
        let clean = bytes(&|part| part.offsets.end <= known.clean);
        let new = bytes(&|part| part.offsets.end > known.clean && part.offsets.end <= finished);
        let is_full = self.node.store.health() == Health::Full;
        // So it writes at most a few times as much as publishers do, unless it makes room for them.
        if new == 0 || 2 * new < clean && !is_full {
            return Ok(());
        }
        // What a start has to know of producers must not depend on batches that are rewritten.
        if !self.topics.save_producers().await {
            return Err("the producers are not saved".to_owned());
        }
        let before = log.bytes();
        while known.clean < finished {
            let (from, committed) = (known.clean.max(log.start()), log.end());
            let newest = self.reading(log, move |store, id| {
                Newest::find(store, id, from..committed)
            });
            let newest = newest.await?;
            let end = newest.end;
            if end <= known.clean {
                return Err("nothing can be read of it".to_owned());
            }
            let pass = Pass {
                topic: Arc::clone(topic),
                log: Arc::clone(log),
                newest: Arc::new(newest),
                is_full,
            };
            self.rewrite(&pass, finished).await?;
            known.clean = end.min(finished);
        }
        let measured = Arc::clone(log);
        let measured = self
            .node
            .on_disk(move |store| measured.measure(store))
            .await;
        measured.map_err(|error| error.to_string())?;
        tracing::info!(topic = %topic.name, partition = %log.id.index, before, after = log.bytes(), "compacted");
        Ok(())
    }

    /// Those that are committed and end here or before.
    async fn finished_parts(&self, log: &Replica, end: Offset) -> Result<Vec<Part>, String> {
        let (id, end) = (log.id, end.min(log.end()));
        let mut parts = self
            .node
            .try_on_disk(move |store| store.finished(id))
            .await?;
        parts.retain(|part| part.offsets.end <= end);
        Ok(parts)
    }

    /// Rewrites the parts that lose records, the oldest first, so that a key's deletion never goes before what it
    /// deletes. Small ones that follow each other become one.
    ///
    /// On a full disk each part is written alone, because only a little fits, and those that do not fit stay as they
    /// are. So deletions stay too.
    async fn rewrite(&self, pass: &Pass, finished: Offset) -> Result<(), String> {
        let segment_bytes = pass.topic.effective().of_store().segment_bytes_max();
        let (mut run, mut is_complete) = (Run::default(), true);
        for part in self.finished_parts(&pass.log, finished).await? {
            let weighed = self.surviving(pass, part.offsets.clone(), |survivors| {
                let mut bytes = 0;
                for batch in survivors.by_ref() {
                    bytes += batch.map_err(|error| error.to_string())?.bytes().len() as u64;
                }
                Ok((bytes, survivors.is_changed()))
            });
            let (bytes, is_changed) = weighed.await?;
            let is_enough = pass.is_full || run.bytes + bytes > segment_bytes;
            if is_enough || run.offsets.end != part.offsets.start {
                is_complete &= self.replace(pass, std::mem::take(&mut run)).await?;
                run.offsets.start = part.offsets.start;
            }
            run.offsets.end = part.offsets.end;
            run.bytes += bytes;
            run.parts += 1;
            run.is_changed |= is_changed;
        }
        is_complete &= self.replace(pass, run).await?;
        if is_complete {
            Ok(())
        } else {
            Err("the disk is full".to_owned())
        }
    }

    /// False if there is no room for what stays.
    async fn replace(&self, pass: &Pass, run: Run) -> Result<bool, String> {
        if !run.is_changed && run.parts < 2 {
            return Ok(true);
        }
        let (log, offsets, is_full) = (Arc::clone(&pass.log), run.offsets.clone(), pass.is_full);
        self.surviving(pass, run.offsets, move |survivors| {
            let store = survivors.store;
            let replaced = store.replace(log.id, offsets, survivors);
            log.cache.partial.forget();
            match replaced {
                Ok(()) => Ok(true),
                Err(StoreError::Full) if is_full => Ok(false),
                Err(error) => Err(error.to_string()),
            }
        })
        .await
    }

    /// Does something with what stays of these offsets, off the async workers.
    async fn surviving<T: Send + 'static>(
        &self,
        pass: &Pass,
        offsets: Range<Offset>,
        work: impl FnOnce(&mut Survivors<'_>) -> Result<T, String> + Send + 'static,
    ) -> Result<T, String> {
        let (topic, newest) = (Arc::clone(&pass.topic), Arc::clone(&pass.newest));
        let start = pass.log.start();
        // What a deletion is for may stand in another log, or in what the topic was before.
        let is_all =
            !pass.is_full && topic.places_keys() && self.topics.predecessors_of(&topic).is_empty();
        let retention = topic.effective().retention;
        // An older one of the same key may have to stay on a full disk, and would be the newest then.
        let retention = retention.filter(|_| !pass.is_full);
        let deletions_kept = is_all.then_some(DELETIONS_KEPT);
        let older_than =
            |age: Option<Duration>| age.map_or(Offset::ZERO, |age| self.older_than(&pass.log, age));
        let limits = Limits {
            drop_deletions_before: older_than(deletions_kept),
            drop_before: older_than(retention),
        };
        self.reading(&pass.log, move |store, id| {
            let duplicates = topic.duplicates();
            let is_whole = |base| duplicates.is_some_and(|it| it.has_duplicate((id.index, base)));
            let mut survivors = Survivors::new(store, id, start, offsets);
            survivors.judge(&newest, limits, &is_whole);
            work(&mut survivors)
        })
        .await
    }

    async fn reading<T: Send + 'static>(
        &self,
        log: &Replica,
        read: impl FnOnce(&dyn Store, PartitionId) -> Result<T, String> + Send + 'static,
    ) -> Result<T, String> {
        let id = log.id;
        let read = self.node.on_disk(move |store| read(store, id)).await;
        read.map_err(|error| error.to_string())?
    }
}

/// One walk over the finished parts of a log.
struct Pass {
    topic: Arc<Topic>,
    log: Arc<Replica>,
    newest: Arc<Newest>,
    /// The disk was full when it began.
    is_full: bool,
}

/// Parts that follow each other and become one.
#[derive(Debug)]
struct Run {
    offsets: Range<Offset>,
    /// What stays of them.
    bytes: u64,
    parts: usize,
    is_changed: bool,
}

impl Default for Run {
    fn default() -> Self {
        Self {
            offsets: Offset::ZERO..Offset::ZERO,
            bytes: 0,
            parts: 0,
            is_changed: false,
        }
    }
}
