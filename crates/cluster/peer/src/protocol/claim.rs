//! The wire format of a node's claimed identity.

use catalog::PeerIdentity;
use model::limits::KNOWN_BOOTS_MAX;
use wire::codec::{Coded, DecodeError};

use super::{Protocol, Reader, Writer};

/// Layout: storage id, boot id, cluster id (zeros if absent), node id (`u16`, 0 if absent), incarnation (`u64`), the
/// count of earlier boots (`u8`), and their ids.
///
/// Decoding always yields `Some` for the cluster id and the node id. The decoder of the hello message then clears the
/// ids that its flags mark as absent.
impl Coded<Protocol> for PeerIdentity {
    fn write(&self, to: &mut Writer) {
        let boots = self.known_boots.iter().take(KNOWN_BOOTS_MAX);
        to.put(&self.storage)
            .put(&self.boot)
            .put(&self.cluster.map_or([0; 16], |id| *id.as_bytes()))
            .put(&self.id.map_or(0, |id| id.0))
            .put(&self.incarnation)
            .u8(u8::try_from(boots.len()).unwrap_or(u8::MAX))
            .items(boots);
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            storage: from.get()?,
            boot: from.get()?,
            cluster: Some(from.get()?),
            id: Some(from.get()?),
            incarnation: from.get()?,
            known_boots: {
                let count = usize::from(from.u8()?);
                from.check(count <= KNOWN_BOOTS_MAX, "count of boots")?;
                from.items(count)?
            },
        })
    }
}
