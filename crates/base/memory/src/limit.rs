//! Detects the memory limit of this process.

use std::fmt;

use rustix::process::{Resource, getrlimit};
use system::os::NATIVE;

/// The tightest memory limit that applies to the process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemoryLimit {
    pub bytes: u64,
    pub source: LimitSource,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LimitSource {
    /// The cgroup of a container or a systemd service.
    ControlGroup,
    /// `ulimit -v`, which also counts mapped but unused memory.
    AddressSpace,
    /// `ulimit -d`, which also counts most mapped but unused memory.
    Data,
    Machine,
}

impl fmt::Display for LimitSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::ControlGroup => "control group",
            Self::AddressSpace => "ulimit -v",
            Self::Data => "ulimit -d",
            Self::Machine => "machine",
        })
    }
}

impl MemoryLimit {
    pub const ALL: Self = Self {
        bytes: u64::MAX,
        source: LimitSource::Machine,
    };

    /// Returns the current limit, or [`Self::ALL`] if the system reports none.
    pub fn now() -> Self {
        Self::smallest([
            (NATIVE.control_group_memory(), LimitSource::ControlGroup),
            (getrlimit(Resource::As).current, LimitSource::AddressSpace),
            (getrlimit(Resource::Data).current, LimitSource::Data),
            (NATIVE.machine_memory(), LimitSource::Machine),
        ])
    }

    fn smallest(found: impl IntoIterator<Item = (Option<u64>, LimitSource)>) -> Self {
        let found = found
            .into_iter()
            .filter_map(|(bytes, source)| bytes.map(|bytes| Self { bytes, source }));
        found.min_by_key(|limit| limit.bytes).unwrap_or(Self::ALL)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn the_smallest_limit_applies() {
        let limit = MemoryLimit::smallest([
            (None, LimitSource::ControlGroup),
            (Some(300 * MIB), LimitSource::AddressSpace),
            (Some(8192 * MIB), LimitSource::Machine),
        ]);
        assert_eq!(
            (limit.bytes, limit.source),
            (300 * MIB, LimitSource::AddressSpace)
        );
        assert_eq!(
            MemoryLimit::smallest([(None, LimitSource::Data)]),
            MemoryLimit::ALL
        );
    }

    #[test]
    fn the_memory_limit_of_this_process_is_detected() {
        let limit = MemoryLimit::now();
        assert!(limit.bytes > MIB && limit.bytes < u64::MAX, "{limit:?}");
    }
}
