//! Protection against forged gossip, wrong cluster keys, lost files and open permissions.

use std::fs::{self, Permissions};
use std::io::BufReader;
use std::net::{SocketAddr, UdpSocket};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use model::{BootId, Incarnation, NodeId};
use peer::membership::{
    Gossip, GossipOptions, MemberId, MemberSyncClient, Membership as _, RegisteredMember,
    SwimTimings,
};

use crate::forming::discovery;
use crate::support::{Node, Process, free_address, hark, hark_serve, next_line, piped, run, until};

struct NoCalls;

impl MemberSyncClient for NoCalls {
    fn exchange(&self, _: NodeId, _: Bytes) -> BoxFuture<'static, Option<Bytes>> {
        Box::pin(std::future::ready(None))
    }
}

/// Impersonates a later incarnation of node 0 in gossip to nodes 0 and 1. Anyone with the cluster key can do this,
/// including a removed node.
fn forge_gossip(cluster: &str, to: [&Node; 2]) -> Gossip {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket.set_nonblocking(true).unwrap();
    let options = GossipOptions {
        me: MemberId {
            node: NodeId(0),
            incarnation: Incarnation(99),
            boot: BootId::from_bytes([9; 16]),
            renewals: 0,
            address: socket.local_addr().unwrap(),
        },
        cluster: cluster.parse().unwrap(),
        keys: None,
        profile: SwimTimings::FAST,
        seed: 1,
    };
    let socket = tokio::net::UdpSocket::from_std(socket).unwrap();
    let clocks = Arc::new(broker::environment::SystemClock::new());
    let gossip = Gossip::start(options, socket, clocks, Arc::new(NoCalls));
    // Register the targets as nodes 1 and 2, because a node does not gossip to its own id.
    let registered = |(id, node): (u16, &Node)| RegisteredMember {
        id: NodeId(id),
        address: node.peer().to_owned(),
        process: (Incarnation(1), BootId::from_bytes([1; 16])),
    };
    gossip.set_member_list((1..).zip(to).map(registered).collect());
    gossip
}

#[test]
fn a_node_keeps_running_when_forged_gossip_says_it_was_replaced() {
    let directory = test_support::memory_dir().unwrap();
    let data = directory.path().join("d0");
    let first = Node::start(&data, "--id 0 --peer-address 127.0.0.1:0");
    let options = format!("--id 1 --peers {}", first.peer());
    let second = Node::start(&directory.path().join("d1"), &options);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let _inside = runtime.enter();
    let _liar = forge_gossip(first.banner["cluster"].as_str().unwrap(), [&first, &second]);
    let log = fs::read_dir(data.join("logs")).unwrap().next().unwrap();
    let log = log.unwrap().path();
    until("the node has heard it", || {
        let printed = fs::read_to_string(&log).unwrap();
        printed.contains("gossip says that another process was registered as this node")
    });
    first.ok("topic create t --partitions 2");
    first.ok(&["pub", "t", "still here"]);
    until("the other node sees it", || {
        let status = second.json("status");
        let nodes = status["nodes"].as_array().unwrap();
        nodes.iter().all(|node| node["liveness"] == "alive")
    });
}

fn first_stderr_line(data: &Path, options: &[&str]) -> (Process, String) {
    let mut command = hark_serve("--log-level error");
    command.args(options).arg("--data").arg(data);
    let mut child = Process(piped(&mut command));
    let mut stderr = BufReader::new(child.0.stderr.take().unwrap());
    let printed = next_line(&mut stderr);
    (child, printed)
}

#[test]
fn a_node_with_a_wrong_key_founds_no_cluster_of_its_own() {
    let directory = test_support::memory_dir().unwrap();
    let certificates = directory.path().join("made");
    run(hark("init --nodes 2 --dir").arg(&certificates)).exits(0);
    let [right, wrong] = ["node-0", "node-1"].map(|name| certificates.join(name));
    fs::write(wrong.join("cluster.key"), "ab".repeat(32)).unwrap();
    let [right, wrong] = [right, wrong].map(|path| path.display().to_string());
    let options = ["--cluster-dir", &right, "--peer-address", "127.0.0.1:0"];
    let member = Node::start(&directory.path().join("d0"), &options);
    let peer = member.peer();
    let options = [
        "--cluster-dir",
        &wrong,
        "--peer-address",
        "127.0.0.1:0",
        "--peers",
        peer,
        "--bootstrap",
    ];
    for (options, advice) in [
        (
            &options[..6],
            "all nodes the same 'cluster.key'); this node's",
        ),
        (&options[..], "founds no cluster while a peer refuses"),
    ] {
        let (_child, printed) = first_stderr_line(&directory.path().join("d1"), options);
        assert!(printed.contains("the cluster keys differ"), "{printed}");
        assert!(!printed.contains("founds it at once"), "{printed}");
        assert!(printed.contains(advice), "{printed}");
    }
}

#[test]
fn a_new_node_joins_although_the_discovery_service_lost_its_list() {
    let directory = test_support::memory_dir().unwrap();
    let map = directory.path().join("brokers.json");
    let address: SocketAddr = free_address();
    let (service, url) = discovery(&map, &address.to_string());
    let options = ["--discovery", &url, "--peer-address", "127.0.0.1:0"];
    let first = Node::start(&directory.path().join("d0"), &options);
    assert_eq!(first.banner["entry"], "founded");
    until("it is known as a member", || {
        fs::read_to_string(&map).unwrap().contains("\"id\": 0")
    });
    drop(service);
    fs::remove_file(&map).unwrap();
    let (_service, _) = discovery(&map, &address.to_string());
    let second = Node::start(&directory.path().join("d1"), &options);
    assert_eq!(second.banner["entry"], "joined");
    assert_eq!(second.banner["cluster"], first.banner["cluster"]);
}

#[test]
fn a_data_directory_is_private_or_causes_a_warning() {
    let directory = test_support::memory_dir().unwrap();
    let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    let data = directory.path().join("data");
    fs::create_dir(&data).unwrap();
    fs::set_permissions(&data, Permissions::from_mode(0o755)).unwrap();
    drop(Node::start(&data, ""));
    assert_eq!(mode(&data), 0o700);
    assert_eq!(mode(&data.join("control.db")), 0o600);
    // The operator may have opened the directory on purpose, so the node only warns.
    fs::set_permissions(&data, Permissions::from_mode(0o755)).unwrap();
    let (_child, printed) = first_stderr_line(&data, &[]);
    assert!(printed.contains("(mode 0755): run chmod 700"), "{printed}");
    assert_eq!(mode(&data), 0o755);

    let certificates = directory.path().join("made");
    fs::create_dir(&certificates).unwrap();
    fs::set_permissions(&certificates, Permissions::from_mode(0o755)).unwrap();
    let init = run(hark("init --any --dir").arg(&certificates));
    assert_eq!((init.code, init.stderr.as_str()), (Some(0), ""));
    assert_eq!(mode(&certificates), 0o700);
    fs::set_permissions(&certificates, Permissions::from_mode(0o755)).unwrap();
    let init = run(hark("init --ids 3 --dir").arg(&certificates));
    init.warns("run chmod 700");
}
