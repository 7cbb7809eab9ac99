//! A node's persistent identity, and the history of its *boots* (the starts of its process).

use catalog::{PeerIdentity, RaftId};
use model::{BootId, ClusterId, Incarnation, NodeId, StorageId, limits};
use wire::codec::DecodeError;

use crate::codec::{RaftFormat, Reader, Writer, seal, unseal};

/// A node's identity. Changes are persisted before they are visible to other nodes.
///
/// Every boot (start of the process) generates a new random [`BootId`]. It is stored as *tried* before the cluster is
/// asked to register it, and as *confirmed* afterwards. If two processes run on copies of one directory, the cluster
/// admits only the process whose history contains the last registered boot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// The id of the data directory, assigned at its creation.
    pub storage: StorageId,
    /// Set once the node has founded or joined a cluster.
    pub member: Option<Member>,
    /// True while this node is founding a cluster, so that founding resumes after a crash.
    pub(crate) founding: bool,
    /// The last boot that the cluster is known to have registered.
    pub confirmed: Option<ConfirmedBoot>,
    /// The boots after `confirmed` whose registration has an unknown outcome, oldest first.
    pub(crate) tried: Vec<BootId>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Member {
    pub cluster: ClusterId,
    pub raft_id: RaftId,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ConfirmedBoot {
    pub boot: BootId,
    pub incarnation: Incarnation,
}

impl Identity {
    pub(crate) const fn new(storage: StorageId) -> Self {
        Self {
            storage,
            member: None,
            founding: false,
            confirmed: None,
            tried: Vec::new(),
        }
    }

    pub fn node(&self) -> Option<NodeId> {
        self.member.map(|member| member.raft_id.node())
    }

    /// Returns the identity that the process of `boot` presents in handshakes.
    #[inline]
    pub(crate) fn claim(&self, boot: BootId) -> PeerIdentity {
        PeerIdentity {
            cluster: self.member.map(|member| member.cluster),
            id: self.node(),
            storage: self.storage,
            boot,
            known_boots: self.known_boots(boot),
            incarnation: self
                .confirmed
                .map_or_else(Incarnation::default, |confirmed| confirmed.incarnation),
        }
    }

    /// Returns the ids of this node's earlier boots that the catalog may have as its latest: the confirmed one, and
    /// those tried since.
    #[inline]
    pub(crate) fn known_boots(&self, boot: BootId) -> Vec<BootId> {
        let tried = self.tried.iter().copied();
        let confirmed = self.confirmed.map(|confirmed| confirmed.boot);
        let known = confirmed.into_iter().chain(tried);
        known.filter(|known| *known != boot).collect()
    }

    /// Records that `boot` is about to be registered. If the list is full, evicts the second oldest entry, which is the
    /// least likely to have been registered.
    pub(crate) fn try_boot(&mut self, boot: BootId) {
        let is_confirmed = self.confirmed.is_some_and(|known| known.boot == boot);
        if is_confirmed || self.tried.contains(&boot) {
            return;
        }
        if self.tried.len() >= TRIED_MAX {
            self.tried.remove(1);
        }
        self.tried.push(boot);
    }

    pub(crate) fn confirm(&mut self, boot: BootId, incarnation: Incarnation) {
        self.confirmed = Some(ConfirmedBoot { boot, incarnation });
        self.tried.clear();
    }

    /// Changes the identity's cluster id to that of a recovered cluster.
    ///
    /// That cluster's catalog may have any of `boots` (oldest first) as this node's latest boot. So the newest of them
    /// are added to `tried`, as far as it has room, to keep the node from being rejected as a stale copy.
    pub(crate) fn moved_to(
        mut self,
        cluster: ClusterId,
        boots: impl IntoIterator<Item = BootId>,
    ) -> Self {
        if let Some(member) = &mut self.member {
            member.cluster = cluster;
        }
        let confirmed = self.confirmed.map(|confirmed| confirmed.boot);
        let is_known = |start: &BootId| confirmed == Some(*start) || self.tried.contains(start);
        let mut earlier: Vec<BootId> = boots.into_iter().collect();
        earlier.retain(|start| !is_known(start));
        let room = TRIED_MAX.saturating_sub(self.tried.len()).max(1);
        let last = earlier.split_off(earlier.len().saturating_sub(room));
        self.tried.splice(0..0, last);
        if self.tried.len() > TRIED_MAX {
            self.tried.remove(1);
        }
        self
    }

    /// Encodes the identity for storage: version `u8` (1), storage id, optional member (cluster id, Raft id `u64`),
    /// founding `u8`, optional confirmed boot (boot id, incarnation `u64`), the count of tried boots `u16`, their ids,
    /// and a checksum.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut to = Writer::default();
        to.u8(VERSION)
            .put(&self.storage)
            .put(&self.member)
            .put(&self.founding)
            .put(&self.confirmed)
            .put(&u16::try_from(self.tried.len()).unwrap_or(u16::MAX))
            .items(&self.tried);
        seal(to.finish())
    }

    pub(crate) fn decode(bytes: Vec<u8>) -> Result<Self, DecodeError> {
        let bytes = unseal(bytes)?;
        let mut from = Reader::new(&bytes).version(VERSION)?;
        let identity = Self {
            storage: from.get()?,
            member: from.get()?,
            founding: from.get()?,
            confirmed: from.get()?,
            tried: from.get().and_then(|count: u16| from.items(count.into()))?,
        };
        from.finish().map(|()| identity)
    }
}

