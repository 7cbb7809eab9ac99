//! The ports on which a node serves Kafka clients, and the addresses that it gives them.

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};

use crate::forming::free;
use crate::support::{Node, Running, TIMEOUT, hark, hark_serve, run, until};

/// A `Metadata` request of version 1, for no topic.
const METADATA: &[u8] = b"\0\0\0\x0e\0\x03\0\x01\0\0\0\x07\xff\xff\0\0\0\0";

fn send_metadata(address: &str) -> TcpStream {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream.write_all(METADATA).unwrap();
    stream
}

/// Returns the brokers that a Kafka client is given, as `host port`.
pub(crate) fn brokers(address: &str) -> Vec<String> {
    let mut stream = send_metadata(address);
    let mut take = |count: usize| {
        let mut bytes = vec![0; count];
        stream.read_exact(&mut bytes).unwrap();
        bytes
    };
    let number = |bytes: Vec<u8>| bytes.iter().fold(0, |n, it| n << 8 | usize::from(*it));
    let _length_and_correlation_id = take(8);
    let count = number(take(4));
    let broker = |_| {
        let _id = take(4);
        let length = number(take(2));
        let host = String::from_utf8(take(length)).unwrap();
        let port = number(take(4));
        let _null_rack = take(2);
        format!("{host} {port}")
    };
    (0..count).map(broker).collect()
}

/// Waits until the node knows the addresses of these brokers.
fn until_brokers(address: &str, expected: &[&str]) {
    let what = format!("{address} names {expected:?}");
    until(&what, || brokers(address) == expected);
}

#[track_caller]
fn assert_closed_silently(address: &str) {
    let mut received = Vec::new();
    let read = send_metadata(address).read_to_end(&mut received);
    assert_eq!(String::from_utf8_lossy(&received), "");
    let error = read.err().map(|error| error.kind());
    assert!(error.is_none_or(|it| it == std::io::ErrorKind::ConnectionReset));
}

fn extra_port(node: &Node, index: usize) -> &str {
    node.banner["kafka_ports"][index].as_str().unwrap()
}

fn shown(address: &str) -> String {
    address.replace(':', " ")
}

#[test]
fn a_single_node_advertises_the_address_that_the_client_used() {
    let data = test_support::memory_dir().unwrap();
    let ports = "--kafka=0.0.0.0:0,127.0.0.1:0=[::1]:19092";
    let node = Node::start_at("0.0.0.0:0", data.path(), &[ports]);
    // Linux has more than one loopback address, and the node advertises only the first.
    let host = if cfg!(target_os = "linux") {
        "127.0.0.2"
    } else {
        "127.0.0.1"
    };
    for bound in [node.address(), extra_port(&node, 0)] {
        let used = bound.replace("0.0.0.0", host);
        assert_eq!(brokers(&used), [shown(&used)]);
    }
    assert_eq!(brokers(extra_port(&node, 1)), ["::1 19092"]);
    let first = extra_port(&node, 0).replace("0.0.0.0", "127.0.0.1");
    assert_eq!(node.banner["kafka"], first);
    assert!(node.ok("status").contains(&first));
}

#[test]
fn an_extra_port_that_other_machines_can_reach_causes_a_warning() {
    let data = test_support::memory_dir().unwrap();
    let node = Node::start(data.path(), "--kafka 0.0.0.0:0 --advertise-http public:1");
    node.run("status").warns("there is no login");
    assert_eq!(brokers(node.address()), ["public 1"]);
}

#[test]
fn a_node_starts_with_a_warning_if_its_kafka_port_is_in_use() {
    let data = test_support::memory_dir().unwrap();
    let other = TcpListener::bind("127.0.0.1:0").unwrap();
    let taken = other.local_addr().unwrap();
    run(hark_serve(&["--check", "--kafka", &taken.to_string(), "--data"]).arg(data.path()))
        .exits(0);
    let node = Node::start(data.path(), &format!("--kafka {taken}=a:1"));
    let warning = format!("warning: {taken} is in use");
    node.run("status").exits(0).warns(&warning);
    assert_eq!(node.banner["kafka"], node.address());
    assert_eq!(brokers(node.address()), [shown(node.address())]);
    assert!(node.stop().contains(&warning));
}

/// `hark fleet` checks nodes in this way. The kernel lists the IPv4 port first.
#[test]
#[cfg(target_os = "linux")]
fn a_check_by_process_id_finds_the_client_port() {
    let data = test_support::memory_dir().unwrap();
    let has_ipv6 = TcpListener::bind("[::1]:0").is_ok();
    let http = if has_ipv6 { "[::1]:0" } else { "127.0.0.1:0" };
    let node = Node::start_at(http, data.path(), "--kafka=127.0.0.1:0");
    run(&mut hark(&format!("ready -t 30s --pid {}", node.pid()))).exits(0);
}

