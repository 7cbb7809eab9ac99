//! Detects whether the program that reads a pipe is blocked on it, which shows that the program has finished its
//! previous input.
//!
//! The pipe itself reveals only how many bytes were read. However, `/proc` shows which processes have the pipe open,
//! and in which kernel function each of their threads sleeps. Without `/proc`, as on macOS, the result is always
//! unknown.

use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _, PermissionsExt as _};
use std::os::unix::process::parent_id;
use std::path::Path;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ReaderActivity {
    /// A reader is blocked on the pipe.
    Waiting,
    /// All readers are busy with something else.
    Busy,
    /// The parent process waits in an event loop or on an unidentified pipe. It is assumed to be capturing all output.
    Capturing,
    Unknown,
}

/// Probes all readers of a pipe. Takes a few milliseconds on a machine with hundreds of processes.
pub(super) fn probe(pipe: &File) -> io::Result<ReaderActivity> {
    let pipe = identity(&pipe.metadata()?);
    let me = std::process::id();
    let parent = parent_id();

    let mut seen = Vec::new();
    for process in fs::read_dir("/proc")?.flatten() {
        let id: Option<u32> = process.file_name().to_str().and_then(|it| it.parse().ok());
        let Some(id) = id.filter(|id| *id != me) else {
            continue;
        };
        // Errors are expected: processes exit at any time, and those of other users cannot be inspected.
        if open_pipes(&process.path(), pipe)
            .is_ok_and(|open_pipes| !open_pipes.descriptors.is_empty())
        {
            match threads(&process.path(), pipe).unwrap_or(ReaderActivity::Unknown) {
                ReaderActivity::Waiting => return Ok(ReaderActivity::Waiting),
                ReaderActivity::Capturing if id != parent => seen.push(ReaderActivity::Unknown),
                activity => seen.push(activity),
            }
        }
    }

    let all = |activity| !seen.is_empty() && seen.iter().all(|it| *it == activity);
    if all(ReaderActivity::Busy) {
        Ok(ReaderActivity::Busy)
    } else if seen.contains(&ReaderActivity::Capturing) {
        Ok(ReaderActivity::Capturing)
    } else {
        Ok(ReaderActivity::Unknown)
    }
}

fn identity(file: &Metadata) -> (u64, u64) {
    (file.dev(), file.ino())
}

/// The pipes that a process has open for reading.
#[derive(Debug, Default)]
struct OpenPipes {
    /// The file descriptors of the probed pipe.
    descriptors: Vec<u64>,
    has_others: bool,
}

fn open_pipes(process: &Path, pipe: (u64, u64)) -> io::Result<OpenPipes> {
    let mut open_pipes = OpenPipes::default();
    for file in fs::read_dir(process.join("fd"))?.flatten() {
        let Ok(target) = fs::metadata(file.path()) else {
            continue;
        };
        // The symbolic link's permission bits reflect the mode in which the file was opened.
        let is_readable = || {
            file.metadata()
                .is_ok_and(|it| it.permissions().mode() & 0o400 != 0)
        };
        if !target.file_type().is_fifo() || !is_readable() {
            continue;
        }
        let number = file.file_name().to_str().and_then(|it| it.parse().ok());
        match number.filter(|_| identity(&target) == pipe) {
            Some(number) => open_pipes.descriptors.push(number),
            None => open_pipes.has_others = true,
        }
    }
    Ok(open_pipes)
}

fn threads(process: &Path, pipe: (u64, u64)) -> io::Result<ReaderActivity> {
    let mut activity = ReaderActivity::Busy;
    for thread in fs::read_dir(process.join("task"))?.flatten() {
        match self::thread(&thread.path(), || open_pipes(process, pipe))? {
            ReaderActivity::Waiting => return Ok(ReaderActivity::Waiting),
            ReaderActivity::Unknown => activity = ReaderActivity::Unknown,
            ReaderActivity::Capturing if activity == ReaderActivity::Busy => {
                activity = ReaderActivity::Capturing;
            }
            ReaderActivity::Capturing | ReaderActivity::Busy => {}
        }
    }
    Ok(activity)
}

/// Returns the activity of one thread.
///
/// The files of `/proc` are not a snapshot: between two reads a shell may open another pipe or enter another system
/// call. So the result counts only if the thread slept throughout, that is, if its context switch count has not
/// changed.
fn thread(
    path: &Path,
    open_pipes: impl FnOnce() -> io::Result<OpenPipes>,
) -> io::Result<ReaderActivity> {
    let read = |name| fs::read_to_string(path.join(name)).unwrap_or_default();
    let switches = || context_switches(&read("status"));

    let before = switches();
    let sleeps_in = read("wchan");
    let activity = match sleeps_in.as_str() {
        name if name.contains("pipe_read") || name.contains("pipe_wait") => {
            let open_pipes = open_pipes()?;
            match first_argument(&read("syscall")) {
                Some(file) if open_pipes.descriptors.contains(&file) => ReaderActivity::Waiting,
                Some(_) => ReaderActivity::Busy,
                // The thread may be blocked on another pipe. Before Linux 5.6, `pipe_wait` may also be a blocked write.
                None if open_pipes.has_others || name == "pipe_wait" => ReaderActivity::Capturing,
                None if open_pipes.descriptors.is_empty() => ReaderActivity::Busy,
                None => ReaderActivity::Waiting,
            }
        }
        // The thread may be waiting for this pipe or for something else.
        name if name.contains("poll") || name.contains("select") => ReaderActivity::Capturing,
        // The kernel hides where the thread sleeps.
        "" | "0" if !is_running(&read("stat")) => ReaderActivity::Unknown,
        _ => return Ok(ReaderActivity::Busy),
    };

    Ok(match (read("wchan") == sleeps_in, switches()) {
        (true, Some(after)) if before == Some(after) => activity,
        (_, Some(_)) if activity == ReaderActivity::Waiting => ReaderActivity::Busy,
        // The thread woke up or exited between the two samples, so the first one proves nothing.
        _ => ReaderActivity::Unknown,
    })
}

