//! Who uses the node's memory.

use std::fmt;

use broker::Monitor;
use memory::{Memory, expanded};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;

/// Bytes in use and the most that there may be, for each purpose.
#[derive(Debug)]
pub(super) struct Purposes {
    pub(super) monitor: Monitor,
    pub(super) memory: Memory,
}

impl Purposes {
    /// Name, bytes in use, limit.
    fn all(&self) -> [(&'static str, usize, usize); 4] {
        let pool = |pool: &memory::Pool| (pool.bytes(), pool.bytes_max());
        let (requests, answers) = (pool(&self.memory.requests), pool(&self.memory.answers));
        let (expanded, plan) = (pool(expanded()), &self.memory.plan);
        let appends =
            usize::try_from(self.monitor.counters().bytes_in_flight).unwrap_or(usize::MAX);
        [
            ("requests", requests.0, requests.1),
            ("answers", answers.0, answers.1),
            ("decompressed", expanded.0, expanded.1),
            ("publishes", appends, plan.appends + plan.appends_afar),
        ]
    }
}

impl Collector for Purposes {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let all = self.all();
        let figures = [
            (
                "memory_bytes",
                "Bytes of memory in use",
                all.map(|(name, bytes, _)| (name, bytes)),
            ),
            (
                "memory_max_bytes",
                "The most that there may be",
                all.map(|(name, _, max)| (name, max)),
            ),
        ];
        for (name, help, purposes) in figures {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            for (purpose, bytes) in purposes {
                let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
                let labels = [("for", purpose)];
                ConstGauge::new(bytes).encode(family.encode_family(&labels)?)?;
            }
        }
        let limit = i64::try_from(self.memory.plan.limit.bytes).unwrap_or(i64::MAX);
        let limit = ConstGauge::new(limit);
        let help = "Memory that the system allows the node";
        let descriptor =
            encoder.encode_descriptor("memory_limit_bytes", help, None, MetricType::Gauge)?;
        limit.encode(descriptor)
    }
}
