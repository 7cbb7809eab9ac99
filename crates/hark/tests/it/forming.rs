//! Cluster formation by peer list, peers file and discovery service, and the errors for rejected nodes.

use std::fs;
use std::io::{BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::Stdio;

use serde_json::{Value, json};

use crate::http;
use crate::support::{
    Node, Process, Signal, free_address, hark, hark_serve, next_line, run, until,
};

pub(crate) fn free(count: usize) -> Vec<SocketAddr> {
    (0..count).map(|_| free_address()).collect()
}

/// Starts one node per string of options, in `directory`. They start concurrently, because none is ready until the cluster forms.
fn together(directory: &Path, options: &[String]) -> Vec<Node> {
    std::thread::scope(|scope| {
        let starts = options.iter().enumerate().map(|(n, options)| {
            let mut serve = hark_serve(&format!("--output json --data d{n} {options}"));
            serve.current_dir(directory);
            scope.spawn(|| Node::spawn(serve))
        });
        let starts = Vec::from_iter(starts).into_iter();
        starts.map(|start| start.join().unwrap()).collect()
    })
}

/// Asserts that the nodes are in one cluster with exactly one founder, and returns their ids.
fn check_one_cluster(nodes: &[Node]) -> Vec<u64> {
    let of = |key: &str| Vec::from_iter(nodes.iter().map(|node| &node.banner[key]));
    let clusters = of("cluster");
    assert!(
        clusters.iter().all(|cluster| *cluster == clusters[0]),
        "{clusters:?}"
    );
    let founders = of("entry").iter().filter(|it| **it == "founded").count();
    assert_eq!(founders, 1, "{:?}", of("entry"));
    nodes.iter().map(Node::id).collect()
}

fn check_one_system(nodes: &[Node]) {
    let first = &nodes[0];
    let last = &nodes[nodes.len() - 1];
    first.ok("topic create t --partitions 6");
    first.ok("pub t hello");
    let read = last.ok("sub t --from earliest --count 1");
    assert_eq!(read, "hello\n");
}

#[test]
fn three_nodes_form_a_cluster_from_a_peers_file_and_restart_without_it() {
    let directory = test_support::memory_dir().unwrap();
    let addresses = free(3);
    let map: serde_json::Map<String, Value> = ["A", "B", "C"]
        .iter()
        .zip(&addresses)
        .map(|(name, address)| ((*name).to_owned(), json!(["127.0.0.1", address.port()])))
        .collect();
    let file = directory.path().join("peers.json");
    fs::write(&file, Value::Object(map).to_string()).unwrap();
    let options = ["C", "A", "B"].map(|name| format!("--peers-file peers.json --id {name}"));
    let nodes = together(directory.path(), &options);
    assert_eq!(check_one_cluster(&nodes), [2, 0, 1]);
    assert_eq!(nodes[1].banner["peer"], addresses[0].to_string());
    check_one_system(&nodes);
    let cluster = nodes[0].banner["cluster"].clone();
    for node in &nodes {
        node.signal(Signal::TERM);
    }
    for node in nodes {
        assert_eq!(node.wait().0, Some(0));
    }
    // Restart without peers file or ids: both are stored in the data directories.
    let options = [2, 0, 1].map(|n| format!("--peer-address {}", addresses[n]));
    let again = together(directory.path(), &options);
    for node in &again {
        assert_eq!(node.banner["entry"], "resumed");
        assert_eq!(node.banner["cluster"], cluster);
    }
    let read = again[0].ok("sub t --from earliest --count 1");
    assert_eq!(read, "hello\n");
}

/// Every stored peer address is stale; one current address in `--peers` is enough to find all nodes.
#[test]
fn a_cluster_resumes_after_all_peer_addresses_change() {
    let directory = test_support::memory_dir().unwrap();
    let [old, new] = [(); 2].map(|()| [(); 3].map(|()| free_address().to_string()));
    let peers = old.join(",");
    let options = old.map(|own| format!("--peer-address {own} --peers {peers}"));
    let nodes = together(directory.path(), &options);
    check_one_cluster(&nodes);
    drop(nodes);
    let options = [0, 1, 2].map(|n| format!("--peer-address {} --peers {}", new[n], new[0]));
    for node in together(directory.path(), &options) {
        assert_eq!(node.banner["entry"], "resumed");
        assert_eq!(node.banner["nodes"], 3);
    }
}

/// Both nodes move. The learner knows only the voter's old address, so the voter must contact it.
#[test]
fn a_moved_voter_finds_its_moved_learner() {
    let directory = test_support::memory_dir().unwrap();
    let [old_voter, old_other, voter, other] = [(); 4].map(|()| free_address());
    let start = |n: usize, at: SocketAddr, peer: SocketAddr| {
        let bootstrap = if n == 0 { "--bootstrap" } else { "" };
        let options = format!("--peer-address {at} --peers {peer} {bootstrap}");
        Node::start(&directory.path().join(format!("d{n}")), &options)
    };
    drop([
        start(0, old_voter, old_other),
        start(1, old_other, old_voter),
    ]);
    let _voter = start(0, voter, other);
    let found = start(1, other, other);
    assert_eq!(found.banner["entry"], "resumed");
    assert_eq!(found.banner["nodes"], 2);
}

#[test]
fn a_node_with_a_wrong_identity_is_refused_with_advice() {
    let directory = test_support::memory_dir().unwrap();
    let at = |name: &str| directory.path().join(name);
    let address = free_address().to_string();
    let first = Node::start(&at("first"), &format!("--id 5 --peer-address {address}"));
    let peers = ["--peers", &address, "--peer-address", "127.0.0.1:0"];
    let second = Node::start(&at("second"), &peers);
    assert_eq!((first.id(), second.id()), (5, 0));

    let refused = |data: &str, options: &[&str], says: &str| {
        let mut command = hark_serve("--log-level error");
        command
            .args(options)
            .args(peers)
            .arg("--data")
            .arg(at(data));
        run(&mut command).exits(5).warns(says);
    };
    refused("other", &["--id", "5"], "choose another --id");
    second.ok("topic create kept --mode gossip");
    second.ok(&["pub", "kept", "a message"]);
    copy(&at("second"), &at("copy"));
    refused("copy", &[], "is running already");
    second.stop();
    refused("second", &["--id", "7"], "belongs to node 0");
    // Restarting the original records a new boot id in the cluster, which the copied directory lacks.
    let _second = Node::start(&at("second"), &peers);
    refused("copy", &[], "old copy");
    // The last command in the message is the advice, and works as printed.
    let mut again = hark_serve("--log-level error");
    let advised = run(again.args(peers).arg("--data").arg(at("copy"))).stderr;
    let command = advised.rsplit('`').nth(1).unwrap();
    let arguments: Vec<&str> = command.split(' ').collect();
    assert_eq!(arguments[..2], ["hark", "export"], "{advised}");
    let exported = run(&mut hark(&arguments[1..]));
    exported.prints("a message");

    let alone = Node::start(&at("alone"), "--peer-address 127.0.0.1:0");
    drop(alone);
    refused("alone", &["--id", "0"], "belongs to cluster");
}

fn copy(from: &Path, to: &Path) {
    let copied = std::process::Command::new("cp")
        .arg("-r")
        .arg(from)
        .arg(to)
        .status();
    assert!(copied.unwrap().success());
}

#[test]
fn a_node_names_its_missing_peers_and_bootstraps_on_request() {
    let directory = test_support::memory_dir().unwrap();
    let [silent, own, other] = &[(); 3].map(|()| free_address().to_string());
    let options = format!("--output json --peers {silent},{other} --peer-address {own}");
    let mut command = hark_serve(&format!("{options} --log-level error --data"));
    command.arg(directory.path().join("waits"));
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = Process(command.spawn().unwrap());
    let mut stderr = BufReader::new(child.0.stderr.take().unwrap());
    let printed = next_line(&mut stderr);
    for part in ["waiting for", silent, other] {
        assert!(printed.contains(part), "{printed}");
    }
    assert!(printed.contains("--bootstrap"), "{printed}");

    let bootstrap = ["--peers", own, "--peer-address", other, "--bootstrap"];
    let founder = Node::start(&directory.path().join("founds"), &bootstrap);
    assert_eq!(founder.banner["entry"], "founded");
    let mut stdout = BufReader::new(child.0.stdout.take().unwrap());
    let banner = next_line(&mut stdout);
    let banner: Value = serde_json::from_str(&banner).unwrap();
    assert_eq!(banner["entry"], "joined");
    assert_eq!(banner["cluster"], founder.banner["cluster"]);
}

#[test]
fn a_discovery_service_forms_a_cluster_and_persists_its_list() {
    let directory = test_support::memory_dir().unwrap();
    let map = directory.path().join("brokers.json");
    let (service, url) = discovery(&map, "127.0.0.1:0");
    // A fake node that receives the service's pushes.
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let watcher = json!({"peer": "192.0.2.1:1", "http": format!("http://{}", listener.local_addr().unwrap())});
    register(&url, &watcher);
    assert_eq!(pushed(&listener)["brokers"], json!([watcher]));
    unregister(&url, "192.0.2.1:1");

    let options = vec![format!("--discovery {url} --peer-address 127.0.0.1:0"); 3];
    let nodes = together(directory.path(), &options);
    let mut ids = check_one_cluster(&nodes);
    ids.sort_unstable();
    assert_eq!(ids, [0, 1, 2]);
    check_one_system(&nodes);
    let known = || -> Value { serde_json::from_slice(&fs::read(&map).unwrap()).unwrap() };
    until("all have registered with their ids", || {
        let map = known();
        let brokers = map["brokers"].as_array().unwrap();
        brokers.len() == 3 && brokers.iter().all(|broker| broker["id"].is_u64())
    });

    drop(service);
    nodes[1].ok(&["pub", "t", "without it"]);
    let before = known();
    let (_service, url) = discovery(&map, url.trim_start_matches("http://"));
    assert_eq!(get(&url, "/brokers"), before);
}

pub(crate) fn discovery(map: &Path, listen: &str) -> (Process, String) {
    let mut command = hark(&["--output", "json", "discovery", "--listen", listen]);
    command.arg("--file").arg(map).stdout(Stdio::piped());
    let mut child = Process(command.spawn().unwrap());
    let mut stdout = BufReader::new(child.0.stdout.take().unwrap());
    let line = next_line(&mut stdout);
    let banner: Value = serde_json::from_str(&line).unwrap();
    (
        child,
        format!("http://{}", banner["address"].as_str().unwrap()),
    )
}

fn post(url: &str, path: &str, body: &Value) -> Value {
    serde_json::from_str(&http::post_json(&format!("{url}{path}"), body).ok()).unwrap()
}

fn register(url: &str, broker: &Value) {
    let map = post(url, "/register", broker);
    assert!(map["brokers"].as_array().unwrap().contains(broker), "{map}");
}

fn unregister(url: &str, peer: &str) {
    let map = post(url, "/unregister", &json!({"peer": peer}));
    assert_eq!(map["brokers"], json!([]));
}

fn get(url: &str, path: &str) -> Value {
    serde_json::from_str(&http::get(&format!("{url}{path}")).ok()).unwrap()
}

fn pushed(listener: &TcpListener) -> Value {
    let (mut stream, _) = listener.accept().unwrap();
    let mut reader = BufReader::new(stream.try_clone().unwrap());
    let mut length = 0;
    loop {
        let line = next_line(&mut reader);
        if let Some(value) = line.to_ascii_lowercase().strip_prefix("content-length:") {
            length = value.trim().parse().unwrap();
        }
        if line.trim().is_empty() {
            break;
        }
    }
    let mut body = vec![0; length];
    reader.read_exact(&mut body).unwrap();
    stream
        .write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n")
        .unwrap();
    serde_json::from_slice(&body).unwrap()
}

#[test]
fn nodes_form_a_cluster_only_with_their_own_certificates() {
    let directory = test_support::memory_dir().unwrap();
    let certificates = directory.path().join("made");
    let init = |dir: &Path, whom: &[&str]| {
        let mut command = hark(&["init", "--dir", dir.to_str().unwrap()]);
        run(command.args(whom))
    };
    let answer = init(&certificates, &["--ids", "011,5"]).exits(0);
    for part in ["node-3", "node-5", "ca.key offline"] {
        answer.prints(part);
    }
    init(&certificates, &["--ids", "5"]).exits(5);
    init(&certificates, &["--ids", "5,101"]).exits(2);
    init(&certificates, &["--renew"]).exits(2);
    init(&directory.path().join("others"), &["--any"]).exits(0);

    let addresses = free(2);
    let peers = format!("{},{}", addresses[0], addresses[1]);
    let options = [(3, addresses[0]), (5, addresses[1])].map(|(id, own)| {
        format!("--id {id} --cluster-dir made/node-{id} --peer-address {own} --peers {peers}")
    });
    let nodes = together(directory.path(), &options);
    assert_eq!(check_one_cluster(&nodes), [3, 5]);
    assert_eq!(nodes[0].banner["protected"], json!(true));
    check_one_system(&nodes);

    // A certificate that names another node.
    let mut command = hark_serve(&format!(
        "--peer-address 127.0.0.1:0 --id 7 --peers {peers}"
    ));
    command.args(["--cluster-dir", "made/node-3", "--data", "thief"]);
    let answer = run(command.current_dir(directory.path())).exits(5);
    answer.warns("not that of node 7");
}

#[test]
fn a_new_node_takes_the_id_in_its_certificate() {
    let directory = test_support::memory_dir().unwrap();
    let certificates = directory.path().join("made");
    run(hark("init --nodes 3 --dir").arg(&certificates)).exits(0);
    let certified = |id: u16| format!("{}/node-{id}", certificates.display());
    let start = |id: u16, more: &[&str]| {
        let certified = certified(id);
        let options = ["--cluster-dir", &certified, "--peer-address", "127.0.0.1:0"];
        let data = directory.path().join(format!("d{id}"));
        Node::start(&data, &[&options, more].concat())
    };
    let founder = start(1, &[]);
    assert_eq!(founder.banner["id"], 1);
    let joined = start(0, &["--peers", founder.peer()]);
    assert_eq!(check_one_cluster(&[founder, joined]), [1, 0]);

    // With an id that its certificate does not name, the node could never connect to a peer.
    let mut command = hark_serve("--peer-address");
    command.args(["127.0.0.1:0", "--id", "0", "--cluster-dir", &certified(2)]);
    let refused = run(command.arg("--data").arg(directory.path().join("other"))).exits(5);
    refused.warns("hark init --dir DIR --ids 0");
}

#[test]
fn a_public_peer_address_requires_certificates() {
    let directory = test_support::memory_dir().unwrap();
    let cases = [
        ("--peer-address 0.0.0.0:0", "--advertise"),
        (
            "--peer-address 0.0.0.0:0 --advertise 127.0.0.1",
            "hark init",
        ),
        ("--cluster-dir /nowhere", "cluster-dir"),
    ];
    for (options, says) in cases {
        let answer = run(hark_serve(options).arg("--data").arg(directory.path()));
        answer.exits(78).warns(says);
    }
}

#[test]
fn a_new_cluster_survives_its_founder_as_soon_as_its_third_node_is_ready() {
    let (_directory, mut nodes) = crate::support::cluster();
    drop(nodes.remove(0));
    until("the others create a topic", || {
        nodes[0]
            .run("topic create news --replication-factor 1")
            .code
            == Some(0)
    });
}
