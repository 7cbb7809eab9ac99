//! Reads what a broker needs from the disk before its services start.
//!
//! What the store holds of which topics stands in `hark.db`, which topics there are in the catalog, and
//! their ends in the store. What idempotent producers wrote is the last snapshot in `hark.db` and,
//! behind it, the headers of the batches written since: about
//! [`PRODUCER_REPLAY_BYTES_MAX`](model::limits::PRODUCER_REPLAY_BYTES_MAX), whatever the size of the
//! log, because a snapshot is taken whenever so much has come. Partitions that no idempotent
//! producer has ever written to are not read at all.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use model::{BootId, PartitionId, TopicId};
use seglog::Store;

use crate::api::BrokerOptions;
use crate::api::settings::{check_settings, effective};
use crate::blocking::unblock;
use crate::bond::stood_alone;
use crate::error::{Corruption, ForeignData, OpenError};
use crate::groups::old_log;
use crate::metadata::rows::SavedAges;
use crate::metadata::{Metadata, Owner, TopicRow, provisional};
use crate::node::Seams;
use crate::node::registration::Registration;
use crate::seams::Cluster;
use crate::topics::applied::Inventory;
use crate::topics::internal::defaults_of;

/// The parts that were restored from the disk.
pub(crate) struct Restored {
    pub(crate) metadata: Metadata,
    pub(crate) registration: Registration,
    pub(crate) inventory: Inventory,
    pub(crate) ages: SavedAges,
    pub(crate) provisional: Vec<provisional::Entry>,
}

pub(crate) async fn restore(
    data: &Path,
    seams: &Seams,
    options: &BrokerOptions,
) -> Result<Restored, OpenError> {
    check_settings(&options.topic_defaults).map_err(OpenError::Defaults)?;
    let opening = Opening {
        store: Arc::clone(&seams.store),
        cluster: Arc::clone(&seams.cluster),
        options: options.clone(),
    };
    let data = data.to_owned();
    let restored = unblock(move || opening.restore(&data)).await;
    restored.map_err(|_| OpenError::Corrupt(Corruption::Interrupted))?
}

struct Opening {
    store: Arc<dyn Store>,
    cluster: Arc<dyn Cluster>,
    options: BrokerOptions,
}

impl Opening {
    /// Runs off the async workers: it reads and may write.
    fn restore(&self, data: &Path) -> Result<Restored, OpenError> {
        let metadata = Metadata::open(data, None)?;
        let read = |what| move |source| OpenError::Control { what, source };
        let owner = metadata.owner().map_err(read("reading the identity"))?;
        let boot = self.check_owner(&owner)?;
        metadata
            .set_opened()
            .map_err(read("noting that it is used"))?;
        metadata
            .set_topic_defaults(&self.options.topic_defaults)
            .map_err(read("writing the defaults for topics"))?;
        let rows = metadata.topics().map_err(read("reading topics"))?;
        let saved = metadata
            .saved_producers()
            .map_err(read("reading producers"))?;
        let ages = metadata.ages().map_err(read("reading ages"))?;
        let provisional = metadata
            .unresolved_provisional()
            .map_err(read("reading provisional topics"))?;
        self.check_partitions(&rows)?;
        self.apply_settings(&rows, &metadata)?;
        let saved = saved.into_iter().map(|saved| (saved.partition, saved));
        Ok(Restored {
            metadata,
            registration: Registration::new(Arc::clone(&self.cluster), owner.storage, boot),
            ages,
            provisional,
            inventory: Inventory {
                rows,
                saved_producers: saved.collect(),
                is_import_due: stood_alone(owner.cluster),
                undropped: BTreeSet::new(),
                slots: 0,
            },
        })
    }

    /// The start that the cluster has registered is the one that [`bind`](crate::bind) has noted: what is
    /// not in this `hark.db` was never made here. One that was just made knows of no records. While the
    /// registration is waited for only the directory is compared; nothing is taken before the rest was.
    /// Gives the start.
    fn check_owner(&self, owner: &Owner) -> Result<BootId, OpenError> {
        // Before the catalog, which has it by the time that nothing is waited for.
        let is_waiting = self.cluster.waits_for().is_some();
        let catalog = self.cluster.catalog();
        let is_mine = |boot| {
            let me = catalog.node(self.cluster.me());
            me.is_some_and(|me| me.storage == owner.storage && (is_waiting || me.boot == boot))
        };
        let Some(boot) = owner.boot.filter(|boot| is_mine(*boot)) else {
            return Err(OpenError::Foreign(ForeignData::Replaced));
        };
        let is_of_users = |id: &PartitionId| *id != old_log();
        if owner.is_opened || !self.store.partitions().iter().any(is_of_users) {
            return Ok(boot);
        }
        Err(OpenError::Corrupt(Corruption::RecordsWithoutMetadata))
    }

    /// A topic whose partitions the store does not have lost its records: that must not look like
    /// an empty topic.
    fn check_partitions(&self, rows: &BTreeMap<TopicId, TopicRow>) -> Result<(), OpenError> {
        let held: BTreeSet<PartitionId> = self.store.partitions().into_iter().collect();
        for row in rows.values() {
            if let Some(missing) = row.held_ids().iter().find(|id| !held.contains(id)) {
                return Err(OpenError::Corrupt(Corruption::MissingPartition {
                    topic: row.name.clone(),
                    partition: missing.index,
                }));
            }
        }
        Ok(())
    }

    /// Tells the store of settings that it may not know: of topics changed just before a crash, and
    /// of all that follow the node's defaults when those are new.
    fn apply_settings(
        &self,
        rows: &BTreeMap<TopicId, TopicRow>,
        metadata: &Metadata,
    ) -> Result<(), OpenError> {
        let mut told = false;
        for row in rows.values().filter(|row| !row.applied) {
            let defaults = defaults_of(&row.name, &self.options);
            let settings = effective(&row.settings, &defaults);
            self.store
                .create_partitions(&row.held_ids(), settings.of_store())?;
            told = true;
        }
        if told {
            let what = "noting that settings were applied";
            let marked = metadata.mark_all_applied();
            marked.map_err(|source| OpenError::Control { what, source })?;
        }
        Ok(())
    }
}
