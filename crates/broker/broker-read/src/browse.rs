//! Browsing: pages of a topic in either direction, with a bounded search.
//!
//! ```text
//! BrowseRequest ─► per generation: survey (log bounds) ─► lanes (one per partition) ─► merge ⟲ window ─► BrowsePage
//! ```
//!
//! A topic and its predecessors are its *generations*, which are read one after the other. Logs can only be read
//! forwards, so a page is built from short windows of offsets. Each window is an ordinary read, so the partition's
//! leader needs no special support for browsing.
//!
//! A *survey* collects the log bounds of a generation. A *lane* (`PartitionBuffer`) holds the unread offsets and the
//! queued records of one partition. The *head* is a cursor at the topic's end, from which a client follows new records.

mod follow;
mod lane;
mod merge;
mod newest;
mod survey;
mod window;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use broker_api::error::FetchError;
use broker_api::{BrowsePage, BrowseRequest, DeliverySize, ReadMode, ReadStart};
use broker_partitions::topic::{Topic, partition_in};
use futures_util::future::BoxFuture;
use links::prelude::*;
use model::{Offset, PartitionIndex, StartAt};
use sorted::SortedMap;
use wire::cursor::{BrowseCursor, BrowseKind, BrowsePosition, BrowsedTopic};

use self::lane::PartitionBuffer;
use self::merge::BrowsePageBuilder;
use self::survey::{LogBounds, TopicBounds};
use super::ReadService;

/// The result of reading one generation for a page.
struct GenerationRead {
    generation: BrowsedTopic,
    has_unread: bool,
    has_unavailable: bool,
    /// True if the generation may still receive records, so that the cursor must keep its positions even if nothing is
    /// unread.
    may_grow: bool,
}

