//! How much memory the system allows this process.

use std::fmt;

use rustix::process::{Resource, getrlimit};
use system::os::NATIVE;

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
        Self::smallest([
            (NATIVE.control_group_memory(), Source::ControlGroup),
            (getrlimit(Resource::As).current, Source::AddressSpace),
            (getrlimit(Resource::Data).current, Source::Data),
            (NATIVE.machine_memory(), Source::Machine),
        ])
    }

    fn smallest(found: impl IntoIterator<Item = (Option<u64>, Source)>) -> Self {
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
    fn the_smallest_limit_holds() {
        let limit = Limit::smallest([
            (None, Source::ControlGroup),
            (Some(300 * MIB), Source::AddressSpace),
            (Some(8192 * MIB), Source::Machine),
        ]);
        assert_eq!(
            (limit.bytes, limit.source),
            (300 * MIB, Source::AddressSpace)
        );
        assert_eq!(Limit::smallest([(None, Source::Data)]), Limit::ALL);
    }

    #[test]
    fn this_process_has_a_limit() {
        let limit = Limit::now();
        assert!(limit.bytes > MIB && limit.bytes < u64::MAX, "{limit:?}");
    }
}
