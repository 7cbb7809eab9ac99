//! Verifies logins. Throttles password guessing without delaying valid clients on the same address.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use broker_api::error::{AccessError, LoginError, Outage};
use broker_api::{LoginMode, LoginOptions};
use broker_partitions::blocking::unblock;
use catalog::Catalog;
use login::{
    LoginAttempt, LoginProof, PasswordKeys, RejectedLogins, RejectionKind, ScramCredential,
    Throttle, VerifiedLogins,
};
use parking_lot::{Mutex, RwLock};
use tokio::time::{Instant, sleep, timeout};

use super::AccessControl;
use super::checks::LoginCheckPriority;
use super::jwt_login::jwt_in;
use super::principal::{Identity, LoginMethod, Principal, Session, account_of};

/// Maximum delay of a throttled login. Beyond it, the login fails with `too_many_logins`.
const THROTTLE_TIMEOUT: Duration = Duration::from_secs(5);
const REFRESH_TIMEOUT: Duration = Duration::from_secs(1);

/// Caches and throttles for recent logins. The caches are created on first use.
#[derive(Debug, Default)]
pub(super) struct LoginState {
    verified: RwLock<Option<VerifiedLogins>>,
    rejected: Mutex<Option<RejectedLogins>>,
    password_throttle: Mutex<Throttle>,
    /// The throttle for SCRAM logins.
    ///
    /// A SCRAM proof differs on each attempt, so every retry of an outdated password counts as a new guess. A separate
    /// throttle keeps those retries from delaying password logins.
    scram_throttle: Mutex<Throttle>,
    /// The throttle for tokens and certificates. It is separate so that revoked tokens and unknown certificates do not
    /// delay password logins.
    other_throttle: Mutex<Throttle>,
    refreshes_started: AtomicU64,
    /// Sequence number of the last finished catalog refresh. Locked during a refresh.
    last_refresh: tokio::sync::Mutex<u64>,
}

impl LoginState {
    const fn throttle(&self, proof: &LoginProof) -> &Mutex<Throttle> {
        match proof {
            LoginProof::Password { .. } => &self.password_throttle,
            LoginProof::Scram(_) => &self.scram_throttle,
            _ => &self.other_throttle,
        }
    }
}

impl AccessControl {
    /// Authenticates a client without waiting or hashing a password, if possible. Nearly every request takes this path.
    pub fn recognise(
        &self,
        options: &LoginOptions,
        proof: &LoginProof,
        client: Option<IpAddr>,
    ) -> Option<Principal> {
        if matches!(proof, LoginProof::Token(token) if options.local_token.as_ref() == Some(token))
        {
            return Some(Principal::OWNER);
        }
        let catalog = self.node.catalog();
        let proof = &*proof.resolved(&catalog);
        if let Some(token) = jwt_in(proof, &catalog)
            && self.mode(options, &catalog) != LoginMode::Off
        {
            return self.verify_jwt(token).ok();
        }
        if let Some(session) = self.session(&catalog, proof, address(client)) {
            let is_valid = session.is_admin(&catalog, self.node.time()).is_ok();
            return is_valid.then(|| Principal(Identity::User(Arc::new(session))));
        }
        let is_anonymous = match self.mode(options, &catalog) {
            // Ignore credentials while logins are off, because a proxy may forward its own. SCRAM is the exception: its
            // exchange cannot succeed without the user's keys.
            LoginMode::Off => !matches!(proof, LoginProof::Scram(_)),
            LoginMode::Optional => {
                matches!(proof, LoginProof::None | LoginProof::Certificate { .. })
            }
            LoginMode::Required => false,
        };
        is_anonymous.then(Principal::default)
    }

