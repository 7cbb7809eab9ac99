//! Starts RabbitMQ nodes with their default settings, and with a port mapper (epmd) of their own.

use std::fs::Permissions;
use std::hash::{BuildHasher as _, RandomState};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use tempfile::TempDir;
use tokio::net::TcpStream;

use super::session::Session;
use crate::disk;
use crate::process::Process;
use crate::system::until;

/// RabbitMQ's own directory in the installation.
const HOME: &str = "lib/rabbitmq";
/// Options for every Erlang VM, also the helpers that a node starts. Without the first, they would leave an epmd daemon behind.
const ERLANG_OPTIONS: &str = "-start_epmd false -kernel inet_dist_use_interface {127,0,0,1}";

#[derive(Debug)]
pub(crate) struct Cluster {
    pub processes: Vec<Process>,
    pub addresses: Vec<SocketAddr>,
    _port_mapper: Process,
    /// Declared last, so that it is removed after the servers have stopped.
    scratch: TempDir,
}

impl Cluster {
    /// Starts the nodes from the installation in `prefix`, and waits until all accept clients.
    pub(crate) async fn start(prefix: &Path, dir: &Path, nodes: u16) -> Result<Self> {
        let scratch = disk::scratch(dir)?;
        let root = scratch.path().canonicalize()?;
        let mut addresses = harness::free_addresses(2 * usize::from(nodes) + 1)?;
        let epmd = addresses.pop().context("no port")?;
        let peers = addresses.split_off(nodes.into());
        // The secret with which nodes authenticate each other. It keeps other local users from running code in them.
        let cookie = format!("{:x}", RandomState::new().hash_one(&root));

        let mut cluster = Self {
            processes: Vec::new(),
            addresses,
            _port_mapper: start_port_mapper(prefix, &root, epmd).await?,
            scratch,
        };
        for (id, (address, peer)) in cluster.addresses.iter().zip(&peers).enumerate() {
            let data = root.join(id.to_string());
            configure(&data, &config(*address, nodes), &cookie).context("configure a node")?;
            let mut command = server(prefix, &data, &node_name(id), *peer);
            command.env("ERL_EPMD_PORT", epmd.port().to_string());
            let log = root.join(format!("{id}.log"));
            cluster.processes.push(Process::start(&mut command, &log)?);
        }

        // A node opens its port for clients after it has joined the others.
        for index in 0..cluster.addresses.len() {
            until("start RabbitMQ", async || cluster.connect(index).await).await?;
        }
        Ok(cluster)
    }

    /// Connects to the node that client `index` uses.
    pub(super) async fn connect(&self, index: usize) -> Result<Session> {
        let address = self.addresses.iter().cycle().nth(index);
        Session::open(*address.context("no node runs")?).await
    }

    /// Checks the number of a queue's replicas on disk. AMQP does not reveal it, and `rabbitmq-queues` is slow to start.
    pub(super) fn check_replicas(&self, queue: &str, expected: usize) -> Result<()> {
        // Each replica has a file with its Raft settings, which name it after the virtual host and the queue.
        let name = format!("'%2F_{queue}'");
        let is_replica = |file: &&PathBuf| {
            file.ends_with("config")
                && std::fs::read_to_string(file).is_ok_and(|text| text.contains(&name))
        };
        let files = disk::files(self.scratch.path());
        let replicas = files.iter().filter(is_replica).count();
        ensure!(replicas == expected, "{queue} has {replicas} replicas");
        Ok(())
    }
}

/// Returns the version of the installation in `prefix`.
pub(crate) fn version(prefix: &Path) -> Result<String> {
    let plugins = prefix.join(HOME).join("plugins");
    let entries = plugins.read_dir();
    let entries = entries.with_context(|| format!("read {}", plugins.display()))?;
    let version = entries.flatten().find_map(|entry| {
        let name = entry.file_name();
        Some(name.to_str()?.strip_prefix("rabbit-")?.to_owned())
    });
    version.with_context(|| format!("{} has no broker", plugins.display()))
}

async fn start_port_mapper(prefix: &Path, dir: &Path, address: SocketAddr) -> Result<Process> {
    let mut command = Command::new(prefix.join("bin/epmd"));
    command.args(["-address", &address.ip().to_string()]);
    command.args(["-port", &address.port().to_string()]);
    let process = Process::start(&mut command, &dir.join("epmd.log"))?;
    until(
        "start epmd",
        async || Ok(TcpStream::connect(address).await?),
    )
    .await?;
    Ok(process)
}

/// Returns the command for a node that keeps all its files in `data`, and listens for other nodes at `peer`.
fn server(prefix: &Path, data: &Path, name: &str, peer: SocketAddr) -> Command {
    let mut path = prefix.join("bin").into_os_string();
    path.push(":");
    path.push(std::env::var_os("PATH").unwrap_or_default());

    let mut command = Command::new(prefix.join(HOME).join("sbin/rabbitmq-server"));
    command
        .current_dir(data)
        .env_clear()
        .env("PATH", path)
        .env("LANG", "C.UTF-8")
        .env("ERL_AFLAGS", ERLANG_OPTIONS)
        // The script then replaces itself with the VM, so that the child process is the one to measure and to kill.
        .env("RABBITMQ_ALLOW_INPUT", "true")
        .env("RABBITMQ_NODENAME", name)
        .env("RABBITMQ_CONFIG_FILE", data.join("rabbitmq.conf"))
        .env("RABBITMQ_ENABLED_PLUGINS_FILE", data.join("plugins"))
        .env("RABBITMQ_MNESIA_BASE", data)
        .env("RABBITMQ_LOG_BASE", data)
        .env("HOME", data);

    // If RabbitMQ named the VM itself, it would first probe the port on all interfaces.
    let port = peer.port().to_string();
    command.args(["-noinput", "-sname", name]);
    command.args(["-kernel", "inet_dist_listen_min", &port]);
    command.args(["-kernel", "inet_dist_listen_max", &port]);
    // The syslog client opens a UDP socket although it is not used.
    command.args(["-syslog", "protocol", "{rfc3164,udp,[{ip,{127,0,0,1}}]}"]);
    command
}

/// Creates a node's directory. Erlang refuses a cookie that other users can read.
fn configure(data: &Path, config: &str, cookie: &str) -> std::io::Result<()> {
    std::fs::create_dir(data)?;
    std::fs::write(data.join("rabbitmq.conf"), config)?;
    let file = data.join(".erlang.cookie");
    std::fs::write(&file, cookie)?;
    std::fs::set_permissions(file, Permissions::from_mode(0o400))
}

fn config(address: SocketAddr, nodes: u16) -> String {
    let mut config = format!(
        "listeners.tcp.1 = {address}\nlog.console = true\nlog.console.level = warning\nlog.file = false\n"
    );
    for id in 0..nodes.into() {
        let name = node_name(id);
        config += &format!("cluster_formation.classic_config.nodes.{id} = {name}\n");
    }
    config
}

fn node_name(id: usize) -> String {
    format!("node-{id}@localhost")
}
