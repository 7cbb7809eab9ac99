//! Determines the id of a node that has an empty data directory and a name from the peers file.
//!
//! A name's position in the peers file determines the node's id only until the file is edited. So the node asks the
//! members for its id before it registers. An offered id is not reserved: the catalog decides the registration, and the
//! node asks again if it loses a race.

use bytes::Bytes;
use catalog::{Catalog, Registration};
use model::{NodeId, StorageId};
use sorted::SortedMap;

use super::messages::{JoinFormat, MessageError, Reader, Writer};

/// The first byte of the request. The request is sent to the `Discover` service, which also handles probes. Releases
/// before 0.3.0 treat it as a probe of an unknown version, and send an empty response.
const VERSION: u8 = 2;

/// Layout: `version u8`, then the fields in this order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct IdRequest {
    storage: StorageId,
    pub name: String,
    address: String,
    preferred: Option<NodeId>,
    /// The first and the last id that the node may get: the id range of its `--site`.
    site: (NodeId, NodeId),
}

/// Layout: `version u8`, the variant's number `u8`, and its id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum IdOffer {
    /// The id of the existing member with this data directory, name or address. A new directory can take over that id
    /// only after `hark node replace`.
    Member(NodeId),
    Free(NodeId),
    SiteFull,
}

impl IdRequest {
    pub(crate) fn new(name: String, registration: &Registration) -> Self {
        let ids = registration.site.ids();
        Self {
            storage: registration.storage,
            name,
            address: registration.addresses.peer.clone(),
            preferred: registration.id,
            site: (NodeId(*ids.start()), NodeId(*ids.end())),
        }
    }

    /// Returns a request that matches only the member with this data directory. Its name and address are placeholders
    /// that no node can have.
    pub(crate) fn of_directory(storage: StorageId) -> Self {
        Self {
            storage,
            name: " ".to_owned(),
            address: " ".to_owned(),
            preferred: None,
            site: (NodeId(0), NodeId(0)),
        }
    }

    pub(crate) fn encode(&self) -> Bytes {
        Writer::default().u8(VERSION).put(self).finish().into()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, MessageError> {
        Ok(Reader::new(bytes).version(VERSION)?.last()?)
    }

    /// Chooses the id to offer. Runs on a member. `names` holds the names of the cluster's nodes.
    pub(crate) fn offer(&self, catalog: &Catalog, names: &SortedMap<NodeId, String>) -> IdOffer {
        let mut nodes = catalog.nodes();
        let member = (catalog.node_of_storage(self.storage))
            .or_else(|| {
                catalog
                    .nodes()
                    .find(|it| names.get(&it.id) == Some(&self.name))
            })
            .or_else(|| nodes.find(|it| it.addresses.peer == self.address));
        if let Some(member) = member {
            return IdOffer::Member(member.id);
        }
        let (NodeId(first), NodeId(last)) = self.site;
        let mut ids = self.preferred.into_iter().chain((first..=last).map(NodeId));
        let free = ids.find(|id| catalog.node(*id).is_none() && !catalog.is_removed(*id));
        free.map_or(IdOffer::SiteFull, IdOffer::Free)
    }
}

impl IdOffer {
    pub(crate) const fn id(self) -> Option<NodeId> {
        match self {
            Self::Member(id) | Self::Free(id) => Some(id),
            Self::SiteFull => None,
        }
    }

    pub(crate) fn encode(self) -> Bytes {
        Writer::default().u8(VERSION).put(&self).finish().into()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, MessageError> {
        Ok(Reader::new(bytes).version(VERSION)?.last()?)
    }
}

wire::coded! { JoinFormat:
    struct IdRequest { storage, name, address, preferred, site }
    enum IdOffer { 0 => Member(id), 1 => Free(id), 2 => SiteFull }
}

#[cfg(test)]
mod tests {

    use super::super::messages::ProbeRequest;
    use super::*;
    use crate::fixtures::{catalog_of, registration};

    #[test]
    fn a_known_node_gets_its_id_and_a_new_one_a_free_id() {
        use IdOffer::{Free, Member};
        let catalog = catalog_of(&[registration(1, 0, "b:1"), registration(2, 1, "c:1")]);
        let names = SortedMap::from([(NodeId(0), "B".to_owned())]);
        let cases = [
            ("A", registration(3, 0, "a:1"), Free(NodeId(2))),
            ("F", registration(3, 5, "f:1"), Free(NodeId(5))),
            ("B", registration(3, 1, "moved:1"), Member(NodeId(0))),
            ("C", registration(3, 2, "c:1"), Member(NodeId(1))),
            ("D", registration(2, 3, "moved:1"), Member(NodeId(1))),
        ];
        for (name, registration, expected) in cases {
            let sent = IdRequest::new(name.to_owned(), &registration).encode();
            assert!(ProbeRequest::decode(&sent).is_err());
            let offer = IdRequest::decode(&sent).unwrap().offer(&catalog, &names);
            assert_eq!(IdOffer::decode(&offer.encode()), Ok(expected), "{name}");
            assert!((0..sent.len()).all(|end| IdRequest::decode(&sent[..end]).is_err()));
        }
    }
}
