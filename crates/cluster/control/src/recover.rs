//! Restarts the agreement from one survivor when a majority of the voters is lost permanently.
//!
//! Works on the store of a node that does not run. The survivor goes on with everything that its log
//! holds, agreed on or not: what it has acknowledged may be known as agreed on only to those that are
//! lost. From then on it votes alone, in a cluster of another [identity](model::Lineage).
//!
//! **Why no old entry can come in.** The log of another survivor may hold entries that this one lacks, and
//! a lost node may turn up again; a consensus that met either would lose what it has agreed on. Nodes of
//! different clusters do not talk to each other, so neither can vote here, nor be sent entries, before it
//! has [rejoined](Survivor::rejoin), which drops its copy of the agreement. It may then return under the
//! name that it had: no vote was ever given under that name in the recovered cluster.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use catalog::{Catalog, Command, RaftId};
use model::{BootId, ClusterId, Lineage};
use openraft::storage::{RaftLogStorage, RaftStateMachine};
use openraft::{EntryPayload, RaftLogReader};
use thiserror::Error;

use crate::codec::sealed;
use crate::engine::{Entry, Membership, Position, Snapshot, SnapshotMeta, StoredMembership};
use crate::identity::{Identity, Member};
use crate::log::LogStore;
use crate::machine::{Machine, Views};
use crate::recent::Recent;
use crate::runtime::Scope;
use crate::writer::Writer;
use crate::{Change, Key, Saved, Store, StoreError, snapshot};

/// The agreement as one node that does not run knows it.
#[derive(Debug)]
pub struct Survivor {
    store: Arc<dyn Store>,
    identity: Identity,
    member: Member,
    last: Option<Position>,
    committed: Option<u64>,
    voters: BTreeSet<RaftId>,
    catalog: Arc<Catalog>,
    /// Starts of this node that the log holds, the oldest first.
    starts: Vec<BootId>,
}

/// The last entry of a log. Of two survivors, the one whose last entry is greater has everything that was
/// agreed on and that the other has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct LastEntry {
    /// In which term it was written.
    pub term: u64,
    /// By which leader.
    pub leader: RaftId,
    /// Its position.
    pub position: u64,
}

/// Why a node cannot be recovered, or cannot rejoin.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum RecoverError {
    /// The database cannot be used.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// It belongs to no cluster.
    #[error("this data directory has never joined a cluster: there is nothing to recover")]
    NeverJoined,
    /// Its catalog does not have it.
    #[error("this node is missing from its own copy of the catalog; recover from another survivor")]
    NotInCatalog,
    /// It needs nobody.
    #[error(
        "this node is the only voter of its cluster, which needs no recovery: start the node with `hark serve`"
    )]
    VotesAlone,
    /// It has rejoined already.
    #[error("this node belongs to cluster {0} already: start it with `hark serve`")]
    Rejoined(ClusterId),
    /// The cluster to rejoin is not what became of its own.
    #[error("cluster {wanted} was not recovered from {mine}, to which this node belongs")]
    OtherCluster {
        /// The one that was named.
        wanted: ClusterId,
        /// That of the node.
        mine: ClusterId,
    },
}

impl Survivor {
    /// Reads what the store of a member holds, and changes nothing.
    ///
    /// # Errors
    /// When it belongs to no cluster, or is damaged.
    pub async fn read(store: Arc<dyn Store>) -> Result<Self, RecoverError> {
        let scope = Scope::new(0);
        let read = Self::read_in(&scope, store).await;
        scope.end();
        read
    }

