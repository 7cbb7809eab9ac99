//! The issuers of JSON Web Tokens that the cluster trusts, with their public keys. The `jwt` crate verifies tokens.

use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use sha2::{Digest as _, Sha256};

use crate::codec::Writer;
use crate::{AclEntry, Catalog, CommandOutcome, ExceededLimit, Refusal};

/// The cluster version that adds issuers, rules for their users and roles, and `{user}` in the names of topics, groups
/// and transactional ids.
pub const VERSION_OF_ISSUERS: u8 = 21;
/// The prefix of a role's principal, which has the form `role:ISSUER:ROLE`.
pub const ROLE_PREFIX: &str = "role:";

const ISSUERS_MAX: usize = 100;
/// The maximum encoded size of an issuer. The command that carries it must fit in a Raft log entry, even when it is
/// wrapped in `Command::Guarded`.
const ISSUER_BYTES_MAX: usize = 48 << 10;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Issuer {
    /// The prefix of the names of the issuer's users, which have the form `NAME:SUBJECT`. No stored user's name has
    /// this prefix.
    pub name: String,
    pub settings: IssuerSettings,
    /// The issuer's most recent set of usable keys. They do not expire, so logins work while the issuer is down.
    pub keys: Vec<Arc<IssuerKey>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IssuerSettings {
    /// The `iss` claim of the issuer's tokens. Unique among the issuers.
    pub identifier: String,
    /// The claim `aud` must contain one of these.
    pub audiences: Vec<String>,
    pub user_claim: String,
    pub roles_claim: String,
    pub key_source: KeySource,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeySource {
    /// The keys change only by an administrator's command.
    Fixed,
    /// OpenID Connect Discovery, with the identifier as URL.
    Discovery,
    /// The URL of a JWK Set.
    Url(String),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IssuerKey {
    /// The `kid` of the key.
    pub id: Option<String>,
    /// The only algorithm for which the key may be used, if the key specifies one.
    pub algorithm: Option<String>,
    pub material: KeyMaterial,
}

/// A public key. Numbers are big-endian without leading zeros, and the points of P-256 and P-384 are uncompressed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeyMaterial {
    Rsa { modulus: Vec<u8>, exponent: Vec<u8> },
    P256(Vec<u8>),
    P384(Vec<u8>),
    Ed25519(Vec<u8>),
}

/// Returns `ISSUER` for a principal of the form `ISSUER:USER`, `ISSUER:*` or `role:ISSUER:ROLE`. Does not check that
/// such an issuer exists.
pub fn issuer_of(principal: &str) -> Option<&str> {
    let qualified = principal.strip_prefix(ROLE_PREFIX).unwrap_or(principal);
    qualified.split_once(':').map(|(issuer, _)| issuer)
}

impl Issuer {
    /// Returns the SHA-256 of the encoding, for [`Command::SwapIssuer`](crate::Command::SwapIssuer).
    pub fn fingerprint(&self) -> [u8; 32] {
        Sha256::digest(self.encode()).into()
    }

    fn encode(&self) -> Vec<u8> {
        Writer::default().put(self).finish()
    }
}

impl Catalog {
    /// Returns the issuers, sorted by name.
    pub fn issuers(&self) -> impl Iterator<Item = &Arc<Issuer>> {
        self.issuers.values()
    }

    pub fn issuer(&self, name: &str) -> Option<&Arc<Issuer>> {
        self.issuers.get(name)
    }

    pub fn issuer_identified_by(&self, identifier: &str) -> Option<&Arc<Issuer>> {
        self.issuers()
            .find(|it| it.settings.identifier == identifier)
    }

    /// Returns true if a name belongs to a stored user, or if a token from an issuer can log in under that name.
    pub fn knows_user(&self, name: &str) -> bool {
        self.user(name).is_some() || self.issuer_owning(name).is_some()
    }

    /// Returns the issuer to which a principal belongs. A stored user belongs to none, because the catalog refuses a
    /// stored name that begins with an issuer's name and `:`.
    pub fn issuer_owning(&self, principal: &str) -> Option<&Arc<Issuer>> {
        self.issuer(issuer_of(principal)?)
    }

    pub(crate) fn swap_issuer(
        &mut self,
        issuer: &Arc<Issuer>,
        before: Option<[u8; 32]>,
    ) -> Result<CommandOutcome, Refusal> {
        let present = self.issuer(&issuer.name);
        if present == Some(issuer) {
            return Ok(CommandOutcome::Done);
        }
        if present.map(|it| it.fingerprint()) != before {
            return Err(Refusal::Stale);
        }
        if let Some(user) = self.first_user_with_prefix(&format!("{}:", issuer.name)) {
            return Err(Refusal::Invalid(format!(
                "the issuer's users would have names like that of the stored user '{}'; choose another name for the issuer",
                user.name
            )));
        }
        let other = self.issuer_identified_by(&issuer.settings.identifier);
        if let Some(other) = other.filter(|it| it.name != issuer.name) {
            return Err(Refusal::Invalid(format!(
                "issuer '{}' has this 'iss' already; change that issuer, or delete it first",
                other.name
            )));
        }
        let exceeded = if present.is_none() && self.issuers.size() >= ISSUERS_MAX {
            format!("a cluster has at most {ISSUERS_MAX} issuers")
        } else if issuer.encode().len() > ISSUER_BYTES_MAX {
            format!("the settings and keys of an issuer have at most {ISSUER_BYTES_MAX} bytes")
        } else {
            let name = issuer.name.as_str().into();
            self.issuers.insert_mut(name, Arc::clone(issuer));
            self.changed();
            return Ok(CommandOutcome::Done);
        };
        Err(Refusal::Limit(ExceededLimit::Other(exceeded)))
    }

    pub(crate) fn remove_issuer(&mut self, name: &str) -> CommandOutcome {
        if self.issuer(name).is_some() {
            self.issuers.remove_mut(name);
            // A later issuer of the same name must not inherit these rules and quotas.
            let is_own = |rule: &&AclEntry| issuer_of(&rule.principal) == Some(name);
            let rules = self.acls().filter(is_own).cloned().collect();
            self.acls.remove(rules);
            let quotas = self.quotas.clone();
            for user in quotas.keys().filter(|it| issuer_of(it) == Some(name)) {
                self.quotas.remove_mut(user);
            }
            self.changed();
        }
        CommandOutcome::Done
    }
}