fn context_switches(status: &str) -> Option<u64> {
    let counts = status.lines().filter_map(|line| {
        let (name, count) = line.split_once(':')?;
        let count = count.trim().parse::<u64>().ok();
        count.filter(|_| name.ends_with("voluntary_ctxt_switches"))
    });
    counts.reduce(u64::wrapping_add)
}

/// Parses the first argument from a thread's `syscall` file. For `read` it is the file descriptor.
fn first_argument(call: &str) -> Option<u64> {
    let first = call.split_whitespace().nth(1)?;
    u64::from_str_radix(first.strip_prefix("0x")?, 16).ok()
}

/// Returns whether a thread's `stat` file shows it running or in disk I/O. The state follows the name, which may
/// contain `)`.
fn is_running(stat: &str) -> bool {
    let state = stat.rsplit_once(')').map(|(_, state)| state.trim_start());
    state.is_some_and(|state| state.starts_with(['R', 'D']))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn syscall_and_stat_files_are_parsed() {
        let call =
            "0 0x3 0x7fffe0bbcd20 0x1000 0x8 0x0 0x55afe5d5ca50 0x7fffe0bbcc88 0x7fd0d4ca72ad\n";
        assert_eq!(first_argument(call), Some(3));
        assert_eq!(first_argument("running\n"), None);
        assert!(is_running("12 (a) S (b) R 1 2 3"));
        assert!(!is_running("12 (R R) S 1 2 3"));
    }

    #[test]
    fn a_thread_that_ran_during_the_probe_is_not_waiting() {
        let status =
            |count| format!("voluntary_ctxt_switches:\t{count}\nnonvoluntary_ctxt_switches:\t2\n");
        // Columns: the file that changes during the probe, its new content, the result.
        let cases = [
            ("status", status(1), ReaderActivity::Waiting),
            ("status", status(2), ReaderActivity::Busy),
            ("status", String::new(), ReaderActivity::Unknown),
            ("wchan", "0".to_owned(), ReaderActivity::Busy),
            ("syscall", "0 0x3 0x1".to_owned(), ReaderActivity::Busy),
        ];
        for (file, content, expected) in cases {
            let directory = tempfile::tempdir().unwrap();
            let write = |name, content: &str| fs::write(directory.path().join(name), content);
            write("status", &status(1)).unwrap();
            write("wchan", "pipe_read").unwrap();
            write("syscall", "0 0x0 0x1").unwrap();
            let open_pipes = || {
                write(file, &content)?;
                Ok(OpenPipes {
                    descriptors: vec![0],
                    has_others: false,
                })
            };
            let activity = thread(directory.path(), open_pipes).unwrap();
            assert_eq!(activity, expected, "{file}: {content}");
        }
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn a_worker_is_detected_as_busy_or_waiting() {
        use std::io::{Read as _, Write as _};
        use std::process::{Command, Stdio};
        use std::time::{Duration, Instant};

        // The worker echoes each job, and then blocks on a second pipe.
        let script = "while read -r job; do echo \"$job\"; read -r go <&3; done";
        let (go, mut say_go) = io::pipe().unwrap();
        let (from, mut to) = io::pipe().unwrap();
        let mut worker = Command::new("sh");
        worker.args(["-c", &format!("exec 3<&2; {script}")]);
        let worker = worker.stdin(from).stderr(go).stdout(Stdio::piped());
        let mut worker = worker.spawn().unwrap();
        let pipe = File::from(std::os::fd::OwnedFd::from(to.try_clone().unwrap()));
        let until = |expected: &[ReaderActivity]| {
            let begun = Instant::now();
            while !expected.contains(&probe(&pipe).unwrap()) {
                assert!(begun.elapsed() < Duration::from_secs(10), "{expected:?}");
                std::thread::sleep(Duration::from_millis(2));
            }
        };
        until(&[ReaderActivity::Waiting]);
        to.write_all(b"1\n").unwrap();
        let mut said = [0; 2];
        let output = worker.stdout.as_mut().unwrap();
        output.read_exact(&mut said).unwrap();
        // The worker now reads the second pipe, which must not count as waiting for input.
        for _ in 0..20 {
            assert_ne!(probe(&pipe).unwrap(), ReaderActivity::Waiting);
        }
        say_go.write_all(b"\n").unwrap();
        until(&[ReaderActivity::Waiting, ReaderActivity::Unknown]);
        drop((to, pipe));
        assert!(worker.wait().unwrap().success());
    }
}