    async fn read_in(scope: &Scope, store: Arc<dyn Store>) -> Result<Self, RecoverError> {
        let saved = store.load().await?;
        let identity = read_identity(&saved)?;
        let member = identity.member.filter(|_| !identity.founding);
        let member = member.ok_or(RecoverError::NeverJoined)?;
        let (writer, views) = (Writer::start(Arc::clone(&store), scope), Views::default());
        let mut log = LogStore::new(&saved, writer.clone())?;
        let mut machine = Machine::new(&saved, views.clone(), writer)?;
        let snapshot = views.catalog.borrow().clone();
        let (applied, _) = machine.applied_state().await.map_err(unusable)?;
        let begin = applied.map_or(0, |applied| applied.index + 1);
        let entries = log.try_get_log_entries(begin..).await.map_err(unusable)?;
        let starts = starts(&identity, &snapshot, &entries);
        let entries = entries.into_iter().map(|entry| Ok((entry, None)));
        let applying = machine.apply(futures_util::stream::iter(entries));
        applying.await.map_err(unusable)?;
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
            starts,
        })
    }

    /// Its place in its cluster.
    #[must_use]
    pub const fn member(&self) -> Member {
        self.member
    }

    /// The end of its log; none of a node that has not heard anything of its cluster yet.
    #[must_use]
    pub fn last_entry(&self) -> Option<LastEntry> {
        self.last.map(|last| LastEntry {
            term: last.leader_id.term,
            leader: RaftId(last.leader_id.node_id),
            position: last.index,
        })
    }

    /// Up to which position this node knows its log to be agreed on. More may be.
    #[must_use]
    pub const fn agreed(&self) -> Option<u64> {
        self.committed
    }

    /// Who votes, by the end of its log; in a change of voters, both the old and the new ones.
    #[must_use]
    pub const fn voters(&self) -> &BTreeSet<RaftId> {
        &self.voters
    }

    /// The catalog with which it would go on.
    #[must_use]
    pub const fn catalog(&self) -> &Arc<Catalog> {
        &self.catalog
    }

    /// Whether a cluster can go on from this node, and needs to.
    ///
    /// # Errors
    /// The reason why not.
    pub fn check(&self) -> Result<(), RecoverError> {
        let me = self.member.raft_id;
        let node = self.catalog.node(me.node());
        let is_me = node.is_some_and(|node| node.storage == self.identity.storage);
        if !is_me {
            return Err(RecoverError::NotInCatalog);
        }
        if self.voters.iter().eq([&me]) {
            return Err(RecoverError::VotesAlone);
        }
        Ok(())
    }

    /// Makes this node the only voter of its cluster, which has another identity from then on. All or
    /// nothing is on the disk, whenever the power fails.
    ///
    /// # Errors
    /// When [`Self::check`] fails, or the store does.
    pub async fn recover(self, random: [u8; 4]) -> Result<ClusterId, RecoverError> {
        self.check()?;
        let last = self.last.ok_or(RecoverError::NotInCatalog)?;
        let Member { cluster, raft_id } = self.member;
        let cluster = cluster.recovered(random);
        let catalog = Catalog::clone(&self.catalog).recovered(raft_id.node(), cluster);
        // Its last registration may be among what was lost, and must not make it an old copy of itself.
        let start = catalog.node(raft_id.node()).map(|node| node.boot);
        let identity = self.identity.moved_to(cluster, start);
        let snapshot = Snapshot {
            meta: SnapshotMeta {
                last_log_id: Some(last),
                last_membership: alone(raft_id, last)?,
            },
            // Clients that waited for the answer to a command belong to the cluster as it was.
            snapshot: snapshot::encode_contents(&catalog, &Recent::default()),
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

    /// Lets this node go on in the cluster that was recovered from another survivor. Its copy of the
    /// agreement is dropped; who it is stays.
    ///
    /// # Errors
    /// When that cluster is not what became of its own, or the store fails.
    pub async fn rejoin(self, cluster: ClusterId) -> Result<(), RecoverError> {
        self.check_rejoin(cluster)?;
        let identity = self.identity.moved_to(cluster, self.starts);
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

    /// Whether this node may rejoin that cluster.
    ///
    /// # Errors
    /// The reason why not.
    pub fn check_rejoin(&self, wanted: ClusterId) -> Result<(), RecoverError> {
        let mine = self.member.cluster;
        match mine.lineage(wanted) {
            Lineage::Later | Lineage::Split => Ok(()),
            Lineage::Same => Err(RecoverError::Rejoined(mine)),
            Lineage::Earlier | Lineage::Stranger => {
                Err(RecoverError::OtherCluster { wanted, mine })
            }
        }
    }
}

/// The voters from now on.
fn alone(me: RaftId, since: Position) -> Result<StoredMembership, StoreError> {
    let me = BTreeSet::from([me.0]);
    let membership = Membership::new(vec![me.clone()], me);
    let membership = membership.map_err(|error| StoreError::Failed(error.to_string()))?;
    Ok(StoredMembership::new(Some(since), membership))
}

fn read_identity(saved: &Saved) -> Result<Identity, RecoverError> {
    let bytes = saved.values.get(&Key::Identity);
    let bytes = bytes.ok_or(RecoverError::NeverJoined)?;
    let damaged = |_| StoreError::Damaged("the identity".to_owned());
    Ok(Identity::decode(bytes.clone()).map_err(damaged)?)
}

/// The starts of this node that were registered, as far back as its copy of the agreement goes. The
/// catalog of another survivor may end at any of them.
fn starts(identity: &Identity, snapshot: &Catalog, entries: &[Entry]) -> Vec<BootId> {
    let first = snapshot.node_of_storage(identity.storage);
    let later = entries.iter().filter_map(|entry| match &entry.payload {
        EntryPayload::Normal(proposal) => start_in(&proposal.command, identity),
        EntryPayload::Blank | EntryPayload::Membership(_) => None,
    });
    first
        .map(|node| node.boot)
        .into_iter()
        .chain(later)
        .collect()
}

fn start_in(command: &Bytes, identity: &Identity) -> Option<BootId> {
    match Command::decode(command) {
        Ok(Command::Register(start)) if start.storage == identity.storage => Some(start.boot),
        _ => None,
    }
}

fn unusable(error: std::io::Error) -> StoreError {
    StoreError::Failed(error.to_string())
}
