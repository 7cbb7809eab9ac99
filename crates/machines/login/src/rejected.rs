//! A cache of rejected logins, so that a repeated login does not count as a new guess.
//!
//! Programs with an outdated password retry it constantly. Counting each retry would make the
//! [`Throttle`](crate::Throttle) delay every client at the same address, including clients with the right password.

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::Duration;

use model::limits::LOGINS_REMEMBERED_MAX;
use model::{Entropy, Instant};
use ring::hmac;

use crate::throttle::network_of;
use crate::{Hash, LoginProof, PasswordKeys, array};

/// The interval between log lines for a repeated failure.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// A bounded cache of refused logins, as keyed hashes, each with the time when it was last logged.
#[derive(Debug)]
pub struct RejectedLogins {
    key: hmac::Key,
    recent: HashMap<Hash, Instant>,
    /// The previous contents of `recent`. They are dropped when `recent` fills up again.
    older: HashMap<Hash, Instant>,
}

/// One login attempt. Two are the same if they have the same network, proof and password keys.
#[derive(Debug, Clone, Copy)]
pub struct LoginAttempt<'a> {
    pub client: IpAddr,
    pub proof: &'a LoginProof,
    /// The current keys of the claimed user, so that a wrong password is checked again after a password change.
    pub keys: Option<&'a PasswordKeys>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RejectionKind {
    /// A new guess, which counts against the throttle.
    First,
    /// A repeated failure that is due to be logged again.
    Reminder,
    /// A repeated failure that was logged recently.
    Repeat,
}

impl RejectedLogins {
    pub fn new(entropy: &dyn Entropy) -> Self {
        let mut key = [0; 32];
        entropy.fill(&mut key);
        Self {
            key: hmac::Key::new(hmac::HMAC_SHA256, &key),
            recent: HashMap::new(),
            older: HashMap::new(),
        }
    }

    pub fn contains(&self, attempt: LoginAttempt<'_>) -> bool {
        let hash = self.hash(attempt);
        self.recent.contains_key(&hash) || self.older.contains_key(&hash)
    }

    /// Records a failure. An attempt that keeps being repeated stays in the cache.
    pub fn record(&mut self, now: Instant, attempt: LoginAttempt<'_>) -> RejectionKind {
        let hash = self.hash(attempt);
        let logged = self.recent.remove(&hash);
        let (rejection, logged) = match logged.or_else(|| self.older.remove(&hash)) {
            None => (RejectionKind::First, now),
            Some(logged) if now.since(logged) >= LOG_INTERVAL => (RejectionKind::Reminder, now),
            Some(logged) => (RejectionKind::Repeat, logged),
        };
        if self.recent.len() >= LOGINS_REMEMBERED_MAX / 2 {
            self.older = std::mem::take(&mut self.recent);
        }
        self.recent.insert(hash, logged);
        rejection
    }

    fn hash(&self, attempt: LoginAttempt<'_>) -> Hash {
        let (kind, secret): (u8, &[u8]) = match attempt.proof {
            LoginProof::None => (0, &[]),
            LoginProof::Password { password, .. } => (1, password.exposed().as_bytes()),
            LoginProof::Token(token) => (2, &token.hash),
            LoginProof::Certificate { .. } => (3, &[]),
            LoginProof::Malformed(why) => (4, why.as_bytes()),
            // A SCRAM proof depends on the nonces, so a repeated password cannot be recognised.
            LoginProof::Scram(proof) => (5, &proof.bytes),
            LoginProof::Jwt(token) => (6, token.exposed().as_bytes()),
            LoginProof::Joined(text) => (7, text.exposed().as_bytes()),
        };
        let user = attempt.proof.user().unwrap_or_default();
        let mut hash = hmac::Context::with_key(&self.key);
        hash.update(&network_of(attempt.client).octets());
        for credential in attempt.keys.map_or(&[][..], PasswordKeys::credentials) {
            hash.update(&credential.stored_key);
        }
        hash.update(&[kind]);
        hash.update(&user.len().to_be_bytes());
        hash.update(user.as_bytes());
        hash.update(secret);
        array(hash.sign())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::CountingEntropy;

    const START: Instant = Instant::from_nanos(0);

    fn attempt<'a>(
        client: &str,
        proof: &'a LoginProof,
        keys: Option<&'a PasswordKeys>,
    ) -> LoginAttempt<'a> {
        let client = client.parse().unwrap();
        LoginAttempt {
            client,
            proof,
            keys,
        }
    }

    #[test]
    fn a_failed_login_is_cached_by_network_name_password_and_keys() {
        let entropy = CountingEntropy::default();
        let [keys, changed] = [(); 2].map(|()| PasswordKeys::new("new", &entropy));
        let mut rejected = RejectedLogins::new(&entropy);
        let old = LoginProof::of_password("ann", "old");
        rejected.record(START, attempt("2001:db8::1", &old, Some(&keys)));
        let rows = [
            ("2001:db8::1", "ann", "old", Some(&keys), true),
            ("2001:db8::2", "ann", "old", Some(&keys), true),
            ("2001:db8:1::1", "ann", "old", Some(&keys), false),
            ("2001:db8::1", "ann", "new", Some(&keys), false),
            ("2001:db8::1", "an", "nold", Some(&keys), false),
            ("2001:db8::1", "ann", "old", Some(&changed), false),
            ("2001:db8::1", "ann", "old", None, false),
        ];
        for (client, user, password, keys, expected) in rows {
            let proof = LoginProof::of_password(user, password);
            let is_known = rejected.contains(attempt(client, &proof, keys));
            assert_eq!(is_known, expected, "{client} {user} {password}");
        }
    }

    #[test]
    fn a_repeat_is_logged_once_a_minute() {
        use RejectionKind::*;
        let mut rejected = RejectedLogins::new(&CountingEntropy::default());
        let old = LoginProof::of_password("ann", "old");
        let seen = [0, 1, 59, 60, 61].map(|seconds| {
            let now = START.after(Duration::from_secs(seconds));
            rejected.record(now, attempt("192.0.2.1", &old, None))
        });
        assert_eq!(seen, [First, Repeat, Repeat, Reminder, Repeat]);
    }

    #[test]
    fn a_flood_of_guesses_neither_grows_the_cache_nor_evicts_a_repeated_attempt() {
        let mut rejected = RejectedLogins::new(&CountingEntropy::default());
        let old = LoginProof::of_password("ann", "old");
        let repeated = attempt("192.0.2.1", &old, None);
        rejected.record(START, repeated);
        for n in 0..LOGINS_REMEMBERED_MAX + 2000 {
            let guess = LoginProof::of_password("ann", &n.to_string());
            rejected.record(
                START,
                LoginAttempt {
                    proof: &guess,
                    ..repeated
                },
            );
            assert!(rejected.recent.len() + rejected.older.len() <= LOGINS_REMEMBERED_MAX);
            if n % 1000 == 0 {
                assert_eq!(rejected.record(START, repeated), RejectionKind::Repeat);
            }
        }
    }
}
