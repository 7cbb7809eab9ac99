//! Starts one node of Hark, Mosquitto or NATS with an MQTT listener.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, bail, ensure};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::{SETUP_TIMEOUT, logins, packet};
use crate::process::{Process, free_addresses};
use crate::programs::Programs;
use crate::run::{Kind, Load, Run};
use crate::system::until;
use crate::{disk, hark, nats};

/// Starts the server with its data in `dir`, and returns its MQTT address once it accepts a client.
pub(super) async fn start(
    run: &Run,
    programs: &Programs,
    dir: &Path,
) -> Result<(Process, SocketAddr)> {
    let kind = run.kind;
    let program = programs.of(run)?;
    run.build.require(|| has_feature(&program, run.load))?;
    // Keeps the write-back of the previous run out of this one.
    disk::sync(dir)?;
    let (addresses, others) = free_addresses(1)?;
    let (&address, &other) = addresses.first().zip(others.first()).context("no port")?;
    let mut command = match kind {
        Kind::HarkMqtt => {
            let mut commands = hark::commands(&program, dir, &addresses, &others);
            let mut command = commands.pop().context("no node")?;
            command.args((run.load == Load::MqttLinger).then_some("--mqtt-linger=1s"));
            command
        }
        Kind::Mosquitto if run.load == Load::MqttLogins => {
            let config = mosquitto_config(dir, address);
            let passwords = logins::write_passwords(dir)?;
            let config = format!("{config}password_file {}\n", passwords.display());
            configured(&program, dir, &config)?
        }
        Kind::Mosquitto => configured(&program, dir, &mosquitto_config(dir, address))?,
        Kind::Nats | Kind::NatsSynced => {
            configured(&program, dir, &nats_config(kind, dir, address, other))?
        }
        _ => bail!("{kind} does not serve MQTT"),
    };
    let process = Process::start(&mut command, &dir.join("0.log"))?;
    let probed = async || timeout(SETUP_TIMEOUT, probe(address)).await?;
    until("start the server", probed).await?;
    if kind == Kind::HarkMqtt && run.load == Load::MqttLogins {
        logins::import(&program, dir, address)?;
    }
    Ok((process, address))
}

/// Returns the version of Mosquitto, which depends on the distribution.
pub(crate) fn mosquitto_version(programs: &Programs) -> Result<String> {
    let mut command = Command::new(programs.path(Kind::Mosquitto)?);
    let help = command.arg("-h").output().context("run Mosquitto")?.stdout;
    let help = String::from_utf8_lossy(&help);
    let mut lines = help.lines();
    let version = lines.find_map(|line| line.strip_prefix("mosquitto version "));
    Ok(version.context("Mosquitto prints no version")?.to_owned())
}

/// Returns whether the help of a build of Hark names the option or command that the load needs.
fn has_feature(hark: &Path, load: Load) -> Result<bool> {
    let (command, word) = match load {
        Load::MqttLinger => ("serve", "--mqtt-linger"),
        Load::MqttLogins => ("mqtt", "import"),
        _ => ("serve", "--mqtt"),
    };
    let help = Command::new(hark).args([command, "--help"]).output();
    Ok(String::from_utf8_lossy(&help.context("run hark")?.stdout).contains(word))
}

fn configured(program: &Path, dir: &Path, config: &str) -> Result<Command> {
    let file = dir.join("0.conf");
    std::fs::write(&file, config).context("write the configuration")?;
    let mut command = Command::new(program);
    command.arg("-c").arg(file);
    Ok(command)
}

/// `user root` keeps a server that root starts from switching to a user who cannot write to `dir`.
fn mosquitto_config(dir: &Path, address: SocketAddr) -> String {
    let dir = dir.display();
    let ip = address.ip();
    let port = address.port();
    format!(
        "listener {port} {ip}\nallow_anonymous true\nuser root\nlog_type error\nlog_type warning\n\
         persistence true\npersistence_location {dir}/\nmax_queued_messages 0\nset_tcp_nodelay true\n"
    )
}

/// Each subscription is a JetStream consumer, of which the default allows only 1,000. The longer timeout keeps a busy
/// server from closing connections.
fn nats_config(kind: Kind, dir: &Path, mqtt: SocketAddr, own: SocketAddr) -> String {
    let storage = nats::storage(&dir.join("0"), kind, "limits { default_max_consumers: -1 }");
    format!(
        "server_name: node-0\nlisten: \"{own}\"\n{storage}\
         mqtt {{\n listen: \"{mqtt}\"\n js_api_timeout: \"{SETUP_TIMEOUT:?}\"\n}}\n"
    )
}

async fn probe(address: SocketAddr) -> Result<()> {
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(&packet::connect("probe", true)).await?;
    let mut connack = [0; 4];
    stream.read_exact(&mut connack).await?;
    ensure!(packet::parse(&connack)?.is_some(), "no CONNACK");
    Ok(stream.write_all(&packet::DISCONNECT).await?)
}
