//! Whether this node may acknowledge anything: once the cluster has registered its start, and not before.
//!
//! A node that starts while no majority answers cannot know whether its data directory is still *the* one:
//! it may be a copy, or was given up meanwhile. What it holds was acknowledged once, so it is read. What it
//! would take now could be refused with it later, so it takes nothing.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use model::{BootId, StorageId};

use crate::error::NotRegistered;
use crate::seams::Cluster;

/// Whether the cluster has registered this start.
#[derive(Debug)]
pub(crate) struct Registration {
    cluster: Arc<dyn Cluster>,
    /// As `hark.db` has it.
    pub(crate) start: (StorageId, BootId),
    /// It stays so: the process ends if another one takes its place.
    is_registered: AtomicBool,
}

impl Registration {
    /// For the start that `hark.db` was bound to.
    pub(crate) fn new(cluster: Arc<dyn Cluster>, storage: StorageId, boot: BootId) -> Self {
        Self {
            cluster,
            start: (storage, boot),
            is_registered: AtomicBool::new(false),
        }
    }

    /// What is waited for, as in "waiting for …"; none once this start is registered.
    pub(crate) fn waits_for(&self) -> Option<String> {
        self.check().err().map(|why| why.to_string())
    }

    /// The same for what a node may take on its own: it waits for nobody, but ends when another process has taken
    /// its place.
    pub(crate) fn check_alone(&self) -> Result<(), NotRegistered> {
        match self.cluster.waits_for() {
            Some(_) => Ok(()),
            None => self.check(),
        }
    }

    /// To be asked before anything is taken that will be acknowledged.
    pub(crate) fn check(&self) -> Result<(), NotRegistered> {
        if self.is_registered.load(Ordering::Relaxed) {
            return Ok(());
        }
        if let Some(why) = self.cluster.waits_for() {
            return Err(NotRegistered::Reported(why.into()));
        }
        let catalog = self.cluster.catalog();
        let me = catalog.node(self.cluster.me());
        if me.map(|node| (node.storage, node.boot)) != Some(self.start) {
            return Err(NotRegistered::Replaced);
        }
        self.is_registered.store(true, Ordering::Relaxed);
        Ok(())
    }
}
