//! Signed topics: a node signs each batch of its own log, so that no node that hands it on can change it.
//!
//! The key is in the file `signing.key` of the data directory, made when it is first needed. Other nodes find the public
//! half in the catalog.

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use catalog::{Command, PublicKey};
use model::{PartitionId, Slot};
use parking_lot::Mutex;

use tokio::time::{sleep, timeout};
use wire::Batch;

use super::Gossip;
use crate::blocking::unblock;
use crate::replica::signer::{FILE, SEED_BYTES, Signer, is_genuine};
use crate::revision::RevisionWatcher;

/// How long the cluster has to take note of a key, and how long after that it is asked again.
const PATIENCE: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// This node's key, once it is needed.
#[derive(Debug)]
pub(crate) struct Signing {
    dir: PathBuf,
    signer: OnceLock<Arc<Signer>>,
    /// Held while the file is read or made, so that two do not make two keys.
    file: Arc<Mutex<()>>,
}

impl Signing {
    pub(crate) fn new(dir: &Path) -> Self {
        Self {
            dir: dir.to_owned(),
            signer: OnceLock::new(),
            file: Arc::default(),
        }
    }
}

impl Gossip {
    /// Tells the cluster this node's key, once there are signed topics, until it is stopped.
    pub(crate) async fn announce_key(self: Arc<Self>, mut stopped: RevisionWatcher) {
        let mut watcher = self.topics.applied.watcher();
        loop {
            watcher.mark_seen();
            let again = match self.tell_key().await {
                Ok(()) => Duration::MAX,
                Err(why) => {
                    tracing::debug!(why, "the key of this node is not known to the cluster yet");
                    RETRY_INTERVAL
                }
            };
            tokio::select! {
                biased;
                () = stopped.changed() => return,
                () = watcher.changed() => {}
                () = sleep(again) => {}
            }
        }
    }

    pub(crate) async fn signer(&self) -> Result<Arc<Signer>, String> {
        if let Some(signer) = self.signing.signer.get() {
            return Ok(Arc::clone(signer));
        }
        let mut seed = [0; SEED_BYTES];
        self.node.entropy.fill(&mut seed);
        let (dir, file) = (self.signing.dir.clone(), Arc::clone(&self.signing.file));
        let opened = unblock(move || {
            let _one_at_a_time = file.lock();
            Signer::open(&dir, seed)
        });
        let opened = opened.await;
        let opened = opened.map_err(|_| "the node is stopping".to_owned())?;
        let opened = opened.map_err(|error| format!("{FILE}: {error}"))?;
        Ok(Arc::clone(
            self.signing.signer.get_or_init(|| Arc::new(opened)),
        ))
    }

    async fn tell_key(&self) -> Result<(), String> {
        let (me, catalog) = (self.node.id(), self.node.catalog());
        if !catalog.has_signed() {
            return Ok(());
        }
        let key = self.signer().await?.public;
        let slot = catalog.node(me).map(|node| node.slot);
        let slot = slot.ok_or("this node is not registered yet")?;
        if catalog.keys_of(slot).any(|known| *known == key) {
            return Ok(());
        }
        let told = self.node.cluster.propose(Command::AddKey { id: me, key });
        match timeout(PATIENCE, told).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(error)) => Err(error.to_string()),
            Err(_) => Err("no answer in time".to_owned()),
        }
    }

    /// Of batches that another node has sent, those up to the first that its publisher's node has not signed as it is.
    pub(crate) async fn verified(
        &self,
        log: PartitionId,
        mut batches: Vec<Batch>,
    ) -> Result<Vec<Batch>, String> {
        let catalog = self.node.catalog();
        if batches.is_empty() || !catalog.is_signed(log.topic) {
            return Ok(batches);
        }
        let keys: Vec<PublicKey> = catalog.keys_of(Slot(log.index.0)).copied().collect();
        if keys.is_empty() {
            return Err("the key of its node is not known yet".to_owned());
        }
        let checked = unblock(move || {
            let changed = batches.iter().position(|it| !is_genuine(log, it, &keys));
            batches.truncate(changed.unwrap_or(batches.len()));
            (batches, changed)
        });
        let (batches, changed) = checked.await.map_err(|_| "the node is stopping")?;
        if changed.is_some() {
            tracing::error!(%log, "a batch is not as its node has signed it, and is not taken");
            if batches.is_empty() {
                return Err("it is not as its node has signed it".to_owned());
            }
        }
        Ok(batches)
    }
}
