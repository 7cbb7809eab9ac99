//! Delays the logins of clients that have failed repeatedly.
//!
//! The delay comes before the next check, not after a failed one. Otherwise a client could infer failure from a slow
//! response, and disconnect without waiting.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;

use model::Instant;
use model::limits::LOGINS_REMEMBERED_MAX;

use crate::{Hash, sha256};

/// The failures allowed without a delay, per user name and address.
///
/// A restart empties [`RejectedLogins`](crate::RejectedLogins), so each outdated password that is still in use counts
/// as one new failure. Those failures must not delay clients that have the right password.
const FREE_FOR_NAME: u32 = 10;
/// Failures allowed without a delay across all user names at one address, which many clients may share.
const FREE_FOR_ADDRESS: u32 = 100;
/// The first delay, which doubles with each further failure.
const PAUSE_FIRST: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(2);
/// A failure count resets after this time without a new failure.
const FAILURE_TTL: Duration = Duration::from_secs(600);

#[derive(Debug, Default)]
pub struct Throttle(HashMap<Key, Failures>);

/// A network and the hash of a user name, or `None` for the count across all names.
type Key = (Ipv6Addr, Option<Hash>);

#[derive(Debug, Clone, Copy)]
struct Failures {
    count: u32,
    last: Instant,
}

impl Throttle {
    /// Returns the time that this client must wait before its login is checked.
    pub fn pause(&self, now: Instant, client: IpAddr, name: &str) -> Duration {
        let pauses = keys(client, name).map(|(key, free)| {
            let failures = self.0.get(&key)?;
            let doublings = failures.count.checked_sub(free)?.min(16);
            let pause = (PAUSE_FIRST * (1 << doublings)).min(PAUSE_MAX);
            Some(failures.last.after(pause).since(now))
        });
        pauses.into_iter().flatten().max().unwrap_or_default()
    }

    pub fn failed(&mut self, now: Instant, client: IpAddr, name: &str) {
        if self.0.len() >= LOGINS_REMEMBERED_MAX {
            self.forget_older_half();
        }
        for (key, _) in keys(client, name) {
            let recent = self
                .0
                .get(&key)
                .filter(|it| now.since(it.last) < FAILURE_TTL);
            let count = recent.map_or(1, |it| it.count.saturating_add(1));
            self.0.insert(key, Failures { count, last: now });
        }
    }

    fn forget_older_half(&mut self) {
        let mut times = Vec::from_iter(self.0.values().map(|it| it.last));
        let (_, middle, _) = times.select_nth_unstable(self.0.len() / 2);
        self.0.retain(|_, failures| failures.last > *middle);
    }
}

/// Returns the network that counts as one client: a single IPv4 address, or an IPv6 /64, because one machine can use
/// any address in its /64.
pub(crate) fn network_of(client: IpAddr) -> Ipv6Addr {
    match client.to_canonical() {
        IpAddr::V4(ip) => ip.to_ipv6_mapped(),
        IpAddr::V6(ip) => Ipv6Addr::from_bits(ip.to_bits() >> 64 << 64),
    }
}

fn keys(client: IpAddr, name: &str) -> [(Key, u32); 2] {
    let network = network_of(client);
    [
        ((network, Some(sha256(name.as_bytes()))), FREE_FOR_NAME),
        ((network, None), FREE_FOR_ADDRESS),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Instant = Instant::from_nanos(0);

    fn ip(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    #[test]
    fn login_delays_grow_with_failures_and_expire() {
        let mut throttle = Throttle::default();
        let mut now = START;
        let client = ip("192.0.2.1");
        let pauses = [(); 13].map(|()| {
            throttle.failed(now, client, "ann");
            let pause = throttle.pause(now, client, "ann");
            now = now.after(pause);
            assert!(throttle.pause(now, client, "ann").is_zero());
            pause.as_millis()
        });
        assert_eq!(pauses, [0, 0, 0, 0, 0, 0, 0, 0, 0, 500, 1000, 2000, 2000]);
        now = now.after(FAILURE_TTL);
        throttle.failed(now, client, "ann");
        assert!(throttle.pause(now, client, "ann").is_zero());
    }

    #[test]
    fn only_the_client_that_failed_waits() {
        let mut throttle = Throttle::default();
        for n in 0..FREE_FOR_ADDRESS {
            throttle.failed(START, ip("192.0.2.9"), &n.to_string());
        }
        for client in ["192.0.2.1", "2001:db8::1"].repeat(10) {
            throttle.failed(START, ip(client), "ann");
        }
        let rows = [
            ("192.0.2.1", "ann", true),
            ("::ffff:192.0.2.1", "ann", true),
            ("192.0.2.1", "bob", false),
            ("192.0.2.2", "ann", false),
            ("2001:db8::2", "ann", true),
            ("2001:db8:0:1::1", "ann", false),
            ("192.0.2.9", "any", true),
        ];
        for (client, name, waits) in rows {
            let pause = throttle.pause(START, ip(client), name);
            assert_eq!(!pause.is_zero(), waits, "{client} {name}");
        }
    }

    #[test]
    fn a_flood_of_names_neither_grows_the_table_nor_frees_its_sender() {
        let mut throttle = Throttle::default();
        let mut now = START;
        let client = ip("192.0.2.1");
        for n in 0..2 * LOGINS_REMEMBERED_MAX {
            now = now.after(Duration::from_millis(1));
            throttle.failed(now, client, &n.to_string());
            assert!(throttle.0.len() <= LOGINS_REMEMBERED_MAX + 1);
        }
        assert_eq!(throttle.pause(now, client, "ann"), PAUSE_MAX);
    }
}
