//! A node's lifecycle: startup, banner, directory lock, encryption keys and shutdown.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use serde_json::json;

use crate::support::{
    Node, Process, Signal, hark, hark_serve, node, run, signal, unreachable_url, until,
};

#[test]
fn the_banner_shows_the_addresses_and_example_commands() {
    let data = tempfile::tempdir().unwrap();
    let mut command = hark_serve("--log-level error");
    command
        .arg("--data")
        .arg(data.path())
        .stdout(std::process::Stdio::piped());
    let mut child = command.spawn().unwrap();
    let mut lines = std::io::BufRead::lines(std::io::BufReader::new(child.stdout.take().unwrap()));
    let banner: Vec<String> = lines.by_ref().take(14).map(Result::unwrap).collect();
    child.kill().unwrap();
    child.wait().unwrap();
    let text = banner.join("\n");
    let url = text
        .split_whitespace()
        .find(|word| word.starts_with("http://"))
        .unwrap();
    assert!(text.contains("not encrypted"), "{text}");
    assert!(text.contains(data.path().to_str().unwrap()), "{text}");
    let commands = [format!("curl {url}/publish"), format!("curl {url}/status")];
    for line in commands.into_iter().chain([format!("{url}/ui/")]) {
        assert!(text.contains(&line), "{text}");
    }
}

#[test]
fn a_second_process_on_the_same_directory_is_refused() {
    let (data, first) = node();
    let mut second = hark_serve("");
    let answer = run(second.arg("--data").arg(data.path().join("data"))).exits(5);
    answer.warns("in use by another process");
    answer.warns("--data");
    assert_eq!(first.json("status")["health"], "ok");
}

#[test]
fn an_address_in_use_is_refused() {
    let (_data, first) = node();
    let other = tempfile::tempdir().unwrap();
    let address = first.address();
    let mut second = hark(&format!("serve --http {address}"));
    let answer = run(second.arg("--data").arg(other.path())).exits(5);
    answer.warns(address);
}

/// The node's DNS record may appear late, and only its peers need to resolve it.
#[test]
fn a_node_starts_although_its_advertised_name_does_not_resolve() {
    let data = tempfile::tempdir().unwrap();
    // This label is too long for DNS, so the lookup fails without a query.
    let name = "a".repeat(64);
    let node = Node::start(data.path(), &format!("--advertise {name}"));
    assert!(node.peer().starts_with(&name));
    node.ok("pub t m");
    let log = data.path().join("logs/node.log");
    until("the lookup failure is logged", || {
        let log = fs::read_to_string(&log).unwrap();
        log.contains("cannot be looked up here")
    });
}

#[test]
fn a_signal_stops_the_node_gracefully_and_nothing_is_lost() {
    let (data, first) = node();
    first.ok("pub t kept");
    for (name, signal) in [("term", Signal::TERM), ("int", Signal::INT)] {
        let node = Node::start(&data.path().join(name), "");
        node.signal(signal);
        assert_eq!(node.wait(), (Some(0), String::new()), "{name}");
    }
    first.stop();
    let again = Node::start(&data.path().join("data"), "");
    assert_eq!(again.ok("sub t --from earliest --count 1"), "kept\n");
}

/// Startup hangs here, because the `ENGINE` file is a FIFO without a writer.
#[test]
fn a_signal_aborts_a_hanging_startup() {
    let data = tempfile::tempdir().unwrap();
    let created = std::process::Command::new("mkfifo")
        .arg(data.path().join("ENGINE"))
        .status();
    assert!(created.unwrap().success());
    let address = unreachable_url().replace("http://", "");
    let mut command = hark(&format!("serve --http {address}"));
    command
        .arg("--data")
        .arg(data.path())
        .stderr(std::process::Stdio::null());
    let mut child = Process(command.spawn().unwrap());
    until("it starts", || data.path().join("control.db").exists());
    let early = std::net::TcpStream::connect(&address);
    assert!(early.is_err(), "a client is not left waiting");
    signal(&child.0, Signal::TERM);
    let mut ended = None;
    until("it ends", || {
        ended = child.0.try_wait().unwrap();
        ended.is_some()
    });
    assert_eq!(ended.unwrap().code(), Some(0));
}

#[test]
fn the_engine_of_a_directory_does_not_change() {
    let data = tempfile::tempdir().unwrap();
    drop(Node::start(data.path(), "--store sqlite"));
    let mut other = hark_serve("--store log");
    let answer = run(other.arg("--data").arg(data.path())).exits(78);
    answer.warns("--store sqlite");
}

