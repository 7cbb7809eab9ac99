//! Echoed input never reveals a password or passes escape sequences to the terminal.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;
use std::thread;

use crate::support::{Process, free_address, hark, hark_serve, run, until};

const PASSWORD: &str = "PassWord1";
/// Two clear-screen sequences, a bell and a right-to-left override.
const ESCAPES: &str = "a\u{1b}[2J\u{9b}2J\u{7}\u{202e}z";

fn answering(head: &'static str, body: String) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    thread::spawn(move || {
        for connection in listener.incoming() {
            let mut connection = connection.unwrap();
            // One read is enough for these small requests.
            let _ = connection.read(&mut [0; 8192]);
            let length = body.len();
            let end = format!("content-length: {length}\r\nconnection: close\r\n\r\n{body}");
            let _ = connection.write_all(format!("HTTP/1.1 {head}\r\n{end}").as_bytes());
        }
    });
    address
}

fn printed(command: &mut Command) -> String {
    let answer = run(command);
    answer.stdout + &answer.stderr
}

fn assert_hidden(printed: &str, of: &str) {
    assert!(!printed.is_empty(), "{of}");
    assert!(!printed.contains("Word1"), "{of}: {printed}");
}

fn assert_shown_as_text(printed: &str, of: &str) {
    let is_escape =
        |letter: char| letter == '\u{202e}' || letter.is_control() && !"\n\t".contains(letter);
    assert!(!printed.contains(is_escape), "{of}: {printed:?}");
    assert!(
        printed.contains(r"a\x1b[2J\x9b2J\x07\u{202e}z"),
        "{of}: {printed:?}"
    );
}

#[test]
fn no_command_shows_the_password_of_a_server() {
    let refused = free_address();
    let servers = [
        format!("http://ann:{PASSWORD}@{refused}"),
        format!("ann:{PASSWORD}@{refused}"),
        format!("http://{PASSWORD}@{refused}"),
        format!("http://{refused},http://ann:{PASSWORD}@{refused}"),
        // Invalid URLs.
        format!("https://ann:{PASSWORD}@{refused}"),
        format!("http://ann:{PASSWORD}@{refused}x"),
        format!("http://ann:pass/{PASSWORD}@{refused}"),
        format!("http://ann:{PASSWORD}@"),
        format!("http://ann:p@{PASSWORD}:et,9@{refused}"),
        format!("ann:{PASSWORD},{PASSWORD} {PASSWORD},x@{refused}"),
        format!("ann:p@{PASSWORD}://#{PASSWORD}@{refused}"),
        // Servers that are not Hark.
        format!(
            "http://ann:{PASSWORD}@{}",
            answering("302 Found\r\nlocation: /login", String::new())
        ),
        format!(
            "http://ann:{PASSWORD}@{}",
            answering("200 OK", "<html>".to_owned())
        ),
    ];
    for server in &servers {
        let commands = ["status", "node remove 3", "sub t --retry-for 0s", "verify"];
        for command in commands {
            let named = printed(hark(command).args(["--server", server]));
            assert_hidden(&named, server);
            assert_hidden(&printed(hark(command).env("HARK_SERVER", server)), server);
        }
        // The URL as a stray argument, as the wrong option's value, and as a variable shown in the help.
        assert_hidden(&printed(&mut hark(&["status", server])), server);
        assert_hidden(&printed(&mut hark(&["serve", "--http", server])), server);
        for help in ["--help", "", "serve --help"] {
            let mut help = hark(help);
            let help = help
                .env("HARK_SERVER", server)
                .env("HARK_DISCOVERY", server);
            assert_hidden(&printed(help.env("HARK_HTTP", &servers[0])), server);
        }
    }
}

#[test]
fn no_settings_file_shows_a_password() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("hark.toml");
    let url = format!("http://ann:{PASSWORD}@{}", free_address());
    let cases = [
        format!("[client]\nserver = '{url}'"),
        format!("[client]\nserver = '{url}"),
        format!("[client]\nserver = {url}"),
        format!("[client]\nserver = {{ url = '{url}' }}"),
        format!("[client]\nsevrer = ['{url}']"),
        format!("[client]\noutput = '{url}'"),
    ];
    for text in cases {
        fs::write(&file, &text).unwrap();
        assert_hidden(&printed(hark("status --config").arg(&file)), &text);
    }
}

#[test]
fn no_log_shows_the_password_of_the_discovery_service() {
    let directory = tempfile::tempdir().unwrap();
    let url = format!("http://ann:{PASSWORD}@{}", free_address());
    let data = directory.path().join("data");
    let mut command = hark_serve("--peer-address 127.0.0.1:0");
    command.args(["--discovery", &url, "--log-level", "debug", "--data"]);
    let errors = fs::File::create(directory.path().join("errors")).unwrap();
    let _node = Process(command.arg(&data).stderr(errors).spawn().unwrap());
    let log = data.join("logs/node.log");
    let is_told = |file: &Path| {
        let text = fs::read_to_string(file).unwrap_or_default();
        assert!(!text.contains(PASSWORD), "{text}");
        text.contains("ann:***@")
    };
    until("the node says that it waits", || {
        is_told(&log) && is_told(&directory.path().join("errors"))
    });
}

#[test]
fn escape_sequences_are_shown_as_text() {
    let refusing = || {
        let body = serde_json::json!({"error": {"code": "busy", "message": ESCAPES}});
        answering("400 Bad Request", body.to_string())
    };
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().to_str().unwrap();
    let cases: [&[&str]; 9] = [
        &[ESCAPES],
        &["status", ESCAPES],
        &["topic", "create", ESCAPES],
        &["topic", "create", "t", "--retention", ESCAPES],
        &["serve", "--log-level", ESCAPES, "--data", data],
        &["status", "--config", ESCAPES],
        &["status", "--server", &format!("http://{ESCAPES}:port")],
        &["pub", "t", "--file", ESCAPES],
        &["status", "--server", &refusing()],
    ];
    for arguments in cases {
        assert_shown_as_text(&printed(&mut hark(arguments)), &format!("{arguments:?}"));
    }
    let help = printed(hark("serve --help").env("HARK_RACK", ESCAPES));
    assert_shown_as_text(&help, "help");
}
