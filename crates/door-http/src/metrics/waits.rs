//! What publishes waited for at this node's store.

use std::fmt;

use broker::{Monitor, Wait};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;

/// Two counters for each thing that can be waited for: how often, and how long.
#[derive(Debug)]
pub(super) struct StoreWaits(pub Monitor);

impl Collector for StoreWaits {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let waits = self.0.waits();
        let waits = [
            ("disk", waits.disk),
            ("flush", waits.flushing),
            ("journal", waits.journal),
            ("space", waits.space),
        ];
        let help = "Groups of batches that waited: for their own sync ('disk'), for earlier ones to reach their segments \
             ('flush'), for a free journal file ('journal') or for space on a full disk ('space')";
        let mut family =
            encoder.encode_descriptor("store_waits", help, None, MetricType::Counter)?;
        for (what, Wait { count, .. }) in waits {
            let labels = [("for", what)];
            ConstCounter::new(count).encode(family.encode_family(&labels)?)?;
        }
        let help = "Seconds for which they waited";
        let mut family =
            encoder.encode_descriptor("store_wait_seconds", help, None, MetricType::Counter)?;
        for (what, Wait { total, .. }) in waits {
            let labels = [("for", what)];
            ConstCounter::new(total.as_secs_f64()).encode(family.encode_family(&labels)?)?;
        }
        Ok(())
    }
}
