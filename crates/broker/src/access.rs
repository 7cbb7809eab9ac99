//! Who a client is, and what it may do.
//!
//! The node that a client talks to decides, by the catalog that it has. Its requests to other nodes carry no principal. A
//! change also needs a [`Permit`], which checks the right against the catalog that is changed.

mod log_in;
mod permit;
mod principal;
mod users;

use std::future::pending;
use std::sync::Arc;

use catalog::Catalog;
use login::{Operation, Resource, Rules};
use parking_lot::RwLock;
use tokio::sync::{Semaphore, watch};
use tokio::time::sleep;

use self::log_in::Logins;
pub(crate) use self::permit::{Claim, Permit, Right};
pub use self::principal::Principal;
use self::principal::Who;
use crate::api::{LoginMode, LoginOptions};
use crate::error::{Denied, LoginError, PermissionError};
use crate::node::Node;
use crate::remote::Remote;

/// Passwords that are checked at once. A flood of logins must leave processors to publishers.
const CHECKS_AT_ONCE: usize = 2;

/// Checks logins and rights, and changes users and rules.
#[derive(Debug)]
pub(crate) struct Access {
    node: Arc<Node>,
    remote: Remote,
    /// Indexed when they are first needed, and the catalog that they are of.
    rules: RwLock<(Arc<Catalog>, Arc<Rules>)>,
    /// The last catalog in which users or rules have changed.
    changes: watch::Sender<Arc<Catalog>>,
    logins: Logins,
    checks: Arc<Semaphore>,
}

impl Access {
    pub(crate) fn new(node: Arc<Node>, remote: Remote) -> Arc<Self> {
        Arc::new(Self {
            changes: watch::Sender::new(node.catalog()),
            rules: RwLock::default(),
            logins: Logins::default(),
            checks: Arc::new(Semaphore::new(CHECKS_AT_ONCE)),
            node,
            remote,
        })
    }

    /// Whether the principal may do this now.
    pub(crate) fn check(
        &self,
        options: &LoginOptions,
        principal: &Principal,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Result<(), Denied> {
        if principal.is_owner() {
            return Ok(());
        }
        let right = Right::To(operation, resource);
        self.check_in(&self.node.catalog(), options, principal, right)
    }

    /// Checks a right against one catalog.
    fn check_in(
        &self,
        catalog: &Arc<Catalog>,
        options: &LoginOptions,
        principal: &Principal,
        right: Right<'_>,
    ) -> Result<(), Denied> {
        if self.has_all_rights(options, principal, catalog)? {
            return Ok(());
        }
        let (rules, user) = (self.rules(catalog), principal.user());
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
        if rules.allow(user, operation, resource) {
            return Ok(());
        }
        Err(Denied::lacking(user, operation, resource))
    }

    /// Whether the principal may do everything; an error if it may do nothing, because its login has ended or it needs one.
    pub(crate) fn has_all_rights(
        &self,
        options: &LoginOptions,
        principal: &Principal,
        catalog: &Arc<Catalog>,
    ) -> Result<bool, Denied> {
        match &principal.0 {
            Who::Owner => Ok(true),
            Who::User(session) => Ok(session.is_admin(catalog, self.node.time())?),
            Who::Anonymous => match self.mode(options, catalog) {
                LoginMode::Required => Err(LoginError::Required.into()),
                mode => Ok(mode == LoginMode::Off),
            },
        }
    }

    pub(crate) fn mode(&self, options: &LoginOptions, catalog: &Arc<Catalog>) -> LoginMode {
        if options.is_required {
            LoginMode::Required
        } else if catalog.users().next().is_none() && !options.awaits_first_user {
            LoginMode::Off
        } else if self.rules(catalog).admit_anonymous() {
            LoginMode::Optional
        } else {
            LoginMode::Required
        }
    }

    /// Returns once `check` fails. It is asked again when users or rules change, and when the login expires.
    pub(crate) async fn until_denied(
        &self,
        principal: &Principal,
        check: impl Fn() -> Result<(), Denied>,
    ) -> Denied {
        let mut changes = self.changes.subscribe();
        loop {
            if let Err(denied) = check() {
                return denied;
            }
            let expiry = async {
                match principal.time_left(self.node.time()) {
                    // Boxed, because few of the many waiting reads need it.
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

    /// Wakes those who wait in [`until_denied`](Self::until_denied), if users or rules have changed.
    pub(crate) fn follow(&self, catalog: &Arc<Catalog>) {
        if !self.changes.borrow().shares_access_with(catalog) {
            self.changes.send_replace(Arc::clone(catalog));
        }
    }

    fn rules(&self, catalog: &Arc<Catalog>) -> Arc<Rules> {
        let of_catalog = |(of, rules): &(Arc<Catalog>, Arc<Rules>)| {
            of.shares_access_with(catalog).then(|| Arc::clone(rules))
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
