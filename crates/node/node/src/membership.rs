//! Starts the failure detector (gossip), and keeps its member list in sync with the hubs in the catalog.
//!
//! Peers resolve this node's advertised name themselves. The local result may be useless to them: Debian maps a
//! machine's own name to 127.0.1.1. So a failed local lookup only causes a warning.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use catalog::{Catalog, Node};
use control::Control;
use model::Entropy as _;
use node_net::transport::PeerLinks;
use peer::membership::{
    GossipInbox, GossipOptions, MemberId, Membership as _, RegisteredMember, SwimTimings,
};
use peer::{ClusterKeys, names};
use system::{OsEntropy, SystemClock};
use tokio::net::UdpSocket;
use tokio::time::{sleep, timeout};

use crate::PeerAddress;
use crate::error::{Result, StartError};
use crate::ports::NodeAddresses;

/// Time that startup waits for the advertised name to resolve.
const STARTUP_LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout of later lookups of the advertised name, and the delay between them.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(crate) struct Membership {
    pub inbox: GossipInbox,
    pub socket: UdpSocket,
    pub keys: Option<ClusterKeys>,
    pub own: NodeAddresses,
    pub clock: SystemClock,
    pub failure_grace: Duration,
}

impl Membership {
    /// Starts gossip. The node must be registered.
    pub(crate) async fn start(self, control: &Control, links: &PeerLinks) -> Result {
        let address = address(&self.own.peer, self.own.peer_bind, links.peers().own_ip()).await;
        let identity = control.identity();
        let registered = identity.member.zip(identity.confirmed);
        let (member, confirmed) = registered.ok_or(StartError::NotRegistered)?;
        let options = GossipOptions {
            me: MemberId {
                node: member.raft_id.node(),
                incarnation: confirmed.incarnation,
                boot: control.boot(),
                renewals: 0,
                address,
            },
            cluster: member.cluster,
            keys: self.keys,
            profile: SwimTimings {
                failure_grace: self.failure_grace,
                ..SwimTimings::LAN
            },
            seed: OsEntropy.u64(),
        };

        update_member_list(&control.view(), links);
        let gossip = links.gossip();
        let exchange = Arc::new(links.clone());
        gossip.run(
            self.inbox,
            options,
            self.socket,
            Arc::new(self.clock),
            exchange,
        );
        Ok(())
    }
}

pub(crate) async fn follow_member_list(control: Control, links: PeerLinks) {
    let mut catalogs = control.watch();
    catalogs.mark_changed();
    while catalogs.changed().await.is_ok() {
        update_member_list(&catalogs.borrow_and_update(), &links);
    }
}

fn update_member_list(catalog: &Catalog, links: &PeerLinks) {
    let book = links.book();
    let gossip = links.gossip();
    let listed = |node: &Arc<Node>| {
        Some(RegisteredMember {
            id: node.id,
            address: book.addresses(node.id, catalog).into_iter().next()?,
            process: (node.incarnation, node.boot),
        })
    };
    gossip.set_member_list(catalog.hubs().filter_map(listed).collect());
}

/// Returns this node's UDP address. It is part of the node's gossip identity, and earlier releases send datagrams to
/// it. `seen` is the local IP address of a connection to another machine.
async fn address(own: &PeerAddress, peer_bind: SocketAddr, seen: Option<IpAddr>) -> SocketAddr {
    if let Some(address) = own.literal() {
        return address;
    }
    let found = timeout(STARTUP_LOOKUP_TIMEOUT, names::look_up(&own.to_string())).await;
    let found = found.ok().and_then(Result::ok).unwrap_or_default();
    choose(&found, peer_bind, seen)
}

fn choose(found: &[SocketAddr], peer_bind: SocketAddr, seen: Option<IpAddr>) -> SocketAddr {
    let is_loopback_only = peer_bind.ip().is_loopback();
    let is_same_scope = |address: &&SocketAddr| address.ip().is_loopback() == is_loopback_only;
    let fitting = || found.iter().filter(is_same_scope);
    let ipv4 = fitting().find(|address| address.is_ipv4());
    let known = ipv4.or_else(|| fitting().next()).copied();
    let seen = seen.filter(|_| peer_bind.ip().is_unspecified());
    known.unwrap_or_else(|| {
        SocketAddr::new(seen.unwrap_or_else(|| peer_bind.ip()), peer_bind.port())
    })
}

async fn resolve_with_timeout(name: &str) -> Result<(), String> {
    match timeout(LOOKUP_INTERVAL, names::look_up(name)).await {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(error)) => Err(error.to_string()),
        Err(_) => Err("no name server answers".to_owned()),
    }
}

/// Warns once if the advertised name does not resolve, and logs again when it starts to resolve.
pub(crate) async fn watch_name(own: PeerAddress) {
    let name = own.to_string();
    let mut has_warned = false;
    while let Err(error) = resolve_with_timeout(&name).await {
        if !has_warned {
            tracing::warn!(name = own.host(), %error, "the name of --advertise cannot be looked up here; the node \
                runs on and asks again. Other nodes must be able to look it up");
        }
        has_warned = true;
        sleep(LOOKUP_INTERVAL).await;
    }
    if has_warned {
        tracing::info!(name = own.host(), "the name of --advertise is known now");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_gossip_address_is_not_loopback_for_remote_peers() {
        let seen = Some("10.0.0.7".parse().unwrap());
        // Addresses of the advertised name, bound address, local IP of an outgoing connection, expected result.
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
        for (found, peer_bind, seen, expected) in cases {
            let found: Vec<SocketAddr> = found.iter().map(|it| it.parse().unwrap()).collect();
            let chosen = choose(&found, peer_bind.parse().unwrap(), seen);
            assert_eq!(
                chosen.to_string(),
                expected,
                "{found:?} {peer_bind} {seen:?}"
            );
        }
    }
}
