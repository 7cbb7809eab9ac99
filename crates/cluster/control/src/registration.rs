//! Founds a cluster, joins one, or registers an existing member again. A node registers at each *boot*, that is, each
//! time that its process starts.

use std::collections::BTreeSet;

use catalog::{Addresses, Command, CommandOutcome, PeerIdentity, RaftId, Registration};
use model::{ClusterId, NodeId, Site};

use crate::identity::{Identity, Member};
use crate::{Change, Control, ControlError, Key, StoreError};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinSettings {
    /// The requested node id. A member keeps its id, so requesting another is an error.
    pub id: Option<NodeId>,
    /// The site whose id range is used if `id` is `None`.
    pub site: Site,
    pub addresses: Addresses,
    pub rack: Option<String>,
}

impl Control {
    /// Creates a cluster with this node as its only member. The data directory must be new.
    pub async fn found(&self, introduction: &JoinSettings) -> Result<CommandOutcome, ControlError> {
        let _guard = self.inner.registration_lock.lock().await;
        let mut identity = self.identity();
        if identity.member.is_some() {
            return Err(ControlError::AlreadyMember);
        }
        let lowest = NodeId(*introduction.site.ids().start());
        let member = Member {
            cluster: ClusterId::from_bytes(self.inner.draw()),
            raft_id: RaftId::new(introduction.id.unwrap_or(lowest), 0),
        };
        identity.member = Some(member);
        identity.founding = true;
        self.save(identity).await?;
        self.start_engine(member).await?;
        self.finish_founding(member, introduction).await
    }

    /// Persists this process's boot id in the identity, and returns the identity to present in handshakes.
    ///
    /// Call it before writing the boot id to any other file. Otherwise a crash could leave that file with a boot id
    /// that the identity lacks, and the file would seem to come from another data directory.
    pub async fn begin(&self) -> Result<PeerIdentity, ControlError> {
        let _guard = self.inner.registration_lock.lock().await;
        self.begin_boot().await?;
        Ok(self.claim())
    }

    /// Persists that this process is about to register its boot id, and returns the registration to send to a member.
    pub async fn registration(
        &self,
        introduction: &JoinSettings,
    ) -> Result<Registration, ControlError> {
        let _guard = self.inner.registration_lock.lock().await;
        self.prepare_registration(introduction).await
    }

    /// Persists the `outcome` of a successful registration. A new node becomes a member and starts Raft.
    pub async fn joined(&self, outcome: &CommandOutcome) -> Result<(), ControlError> {
        let _guard = self.inner.registration_lock.lock().await;
        self.confirm(outcome).await
    }

    /// Registers this node after a restart, if it is already a member. Resumes the founding of its cluster if that was
    /// interrupted.
    pub async fn register(
        &self,
        introduction: &JoinSettings,
    ) -> Result<CommandOutcome, ControlError> {
        let _guard = self.inner.registration_lock.lock().await;
        let identity = self.identity();
        let member = identity.member.ok_or(ControlError::NotMember)?;
        if identity.founding {
            return self.finish_founding(member, introduction).await;
        }
        self.register_here(introduction).await
    }

    /// Completes the founding. Each step is idempotent, because a crash may have interrupted an earlier attempt.
    async fn finish_founding(
        &self,
        member: Member,
        introduction: &JoinSettings,
    ) -> Result<CommandOutcome, ControlError> {
        let running = self.inner.engine.get().ok_or(ControlError::NotMember)?;
        let initialized = running.raft.is_initialized().await;
        if !initialized.map_err(|error| ControlError::Engine(error.to_string()))? {
            let alone = BTreeSet::from([running.me.0]);
            let begun = Box::pin(running.raft.initialize(alone)).await;
            begun.map_err(|error| ControlError::Engine(error.to_string()))?;
        }
        self.fresh().await?;
        if self.view().cluster().is_none() {
            let cluster = member.cluster;
            self.propose(Command::Found { cluster }).await?;
        }
        let introduction = JoinSettings {
            id: Some(member.raft_id.node()),
            ..introduction.clone()
        };
        let outcome = self.register_here(&introduction).await?;
        let mut identity = self.identity();
        identity.founding = false;
        self.save(identity).await?;
        Ok(outcome)
    }

    async fn register_here(
        &self,
        introduction: &JoinSettings,
    ) -> Result<CommandOutcome, ControlError> {
        let registration = self.prepare_registration(introduction).await?;
        self.enable_edges_for(&registration).await?;
        let outcome = self.propose(Command::Register(registration)).await?;
        self.confirm(&outcome).await?;
        Ok(outcome)
    }

    async fn prepare_registration(
        &self,
        introduction: &JoinSettings,
    ) -> Result<Registration, ControlError> {
        let boot = self.inner.boot;
        let identity = self.begin_boot().await?;
        Ok(Registration {
            id: introduction.id.or_else(|| identity.node()),
            site: introduction.site,
            storage: identity.storage,
            boot,
            known_boots: identity.known_boots(boot),
            addresses: introduction.addresses.clone(),
            rack: introduction.rack.clone(),
            holder_is_alive: false,
            at: self.inner.deps.clock.wall(),
        })
    }

    async fn begin_boot(&self) -> Result<Identity, StoreError> {
        let mut identity = self.identity();
        identity.try_boot(self.inner.boot);
        self.save(identity.clone()).await?;
        Ok(identity)
    }

    /// Persists that the cluster has registered this process's boot id.
    ///
    /// This happens before the node starts serving, so the node never acknowledges anything under a boot id that its
    /// data directory does not record.
    async fn confirm(&self, outcome: &CommandOutcome) -> Result<(), ControlError> {
        let CommandOutcome::Registered {
            cluster,
            raft_id,
            incarnation,
            ..
        } = *outcome
        else {
            let why = "the cluster's response is not a registration";
            return Err(ControlError::Unavailable(why.to_owned()));
        };
        let mut identity = self.identity();
        let member = Member { cluster, raft_id };
        if identity.member.is_some_and(|known| known != member) {
            return Err(ControlError::Abandoned(raft_id.node()));
        }
        identity.member = Some(member);
        identity.confirm(self.inner.boot, incarnation);
        self.save(identity).await?;
        self.start_engine(member).await?;
        Ok(())
    }

    async fn save(&self, identity: Identity) -> Result<(), StoreError> {
        let change = Change::Put(Key::Identity, identity.encode());
        self.inner.writer.write(vec![change]).await?;
        *self.inner.identity.lock() = identity;
        Ok(())
    }
}
