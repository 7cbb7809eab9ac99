//! Follows a topic from a head, which holds the topic's end offsets at an earlier request. Each response has the newest
//! records and skips the rest, so its cost does not depend on the topic's publish rate.

use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use broker_api::error::FetchError;
use broker_api::{
    BrowsePage, BrowseRequest, ReadAllowance, ReadOrder, UNRESOLVED_END, UNRESOLVED_START, deadline,
};
use broker_partitions::node::budget::ResponseMemory;
use broker_partitions::topic::Topic;
use futures_util::FutureExt as _;
use links::prelude::*;
use model::{Offset, PartitionIndex, StartAt, TopicId};
use sorted::SortedMap;
use tokio::time::{Instant, sleep_until, timeout_at};
use wire::cursor::{BrowseCursor, BrowseKind, BrowsePosition, BrowsedTopic};

use super::lane::PartitionBuffer;
use super::merge::BrowsePageBuilder;
use super::survey::TopicBounds;
use super::{not_stored, selected, unfinished, updated};
use crate::{ActiveRead, ReadPurpose, ReadService, RecordDecoder, Scan};

/// The interval at which a waiting request looks for records that do not wake it: those in a predecessor, in a new
/// origin log, or in a partition that was unavailable.
const SURVEY_INTERVAL: Duration = Duration::from_secs(1);
/// The minimum interval between two surveys. It prevents a busy loop if the wait for records fails immediately.
const SURVEY_INTERVAL_MIN: Duration = Duration::from_millis(20);

impl ReadService {
    /// Waits until there are records after the request's head, whether they match its search or not.
    pub(super) async fn follow(
        &self,
        mut request: BrowseRequest,
    ) -> Result<BrowsePage, FetchError> {
        let until = deadline(request.wait);
        loop {
            let (current, chain) = self.generations(&request).await?;
            if !self.is_stored(&request) {
                return Ok(not_stored(&request, &current));
            }
            let browsed = Box::pin(self.after_head(&request, &current, &chain)).await?;
            let has_news = browsed.scanned + browsed.skipped > 0 || !browsed.gaps.is_empty();
            let now = Instant::now();
            if has_news || now >= until || self.node.is_closed() {
                return Ok(browsed);
            }
            let next = until.min(now + SURVEY_INTERVAL);
            Box::pin(self.wait_for_record(&request, current, &browsed, next)).await;
            sleep_until(next.min(now + SURVEY_INTERVAL_MIN)).await;
            request.cursor = browsed.head;
        }
    }

    /// Returns the current end of the topic, and the surveys from which it was taken.
    pub(super) async fn first_head(
        &self,
        request: &BrowseRequest,
        current: &Topic,
        chain: &[Arc<Topic>],
    ) -> (BrowseCursor, SortedMap<TopicId, TopicBounds>) {
        let mut generations = Vec::new();
        let mut surveys = SortedMap::new();
        for topic in chain.iter().filter(|it| self.may_receive_records(it)) {
            let survey = self.survey(request, topic).await;
            let known = survey
                .logs
                .iter()
                .map(|(index, log)| position(*index, log.end));
            let unknown = survey
                .unavailable
                .iter()
                .map(|it| position(it.partition, UNRESOLVED_END));
            let generation = updated(topic, None, known.chain(unknown));
            if topic.id == current.id || !self.is_finished(request, topic, &generation) {
                generations.push(generation);
            }
            surveys.insert(topic.id, survey);
        }
        if generations.last().is_none_or(|it| it.topic != current.id) {
            // The topic was superseded and closed during the read.
            generations.push(updated(current, None, []));
        }
        (head(current, generations), surveys)
    }

    /// Returns true if the topic has not closed, or is a gossip topic that this node stores. The records of other
    /// nodes can still arrive after a gossip topic has closed.
    fn may_receive_records(&self, topic: &Arc<Topic>) -> bool {
        let is_closed = self
            .topics
            .succession(topic)
            .is_some_and(|it| it.is_complete());
        let is_stored = |it| self.gossip.is_stored_here(&it);
        !is_closed || topic.as_gossip().is_some_and(is_stored)
    }

