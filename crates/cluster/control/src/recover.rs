//! Disaster recovery: restarts the cluster from one survivor after a majority of the voters is permanently lost.
//!
//! Recovery works on the store of a stopped node. The survivor keeps its whole log, including entries that it does not
//! know to be committed, because the lost nodes may have committed them. It becomes the only voter of a cluster with a
//! new [id](model::ClusterLineage).
//!
//! **Safety.** Another survivor, or a lost node that reappears, may hold entries that conflict with the recovered log.
//! Nodes with different cluster ids refuse each other's connections, so such a node can neither vote nor replicate
//! until it has [rejoined](StoppedNode::rejoin), which erases its Raft state. It may then keep its Raft id, because
//! that id has never voted in the recovered cluster.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use catalog::{Catalog, Command, RaftId};
use model::{BootId, ClusterId, ClusterLineage};
use openraft::storage::{RaftLogStorage, RaftStateMachine};
use openraft::{EntryPayload, RaftLogReader};
use sorted::SortedSet;
use thiserror::Error;

use crate::codec::sealed;
use crate::dedup::DedupCache;
use crate::identity::{Identity, Member};
use crate::log::LogStore;
use crate::raft_types::{Entry, Membership, Position, Snapshot, SnapshotMeta, StoredMembership};
use crate::runtime::RuntimeScope;
use crate::state_machine::{AppliedChannels, StateMachine};
use crate::writer::Writer;
use crate::{Change, Key, SavedState, Store, StoreError, snapshot};

/// The Raft state of a stopped node.
#[derive(Debug)]
pub struct StoppedNode {
    store: Arc<dyn Store>,
    identity: Identity,
    member: Member,
    last: Option<Position>,
    committed: Option<u64>,
    voters: SortedSet<RaftId>,
    catalog: Arc<Catalog>,
    /// The ids of this node's boots (process starts) that appear in its snapshot and log, oldest first.
    boots: Vec<BootId>,
}

/// The id of a log's last entry. Of two survivors, the one whose last entry has the greater id has every committed
/// entry that the other has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct LastEntryId {
    pub term: u64,
    pub leader: RaftId,
    pub position: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum RecoverError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("this data directory has never joined a cluster: there is nothing to recover")]
    NeverJoined,
    #[error("this node is missing from its own copy of the catalog; recover from another survivor")]
    NotInCatalog,
    #[error(
        "this node is the only voter of its cluster, which needs no recovery: start the node with `hark serve`"
    )]
    VotesAlone,
    #[error("this is an edge node, which cannot vote; recover from another survivor")]
    EdgeNode,
    #[error("this node belongs to cluster {0} already: start it with `hark serve`")]
    Rejoined(ClusterId),
    #[error("cluster {wanted} was not recovered from {mine}, to which this node belongs")]
    OtherCluster {
        /// The cluster that the operator named.
        wanted: ClusterId,
        mine: ClusterId,
    },
}

impl StoppedNode {
    pub async fn read(store: Arc<dyn Store>) -> Result<Self, RecoverError> {
        let scope = RuntimeScope::new(0);
        let read = Self::read_in(&scope, store).await;
        scope.end();
        read
    }

    async fn read_in(scope: &RuntimeScope, store: Arc<dyn Store>) -> Result<Self, RecoverError> {
        let saved = store.load().await?;
        let identity = read_identity(&saved)?;
        let member = identity
            .member
            .filter(|_| !identity.founding)
            .ok_or(RecoverError::NeverJoined)?;

        let writer = Writer::start(Arc::clone(&store), scope);
        let views = AppliedChannels::default();
        let mut log = LogStore::new(&saved, writer)?;
        let mut machine = StateMachine::new(&saved, views.clone(), log.clone())?;
        let snapshot = views.catalog.borrow().clone();

        let (applied, _) = machine.applied_state().await.map_err(unusable)?;
        let begin = applied.map_or(0, |applied| applied.index + 1);
        let entries = log.try_get_log_entries(begin..).await.map_err(unusable)?;
        let boots = boots(&identity, &snapshot, &entries);

        let entries = entries.into_iter().map(|entry| Ok((entry, None)));
        machine
            .apply(futures_util::stream::iter(entries))
            .await
            .map_err(unusable)?;

        let (last, membership) = machine.applied_state().await.map_err(unusable)?;
        let committed = log.read_committed().await.map_err(unusable)?;
        Ok(Self {
            store,
            identity,
            member,
            last,
            committed: committed.max(applied).map(|position| position.index),
            voters: membership.membership().voter_ids().map(RaftId).collect(),
            catalog: views.catalog.borrow().clone(),
            boots,
        })
    }

    pub const fn member(&self) -> Member {
        self.member
    }

    pub fn last_entry(&self) -> Option<LastEntryId> {
        self.last.map(|last| LastEntryId {
            term: last.leader_id.term,
            leader: RaftId(last.leader_id.node_id),
            position: last.index,
        })
    }

    /// Returns the highest index that this node knows to be committed. Later entries may be committed too.
    pub const fn agreed(&self) -> Option<u64> {
        self.committed
    }

    /// Returns the voters at the end of the log. In a joint configuration, that is the union of both sets.
    pub const fn voters(&self) -> &SortedSet<RaftId> {
        &self.voters
    }

    /// Returns the catalog with the whole log applied, which a recovery would start from.
    pub const fn catalog(&self) -> &Arc<Catalog> {
        &self.catalog
    }