    pub async fn log_in(
        self: &Arc<Self>,
        options: &LoginOptions,
        proof: &LoginProof,
        client: Option<IpAddr>,
    ) -> Result<Principal, AccessError> {
        if let Some(principal) = self.recognise(options, proof, client) {
            return Ok(principal);
        }
        if *proof == LoginProof::None {
            self.has_all_rights(options, &Principal::default(), &self.node.catalog())
                .inspect_err(|_| self.node.counts.logins_failed.add(1))?;
            return Ok(Principal::default());
        }

        let client = address(client);
        let deadline = Instant::now() + THROTTLE_TIMEOUT;
        self.refresh_catalog().await;
        let proof = &*proof.resolved(&self.node.catalog());
        if let Some(token) = jwt_in(proof, &self.node.catalog()) {
            return Box::pin(self.log_in_with_jwt(token, client)).await;
        }

        let lane = LoginCheckPriority::of(proof, &self.node.catalog());
        let permit = loop {
            // A client often opens many connections at once; they all reuse the result of the first check.
            if let Some(outcome) = self.cached_outcome(options, proof, client) {
                return outcome;
            }

            let delay = self.throttle_delay(proof, client);
            if delay.is_zero() {
                let permit = Box::pin(self.checks.turn(lane)).await?;
                // Other logins may have changed the cache or the throttle during the wait.
                if let Some(outcome) = self.cached_outcome(options, proof, client) {
                    return outcome;
                }
                if self.throttle_delay(proof, client).is_zero() {
                    break permit;
                }
            } else if Instant::now() + delay <= deadline {
                sleep(delay).await;
            } else {
                self.node.counts.logins_failed.add(1);
                return Err(AccessError::TooManyLogins);
            }
        };

        let access = Arc::clone(self);
        let proof = proof.clone();
        // The check runs to completion, so a client cannot avoid the throttle by disconnecting.
        let checked = unblock(move || {
            let _permit = permit;
            access.verify(&proof, client, lane)
        });
        let stopping = |_| AccessError::Unavailable(Outage::Stopping);
        checked.await.map_err(stopping)?
    }

    /// Refreshes the catalog to see recent changes made through other nodes. Concurrent logins share one Raft read.
    pub async fn refresh_catalog(&self) {
        if !self.node.cluster.has_majority() {
            return;
        }
        let started = &self.logins.refreshes_started;
        let started_before = started.load(Ordering::SeqCst);
        let refresh = async {
            let mut last = self.logins.last_refresh.lock().await;
            // A refresh that started before this login may have missed the change.
            if *last <= started_before {
                let number = started.fetch_add(1, Ordering::SeqCst) + 1;
                let _ = self.node.cluster.fresh().await;
                *last = number;
            }
        };
        let _ = timeout(REFRESH_TIMEOUT + self.node.cluster.failure_grace(), refresh).await;
    }

    fn cached_outcome(
        &self,
        options: &LoginOptions,
        proof: &LoginProof,
        client: IpAddr,
    ) -> Option<Result<Principal, AccessError>> {
        if let Some(principal) = self.recognise(options, proof, Some(client)) {
            return Some(Ok(principal));
        }
        let catalog = self.node.catalog();
        let keys = password_keys(&catalog, proof);
        let attempt = LoginAttempt {
            client,
            proof,
            keys: keys.as_ref(),
        };
        let has_failed = self.logins.rejected.lock().as_ref()?.contains(attempt);
        has_failed.then(|| self.conclude(&catalog, attempt))
    }

    /// Returns the session for a proof that is valid without hashing a password. Does not check expiry.
    fn session(&self, catalog: &Catalog, proof: &LoginProof, client: IpAddr) -> Option<Session> {
        let user = catalog.user(proof.user()?).filter(|it| !it.is_withheld())?;
        let account = account_of(user);

        let (method, expires) = match proof {
            LoginProof::Password { password, .. } => {
                let mut credentials = account.password.as_ref()?.credentials().iter();
                let secret = password.exposed().as_bytes();
                let method = credentials.find_map(|it| self.verified_login(client, it, secret));
                (method?, None)
            }
            LoginProof::Scram(proof) => {
                let credential = account.password.as_ref()?.credential(proof.mechanism())?;
                let secret = proof.client_key(credential);
                (self.verified_login(client, credential, &secret)?, None)
            }
            LoginProof::Token(token) => (
                LoginMethod::Token(token.hash),
                account.token(&token.hash)?.expires,
            ),
            LoginProof::Certificate { expires, .. } => (LoginMethod::Certificate, Some(*expires)),
            LoginProof::None
            | LoginProof::Joined(_)
            | LoginProof::Jwt(_)
            | LoginProof::Malformed(_) => return None,
        };

        Some(Session {
            user: Arc::clone(user),
            is_admin: account.is_admin,
            method,
            expires,
        })
    }

    fn verified_login(
        &self,
        client: IpAddr,
        credential: &ScramCredential,
        secret: &[u8],
    ) -> Option<LoginMethod> {
        let verified = self.logins.verified.read();
        let is_verified = verified.as_ref()?.contains(client, credential, secret);
        is_verified.then(|| LoginMethod::Password(credential.fingerprint()))
    }

