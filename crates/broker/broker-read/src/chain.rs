//! Reads stored batches by partition number and offset, across the links of a chain.
//!
//! A *chain* is a topic together with its predecessors, which a change of mode, of partition count or a restore leaves
//! behind. Each of those topics is a *link*, and a partition has one log in each link.
//!
//! A read takes one or more rounds. A round finds the link of each position, and runs the read loop on all those links.
//! Another round follows if a position has moved to the next link or past damage, or if the cluster had to confirm that
//! an offset is out of range.

mod bounds;
mod collect;
mod links;
mod offsets;
mod reader;

use std::sync::Arc;
use std::time::Duration;

use broker_api::error::{FetchError, Outage};
use broker_api::{ChainReadRequest, ChainReadResult, DeliverySize, Isolation, ReadMode, deadline};
use broker_topics::chain::Chain;
use model::TopicId;
use sorted::{Order as _, SortedMap};
use tokio::time::Instant;

use self::bounds::ReadableRanges;
use self::collect::{PartitionSlot, ResponseLimits, ResponseSize};
use self::links::LinkRead;
use self::reader::PartitionReader;
use super::ReadService;

/// The maximum bytes that a read may hold while it waits. No memory pool accounts for them. So a read that waits for
/// more bytes than this only counts the batches, and reads them again when the wait ends.
const HELD_BYTES_MAX: usize = 64 * 1024;

struct ChainReadRound<'a> {
    request: &'a ChainReadRequest,
    mode: ReadMode,
    limits: ResponseLimits,
    until: Instant,
}

impl ReadService {
    /// Returns one result for each position. `chains` has one entry for each topic of the request.
    pub async fn read_chains(
        &self,
        request: &ChainReadRequest,
        chains: &[Result<Arc<Chain>, FetchError>],
        wait: Duration,
        mode: ReadMode,
    ) -> Vec<Result<ChainReadResult, FetchError>> {
        let mut readers = Vec::new();
        for ((_, positions), chain) in request.topics.iter().zip(chains) {
            if let Ok(chain) = chain {
                readers.extend(positions.iter().map(|it| PartitionReader::new(chain, *it)));
            }
        }

        let may_wait = !readers.is_empty() && chains.iter().all(Result::is_ok);
        let limits = ResponseLimits {
            min_bytes: if may_wait { request.min_bytes } else { 0 },
            max_bytes: request.max_bytes,
            reports_skips: request.reports_skips,
            keeps_batches: true,
        };
        let round = ChainReadRound {
            request,
            mode,
            limits,
            until: deadline(wait),
        };

        let mut is_confirmed = false;
        loop {
            self.read_enough(&mut readers, &round).await;

            let mut repeats = Box::pin(self.skip_deleted(&mut readers)).await;
            for reader in &mut readers {
                repeats |= reader.move_on();
            }
            if !is_confirmed && readers.iter().any(PartitionReader::is_beyond_end) {
                is_confirmed = Box::pin(self.confirm_ends(&mut readers)).await;
                repeats |= is_confirmed;
            }

            if !repeats {
                break;
            }
        }

        let mut parts = Box::pin(self.finish(readers, request)).await.into_iter();
        let mut all = Vec::new();
        for ((_, positions), chain) in request.topics.iter().zip(chains) {
            match chain {
                Ok(_) => all.extend(parts.by_ref().take(positions.len())),
                Err(error) => all.extend(positions.iter().map(|_| Err(error.clone()))),
            }
        }
        all
    }

    async fn read_enough(&self, readers: &mut [PartitionReader], round: &ChainReadRound<'_>) {
        if round.limits.min_bytes <= HELD_BYTES_MAX {
            self.read_round(readers, round).await;
            return;
        }
        let until = Instant::now();
        let at_once = ChainReadRound { until, ..*round };
        if self.read_round(readers, &at_once).await || until >= round.until {
            return;
        }
        let limits = ResponseLimits {
            keeps_batches: false,
            ..round.limits
        };
        self.read_round(readers, &ChainReadRound { limits, ..*round })
            .await;
        self.read_round(readers, &at_once).await;
    }

    /// Runs one round, and stores the result of each partition in its reader. Returns true if the response need not
    /// wait for more records.
    async fn read_round(
        &self,
        readers: &mut [PartitionReader],
        round: &ChainReadRound<'_>,
    ) -> bool {
        let size = ResponseSize::new(round.limits);
        for reader in &mut *readers {
            reader.locate();
            if reader.part.error.is_some() {
                size.end_wait();
            } else if reader.position != reader.requested.offset {
                size.note_skip();
            }
        }
        let logs = readers
            .iter()
            .filter_map(|it| Some((it.log()?, it.position)));
        let logs = logs.collect();
        Box::pin(self.subscribe_for(logs, round.mode)).await;

        let groups = by_link(readers);
        let open = |group: &Vec<&mut PartitionReader>| open_link(group, &size, round);
        let mut links: Vec<_> = groups.iter().filter_map(open).collect();
        Box::pin(self.read_links(&mut links, &size)).await;
        if !size.is_enough() && Instant::now() < round.until {
            self.wait_for_links(&mut links, round.until).await;
        }
        for (group, link) in groups.into_iter().zip(links) {
            for (reader, part) in group.into_iter().zip(link.into_parts()) {
                reader.part = part;
            }
        }
        size.is_enough()
    }

