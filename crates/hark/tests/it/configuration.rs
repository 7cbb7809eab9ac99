//! The precedence of options, environment, settings file and defaults, and errors for invalid settings.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use crate::support::{Answer, FAILURE_TIMEOUT, Node, hark, hark_serve, run, unreachable_url};

fn directory_with(file: &str) -> (TempDir, PathBuf) {
    let directory = test_support::memory_dir().unwrap();
    let path = directory.path().join("hark.toml");
    fs::write(&path, file).unwrap();
    (directory, path)
}

fn serve(directory: &Path, config: &Path) -> Answer {
    let mut command = hark_serve("");
    run(command
        .env_remove(FAILURE_TIMEOUT.0)
        .arg("--config")
        .arg(config)
        .arg("--data")
        .arg(directory.join("data")))
}

#[test]
fn an_invalid_settings_file_exits_with_78_and_names_file_and_key() {
    let cases = [
        ("[serve]\nretnetion = '7d'", "retnetion"),
        ("[client]\nsevrer = 'http://h'", "sevrer"),
        ("[sreve]\n", "sreve"),
        ("data = '/x'", "data"),
        ("[serve]\nstore = 'tape'", "tape"),
        ("[serve]\nhttp = 'nowhere'", "http"),
        ("[serve]\ncommit-retention = 'soon'", "soon"),
        ("[serve]\nretention-interval = '1ms'", "retention-interval"),
        ("[serve]\nfailure-timeout = '299ms'", "between 300ms and 1m"),
        ("[serve]\nfailure-timeout = '61s'", "failure-timeout"),
        ("[serve]\ndefault-partitions = 0", "default-partitions"),
        ("[serve]\nnode-name = '../up'", "node-name"),
        ("[serve]\nretention = '0s'", "retention must"),
        ("[serve]\nsegment-bytes = 1", "segment_bytes"),
        ("[serve]\nsegment-bytes = true", "64MiB"),
        ("[serve]\nmax-message-bytes = '1TiB'", "max_message_bytes"),
        ("[serve]\nlog-level = 'a=b=c'", "log-level"),
        ("[serve\n", "line 1"),
    ];
    for (file, named) in cases {
        let (directory, config) = directory_with(file);
        let answer = serve(directory.path(), &config);
        assert_eq!(answer.code, Some(78), "{file}: {answer:?}");
        answer.warns(named);
        answer.warns("hark.toml");
    }
}

/// Docker Compose and systemd pass undefined values as empty variables.
#[test]
fn an_empty_variable_counts_as_unset() {
    let mut command = hark(&["--server", &unreachable_url(), "pub", "t", "m"]);
    for name in "CONFIG SERVER OUTPUT PUB_ACKS PUB_RAW PUB_RETRY_FOR".split(' ') {
        command.env(format!("HARK_{name}"), "");
    }
    let answer = run(&mut command);
    assert_eq!(answer.code, Some(3), "no server is reachable: {answer:?}");
    let directory = test_support::memory_dir().unwrap();
    let mut command = hark("--output json serve --http 127.0.0.1:0 --peer-address 127.0.0.1:0");
    for name in "ADVERTISE ID PEERS RACK RETENTION BOOTSTRAP SITE".split(' ') {
        command.env(format!("HARK_{name}"), "");
    }
    command.arg("--data").arg(directory.path());
    Node::spawn(command);
}

#[test]
fn numbers_in_the_file_need_no_quotes() {
    let (directory, config) = directory_with("[serve]\nid = 100\nrack = 7\nnode-name = 3\n");
    let mut command = hark("--output json serve --http 127.0.0.1:0 --peer-address 127.0.0.1:0");
    command.arg("--config").arg(config);
    command.arg("--data").arg(directory.path().join("data"));
    let node = Node::spawn(command);
    assert_eq!(node.banner["id"], 100);
    assert_eq!(node.json("node list")["nodes"][0]["rack"], "7");
}

#[test]
fn a_missing_settings_file_exits_with_78() {
    let answer = run(&mut hark("--config /nowhere/hark.toml status")).exits(78);
    answer.warns("/nowhere/hark.toml");
}

#[test]
fn an_invalid_server_url_exits_with_78() {
    for server in ["ftp://x", " , ", "http://"] {
        let answer = run(&mut hark(&["--server", server, "status"]));
        assert_eq!(answer.code, Some(78), "{server}: {answer:?}");
    }
}

