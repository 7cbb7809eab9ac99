//! The commands of the systems that Hark replaces, and the mistakes of a newcomer.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::forming::free;
use crate::http;
use crate::support::{Node, Running, hark, holds, node, run, run_with_input, until};

/// A node's peer port would follow from its client port, and might be one that another test has reserved.
const ANY_PEER_PORT: (&str, &str) = ("HARK_PEER_ADDRESS", "127.0.0.1:0");

fn in_directory(directory: &Path, args: &str) -> Command {
    let mut command = hark(args);
    command
        .current_dir(directory)
        .env("HOME", directory.join("home"));
    command
}

/// Waits until a message that is published at one node can be read at another.
fn check_delivery(from: &str, to: &str, text: &str) {
    for server in [from, to] {
        until("the node is ready", || {
            run(&mut hark(&format!("ready --broker {server}"))).code == Some(0)
        });
    }
    run(&mut hark(&format!("pub {text} {text} --broker {from}"))).exits(0);
    let read = format!("consume {text} --from earliest --brokers {to}");
    Running::start(&mut hark(&read)).until_printed(text);
}

#[test]
fn two_brokers_need_one_port_each_also_after_their_peer_ports_change() {
    let directory = test_support::memory_dir().unwrap();
    let ports = Vec::from_iter(free(2).iter().map(std::net::SocketAddr::port));
    let [a, b] = [0, 1].map(|it| format!("localhost:{}", ports[it]));
    for text in ["first", "again"] {
        let _brokers = [(ports[0], &b), (ports[1], &a)].map(|(port, peer)| {
            let args = format!(
                "serve --host localhost --port {port} --peers {peer} --default-mode gossip"
            );
            Running::start(in_directory(directory.path(), &args).envs([ANY_PEER_PORT]))
        });
        check_delivery(&a, &b, text);
    }
}

#[test]
fn a_peers_file_may_name_the_client_ports() {
    let directory = test_support::memory_dir().unwrap();
    // On addresses of their own, the derived peer ports collide with no other test.
    let port = free(1)[0].port();
    let hosts = ["127.0.83.1", "127.0.83.2"];
    let file = format!(
        r#"{{"A": ["{}", {port}], "B": ["{}", {port}]}}"#,
        hosts[0], hosts[1]
    );
    fs::write(directory.path().join("peers.json"), file).unwrap();
    let _nodes = [("--node_id A", hosts[0]), ("--node-name B", hosts[1])].map(|(name, host)| {
        let args = format!(
            "serve {name} --host {host} --port {port} --peer_addrs_config peers.json --data {host}"
        );
        Running::start(&mut in_directory(directory.path(), &args))
    });
    let [a, b] = hosts.map(|it| format!("{it}:{port}"));
    check_delivery(&a, &b, "hello");
}

#[test]
fn a_protected_node_is_joined_through_its_client_port_on_another_address() {
    let directory = test_support::memory_dir().unwrap();
    run(&mut in_directory(directory.path(), "init --nodes 2")).exits(0);
    let serve = |node: u8, options: &str| {
        let args = format!(
            "--output json serve --cluster-dir hark-cluster/node-{node} --data {node} --port 0 {options}"
        );
        Node::spawn(in_directory(directory.path(), &args))
    };
    let first = serve(0, "--host 127.0.83.3");
    let second = serve(1, &format!("--host 127.0.83.4 --peers {}", first.address()));
    check_delivery(first.address(), second.address(), "hello");
}

#[test]
fn a_passphrase_in_the_old_variable_encrypts_and_can_be_replaced() {
    let directory = test_support::memory_dir().unwrap();
    let key = "7".repeat(64);
    let serve = |variables: &[(&str, &str)]| {
        let mut command = in_directory(directory.path(), "--output json serve --port 0 --data d");
        command.envs(variables.iter().copied());
        command
    };
    let passphrase = ("PUBSUB_STORAGE_KEY", "any text");
    let node = Node::spawn(serve(&[passphrase]));
    node.ok("pub news confidential");
    node.stop();
    assert!(!holds(&directory.path().join("d"), "confidential"));
    run(&mut serve(&[("PUBSUB_STORAGE_KEY", "another text")])).exits(78);
    let node = Node::spawn(serve(&[passphrase, ("HARK_STORAGE_KEY", &key)]));
    assert_eq!(node.ok("last news").trim(), "confidential");
}

