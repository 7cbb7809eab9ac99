//! The sources of a node's initial peers: configured addresses, DNS names, and a discovery service.

use std::net::SocketAddr;
use std::time::Duration;

use peer::names;
use sorted::SortedSet;

use super::{PeerAddress, formation::ResolvedSource};
use crate::discovery;

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Default)]
pub(crate) struct PeerSources {
    pub list: Vec<PeerAddress>,
    pub discovery: Option<discovery::Client>,
}

impl PeerSources {
    /// Returns true if this node may found a cluster alone when its sources name no other node.
    ///
    /// That is false for DNS names, which may soon resolve to more nodes. It is true for a discovery service, which
    /// shows each node all nodes that registered earlier, and says so if its map is incomplete.
    pub(crate) fn may_stand_alone(&self) -> bool {
        self.list.iter().all(|address| address.literal().is_some())
    }

    pub(crate) async fn lookup(&self) -> Vec<ResolvedSource> {
        let mut entries = tasks::join_all(self.list.iter().map(resolved)).await;
        if let Some(discovery) = &self.discovery {
            entries.push(registered(discovery).await);
        }
        entries
    }
}

async fn registered(discovery: &discovery::Client) -> ResolvedSource {
    let addresses = discovery.register(None).await.and_then(|map| {
        if map.settles_in_ms.is_some() {
            let why =
                "it has just started and knows no nodes yet; members of a cluster may still register";
            return Err(why.to_owned());
        }
        let peers = map.brokers.into_iter().map(|broker| broker.peer);
        Ok(peers.filter_map(|peer| peer.parse().ok()).collect())
    });
    ResolvedSource {
        written: discovery.to_string(),
        addresses,
    }
}

async fn resolved(written: &PeerAddress) -> ResolvedSource {
    let addresses = match written.literal() {
        Some(_) => Ok(vec![written.clone()]),
        None => look_up(written).await,
    };
    ResolvedSource {
        written: written.to_string(),
        addresses,
    }
}

/// Resolves a name to all its addresses, each of which may be a different node.
async fn look_up(name: &PeerAddress) -> Result<Vec<PeerAddress>, String> {
    let name = name.to_string();
    let found = tokio::time::timeout(LOOKUP_TIMEOUT, names::look_up(&name))
        .await
        .map_err(|_| "the name server does not answer".to_owned())?
        .map_err(|_| "the name is not known".to_owned())?;
    let addresses = of_one_family(found.into_iter().collect());
    if addresses.is_empty() {
        return Err("the name has no address".to_owned());
    }
    Ok(addresses.into_iter().map(PeerAddress::from).collect())
}

/// Keeps only the IPv4 addresses, if there are any. A node listens on one address family, and waiting for its address
/// in the other family would block founding.
fn of_one_family(found: SortedSet<SocketAddr>) -> SortedSet<SocketAddr> {
    let has_ipv4 = found.iter().any(SocketAddr::is_ipv4);
    let wanted = |address: &SocketAddr| address.is_ipv4() == has_ipv4;
    found.into_iter().filter(wanted).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_name_resolves_to_sorted_addresses_of_one_family_preferring_ipv4() {
        let cases: [(&[&str], &[&str]); 3] = [
            (&["[::1]:1", "127.0.0.1:1"], &["127.0.0.1:1"]),
            (&["[::1]:1", "[::2]:1"], &["[::1]:1", "[::2]:1"]),
            (&["10.0.0.2:1", "10.0.0.1:1"], &["10.0.0.1:1", "10.0.0.2:1"]),
        ];
        for (found, expected) in cases {
            let parsed = found.iter().map(|text| text.parse().unwrap()).collect();
            let kept = Vec::from_iter(of_one_family(parsed).iter().map(ToString::to_string));
            assert_eq!(kept, expected);
        }
    }

    #[tokio::test]
    async fn names_are_looked_up_and_numbers_are_not() {
        let list = ["localhost:1", "192.0.2.1:2"].map(|text| text.parse().unwrap());
        let sources = PeerSources {
            list: list.to_vec(),
            discovery: None,
        };
        assert!(!sources.may_stand_alone());
        let entries = sources.lookup().await;
        let ones: Vec<_> = entries.into_iter().map(|entry| entry.addresses).collect();
        let expected = ["127.0.0.1:1", "192.0.2.1:2"].map(|a| Ok(vec![a.parse().unwrap()]));
        assert_eq!(ones, expected);
    }
}
