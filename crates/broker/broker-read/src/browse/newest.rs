//! Finds the position before the last N records of a topic, by browsing backwards.

use std::time::Duration;

use broker_api::error::{FetchError, Outage};
use broker_api::{
    BrowseRequest, BrowsedRecord, KeyFilter, ReadAllowance, ReadMode, ReadStart, SearchFilter,
    cursor_at,
};
use futures_util::future::BoxFuture;
use model::{PartitionIndex, StartAt, TopicName};
use tokio::time::Instant;
use wire::cursor::{BrowseCursor, BrowseKind, Cursor};

use crate::ReadService;

/// The timeout of a search by key, after which it uses the matches found so far.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(5);

impl ReadService {
    /// Returns the cursor from which a read gets the newest `count` records that match, and then all later ones.
    pub fn before_last<'a>(
        &'a self,
        topic: &'a TopicName,
        partitions: Option<Vec<PartitionIndex>>,
        count: usize,
        filter: Option<KeyFilter>,
        mode: ReadMode,
    ) -> BoxFuture<'a, Result<Cursor, FetchError>> {
        let request = BrowseRequest {
            topic: topic.clone(),
            cursor: BrowseCursor::new(BrowseKind::Newest, StartAt::Latest),
            partitions,
            search: filter.map(SearchFilter::Key),
            max_records: count,
            max_bytes: ReadAllowance::default(),
            truncate: Some(0),
            wait: Duration::ZERO,
            mode,
        };
        Box::pin(async move {
            match self.search_backwards(request).await {
                Ok(Some(cursor)) => Ok(cursor),
                Ok(None) | Err(FetchError::UnknownTopic(_)) => {
                    self.resolve(topic, ReadStart::Earliest, mode, None).await
                }
                Err(error) => Err(error),
            }
        })
    }

    /// Browses backwards until it has found the requested number of records, and returns the cursor before them.
    /// Returns `None` if the read must begin at the first record.
    async fn search_backwards(
        &self,
        mut request: BrowseRequest,
    ) -> Result<Option<Cursor>, FetchError> {
        let until = Instant::now() + SEARCH_TIME_MAX;
        // The start cursor: the topic's end at the first page, rewound to before the records found so far. It is `None`
        // once the search involves a predecessor.
        let mut start = None;
        loop {
            let page = self.page(&request).await?;
            // Fail if a partition is unavailable, because it may have the newest records.
            if let Some(outage) = page.unavailable.first() {
                return Err(FetchError::LeaderUnavailable(match outage.node {
                    Some(_) => Outage::LeaderTimeout,
                    None => Outage::NoLeader,
                }));
            }
            if let (None, [current]) = (request.cursor.topic, page.head.generations.as_slice()) {
                start = Some(cursor_at(current));
            }
            let found = page.records.iter().map(|it| &it.delivered);
            start = start
                .filter(|start| page.records.iter().all(|it| it.topic == start.topic()))
                .map(|start| start.before(found.map(|it| (it.partition, it.offset))));

            // Count a retried message only once, because the reader gets only one copy of it.
            let counted = page.records.iter().filter(|it| !self.is_second_copy(it));
            request.max_records = request.max_records.saturating_sub(counted.count());
            let is_late = request.search.is_some() && Instant::now() >= until;
            match page.next {
                Some(next) if request.max_records > 0 && !is_late => request.cursor = next,
                next => return Ok(start.or_else(|| next?.generations.last().map(cursor_at))),
            }
        }
    }

    fn is_second_copy(&self, record: &BrowsedRecord) -> bool {
        let spot = (record.delivered.partition, record.delivered.offset);
        let topic = self.topics.by_id(record.topic);
        topic.is_some_and(|it| it.has_primary_copy(spot, None))
    }
}
