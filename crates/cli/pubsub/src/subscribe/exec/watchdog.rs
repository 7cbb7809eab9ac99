//! Kills the running commands when `hark sub` is killed. Otherwise they would run beside their retries on another worker.
//!
//! The watchdog is a shell in its own process group, which reads the commands' process group ids from a pipe. The
//! kernel closes that pipe no matter how `hark sub` ends, and the shell then kills the process groups.

use std::io::{self, Write as _};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};

use parking_lot::Mutex;
use rustix::process::Pid;

/// The watchdog's shell script. An input line `+ GROUP` adds a process group, and `- GROUP` removes one.
const SCRIPT: &str = r#"trap '' HUP INT TERM; groups=' '
while read -r change group; do
    case $change in
    +) groups="$groups$group " ;;
    -) groups="${groups%% $group *} ${groups#* $group }" ;;
    esac
done
for group in $groups; do kill -s KILL -- "-$group"; done"#;

static SHELL: Mutex<Option<Child>> = Mutex::new(None);

/// A process group that is killed if this process ends before the value is dropped.
#[derive(Debug)]
pub(super) struct WatchedProcessGroup(Pid);

/// Starts the watchdog if it is not running yet. Call this before spawning a command, so that the command is unwatched
/// only for an instant.
pub(super) fn start() -> io::Result<()> {
    let mut shell = SHELL.lock();
    if shell.is_none() {
        let mut command = Command::new("sh");
        command.args(["-c", SCRIPT]).process_group(0);
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        *shell = Some(command.spawn()?);
    }
    Ok(())
}

impl WatchedProcessGroup {
    pub(super) fn new(group: Pid) -> Self {
        send('+', group);
        Self(group)
    }
}

impl Drop for WatchedProcessGroup {
    fn drop(&mut self) {
        send('-', self.0);
    }
}

fn send(change: char, group: Pid) {
    if let Some(pipe) = SHELL.lock().as_mut().and_then(|it| it.stdin.as_mut()) {
        // Commands still run if the watchdog was killed.
        let _ = pipe.write_all(format!("{change} {}\n", group.as_raw_nonzero()).as_bytes());
    }
}