impl ReadService {
    pub fn browse(&self, request: BrowseRequest) -> BoxFuture<'_, Result<BrowsePage, FetchError>> {
        Box::pin(async move {
            if let Some(topic) = request.cursor.topic {
                self.topics.refresh_if_unknown(topic).await?;
            }
            let topic = self.topics.by_name(&request.topic);
            let browsed = match request.cursor.kind {
                BrowseKind::Head => self.follow(request).await?,
                BrowseKind::Newest | BrowseKind::Oldest => self.page(&request).await?,
            };
            let sizes = browsed.records.iter().map(|it| it.delivered.record.size());
            self.count_delivery(topic.as_deref(), DeliverySize::of_records(sizes));
            Ok(browsed)
        })
    }

    async fn page(&self, request: &BrowseRequest) -> Result<BrowsePage, FetchError> {
        let (current, mut chain) = self.generations(request).await?;
        let cursor = &request.cursor;
        let is_foreign = |id| !chain.iter().any(|topic| topic.id == id);
        if cursor.topic.is_some_and(is_foreign) {
            return Err(FetchError::ForeignCursor);
        }
        if !self.is_stored(request) {
            return Ok(not_stored(request, &current));
        }

        // The head and the page use the same surveys of the log bounds, so that following the topic continues exactly
        // where the page begins.
        let (head, mut surveys) = self.first_head(request, &current, &chain).await;
        if cursor.kind == BrowseKind::Newest {
            chain.reverse();
        }

        let mut page = BrowsePageBuilder::new(request);
        let mut visits = Vec::new();
        let mut is_stopped = false;
        for (topic, before) in unfinished(&chain, cursor) {
            if is_stopped {
                visits.extend(before.cloned().map(GenerationRead::postponed));
                continue;
            }

            let survey = match surveys.remove(&topic.id) {
                Some(survey) if topic.id == current.id || topic.needs_leaders() => survey,
                _ => self.subscribe_and_survey(request, topic).await,
            };
            let visit = self.visit(&mut page, topic, survey, before).await?;
            is_stopped = visit.has_unread;
            visits.push(visit);
        }

        Ok(BrowsePage {
            next: next_cursor(cursor, &current, visits),
            ..page.into_browsed(head)
        })
    }

    /// Returns the topic that currently has the requested name, and all its generations, oldest first.
    async fn generations(
        &self,
        request: &BrowseRequest,
    ) -> Result<(Arc<Topic>, Vec<Arc<Topic>>), FetchError> {
        let current = self.topic_to_read(&request.topic, request.mode).await?;
        let mut chain = self.topics.predecessors_of(&current);
        chain.reverse();
        chain.push(Arc::clone(&current));
        for index in request.partitions.iter().flatten() {
            if !chain.iter().any(|topic| topic.partition(*index).is_some()) {
                partition_in(&current, *index)?;
            }
        }
        Ok((current, chain))
    }

    fn is_stored(&self, request: &BrowseRequest) -> bool {
        request.mode == ReadMode::Subscribing || self.gossip.can_read_passively(&request.topic)
    }

    /// Adds the records of one generation to the page.
    async fn visit(
        &self,
        page: &mut BrowsePageBuilder<'_>,
        topic: &Arc<Topic>,
        mut survey: TopicBounds,
        before: Option<&BrowsedTopic>,
    ) -> Result<GenerationRead, FetchError> {
        let BrowseCursor { kind, from, .. } = page.request.cursor;
        let saved = |index| before.and_then(|it| it.position(index));
        let new = survey
            .logs
            .keys()
            .copied()
            .filter(|index| saved(*index).is_none())
            .collect();
        let starts = self.starts(topic, &mut survey, new, kind, from).await?;

        let mut lanes = Vec::new();
        for (index, log) in survey.logs {
            let saved = saved(index);
            let at = saved.map(|it| it.offset);
            let Some(at) = at.or_else(|| starts.get(&index).copied()) else {
                continue;
            };

            let unread = match kind {
                BrowseKind::Oldest => page.retained(index, at, &log),
                BrowseKind::Newest | BrowseKind::Head => log.start..at.min(log.end),
            };
            let time = saved.and_then(|it| it.time);
            lanes.push(PartitionBuffer::new(index, kind, unread, log.holes, time));
        }

        let has_unavailable = !survey.unavailable.is_empty();
        page.add_unavailable(survey.unavailable);
        self.merge(page, topic, &mut lanes).await?;

        let generation = updated(topic, before, lanes.iter().map(PartitionBuffer::position));
        Ok(GenerationRead {
            has_unread: lanes.iter().any(|it| !it.has_failed && it.has_unread()),
            has_unavailable: has_unavailable || lanes.iter().any(|it| it.has_failed),
            may_grow: kind == BrowseKind::Oldest
                && !self.is_finished(page.request, topic, &generation),
            generation,
        })
    }

    /// Resolves `from` to an offset in each of these partitions. A partition whose leader does not respond is marked as
    /// unavailable in `survey`.
    async fn starts(
        &self,
        topic: &Arc<Topic>,
        survey: &mut TopicBounds,
        partitions: Vec<PartitionIndex>,
        kind: BrowseKind,
        from: StartAt,
    ) -> Result<SortedMap<PartitionIndex, Offset>, FetchError> {
        // When browsing backwards, a position is an exclusive upper bound, so it must lie one step after the first
        // record to return.
        let step = u64::from(kind == BrowseKind::Newest);
        let mut found = match from {
            StartAt::Time(time) => {
                let start = ReadStart::Time(time.after(Duration::from_millis(step)));
                self.positions_anywhere(topic, &partitions, &start).await?
            }
            _ => SortedMap::new(),
        };

        let is_first = self.topics.predecessors_of(topic).is_empty();
        let mut starts = SortedMap::new();
        for index in partitions {
            let Some(log) = survey.logs.get(&index) else {
                continue;
            };

            let at = match (from, found.remove(&index)) {
                (_, Some(Ok(at))) => at,
                (_, Some(Err(error))) => {
                    survey.fail(topic, index, &error.into());
                    continue;
                }
                (StartAt::Earliest, None) if is_first => log.first().saturating_add(step),
                (StartAt::Earliest, None) => log.start,
                (StartAt::Offset(at), None) => at.saturating_add(step),
                (StartAt::Latest | StartAt::Time(_), None) => log.end,
            };
            starts.insert(index, at.min(log.end).max(log.start));
        }

        Ok(starts)
    }

    /// Returns true if `topic` is a closed predecessor, and has no records at or after the positions in `generation`.
    fn is_finished(
        &self,
        request: &BrowseRequest,
        topic: &Topic,
        generation: &BrowsedTopic,
    ) -> bool {
        let at = |index| generation.position(index).map(|it| it.offset);
        let positions = selected(request, topic).into_iter();
        let positions = positions.map(|index| (index, at(index).unwrap_or_default()));
        let positions: Vec<_> = positions.collect();
        self.topics.next_after(topic, &positions).is_some()
    }
}