    async fn after_head(
        &self,
        request: &BrowseRequest,
        current: &Topic,
        chain: &[Arc<Topic>],
    ) -> Result<BrowsePage, FetchError> {
        let mut page = BrowsePageBuilder::new(request);
        let mut generations = Vec::new();
        for (topic, before) in unfinished(chain, &request.cursor).into_iter().rev() {
            let survey = self.subscribe_and_survey(request, topic).await;
            let generation = self.advance_page(&mut page, topic, survey, before).await?;
            if topic.id == current.id || !self.is_finished(request, topic, &generation) {
                generations.push(generation);
            }
        }
        generations.reverse();
        Ok(page.into_browsed(head(current, generations)))
    }

    /// Adds the newest records of one generation to the page, and returns its new end offsets.
    async fn advance_page(
        &self,
        page: &mut BrowsePageBuilder<'_>,
        topic: &Arc<Topic>,
        survey: TopicBounds,
        before: Option<&BrowsedTopic>,
    ) -> Result<BrowsedTopic, FetchError> {
        let mut lanes = Vec::new();
        let mut ends = Vec::new();
        for (index, log) in survey.logs {
            let at = match before.and_then(|it| it.position(index)).map(|it| it.offset) {
                Some(UNRESOLVED_END) => log.end,
                at => at.unwrap_or(log.start),
            };
            let new = page.retained(index, at, &log);
            let start = new.start;
            let lane = PartitionBuffer::new(index, BrowseKind::Head, new, log.holes, None);
            ends.push((start, lane.position().offset, log.end.max(start)));
            lanes.push(lane);
        }

        page.add_unavailable(survey.unavailable);
        self.merge(page, topic, &mut lanes).await?;

        let mut positions = Vec::new();
        for (lane, (start, top, end)) in lanes.iter_mut().zip(ends) {
            // A partition that failed before it returned any record keeps its position, so that the next request tries
            // it again.
            if lane.has_failed && lane.position().offset == top {
                positions.push(position(lane.index, start));
            } else {
                page.skipped += lane.remaining();
                positions.push(position(lane.index, end));
            }
        }

        Ok(updated(topic, before, positions))
    }

    /// Waits until an available partition of the current generation has a record after the head of `last`.
    async fn wait_for_record(
        &self,
        request: &BrowseRequest,
        current: Arc<Topic>,
        last: &BrowsePage,
        until: Instant,
    ) {
        let ends = last.head.generations.last();
        let at = |index| ends.and_then(|it| it.position(index)).map(|it| it.offset);
        let is_available = |index: &PartitionIndex| {
            let found = last
                .unavailable
                .binary_search_by_key(index, |it| it.partition);
            found.is_err()
        };
        let positions = selected(request, &current)
            .into_iter()
            .filter(is_available)
            .map(|index| (index, at(index).unwrap_or(UNRESOLVED_START)))
            .collect();

        let output = RecordDecoder::new(1, ReadOrder::Partition);
        let scan = Scan::new(
            current,
            positions,
            ReadPurpose::Cursor,
            ReadAllowance::new(1),
            output,
        );

        let mut memory = ResponseMemory::default();
        let never = pin!(pending().fuse());
        // Ignore the result: the next survey of the log bounds finds the record, or reports the failure.
        let _ = timeout_at(
            until,
            self.wait(ActiveRead::new(scan, until), &mut memory, never),
        )
        .await;
    }
}

pub(super) fn head(current: &Topic, generations: Vec<BrowsedTopic>) -> BrowseCursor {
    BrowseCursor {
        topic: Some(current.id),
        generations,
        ..BrowseCursor::new(BrowseKind::Head, StartAt::Earliest)
    }
}

const fn position(partition: PartitionIndex, offset: Offset) -> BrowsePosition {
    BrowsePosition {
        partition,
        offset,
        time: None,
    }
}
