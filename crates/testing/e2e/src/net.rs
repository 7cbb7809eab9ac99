//! A network of its own whose links can be cut: a network namespace for each node, joined by a
//! bridge. It needs Linux, `ip`, and the right to use them.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::process::Command;
use std::sync::{Mutex, MutexGuard, PoisonError};

use anyhow::{Context, Result, ensure};
use harness::Node;

/// The port of HTTP in every namespace.
const HTTP_PORT: u16 = 7070;
/// The port for other nodes.
const PEER_PORT: u16 = 7946;
/// A hardware address that nobody has: what is sent to it is lost without a word.
const NOBODY: &str = "02:00:00:00:00:00";
/// Held by the network that there is: those of one process have the same names.
static ONLY: Mutex<()> = Mutex::new(());

/// Namespaces joined by a bridge; removed when dropped.
#[derive(Debug)]
pub struct Net {
    /// Begins the names of everything that is made here.
    name: String,
    /// The third byte of all addresses.
    subnet: u8,
    nodes: u8,
    _only: MutexGuard<'static, ()>,
}

impl Net {
    /// A network for `nodes` nodes. Waits until the one before is gone.
    ///
    /// # Errors
    /// When this machine does not allow it: the message says what did not work.
    pub fn new(nodes: u8) -> Result<Self> {
        let pid = std::process::id();
        let net = Self {
            // An interface has at most 15 characters.
            name: format!("hk{}", pid % 1_000_000),
            subnet: u8::try_from(pid % 251)?,
            nodes,
            _only: ONLY.lock().unwrap_or_else(PoisonError::into_inner),
        };
        net.make()?;
        Ok(net)
    }

    fn make(&self) -> Result<()> {
        let (hub, host) = (self.hub(), self.host());
        ip(&format!("netns add {hub}"))?;
        ip(&format!("-n {hub} link add bridge type bridge"))?;
        ip(&format!("-n {hub} link set bridge up"))?;
        ip(&format!(
            "link add {host} type veth peer name host netns {hub}"
        ))?;
        ip(&format!("-n {hub} link set host master bridge up"))?;
        ip(&format!("addr add {}/24 dev {host}", self.ip(self.nodes)))?;
        ip(&format!("link set {host} up"))?;
        for n in 0..self.nodes {
            let space = self.namespace(n);
            ip(&format!("netns add {space}"))?;
            ip(&format!(
                "-n {hub} link add v{n} type veth peer name eth0 netns {space}"
            ))?;
            ip(&format!("-n {hub} link set v{n} master bridge up"))?;
            ip(&format!("-n {space} addr add {}/24 dev eth0", self.ip(n)))?;
            ip(&format!("-n {space} link set eth0 up"))?;
            ip(&format!("-n {space} link set lo up"))?;
        }
        Ok(())
    }

    /// Where the bridge is: apart from the machine, whose firewall may drop what others send each other.
    fn hub(&self) -> String {
        format!("{}b", self.name)
    }

    /// The end of the machine's own link to the bridge.
    fn host(&self) -> String {
        format!("{}h", self.name)
    }

    fn namespace(&self, n: u8) -> String {
        format!("{}n{n}", self.name)
    }

    /// Moves a node that does not run into namespace `n`. The test reaches it there whatever is cut.
    pub fn attach(&self, n: u8, node: &mut Node) {
        node.program.wrapper = vec![
            "ip".into(),
            "netns".into(),
            "exec".into(),
            self.namespace(n),
        ];
        node.http = SocketAddr::new(self.ip(n), HTTP_PORT);
        node.peer = SocketAddr::new(self.ip(n), PEER_PORT);
    }

    const fn ip(&self, n: u8) -> IpAddr {
        IpAddr::V4(Ipv4Addr::new(10, 217, self.subnet, n + 1))
    }

    /// From now on nothing that `from` sends reaches `to`.
    pub fn cut(&self, from: u8, to: u8) -> Result<()> {
        let (space, to) = (self.namespace(from), self.ip(to));
        ip(&format!(
            "-n {space} neigh replace {to} lladdr {NOBODY} dev eth0 nud permanent"
        ))
    }

    /// From now on it does again.
    pub fn heal(&self, from: u8, to: u8) -> Result<()> {
        let (space, to) = (self.namespace(from), self.ip(to));
        ip(&format!("-n {space} neigh del {to} dev eth0"))
    }
}

impl Drop for Net {
    fn drop(&mut self) {
        // The links first: the kernel takes its time over what is in a namespace.
        drop(ip(&format!("link del {}", self.host())));
        for n in 0..self.nodes {
            drop(ip(&format!("-n {} link del v{n}", self.hub())));
            drop(ip(&format!("netns del {}", self.namespace(n))));
        }
        drop(ip(&format!("netns del {}", self.hub())));
    }
}

/// Runs `ip` with these words.
fn ip(words: &str) -> Result<()> {
    let output = Command::new("ip").args(words.split(' ')).output();
    let output = output.context("start ip")?;
    let complaint = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "ip {words}: {}", complaint.trim());
    Ok(())
}
