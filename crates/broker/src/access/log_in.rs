//! Checks what a client offers to prove who it is.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use catalog::Catalog;
use login::{PasswordKeys, Proof, Secret, Verified};
use tokio::time::{Instant, sleep, timeout};

use super::Access;
use super::principal::{Means, Principal, Session, Who, account_of};
use crate::api::{LoginMode, LoginOptions};
use crate::blocking::unblock;
use crate::error::AccessError;

/// How long a client waits for its turn before it is told to come back.
const PATIENCE: Duration = Duration::from_secs(5);
/// How long the cluster may take to say whether a user or a token is new.
const FRESH_PATIENCE: Duration = Duration::from_secs(1);

impl Access {
    /// The principal of a client that can be let in without waiting, which nearly every request is.
    pub(crate) fn recognise(
        &self,
        options: &LoginOptions,
        proof: &Proof,
        client: Option<IpAddr>,
    ) -> Option<Principal> {
        if matches!(proof, Proof::Token(token) if options.local_token.as_ref() == Some(token)) {
            return Some(Principal::OWNER);
        }
        let catalog = self.node.catalog();
        if let Some(session) = self.session(&catalog, proof, address(client)) {
            let is_valid = session.is_admin(&catalog, self.node.time()).is_ok();
            return is_valid.then(|| Principal(Who::User(Arc::new(session))));
        }
        let is_anonymous = match self.mode(options, &catalog) {
            // A proxy may pass its own login on.
            LoginMode::Off => true,
            LoginMode::Optional => matches!(proof, Proof::None | Proof::Certificate { .. }),
            LoginMode::Required => false,
        };
        is_anonymous.then(Principal::default)
    }

    /// The principal of any client. One whose logins have failed waits before this one is checked.
    pub(crate) async fn log_in(
        self: &Arc<Self>,
        options: &LoginOptions,
        proof: &Proof,
        client: Option<IpAddr>,
    ) -> Result<Principal, AccessError> {
        let recognised = || self.recognise(options, proof, client);
        if let Some(principal) = recognised() {
            return Ok(principal);
        }
        if *proof == Proof::None {
            self.has_all_rights(options, &Principal::default(), &self.node.catalog())?;
            return Ok(Principal::default());
        }
        let (client, name) = (address(client), proof.user().unwrap_or_default());
        let until = Instant::now() + PATIENCE;
        self.until_turn(client, name, until).await?;
        // The user may have been added or changed through another node a moment ago.
        if self.node.cluster.has_majority() {
            let _ = timeout(FRESH_PATIENCE, self.node.cluster.fresh()).await;
        }
        let turn = loop {
            let turn = Arc::clone(&self.checks).acquire_owned().await;
            // Many connections of one client come at once, and one check serves them all.
            if let Some(principal) = recognised() {
                return Ok(principal);
            }
            if self.pause(client, name).is_zero() {
                break turn;
            }
            drop(turn);
            self.until_turn(client, name, until).await?;
        };
        let (access, proof) = (Arc::clone(self), proof.clone());
        // To its end, so that a client cannot hang up before its failure counts.
        let checked = unblock(move || {
            let _turn = turn;
            access.verify(&proof, client)
        });
        let stopping = |_| AccessError::Unavailable("the node is stopping".to_owned());
        checked.await.map_err(stopping)?
    }

    /// The login that a proof gives without computing keys, expired or not.
    fn session(&self, catalog: &Catalog, proof: &Proof, client: IpAddr) -> Option<Session> {
        let user = catalog.user(proof.user()?)?;
        let account = account_of(user);
        let (means, expires) = match proof {
            Proof::Password { password, .. } => {
                let (keys, verified) = (account.password.as_ref()?, self.verified.read());
                let is_right = verified
                    .as_ref()?
                    .contains(client, keys, password.exposed());
                (is_right.then_some(Means::Password(keys.salt))?, None)
            }
            Proof::Token(token) => (
                Means::Token(token.hash),
                account.token(&token.hash)?.expires,
            ),
            Proof::Certificate { expires, .. } => (Means::Certificate, Some(*expires)),
            Proof::None | Proof::Malformed(_) => return None,
        };
        Some(Session {
            user: Arc::clone(user),
            is_admin: account.is_admin,
            means,
            expires,
        })
    }

    /// Checks a proof that was not recognised. A password takes milliseconds.
    fn verify(&self, proof: &Proof, client: IpAddr) -> Result<Principal, AccessError> {
        let catalog = self.node.catalog();
        if let Proof::Password { user, password } = proof {
            let keys = catalog.user(user).and_then(|it| account_of(it).password);
            self.remember_if_right(client, keys.as_ref(), password);
        }
        let why = match (self.session(&catalog, proof, client), proof) {
            (Some(session), _) => match session.is_admin(&catalog, self.node.time()) {
                Ok(_) => return Ok(Principal(Who::User(Arc::new(session)))),
                Err(ended) => ended.to_string(),
            },
            (None, Proof::Token(_)) => "the token is unknown, or was revoked".to_owned(),
            (None, Proof::Certificate { user, .. }) => {
                format!("the certificate is for '{user}', and there is no such user")
            }
            (None, Proof::Malformed(why)) => (*why).to_owned(),
            (None, _) => "the name or the password is wrong".to_owned(),
        };
        let name = proof.user().unwrap_or_default();
        self.throttle.lock().failed(self.node.now(), client, name);
        self.node.counts.logins_failed.add(1);
        // A name that no user has may be a password, typed in the wrong place.
        let user = catalog.user(name).map(|user| user.name.as_str());
        tracing::warn!(%client, user, why, "login failed");
        Err(AccessError::NoLogin(why))
    }

    fn remember_if_right(&self, client: IpAddr, keys: Option<&PasswordKeys>, password: &Secret) {
        if PasswordKeys::accept(keys, password.exposed())
            && let Some(keys) = keys
        {
            let mut verified = self.verified.write();
            let verified = verified.get_or_insert_with(|| Verified::new(&*self.node.entropy));
            verified.insert(client, keys, password.exposed());
        }
    }

    fn pause(&self, client: IpAddr, name: &str) -> Duration {
        self.throttle.lock().pause(self.node.now(), client, name)
    }

    async fn until_turn(
        &self,
        client: IpAddr,
        name: &str,
        until: Instant,
    ) -> Result<(), AccessError> {
        match self.pause(client, name) {
            Duration::ZERO => {}
            pause if Instant::now() + pause > until => return Err(AccessError::TooManyLogins),
            pause => sleep(pause).await,
        }
        Ok(())
    }
}

/// Clients within the process count as one. An IPv4 client of an IPv6 socket has its IPv4 address.
fn address(client: Option<IpAddr>) -> IpAddr {
    client
        .unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED))
        .to_canonical()
}
