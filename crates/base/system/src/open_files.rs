//! The limit on open files (`RLIMIT_NOFILE`).

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Enough for a node's maximum number of connections and open segment files.
const TARGET: u64 = 65_536;

/// Raises the soft limit towards 65,536, for this process and its children. Returns the limit now in effect.
pub fn raise_open_file_limit() -> u64 {
    let limit = getrlimit(Resource::Nofile);
    // On macOS the hard limit is "unlimited", but the kernel enforces a lower one.
    let ceilings = [limit.maximum, crate::os::NATIVE.open_files_max()];
    let allowed = ceilings.into_iter().flatten().fold(TARGET, u64::min);
    let current = limit.current.unwrap_or(u64::MAX);
    if current >= allowed {
        return current;
    }
    let raised = Rlimit {
        current: Some(allowed),
        maximum: limit.maximum,
    };
    setrlimit(Resource::Nofile, raised).map_or(current, |()| allowed)
}
