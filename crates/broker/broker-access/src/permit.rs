//! Authorizes a change against the same catalog state that the change is applied to. See
//! `docs/decisions/2026-12-26-guarded-commands.md`.

use std::sync::Arc;

use broker_api::LoginOptions;
use broker_api::environment::{ClusterError, ProposeError};
use broker_api::error::AccessDenied;
use broker_partitions::node::Node;
use broker_remote::version::VERSION_OF_GUARDS;
use catalog::{AuthorizationBasis, Catalog, Command, CommandOutcome, Refusal};
use login::{Operation, Resource};
use model::TopicName;

use super::principal::Identity;
use super::{AccessControl, Principal};

#[derive(Debug, Clone, Copy)]
pub enum Right<'a> {
    To(Operation, Resource<'a>),
    /// The right to auto-create a topic by publishing to it. It requires `write` on the topic's name, and that no rule
    /// denies `create`.
    ToCreateByPublishing(&'a TopicName),
    /// A valid login, which is all that users need to manage their own account.
    Login,
}

/// The authority to change the catalog. Every change that a client can request must be proposed through a permit.
#[derive(Debug, Clone, Copy)]
pub enum Permit<'a> {
    /// The node's own authority, which needs no check.
    Node,
    /// The authority of the node's owner, whose rights no user or rule can take away.
    Owner,
    /// A client's authority, which is checked again when the change is applied.
    Client(RequiredAccess<'a>),
}

#[derive(Debug, Clone, Copy)]
pub struct RequiredAccess<'a> {
    pub access: &'a AccessControl,
    pub options: &'a LoginOptions,
    pub principal: &'a Principal,
    pub right: Right<'a>,
}

impl<'a> Permit<'a> {
    /// Returns the client that holds the permit, or `None` for the node.
    pub fn principal(self) -> Option<&'a Principal> {
        static OWNER: Principal = Principal::OWNER;
        match self {
            Self::Node => None,
            Self::Owner => Some(&OWNER),
            Self::Client(claim) => Some(claim.principal),
        }
    }

    pub fn check(self) -> Result<(), AccessDenied> {
        match self {
            Self::Node | Self::Owner => Ok(()),
            Self::Client(claim) => claim.check(&claim.access.node.catalog()),
        }
    }

    /// Proposes a command. The command takes effect only if the client still has the right when the command is applied
    /// to the catalog.
    pub async fn propose(
        self,
        node: &Node,
        command: Command,
    ) -> Result<Result<CommandOutcome, ProposeError>, AccessDenied> {
        match self {
            Self::Node | Self::Owner => Ok(node.cluster.propose(command).await),
            Self::Client(claim) => Box::pin(claim.propose(command)).await,
        }
    }

    /// Checks the right against an up-to-date catalog, for a change that is not a catalog command. Without a majority
    /// the catalog cannot be refreshed, so the check fails. The exceptions are the owner, and the clients of a cluster
    /// without users.
    pub async fn confirm(self) -> Result<Result<(), ClusterError>, AccessDenied> {
        let Self::Client(claim) = self else {
            return Ok(Ok(()));
        };
        let node = &claim.access.node;
        let refreshed = node.cluster.fresh().await;
        let catalog = node.catalog();
        claim.check(&catalog)?;
        Ok(if catalog.has_users() {
            refreshed.map(drop)
        } else {
            Ok(())
        })
    }
}

impl RequiredAccess<'_> {
    fn check(self, catalog: &Arc<Catalog>) -> Result<(), AccessDenied> {
        self.access
            .check_in(catalog, self.options, self.principal, self.right)
    }

    /// Authorizes and proposes the command. Retries if the client's account or the rules changed in between.
    async fn propose(
        self,
        command: Command,
    ) -> Result<Result<CommandOutcome, ProposeError>, AccessDenied> {
        let cluster = &self.access.node.cluster;
        let mut catalog = cluster.catalog();
        let mut needs_refresh = catalog.version() < VERSION_OF_GUARDS;
        loop {
            if needs_refresh {
                catalog = match cluster.fresh().await {
                    Ok(fresh) => fresh,
                    Err(ClusterError::Unavailable(why)) => {
                        return Ok(Err(ProposeError::Unavailable(why)));
                    }
                };
            }
            self.check(&catalog)?;
            if !self.enable_guards(&catalog, &command).await {
                return Ok(cluster.propose(command).await);
            }
            let guarded = catalog.guard(self.basis(&catalog)?, &command);
            match cluster.propose(guarded).await {
                Err(ProposeError::Refused(Refusal::AccessChanged)) => needs_refresh = true,
                outcome => return Ok(outcome),
            }
        }
    }

    /// Enables guarded commands if possible, and returns whether they are enabled.
    ///
    /// The catalog refuses a guarded command if the client's account or the rules have changed since the right was
    /// checked. Enabling them raises the cluster version, which prevents a rollback to older releases. So a cluster
    /// without logins leaves them off.
    async fn enable_guards(self, catalog: &Catalog, command: &Command) -> bool {
        let uses_logins =
            catalog.has_users() || matches!(command, Command::SwapUser { .. } | Command::PutAcl(_));
        let remote = &self.access.remote;
        catalog.version() >= VERSION_OF_GUARDS
            || uses_logins && remote.require_version(VERSION_OF_GUARDS).await.is_ok()
    }

    /// Returns the part of the catalog that the result of [`check`](Self::check) depends on.
    fn basis(self, catalog: &Arc<Catalog>) -> Result<AuthorizationBasis, AccessDenied> {
        let has_all_rights = self
            .access
            .has_all_rights(self.options, self.principal, catalog)?;
        if let Identity::Jwt(session) = &self.principal.0 {
            return Ok(AuthorizationBasis::Issuer(session.issuer.name.clone()));
        }
        Ok(match (self.principal.user(), has_all_rights) {
            (None, true) => AuthorizationBasis::Open,
            (None, false) => AuthorizationBasis::Anonymous,
            (Some(user), true) => AuthorizationBasis::Account(user.to_owned()),
            (Some(user), false) => AuthorizationBasis::AccountAndRules(user.to_owned()),
        })
    }
}
