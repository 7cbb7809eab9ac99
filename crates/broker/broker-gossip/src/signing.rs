//! Signed topics: each node signs the batches of its origin log, so that forwarding nodes cannot alter them.
//!
//! The private key is `signing.key` in the data directory, created on first use. The public key is in the catalog.

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use broker_partitions::blocking::unblock;
use broker_partitions::replica::Replica;
use broker_partitions::replica::signer::{BatchSigner, FILE, is_genuine};
use catalog::{Command, PublicKey};
use model::Slot;
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};
use wire::Batch;

use super::Gossip;

const PROPOSE_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct SigningKeyStore {
    dir: PathBuf,
    signer: OnceLock<Arc<BatchSigner>>,
    /// Held while the key file is read or created, so that concurrent callers cannot create two keys.
    file: Arc<Mutex<()>>,
}

impl SigningKeyStore {
    pub(crate) fn new(dir: &Path) -> Self {
        Self {
            dir: dir.to_owned(),
            signer: OnceLock::new(),
            file: Arc::default(),
        }
    }
}

impl Gossip {
    /// Registers this node's public key in the catalog once a signed topic exists. Runs until shutdown.
    pub async fn announce_key(self: Arc<Self>) {
        let mut watcher = self.topics.applied.watcher();
        loop {
            watcher.mark_seen();
            match self.register_key().await {
                Ok(()) => watcher.changed().await,
                Err(why) => {
                    tracing::debug!(why, "could not register this node's signing key; retrying");
                    watcher.unless_changed(sleep(RETRY_INTERVAL)).await;
                }
            }
        }
    }

    pub(crate) async fn signer(&self) -> Result<Arc<BatchSigner>, String> {
        if let Some(signer) = self.signing.signer.get() {
            return Ok(Arc::clone(signer));
        }
        let seed = self.node.random_bytes();
        let dir = self.signing.dir.clone();
        let file = Arc::clone(&self.signing.file);
        let opened = unblock(move || {
            let _one_at_a_time = file.lock();
            BatchSigner::open(&dir, seed)
        });
        let opened = opened.await.map_err(|_| "the node is stopping")?;
        let opened = opened.map_err(|error| format!("{FILE}: {error}"))?;
        Ok(self.signing.signer.get_or_init(|| Arc::new(opened)).clone())
    }

    async fn register_key(&self) -> Result<(), String> {
        let me = self.node.id();
        let catalog = self.node.catalog();
        if !catalog.has_signed() {
            return Ok(());
        }
        let key = self.signer().await?.public;
        let slot = catalog.node(me).map(|node| node.slot);
        let slot = slot.ok_or("this node is not registered yet")?;
        if catalog.keys_of(slot).any(|known| *known == key) {
            return Ok(());
        }
        let proposal = self.node.cluster.propose(Command::AddKey { id: me, key });
        match timeout(PROPOSE_TIMEOUT, proposal).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(error)) => Err(error.to_string()),
            Err(_) => Err("no answer in time".to_owned()),
        }
    }

    /// Verifies received batches, and returns those before the first invalid signature.
    pub(crate) async fn verified(
        &self,
        replica: &Replica,
        mut batches: Vec<Batch>,
    ) -> Result<Vec<Batch>, String> {
        let log = replica.id;
        let catalog = self.node.catalog();
        if batches.is_empty() || !replica.is_origin_log() || !catalog.is_signed(log.topic) {
            return Ok(batches);
        }
        let keys: Vec<PublicKey> = catalog.keys_of(Slot(log.index.0)).copied().collect();
        if keys.is_empty() {
            return Err("the origin node's signing key is not in the catalog yet".to_owned());
        }
        let checked = unblock(move || {
            let changed = batches.iter().position(|it| !is_genuine(log, it, &keys));
            batches.truncate(changed.unwrap_or(batches.len()));
            (batches, changed)
        });
        let (batches, changed) = checked.await.map_err(|_| "the node is stopping")?;
        if changed.is_some() {
            tracing::error!(%log, "rejected a batch whose signature is invalid");
            if batches.is_empty() {
                return Err("the batch's signature is invalid".to_owned());
            }
        }
        Ok(batches)
    }
}
