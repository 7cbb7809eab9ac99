//! Binds `hark.db` to the node whose it is, and to the chain of its starts.
//!
//! What `hark.db` does not hold was never made here: a partition that the catalog gives to this node and
//! `hark.db` does not know is made, empty, and led. That is true only of the newest `hark.db`. So it takes
//! part in the chain of starts as the catalog does: it has the last start, and is taken only by one that
//! knows that start. It is made before the node is registered for the first time, and never again.

use std::path::Path;

use catalog::Claim;
use model::ClusterId;

use crate::error::{ForeignData, OpenError};
use crate::metadata::{Metadata, Owner};

/// The cluster id of a node that has joined none.
pub(crate) const ALONE: ClusterId = ClusterId::from_bytes([0; 16]);

/// Notes in the `hark.db` in `data` that it is used by this start from here on; makes it for a node that
/// was never registered. Blocks.
///
/// To be called after the start was written down as tried, and before the cluster is asked to register it.
///
/// # Errors
/// [`OpenError::Foreign`] when it is missing, older than what the node knows of itself, or of another
/// data directory; nothing has changed then.
pub fn bind(data: &Path, start: &Claim) -> Result<(), OpenError> {
    let was_registered = start.incarnation.0 > 0;
    let new_identity = (!was_registered).then(|| *start.storage.as_bytes());
    let metadata = Metadata::open(data, new_identity)?;
    let read = |what| move |source| OpenError::Control { what, source };
    let owner = metadata.owner().map_err(read("reading the identity"))?;
    // One that belongs to no cluster yet comes along.
    if was_registered || !stood_alone(owner.cluster) {
        check(&owner, start)?;
    }
    let noted = metadata.set_start(start.storage, start.boot);
    noted.map_err(read("noting the start"))
}

fn check(owner: &Owner, start: &Claim) -> Result<(), OpenError> {
    let knows = |boot| boot == start.boot || start.known_boots.contains(&boot);
    let is_known = owner.boot.is_some_and(knows);
    if owner.storage == start.storage && is_known {
        return Ok(());
    }
    let is_stale = owner.storage == start.storage || owner.boot.is_none();
    Err(OpenError::Foreign(match is_stale {
        true => ForeignData::Stale,
        false => ForeignData::OtherDirectory,
    }))
}

/// Whether a `hark.db` that follows this cluster is that of a node that stood alone: its topics are to
/// be told to the catalog, those of another cluster are not.
pub(crate) fn stood_alone(cluster: Option<ClusterId>) -> bool {
    cluster.is_none_or(|cluster| cluster == ALONE)
}
