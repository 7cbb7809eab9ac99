//! The name that this node gives to others, as this machine sees it.
//!
//! The others look the name up themselves. What it means here may mean nothing to them: Debian gives a machine's own
//! name the address 127.0.1.1. So the node needs no answer to start, and says only when there is none.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use peer::names;
use tokio::time::{sleep, timeout};

use crate::finding::PeerAddress;

/// How long the start waits for the own address.
const PATIENCE: Duration = Duration::from_secs(1);
/// Between two look-ups of a name that is not known.
const AGAIN: Duration = Duration::from_secs(5);

/// Where datagrams for this node go: its identity in the gossip, and where nodes of earlier releases send them.
/// `seen` is the address by which it has reached another machine.
pub(super) async fn address(
    own: &PeerAddress,
    listens: SocketAddr,
    seen: Option<IpAddr>,
) -> SocketAddr {
    if let Some(address) = own.literal() {
        return address;
    }
    let found = timeout(PATIENCE, names::look_up(&own.to_string())).await;
    let found = found.ok().and_then(Result::ok).unwrap_or_default();
    choose(&found, listens, seen)
}

fn choose(found: &[SocketAddr], listens: SocketAddr, seen: Option<IpAddr>) -> SocketAddr {
    let is_here_only = listens.ip().is_loopback();
    let means_this = |address: &&SocketAddr| address.ip().is_loopback() == is_here_only;
    let fitting = || found.iter().filter(means_this);
    let ipv4 = fitting().find(|address| address.is_ipv4());
    let known = ipv4.or_else(|| fitting().next()).copied();
    let seen = seen.filter(|_| listens.ip().is_unspecified());
    known.unwrap_or_else(|| SocketAddr::new(seen.unwrap_or_else(|| listens.ip()), listens.port()))
}

/// Whether the name is known; a name server that does not answer soon is named, too.
async fn in_time(name: &str) -> Result<(), String> {
    match timeout(AGAIN, names::look_up(name)).await {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(error)) => Err(error.to_string()),
        Err(_) => Err("no name server answers".to_owned()),
    }
}

/// Says that the name is not known, and when it is.
pub(super) async fn watch(own: PeerAddress) {
    let name = own.to_string();
    let mut is_told = false;
    while let Err(error) = in_time(&name).await {
        if !is_told {
            tracing::warn!(name = own.host(), %error, "the name of --advertise cannot be looked up here; the node \
                runs on and asks again. Other nodes must be able to look it up");
        }
        is_told = true;
        sleep(AGAIN).await;
    }
    if is_told {
        tracing::info!(name = own.host(), "the name of --advertise is known now");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn others_are_told_no_address_that_leads_back_to_them() {
        let seen = Some("10.0.0.7".parse().unwrap());
        // What the own name means here, where the node listens, and by which address it has reached others.
        let cases: [(&[&str], &str, _, &str); 8] = [
            (&["127.0.1.1:1"], "0.0.0.0:1", seen, "10.0.0.7:1"),
            (&["127.0.1.1:1"], "0.0.0.0:1", None, "0.0.0.0:1"),
            (&["127.0.1.1:1"], "10.0.0.3:1", seen, "10.0.0.3:1"),
            (
                &["127.0.1.1:1", "10.0.0.4:1"],
                "0.0.0.0:1",
                None,
                "10.0.0.4:1",
            ),
            (&["[::2]:1", "10.0.0.4:1"], "0.0.0.0:1", seen, "10.0.0.4:1"),
            (
                &["[::1]:1", "127.0.0.1:1"],
                "127.0.0.1:1",
                None,
                "127.0.0.1:1",
            ),
            (&["10.0.0.4:1"], "127.0.0.1:1", None, "127.0.0.1:1"),
            (&[], "0.0.0.0:1", seen, "10.0.0.7:1"),
        ];
        for (found, listens, seen, expected) in cases {
            let found: Vec<SocketAddr> = found.iter().map(|it| it.parse().unwrap()).collect();
            let chosen = choose(&found, listens.parse().unwrap(), seen);
            assert_eq!(chosen.to_string(), expected, "{found:?} {listens} {seen:?}");
        }
    }
}
