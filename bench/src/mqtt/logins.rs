//! A fleet that logs in at once, as after a restart, while a connected client pings.

use std::fmt::Write as _;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
use hdrhistogram::Histogram;

use super::{SETUP_TIMEOUT, packet};
use crate::clock::WARM_UP;
use crate::figure::{self, Figures};
use crate::meter::Meter;
use crate::process::raise_file_limit;

const DEVICES: u32 = 1000;
const PING_INTERVAL: Duration = Duration::from_millis(1);

/// Writes a password file with the defaults of `mosquitto_passwd`. Each user's password is its name.
pub(super) fn write_passwords(dir: &Path) -> Result<PathBuf> {
    let path = dir.join("passwords");
    let mut text = String::new();
    for number in 0..=DEVICES {
        writeln!(text, "device{number}:device{number}")?;
    }
    std::fs::write(&path, text).context("write the passwords")?;
    run(Command::new("mosquitto_passwd").arg("-U").arg(&path))?;
    Ok(path)
}

/// Imports the passwords into the node whose data is in `dir`.
pub(super) fn import(hark: &Path, dir: &Path, address: SocketAddr) -> Result<()> {
    let command = || {
        let mut command = Command::new(hark);
        command.env_clear().arg(format!("--server={address}"));
        command.arg("--token-file").arg(dir.join("0/admin.token"));
        command
    };
    run(command().args(["user", "add", "root", "--admin", "--no-password"]))?;
    // Mosquitto allows all names unless it has an ACL file, while Hark refuses a user without any right.
    run(command().args(["acl", "allow", "*", "all", "--mqtt", "#"]))?;
    let passwords = write_passwords(dir)?;
    run(command()
        .args(["mqtt", "import", "--passwords"])
        .arg(passwords))
}

/// Returns the rate and CPU time of the logins, and the round trips of the connected client meanwhile.
pub(super) fn storm(address: SocketAddr, meter: &Meter) -> Result<Figures> {
    raise_file_limit(DEVICES)?;
    let mut connected = begin_login(address, DEVICES)?;
    end_login(&mut connected)?;
    sleep(WARM_UP);
    let mut times = Histogram::new(3).context("create a histogram")?;
    let before = meter.cpu_time()?;
    let (_devices, took) = scope(|scope| {
        let fleet = scope.spawn(|| log_in_all(address));
        while !fleet.is_finished() {
            let sent = Instant::now();
            connected.write_all(&packet::PINGREQ)?;
            connected.read_exact(&mut [0; 2]).context("ping")?;
            times.record(u64::try_from(sent.elapsed().as_micros())?)?;
            sleep(PING_INTERVAL);
        }
        fleet.join().map_err(|_| anyhow!("the fleet panicked"))?
    })?;
    let mut figures = figure::throughput(DEVICES.into(), took, meter.cpu_time()?.since(before));
    figures.extend(figure::latency(&times));
    Ok(figures)
}

fn log_in_all(address: SocketAddr) -> Result<(Vec<TcpStream>, Duration)> {
    let began = Instant::now();
    let devices = (0..DEVICES).map(|number| begin_login(address, number));
    let mut devices = devices.collect::<Result<Vec<_>>>()?;
    devices.iter_mut().try_for_each(end_login)?;
    Ok((devices, began.elapsed()))
}

fn begin_login(address: SocketAddr, number: u32) -> Result<TcpStream> {
    let mut stream = TcpStream::connect(address).context("connect")?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(SETUP_TIMEOUT))?;
    stream.write_all(&packet::log_in(&format!("device{number}")))?;
    Ok(stream)
}

fn end_login(stream: &mut TcpStream) -> Result<()> {
    let mut connack = [0; 4];
    stream.read_exact(&mut connack).context("log in")?;
    ensure!(packet::parse(&connack)?.is_some(), "no CONNACK");
    Ok(())
}

fn run(command: &mut Command) -> Result<()> {
    let output = command
        .output()
        .with_context(|| format!("run {command:?}"))?;
    let error = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?} failed: {error}");
    Ok(())
}