#[test]
fn client_options_override_variables_which_override_the_file() {
    let by_option = unreachable_url();
    let by_environment = unreachable_url();
    let by_file = unreachable_url();
    let (_directory, config) = directory_with(&format!("[client]\nserver = '{by_file}'\n"));
    let asked = |option: bool, environment: bool| {
        let mut command = hark("status");
        command.arg("--config").arg(&config);
        if option {
            command.args(["--server", &by_option]);
        }
        if environment {
            command.env("HARK_SERVER", &by_environment);
        }
        run(&mut command).stderr
    };
    assert!(asked(true, true).contains(&by_option));
    assert!(asked(false, true).contains(&by_environment));
    assert!(asked(false, false).contains(&by_file));
}

#[test]
fn node_options_override_variables_which_override_the_file() {
    let (directory, config) = directory_with(
        "[serve]\nnode-name = 'by-file'\nstore = 'sqlite'\nhttp = '127.0.0.1:0'\n\
         [client]\noutput = 'json'\n",
    );
    let started = |node_name: Option<&str>, option: &[&str]| {
        let mut command = hark("serve --peer-address 127.0.0.1:0");
        command
            .env("HARK_CONFIG", &config)
            .arg("--data")
            .arg(directory.path().join("data"));
        command.envs(node_name.map(|name| ("HARK_NODE_NAME", name)));
        command.args(option);
        let node = Node::spawn(command);
        (node.banner["node"].clone(), node.banner["store"].clone())
    };
    assert_eq!(started(None, &[]), ("by-file".into(), "sqlite".into()));
    assert_eq!(
        started(Some("by-env"), &[]),
        ("by-env".into(), "sqlite".into())
    );
    let both = started(Some("by-env"), &["--node-name", "by-option"]);
    assert_eq!(both, ("by-option".into(), "sqlite".into()));
    assert!(directory.path().join("data/logs/by-option.log").exists());
}

#[test]
fn the_storage_key_has_one_source_and_is_never_an_argument() {
    let directory = test_support::memory_dir().unwrap();
    let mut command = hark_serve("--encryption-key-file keys");
    command
        .arg("--data")
        .arg(directory.path().join("data"))
        .env("HARK_STORAGE_KEY", "00".repeat(32));
    let answer = run(&mut command).exits(78);
    answer.warns("HARK_STORAGE_KEY");
    let help = run(&mut hark("serve --help")).stdout;
    assert!(!help.contains("--storage-key"));
}

fn secret(path: &Path, text: &str) {
    fs::write(path, text).unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(0o600)).unwrap();
}

#[test]
fn a_bad_key_is_noticed_before_anything_is_written() {
    let directory = test_support::memory_dir().unwrap();
    let keys = directory.path().join("keys");
    let data = directory.path().join("data");
    secret(&keys, "1:secret");
    let mut command = hark_serve("");
    command.arg("--data").arg(&data);
    let answer = run(command.arg("--encryption-key-file").arg(&keys)).exits(78);
    answer.warns("line 1");
    assert!(!data.exists());
}

/// Encodes text as Windows tools do: with CRLF, in UTF-16 with and without a BOM, and in UTF-8 with a BOM.
fn saved(text: &str) -> [Vec<u8>; 3] {
    let text = text.replace('\n', "\r\n");
    let utf_16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let marked = format!("\u{feff}{text}");
    [utf_16(&text), utf_16(&marked), marked.into_bytes()]
}

#[test]
fn files_in_windows_encodings_are_accepted() {
    let directory = test_support::memory_dir().unwrap();
    let path = |name: &str| directory.path().join(name).display().to_string();
    let config = path("hark.toml");
    let keys = path("keys");
    let peers = path("peers.json");
    let files = [
        (&config, "# mine\n[serve]\nnode-name = 'n'\n".to_owned()),
        (&keys, format!("# mine\n1:{}\n", "0a".repeat(32))),
        (&peers, "{\n \"5\": [\"127.0.0.1\", 1]\n}\n".to_owned()),
    ];
    for form in 0..3 {
        for (path, text) in &files {
            fs::write(path, &saved(text)[form]).unwrap();
            fs::set_permissions(path, fs::Permissions::from_mode(0o600)).unwrap();
        }
        let options = [
            "--config",
            &config,
            "--encryption-key-file",
            &keys,
            "--peers-file",
            &peers,
            "--id",
            "5",
            "--peer-address",
            "127.0.0.1:0",
        ];
        let node = Node::start(&directory.path().join("data"), &options);
        assert_eq!(node.banner["node"], "n");
        assert_eq!(node.banner["encrypted"], true);
        assert_eq!(node.banner["id"], 5);
    }
}
