//! Checks the advice in error messages: each test provokes an error, follows the advice literally, and expects success.

mod cluster;
mod commands;
mod connection;
mod encryption;
mod limits;
mod pages;
mod starts;

use std::io::{Write as _, read_to_string};
use std::net::TcpStream;
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use tempfile::TempDir;

use crate::support::{Answer, FAILURE_TIMEOUT, Node, hark, run};

struct Shell {
    directory: TempDir,
    server: Option<String>,
}

impl Shell {
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let program = hark("").get_program().to_owned();
        symlink(program, directory.path().join("hark")).unwrap();
        Self {
            directory,
            server: None,
        }
    }

    fn of(server: &str) -> Self {
        let server = Some(server.to_owned());
        Self {
            server,
            ..Self::new()
        }
    }

    fn at(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn command(&self, line: &str) -> Command {
        let mut shell = Command::new("sh");
        // Ignore the developer's own settings.
        for (name, value) in hark("").get_envs() {
            match value {
                Some(value) => shell.env(name, value),
                None => shell.env_remove(name),
            };
        }
        let path = std::env::var("PATH").unwrap();
        let here = self.directory.path();
        shell.env("PATH", format!("{}:{path}", here.display()));
        shell.envs(self.server.iter().map(|server| ("HARK_SERVER", server)));
        shell.current_dir(here).args(["-c", line]);
        shell.stdin(Stdio::null());
        shell
    }

    fn line(&self, line: &str) -> Answer {
        run(&mut self.command(line))
    }

    fn node(&self, line: &str) -> Node {
        let mut command = self.command(&format!("exec {line}"));
        command.envs([("HARK_OUTPUT", "json"), FAILURE_TIMEOUT]);
        Node::spawn(command)
    }

    fn starts(&self, line: &str) {
        self.node(line).stop();
    }

    fn ok(&self, line: &str) -> String {
        let answer = self.line(line);
        assert_eq!(answer.code, Some(0), "{line}: {answer:?}");
        answer.stdout + &answer.stderr
    }

    fn refused(&self, line: &str) -> String {
        let answer = self.line(line);
        assert!(
            answer.code.is_some_and(|code| code != 0),
            "{line}: {answer:?}"
        );
        answer.stderr
    }
}

fn between(printed: &str, before: &str, after: &str) -> String {
    let rest = printed.split_once(before).map(|(_, rest)| rest);
    let typed = rest.and_then(|rest| rest.split_once(after));
    typed
        .unwrap_or_else(|| panic!("{before} … {after}: {printed}"))
        .0
        .to_owned()
}

fn http(url: &str, method: &str, target: &str, body: &[u8]) -> String {
    http_as(url.trim_start_matches("http://"), url, method, target, body)
}

fn http_as(host: &str, url: &str, method: &str, target: &str, body: &[u8]) -> String {
    let mut connection = TcpStream::connect(url.trim_start_matches("http://")).unwrap();
    let head = format!(
        "{method} {target} HTTP/1.1\r\nhost: {host}\r\nconnection: close\r\ncontent-length: {}\r\n\r\n",
        body.len()
    );
    connection
        .write_all(&[head.as_bytes(), body].concat())
        .unwrap();
    read_to_string(&mut connection).unwrap()
}

fn serve(data: &str) -> String {
    format!(
        "hark serve --http 127.0.0.1:0 --peer-address 127.0.0.1:0 --log-level error --data {data}"
    )
}