    /// Verifies a proof that is not cached. Hashing a password blocks for milliseconds.
    fn verify(
        &self,
        proof: &LoginProof,
        client: IpAddr,
        lane: LoginCheckPriority,
    ) -> Result<Principal, AccessError> {
        let catalog = self.node.catalog();
        let keys = password_keys(&catalog, proof);
        let keys = keys.as_ref();
        self.remember_if_right(client, keys, proof, lane);
        let attempt = LoginAttempt {
            client,
            proof,
            keys,
        };
        self.conclude(&catalog, attempt)
    }

    /// Accepts or rejects a login. Any password must have been verified already.
    fn conclude(
        &self,
        catalog: &Catalog,
        attempt: LoginAttempt<'_>,
    ) -> Result<Principal, AccessError> {
        let LoginAttempt { client, proof, .. } = attempt;
        // An edge node may serve only some users. Decide that by the user name alone, so that the refusal does not
        // reveal whether the user exists.
        let is_elsewhere =
            |name: &str| !name.is_empty() && !catalog.serves_user(self.node.id(), name);
        let why = match (self.session(catalog, proof, client), proof) {
            (Some(session), _) => match session.is_admin(catalog, self.node.time()) {
                Ok(_) => return Ok(Principal(Identity::User(Arc::new(session)))),
                Err(ended) => ended,
            },
            (None, _) if proof.user().is_some_and(is_elsewhere) => LoginError::OtherUsers,
            (None, LoginProof::Token(_)) => LoginError::UnknownToken,
            (None, LoginProof::Certificate { user, .. }) if user.is_empty() => {
                LoginError::CertificateWithoutUser
            }
            (None, LoginProof::Certificate { user, .. }) => LoginError::UnknownCertificateUser {
                user: user.as_str().into(),
            },
            (None, LoginProof::Malformed(why)) => LoginError::Malformed(why),
            (None, _) => LoginError::WrongPassword,
        };
        self.record_failure(catalog, attempt, &why.to_string());
        Err(AccessError::NoLogin(why))
    }

    pub(super) fn record_failure(&self, catalog: &Catalog, attempt: LoginAttempt<'_>, why: &str) {
        let LoginAttempt { client, proof, .. } = attempt;
        let now = self.node.now();
        let name = proof.user().unwrap_or_default();
        self.node.counts.logins_failed.add(1);
        let rejection = (self.logins.rejected.lock())
            .get_or_insert_with(|| RejectedLogins::new(&*self.node.entropy))
            .record(now, attempt);
        if rejection == RejectionKind::First {
            self.logins.throttle(proof).lock().failed(now, client, name);
        }
        if rejection != RejectionKind::Repeat {
            // Log only names of existing users: an unknown name may be a password typed in the wrong field.
            let user = catalog.user(name).map(|user| user.name.as_str());
            tracing::warn!(%client, user, why, "login failed");
        }
    }

    fn remember_if_right(
        &self,
        client: IpAddr,
        keys: Option<&PasswordKeys>,
        proof: &LoginProof,
        lane: LoginCheckPriority,
    ) {
        let remember = |credential: &ScramCredential, secret: &[u8]| {
            let mut verified = self.logins.verified.write();
            let verified = verified.get_or_insert_with(|| VerifiedLogins::new(&*self.node.entropy));
            verified.insert(client, credential, secret);
        };
        match proof {
            LoginProof::Password { password, .. } => {
                if let Some(credential) = lane.accept(keys, password.exposed()) {
                    remember(credential, password.exposed().as_bytes());
                }
            }
            LoginProof::Scram(proof) => {
                let credential = keys.and_then(|keys| keys.credential(proof.mechanism()));
                if let Some(credential) = credential.filter(|it| proof.is_valid_for(it)) {
                    remember(credential, &proof.client_key(credential));
                }
            }
            _ => {}
        }
    }

    fn throttle_delay(&self, proof: &LoginProof, client: IpAddr) -> Duration {
        let throttle = self.logins.throttle(proof);
        let name = proof.user().unwrap_or_default();
        throttle.lock().pause(self.node.now(), client, name)
    }
}

fn password_keys(catalog: &Catalog, proof: &LoginProof) -> Option<PasswordKeys> {
    account_of(catalog.user(proof.user()?)?).password
}

/// Returns the address used for throttling. In-process clients share one, and IPv4-mapped addresses become IPv4.
fn address(client: Option<IpAddr>) -> IpAddr {
    client
        .unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED))
        .to_canonical()
}