    /// Checks that a recovery from this node is both possible and necessary.
    pub fn check(&self) -> Result<(), RecoverError> {
        let me = self.member.raft_id;
        let node = self.catalog.node(me.node());
        let is_me = node.is_some_and(|node| node.storage == self.identity.storage);
        if !is_me {
            return Err(RecoverError::NotInCatalog);
        }
        if self.catalog.is_edge(me.node()) {
            return Err(RecoverError::EdgeNode);
        }
        if self.voters.iter().eq([&me]) {
            return Err(RecoverError::VotesAlone);
        }
        Ok(())
    }

    /// Makes this node the only voter of a cluster with a new id, in one atomic write. Runs [`Self::check`] first.
    pub async fn recover(self, random: [u8; 4]) -> Result<ClusterId, RecoverError> {
        self.check()?;
        let last = self.last.ok_or(RecoverError::NotInCatalog)?;
        let Member { cluster, raft_id } = self.member;
        let cluster = cluster.recovered(random);
        let catalog = Catalog::clone(&self.catalog).recovered(raft_id.node(), cluster);
        // The node's last registration may be missing from the recovered log, so the catalog may have an older boot id
        // for it. Add that id to the identity, or the node would be rejected as a stale copy.
        let start = catalog.node(raft_id.node()).map(|node| node.boot);
        let identity = self.identity.moved_to(cluster, start);
        let snapshot = Snapshot {
            meta: SnapshotMeta {
                last_log_id: Some(last),
                last_membership: alone(raft_id, last)?,
            },
            // No proposal from the old cluster can be retried, so the deduplication cache starts empty.
            snapshot: snapshot::encode_contents(&catalog, &DedupCache::default()),
        };
        let changes = vec![
            Change::Put(Key::Identity, identity.encode()),
            Change::Put(Key::Snapshot, snapshot::encode(&snapshot)),
            Change::Put(Key::Committed, sealed(&Some(last))),
            Change::Put(Key::Purged, sealed(&last)),
            Change::PurgeTo(last.index),
        ];
        self.store.commit(changes).await?;
        Ok(cluster)
    }

    /// Moves this node to a cluster that was recovered from another survivor, or restored without this node. Erases
    /// its Raft state, and keeps its identity. Runs [`Self::check_rejoin`] first.
    pub async fn rejoin(self, cluster: ClusterId) -> Result<(), RecoverError> {
        self.check_rejoin(cluster)?;
        let identity = self.identity.moved_to(cluster, self.boots);
        let changes = vec![
            Change::Put(Key::Identity, identity.encode()),
            Change::Remove(Key::Vote),
            Change::Remove(Key::Committed),
            Change::Remove(Key::Purged),
            Change::Remove(Key::Snapshot),
            Change::TruncateFrom(0),
        ];
        self.store.commit(changes).await?;
        Ok(())
    }

    /// Returns true if this is an edge node and `cluster` is unrelated to the node's own cluster. The node can then
    /// belong to `cluster` only if `cluster` was restored from a backup of the node's own cluster.
    pub fn is_stranded_from(&self, cluster: ClusterId) -> bool {
        self.catalog.is_edge(self.member.raft_id.node())
            && self.member.cluster.lineage(cluster) == ClusterLineage::Unrelated
    }

    /// Checks that the cluster `wanted` was recovered from this node's cluster, or from a common ancestor of both. A
    /// node that is not a voter may also rejoin its own cluster, because no majority depends on its log.
    pub fn check_rejoin(&self, wanted: ClusterId) -> Result<(), RecoverError> {
        let mine = self.member.cluster;
        match mine.lineage(wanted) {
            ClusterLineage::Later | ClusterLineage::Split => Ok(()),
            ClusterLineage::Same
                if self.last.is_some() && !self.voters.contains(&self.member.raft_id) =>
            {
                Ok(())
            }
            ClusterLineage::Same => Err(RecoverError::Rejoined(mine)),
            ClusterLineage::Earlier | ClusterLineage::Unrelated => {
                Err(RecoverError::OtherCluster { wanted, mine })
            }
        }
    }
}

fn alone(me: RaftId, since: Position) -> Result<StoredMembership, StoreError> {
    let me = BTreeSet::from([me.0]);
    let membership = Membership::new(vec![me.clone()], me);
    let membership = membership.map_err(|error| StoreError::Failed(error.to_string()))?;
    Ok(StoredMembership::new(Some(since), membership))
}

fn read_identity(saved: &SavedState) -> Result<Identity, RecoverError> {
    let bytes = saved.values.get(&Key::Identity);
    let bytes = bytes.ok_or(RecoverError::NeverJoined)?;
    let damaged = |_| StoreError::Damaged("the identity".to_owned());
    Ok(Identity::decode(bytes.clone()).map_err(damaged)?)
}

/// Returns the boot ids with which this node has registered, according to the snapshot and the log. Another survivor's
/// catalog may have any of them as this node's latest.
fn boots(identity: &Identity, snapshot: &Catalog, entries: &[Entry]) -> Vec<BootId> {
    let first = snapshot.node_of_storage(identity.storage);
    let later = entries.iter().filter_map(|entry| match &entry.payload {
        EntryPayload::Normal(proposal) => boot_in(&proposal.command, identity),
        EntryPayload::Blank | EntryPayload::Membership(_) => None,
    });
    first
        .map(|node| node.boot)
        .into_iter()
        .chain(later)
        .collect()
}

fn boot_in(command: &Bytes, identity: &Identity) -> Option<BootId> {
    match Command::decode(command) {
        Ok(Command::Register(start)) if start.storage == identity.storage => Some(start.boot),
        _ => None,
    }
}

fn unusable(error: std::io::Error) -> StoreError {
    StoreError::Failed(error.to_string())
}
