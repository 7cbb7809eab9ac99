//! The addresses of proxies that are trusted to report the addresses of their clients.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use ipnet::{IpNet, Ipv4Net};

/// The address or network of proxies that are trusted to report client addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TrustedProxy(IpNet);

impl fmt::Display for TrustedProxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl FromStr for TrustedProxy {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let invalid = || {
            format!(
                "'{text}' is no IP address or range: write it without a port or host name, as in 10.0.0.7, 10.0.0.0/24 or \
                 fd00::/64"
            )
        };
        let (address, bits) = match text.trim().split_once('/') {
            Some((address, bits)) => (address, Some(bits)),
            None => (text.trim(), None),
        };
        let inner = address
            .strip_prefix('[')
            .and_then(|it| it.strip_suffix(']'));
        let address: IpAddr = inner.unwrap_or(address).parse().map_err(|_| invalid())?;
        let network = match bits {
            Some(bits) => bits
                .parse()
                .ok()
                .and_then(|it| IpNet::new(address, it).ok()),
            None => Some(address.into()),
        };
        Ok(Self(canonical(network.ok_or_else(invalid)?)))
    }
}

pub fn is_trusted(trusted: &[TrustedProxy], ip: IpAddr) -> bool {
    trusted.iter().any(|it| it.0.contains(&ip.to_canonical()))
}

/// Converts a range of IPv4-mapped addresses to IPv4, because addresses are compared in that form.
fn canonical(network: IpNet) -> IpNet {
    let mapped = || {
        let IpNet::V6(network) = network else {
            return None;
        };
        let bits = network.prefix_len().checked_sub(96)?;
        Ipv4Net::new(network.addr().to_ipv4_mapped()?, bits).ok()
    };
    mapped().map_or(network, IpNet::V4)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trusted_proxy_must_be_an_address_or_a_valid_range() {
        for text in [
            "",
            "*",
            "localhost",
            "10.0.0.1:80",
            "10.0.0.0/33",
            "10.0.0.0/",
            "10/8",
            "::/129",
        ] {
            assert!(text.parse::<TrustedProxy>().is_err(), "{text:?}");
        }
    }
}
