//! Authentication and authorization of clients.
//!
//! The node that a client connects to checks rights against its local catalog; requests between nodes carry no
//! principal. A change also needs a [`Permit`], which checks the right again when the change is applied.
//!
//! 1. `listener-http/client_headers.rs` and `door/visitor.rs` turn a header or a certificate into a `LoginProof`.
//!    `door/forwarded.rs` finds the address of a client behind a proxy.
//! 2. `log_in.rs` returns a `Principal`. For a JWT, `jwt_login.rs` verifies the token with the keys in
//!    `catalog/issuers.rs`, and caches its session. `issuers.rs` refreshes those keys through `node/issuers.rs`.
//! 3. Each operation checks the principal in `broker/client/gate.rs`, with `login::UserRights::decide`. That also
//!    follows derived data to its source.
//!
//! In `docs/decisions`, see `2026-12-25-login.md`, `2026-12-26-guarded-commands.md`, `2027-01-02-derived-rights.md` and
//! `2027-01-02-jwt.md`.

mod checks;
mod import;
mod issuers;
mod jwt_login;
mod keys;
mod log_in;
mod permit;
mod principal;
mod quotas;
mod scram;
mod users;

use std::future::pending;
use std::sync::Arc;

use broker_api::error::{AccessDenied, LoginError, PermissionError};
use broker_api::{LoginMode, LoginOptions};
use broker_partitions::node::Node;
use broker_remote::RpcClient;
use catalog::Catalog;
use login::{Denial, Operation, Resource, Rules, Subject, Target, UserRights, decide_for_edge};
pub use login::{NameSelector, check_edge_keys, check_edge_record};
use parking_lot::RwLock;
use tokio::sync::watch;
use tokio::time::sleep;

use self::checks::LoginCheckQueues;
pub use self::import::{AccessImport, ImportOutcome};
use self::issuers::KeyFetchTracker;
pub use self::issuers::{IssuerDescription, KeyFetcher};
use self::jwt_login::JwtSessions;
pub use self::keys::KeyRights;
use self::log_in::LoginState;
pub use self::permit::{Permit, RequiredAccess, Right};
use self::principal::Identity;
pub use self::principal::Principal;
pub use self::quotas::is_administrator;

#[derive(Debug)]
pub struct AccessControl {
    node: Arc<Node>,
    remote: RpcClient,
    /// A lazily built index of the access rules, with the catalog it was built from.
    rules: RwLock<(Arc<Catalog>, Arc<Rules>)>,
    /// The catalog as of the last change to users or rules. [`Self::until_denied`] watches it.
    changes: watch::Sender<Arc<Catalog>>,
    logins: LoginState,
    jwt_sessions: RwLock<JwtSessions>,
    fetches: KeyFetchTracker,
    checks: LoginCheckQueues,
}

impl AccessControl {
    pub fn new(node: Arc<Node>, remote: RpcClient) -> Arc<Self> {
        Arc::new(Self {
            changes: watch::Sender::new(node.catalog()),
            rules: RwLock::default(),
            logins: LoginState::default(),
            jwt_sessions: RwLock::default(),
            fetches: KeyFetchTracker::default(),
            checks: LoginCheckQueues::default(),
            node,
            remote,
        })
    }