#[test]
fn a_tilde_is_the_home_directory_unless_data_is_already_stored_below_it() {
    let directory = test_support::memory_dir().unwrap();
    let here = directory.path();
    fs::create_dir(here.join("home")).unwrap();
    fs::write(here.join("home/hark.toml"), "[serve]\ndata = '~/d'\n").unwrap();
    let start = || {
        Node::spawn(in_directory(
            here,
            "--output json serve --port 0 --config=~/hark.toml",
        ))
        .stop()
    };
    start();
    assert!(here.join("home/d").is_dir() && !here.join("~").exists());
    fs::create_dir(here.join("~")).unwrap();
    fs::rename(here.join("home/d"), here.join("~/d")).unwrap();
    assert!(start().contains("using ./~/d") && !here.join("home/d").exists());
}

const MISTAKEN_FILES: &[(&str, &str)] = &[
    ("people.csv", "a\n1\n"),
    ("empty.json", "\n"),
    ("hark.toml", "[serve]\n"),
    (
        "peers.json",
        r#"{"A": ["localhost", 1], "B": ["localhost", 2]}"#,
    ),
    ("bare.toml", "[serve]\nhttp = 127.0.0.1:7070\n"),
    ("space.toml", "[serve]\nhttp =\u{a0}'a:1'\n"),
    ("month.toml", "[serve]\nretention = '1M'\n"),
    ("port.toml", "[serve]\nport = 7075\n"),
    ("fence.toml", "```toml\n[serve]\n```\n"),
];

/// Each mistake: the arguments, the exit code, and a part of the message.
const MISTAKES: &[(&str, i32, &str)] = &[
    ("pub news hello world", 2, "in quotes"),
    ("pub -t news", 2, "the topic needs no option"),
    ("sub -t news", 2, "the topic needs no option"),
    ("sub news --port 1", 2, "--server HOST:PORT"),
    ("sub news --offset 0", 2, "--from"),
    ("sub news localhost:1", 2, "with commas"),
    ("pub localhost:1 news hi", 2, "with commas"),
    ("create topic news", 2, "the noun comes first"),
    ("serve --mode gossip", 2, "--default-mode"),
    ("serve 9000", 2, "--port 9000"),
    ("serve node-1.invite", 2, "--join FILE"),
    ("serve -v", 2, "--log-level debug"),
    ("-v", 2, "`hark --version`"),
    ("status -s localhost:1", 2, "--server HOST:PORT"),
    ("init 192.0.2.1", 2, "needs no addresses"),
    ("fleet status", 78, "-f peers.json"),
    (
        "serve --port 1 --peers 192.0.2.1:1 --rack=",
        78,
        "add --host 0.0.0.0",
    ),
    ("login", 2, "--user NAME"),
    ("join localhost:1", 2, "`hark serve --join FILE`"),
    ("node join localhost:1", 2, "`hark serve --join FILE`"),
    ("node invite 192.0.2.7", 2, "with --host"),
    ("topic config news --retention 7 days", 2, "as one word"),
    ("serve --retention-bytes 10 GB", 2, "as one word"),
    ("topic config news retention=7d", 2, "--retention 7d"),
    ("topic config news --retention 1M", 0, "in minutes"),
    ("topic config news --retention 700", 0, "in seconds"),
    (
        "serve --check --port 0 --config month.toml",
        0,
        "in minutes",
    ),
    (
        "serve --check --port 0 --commit-retention 7",
        0,
        "in seconds",
    ),
    ("topic create tiny --retention-bytes 10", 0, "MB or GB"),
    ("topic config tiny --retention-bytes 500", 0, "MB or GB"),
    ("serve --check --port 0 --retention-bytes 10", 0, "MB or GB"),
    ("serve --peers-file empty.json", 78, "it is empty"),
    ("pub news --file people.csv", 0, "add --csv"),
    ("sub /# --until end", 0, "single quotes"),
    ("topic news", 2, "`hark topic describe news`"),
    ("mqtt pub plant/door open", 2, "`hark pub plant/door open`"),
    ("sub news --from 99999", 5, "an offset in that range"),
    ("pub news @people.csv", 0, "--file people.csv"),
    ("pub news --file missing", 1, "check the path"),
    (
        "serve --check --port 2 --id A --peers-file peers.json",
        78,
        "of 'B'",
    ),
    ("status --password sesame", 2, "HARK_PASSWORD"),
    ("pub news people.csv", 0, "--file people.csv"),
    ("subscribe news", 0, "`hark sub news`"),
    (
        "topic create news --rf 1",
        5,
        "`hark topic config news --replication-factor 1`",
    ),
    (
        "topic create news --mode gossip",
        5,
        "`hark topic mode news gossip`",
    ),
    ("serve --peers peers.json", 78, "--peers-file peers.json"),
    ("serve --check --port 0", 0, "--config hark.toml"),
    (
        "serve --host 192.0.2.1 --port 0",
        6,
        "the client address 192.0.2.1:0",
    ),
    ("serve --config bare.toml", 78, "needs quotes"),
    ("serve --config space.toml", 78, "no-break space"),
    ("serve --config port.toml", 78, "write http ="),
    ("serve --config fence.toml", 78, "Markdown"),
];

