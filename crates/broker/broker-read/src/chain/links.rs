//! Runs the read loop on each link (topic or predecessor) that one request reads.
//!
//! The first pass visits the links in the order of the request, so the first partition that has records always gets a
//! batch. If that pass finds too little data, the read waits on all links concurrently.

use std::future::Pending;
use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use broker_api::error::FetchError;
use broker_api::{Isolation, ReadAllowance, Watermarks};
use broker_partitions::node::budget::ResponseMemory;
use broker_partitions::topic::Topic;
use futures_util::FutureExt as _;
use futures_util::future::Fuse;
use model::{Offset, PartitionIndex};
use tasks::join_all;
use tokio::sync::SetOnce;
use tokio::time::{Instant, sleep_until};
use wire::Batch;

use super::collect::{LinkCollector, PartitionSlot, ResponseSize};
use crate::stored::unanswered;
use crate::{ActiveRead, Interrupt, ReadPurpose, ReadService, Scan};

/// The number of links that the first pass fetches from other nodes at once. Each may return a full response.
const FORWARDED_AT_ONCE_MAX: usize = 8;
/// The minimum wait for a remote leader's first response, in addition to the cluster's `failure_grace`.
///
/// A partition without a response is reported as unavailable, and some Kafka consumers then rejoin their group.
const FIRST_RESPONSE_WAIT_MIN: Duration = Duration::from_secs(1);

/// The read of some partitions of one link.
pub(super) struct LinkRead {
    /// The read, or its error. `None` while the read loop owns the read.
    read: Option<Result<Box<ActiveRead<LinkCollector>>, FetchError>>,
    partitions: usize,
    is_forwarded: bool,
    has_run: bool,
}

/// The result of reading one partition of a link. With an error there are no batches.
#[derive(Debug, Clone, Default)]
pub(super) struct LinkPartitionResult {
    pub(super) batches: Vec<Batch>,
    pub(super) next: Offset,
    pub(super) error: Option<FetchError>,
    /// The log bounds, if a remote leader has reported them.
    pub(super) bounds: Option<(Range<Offset>, Option<Watermarks>)>,
}

impl LinkRead {
    pub(super) fn new(
        topic: Arc<Topic>,
        slots: Vec<((PartitionIndex, Offset), PartitionSlot)>,
        size: &Arc<ResponseSize>,
        share: &ReadAllowance,
        reads_followers: bool,
        isolation: Isolation,
        until: Instant,
    ) -> Self {
        let (positions, slots): (Vec<_>, Vec<_>) = slots.into_iter().unzip();
        let partitions = slots.len();
        let output = LinkCollector::new(size, slots);
        let mut scan = Scan::new(topic, positions, ReadPurpose::Chain, share.clone(), output);
        scan.reads_followers |= reads_followers;
        scan.isolation = isolation;
        let is_forwarded = !scan.remote_partitions().is_empty();
        Self {
            read: Some(Ok(ActiveRead::new(scan, until))),
            partitions,
            is_forwarded,
            has_run: false,
        }
    }

    /// Ends the read. Returns a part for each partition, in their order.
    pub(super) fn into_parts(self) -> Vec<LinkPartitionResult> {
        let mut read = match self.read.transpose() {
            Ok(Some(read)) => read,
            failed => {
                let part = LinkPartitionResult {
                    error: failed.err(),
                    ..LinkPartitionResult::default()
                };
                return vec![part; self.partitions];
            }
        };

        let failed = read.stop();
        let remote = read.scan.remote_partitions();
        let Scan {
            topic,
            positions,
            output,
            ..
        } = read.scan;

        let slots = positions.into_iter().zip(output.slots);
        let parts = slots.map(|((index, next), slot)| {
            let bounds = output.bounds.get(&index).cloned();
            let is_silent =
                self.has_run && bounds.is_none() && remote.binary_search(&index).is_ok();
            let outage = failed
                .get(&index)
                .cloned()
                .or_else(|| is_silent.then(|| unanswered(&topic, index)))
                .map(FetchError::LeaderUnavailable);
            let error = slot.error.or(outage);

            LinkPartitionResult {
                // Deliver the batches and drop the error. The next read hits the error again.
                error: error.filter(|_| slot.batches.is_empty()),
                batches: slot.batches,
                next,
                bounds,
            }
        });
        parts.collect()
    }
}

impl ReadService {
    /// Reads the batches that the links have available now, until the response is full.
    pub(super) async fn read_links(&self, links: &mut [LinkRead], size: &ResponseSize) {
        let runs = links.chunk_by_mut(|a, b| a.is_forwarded && b.is_forwarded);
        let steps: Vec<_> = runs
            .flat_map(|run| run.chunks_mut(FORWARDED_AT_ONCE_MAX))
            .collect();
        for step in steps {
            if size.is_full() {
                return;
            }
            join_all(step.iter_mut().map(|link| self.read_link(link))).await;
        }
    }

    /// Continues all reads until one of them completes.
    pub(super) async fn wait_for_links(&self, links: &mut [LinkRead], until: Instant) {
        if links.is_empty() {
            return sleep_until(until).await;
        }
        let is_due = SetOnce::new();
        join_all(links.iter_mut().map(|it| self.wait_for_link(it, &is_due))).await;
    }

    pub(super) async fn read_link(&self, link: &mut LinkRead) {
        let fired = pin!(Fuse::<Pending<()>>::terminated());
        self.run_link(link, fired).await;
    }

    async fn wait_for_link(&self, link: &mut LinkRead, is_due: &SetOnce<()>) {
        let interrupt = pin!(is_due.wait().map(|()| ()));
        self.run_link(link, interrupt).await;
        let _ = is_due.set(());
    }

    async fn run_link(&self, link: &mut LinkRead, interrupt: Interrupt<'_>) {
        link.has_run = true;
        if let Some(Ok(mut read)) = link.read.take_if(|read| read.is_ok()) {
            let wait_min = FIRST_RESPONSE_WAIT_MIN + self.node.cluster.failure_grace();
            read.first_response_wait = read.first_response_wait.max(wait_min);
            let memory = &mut ResponseMemory::default();
            link.read = Some(self.wait(read, memory, interrupt).await);
        }
    }
}
