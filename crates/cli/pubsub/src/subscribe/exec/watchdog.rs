//! Kills the running commands when `hark sub` is killed. Otherwise they would run beside their retries on another worker.
//!
//! One shell, in a process group of its own, follows their process groups on a pipe. The kernel closes the pipe
//! however `hark sub` ends.

use std::io::{self, Write as _};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};

use parking_lot::Mutex;
use rustix::process::Pid;

/// A line adds or removes one process group.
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
pub(super) struct Watched(Pid);

/// Starts the watchdog, unless it runs. Call it before the command, which is then unwatched only for an instant.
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

impl Watched {
    pub(super) fn new(group: Pid) -> Self {
        send('+', group);
        Self(group)
    }
}

impl Drop for Watched {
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
