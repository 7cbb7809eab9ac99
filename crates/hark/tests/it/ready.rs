//! `hark ready`, and other features for running nodes in containers.

use std::fs;

use crate::support::{Node, Running, cluster, free_address, hark, run, unreachable_url, until};

#[test]
fn ready_finds_the_node_from_its_settings_and_needs_no_login() {
    let directory = test_support::memory_dir().unwrap();
    let node = Node::start(&directory.path().join("data"), "--require-login");
    let address = node.url.trim_start_matches("http://");
    let config = directory.path().join("toml");
    let every = address.replace("127.0.0.1", "0.0.0.0");
    fs::write(
        &config,
        format!("[serve]\nhttp = '{every}'\n[login]\ntoken-file = '/not/yet'"),
    )
    .unwrap();
    run(hark("ready").env("HARK_CONFIG", &config))
        .exits(0)
        .prints("ready");
    run(hark("ready --in-sync")
        .env("HARK_HTTP", address)
        .env("HARK_SERVER", unreachable_url()))
    .exits(0);
    run(hark(&["ready", "--server", &unreachable_url()]).env("HARK_HTTP", address)).exits(3);
    run(hark("ready -t 200ms --server").arg(unreachable_url())).exits(7);
}

#[test]
fn a_node_that_returns_is_in_sync_only_when_it_has_caught_up() {
    let (directory, mut nodes) = cluster();
    nodes[0].ok("topic create t");
    let leader = nodes[0].json("topic describe t")["partitions"][0]["leader"].clone();
    let at = nodes
        .iter()
        .rposition(|node| node.banner["id"] != leader)
        .unwrap();
    let follower = nodes.remove(at);
    let peer = follower.peer().to_owned();
    follower.stop();
    nodes[0].ok("load t -n 200 --size 512KiB --receivers 0");

    let address = free_address();
    let data = directory.path().join(format!("d{at}"));
    let mut serve = hark(&format!("serve --http {address} --peer-address {peer}"));
    let _follower = Running::start(serve.arg("--data").arg(data).args(["--log-level", "error"]));
    run(&mut hark(&format!(
        "ready --in-sync -t 1m --server {address}"
    )))
    .exits(0);
    let topic = run(&mut hark(&format!(
        "topic describe t --output json --server {address}"
    )));
    let topic: serde_json::Value = serde_json::from_str(&topic.stdout).unwrap();
    assert_eq!(
        topic["partitions"][0]["isr"].as_array().unwrap().len(),
        3,
        "{topic}"
    );
}

#[test]
fn clients_are_told_the_advertised_address() {
    let directory = test_support::memory_dir().unwrap();
    let data = directory.path().join("data");
    let refused = run(hark("serve --advertise-http hark.example")
        .arg("--data")
        .arg(&data));
    refused.exits(78).warns("HOST:PORT");
    let node = Node::start(&data, "--advertise-http localhost:1");
    until("it is registered", || {
        node.json("status")["nodes"][0]["http"] == "localhost:1"
    });
    // The advertised address is unreachable, so the client must keep using the address that the user gave.
    node.ok("verify --duration 100ms");
}

#[test]
fn init_if_missing_keeps_existing_certificates() {
    let directory = test_support::memory_dir().unwrap();
    let init = |nodes| {
        let mut init = hark(&format!("init --if-missing --hosts h --nodes {nodes}"));
        run(init.current_dir(directory.path())).exits(0)
    };
    let key = |node| {
        let path = format!("hark-cluster/node-{node}/node.key");
        fs::read(directory.path().join(path)).unwrap()
    };
    init("1");
    let first = key(0);
    init("1").prints("has all these certificates");
    init("2");
    assert!(key(0) == first && key(1) != first);
}

#[test]
#[cfg(target_os = "linux")]
fn init_accepts_a_directory_whose_name_is_not_utf8() {
    use std::os::unix::ffi::OsStrExt as _;

    let parent = test_support::memory_dir().unwrap();
    let latin1 = parent.path().join(std::ffi::OsStr::from_bytes(b"caf\xe9"));
    for options in [
        "--nodes 1",
        "--nodes 2 --if-missing --output json",
        "--renew",
    ] {
        let mut init = hark(&format!("init --hosts h {options} --dir"));
        run(init.arg(&latin1)).exits(0).prints("caf\u{fffd}");
    }
}
