//! The resources that the nodes of a benchmark use.

use std::time::Duration;

use harness::Cluster;
use system::os::NATIVE;
use terminal::exit::{Failure, Outcome};

use crate::bench::nodes;

/// What the nodes of a cluster have used so far, all together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Usage {
    /// In user and system mode.
    pub processor: Duration,
    /// Through the loopback interface, from any process. Only Linux counts them.
    pub loopback_bytes: Option<u64>,
    /// What they hold now.
    pub memory: u64,
}

impl Usage {
    /// Of those that run.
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

    /// What was used since; memory is what it is now.
    pub(super) fn since(&self, before: &Self) -> Self {
        let loopback = self.loopback_bytes.zip(before.loopback_bytes);
        Self {
            processor: self.processor.saturating_sub(before.processor),
            loopback_bytes: loopback.map(|(now, before)| now.saturating_sub(before)),
            memory: self.memory,
        }
    }
}
