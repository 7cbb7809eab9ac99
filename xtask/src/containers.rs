//! `cargo xtask containers`: runs the tests that need Docker, with an engine of its own if none runs.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use rustix::process::{Pid, geteuid};

use crate::supervisor::Supervisor;
use crate::{cargo, say};

const TESTS: [&str; 2] = ["deploy::compose::", "deploy::packages::"];
const MAKE_BASE_IMAGE: &str = "crates/hark/tests/e2e/deploy/make-base-image";
/// The time that the engine gets to start or to stop.
const ENGINE_TIMEOUT: Duration = Duration::from_secs(120);

/// Runs in new network and mount namespaces, so that the engine's bridges, firewall rules and mounts end with it. Hiding
/// `/run/containerd` makes it start a containerd of its own.
const START_ENGINE: &str = r#"
ip link set lo up
mkdir -p /run/containerd
mount -t tmpfs tmpfs /run/containerd
echo '{}' >daemon.json
exec dockerd --host "unix://$PWD/socket" --config-file "$PWD/daemon.json" --data-root "$PWD/data" \
    --exec-root "$PWD/run" --pidfile "$PWD/pid""#;

/// A running `dockerd`. Dropping it stops the engine and its containers.
struct Engine<'a> {
    supervisor: &'a Supervisor,
    pid: Pid,
    directory: &'a Path,
}

pub(crate) fn run(root: &Path, filters: &[String]) -> Result<()> {
    let xtask = std::env::current_exe()?;
    require("docker", "docker.io")?;
    ensure!(
        succeeds(program("docker").args(["compose", "version"]))
            || succeeds(program("docker-compose").arg("version")),
        "Docker Compose is missing; on Debian, install docker-compose"
    );
    let has_engine = succeeds(program("docker").arg("info"));
    if !has_engine {
        check_engine_can_start()?;
    }
    // The engine's namespace has no network, so dependencies must be downloaded before.
    cargo(
        root,
        &["test", "--workspace", "--test=e2e", "--no-run"],
        &[],
    )?;

    // Dropped in reverse order: the directory is deleted after all processes have ended.
    let directory = tempfile::Builder::new().prefix("hark-docker").tempdir()?;
    let supervisor = Supervisor::new()?;
    let engine = (!has_engine).then(|| Engine::start(&supervisor, directory.path()));
    let engine = engine.transpose()?;
    let mut tests = program(&xtask);
    if let Some(engine) = &engine {
        let image = xtask.with_file_name("hark-test-base.tar");
        engine.add_base_image(root, &image)?;
        // The published ports and the containers' addresses exist only in the engine's namespace.
        tests = engine.client("nsenter");
        tests.arg(format!("--net=/proc/{}/ns/net", engine.pid));
        tests.arg(&xtask);
    }
    tests
        .args(["test", "--test", "e2e"])
        .env("HARK_TEST_ALL", "1");
    match filters {
        [] => tests.args(TESTS),
        _ => tests.args(filters),
    };
    ensure!(supervisor.run(&mut tests)?, "failed");
    Ok(())
}

fn check_engine_can_start() -> Result<()> {
    ensure!(
        geteuid().is_root(),
        "`docker info` reaches no engine, and starting one needs root"
    );
    require("dockerd", "docker.io")?;
    require("debootstrap", "debootstrap")?;
    require("ip", "iproute2")?;
    ensure!(
        succeeds(program("unshare").args(["--net", "--mount", "true"])),
        "`unshare --net --mount` fails, so no engine can be started here"
    );
    Ok(())
}

impl<'a> Engine<'a> {
    fn start(supervisor: &'a Supervisor, directory: &'a Path) -> Result<Self> {
        say(&format!("Starting dockerd in {}", directory.display()));
        let log_path = directory.join("log");
        let log = File::create(&log_path)?;
        let mut dockerd = program("unshare");
        dockerd.args(["--net", "--mount", "sh", "-ec", START_ENGINE]);
        // In a process group of its own, Ctrl-C does not end it before its containers.
        dockerd.current_dir(directory).process_group(0);
        dockerd
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log);
        let pid = supervisor.spawn(&mut dockerd)?;
        let engine = Self {
            supervisor,
            pid,
            directory,
        };
        let started = Instant::now();
        while !directory.join("socket").exists() || !succeeds(engine.client("docker").arg("info")) {
            let has_exited = supervisor.poll()?.is_some_and(|(it, _)| it == pid);
            if has_exited || started.elapsed() > ENGINE_TIMEOUT {
                bail!("dockerd does not start:\n{}", fs::read_to_string(log_path)?);
            }
        }
        Ok(engine)
    }

    /// Loads the tests' base image from `saved`. The first time, it is created from Debian's packages and saved there.
    fn add_base_image(&self, root: &Path, saved: &Path) -> Result<()> {
        let run = |command: &mut Command| self.supervisor.run(command);
        if saved.exists() && run(self.client("docker").args(["load", "--input"]).arg(saved))? {
            return Ok(());
        }
        say(&format!("Creating {} with debootstrap", saved.display()));
        let save = ["save", "hark-test-base", "--output"];
        ensure!(
            run(&mut self.client(root.join(MAKE_BASE_IMAGE)))?
                && run(self.client("docker").args(save).arg(saved))?,
            "cannot create the base image"
        );
        Ok(())
    }

    /// Returns a command whose Docker clients use this engine.
    fn client(&self, name: impl Into<PathBuf>) -> Command {
        let mut command = program(name);
        let socket = self.directory.join("socket");
        command.env("DOCKER_HOST", format!("unix://{}", socket.display()));
        for variable in ["DOCKER_CONTEXT", "DOCKER_TLS_VERIFY", "DOCKER_CERT_PATH"] {
            command.env_remove(variable);
        }
        command
    }
}

impl Drop for Engine<'_> {
    fn drop(&mut self) {
        // Unlike `say`, this cannot panic if Ctrl-C has ended the reader of our output.
        io::stderr().write_all(b"Stopping dockerd\n").ok();
        self.supervisor.terminate(self.pid, ENGINE_TIMEOUT);
    }
}

fn require(name: &str, package: &str) -> Result<()> {
    ensure!(
        std::env::split_paths(&search_path()).any(|it| it.join(name).is_file()),
        "{name} is missing; on Debian, install {package}"
    );
    Ok(())
}

fn succeeds(command: &mut Command) -> bool {
    command.output().is_ok_and(|it| it.status.success())
}

fn program(name: impl Into<PathBuf>) -> Command {
    let mut command = Command::new(name.into());
    command.env("PATH", search_path());
    command
}

/// Returns `PATH` and the directory of `dockerd`, which `su` does not add.
fn search_path() -> OsString {
    let mut path = std::env::var_os("PATH").unwrap_or_default();
    path.push(":/usr/sbin");
    path
}
