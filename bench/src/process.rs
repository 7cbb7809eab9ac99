//! Server processes, free ports and the limit on open files.

use std::fs::File;
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use nix::sys::resource::{Resource, getrlimit, setrlimit};

use crate::meter::processor_time;

/// File descriptors needed in addition to the clients' sockets.
const SPARE_FILES: u64 = 256;

/// A server process that is killed on drop.
#[derive(Debug)]
pub(crate) struct Process {
    child: Child,
    /// The final CPU time, set when the process is killed.
    used: Option<Duration>,
}

impl Process {
    /// Starts a server with its output redirected to `log`.
    pub(crate) fn start(command: &mut Command, log: &Path) -> Result<Self> {
        let log = File::create(log).context("create a log file")?;
        let errors = log.try_clone().context("create a log file")?;
        let child = command
            .stdin(Stdio::null())
            .stdout(log)
            .stderr(errors)
            .spawn()
            .with_context(|| format!("start {}", command.get_program().display()))?;
        Ok(Self { child, used: None })
    }

    pub(crate) fn id(&self) -> u32 {
        self.child.id()
    }

    pub(crate) const fn is_killed(&self) -> bool {
        self.used.is_some()
    }

    pub(crate) fn processor_time(&self) -> Result<Duration> {
        self.used.map_or_else(|| processor_time(self.id()), Ok)
    }

    /// Kills the process with SIGKILL.
    pub(crate) fn kill(&mut self) -> Result<()> {
        self.used = Some(self.processor_time()?);
        self.child.kill().context("kill a server")?;
        self.child.wait().context("wait for a server")?;
        Ok(())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Ignore errors: the process may have exited already.
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

/// Returns the nodes' loopback addresses for clients and for each other. The ports are free for both TCP and UDP.
pub(crate) fn free_addresses(nodes: u16) -> Result<(Vec<SocketAddr>, Vec<SocketAddr>)> {
    let count = usize::from(nodes);
    let mut addresses = harness::free_addresses(2 * count)?;
    let peers = addresses.split_off(count);
    Ok((addresses, peers))
}

/// Raises the limit on open files to its maximum, which the servers inherit.
pub(crate) fn raise_file_limit(clients: u32) -> Result<()> {
    let (_, hard) = getrlimit(Resource::RLIMIT_NOFILE).context("read the limit on open files")?;
    let needed = u64::from(clients) + SPARE_FILES;
    ensure!(
        hard >= needed,
        "{needed} open files are needed, but the limit is {hard}: raise `ulimit -Hn`"
    );
    setrlimit(Resource::RLIMIT_NOFILE, hard, hard).context("raise the limit on open files")
}