    pub fn check(
        &self,
        options: &LoginOptions,
        principal: &Principal,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Result<(), AccessDenied> {
        if !principal.is_owner() {
            let right = Right::To(operation, resource);
            self.check_in(&self.node.catalog(), options, principal, right)?;
        }
        self.check_own_confinement(operation, resource)
    }

    /// If this edge node is confined to a set of topics, denies all its clients access to any other topic. The hubs
    /// would refuse the node's requests anyway.
    pub fn check_confinement(&self, topic: &model::TopicName) -> Result<(), AccessDenied> {
        self.check_own_confinement(Operation::Write, Resource::Topic(topic))
    }

    fn check_own_confinement(
        &self,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Result<(), AccessDenied> {
        if !self.node.cluster.is_edge() {
            return Ok(());
        }
        let catalog = self.node.catalog();
        let edge = catalog.edge_rights(self.node.id());
        let decided = decide_for_edge(edge, operation, Target::Resource(&catalog, resource));
        decided.map_err(|why| PermissionError::Edge(why).into())
    }

    /// Returns whether the rules let a [`Subject`], given as text, read a topic. Needs no login.
    pub fn rules_allow_reading(&self, user: &str, topic: &model::TopicName) -> bool {
        let user = Subject::parse(user);
        let catalog = self.node.catalog();
        let topic = Resource::Topic(topic);
        decide(self.rules(&catalog), &catalog, user, Operation::Read, topic).is_ok()
    }

    /// Returns whether a deny rule forbids the client to describe a resource, or the resource from which it is derived.
    pub fn is_hidden(
        &self,
        options: &LoginOptions,
        principal: &Principal,
        resource: Resource<'_>,
    ) -> bool {
        let catalog = self.node.catalog();
        let rules = self.rules(&catalog);
        let target = Target::Resource(&catalog, resource);
        rules.has_denials(principal.subject())
            && self.has_all_rights(options, principal, &catalog) != Ok(true)
            && UserRights::new(rules, principal.subject())
                .check_denials(Operation::Describe, target)
                .is_err()
    }

    fn check_in(
        &self,
        catalog: &Arc<Catalog>,
        options: &LoginOptions,
        principal: &Principal,
        right: Right<'_>,
    ) -> Result<(), AccessDenied> {
        if self.has_all_rights(options, principal, catalog)? {
            return Ok(());
        }
        let rules = self.rules(catalog);
        let user = principal.subject();
        let (operation, resource) = match right {
            Right::Login => return Ok(()),
            Right::To(operation, resource) => (operation, resource),
            Right::ToCreateByPublishing(name) => {
                let topic = Resource::Topic(name);
                if rules.deny(user, Operation::Create, topic) {
                    return Err(PermissionError::AutoCreate(Box::new(name.clone())).into());
                }
                (Operation::Write, topic)
            }
        };
        decide(rules, catalog, user, operation, resource)
            .map_err(|why| AccessDenied::because(why, user.user(), operation, resource))
    }

    /// Returns whether the principal bypasses the access rules. Fails if a login is required or is no longer valid.
    pub fn has_all_rights(
        &self,
        options: &LoginOptions,
        principal: &Principal,
        catalog: &Arc<Catalog>,
    ) -> Result<bool, AccessDenied> {
        match &principal.0 {
            Identity::Owner => Ok(true),
            Identity::User(session) => Ok(session.is_admin(catalog, self.node.time())?),
            Identity::Jwt(session) => {
                session.check(catalog, &self.fetches, self.node.time())?;
                Ok(false)
            }
            Identity::Anonymous => match self.mode(options, catalog) {
                LoginMode::Required => Err(LoginError::Required.into()),
                mode => Ok(mode == LoginMode::Off),
            },
        }
    }

    pub fn mode(&self, options: &LoginOptions, catalog: &Arc<Catalog>) -> LoginMode {
        if options.is_required {
            LoginMode::Required
        } else if !catalog.has_users() && !options.awaits_first_user {
            LoginMode::Off
        } else if self.rules(catalog).admit_anonymous() {
            LoginMode::Optional
        } else {
            LoginMode::Required
        }
    }

    /// Waits until `check` fails. Runs it again whenever users, rules or an issuer's keys change, and when the login expires.
    pub async fn until_denied(
        &self,
        principal: &Principal,
        check: impl Fn() -> Result<(), AccessDenied>,
    ) -> AccessDenied {
        let mut changes = self.changes.subscribe();
        loop {
            if let Err(denied) = check() {
                return denied;
            }
            let expiry = async {
                match principal.time_left(self.node.time()) {
                    // Boxed to keep the future small: few waiting reads have a login that expires.
                    Some(left) => Box::pin(sleep(left)).await,
                    None => pending().await,
                }
            };
            tokio::select! {
                biased;
                _ = changes.changed() => {}
                () = expiry => {}
            }
        }
    }

    /// Returns a receiver that is notified whenever users, rules or an issuer's keys change.
    pub fn changes(&self) -> watch::Receiver<Arc<Catalog>> {
        self.changes.subscribe()
    }

    /// Wakes the callers of [`until_denied`](Self::until_denied) if users or rules have changed.
    pub fn on_catalog_change(&self, catalog: &Arc<Catalog>) {
        self.node.tenants.refresh();
        if !self.changes.borrow().shares_access_with(catalog) {
            self.changes.send_replace(Arc::clone(catalog));
        }
    }

    pub fn rules(&self, catalog: &Arc<Catalog>) -> Arc<Rules> {
        let of_catalog = |(of, rules): &(Arc<Catalog>, Arc<Rules>)| {
            of.shares_rules_with(catalog).then(|| Arc::clone(rules))
        };
        if let Some(rules) = of_catalog(&self.rules.read()) {
            return rules;
        }
        let mut indexed = self.rules.write();
        of_catalog(&indexed).unwrap_or_else(|| {
            *indexed = (Arc::clone(catalog), Arc::new(Rules::new(catalog.acls())));
            Arc::clone(&indexed.1)
        })
    }
}

/// Applies [`UserRights::decide`], with a fast path of a single lookup for a user who has no deny rules.
fn decide(
    rules: Arc<Rules>,
    catalog: &Catalog,
    user: Subject<'_>,
    operation: Operation,
    resource: Resource<'_>,
) -> Result<(), Denial> {
    if !rules.has_denials(user) && rules.allow(user, operation, resource) {
        return Ok(());
    }
    UserRights::new(rules, user).decide(operation, Target::Resource(catalog, resource))
}