#[test]
fn an_encrypted_directory_requires_its_key() {
    let data = tempfile::tempdir().unwrap();
    let keys = data.path().join("keys");
    fs::write(&keys, format!("1:{}\n", "ab".repeat(32))).unwrap();
    fs::set_permissions(&keys, fs::Permissions::from_mode(0o600)).unwrap();
    let directory = data.path().join("data");
    let key_file = ["--encryption-key-file", keys.to_str().unwrap()];
    let node = Node::start(&directory, &key_file);
    assert_eq!(node.banner["encrypted"], json!(true));
    node.ok(&["pub", "t", "a secret that no file may hold"]);
    node.stop();

    let start = |key: Option<String>| {
        let mut command = hark_serve("");
        command.arg("--data").arg(&directory);
        key.map(|key| command.env("HARK_STORAGE_KEY", key));
        run(&mut command)
    };
    for key in [
        None,
        Some(format!("1:{}", "cd".repeat(32))),
        Some("rubbish".to_owned()),
    ] {
        let answer = start(key.clone());
        assert_eq!(answer.code, Some(78), "{key:?}: {answer:?}");
        assert!(
            !answer.stderr.contains("cdcdcd"),
            "a key was shown: {answer:?}"
        );
    }
    fs::set_permissions(&keys, fs::Permissions::from_mode(0o644)).unwrap();
    let mut command = hark_serve("");
    let answer = run(command.args(key_file).arg("--data").arg(&directory)).exits(78);
    answer.warns("chmod 600");
}

/// `hark.db` lists the node's partitions. With a missing or older file, they would all start empty.
#[test]
fn a_lost_or_older_hark_db_is_refused_and_nothing_is_lost() {
    let (directory, first) = node();
    let data = directory.path().join("data");
    let database = data.join("hark.db");
    let backup = directory.path().join("backup");
    let newest = directory.path().join("newest");

    first.ok("pub old kept");
    first.stop();
    fs::copy(&database, &backup).unwrap();
    let second = Node::start(&data, "");
    second.ok(&["pub", "new", "kept too"]);
    second.stop();
    fs::rename(&database, &newest).unwrap();

    let refused = || {
        let mut serve = hark_serve("");
        let answer = run(serve.arg("--data").arg(&data)).exits(5);
        answer.warns("hark node replace");
        answer.stderr
    };
    for _ in 0..2 {
        let why = refused();
        assert!(why.contains("hark.db is missing"), "{why}");
    }
    fs::copy(&backup, &database).unwrap();
    let why = refused();
    assert!(why.contains("hark.db is older"), "{why}");
    fs::rename(&newest, &database).unwrap();
    let again = Node::start(&data, "");
    for (topic, message) in [("old", "kept\n"), ("new", "kept too\n")] {
        let read = again.ok(&format!("sub {topic} --from earliest --count 1"));
        assert_eq!(read, message);
    }
}

#[test]
fn clean_deletes_all_that_a_stopped_node_has_written_and_nothing_else() {
    for engine in ["log", "sqlite"] {
        let directory = tempfile::tempdir().unwrap();
        let data = directory.path().join("data");
        let clean = |more: &[&str]| run(hark("node clean").args(more).env("HARK_DATA", &data));
        let mut serve = hark(&format!(
            "--output json serve --http 127.0.0.1:0 --peer-address 127.0.0.1:0 --store {engine}"
        ));
        serve
            .env("HARK_DATA", &data)
            .env("HARK_STORAGE_KEY", format!("1:{}", "ab".repeat(32)));
        let node = Node::spawn(serve);
        node.ok("topic create t --mode gossip --integrity signed");
        node.ok("pub t m");
        fs::write(data.join("logs/mine.txt"), "").unwrap();
        fs::write(data.join("hark.db.backup"), "").unwrap();
        clean(&["--yes"]).exits(5);
        drop(node);
        clean(&[]).exits(2);
        clean(&["--yes"]).exits(0).prints("deleted");
        let left = |path: &std::path::Path| {
            let entries = fs::read_dir(path).unwrap();
            let mut names = Vec::from_iter(entries.map(|it| it.unwrap().file_name()));
            names.sort();
            names
        };
        assert_eq!(left(&data), ["hark.db.backup", "logs"], "{engine}");
        assert_eq!(left(&data.join("logs")), ["mine.txt"]);
        clean(&["--yes"]).exits(0).prints("no node has data");
    }
}
