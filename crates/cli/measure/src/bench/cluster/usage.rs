//! Resource usage of a benchmark's nodes.

use std::time::Duration;

use harness::Cluster;
use system::os::NATIVE;
use terminal::exit::{Failure, Outcome};

use crate::bench::nodes;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct ResourceUsage {
    /// User plus system CPU time.
    pub processor: Duration,
    /// Loopback traffic of all processes on the machine. Available only on Linux.
    pub loopback_bytes: Option<u64>,
    /// Current resident memory, in bytes.
    pub memory: u64,
}

impl ResourceUsage {
    pub(super) fn of(cluster: &Cluster) -> Outcome<Self> {
        let mut usage = Self {
            loopback_bytes: NATIVE.loopback_bytes(),
            ..Self::default()
        };
        for (_, node) in cluster.running() {
            let time = NATIVE.process_time(node.process()?.0.id());
            usage.processor +=
                time.ok_or_else(|| Failure::failed("cannot read the node's processor time"))?;
            usage.memory += nodes::resident_bytes(node)?;
        }
        Ok(usage)
    }

    /// Subtracts an earlier sample. `memory` keeps its current value.
    pub(super) fn since(&self, before: &Self) -> Self {
        let loopback = self.loopback_bytes.zip(before.loopback_bytes);
        Self {
            processor: self.processor.saturating_sub(before.processor),
            loopback_bytes: loopback.map(|(now, before)| now.saturating_sub(before)),
            memory: self.memory,
        }
    }
}
