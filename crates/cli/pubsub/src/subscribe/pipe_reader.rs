//! What the program that reads a pipe does: whether it waits for more, and so has finished what it took.
//!
//! A pipe tells its writer only how much was taken. But `/proc` says which processes can read it, and in which function of
//! the system each of their threads sleeps. Without `/proc`, as on macOS, the answer is always "unknown".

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
        if ends(&process.path(), pipe).is_ok_and(|ends| !ends.of_pipe.is_empty()) {
            match threads(&process.path(), pipe).unwrap_or(Doing::Unknown) {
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

/// Returns the activity of a reader's threads.
fn threads(process: &Path, pipe: (u64, u64)) -> io::Result<Doing> {
    let mut doing = Doing::Works;
    for thread in fs::read_dir(process.join("task"))?.flatten() {
        match self::thread(&thread.path(), || ends(process, pipe))? {
            Doing::Asks => return Ok(Doing::Asks),
            Doing::Unknown => doing = Doing::Unknown,
            Doing::Collects if doing == Doing::Works => doing = Doing::Collects,
            Doing::Collects | Doing::Works => {}
        }
    }
    Ok(doing)
}

/// Returns the activity of one thread.
///
/// The files of `/proc` are not a snapshot: between two reads a shell may open another pipe or enter another system call. So
/// they count only if the thread slept throughout, which its number of context switches shows.
fn thread(path: &Path, ends: impl FnOnce() -> io::Result<Ends>) -> io::Result<Doing> {
    let read = |name| fs::read_to_string(path.join(name)).unwrap_or_default();
    let switches = || context_switches(&read("status"));
    let (before, sleeps_in) = (switches(), read("wchan"));
    let doing = match sleeps_in.as_str() {
        name if name.contains("pipe_read") || name.contains("pipe_wait") => {
            let ends = ends()?;
            match first_argument(&read("syscall")) {
                Some(file) if ends.of_pipe.contains(&file) => Doing::Asks,
                Some(_) => Doing::Works,
                // Before Linux 5.6, writers sleep in `pipe_wait` too.
                None if ends.has_others || name == "pipe_wait" => Doing::Collects,
                None if ends.of_pipe.is_empty() => Doing::Works,
                None => Doing::Asks,
            }
        }
        // It may wait for this pipe or for something else.
        name if name.contains("poll") || name.contains("select") => Doing::Collects,
        // The system does not say where it sleeps.
        "" | "0" if !is_running(&read("stat")) => Doing::Unknown,
        _ => return Ok(Doing::Works),
    };
    Ok(match (read("wchan") == sleeps_in, switches()) {
        (true, Some(after)) if before == Some(after) => doing,
        (_, Some(_)) if doing == Doing::Asks => Doing::Works,
        // An event loop that has woken up, or a thread that has ended.
        _ => Doing::Unknown,
    })
}

/// Returns how often a thread has left the processor, from its `status`.
fn context_switches(status: &str) -> Option<u64> {
    let counts = status.lines().filter_map(|line| {
        let (name, count) = line.split_once(':')?;
        let count = count.trim().parse::<u64>().ok();
        count.filter(|_| name.ends_with("voluntary_ctxt_switches"))
    });
    counts.reduce(u64::wrapping_add)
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
    fn a_thread_that_ran_during_the_look_is_not_asking() {
        let status =
            |count| format!("voluntary_ctxt_switches:\t{count}\nnonvoluntary_ctxt_switches:\t2\n");
        // The file that changes while the descriptors are listed, its new content, and the result.
        let cases = [
            ("status", status(1), Doing::Asks),
            ("status", status(2), Doing::Works),
            ("status", String::new(), Doing::Unknown),
            ("wchan", "0".to_owned(), Doing::Works),
            ("syscall", "0 0x3 0x1".to_owned(), Doing::Works),
        ];
        for (file, content, expected) in cases {
            let directory = tempfile::tempdir().unwrap();
            let write = |name, content: &str| fs::write(directory.path().join(name), content);
            write("status", &status(1)).unwrap();
            write("wchan", "pipe_read").unwrap();
            write("syscall", "0 0x0 0x1").unwrap();
            let ends = || {
                write(file, &content)?;
                Ok(Ends {
                    of_pipe: vec![0],
                    has_others: false,
                })
            };
            let doing = thread(directory.path(), ends).unwrap();
            assert_eq!(doing, expected, "{file}: {content}");
        }
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn a_worker_is_seen_to_work_and_to_ask() {
        use std::io::{Read as _, Write as _};
        use std::process::{Command, Stdio};
        use std::time::{Duration, Instant};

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
