//! Moves a queue to a target offset in each partition. The targets may lie in different links, that is, in the topic or
//! in any of its predecessors.

use broker_api::ReadStart;
use broker_api::error::FetchError;
use broker_topics::chain::{Chain, ChainLog};
use links::prelude::*;
use model::{Offset, PartitionIndex};
use queue::SeekRequest;
use sorted::{SortedMap, SortedSet};
use wire::Cursor;

use crate::ReadService;

/// The range of offsets at which a reader can currently be positioned in a topic.
#[derive(Debug)]
pub struct ChainBounds<'a> {
    chain: &'a Chain,
    /// The logs of all links, oldest link first.
    logs: Vec<BoundedLog>,
}

#[derive(Debug)]
struct BoundedLog {
    log: ChainLog,
    start: Offset,
    end: Offset,
}

impl ReadService {
    /// Returns the bounds of all logs of a topic and its predecessors. Fails unless all leaders respond.
    pub async fn bounds<'a>(&self, chain: &'a Chain) -> Result<ChainBounds<'a>, FetchError> {
        let mut logs = SortedMap::new();
        for index in (0..chain.partitions()).map(PartitionIndex) {
            match chain.logs(index) {
                Ok(found) => logs.extend(found.into_iter().map(|it| (it.id(), it))),
                Err(FetchError::Partition { .. }) => {}
                Err(error) => return Err(error),
            }
        }

        let mut all = Vec::new();
        for link in chain.links() {
            let indexes = Vec::from_iter(link.indexes());
            let starts = self
                .all_positions(link, &indexes, &ReadStart::Earliest)
                .await?;
            let ends = self
                .all_positions(link, &indexes, &ReadStart::Latest)
                .await?;
            let ends = SortedMap::from_iter(ends);
            all.extend(starts.into_iter().filter_map(|(index, start)| {
                let log = logs.remove(&link.partition_id(index))?;
                let end = (*ends.get(&index)?).min(log.span.limit()).max(start);
                Some(BoundedLog { log, start, end })
            }));
        }

        Ok(ChainBounds { chain, logs: all })
    }
}

impl ChainBounds<'_> {
    /// Plans a seek. The cursor goes into the oldest link that has a record at or after a target.
    ///
    /// A partition whose target lies in a later link gets a floor there: the offset at which the queue starts once it
    /// reaches that link. A partition without a target is read from its start.
    pub fn plan_seek(
        &self,
        targets: &SortedMap<PartitionIndex, Offset>,
        moved: &SortedSet<PartitionIndex>,
    ) -> SeekRequest {
        let Self { chain, logs } = self;
        let target = |it: &BoundedLog| targets.get(&it.log.index).copied().unwrap_or_default();
        // A partition that is not moved keeps its position even if that lies before the log's start, so that the queue still
        // counts the lost records.
        let position = |it: &BoundedLog| {
            if moved.contains(&it.log.index) || target(it) <= it.log.first {
                target(it).clamp(it.start, it.end)
            } else {
                it.log.span.clamp(target(it))
            }
        };

        let first = logs
            .iter()
            .position(|it| position(it) < it.end || !it.log.span.is_final());
        let link = first
            .and_then(|at| logs.get(at))
            .map_or(chain.current().id, |it| it.log.topic.id);

        let own = logs.iter().filter(|it| it.log.topic.id == link);
        let later = logs
            .iter()
            .skip(first.unwrap_or(logs.len()))
            .filter(|it| it.log.topic.id != link && position(it) > it.start);
        SeekRequest {
            moved: moved
                .iter()
                .flat_map(|index| chain.log_ids_of(*index))
                .collect(),
            cursor: Cursor::new(link, own.map(|it| (it.log.index, position(it)))),
            floors: later.map(|it| (it.log.id(), position(it))).collect(),
        }
    }
}
