//! Processes that may use little memory.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

/// A control group with a limit, as a container has one. Removed when dropped, after its processes.
#[derive(Debug)]
pub struct MemoryGroup(PathBuf);

impl MemoryGroup {
    /// With this limit in bytes; `None` where no group can be made.
    #[must_use]
    pub fn new(bytes: u64) -> Option<Self> {
        // The first version of groups has a tree for memory alone.
        let versions = [
            ("/sys/fs/cgroup/memory", "memory.limit_in_bytes"),
            ("/sys/fs/cgroup", "memory.max"),
        ];
        static MADE: AtomicU32 = AtomicU32::new(0);
        let number = MADE.fetch_add(1, Ordering::Relaxed);
        let name = format!("hark-test-{}-{number}", std::process::id());
        versions.into_iter().find_map(|(root, limit)| {
            let group = Self(Path::new(root).join(&name));
            fs::create_dir(&group.0).ok()?;
            let limited = fs::write(group.0.join(limit), bytes.to_string());
            limited.is_ok().then_some(group)
        })
    }

    /// What a shell does to join it.
    #[must_use]
    pub fn join(&self) -> String {
        format!("echo $$ > {}/cgroup.procs", self.0.display())
    }
}

impl Drop for MemoryGroup {
    fn drop(&mut self) {
        // One that stays is empty, and harms nobody.
        drop(fs::remove_dir(&self.0));
    }
}
