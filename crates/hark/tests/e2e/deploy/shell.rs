//! Runs commands as the manual shows them.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use serde_json::Value;
use tempfile::TempDir;
use test_support::{has_programs, passes_probe, program, search_path};

use crate::fixtures::{Process, free_port};

pub(crate) const HARK: &str = env!("CARGO_BIN_EXE_hark");
const DEADLINE: Duration = Duration::from_secs(120);

/// A bash runner with its own temporary directory. `hark` is on its `PATH`, and `$ROOT` is the repository.
pub(crate) struct Shell {
    dir: TempDir,
    variables: Vec<(String, String)>,
    /// Scripts that run on drop, even if the test fails.
    tidy_up: Vec<String>,
}

#[derive(Debug)]
pub(crate) struct Answer {
    pub code: i32,
    pub out: String,
    pub err: String,
}

impl Shell {
    /// Returns a new shell, or skips the test if bash or one of `programs` is missing.
    pub(crate) fn with(programs: &[&str]) -> Option<Self> {
        if !has_programs(&[&["bash"], programs].concat()) {
            return None;
        }
        test_support::reset_signals_for_children();
        let built = Path::new(HARK).parent().unwrap().display();
        let mut shell = Self {
            dir: tempfile::tempdir().unwrap(),
            variables: Vec::new(),
            tidy_up: Vec::new(),
        };
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        shell.set("ROOT", root.canonicalize().unwrap().display());
        shell.set("PATH", format!("{built}:{}", search_path().display()));
        shell.set("PYTHONDONTWRITEBYTECODE", 1);
        Some(shell)
    }

    /// Returns this shell if `probe` succeeds in it. Otherwise skips the test for lack of `requirement`.
    pub(crate) fn probed(self, requirement: &str, probe: &str) -> Option<Self> {
        passes_probe(requirement, &mut self.command(probe)).then_some(self)
    }

    /// Returns a shell with the keys `key` and `host-key`, if there are an sshd and `programs`.
    pub(crate) fn with_sshd(programs: &[&str]) -> Option<Self> {
        let shell = Self::with(&[&["ssh", "sshd", "ssh-keygen"], programs].concat())?;
        let shell = shell.probed("/run/sshd", "test $UID != 0 || mkdir -p /run/sshd")?;
        shell.ok("for name in key host-key; do ssh-keygen -q -t ed25519 -N '' -f $name; done");
        Some(shell)
    }

    /// Starts an sshd on loopback, with the shell's directory as the home directory.
    pub(crate) fn begin_sshd(&self, port: u16, options: &str) -> Process {
        self.begin(&format!(
            "$(command -v sshd) -D -f /dev/null -p {port} -h $PWD/host-key -E sshd.log -o ListenAddress=127.0.0.1 \
             -o AuthorizedKeysFile=$PWD/key.pub -o StrictModes=no -o PidFile=none -o UsePAM=yes -o SetEnv=HOME=$PWD \
             -o KexAlgorithms=curve25519-sha256 {options}"
        ))
    }

    pub(crate) fn set(&mut self, name: &str, value: impl ToString) {
        self.variables.push((name.to_owned(), value.to_string()));
    }

    pub(crate) fn at_end(&mut self, script: &str) {
        self.tidy_up.push(script.to_owned());
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub(crate) fn write(&self, name: &str, text: &str) {
        std::fs::write(self.path(name), text).unwrap();
    }

    pub(crate) fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.path(name)).unwrap_or_default()
    }

    pub(crate) fn run(&self, script: &str) -> Answer {
        let output = self.command(script).output().unwrap();
        Answer {
            code: output.status.code().unwrap_or(-1),
            out: String::from_utf8_lossy(&output.stdout)
                .trim_end()
                .to_owned(),
            err: String::from_utf8_lossy(&output.stderr).into_owned(),
        }
    }

    #[track_caller]
    pub(crate) fn exits(&self, code: i32, script: &str) -> Answer {
        let answer = self.run(script);
        assert_eq!(
            answer.code, code,
            "{script}\n{}\n{}",
            answer.out, answer.err
        );
        answer
    }

    #[track_caller]
    pub(crate) fn ok(&self, script: &str) -> String {
        self.exits(0, script).out
    }

    #[track_caller]
    pub(crate) fn json(&self, script: &str) -> Value {
        serde_json::from_str(&self.ok(script)).unwrap()
    }

    pub(crate) fn begin(&self, command: &str) -> Process {
        Process(self.command(&format!("exec {command}")).spawn().unwrap())
    }

    #[track_caller]
    pub(crate) fn until(&self, script: &str) {
        until(script, || Some(self.run(script)).filter(|it| it.code != 0));
    }

    /// Starts a single node, which later commands find in `$HARK_SERVER`.
    pub(crate) fn begin_node(&mut self) -> Process {
        let address = format!("127.0.0.1:{}", free_port().unwrap());
        self.set("HARK_HTTP", &address);
        self.set("HARK_SERVER", &address);
        self.begin("hark serve --peer-address 127.0.0.1:0 >log 2>&1")
    }

    /// Starts `hark verify`, and waits for its first acknowledged write.
    pub(crate) fn begin_verify(&self) -> Process {
        let verify = self.begin(
            "hark verify --duration 1h --rate 20 --writers 2 --partitions 4 --members 1 --log verify.log >verified 2>&1",
        );
        self.until("grep -q acknowledged verify.log");
        verify
    }

    /// Stops `hark verify`, asserts that no acknowledged message was lost, and returns the analysis of its log.
    pub(crate) fn end_verify(&self, mut verify: Process) -> Value {
        verify.signal(crate::fixtures::Signal::INT).unwrap();
        let code = verify.0.wait().unwrap().code();
        let printed = self.read("verified");
        assert!(
            code == Some(130) && !printed.contains("not answered"),
            "{code:?}\n{printed}"
        );
        let report = self.json("hark analyze verify.log --output json");
        assert_eq!(report["verdict"], "correct", "{printed}");
        report
    }

    fn command(&self, script: &str) -> Command {
        let mut bash = program("bash");
        bash.args(["-euo", "pipefail", "-c", script]);
        let of_hark = std::env::vars().filter(|(name, _)| name.starts_with("HARK_"));
        for (name, _) in of_hark {
            bash.env_remove(name);
        }
        bash.envs(self.variables.iter().cloned());
        bash.current_dir(self.dir.path()).stdin(Stdio::null());
        bash
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        for script in self.tidy_up.iter().rev() {
            self.run(script);
        }
    }
}

/// Polls until `obstacle` returns `None`. The interval is long, because each poll spawns processes.
#[track_caller]
pub(crate) fn until<T: std::fmt::Debug>(what: &str, mut obstacle: impl FnMut() -> Option<T>) {
    let begun = Instant::now();
    while let Some(obstacle) = obstacle() {
        assert!(begun.elapsed() < DEADLINE, "{what}: {obstacle:?}");
        std::thread::sleep(Duration::from_millis(200));
    }
}
