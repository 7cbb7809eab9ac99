//! Gossip over real sockets on this machine.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use model::{BootId, ClusterId, Incarnation, NodeId, Timestamp};
use parking_lot::Mutex;
use peer::membership::{
    Gossip, GossipOptions, Liveness, MemberId, MemberSyncClient, Membership, RegisteredMember,
    SwimTimings,
};
use test_support::eventually;
use tokio::net::UdpSocket;

use crate::node::{TIMEOUT, cluster_keys};

/// An in-process cluster. Datagrams use real sockets, and exchanges are direct function calls.
#[derive(Default)]
struct Cluster {
    calls: Calls,
    member_list: Vec<RegisteredMember>,
}

#[derive(Clone, Default)]
struct Calls(Arc<Mutex<Vec<Process>>>);

type Process = (NodeId, Arc<Gossip>);

impl MemberSyncClient for Calls {
    fn exchange(&self, with: NodeId, body: Bytes) -> BoxFuture<'static, Option<Bytes>> {
        let all = self.0.lock();
        let found = all.iter().rev().find(|(node, _)| *node == with);
        let other = found.map(|(_, gossip)| Arc::clone(gossip));
        async move { other?.answer(body).await }.boxed()
    }
}

impl Cluster {
    /// Starts a process without adding it to any member list.
    async fn process(&self, node: u16, incarnation: u64, keys: &[u8]) -> (Arc<Gossip>, MemberId) {
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let address = socket.local_addr().unwrap();
        let me = MemberId {
            node: NodeId(node),
            incarnation: Incarnation(incarnation),
            boot: BootId::from_bytes(
                (u128::from(node) << 64 | u128::from(incarnation)).to_be_bytes(),
            ),
            renewals: 0,
            address,
        };
        let options = GossipOptions {
            me,
            cluster: ClusterId::from_bytes([1; 16]),
            keys: (!keys.is_empty()).then(|| cluster_keys(keys)),
            profile: SwimTimings::FAST,
            seed: u64::from(node),
        };
        let clock = Arc::new(system::SystemClock::new());
        let gossip = Arc::new(Gossip::start(
            options,
            socket,
            clock,
            Arc::new(self.calls.clone()),
        ));
        (gossip, me)
    }

    /// Starts a process of a node, and updates every member list.
    async fn start(&mut self, node: u16, incarnation: u64, keys: &[u8]) -> Arc<Gossip> {
        let (gossip, me) = self.process(node, incarnation, keys).await;
        let mut processes = self.calls.0.lock();
        processes.push((NodeId(node), Arc::clone(&gossip)));
        self.member_list.retain(|known| known.id != NodeId(node));
        self.member_list.push(RegisteredMember {
            id: NodeId(node),
            address: me.address.to_string(),
            process: me.process(),
        });
        for (_, gossip) in processes.iter() {
            gossip.set_member_list(self.member_list.clone());
        }
        gossip
    }

    fn stop(&self, gossip: Arc<Gossip>) {
        self.calls
            .0
            .lock()
            .retain(|(_, kept)| !Arc::ptr_eq(kept, &gossip));
        // An exchange in flight holds a reference.
        let is_last = || Arc::strong_count(&gossip) == 1;
        eventually("the process is unused", TIMEOUT, is_last);
    }
}