    /// Moves readers past the deleted records at the start of a link, if an earlier link still has records. Returns
    /// true if any reader moved.
    ///
    /// An out-of-range error would not help such a reader. It would reset to the partition's start in the earlier link,
    /// and then reach the same deleted records again.
    async fn skip_deleted(&self, readers: &mut [PartitionReader]) -> bool {
        let missed = readers.iter().filter(|it| it.missed_start().is_some());
        let logs = missed.flat_map(PartitionReader::earlier_logs).collect();
        let mut bounds = ReadableRanges::new(Isolation::Uncommitted);
        self.find_bounds(logs, &mut bounds).await;
        let mut has_moved = false;
        for reader in readers {
            let earlier = reader.earlier_logs();
            let Some((start, last)) = reader.missed_start().zip(earlier.last()) else {
                continue;
            };
            match bounds.start(earlier) {
                Ok(first) if last.span.end().is_some_and(|end| first >= end) => {}
                Ok(_) => (reader.position, has_moved) = (start, true),
                Err(error) => reader.part.error = Some(error),
            }
        }
        has_moved
    }

    /// Refreshes the catalog for readers whose offset appears to be beyond the end, because this node may not know of a
    /// new leader or a successor yet. If the refresh fails, gives those readers a retriable error and returns false.
    async fn confirm_ends(&self, readers: &mut [PartitionReader]) -> bool {
        let is_fresh = self.topics.refresh().await.is_ok();
        let mut chains = SortedMap::new();
        for reader in readers.iter_mut().filter(|it| it.is_beyond_end()) {
            if !is_fresh {
                reader.part.error = Some(FetchError::LeaderUnavailable(Outage::EpochUnconfirmed));
                continue;
            }
            let id = reader.chain.id();
            let chain = chains.entry(id);
            if let Some(chain) = chain.or_insert_with(|| self.topics.chain_by_id(id).map(Arc::new))
            {
                reader.chain = Arc::clone(chain);
            }
        }
        is_fresh
    }

    async fn finish(
        &self,
        readers: Vec<PartitionReader>,
        request: &ChainReadRequest,
    ) -> Vec<Result<ChainReadResult, FetchError>> {
        let mut bounds = ReadableRanges::new(request.isolation);
        for reader in &readers {
            if let Some((log, (offsets, watermarks))) = reader.log().zip(reader.part.bounds.clone())
            {
                bounds
                    .watermarks
                    .extend(watermarks.map(|it| (log.id(), it)));
                bounds.insert(log.id(), offsets);
            } else if let Some(log) = reader
                .log()
                .filter(|it| request.reads_followers && it.topic.needs_leaders())
                && let Some(replica) = log.topic.in_sync_replica(log.index)
            {
                bounds.insert(
                    log.id(),
                    replica.start()..replica.visible_end(request.isolation),
                );
            }
        }

        let logs = readers
            .iter()
            .filter_map(PartitionReader::last_open_log)
            .collect();
        self.find_bounds(logs, &mut bounds).await;

        let into_counted_part = |reader: PartitionReader| {
            let topic = reader.log().map(|log| Arc::clone(&log.topic));
            let part = reader.into_part(&bounds)?;
            let size = DeliverySize::of_batches(&part.batches);
            self.count_delivery(topic.as_deref(), size);
            Ok(part)
        };
        readers.into_iter().map(into_counted_part).collect()
    }
}

/// Groups the readers by the link of their current log. Omits readers that have no log to read.
///
/// Clients rotate between partitions by reordering their requests (KIP-74). So the partitions that have records on this node
/// keep the order of the request, and are grouped only with adjacent ones.
fn by_link(readers: &mut [PartitionReader]) -> Vec<Vec<&mut PartitionReader>> {
    let mut groups: SortedMap<(TopicId, Option<usize>), (usize, Vec<_>)> = SortedMap::new();
    let mut run = None;
    for (at, reader) in readers.iter_mut().enumerate() {
        if let Some(link) = reader.log().map(|log| log.topic.id) {
            let first_of_run = reader.has_local_records().then(|| {
                run.take_if(|(previous, _)| *previous != link);
                run.get_or_insert((link, at)).1
            });
            groups
                .entry((link, first_of_run))
                .or_insert((at, Vec::new()))
                .1
                .push(reader);
        }
    }
    let mut groups = Vec::from_iter(groups.into_values());
    groups.order_by_key(|(first, _)| *first);
    groups.into_iter().map(|(_, group)| group).collect()
}

fn open_link(
    group: &[&mut PartitionReader],
    size: &Arc<ResponseSize>,
    round: &ChainReadRound<'_>,
) -> Option<LinkRead> {
    let topic = Arc::clone(&group.first()?.log()?.topic);
    let slots = group.iter().filter_map(|reader| {
        let log = reader.log()?;
        let slot = PartitionSlot::new(reader.requested.max_bytes, log.span.limit());
        Some(((log.index, reader.position), slot))
    });
    Some(LinkRead::new(
        topic,
        slots.collect(),
        size,
        &round.request.share,
        round.request.reads_followers,
        round.request.isolation,
        round.until,
    ))
}
