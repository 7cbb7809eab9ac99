//! `hark serve --check` fails as a start does, and both name the setting that the user gave.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::support::{Node, free_address, hark, run};

/// Returns `hark serve` in `directory`. A word of `settings` is an argument, or a variable as `HARK_NAME=value`.
fn serve(directory: &Path, settings: &str) -> Command {
    let mut command = hark("serve --output=json");
    command.current_dir(directory);
    for word in settings.split_whitespace() {
        match word.split_once('=').filter(|_| word.starts_with("HARK_")) {
            Some((name, value)) => command.env(name, value),
            None => command.arg(word),
        };
    }
    command
}

#[track_caller]
fn check(directory: &Path, settings: &str, code: i32, says: &str) {
    for mode in ["--check", ""] {
        let mut command = serve(directory, &format!("{settings} {mode}"));
        run(&mut command).exits(code).warns(says);
    }
}

#[test]
fn ports_that_collide_are_refused() {
    let directory = tempfile::tempdir().unwrap();
    let port = free_address().port().to_string();
    let filled = |text: &str| text.replace("PORT", &port);
    for (name, text) in [
        ("peers.json", r#"{"A": ["192.0.2.1", PORT]}"#),
        ("hark.toml", "[serve]\nhttp = 'localhost:PORT'"),
    ] {
        fs::write(directory.path().join(name), filled(text)).unwrap();
    }
    let cases = [
        (
            "--http=0.0.0.0:PORT --peer-address=127.0.0.1:PORT",
            "--peer-address 127.0.0.1:PORT and the client address 0.0.0.0:PORT use the same port",
        ),
        (
            "--http=127.0.0.1:PORT --peers-file=peers.json --id=A",
            "to let the other nodes reach this port, add --host 0.0.0.0",
        ),
        (
            "--http=127.0.0.1:PORT HARK_PEER_ADDRESS=127.0.0.1:PORT",
            "peer-address is set by HARK_PEER_ADDRESS",
        ),
        (
            "--config=hark.toml --peer-address=127.0.0.1:PORT",
            "http is set in hark.toml",
        ),
        (
            "--http=127.0.0.1:PORT --peer-address=127.0.0.1:0 --discovery=localhost:PORT",
            "--discovery localhost:PORT and --http",
        ),
    ];
    for (settings, says) in cases {
        check(directory.path(), &filled(settings), 78, &filled(says));
    }
    check(directory.path(), "HARK_HTTP=x", 2, "set by HARK_HTTP");

    let kafka = filled("--http=127.0.0.1:0 --peer-address=127.0.0.1:PORT --kafka=127.0.0.1:PORT");
    let warning = "is in use as this node's peer port";
    let checked = run(serve(directory.path(), &kafka).arg("--check"));
    checked.exits(0).warns(warning);
    let node = Node::spawn(serve(directory.path(), &kafka));
    assert!(node.stop().contains(warning));
}

#[test]
fn settings_that_contradict_the_data_directory_are_refused() {
    let directory = tempfile::tempdir().unwrap();
    let key = |digit: &str| format!("HARK_STORAGE_KEY=1:{}", digit.repeat(64));
    let ports = "--http=127.0.0.1:0 --peer-address=127.0.0.1:0";
    let right = format!("{ports} {}", key("a"));
    let node = Node::spawn(serve(directory.path(), &format!("{right} --id=3")));
    let beside = format!("{right} --id=4 --check={}", node.pid());
    let refused = run(&mut serve(directory.path(), &beside)).exits(5);
    refused.warns("belongs to node 3");
    check(directory.path(), &right, 5, "in use");
    drop(node);

    run(serve(directory.path(), &right).arg("--check")).exits(0);
    for (settings, code, says) in [
        (format!("{right} HARK_ID=4"), 5, "id is set by HARK_ID"),
        (format!("{right} --store=sqlite"), 78, "--store log"),
        (ports.to_owned(), 78, "encrypted with key 1"),
        (format!("{ports} {}", key("b")), 78, "is not the one"),
    ] {
        check(directory.path(), &settings, code, says);
    }
    for name in ["hark.db", "hark.db-wal"] {
        fs::remove_file(directory.path().join("hark-data").join(name)).unwrap();
    }
    check(directory.path(), &right, 5, "hark.db");
}

#[test]
fn a_file_in_place_of_a_directory_is_refused() {
    for file in ["data", "data/logs"] {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, "").unwrap();
        let settings = "--http=127.0.0.1:0 --peer-address=127.0.0.1:0 --data=data";
        run(serve(directory.path(), settings).arg("--check"))
            .exits(78)
            .warns(file);
        run(&mut serve(directory.path(), settings))
            .exits(1)
            .warns(file);
    }
}
