//! The memory limit of a control group, version 1 or 2.

use std::fs;
use std::path::{Path, PathBuf};

/// Returns the smallest limit of this process's group and its visible ancestors. `root` is `/`, except in tests.
pub(super) fn memory_limit(root: &Path) -> Option<u64> {
    let groups = fs::read_to_string(root.join("proc/self/cgroup")).ok()?;
    let mounts = fs::read_to_string(root.join("proc/self/mountinfo")).ok()?;
    let limits = groups.lines().filter_map(|line| {
        let (_, line) = line.split_once(':')?;
        let (controllers, group) = line.split_once(':')?;
        let has_memory = controllers.split(',').any(|it| it == "memory");
        // cgroup v2 has one unified hierarchy, whose line names no controllers.
        let is_unified = controllers.is_empty();
        let mount = mounts.lines().filter_map(Mount::parse).find(|mount| {
            if is_unified {
                mount.kind == "cgroup2"
            } else {
                has_memory && mount.kind == "cgroup" && mount.has_memory
            }
        })?;
        if is_unified {
            unified(root, &mount, group)
        } else {
            first_version(&mount.folder(root, group))
        }
    });
    limits.min()
}

fn unified(root: &Path, mount: &Mount<'_>, group: &str) -> Option<u64> {
    let top = mount.folder(root, mount.root);
    let folder = mount.folder(root, group);
    let groups = folder.ancestors().take_while(|it| it.starts_with(&top));
    // Above `memory.high` the kernel throttles the process until it releases memory.
    let files = groups.flat_map(|group| [group.join("memory.max"), group.join("memory.high")]);
    // The value "max" (no limit) does not parse, and so is skipped.
    let limits = files.filter_map(|file| fs::read_to_string(file).ok()?.trim().parse().ok());
    limits.min()
}

/// Reads the cgroup v1 limit, which the kernel has already combined with the limits of all ancestors.
fn first_version(folder: &Path) -> Option<u64> {
    let text = fs::read_to_string(folder.join("memory.stat")).ok()?;
    let mut lines = text.lines();
    let limit = lines.find_map(|line| line.strip_prefix("hierarchical_memory_limit "))?;
    limit.trim().parse().ok()
}

/// A line of `mountinfo`, see proc(5).
struct Mount<'a> {
    /// The cgroup that is mounted at `point`.
    root: &'a str,
    point: &'a str,
    kind: &'a str,
    has_memory: bool,
}

impl<'a> Mount<'a> {
    fn parse(line: &'a str) -> Option<Self> {
        let (mount, system) = line.split_once(" - ")?;
        let mut mount = mount.split(' ').skip(3);
        let mut system = system.split(' ');
        Some(Self {
            root: mount.next()?,
            point: mount.next()?,
            kind: system.next()?,
            has_memory: system
                .nth(1)
                .is_some_and(|options| options.split(',').any(|it| it == "memory")),
        })
    }

    /// Returns the directory of a cgroup. A container may see only its own cgroup, at the mount point.
    fn folder(&self, root: &Path, group: &str) -> PathBuf {
        let below = group.strip_prefix(self.root.trim_end_matches('/'));
        let point = root.join(self.point.trim_start_matches('/'));
        match below.map(|below| below.trim_start_matches('/')) {
            Some(below) if !below.is_empty() => point.join(below),
            _ => point,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(files: &[(&str, &str)]) -> Option<u64> {
        let root = tempfile::tempdir().unwrap();
        for (name, text) in files {
            let file = root.path().join(name);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, text).unwrap();
        }
        memory_limit(root.path())
    }

    #[test]
    fn groups_of_both_versions_are_found() {
        const V2: &str =
            "30 23 0:26 / /sys/fs/cgroup rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate\n";
        const V1: &str = "34 28 0:29 /docker/c1 /sys/fs/cgroup/memory ro,nosuid master:11 - cgroup cgroup rw,memory\n";
        let of_service = limit(&[
            ("proc/self/cgroup", "0::/system.slice/hark.service\n"),
            ("proc/self/mountinfo", V2),
            ("sys/fs/cgroup/system.slice/memory.max", "536870912\n"),
            (
                "sys/fs/cgroup/system.slice/hark.service/memory.max",
                "max\n",
            ),
        ]);
        assert_eq!(of_service, Some(512 << 20));
        let slowed_down = limit(&[
            ("proc/self/cgroup", "0::/\n"),
            ("proc/self/mountinfo", V2),
            ("sys/fs/cgroup/memory.max", "1073741824\n"),
            ("sys/fs/cgroup/memory.high", "805306368\n"),
        ]);
        assert_eq!(slowed_down, Some(768 << 20));
        let in_container = limit(&[
            (
                "proc/self/cgroup",
                "5:cpu,cpuacct:/docker/c1\n4:memory:/docker/c1\n0::/docker/c1\n",
            ),
            ("proc/self/mountinfo", V1),
            (
                "sys/fs/cgroup/memory/memory.stat",
                "cache 0\nhierarchical_memory_limit 268435456\n",
            ),
        ]);
        assert_eq!(in_container, Some(256 << 20));
    }
}
