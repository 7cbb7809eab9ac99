//! What the program that reads a pipe does: whether it waits for more, and so has finished what it took.
//!
//! A pipe tells its writer only how much was taken. But `/proc` says which processes can read it, and in which function of
//! the system each of their threads sleeps.

use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _, PermissionsExt as _};
use std::os::unix::process::parent_id;
use std::path::Path;

/// What the readers of a pipe do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Doing {
    /// One of them waits for more.
    Asks,
    /// They work on what they have.
    Works,
    /// The program that started this command waits for its output or for something else: it collects all of it.
    Collects,
    /// That cannot be seen.
    Unknown,
}

/// Looks at all readers of this pipe. Takes some milliseconds on a machine with hundreds of processes.
pub(super) fn look(pipe: &File) -> io::Result<Doing> {
    let pipe = identity(&pipe.metadata()?);
    let (me, parent) = (std::process::id(), parent_id());
    let mut seen = Vec::new();
    for process in fs::read_dir("/proc")?.flatten() {
        let id: Option<u32> = process.file_name().to_str().and_then(|it| it.parse().ok());
        let Some(id) = id.filter(|id| *id != me) else {
            continue;
        };
        // Processes end at any time, and those of others cannot be looked into.
        if let Ok(ends) = ends(&process.path(), pipe)
            && !ends.of_pipe.is_empty()
        {
            match threads(&process.path(), &ends).unwrap_or(Doing::Unknown) {
                Doing::Asks => return Ok(Doing::Asks),
                Doing::Collects if id != parent => seen.push(Doing::Unknown),
                doing => seen.push(doing),
            }
        }
    }
    let all = |doing| !seen.is_empty() && seen.iter().all(|it| *it == doing);
    Ok(match () {
        () if all(Doing::Works) => Doing::Works,
        () if seen.contains(&Doing::Collects) => Doing::Collects,
        () => Doing::Unknown,
    })
}

fn identity(file: &Metadata) -> (u64, u64) {
    (file.dev(), file.ino())
}

/// The pipes that a process can read.
#[derive(Debug, Default)]
struct Ends {
    /// Its numbers for the one that is looked for.
    of_pipe: Vec<u64>,
    has_others: bool,
}

fn ends(process: &Path, pipe: (u64, u64)) -> io::Result<Ends> {
    let mut ends = Ends::default();
    for file in fs::read_dir(process.join("fd"))?.flatten() {
        let Ok(target) = fs::metadata(file.path()) else {
            continue;
        };
        // The permissions of the link say how the file was opened.
        let is_readable = || {
            file.metadata()
                .is_ok_and(|it| it.permissions().mode() & 0o400 != 0)
        };
        if !target.file_type().is_fifo() || !is_readable() {
            continue;
        }
        let number = file.file_name().to_str().and_then(|it| it.parse().ok());
        match number.filter(|_| identity(&target) == pipe) {
            Some(number) => ends.of_pipe.push(number),
            None => ends.has_others = true,
        }
    }
    Ok(ends)
}

/// What the threads of a reader do.
fn threads(process: &Path, ends: &Ends) -> io::Result<Doing> {
    let mut doing = Doing::Works;
    for thread in fs::read_dir(process.join("task"))?.flatten() {
        let read = |name| fs::read_to_string(thread.path().join(name));
        let sleeps_in = read("wchan").unwrap_or_default();
        match sleeps_in.as_str() {
            name if name.contains("pipe_read") || name.contains("pipe_wait") => {
                if !ends.has_others {
                    return Ok(Doing::Asks);
                }
                match read("syscall").ok().and_then(|call| first_argument(&call)) {
                    Some(file) if ends.of_pipe.contains(&file) => return Ok(Doing::Asks),
                    None if doing == Doing::Works => doing = Doing::Collects,
                    _ => {}
                }
            }
            // It may wait for this pipe or for something else.
            name if doing == Doing::Works && (name.contains("poll") || name.contains("select")) => {
                doing = Doing::Collects;
            }
            // A thread that runs, or a system that does not say where it sleeps.
            "" | "0" if !read("stat").is_ok_and(|stat| is_running(&stat)) => {
                doing = Doing::Unknown;
            }
            _ => {}
        }
    }
    Ok(doing)
}

/// The first argument of the call in which a thread sleeps: for a read, the number of the file.
fn first_argument(call: &str) -> Option<u64> {
    let first = call.split_whitespace().nth(1)?;
    u64::from_str_radix(first.strip_prefix("0x")?, 16).ok()
}

/// Whether a thread works at this moment, by its `stat`: the state stands behind the name, which may hold anything.
fn is_running(stat: &str) -> bool {
    let state = stat.rsplit_once(')').map(|(_, state)| state.trim_start());
    state.is_some_and(|state| state.starts_with(['R', 'D']))
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::process::{Command, Stdio};
    use std::time::{Duration, Instant};

    use super::*;

    #[test]
    fn a_call_and_a_state_are_read_as_the_system_writes_them() {
        let call =
            "0 0x3 0x7fffe0bbcd20 0x1000 0x8 0x0 0x55afe5d5ca50 0x7fffe0bbcc88 0x7fd0d4ca72ad\n";
        assert_eq!(first_argument(call), Some(3));
        assert_eq!(first_argument("running\n"), None);
        assert!(is_running("12 (a) S (b) R 1 2 3"));
        assert!(!is_running("12 (R R) S 1 2 3"));
    }

    #[test]
    fn a_worker_is_seen_to_work_and_to_ask() {
        // It says when it begins to work, and then waits for a word on another pipe.
        let script = "while read -r job; do echo \"$job\"; read -r go <&3; done";
        let (go, mut say_go) = io::pipe().unwrap();
        let (from, mut to) = io::pipe().unwrap();
        let mut worker = Command::new("sh");
        worker.args(["-c", &format!("exec 3<&2; {script}")]);
        let worker = worker.stdin(from).stderr(go).stdout(Stdio::piped());
        let mut worker = worker.spawn().unwrap();
        let pipe = File::from(std::os::fd::OwnedFd::from(to.try_clone().unwrap()));
        let until = |expected: &[Doing]| {
            let begun = Instant::now();
            while !expected.contains(&look(&pipe).unwrap()) {
                assert!(begun.elapsed() < Duration::from_secs(10), "{expected:?}");
                std::thread::sleep(Duration::from_millis(2));
            }
        };
        until(&[Doing::Asks]);
        to.write_all(b"1\n").unwrap();
        let mut said = [0; 2];
        worker
            .stdout
            .as_mut()
            .unwrap()
            .read_exact(&mut said)
            .unwrap();
        // It reads another pipe now. Where that cannot be told apart, nothing is known.
        for _ in 0..20 {
            assert_ne!(look(&pipe).unwrap(), Doing::Asks);
        }
        say_go.write_all(b"\n").unwrap();
        until(&[Doing::Asks, Doing::Unknown]);
        drop((to, pipe));
        assert!(worker.wait().unwrap().success());
    }
}
