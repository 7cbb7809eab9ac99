//! The ports of a running node, read from Linux's `/proc`. They may differ from those in its settings file.

use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, ErrorKind};
use std::net::{IpAddr, SocketAddr};

use sorted::SortedMap;

/// Socket states in `/proc/net`: `TCP_LISTEN`, and `TCP_CLOSE` for a UDP socket that is not connected.
const LISTENING: &str = "0A";
const UNCONNECTED: &str = "07";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListeningPorts {
    /// The addresses for clients, in the order of their file descriptors: usually the client port, then the extra ports.
    /// Empty early during startup.
    pub clients: Vec<SocketAddr>,
    pub peer: SocketAddr,
}

impl ListeningPorts {
    /// Reads the ports of a running node, whichever version of Hark it runs. Fails if the process does not exist,
    /// cannot be inspected by this user, or has no peer port.
    pub fn of(pid: u32) -> io::Result<Self> {
        let files = fs::read_dir(format!("/proc/{pid}/fd"))?;
        let descriptors = SortedMap::from_iter(files.flatten().filter_map(|file| {
            let target = fs::read_link(file.path()).ok()?;
            let inode = target.to_str()?.strip_prefix("socket:[")?;
            let inode = inode.strip_suffix(']')?.parse::<u64>().ok()?;
            Some((inode, file.file_name().to_str()?.parse::<u32>().ok()?))
        }));

        let sockets = |tables: [&str; 2], state| {
            // A kernel without IPv6 has no table for it.
            let tables = tables.map(|table| File::open(format!("/proc/{pid}/net/{table}")));
            let lines = tables
                .into_iter()
                .flatten()
                .flat_map(|table| BufReader::new(table).lines().map_while(Result::ok));
            let rows = lines.filter_map(|line| parse_row(&line, state));
            let own =
                rows.filter_map(|(address, inode)| Some((*descriptors.get(&inode)?, address)));
            Vec::from_iter(SortedMap::from_iter(own).into_values())
        };

        // Only the peer port is open for both TCP and UDP.
        let udp = sockets(["udp", "udp6"], UNCONNECTED);
        let tcp = sockets(["tcp", "tcp6"], LISTENING).into_iter();
        let (peer, clients): (Vec<_>, _) = tcp.partition(|address| udp.contains(address));
        match peer.first() {
            Some(&peer) => Ok(Self { clients, peer }),
            None => Err(io::Error::new(
                ErrorKind::NotFound,
                "it is no node, or belongs to another user",
            )),
        }
    }

    pub(crate) fn has_port(&self, port: u16) -> bool {
        self.peer.port() == port || self.clients.iter().any(|it| it.port() == port)
    }
}

/// Returns the local address and the inode of a socket in this state. See proc_net(5).
fn parse_row(line: &str, state: &str) -> Option<(SocketAddr, u64)> {
    let mut fields = line.split_whitespace();
    let (ip, port) = fields.nth(1)?.split_once(':')?;
    fields.nth(1).filter(|found| *found == state)?;
    let inode = fields.nth(5)?.parse().ok()?;
    // The kernel prints each four bytes as a number in the machine's byte order.
    let mut bytes = Vec::new();
    for start in (0..ip.len()).step_by(8) {
        let word = u32::from_str_radix(ip.get(start..start + 8)?, 16).ok()?;
        bytes.extend(word.to_ne_bytes());
    }
    let ip = match <[u8; 4]>::try_from(bytes.as_slice()) {
        Ok(octets) => IpAddr::from(octets),
        Err(_) => IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?),
    };
    let port = u16::from_str_radix(port, 16).ok()?;
    Some((SocketAddr::new(ip, port), inode))
}

#[cfg(all(test, target_endian = "little"))]
mod tests {
    use super::*;

    #[test]
    fn listening_ipv4_and_ipv6_sockets_are_parsed_from_proc_net() {
        let cases = [
            ("0100007F:1B9E", "0A", Some("127.0.0.1:7070")),
            (
                "00000000000000000000000001000000:0050",
                "0A",
                Some("[::1]:80"),
            ),
            ("0100007F:1B9E", "01", None),
            ("0100007:1B9E", "0A", None),
            ("local_address", "st", None),
        ];
        for (local, state, expected) in cases {
            let line = format!("  0: {local} 00000000:0000 {state} 0:0 00:0 0  1000  0 4711 1");
            let expected = expected.map(|address| (address.parse().unwrap(), 4711));
            assert_eq!(parse_row(&line, LISTENING), expected, "{line}");
        }
    }
}
