//! Manages users, their tokens, and access rules.

use std::sync::Arc;

use broker_api::environment::ProposeError;
use broker_api::error::{AccessDenied, AccessError, LimitExceeded, Outage};
use broker_api::{TokenDescription, UserChanges, UserDescription};
use broker_partitions::blocking::unblock;
use broker_remote::version::{VERSION_OF_KAFKA, VERSION_OF_USERS};
use catalog::{Catalog, Command, Refusal, User, version_for_counts};
use login::{Account, AclEntry, PasswordKeys, Secret, Token, TokenEntry};
use model::Timestamp;
use model::limits::TOKENS_PER_USER_MAX;

use super::checks::LoginCheckPriority;
use super::principal::account_of;
use super::{AccessControl, Permit};

impl AccessControl {
    pub fn users(&self) -> Vec<UserDescription> {
        let catalog = self.node.catalog();
        let users = catalog.users();
        users
            .map(|it| describe_user(&it.name, account_of(it)))
            .collect()
    }

    pub fn user(&self, name: &str) -> Option<UserDescription> {
        let account = account_of(self.node.catalog().user(name)?);
        Some(describe_user(name, account))
    }

    pub async fn set_user(
        &self,
        name: &str,
        changes: UserChanges,
        is_new: bool,
        permit: Permit<'_>,
    ) -> Result<UserDescription, AccessError> {
        login::check_user_name(name)?;
        if is_new {
            login::check_no_credential(name)?;
        }
        let is_first = is_new && !self.catalog_to_change(permit).await?.has_users();
        let keys = match changes.password {
            Some(password) => Some(self.derive_keys(password).await?),
            None => None,
        };
        let changed = self.change_account(name, is_new, permit, |account| {
            account.is_admin = changes.is_admin.unwrap_or(account.is_admin);
            account.password = keys.clone().or_else(|| account.password.take());
            Ok(())
        });
        let account = changed.await?;
        if is_first {
            self.warn_of_open_nodes();
        }
        Ok(describe_user(name, account))
    }

    fn warn_of_open_nodes(&self) {
        let catalog = self.node.catalog();
        let nodes = catalog.nodes().map(|node| node.id);
        for node in nodes.filter(|id| self.node.cluster.is_down(*id)) {
            tracing::warn!(
                %node,
                "the first user was added while this node is down: it requires no login until it reaches the cluster again"
            );
        }
    }

    pub async fn delete_user(
        &self,
        name: &str,
        may_be_last: bool,
        permit: Permit<'_>,
    ) -> Result<(), AccessError> {
        let name = name.to_owned();
        if self.catalog_to_change(permit).await?.user(&name).is_none() {
            return Err(AccessError::UnknownUser { name });
        }
        let command = Command::RemoveUser { name, may_be_last };
        Ok(self.propose(command, permit).await??)
    }

    pub async fn add_token(
        &self,
        user: &str,
        name: &str,
        expires: Option<Timestamp>,
        permit: Permit<'_>,
    ) -> Result<(TokenDescription, Secret), AccessError> {
        login::check_token_name(name)?;
        let (token, text) = Token::generate(user, &*self.node.entropy);
        let now = self.node.time();
        let entry = TokenEntry {
            name: name.to_owned(),
            hash: token.hash,
            created: now,
            expires,
        };

        let added = self.change_account(user, false, permit, |Account { tokens, .. }| {
            // Expired tokens stay listed until their name is reused or the list is full.
            let is_full = tokens.len() >= TOKENS_PER_USER_MAX;
            tokens.retain(|it| !(it.has_expired(now) && (is_full || it.name == name)));

            if tokens.iter().any(|it| it.name == name) {
                return Err(AccessError::TokenExists {
                    name: name.to_owned(),
                });
            }
            if tokens.len() >= TOKENS_PER_USER_MAX {
                return Err(AccessError::Limit(LimitExceeded::Tokens));
            }

            tokens.push(entry.clone());
            Ok(())
        });
        added.await?;
        Ok((describe_token(entry), text))
    }

    pub async fn revoke_token(
        &self,
        user: &str,
        name: &str,
        permit: Permit<'_>,
    ) -> Result<(), AccessError> {
        let revoked = self.change_account(user, false, permit, |Account { tokens, .. }| {
            let at = tokens.iter().position(|it| it.name == name);
            tokens.remove(at.ok_or_else(|| AccessError::UnknownToken {
                name: name.to_owned(),
            })?);
            Ok(())
        });
        revoked.await.map(drop)
    }

    pub async fn add_rule(&self, rule: AclEntry, permit: Permit<'_>) -> Result<(), AccessError> {
        login::check_rule(&rule)?;
        let catalog = self.catalog_to_change(permit).await?;
        let for_count = version_for_counts(0, catalog.rule_count() + 1);
        let version = login::version_for_rule(&rule).max(for_count);
        let version = version.max(VERSION_OF_USERS);
        let proposed = self.propose_with_version(version, &catalog, Command::PutAcl(rule), permit);
        Ok(proposed.await??)
    }

    pub async fn remove_rule(&self, rule: AclEntry, permit: Permit<'_>) -> Result<(), AccessError> {
        let catalog = self.catalog_to_change(permit).await?;
        if !catalog.has_rule(&rule) {
            return Err(AccessError::UnknownRule);
        }
        Ok(self.propose(Command::DeleteAcl(rule), permit).await??)
    }