#[test]
fn the_settings_file_takes_one_port_or_a_list() {
    let cases = [
        ("", None, 0),
        ("kafka = '127.0.0.1:0'", None, 1),
        ("kafka = ['127.0.0.1:0', '127.0.0.1:0=a:1']", None, 2),
        ("kafka = '127.0.0.1:0'", Some("off"), 0),
    ];
    for (setting, variable, expected) in cases {
        let dir = test_support::memory_dir().unwrap();
        std::fs::write(dir.path().join("hark.toml"), format!("[serve]\n{setting}")).unwrap();
        let mut serve = hark_serve("--peer-address=127.0.0.1:0 --output=json");
        serve.current_dir(dir.path()).arg("--config=hark.toml");
        serve.envs(variable.map(|value| ("HARK_KAFKA", value)));
        let node = Node::spawn(serve);
        let ports = node.banner["kafka_ports"].as_array().unwrap();
        assert_eq!(ports.len(), expected, "{setting}");
    }
}

#[test]
fn a_cluster_names_client_ports_unless_nodes_advertise_other_addresses() {
    let data = test_support::memory_dir().unwrap();
    let a = Node::start(
        &data.path().join("a"),
        "--kafka 127.0.0.1:0 --kafka 127.0.0.1:0=a:1 --kafka 127.0.0.1:0=tunnel:4",
    );
    let peers = format!("--peers {}", a.peer());
    let b = Node::start(
        &data.path().join("b"),
        &format!("{peers} --kafka 127.0.0.1:0,127.0.0.1:0=b:2,127.0.0.1:0=tunnel:4"),
    );
    let c = Node::start(&data.path().join("c"), &peers);
    let main = [&a, &b, &c].map(|node| shown(node.address()));
    let main = main.each_ref().map(String::as_str);
    for node in [&a, &b] {
        until_brokers(extra_port(node, 1), &["a 1", "b 2", main[2]]);
        assert_eq!(brokers(extra_port(node, 0)), main);
        assert_eq!(brokers(extra_port(node, 2)), ["tunnel 4", main[2]]);
        assert_eq!(brokers(node.address()), main);
    }

    c.stop();
    let _c = Node::start(
        &data.path().join("c"),
        &format!("{peers} --kafka 127.0.0.1:0,127.0.0.1:0=c:3"),
    );
    until_brokers(extra_port(&a, 1), &["a 1", "b 2", "c 3"]);
}

#[test]
fn plain_text_is_closed_silently_if_tls_is_required() {
    let dir = test_support::memory_dir().unwrap();
    run(hark("init --hosts localhost").current_dir(dir.path())).exits(0);
    let mut serve = hark_serve("--peer-address=127.0.0.1:0 --output=json");
    serve.current_dir(dir.path()).args([
        "--kafka=127.0.0.1:0",
        "--tls-only",
        "--tls-cert=hark-cluster/server-localhost/server.crt",
        "--tls-key=hark-cluster/server-localhost/server.key",
    ]);
    let node = Node::spawn(serve);
    assert_closed_silently(node.address());
    assert_closed_silently(extra_port(&node, 0));
}

#[test]
fn a_node_that_waits_for_its_peers_reports_topics_without_a_leader() {
    let data = test_support::memory_dir().unwrap();
    let addresses = Vec::from_iter(free(3).iter().map(ToString::to_string));
    let mut serve = hark("serve --peer-address=127.0.0.1:0");
    for (option, address) in ["--http", "--kafka", "--peers"].iter().zip(&addresses) {
        serve.args([option, &**address]);
    }
    let _node = Running::start(serve.arg("--data").arg(data.path()));
    for address in &addresses[..2] {
        until("it listens", || TcpStream::connect(address).is_ok());
        let mut stream = TcpStream::connect(address).unwrap();
        // Metadata of version 1, for the topic `t`.
        let request = b"\0\0\0\x11\0\x03\0\x01\0\0\0\x07\xff\xff\0\0\0\x01\0\x01t";
        stream.write_all(request).unwrap();
        // No broker, no controller, and the error LEADER_NOT_AVAILABLE.
        let expected =
            b"\0\0\0\x1a\0\0\0\x07\0\0\0\0\xff\xff\xff\xff\0\0\0\x01\0\x05\0\x01t\0\0\0\0\0";
        let mut response = vec![0; expected.len()];
        stream.read_exact(&mut response).unwrap();
        assert_eq!(response, expected);
    }
}
