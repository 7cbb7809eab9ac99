//! A cache of successful password checks, which saves milliseconds of PBKDF2 per request.

use std::collections::HashSet;
use std::net::IpAddr;

use model::Entropy;
use model::limits::LOGINS_REMEMBERED_MAX;
use ring::hmac;

use crate::{Hash, ScramCredential, array};

/// Successful logins, as keyed hashes. An entry is bound to the client's address, so that guesses from elsewhere cannot
/// use the cache to bypass the [`Throttle`](crate::Throttle). It is also bound to the keys, so a password change
/// invalidates it. The secret is a password, or the `ClientKey` of a SCRAM login.
#[derive(Debug)]
pub struct VerifiedLogins {
    key: hmac::Key,
    recent: HashSet<Hash>,
    /// The previous contents of `recent`. They are dropped when `recent` fills up again.
    older: HashSet<Hash>,
}

impl VerifiedLogins {
    pub fn new(entropy: &dyn Entropy) -> Self {
        let mut key = [0; 32];
        entropy.fill(&mut key);
        Self {
            key: hmac::Key::new(hmac::HMAC_SHA256, &key),
            recent: HashSet::new(),
            older: HashSet::new(),
        }
    }

    pub fn contains(&self, client: IpAddr, keys: &ScramCredential, secret: &[u8]) -> bool {
        let hash = self.hash(client, keys, secret);
        self.recent.contains(&hash) || self.older.contains(&hash)
    }

    pub fn insert(&mut self, client: IpAddr, keys: &ScramCredential, secret: &[u8]) {
        if self.recent.len() >= LOGINS_REMEMBERED_MAX / 2 {
            self.older = std::mem::take(&mut self.recent);
        }
        self.recent.insert(self.hash(client, keys, secret));
    }

    fn hash(&self, client: IpAddr, keys: &ScramCredential, secret: &[u8]) -> Hash {
        let client = match client {
            IpAddr::V4(ip) => ip.to_ipv6_mapped(),
            IpAddr::V6(ip) => ip,
        };
        let mut hash = hmac::Context::with_key(&self.key);
        hash.update(&client.octets());
        hash.update(&keys.stored_key);
        hash.update(secret);
        array(hash.sign())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{CountingEntropy, PasswordKeys};

    #[test]
    fn a_successful_login_is_cached_by_client_password_and_keys() {
        let entropy = CountingEntropy::default();
        let [keys, renewed] =
            [(); 2].map(|()| PasswordKeys::new("secret", &entropy).credentials.remove(0));
        let [here, there] = [[192, 0, 2, 1], [192, 0, 2, 2]].map(IpAddr::from);
        let mut verified = VerifiedLogins::new(&entropy);
        verified.insert(here, &keys, b"secret");
        assert!(verified.contains(here, &keys, b"secret"));
        assert!(!verified.contains(there, &keys, b"secret"));
        assert!(!verified.contains(here, &keys, b"secreT"));
        assert!(!verified.contains(here, &renewed, b"secret"));

        for n in 0..LOGINS_REMEMBERED_MAX {
            verified.insert(there, &keys, &n.to_be_bytes());
        }
        assert!(!verified.contains(here, &keys, b"secret"), "it is bounded");
    }
}
