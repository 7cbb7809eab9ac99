//! Keeps a node from acknowledging writes until the cluster has registered its *boot*, the current start of its
//! process.
//!
//! A node that starts without a majority cannot know whether its data directory is still valid: the directory may be a
//! copy, or the node may have been replaced. The node still serves reads, because its stored records were acknowledged.
//! It rejects writes, because new records could later be discarded together with the directory.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use broker_api::environment::Cluster;
use broker_api::error::RegistrationBlocker;
use model::{BootId, StorageId};
use replica::continuity::Continuity;

#[derive(Debug)]
pub struct RegistrationState {
    cluster: Arc<dyn Cluster>,
    /// The identity of this boot, as recorded in `hark.db`.
    pub start: (StorageId, BootId),
    pub continuity: Continuity,
    /// True once this boot is registered. It is never reset: if another process registers as this node, this process
    /// exits.
    is_registered: AtomicBool,
    /// True while this node runs on a copied directory, and does not know yet whether the whole cluster was restored
    /// from backups.
    pub is_copy_unchecked: AtomicBool,
}

impl RegistrationState {
    pub fn new(
        cluster: Arc<dyn Cluster>,
        storage: StorageId,
        boot: BootId,
        continuity: Continuity,
    ) -> Self {
        Self {
            cluster,
            start: (storage, boot),
            continuity,
            is_registered: AtomicBool::new(false),
            is_copy_unchecked: AtomicBool::new(false),
        }
    }

    /// Returns the step that registration waits for, or `None` once this boot is registered.
    pub fn waits_for(&self) -> Option<String> {
        self.check().err().map(|why| why.to_string())
    }

    /// Checks the registration for writes that need no majority. Succeeds while registration is pending, and fails only
    /// if another process has replaced this one.
    pub fn check_not_replaced(&self) -> Result<(), RegistrationBlocker> {
        match self.cluster.waits_for() {
            Some(_) => Ok(()),
            None => self.check_boot(),
        }
    }

    /// Checks that this boot is registered. Call it before accepting any write that will be acknowledged.
    pub fn check(&self) -> Result<(), RegistrationBlocker> {
        if self.is_registered.load(Ordering::Relaxed) {
            return Ok(());
        }
        self.check_boot()?;
        if self.is_copy_unchecked.load(Ordering::SeqCst) {
            let what = "the check whether the whole cluster was restored from copies";
            return Err(RegistrationBlocker::Reported(what.into()));
        }
        self.is_registered.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Checks only that the catalog lists this boot.
    pub fn check_boot(&self) -> Result<(), RegistrationBlocker> {
        if self.is_registered.load(Ordering::Relaxed) {
            return Ok(());
        }
        if let Some(why) = self.cluster.waits_for() {
            return Err(RegistrationBlocker::Reported(why.into()));
        }
        let catalog = self.cluster.catalog();
        let me = catalog.node(self.cluster.me());
        if me.map(|node| (node.storage, node.boot)) != Some(self.start) {
            return Err(RegistrationBlocker::Replaced);
        }
        Ok(())
    }
}
