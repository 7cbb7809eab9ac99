//! Finds the address of a client behind trusted reverse proxies.
//!
//! Each proxy appends the address of its peer to a list (`X-Forwarded-For`), but the client can forge all earlier
//! entries. So the list is read from the right, and an entry is believed only if the hop that appended it is a trusted
//! proxy.

use std::net::{IpAddr, SocketAddr};

use listener::is_trusted;

use crate::TrustedProxy;

/// Returns the client address from these address lists, or `None` if `peer` is not trusted or reports no address.
///
/// If an entry is invalid, the search stops and returns the address of the proxy that wrote it. The port is 0 unless
/// the proxy reports it.
pub fn forwarded_client<'a>(
    trusted: &[TrustedProxy],
    peer: IpAddr,
    lines: impl DoubleEndedIterator<Item = &'a [u8]>,
) -> Option<SocketAddr> {
    if !is_trusted(trusted, peer) {
        return None;
    }
    let entries = lines
        .rev()
        .flat_map(|line| line.rsplit(|byte| *byte == b','));
    let entries = entries.map(<[u8]>::trim_ascii).filter(|it| !it.is_empty());
    let mut client = None;
    for hop in entries.map_while(parse_hop) {
        client = Some(hop);
        if !is_trusted(trusted, hop.ip()) {
            break;
        }
    }
    client
}

/// Reads an address as proxies write it: with or without a port, brackets, quotes and an IPv6 zone.
fn parse_hop(entry: &[u8]) -> Option<SocketAddr> {
    let text = str::from_utf8(entry).ok()?.trim_matches('"');
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) if host.ends_with(']') || !host.contains(':') => {
            (host, port.parse().ok()?)
        }
        _ => (text, 0),
    };
    let ip: IpAddr = host
        .trim_matches(['[', ']'])
        .split('%')
        .next()?
        .parse()
        .ok()?;
    Some(SocketAddr::new(ip.to_canonical(), port))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(trusted: &str, peer: &str, lines: &[&[u8]]) -> Option<String> {
        let trusted = Vec::from_iter(trusted.split(',').map(|it| it.parse().unwrap()));
        let client = forwarded_client(&trusted, peer.parse().unwrap(), lines.iter().copied());
        client.map(|it| it.to_string())
    }

    #[test]
    fn the_client_is_the_rightmost_entry_that_is_not_trusted() {
        let rows: [(&[&[u8]], Option<&str>); 19] = [
            (&[], None),
            (&[b""], None),
            (&[b"192.0.2.1"], Some("192.0.2.1:0")),
            (&[b"192.0.2.1:4711"], Some("192.0.2.1:4711")),
            (
                &[b"192.0.2.9, 192.0.2.1,\t10.0.0.2:80 ,"],
                Some("192.0.2.1:0"),
            ),
            (
                &[b"192.0.2.9", b"192.0.2.1", b"10.0.0.2"],
                Some("192.0.2.1:0"),
            ),
            (&[b"10.0.0.9, 192.0.2.1"], Some("192.0.2.1:0")),
            (&[b"10.0.0.3, fd00::2"], Some("10.0.0.3:0")),
            (&[b"2001:db8::1:80"], Some("[2001:db8::1:80]:0")),
            (&[b"[2001:db8::1]"], Some("[2001:db8::1]:0")),
            (&[b"\"[2001:db8::1]:80\""], Some("[2001:db8::1]:80")),
            (&[b"fe80::1%eth0"], Some("[fe80::1]:0")),
            (&[b"::ffff:192.0.2.1, ::ffff:10.0.0.2"], Some("192.0.2.1:0")),
            (&[b"\xff junk, 192.0.2.1"], Some("192.0.2.1:0")),
            (&[b"192.0.2.9, unknown"], None),
            (&[b"192.0.2.9, unknown, 10.0.0.2"], Some("10.0.0.2:0")),
            (&[b"192.0.2.1:99999"], None),
            (&[b"192.0.2.1 192.0.2.2"], None),
            (&[b"client.example"], None),
        ];
        for (lines, expected) in rows {
            let found = client("10.0.0.0/8,fd00::/64", "10.0.0.1", lines);
            assert_eq!(found.as_deref(), expected, "{lines:?}");
        }
    }

    #[test]
    fn forwarded_addresses_are_accepted_only_from_trusted_proxies() {
        let rows = [
            ("10.0.0.1", "10.0.0.1", true),
            ("10.0.0.1", "10.0.0.2", false),
            ("10.0.0.1", "127.0.0.1", false),
            ("10.0.0.1", "::ffff:10.0.0.1", true),
            ("::ffff:10.0.0.1", "10.0.0.1", true),
            ("::ffff:10.0.0.0/120", "10.0.0.255", true),
            ("::ffff:10.0.0.0/120", "10.0.1.0", false),
            (" 10.0.0.7/24 ", "10.0.0.1", true),
            ("[::1]", "::1", true),
            ("::1", "127.0.0.1", false),
            ("fd00::/64", "fd00:0:0:1::1", false),
        ];
        for (trusted, peer, expected) in rows {
            let found = client(trusted, peer, &[b"192.0.2.1"]);
            assert_eq!(found.is_some(), expected, "{trusted} {peer}");
        }
    }
}
