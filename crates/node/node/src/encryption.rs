//! Keeps the records of an encrypted cluster away from nodes that do not encrypt. Members refuse such a node when it joins.

use catalog::{Encryption, EncryptionRefusal};
use control::Control;
use peer::{Peers, Target};
use sorted::SortedSet;
use tasks::join_all;

use crate::PeerAddress;
use crate::join::CLAIM_TIMEOUT;

/// Fails if this node is about to found a cluster without an encryption key, while one of its peers has a key. The
/// founder must check this itself, because no member exists yet that could refuse it.
pub(crate) async fn check_founder(
    control: &Control,
    peers: &Peers,
    addresses: impl Future<Output = SortedSet<PeerAddress>>,
) -> Result<(), EncryptionRefusal> {
    if Encryption::of(control.boot()) != Some(Encryption::Off) {
        return Ok(());
    }
    let has_key = async |address: PeerAddress| {
        let claim = peers
            .who(&Target::anybody(address.to_string()), CLAIM_TIMEOUT)
            .await;
        claim.is_ok_and(|claim| Encryption::of(claim.boot) == Some(Encryption::On))
    };
    let keys = join_all(addresses.await.into_iter().map(has_key)).await;
    if keys.contains(&true) {
        Err(EncryptionRefusal::NoKey)
    } else {
        Ok(())
    }
}

/// Logs a warning that lists the nodes that do not encrypt although others do. Logs it again whenever that list
/// changes.
pub(crate) async fn warn_while_mixed(control: Control) {
    let mut catalogs = control.watch();
    let mut logged = None;
    loop {
        let unencrypted = catalogs.borrow_and_update().unencrypted_nodes();
        if let Some(nodes) = unencrypted.as_ref().filter(|_| unencrypted != logged) {
            tracing::warn!("{nodes}");
        }
        logged = unencrypted;
        if catalogs.changed().await.is_err() {
            return;
        }
    }
}
