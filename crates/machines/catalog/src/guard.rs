//! Ties a client's command to the users and rules that authorized it.
//!
//! A node authorizes a client with its local catalog, which may be stale. The command therefore carries a digest of the
//! users and rules that the decision depended on, and is refused if they have changed. The catalog only compares
//! digests and evaluates no rule, so all releases get the same result from a log, even if they interpret rules
//! differently.

use alloc::boxed::Box;
use alloc::string::String;

use sha2::{Digest as _, Sha256};

use crate::codec::Writer;
use crate::{ANONYMOUS, AclEntry, Catalog, Command, EVERYBODY};
use crate::{CommandOutcome, Refusal, issuer_of};

/// The part of the users and rules that an authorization depends on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AuthorizationBasis {
    /// The cluster has no users, so every client is allowed.
    Open,
    /// The rules for [`ANONYMOUS`].
    Anonymous,
    /// The credential of this user.
    Account(String),
    /// The credential of this user, its rules, and those for [`EVERYBODY`].
    AccountAndRules(String),
    /// The settings and keys of this issuer, the rules for its users and roles, and those for [`EVERYBODY`].
    Issuer(String),
}

/// A command that applies only while its [`AuthorizationBasis`] is unchanged. See [`Catalog::guard`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GuardedCommand {
    pub(crate) basis: AuthorizationBasis,
    pub(crate) digest: [u8; 32],
    /// Never another [`Command::Guarded`].
    pub(crate) command: Box<Command>,
}

impl Command {
    pub fn unguarded(&self) -> &Self {
        match self {
            Self::Guarded(guarded) => &guarded.command,
            command => command,
        }
    }
}

impl Catalog {
    /// Wraps `command` so that it takes effect only in a catalog where `basis` is the same as in this one. Other
    /// catalogs refuse it with [`Refusal::AccessChanged`].
    #[must_use]
    pub fn guard(&self, basis: AuthorizationBasis, command: &Command) -> Command {
        Command::Guarded(GuardedCommand {
            digest: self.digest(&basis),
            basis,
            command: Box::new(command.unguarded().clone()),
        })
    }

    pub(crate) fn apply_guarded(
        &mut self,
        guarded: &GuardedCommand,
    ) -> Result<CommandOutcome, Refusal> {
        if self.digest(&guarded.basis) != guarded.digest {
            return Err(Refusal::AccessChanged);
        }
        self.apply(&guarded.command)
    }

    /// Returns the SHA-256 of the basis in the catalog's encoding. Raft logs contain this digest, so its computation
    /// must never change.
    fn digest(&self, basis: &AuthorizationBasis) -> [u8; 32] {
        let mut bytes = Writer::default();
        let (user, principals): (_, &[&str]) = match basis {
            AuthorizationBasis::Open => return Sha256::digest([u8::from(self.has_users())]).into(),
            AuthorizationBasis::Anonymous => (None, &[ANONYMOUS]),
            AuthorizationBasis::Account(user) => (self.user(user), &[]),
            AuthorizationBasis::AccountAndRules(user) => (self.user(user), &[user, EVERYBODY]),
            AuthorizationBasis::Issuer(name) => {
                bytes.put(&self.issuer(name).cloned());
                let is_own = |rule: &&AclEntry| issuer_of(&rule.principal) == Some(name.as_str());
                for rule in self.acls().filter(is_own) {
                    bytes.put(rule);
                }
                (None, &[EVERYBODY])
            }
        };
        bytes.put(&user.cloned());
        for rule in principals.iter().flat_map(|name| self.rules_of(name)) {
            bytes.put(rule);
        }
        Sha256::digest(bytes.finish()).into()
    }
}
