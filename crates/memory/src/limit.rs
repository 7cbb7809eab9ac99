//! How much memory the system allows this process.

use std::fmt;
use std::fs;
use std::path::{Path, PathBuf};

use rustix::process::{Resource, getrlimit};

/// The smallest of the limits that hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limit {
    /// Bytes.
    pub bytes: u64,
    /// Who sets it.
    pub source: Source,
}

/// Who limits the memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Source {
    /// The control group, as in a container or for a service of systemd.
    ControlGroup,
    /// `ulimit -v`, which also counts what is only mapped.
    AddressSpace,
    /// `ulimit -d`, which counts most of that too.
    Data,
    /// The memory of the machine.
    Machine,
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::ControlGroup => "control group",
            Self::AddressSpace => "ulimit -v",
            Self::Data => "ulimit -d",
            Self::Machine => "machine",
        })
    }
}

impl Limit {
    /// None.
    pub const ALL: Self = Self {
        bytes: u64::MAX,
        source: Source::Machine,
    };

    /// The one that holds now. Where the system tells nothing, memory counts as unlimited.
    #[must_use]
    pub fn now() -> Self {
        Self::under(Path::new("/"), |resource| getrlimit(resource).current)
    }

    /// The same with the system's files below `root`.
    fn under(root: &Path, resource: impl Fn(Resource) -> Option<u64>) -> Self {
        let found = [
            (control_group(root), Source::ControlGroup),
            (resource(Resource::As), Source::AddressSpace),
            (resource(Resource::Data), Source::Data),
            (machine(root), Source::Machine),
        ];
        let found = found
            .into_iter()
            .filter_map(|(bytes, source)| bytes.map(|bytes| Self { bytes, source }));
        found.min_by_key(|limit| limit.bytes).unwrap_or(Self::ALL)
    }
}

fn machine(root: &Path) -> Option<u64> {
    let text = fs::read_to_string(root.join("proc/meminfo")).ok()?;
    let line = text.lines().find_map(|line| line.strip_prefix("MemTotal:"));
    let kib: u64 = line?.trim().strip_suffix("kB")?.trim().parse().ok()?;
    Some(kib * 1024)
}

/// That of the process's group and of all groups around it that can be seen.
fn control_group(root: &Path) -> Option<u64> {
    let groups = fs::read_to_string(root.join("proc/self/cgroup")).ok()?;
    let mounts = fs::read_to_string(root.join("proc/self/mountinfo")).ok()?;
    let limits = groups.lines().filter_map(|line| {
        let (_, line) = line.split_once(':')?;
        let (controllers, group) = line.split_once(':')?;
        let has_memory = controllers.split(',').any(|it| it == "memory");
        // The second version has one tree for everything, which names no controllers.
        let is_unified = controllers.is_empty();
        let mount = mounts
            .lines()
            .filter_map(Mount::parse)
            .find(|mount| match is_unified {
                true => mount.kind == "cgroup2",
                false => has_memory && mount.kind == "cgroup" && mount.has_memory,
            })?;
        match is_unified {
            true => unified(root, &mount, group),
            false => first_version(&mount.folder(root, group)),
        }
    });
    limits.min()
}

fn unified(root: &Path, mount: &Mount<'_>, group: &str) -> Option<u64> {
    let top = mount.folder(root, mount.root);
    let folder = mount.folder(root, group);
    let groups = folder.ancestors().take_while(|it| it.starts_with(&top));
    // Above `high` the system slows the process down until it has given memory back.
    let files = groups.flat_map(|group| [group.join("memory.max"), group.join("memory.high")]);
    // "max" stands for no limit.
    let limits = files.filter_map(|file| fs::read_to_string(file).ok()?.trim().parse().ok());
    limits.min()
}

/// Here the system works out itself what holds with the groups around it.
fn first_version(folder: &Path) -> Option<u64> {
    let text = fs::read_to_string(folder.join("memory.stat")).ok()?;
    let mut lines = text.lines();
    let limit = lines.find_map(|line| line.strip_prefix("hierarchical_memory_limit "))?;
    limit.trim().parse().ok()
}

/// A line of `mountinfo`, see proc(5).
struct Mount<'a> {
    /// The group that is seen at `point`.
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

    /// Where a group is seen. A container may see only its own, under another name.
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

    const MIB: u64 = 1 << 20;

    struct System(tempfile::TempDir);

    impl System {
        fn new(files: &[(&str, &str)]) -> Self {
            let system = Self(tempfile::tempdir().unwrap());
            for (name, text) in files {
                let file = system.0.path().join(name);
                fs::create_dir_all(file.parent().unwrap()).unwrap();
                fs::write(file, text).unwrap();
            }
            system
        }

        fn limit(&self, address_space: Option<u64>) -> (u64, Source) {
            let resource = |resource| match resource {
                Resource::As => address_space,
                _ => None,
            };
            let limit = Limit::under(self.0.path(), resource);
            (limit.bytes / MIB, limit.source)
        }
    }

    const MEMINFO: (&str, &str) = (
        "proc/meminfo",
        "MemTotal:        8388608 kB\nMemFree: 1 kB\n",
    );

    #[test]
    fn the_smallest_limit_holds() {
        let machine = System::new(&[MEMINFO]);
        assert_eq!(machine.limit(None), (8192, Source::Machine));
        assert_eq!(machine.limit(Some(300 * MIB)), (300, Source::AddressSpace));
        let unknown = System::new(&[]);
        assert_eq!(unknown.limit(None), (u64::MAX / MIB, Source::Machine));
    }

    #[test]
    fn groups_of_both_versions_are_found() {
        const V2: &str =
            "30 23 0:26 / /sys/fs/cgroup rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate\n";
        const V1: &str = "34 28 0:29 /docker/c1 /sys/fs/cgroup/memory ro,nosuid master:11 - cgroup cgroup rw,memory\n";
        let of_service = System::new(&[
            MEMINFO,
            ("proc/self/cgroup", "0::/system.slice/hark.service\n"),
            ("proc/self/mountinfo", V2),
            ("sys/fs/cgroup/system.slice/memory.max", "536870912\n"),
            (
                "sys/fs/cgroup/system.slice/hark.service/memory.max",
                "max\n",
            ),
        ]);
        assert_eq!(of_service.limit(None), (512, Source::ControlGroup));
        let slowed_down = System::new(&[
            MEMINFO,
            ("proc/self/cgroup", "0::/\n"),
            ("proc/self/mountinfo", V2),
            ("sys/fs/cgroup/memory.max", "1073741824\n"),
            ("sys/fs/cgroup/memory.high", "805306368\n"),
        ]);
        assert_eq!(slowed_down.limit(None), (768, Source::ControlGroup));
        let in_container = System::new(&[
            MEMINFO,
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
        assert_eq!(in_container.limit(None), (256, Source::ControlGroup));
    }

    #[test]
    fn this_process_has_a_limit() {
        let limit = Limit::now();
        assert!(limit.bytes > MIB && limit.bytes < u64::MAX, "{limit:?}");
    }
}
