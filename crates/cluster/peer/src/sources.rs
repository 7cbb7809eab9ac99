//! Source addresses of connections, for the limits on handshakes.

use std::fmt;
use std::net::{IpAddr, Ipv6Addr};

use model::limits::PEER_ADDRESSES_KNOWN_MAX;
use parking_lot::Mutex;
use sorted::SortedMap;

/// An IPv4 address or an IPv6 /64 prefix. One host can use any number of addresses in its prefix.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SourceAddress(IpAddr);

impl SourceAddress {
    pub(crate) fn of(address: IpAddr) -> Self {
        const NETWORK: u128 = !0 << 64;
        Self(match address.to_canonical() {
            IpAddr::V6(ip) => Ipv6Addr::from_bits(ip.to_bits() & NETWORK).into(),
            ip @ IpAddr::V4(_) => ip,
        })
    }
}

impl fmt::Display for SourceAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            IpAddr::V4(address) => address.fmt(f),
            IpAddr::V6(network) => write!(f, "{network}/64"),
        }
    }
}

/// An LRU set of the sources of authenticated nodes. It grants no access, only a longer handshake timeout and priority
/// when too many handshakes are pending.
#[derive(Debug, Default)]
pub(crate) struct KnownSources(Mutex<SourceLru>);

#[derive(Debug, Default)]
struct SourceLru {
    /// The logical time of each source's latest handshake.
    last: SortedMap<SourceAddress, u64>,
    clock: u64,
}

impl KnownSources {
    pub(crate) fn has(&self, source: SourceAddress) -> bool {
        self.0.lock().last.contains_key(&source)
    }

    pub(crate) fn add(&self, source: SourceAddress) {
        let mut lru = self.0.lock();
        lru.clock += 1;
        let clock = lru.clock;
        lru.last.insert(source, clock);
        if lru.last.len() > PEER_ADDRESSES_KNOWN_MAX {
            let oldest = lru.last.iter().min_by_key(|(_, last)| **last);
            if let Some(oldest) = oldest.map(|(source, _)| *source) {
                lru.last.remove(&oldest);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn source(address: &str) -> SourceAddress {
        SourceAddress::of(address.parse().unwrap())
    }

    #[test]
    fn addresses_of_one_ipv6_network_count_as_one_source() {
        let cases = [
            ("2001:db8::1", "2001:db8::ffff:1", true),
            ("2001:db8::1", "2001:db8:0:1::1", false),
            ("10.0.0.1", "::ffff:10.0.0.1", true),
            ("10.0.0.1", "10.0.0.2", false),
        ];
        for (one, other, same) in cases {
            assert_eq!(source(one) == source(other), same, "{one} {other}");
        }
    }

    #[test]
    fn the_least_recent_source_is_evicted() {
        let lru = KnownSources::default();
        let number = |n: usize| SourceAddress::of(Ipv6Addr::from_bits((n as u128) << 64).into());
        (0..PEER_ADDRESSES_KNOWN_MAX).for_each(|n| lru.add(number(n)));
        lru.add(number(0));
        lru.add(number(PEER_ADDRESSES_KNOWN_MAX));
        assert!(lru.has(number(0)) && lru.has(number(PEER_ADDRESSES_KNOWN_MAX)));
        assert!(!lru.has(number(1)), "forgotten");
        assert!(lru.has(number(2)));
    }
}