const VERSION: u8 = 1;

/// The maximum number of tried boots. A registration may list `KNOWN_BOOTS_MAX` boots, and one of them is the confirmed
/// boot.
const TRIED_MAX: usize = limits::KNOWN_BOOTS_MAX - 1;

wire::coded! { RaftFormat:
    struct Member { cluster, raft_id }
    struct ConfirmedBoot { boot, incarnation }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn boot(n: u8) -> BootId {
        BootId::from_bytes([n; 16])
    }

    #[test]
    fn encoding_round_trips() {
        let mut identity = Identity::new(StorageId::from_bytes([7; 16]));
        assert_eq!(Identity::decode(identity.encode()), Ok(identity.clone()));
        identity.member = Some(Member {
            cluster: ClusterId::from_bytes([9; 16]),
            raft_id: RaftId(5 << 16 | 3),
        });
        identity.founding = true;
        identity.confirm(boot(1), Incarnation(4));
        identity.try_boot(boot(2));
        identity.try_boot(boot(3));
        let bytes = identity.encode();
        assert_eq!(Identity::decode(bytes.clone()), Ok(identity));
        for cut in 0..bytes.len() {
            assert!(Identity::decode(bytes[..cut].to_vec()).is_err(), "{cut}");
        }
        for at in 0..bytes.len() {
            let mut flipped = bytes.clone();
            flipped[at] ^= 0x10;
            assert!(Identity::decode(flipped).is_err(), "{at}");
        }
    }

    #[test]
    fn a_boot_with_an_unknown_outcome_stays_in_the_history() {
        let mut identity = Identity::new(StorageId::from_bytes([7; 16]));
        identity.confirm(boot(1), Incarnation(4));
        identity.try_boot(boot(2));
        identity.try_boot(boot(3));
        identity.try_boot(boot(4));
        assert_eq!(identity.known_boots(boot(4)), [boot(1), boot(2), boot(3)]);
        identity.confirm(boot(4), Incarnation(7));
        assert_eq!(identity.known_boots(boot(5)), [boot(4)]);
        let claim = identity.claim(boot(5));
        assert_eq!((claim.boot, claim.incarnation), (boot(5), Incarnation(7)));
    }

    #[test]
    fn unconfirmed_boots_are_bounded_and_the_first_is_kept() {
        let mut identity = Identity::new(StorageId::from_bytes([7; 16]));
        for n in 0..200 {
            identity.try_boot(boot(n));
        }
        assert_eq!(identity.known_boots(boot(200)).len(), TRIED_MAX);
        assert_eq!(identity.tried.first(), Some(&boot(0)));
        assert_eq!(identity.tried.last(), Some(&boot(199)));
    }
}
