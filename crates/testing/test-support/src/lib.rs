//! Helpers shared by tests.
//!
//! Instead of sleeping for a fixed time, tests poll a condition with [`eventually`].

mod clock;
mod port;
mod probe;
mod rights;
mod scale;
mod signals;
mod skip;
mod small_disk;

use std::time::{Duration, Instant};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

pub use clock::running_time;
pub use port::{free_base_port, free_port};
pub use probe::{has_programs, passes_probe, program, resolves_localhost, search_path};
pub use rights::{RequiredRights, required_rights};
pub use scale::{is_thorough, scaled};
pub use signals::reset_signals_for_children;
pub use skip::{skip, skip_without_docker};
pub use small_disk::{FileSystem, fill_disk, on_small_disk};

/// Polls `condition` until it holds.
///
/// # Panics
/// If it does not hold within `deadline`.
pub fn eventually(what: &str, deadline: Duration, mut condition: impl FnMut() -> bool) {
    let started = Instant::now();
    while !condition() {
        assert!(
            started.elapsed() < deadline,
            "{what}: not within {deadline:?}"
        );
        std::thread::sleep(poll_interval(started));
    }
}

/// Returns the pause before the next check of a condition. It grows with the wait, because a check may start a process.
pub fn poll_interval(started: Instant) -> Duration {
    (started.elapsed() / 4).clamp(Duration::from_millis(2), Duration::from_millis(250))
}

/// Creates a temporary directory in memory if a large tmpfs exists, so that syncs cost nothing. Programs in it may not
/// be executable, and its files count towards their writer's memory limit.
pub fn memory_dir() -> std::io::Result<tempfile::TempDir> {
    const TMPFS: &str = "/dev/shm";
    let free_bytes = rustix::fs::statvfs(TMPFS).map_or(0, |it| it.f_bavail * it.f_frsize);
    if free_bytes >= 4 << 30 {
        tempfile::tempdir_in(TMPFS).or_else(|_| tempfile::tempdir())
    } else {
        tempfile::tempdir()
    }
}

/// Raises the soft limit on open files to `wanted`, for this process and its children. Many systems default to 1,024.
/// If the hard limit is lower, skips the test and returns false.
#[must_use]
#[track_caller]
pub fn allow_open_files(wanted: u64) -> bool {
    let limit = getrlimit(Resource::Nofile);
    let raised = Rlimit {
        current: limit.current.map(|current| current.max(wanted)),
        ..limit
    };
    let is_allowed = setrlimit(Resource::Nofile, raised).is_ok();
    if !is_allowed {
        skip(&format!("{wanted} open files (ulimit -Hn {wanted})"));
    }
    is_allowed
}

/// Checks a codec against bytes that an earlier release wrote. Never regenerate these; add lines for new messages.
///
/// Each line of `tests/golden/NAME.txt` has a kind, the bytes in hexadecimal and, optionally, the value's `Debug`
/// output. `reread` decodes the bytes of a kind, and returns the re-encoded bytes and the `Debug` output.
///
/// # Panics
/// If the bytes or the value differ.
pub fn check_golden<B: AsRef<[u8]>>(name: &str, reread: impl Fn(&str, Vec<u8>) -> (B, String)) {
    let lines = std::fs::read_to_string(format!("tests/golden/{name}.txt")).unwrap_or_default();
    assert!(!lines.is_empty(), "no samples named {name}");
    for line in lines.lines() {
        let (kind, rest) = line.split_once(' ').unwrap_or_default();
        let (hex, value) = rest.split_once(' ').unwrap_or((rest, ""));
        let byte = |at| u8::from_str_radix(hex.get(at..at + 2)?, 16).ok();
        let bytes: Vec<u8> = (0..hex.len()).step_by(2).filter_map(byte).collect();
        let (again, read) = reread(kind, bytes.clone());
        assert_eq!(again.as_ref(), bytes, "{line}");
        assert!(
            value.is_empty() || read == value,
            "{line} is read as {read}"
        );
    }
}
