//! Host names in every option, variable and setting that takes an address, and errors for unavailable addresses.

use std::fs;
use std::net::{TcpListener, UdpSocket};
use std::process::Command;

use serde_json::Value;

use crate::support::{Node, Running, hark, node, run, until};

#[derive(Debug, Clone, Copy)]
enum Source {
    Options,
    Environment,
    File,
}

/// Passes `settings` to a command through `source`. `table` names their table in the settings file.
fn with(source: Source, mut command: Command, table: &str, settings: &[(&str, &str)]) -> Command {
    let mut text = format!("[{table}]\n");
    for (name, value) in settings {
        let variable = format!("HARK_{}", name.to_uppercase().replace('-', "_"));
        match (source, *name) {
            (Source::Options, _) => drop(command.arg(format!("--{name}={value}"))),
            (Source::Environment, _) => drop(command.env(variable, value)),
            (Source::File, "peers") => text += &format!("peers = ['{value}']\n"),
            (Source::File, _) => text += &format!("{name} = '{value}'\n"),
        }
    }
    let file = command.get_current_dir().unwrap().join("hark.toml");
    fs::write(&file, text).unwrap();
    command.env("HARK_CONFIG", file);
    command
}

fn named(address: &Value) -> String {
    address.as_str().unwrap().replace("127.0.0.1", "localhost")
}

#[test]
fn every_address_may_have_a_host_name() {
    for source in [Source::Options, Source::Environment, Source::File] {
        let dir = test_support::memory_dir().unwrap();
        let command = |args: &str, table, settings: &[(&str, &str)]| {
            let mut command = hark(args);
            command.args(["--output", "json"]).current_dir(dir.path());
            with(source, command, table, settings)
        };
        let mut discovery = command("discovery", "serve", &[]);
        let discovery = Running::start(match source {
            Source::Options => discovery.args(["--listen", "localhost:0"]),
            _ => discovery.env("HARK_DISCOVERY_LISTEN", "localhost:0"),
        });
        until("it listens", || !discovery.lines().is_empty());
        let listening: Value = serde_json::from_str(&discovery.lines()[0]).unwrap();
        let url = format!("http://{}", named(&listening["address"]));

        let own = [("http", "localhost:0"), ("peer-address", "localhost:0")];
        let serve = |data, more: &[(&str, &str)]| {
            let settings = [&own, more].concat();
            Node::spawn(command(&format!("serve --data {data}"), "serve", &settings))
        };
        let first = serve("first", &[]);
        let http = named(&first.banner["address"]);
        let peer = named(&first.banner["peer"]);
        let others = [
            ("peers", &*peer),
            ("discovery", &url),
            ("advertise", "localhost"),
            ("advertise-http", "localhost:1"),
        ];
        let second = serve("second", &others);
        assert_eq!(second.banner["cluster"], first.banner["cluster"]);
        assert_eq!(first.banner["peer"], peer);

        run(&mut command("ready", "serve", &[("http", &http)])).exits(0);
        let status = run(&mut command("status", "client", &[("server", &http)])).exits(0);
        status.prints(&format!("\"{http}\""));
    }
}

/// `hark serve --check` must predict each failure.
#[test]
fn systemd_retries_an_unavailable_address_but_not_invalid_settings() {
    let unit = include_str!("../../../../deploy/systemd/hark.service");
    let (_, prevented) = unit.split_once("\nRestartPreventExitStatus=").unwrap();
    let prevented = Vec::from_iter(prevented.lines().next().unwrap().split(' '));
    let tcp = TcpListener::bind("127.0.0.1:0").unwrap();
    let udp = UdpSocket::bind("127.0.0.1:0").unwrap();
    let [tcp, udp] = [tcp.local_addr(), udp.local_addr()].map(|it| it.unwrap().to_string());
    // This label is too long for DNS, so the lookup fails without a query.
    let unknown = format!("{}:0", "a".repeat(64));
    let cases = [
        ("HARK_HTTP", &*tcp, 5, "is in use"),
        ("HARK_PEER_ADDRESS", &tcp, 5, "is in use"),
        ("HARK_PEER_ADDRESS", &udp, 5, "is in use"),
        ("HARK_HTTP", "203.0.113.1:0", 6, "no address of this"),
        (
            "HARK_PEER_ADDRESS",
            "203.0.113.1:0",
            6,
            "no address of this",
        ),
        ("HARK_HTTP", &unknown, 6, "cannot resolve"),
        ("HARK_PEER_ADDRESS", &unknown, 6, "cannot resolve"),
        ("HARK_LOG_LEVEL", "loud", 78, "log-level"),
        ("HARK_TLS_ONLY", "true", 78, "--tls-cert"),
        ("HARK_CLUSTER_DIR", "/nowhere", 78, "cluster-dir"),
    ];
    for (variable, value, code, cause) in cases {
        for args in ["serve --check", "serve"] {
            let data = test_support::memory_dir().unwrap();
            let mut serve = hark(args);
            serve.env("HARK_DATA", data.path());
            serve.envs(["HARK_HTTP", "HARK_PEER_ADDRESS"].map(|it| (it, "127.0.0.1:0")));
            run(serve.env(variable, value)).exits(code).warns(cause);
        }
        assert_eq!(prevented.contains(&&*code.to_string()), code == 78);
    }
}

#[test]
fn settings_are_checked_beside_a_running_node() {
    let (dir, node) = node();
    let check = |variable: &str, value: &str| {
        let mut check = hark(&["serve", "--check", &node.pid().to_string()]);
        check.env("HARK_DATA", dir.path().join("data"));
        check.env("HARK_HTTP", node.address());
        run(check.env(variable, value))
    };
    check("HARK_RETENTION", "1d").exits(0).prints("valid");
    let other = TcpListener::bind("127.0.0.1:0").unwrap();
    let other = other.local_addr().unwrap().to_string();
    check("HARK_HTTP", &other).exits(5).warns("is in use");
    check("HARK_STORE", "sqlite").exits(78).warns("--store log");
    check("HARK_DATA", "/dev/null/data")
        .exits(78)
        .warns("cannot write");
    let key = format!("1:{}", "07".repeat(32));
    check("HARK_STORAGE_KEY", &key)
        .exits(78)
        .warns("not encrypted");
}