impl GenerationRead {
    const fn postponed(generation: BrowsedTopic) -> Self {
        Self {
            generation,
            has_unread: true,
            has_unavailable: false,
            may_grow: false,
        }
    }

    const fn has_more(&self) -> bool {
        self.has_unread || self.has_unavailable
    }
}

impl BrowsePageBuilder<'_> {
    /// Returns the offsets from `at` on that still exist, and reports the deleted ones as a gap.
    fn retained(&mut self, index: PartitionIndex, at: Offset, log: &LogBounds) -> Range<Offset> {
        if at < log.start {
            self.add_deleted(index, at..log.start);
        }
        at.max(log.start)..log.end
    }
}

/// Returns the generations that a cursor has not finished, with its positions in them. `chain` is in the cursor's order.
fn unfinished<'a>(
    chain: &'a [Arc<Topic>],
    cursor: &'a BrowseCursor,
) -> Vec<(&'a Arc<Topic>, Option<&'a BrowsedTopic>)> {
    let last = cursor.generations.last().map(|it| it.topic);
    let first_new = match chain.iter().position(|topic| Some(topic.id) == last) {
        Some(at) => at + 1,
        // Predecessors expire oldest first, so if this one has expired, all older ones have too.
        None if last.is_some() && cursor.kind == BrowseKind::Newest => chain.len(),
        None => 0,
    };
    let generations = chain.iter().enumerate().filter_map(|(at, topic)| {
        let saved = cursor.generations.iter().find(|it| it.topic == topic.id);
        (saved.is_some() || at >= first_new).then_some((topic, saved))
    });
    generations.collect()
}

fn next_cursor(
    cursor: &BrowseCursor,
    current: &Topic,
    visits: Vec<GenerationRead>,
) -> Option<BrowseCursor> {
    if !visits.iter().any(GenerationRead::has_more) {
        return None;
    }
    let count = visits.len();
    // Keep the last visited generation even if it is finished, because it marks where the unread generations begin.
    let visits = visits.into_iter().zip(1..);
    let kept = visits.filter(|(it, number)| it.has_more() || it.may_grow || *number == count);
    Some(BrowseCursor {
        topic: Some(current.id),
        generations: kept.map(|(it, _)| it.generation).collect(),
        ..BrowseCursor::new(cursor.kind, cursor.from)
    })
}

/// Returns the positions of `before`, with the positions in `changed` added or overriding them.
fn updated(
    topic: &Topic,
    before: Option<&BrowsedTopic>,
    changed: impl IntoIterator<Item = BrowsePosition>,
) -> BrowsedTopic {
    let before = before.into_iter().flat_map(|it| &it.positions).copied();
    let mut positions = SortedMap::new();
    positions.extend(before.chain(changed).map(|it| (it.partition, it)));
    BrowsedTopic {
        topic: topic.id,
        positions: positions.into_values().collect(),
    }
}

/// Returns the requested partitions that this generation has.
fn selected(request: &BrowseRequest, topic: &Topic) -> Vec<PartitionIndex> {
    let Some(partitions) = &request.partitions else {
        return topic.indexes().collect();
    };
    let exists = |index: &PartitionIndex| topic.partition(*index).is_some();
    partitions.iter().copied().filter(exists).collect()
}

fn not_stored(request: &BrowseRequest, current: &Topic) -> BrowsePage {
    let head = match request.cursor.kind {
        BrowseKind::Head => request.cursor.clone(),
        _ => follow::head(current, vec![updated(current, None, [])]),
    };
    BrowsePage {
        is_stored: false,
        ..BrowsePageBuilder::new(request).into_browsed(head)
    }
}
