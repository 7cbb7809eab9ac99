//! Redacts the applied state for edge nodes that are confined to certain users.
//!
//! A confined node cannot evaluate a command that depends on credentials which it does not have. So the leader sends it
//! an entry only after applying that entry itself. An entry that has changed the catalog is sent redacted, and any
//! other command is sent as a blank entry. When the node's list of users changes, the node receives a snapshot instead
//! of the entries up to that change.

use std::collections::VecDeque;
use std::sync::Arc;

use catalog::{Catalog, Command, Confinement};
use model::NodeId;
use openraft::raft::AppendEntriesRequest;
use thiserror::Error;

use crate::dedup::DedupCache;
use crate::raft_types::{Entry, Payload, Proposal, Snapshot, SnapshotMeta, TypeConfig, Vote};
use crate::snapshot;

/// The number of entries whose revisions are remembered. It exceeds the number of entries between two snapshots.
const REVISIONS_MAX: usize = 8192;

#[derive(Debug, Default)]
pub(crate) struct AppliedState {
    catalog: Arc<Catalog>,
    meta: SnapshotMeta,
    /// The catalog's revision after each of the most recently applied entries.
    revisions: VecDeque<u64>,
}

/// The reason why the leader cannot determine which entries or snapshot an edge node may receive.
#[derive(Debug, Error)]
pub(crate) enum RedactionError {
    #[error("the leader has not applied the entries or the node's registration yet")]
    NotApplied,
    #[error("the leader has applied entries of a later one")]
    Deposed,
}

impl AppliedState {
    /// Records newly applied entries. `revisions` has the catalog's revision after each of them, or is `None` if a
    /// snapshot has replaced the log.
    pub(crate) fn advance(
        &mut self,
        catalog: Arc<Catalog>,
        meta: SnapshotMeta,
        revisions: Option<&[u64]>,
    ) {
        match revisions {
            Some(revisions) => self.revisions.extend(revisions),
            None => self.revisions = VecDeque::from([catalog.revision()]),
        }
        self.catalog = catalog;
        self.meta = meta;
        let excess = self.revisions.len().saturating_sub(REVISIONS_MAX);
        self.revisions.drain(..excess);
    }

    /// Returns the redacted form of `request`, or `None` if the node may receive the log unchanged.
    ///
    /// Entries that the node can receive only as part of a snapshot are omitted. The last omitted entry becomes the
    /// request's `prev_log_id`.
    pub(crate) fn redact_entries(
        &self,
        node: NodeId,
        request: &AppendEntriesRequest<TypeConfig>,
    ) -> Result<Option<AppendEntriesRequest<TypeConfig>>, RedactionError> {
        let Some(confinement) = self.confinement(node, &request.vote)? else {
            return Ok(None);
        };
        let is_earlier = |it: &u64| Some(*it) < confinement.users_changed;
        let base = self.first_index() + self.revisions.partition_point(is_earlier) as u64;
        let mut redacted = request.clone();
        for entry in std::mem::take(&mut redacted.entries) {
            if entry.log_id.index <= base {
                redacted.prev_log_id = Some(entry.log_id);
            } else {
                let entry = self.redact(confinement, entry);
                redacted
                    .entries
                    .push(entry.ok_or(RedactionError::NotApplied)?);
            }
        }
        Ok(Some(redacted))
    }

    /// Returns a function that builds a redacted snapshot for `node`, or `None` if the node may receive the normal
    /// snapshot.
    pub(crate) fn redacted_snapshot(
        &self,
        node: NodeId,
        vote: &Vote,
    ) -> Result<Option<impl FnOnce() -> Snapshot + use<>>, RedactionError> {
        let confinement = self.confinement(node, vote)?.cloned();
        let catalog = Arc::clone(&self.catalog);
        let meta = self.meta.clone();
        Ok(confinement.map(|confinement| {
            move || {
                let redacted = confinement.redact_catalog(&catalog);
                let snapshot = snapshot::encode_contents(&redacted, &DedupCache::default());
                Snapshot { meta, snapshot }
            }
        }))
    }

    fn confinement(
        &self,
        node: NodeId,
        vote: &Vote,
    ) -> Result<Option<&Confinement>, RedactionError> {
        if self
            .meta
            .last_log_id
            .is_some_and(|it| it.leader_id > vote.leader_id)
        {
            return Err(RedactionError::Deposed);
        }
        if self.catalog.node(node).is_none() && !self.catalog.is_removed(node) {
            return Err(RedactionError::NotApplied);
        }
        let confinement = self.catalog.confinement(node);
        Ok(confinement.filter(|it| it.users_changed.is_some()))
    }

    fn redact(&self, confinement: &Confinement, mut entry: Entry) -> Option<Entry> {
        let Payload::Normal(proposal) = &entry.payload else {
            return Some(entry);
        };
        let index = entry.log_id.index;
        entry.payload = if self.revision_at(index)? == self.revision_at(index - 1)? {
            Payload::Blank
        } else {
            let command = Command::decode(&proposal.command).ok()?;
            Payload::Normal(Proposal {
                // Use a unique id, so that the edge node never skips the proposal as a retry. The entry changed the
                // leader's catalog, so it must take effect there too.
                id: u128::from(index).to_be_bytes(),
                command: confinement.redact_command(&command).encode().into(),
            })
        };
        Some(entry)
    }

    fn revision_at(&self, index: u64) -> Option<u64> {
        let position = usize::try_from(index.checked_sub(self.first_index())?).ok()?;
        self.revisions.get(position).copied()
    }

    fn first_index(&self) -> u64 {
        let next = self.meta.last_log_id.map_or(0, |it| it.index + 1);
        next.saturating_sub(self.revisions.len() as u64)
    }
}
