//! `hark local`: a cluster of real nodes on this machine.

use std::net::UdpSocket;
use std::path::Path;

use crate::kafka_ports::brokers;
use crate::support::{Answer, FAILURE_TIMEOUT, Node, hark, run, until};

/// The offset from a node's HTTP port to its peer port.
const PEER_PORTS_ABOVE: u16 = 876;

pub(crate) struct Local<'a>(pub(crate) &'a Path);

impl Local<'_> {
    pub(crate) fn run(&self, arguments: &str) -> Answer {
        let mut command = hark(&format!("local {arguments}"));
        // Tests run concurrently, so none may take the usual ports.
        command.envs(["HARK_KAFKA", "HARK_MQTT"].map(|name| (name, "127.0.0.1:0")));
        command.envs([FAILURE_TIMEOUT]);
        run(command.arg("--dir").arg(self.0))
    }
}

impl Drop for Local<'_> {
    fn drop(&mut self) {
        self.run("down");
    }
}

/// Returns the first of `nodes` consecutive free HTTP ports whose peer ports are free too.
pub(crate) fn free_base(nodes: u16) -> u16 {
    test_support::free_base_port(nodes, PEER_PORTS_ABOVE).unwrap()
}

#[test]
fn a_formed_cluster_survives_the_loss_of_its_first_node() {
    let directory = test_support::memory_dir().unwrap();
    let local = Local(directory.path());
    let base = free_base(3);
    let up = local.run(&format!("up --base-port {base}")).exits(0);
    up.prints("3 nodes, formed in");
    let down = format!("hark local down --dir {}", directory.path().display());
    up.prints(&down);
    up.prints("MQTT clients connect to 127.0.0.1:");
    let (_, kafka) = up.stdout.split_once("Kafka clients connect to ").unwrap();
    let (kafka, _) = kafka.split_once(".\n").unwrap();
    let http_ports = [0, 1, 2].map(|id| format!("127.0.0.1 {}", base + id));
    assert_eq!(brokers(kafka), http_ports);
    local.run("status").prints(kafka);
    local.run("kill 0").exits(0);
    let server = format!("127.0.0.1:{}", base + 1);
    until("the remaining nodes create a topic", || {
        let created = run(&mut hark(&format!("--server {server} topic create t")));
        // An attempt that reported failure may still have created the topic.
        created.code == Some(0) || created.stderr.contains("exists already")
    });
}

#[test]
fn a_cluster_starts_again_without_a_removed_node() {
    let directory = test_support::memory_dir().unwrap();
    let local = Local(directory.path());
    let base = free_base(2).to_string();
    let up = format!("up --nodes 2 --base-port {base}");
    local.run(&up).exits(0);
    let server = format!("127.0.0.1:{base}");
    let node = |args: &str| run(&mut hark(&format!("--server {server} node {args}")));
    node("drain 1").exits(0);
    until("it is removed", || node("remove 1 --yes").code == Some(0));
    local.run("down").exits(0);
    let again = local.run(&up).exits(0);
    again.warns("node 1 was removed");
    again.prints("1 node, formed");
}

#[test]
fn a_node_that_fails_to_start_reports_the_cause() {
    let directory = test_support::memory_dir().unwrap();
    let local = Local(directory.path());
    let base = free_base(1);
    local
        .run(&format!("up --nodes 1 --base-port {base}"))
        .exits(0);
    local.run("stop 0").exits(0);
    // Another node on the same port must not be mistaken for node 0.
    let other = Node::start_at(
        &format!("127.0.0.1:{base}"),
        &directory.path().join("other"),
        "",
    );
    let start = local.run("start 0").exits(1);
    start.warns("is in use");
    drop(other);
    let _taken = UdpSocket::bind(("127.0.0.1", base + PEER_PORTS_ABOVE)).unwrap();
    let start = local.run("start 0").exits(1);
    start.warns("is in use");
}

#[test]
fn no_setting_of_serve_is_dropped_silently() {
    let directory = test_support::memory_dir().unwrap();
    let local = Local(directory.path());
    let config = directory.path().join("hark.toml");
    let base = free_base(1).to_string();
    let up = |settings: &str, variables: &[(&str, &str)]| {
        std::fs::write(&config, format!("[serve]\n{settings}")).unwrap();
        let mut up = hark(&format!("local up --nodes 1 --base-port {base}"));
        up.arg("--dir").arg(local.0).arg("--config").arg(&config);
        up.env("HARK_KAFKA", "off").env("HARK_MQTT", "off");
        run(up.envs(variables.iter().copied()))
    };
    up("", &[("HARK_TLS_ONLY", "1")])
        .exits(2)
        .warns("leave out HARK_TLS_ONLY");
    up("tls-only = true", &[])
        .exits(2)
        .warns("leave out tls-only");

    let variables = [
        ("HARK_TLS_ONLY", "no"),
        ("HARK_RACK", "a"),
        ("HARK_REQUIRE_LOGIN", "1"),
    ];
    let started = up("retention = '1d'\ntls-only = false", &variables).exits(0);
    started.warns("ignoring HARK_RACK:");
    started.warns("ignoring retention in [serve]");
    run(&mut hark(&format!("--server 127.0.0.1:{base} topic list"))).exits(77);

    local.run("stop 0").exits(0);
    local
        .run("start 0")
        .exits(0)
        .warns("starts without HARK_REQUIRE_LOGIN");
}

#[test]
fn a_fleet_names_the_settings_that_do_not_reach_its_nodes() {
    let directory = test_support::memory_dir().unwrap();
    let file = directory.path().join("fleet.toml");
    let text = "env.HARK_TLS_ONLY = true\n[hosts.service]\n[hosts.process]\ndir = 'hark'";
    std::fs::write(&file, text).unwrap();
    let mut start = hark("fleet start --dry-run --file");
    let answer = run(start.arg(&file).env("HARK_RETENTION", "1d")).exits(0);
    answer.warns("ignoring HARK_TLS_ONLY in env on service:");
    answer.warns("ignoring HARK_RETENTION:");
}