#[test]
fn each_mistake_names_its_way_out() {
    let (directory, node) = node();
    for (name, text) in MISTAKEN_FILES {
        fs::write(directory.path().join(name), text).unwrap();
    }
    node.ok("topic create news");
    for &(args, code, way_out) in MISTAKES {
        let answer = run(node.hark(args).current_dir(directory.path()));
        answer.exits(code).warns(way_out);
    }
    let wrong_port = format!("pub news hello --retry-for 1s --server {}", node.peer());
    run(&mut hark(&wrong_port)).warns(node.peer());
}

#[test]
fn lines_that_begin_like_csv_get_a_hint() {
    let (_directory, node) = node();
    for (input, is_csv) in [
        ("name,age\nann,7\n", true),
        ("\u{feff}\"name\";\"age\"\r\nann;7\r\n", true),
        ("name|age\nann|7\n", true),
        ("_id,имя\n7,ann\n", true),
        ("hello, world\nagain, please\n", false),
        ("1,2\n3,4\n", false),
        ("one\ntwo\n", false),
    ] {
        let answer = node.run_with_input("pub news", input).exits(0);
        assert_eq!(answer.stderr.contains("--csv"), is_csv, "{input}");
    }
}

#[test]
fn a_request_that_shows_no_message_says_why() {
    let (_directory, node) = node();
    node.ok("pub news hello");
    let url = |path: &str| format!("http://{}/{path}", node.address());

    for topics in ["news", "n*"] {
        let poll = |more| http::get(&url(&format!("poll?topic={topics}&timeout_ms=0{more}"))).ok();
        assert!(poll("").contains("add from=earliest"));
        for start in ["&from=earliest", "&from=latest", "&from=last:1&key=other"] {
            assert!(!poll(start).contains("hint"), "{start}");
        }
    }

    let subscribed = http::post(&url("subscribe"), "text/plain", r#"{"topic":"news"}"#).ok();
    assert!(subscribed.contains("shows no messages"), "{subscribed}");

    let stream = http::block_on(async {
        let client = hark_client::plain_http().build().unwrap();
        let response = client.get(url("topics/news/stream")).send().await;
        response.unwrap().chunk().await.unwrap().unwrap()
    });
    assert!(String::from_utf8_lossy(&stream).contains("\n: only new messages"));
}

#[test]
fn a_request_to_the_wrong_port_or_with_tls_is_explained() {
    let directory = test_support::memory_dir().unwrap();
    let node = Node::start(directory.path(), "--kafka 127.0.0.1:0 --mqtt 127.0.0.1:0");

    for ports in ["kafka_ports", "mqtt_ports"] {
        let url = format!("http://{}/publish", node.banner[ports][0].as_str().unwrap());
        for response in [http::get(&url), http::post(&url, "text/plain", "{}")] {
            assert!(response.body.contains("the client port"), "{response:?}");
        }
    }

    run(&mut hark(&format!(
        "status --server https://{}",
        node.address()
    )));
    until("the node logs it", || {
        holds(&directory.path().join("logs"), "use http://")
    });
}

#[test]
fn a_node_shows_its_topics_its_members_and_arriving_messages() {
    let directory = test_support::memory_dir().unwrap();
    let start = |data: &str, options: &str| Node::start(&directory.path().join(data), options);
    let first = start("a", "--node-name A");
    let second = start("b", &format!("--node-name B --peers {}", first.address()));

    first.ok("topic create chat --mode gossip --rf 1");
    first.ok("topic create orders --rf 2");
    for topic in ["chat", "orders"] {
        second.ok(&format!("subscribe {topic}"));
        until(topic, || {
            first.ok(&format!("pub {topic} hello"));
            holds(&directory.path().join("b/logs"), &format!(" {topic} (+"))
        });
    }

    let metrics = http::get(&format!("http://{}/metrics", second.address())).ok();
    let member = format!(
        r#"member_alive{{node="0",name="A",address="{}"}} 1"#,
        first.address()
    );
    for series in [r#"led{topic="chat"} "#, r#"led{topic="orders"} "#, &member] {
        assert!(metrics.contains(series), "{series}: {metrics}");
    }
}

#[test]
fn the_manuals_command_shows_stored_messages_as_rows() {
    if !test_support::has_programs(&["sh", "sqlite3"]) {
        return;
    }
    let directory = test_support::memory_dir().unwrap();
    let node = Node::start(&directory.path().join("hark-data"), "--store sqlite");
    node.ok(&["pub", "news", "it's \"here\",\tnow", "--key", "k"]);
    node.stop();

    let manual = include_str!("../../../../docs/storage.md");
    let section = manual.split_once("## The SQLite store").unwrap().1;
    let command = section.split("```").nth(1).unwrap();
    let mut shell = Command::new("sh");
    shell.args([
        "-ec",
        &command.replace("hark export", "\"$0\" export"),
        env!("CARGO_BIN_EXE_hark"),
    ]);
    let rows = run(shell.current_dir(directory.path())).exits(0);
    rows.prints("news|k|it's \"here\",\tnow");
}

#[test]
fn a_mistyped_variable_is_named() {
    let (_directory, node) = node();
    for (name, meant) in [
        ("HARK_SERVR", "HARK_SERVER"),
        ("HARK_DATA_DIR", "HARK_DATA"),
        ("HARK_PORT", "HARK_SERVER"),
    ] {
        run(node.hark("status").env(name, "x")).warns(&format!("is called {meant}"));
    }
    let in_pod = run(node.hark("status").env("HARK_PORT", "tcp://192.0.2.1:7070"));
    assert!(!in_pod.stderr.contains("HARK_PORT"), "{}", in_pod.stderr);
}

#[test]
fn a_column_is_found_in_another_case_and_read_from_the_answering_replica() {
    let (_directory, node) = node();
    let mut publish = node.hark("pub people --csv --key-field email");
    run_with_input(&mut publish, "EMAIL\nann\n").exits(0);
    let read = node.ok("sub people --from earliest --count 1 --key-separator = --prefer-replica");
    assert_eq!(read.trim(), r#"ann={"EMAIL":"ann"}"#);
}

#[test]
fn a_lone_node_names_a_forgotten_directory_and_a_peer_of_another_cluster() {
    let directory = test_support::memory_dir().unwrap();
    let serve = |options: &str| {
        let mut command = in_directory(directory.path(), &format!("--output json serve {options}"));
        command.envs([ANY_PEER_PORT]);
        Node::spawn(command)
    };
    serve("--http 127.0.0.1:0").stop();
    assert!(serve("--port 0").stop().contains("add --data hark-data"));

    // The peer is not there yet when the node starts.
    let peer = free(1)[0];
    let _first = serve(&format!("--port 0 --peers {peer}"));
    let _other = serve(&format!("--http {peer}"));
    until("the node warns", || {
        holds(
            &directory.path().join("hark-data-0/logs"),
            "belongs to another cluster",
        )
    });
}

#[test]
fn a_node_warns_if_its_peer_has_other_defaults() {
    let directory = test_support::memory_dir().unwrap();
    let start = |data: &str, options: &str| Node::start(&directory.path().join(data), options);
    let first = start("first", "--default-mode gossip --default-partitions 1");
    let _second = start("second", &format!("--peers {}", first.address()));
    until("the node warns", || {
        let logs = directory.path().join("second/logs");
        holds(&logs, "and node 0 differ in --default-mode, so")
    });
}