    /// Applies `change` to the current account with compare-and-swap, retrying after a concurrent change.
    pub(super) async fn change_account(
        &self,
        name: &str,
        is_new: bool,
        permit: Permit<'_>,
        change: impl Fn(&mut Account) -> Result<(), AccessError>,
    ) -> Result<Account, AccessError> {
        loop {
            let catalog = self.catalog_to_change(permit).await?;
            let before = catalog.user(name);
            let name = name.to_owned();
            let mut account = match (before, is_new) {
                (None, true) => Account {
                    created: Some(self.node.time()),
                    ..Account::default()
                },
                (Some(user), false) => account_of(user),
                (None, false) => return Err(AccessError::UnknownUser { name }),
                (Some(_), true) => return Err(AccessError::UserExists { name }),
            };
            change(&mut account)?;

            if account.has_imported_keys() {
                self.remote
                    .require_version(VERSION_OF_KAFKA)
                    .await
                    .map_err(unavailable)?;
            }
            let for_count =
                |it: &Catalog| version_for_counts(it.user_count() + usize::from(is_new), 0);
            let version = login::version_for_user(&name, &account).max(for_count(&catalog));

            let credential = account.encode();
            let user = User { name, credential };
            let before = before.map(|user| user.credential.clone());
            let command = Command::SwapUser { user, before };

            match self
                .propose_with_version(version, &catalog, command, permit)
                .await?
            {
                Err(ProposeError::Refused(Refusal::Stale)) => {}
                // Users that were added concurrently have reached the user limit of this cluster version. Retry with a
                // version that allows more users.
                Err(ProposeError::Refused(Refusal::Limit(_)))
                    if for_count(&self.node.catalog()) > version.max(catalog.version()) => {}
                swapped => return Ok(swapped.map(|()| account)?),
            }
        }
    }

    /// Ensures that the cluster version supports users, and returns an up-to-date catalog. Also checks the permit
    /// against that catalog, so that later errors cannot reveal user names to a client that has lost its right.
    pub(super) async fn catalog_to_change(
        &self,
        permit: Permit<'_>,
    ) -> Result<Arc<Catalog>, AccessError> {
        self.node.registration.check()?;
        let known = self.remote.require_version(VERSION_OF_USERS).await;
        known.map_err(unavailable)?;
        let catalog = self.node.cluster.fresh().await.map_err(unavailable)?;
        permit.check()?;
        Ok(catalog)
    }

    /// Proposes a command that needs cluster version `version`. Raising the version prevents a rollback, so the command
    /// is first tried on `catalog`. If that dry run is refused or changes nothing, the command is not proposed.
    pub(super) async fn propose_with_version(
        &self,
        version: u8,
        catalog: &Catalog,
        command: Command,
        permit: Permit<'_>,
    ) -> Result<Result<(), ProposeError>, AccessError> {
        if catalog.version() < version {
            let mut tried = with_version(catalog, version);
            let before = tried.revision();
            let outcome = tried.apply(&command);
            if tried.revision() == before {
                return Ok(outcome.map(drop).map_err(ProposeError::Refused));
            }
            let known = self.remote.require_version(version).await;
            known.map_err(unavailable)?;
        }
        Ok(self.propose(command, permit).await?)
    }

    /// Proposes a command, and then makes followers persist its commit. The command therefore stays applied on a node
    /// that crashes right away and restarts without a majority.
    pub(super) async fn propose(
        &self,
        command: Command,
        permit: Permit<'_>,
    ) -> Result<Result<(), ProposeError>, AccessDenied> {
        if let Err(error) = permit.propose(&self.node, command).await? {
            return Ok(Err(error));
        }
        self.persist_commit_index().await;
        Ok(Ok(()))
    }

    /// Ensures that followers have stored the commit index of earlier changes, by proposing two no-ops.
    ///
    /// Two are needed: a follower learns of a commit with the next entry at the latest, and stores the commit index
    /// before it handles the entry after that. The earlier changes stay committed even if the no-ops fail.
    pub(super) async fn persist_commit_index(&self) {
        for _ in 0..2 {
            let version = VERSION_OF_USERS;
            let no_op = Command::RaiseVersion { version };
            if self.node.cluster.propose(no_op).await.is_err() {
                break;
            }
        }
    }

    async fn derive_keys(&self, password: Secret) -> Result<PasswordKeys, AccessError> {
        login::check_password(password.exposed())?;
        let slot = self.checks.turn(LoginCheckPriority::Express).await?;
        let entropy = Arc::clone(&self.node.entropy);
        let keys = unblock(move || {
            let _slot = slot;
            PasswordKeys::new(password.exposed(), &*entropy)
        });
        let stopping = |_| AccessError::Unavailable(Outage::Stopping);
        keys.await.map_err(stopping)
    }
}

/// Returns a copy of the catalog with its cluster version raised to `version`, for a dry run of commands.
pub(super) fn with_version(catalog: &Catalog, version: u8) -> Catalog {
    let mut copy = catalog.clone();
    let _ = copy.apply(&Command::RaiseVersion { version });
    copy
}

pub(super) fn unavailable(error: impl Into<Outage>) -> AccessError {
    AccessError::Unavailable(error.into())
}

fn describe_user(name: &str, account: Account) -> UserDescription {
    UserDescription {
        name: name.to_owned(),
        is_admin: account.is_admin,
        has_password: account.password.is_some(),
        scram_iterations: (account.password.iter())
            .flat_map(PasswordKeys::credentials)
            .filter(|it| !it.is_weak())
            .map(|it| (it.mechanism(), it.iterations()))
            .collect(),
        tokens: account.tokens.into_iter().map(describe_token).collect(),
    }
}

fn describe_token(token: TokenEntry) -> TokenDescription {
    TokenDescription {
        name: token.name,
        created: token.created,
        expires: token.expires,
    }
}
