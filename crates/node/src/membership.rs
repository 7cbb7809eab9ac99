//! Starts the gossip that says who is alive, and keeps its roster equal to the catalog.
//!
//! Other nodes look up the advertised name of this node themselves. What it means here may mean nothing to them: Debian
//! gives a machine's own name the address 127.0.1.1. So the node starts without an answer, and only warns.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use catalog::{Catalog, Node};
use control::{Control, Liveliness};
use model::{Entropy as _, NodeId};
use peer::membership::{
    GossipInbox, GossipOptions, Liveness, MemberId, MemberRow, Membership as _, Profile, Registered,
};
use peer::{ClusterKeys, names};
use system::{OsEntropy, SystemClock};
use tokio::net::UdpSocket;
use tokio::time::{sleep, timeout};

use crate::PeerAddress;
use crate::error::{Result, StartError};
use crate::ports::Own;
use crate::transport::Links;

/// How long the start waits for the own address.
const PATIENCE: Duration = Duration::from_secs(1);
/// Between two look-ups of a name that is not known.
const AGAIN: Duration = Duration::from_secs(5);

/// What gossip needs besides a registration.
#[derive(Debug)]
pub(crate) struct Membership {
    pub inbox: GossipInbox,
    pub socket: UdpSocket,
    pub keys: Option<ClusterKeys>,
    pub own: Own,
    pub clock: SystemClock,
}

impl Membership {
    /// From here on others see that this node is alive, and it sees them.
    pub(crate) async fn start(self, control: &Control, links: &Links) -> Result {
        let address = address(&self.own.peer, self.own.listens, links.peers().own_ip()).await;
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
            profile: Profile::LAN,
            seed: OsEntropy.u64(),
        };

        set_roster(&control.view(), links);
        let (gossip, exchange) = (links.gossip(), Arc::new(links.clone()));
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

impl control::Liveness for Links {
    fn members(&self) -> Vec<(NodeId, Liveliness)> {
        let view = self.gossip().view();
        let seen = view.members.iter().map(|seen| seen.row);
        let heard = seen.filter(|row| row.liveness != Liveness::NeverSeen);
        let liveliness = |row: MemberRow| Liveliness {
            alive: row.liveness.is_up(),
            since: row.since,
        };
        heard.map(|row| (row.id, liveliness(row))).collect()
    }
}

/// Tells gossip who is in the cluster, whenever that changes.
pub(crate) async fn follow_roster(control: Control, links: Links) {
    let mut catalogs = control.watch();
    catalogs.mark_changed();
    while catalogs.changed().await.is_ok() {
        set_roster(&catalogs.borrow_and_update(), &links);
    }
}

fn set_roster(catalog: &Catalog, links: &Links) {
    let (book, gossip) = (links.book(), links.gossip());
    let listed = |node: &Arc<Node>| {
        Some(Registered {
            id: node.id,
            address: book.addresses(node.id, catalog).into_iter().next()?,
            process: (node.incarnation, node.boot),
        })
    };
    gossip.set_roster(catalog.nodes().filter_map(listed).collect());
}

/// Where datagrams for this node go: its identity in the gossip, and where nodes of earlier releases send them.
/// `seen` is the address by which it has reached another machine.
async fn address(own: &PeerAddress, listens: SocketAddr, seen: Option<IpAddr>) -> SocketAddr {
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

/// Logs that the advertised name cannot be looked up, and when it can again.
pub(crate) async fn watch_name(own: PeerAddress) {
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
