//! A directory in which scripts create certificate files, and an in-memory handshake that tests them.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use model::Timestamp;
use rustls::{ClientConnection, Connection, ServerConnection};
use rustls_pki_types::UnixTime;
use tempfile::TempDir;
use test_support::{has_programs, passes_probe, program};
use tls::{Identity, ServerFiles, ServerTls, Subject, TlsError, TrustRoots};

const PRELUDE: &str = include_str!("prelude.sh");

/// A directory with the authority `ca.crt`, its copy `trusted`, and `crt` and `key` for the host `node`.
pub(crate) struct Workspace(TempDir);

/// A test case: a script that changes the files, a substring of the expected error (empty for success), and optionally
/// a script to run after the commands that the error suggests.
pub(crate) type Row<'a> = (&'a str, &'a str, Option<&'a str>);

impl Workspace {
    pub(crate) fn new() -> Option<Self> {
        Self::with(&[])
    }

    /// Returns a workspace if OpenSSL 3 and `programs` are installed.
    pub(crate) fn with(programs: &[&str]) -> Option<Self> {
        let mut version = program("bash");
        version.args(["-c", "[[ $(openssl version) == 'OpenSSL '[3-9]* ]]"]);
        if !has_programs(&[&["bash", "openssl"], programs].concat())
            || !passes_probe("OpenSSL 3", &mut version)
        {
            return None;
        }
        // The quote and spaces test that the commands suggested in errors quote their paths.
        let it = Self(TempDir::with_prefix("it's a test").unwrap());
        it.run("authority ca $P256; cp ca.crt trusted; new_key $P256");
        it.run("mkdir original; cp ca.* trusted crt key original");
        Some(it)
    }

    #[track_caller]
    pub(crate) fn run(&self, script: &str) {
        let mut bash = program("bash");
        bash.arg("-c").arg(format!("{PRELUDE}\n{script}"));
        let output = bash.current_dir(self.0.path()).output().unwrap();
        let printed = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{script}: {printed}");
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub(crate) fn identity(&self, certificate: &str, key: &str) -> Identity {
        Identity {
            certificate: self.path(certificate),
            key: self.path(key),
        }
    }

    pub(crate) fn server(&self, client_authorities: Option<&str>) -> Result<ServerTls, TlsError> {
        ServerTls::load(ServerFiles {
            identity: self.identity("crt", "key"),
            client_authorities: client_authorities.map(|name| self.path(name)),
        })
    }

    /// Tries each row on the original files. `attempt` returns all complaints about them.
    pub(crate) fn check(&self, rows: &[Row<'_>], attempt: impl Fn(&Self) -> String) {
        let mut failures = Vec::new();
        for &(script, expected, after_advice) in rows {
            self.run(&format!("rm -f new.* store; cp -p original/* .; {script}"));
            let mut complaint = attempt(self);
            if !complaint.contains(expected) || complaint.is_empty() != expected.is_empty() {
                failures.push(format!("{script}\n  gives: {complaint}"));
            } else if let Some(after_advice) = after_advice {
                let commands = Vec::from_iter(complaint.split('`').skip(1).step_by(2));
                let commands = commands.join("\n").replace("HOST", "node");
                self.run(&format!("{commands}\n{after_advice}"));
                complaint = attempt(self);
                if !complaint.is_empty() {
                    failures.push(format!("{script}\n  gives after the advice: {complaint}"));
                }
            }
        }
        assert!(failures.is_empty(), "{}", failures.join("\n"));
    }

    /// Serves `crt` and `key` to a client that trusts `trusted`, and returns the complaints of both.
    pub(crate) fn as_server(&self) -> String {
        let server = match self.server(None) {
            Ok(server) => server,
            Err(error) => return error.to_string(),
        };
        let mut complaints = server.report().problems(now());
        complaints.extend(self.connect(&server, None).err());
        complaints.join("\n")
    }

    /// Returns the client that the server has verified, or the client's error.
    pub(crate) fn connect(
        &self,
        server: &ServerTls,
        identity: Option<&Identity>,
    ) -> Result<Option<Subject>, String> {
        let config = tls::client_config(TrustRoots::File(&self.path("trusted")), identity);
        let config = Arc::new(config.map_err(|error| error.to_string())?);
        let client = ClientConnection::new(config, "node".try_into().unwrap());
        let mut client = Connection::from(client.unwrap());
        let mut server = Connection::from(ServerConnection::new(server.config()).unwrap());
        for _ in 0..3 {
            // The server reports its errors to the client.
            let _ = transfer(&mut client, &mut server);
            transfer(&mut server, &mut client)
                .map_err(|error| tls::explain(&error).unwrap_or_else(|| error.to_string()))?;
        }
        assert!(!client.is_handshaking() && !server.is_handshaking());
        let presented = server.peer_certificates();
        Ok(presented.map(|chain| Subject::of_chain(chain).unwrap()))
    }
}

/// Tries each row as the files of a server, in a new workspace.
pub(crate) fn check(rows: &[Row<'_>]) {
    if let Some(it) = Workspace::new() {
        it.check(rows, Workspace::as_server);
    }
}

pub(crate) fn now() -> Timestamp {
    Timestamp::default().after(Duration::from_secs(UnixTime::now().as_secs()))
}

fn transfer(from: &mut Connection, to: &mut Connection) -> Result<(), rustls::Error> {
    let mut bytes = Vec::new();
    while from.wants_write() {
        from.write_tls(&mut bytes).unwrap();
    }
    let mut unread = &bytes[..];
    while !unread.is_empty() {
        to.read_tls(&mut unread).unwrap();
        to.process_new_packets()?;
    }
    Ok(())
}
