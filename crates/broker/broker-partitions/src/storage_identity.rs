//! Checks that `hark.db` belongs to this node and is not an old copy.
//!
//! If the catalog assigns this node a partition that `hark.db` does not list, the node creates it empty and may lead
//! it. That is safe only with the newest `hark.db`. So, like the catalog, `hark.db` records the *boot id* that
//! identifies the node's last start. A starting node may open the file only if that id is its current one, or one of
//! the earlier ones that it knows. The file is created before the node's first registration, and never again.

use std::path::Path;

use broker_api::error::{DatabaseMismatch, OpenError};
use catalog::PeerIdentity;
use model::ClusterId;

use crate::metadata::{DatabaseOwner, MetadataDb};

/// The cluster id of a node that has joined none.
pub(crate) const STANDALONE_CLUSTER: ClusterId = ClusterId::from_bytes([0; 16]);

/// Records the current boot in the `hark.db` in `data`. Creates the file if the node was never registered. Blocks.
///
/// Call it after persisting the boot attempt, and before asking the cluster to register the boot.
///
/// # Errors
/// [`OpenError::Foreign`] if the file is missing, stale or from another data directory. Nothing is changed then.
pub fn bind(data: &Path, start: &PeerIdentity) -> Result<(), OpenError> {
    let was_registered = start.incarnation.0 > 0;
    let new_identity = (!was_registered).then(|| *start.storage.as_bytes());
    let metadata = MetadataDb::open(data, new_identity)?;
    let read = |what| move |source| OpenError::Control { what, source };
    let owner = metadata.owner().map_err(read("reading the identity"))?;
    // A node that joins its first cluster keeps its standalone `hark.db`.
    if was_registered || !was_standalone(owner.cluster) {
        check(&owner, start)?;
    }
    let noted = metadata.set_boot(start.storage, start.boot);
    noted.map_err(read("noting the start"))
}

fn check(owner: &DatabaseOwner, start: &PeerIdentity) -> Result<(), OpenError> {
    let knows = |boot| boot == start.boot || start.known_boots.contains(&boot);
    let is_known = owner.boot.is_some_and(knows);
    if owner.storage == start.storage && is_known {
        return Ok(());
    }
    let is_stale = owner.storage == start.storage || owner.boot.is_none();
    Err(OpenError::Foreign(if is_stale {
        DatabaseMismatch::Stale
    } else {
        DatabaseMismatch::OtherDirectory
    }))
}

/// Returns true if a `hark.db` with this cluster id comes from a standalone node. Only such a node imports its topics
/// into the catalog.
pub fn was_standalone(cluster: Option<ClusterId>) -> bool {
    cluster.is_none_or(|cluster| cluster == STANDALONE_CLUSTER)
}