fn all_see(gossips: &[&Arc<Gossip>], node: u16, liveness: Liveness) {
    let what = format!("node {node} {}", liveness.as_str());
    let sees = |gossip: &&Arc<Gossip>| gossip.view().liveness(NodeId(node)) == liveness;
    eventually(&what, TIMEOUT, || gossips.iter().all(sees));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_detect_joins_crashes_restarts_and_leaves() {
    let mut cluster = Cluster::default();
    let first = cluster.start(0, 1, &[]).await;
    let second = cluster.start(1, 1, &[]).await;
    let third = cluster.start(2, 1, &[]).await;
    for node in 0..3 {
        all_see(&[&first, &second, &third], node, Liveness::Alive);
    }
    let seen = *first.view().get(NodeId(1)).unwrap();
    assert_eq!(seen.row.incarnation, Some(Incarnation(1)));
    assert!(seen.since > Timestamp::default());
    let round_trip = || first.view().get(NodeId(1)).unwrap().row.round_trip;
    eventually("a round trip", TIMEOUT, || round_trip().is_some());

    // Node 2 crashes and restarts, then node 1 leaves.
    cluster.stop(third);
    all_see(&[&first, &second], 2, Liveness::Down);
    let third = cluster.start(2, 2, &[]).await;
    all_see(&[&first, &second], 2, Liveness::Alive);
    all_see(&[&third], 0, Liveness::Alive);
    second.close().await;
    all_see(&[&first, &third], 1, Liveness::Down);
    let counters = first.counters();
    assert!(counters.bytes_sent > 0 && counters.bytes_received > 0);
    assert_eq!(
        counters.datagrams.forged + counters.datagrams.unknown_key,
        0
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wrong_key_excludes_a_node_and_keys_can_be_rotated() {
    let mut cluster = Cluster::default();
    let first = cluster.start(0, 1, &[1]).await;
    let second = cluster.start(1, 1, &[1]).await;
    let other = cluster.start(2, 1, &[2]).await;
    // Disable exchanges, because real connections also fail with the wrong key.
    let connected = std::mem::take(&mut *cluster.calls.0.lock());
    all_see(&[&first], 1, Liveness::Alive);
    all_see(&[&second], 0, Liveness::Alive);
    eventually("shut out", TIMEOUT, || {
        first.counters().datagrams.unknown_key > 0
    });
    all_see(&[&first, &second], 2, Liveness::NeverSeen);

    // Rolling rotation: first every node accepts the new key, then every node encrypts with it.
    first.set_keys(Some(cluster_keys(&[1, 2]))).await;
    second.set_keys(Some(cluster_keys(&[1, 2]))).await;
    first.set_keys(Some(cluster_keys(&[2, 1]))).await;
    second.set_keys(Some(cluster_keys(&[2, 1]))).await;
    *cluster.calls.0.lock() = connected;
    for node in 0..3 {
        all_see(&[&first, &second, &other], node, Liveness::Alive);
    }
}

/// A removed node could forge such a claim, because it still has the cluster key.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forged_claim_of_a_later_boot_has_no_effect() {
    let mut cluster = Cluster::default();
    let first = cluster.start(0, 1, &[1]).await;
    let second = cluster.start(1, 1, &[1]).await;
    all_see(&[&first], 1, Liveness::Alive);
    // This process claims to both nodes that it is a later boot of node 1.
    let (liar, _) = cluster.process(1, 9, &[1]).await;
    let as_node = |id, known: &RegisteredMember| RegisteredMember {
        id: NodeId(id),
        ..known.clone()
    };
    let [to_first, to_second] = [&cluster.member_list[0], &cluster.member_list[1]];
    liar.set_member_list(vec![as_node(0, to_first), as_node(2, to_second)]);
    eventually("both have heard it", TIMEOUT, || {
        let heard = [first.counters().swim, second.counters().swim];
        heard[0].unregistered > 0 && heard[1].challenged > 0
    });
    all_see(&[&first, &second], 0, Liveness::Alive);
    all_see(&[&first, &second], 1, Liveness::Alive);
    let seen = first.view().get(NodeId(1)).unwrap().row.incarnation;
    assert_eq!(seen, Some(Incarnation(1)));
    // The real node 1 still takes part.
    cluster.start(2, 1, &[1]).await;
    all_see(&[&second], 2, Liveness::Alive);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn garbage_is_dropped_without_a_response() {
    let mut cluster = Cluster::default();
    let gossip = cluster.start(0, 1, &[1]).await;
    let address: SocketAddr = cluster.member_list[0].address.parse().unwrap();
    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    for length in [0, 1, 7, 71, 1400, 1401, 9000] {
        socket.send_to(&vec![b'H'; length], address).await.unwrap();
    }
    eventually("counted", TIMEOUT, || {
        gossip.counters().datagrams.foreign >= 7
    });
    assert_eq!(gossip.answer(Bytes::from_static(b"garbage")).await, None);
    let mut buffer = [0; 16];
    let received = socket.try_recv_from(&mut buffer);
    assert_eq!(received.unwrap_err().kind(), std::io::ErrorKind::WouldBlock);
}
