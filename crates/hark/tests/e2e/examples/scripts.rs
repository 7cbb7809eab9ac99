//! Runs the scripts in `examples/`. Each checks its own results, so these tests check that it reaches its end, that it
//! notices a wrong result, and that it leaves nothing behind.

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::os::unix::process::CommandExt as _;

use std::process::{Command, Stdio};
use std::time::Duration;

use rustix::process::{Pid, kill_process_group, test_kill_process_group};
use tempfile::TempDir;
use test_support::{eventually, has_programs, reset_signals_for_children, search_path};

use super::root;
use crate::fixtures::{Process, Signal};

const HARK: &str = env!("CARGO_BIN_EXE_hark");
const DEADLINE: Duration = Duration::from_secs(600);
/// All programs that every script may use: bash and some of the coreutils.
const PROGRAMS: &str = "bash cat cut dirname env head ln mkdir mktemp rm sleep tail tr";

#[test]
fn the_gossip_pair_example_completes() {
    check(
        "gossip-pair.sh",
        &[],
        &["hello from A\nhello from B\n", "SQLite format 3"],
    );
}

#[test]
fn the_discovery_example_completes() {
    check(
        "discovery.sh",
        &[],
        &["first-order\nsecond-order\nthird-order\n"],
    );
}

#[test]
fn the_hypercube_example_completes() {
    check(
        "hypercube.sh",
        &[],
        &["kickoff\ngoal\nfull-time\n", "failover: ", " reclaims "],
    );
}

#[test]
fn the_two_modes_example_completes() {
    check(
        "two-modes.sh",
        &[],
        &["300 messages", "\nfor your eyes only\n"],
    );
}

#[test]
fn the_mqtt_site_example_completes() {
    check(
        "mqtt-site.sh",
        &["mosquitto_pub", "mosquitto_sub"],
        &["plant/1/temp=21\nplant/1/temp=22\nplant/1/door=open\n"],
    );
}

/// Docker is not on the script's path, so it uses processes. `deploy::compose` tests the containers.
#[test]
fn the_containers_example_completes_without_docker() {
    check(
        "containers.sh",
        &["curl"],
        &["chat: [B, D]\nnews: [B]\n", "chat: [D]\n"],
    );
}

#[test]
fn an_example_fails_on_a_wrong_result() {
    let Some(sandbox) = Sandbox::new(&[]) else {
        return;
    };
    let fault = r#"[ "$1 $2" != 'sub weather' ] || echo sun"#;
    let script = sandbox.start("gossip-pair.sh", fault);
    let printed = sandbox.finish(script, 1);
    assert!(
        printed.contains("FAILED: expected exactly these lines: rain"),
        "{printed}"
    );
}

#[test]
fn an_interrupted_example_leaves_no_processes_or_files() {
    for (signal, code) in [(Signal::INT, 130), (Signal::TERM, 143), (Signal::HUP, 129)] {
        let Some(sandbox) = Sandbox::new(&[]) else {
            return;
        };
        let script = sandbox.start("discovery.sh", "");
        let has_nodes = || sandbox.printed().contains("$ hark node list");
        eventually("the nodes start", DEADLINE, has_nodes);
        script.signal(signal).unwrap();
        sandbox.finish(script, code);
    }
}

fn check(name: &str, programs: &[&str], expected: &[&str]) {
    let Some(sandbox) = Sandbox::new(programs) else {
        return;
    };
    let printed = sandbox.finish(sandbox.start(name, ""), 0);
    for text in [&[" hark serve ", "$ kill -KILL ", "\n== Done: "], expected].concat() {
        assert!(printed.contains(text), "{text}:\n{printed}");
    }
}

/// A directory with a script's `PATH`, its `TMPDIR` and its output.
struct Sandbox(TempDir);

impl Sandbox {
    fn new(more_programs: &[&str]) -> Option<Self> {
        let programs = Vec::from_iter(PROGRAMS.split(' ').chain(more_programs.iter().copied()));
        has_programs(&programs).then_some(())?;
        reset_signals_for_children();
        let directory = TempDir::with_prefix("an example").unwrap();
        let bin = directory.path().join("bin");
        fs::create_dir(&bin).unwrap();
        fs::create_dir(directory.path().join("tmp")).unwrap();
        let path = search_path();
        for name in programs {
            let mut candidates = std::env::split_paths(&path).map(|it| it.join(name));
            symlink(candidates.find(|it| it.is_file()).unwrap(), bin.join(name)).unwrap();
        }
        Some(Self(directory))
    }

    /// Starts a script whose `hark` first runs the shell command `prelude`.
    fn start(&self, name: &str, prelude: &str) -> Process {
        let at = |name| self.0.path().join(name);
        // The scripts unset all variables of Hark, so a wrapper keeps a stall of the machine from causing a failover.
        let timeout = r#"[ "$1" != serve ] || export HARK_FAILURE_TIMEOUT=10s"#;
        let wrapper = format!("#!/bin/sh\n{prelude}\n{timeout}\nexec '{HARK}' \"$@\"\n");
        fs::write(at("hark"), wrapper).unwrap();
        fs::set_permissions(at("hark"), fs::Permissions::from_mode(0o755)).unwrap();

        let mut script = Command::new(root().join("examples").join(name));
        script
            .env_clear()
            .env("HARK", at("hark"))
            .env("PATH", at("bin"))
            .env("TMPDIR", at("tmp"));
        // The script must ignore its user's settings.
        script.env("HARK_CONFIG", at("missing.toml"));
        script.process_group(0).stdin(Stdio::null());
        Process::start(&mut script, Some(&at("printed"))).unwrap()
    }

    fn printed(&self) -> String {
        fs::read_to_string(self.0.path().join("printed")).unwrap()
    }

    /// Waits for the script, checks its exit code and that it has cleaned up, and returns its output.
    #[track_caller]
    fn finish(&self, mut script: Process, code: i32) -> String {
        let group = Pid::from_child(&script.0);
        eventually("the script ends", DEADLINE, || {
            script.0.try_wait().unwrap().is_some()
        });
        let printed = self.printed();
        if test_kill_process_group(group).is_ok() {
            kill_process_group(group, Signal::KILL).unwrap();
            unreachable!("the script left processes behind:\n{printed}");
        }
        assert_eq!(script.0.wait().unwrap().code(), Some(code), "{printed}");
        let left = Vec::from_iter(fs::read_dir(self.0.path().join("tmp")).unwrap());
        assert!(left.is_empty(), "{left:?}");
        printed
    }
}
