//! The position of a read in one partition of a chain.

use std::sync::Arc;

use broker_api::error::{FetchError, Outage};
use broker_api::{ChainPosition, ChainReadResult, Isolation, is_unresolved};
use broker_topics::chain::{Chain, ChainLog};
use model::Offset;
use wire::Batch;

use super::bounds::ReadableRanges;
use super::links::LinkPartitionResult;

#[derive(Debug)]
pub(super) struct PartitionReader {
    pub(super) chain: Arc<Chain>,
    pub(super) requested: ChainPosition,
    /// The partition's logs, oldest first.
    pub(super) logs: Vec<ChainLog>,
    /// The index of the log to read; `None` if no log has anything at or after the position.
    current: Option<usize>,
    /// The offset at which the next round of the read begins.
    pub(super) position: Offset,
    /// The result of the latest round.
    pub(super) part: LinkPartitionResult,
}

impl PartitionReader {
    pub(super) fn new(chain: &Arc<Chain>, requested: ChainPosition) -> Self {
        Self {
            chain: Arc::clone(chain),
            requested,
            logs: Vec::new(),
            current: None,
            position: requested.offset,
            part: LinkPartitionResult::default(),
        }
    }

    pub(super) fn log(&self) -> Option<&ChainLog> {
        self.logs.get(self.current?)
    }

    pub(super) fn has_local_records(&self) -> bool {
        let replica = self.log().and_then(|it| it.topic.in_sync_replica(it.index));
        replica.is_some_and(|it| self.position < it.end())
    }

    pub(super) fn earlier_logs(&self) -> &[ChainLog] {
        let earlier = self.current.and_then(|at| self.logs.get(..at));
        earlier.unwrap_or_default()
    }

    /// Begins a round: finds the log to read, and advances the position past the unused offsets before that log.
    pub(super) fn locate(&mut self) {
        let located = self.chain.logs(self.requested.partition).and_then(|logs| {
            self.logs = logs;
            self.find_log()
        });
        self.current = located.as_ref().ok().copied().flatten();
        self.part = LinkPartitionResult {
            next: self.position,
            error: located.err(),
            ..LinkPartitionResult::default()
        };
    }

    fn find_log(&mut self) -> Result<Option<usize>, FetchError> {
        let found = self
            .logs
            .iter()
            .position(|it| it.span.continues_at(self.position));
        let Some(log) = found.map_or_else(|| self.logs.last(), |at| self.logs.get(at)) else {
            return Ok(None);
        };
        if found.is_none() && !log.span.is_final() && !is_unresolved(self.position) {
            // The position lies in a successor whose start this node does not know yet.
            return Err(FetchError::Unavailable(Outage::CatalogBehind));
        }
        self.position = over_unused(log, self.position.max(log.first));
        let is_beyond = final_end(log).is_some_and(|end| self.position > end);
        if is_beyond || is_unresolved(self.position) {
            return Err(FetchError::OutOfRange {
                partition: log.index,
                wanted: self.position,
                start: log.first,
                end: final_end(log).unwrap_or(log.first),
            });
        }
        Ok(found)
    }

    /// Advances the position if this round has found no batches, but the next round may find some at the new position.
    /// Returns true if the position has changed.
    pub(super) fn move_on(&mut self) -> bool {
        let Some(log) = self.log().filter(|_| self.part.batches.is_empty()) else {
            return false;
        };
        let next = match self.part.error {
            Some(FetchError::Damaged { at, resume_at, .. }) if resume_at > self.part.next => {
                let topic = &log.topic.name;
                let index = log.index;
                tracing::error!(%topic, %index, %at, %resume_at, "damaged records");
                resume_at
            }
            None if !log.span.continues_at(self.part.next) => self.part.next,
            _ => return false,
        };
        self.position = next;
        true
    }

    /// Returns the start of the current log if the last round failed because the position lies before that start.
    pub(super) fn missed_start(&self) -> Option<Offset> {
        match self.part.error {
            Some(FetchError::OutOfRange { wanted, start, .. }) if wanted < start => Some(start),
            _ => None,
        }
    }

    pub(super) fn is_beyond_end(&self) -> bool {
        matches!(self.part.error, Some(FetchError::OutOfRange { wanted, end, .. }) if wanted > end)
    }

    /// Returns the partition's last log, if the response needs its bounds. Returns `None` if that log's end is final.
    pub(super) fn last_open_log(&self) -> Option<&ChainLog> {
        let has_bounds = matches!(self.part.error, None | Some(FetchError::OutOfRange { .. }));
        let last = self.logs.last();
        last.filter(|log| has_bounds && !log.span.is_final())
    }

    pub(super) fn into_part(self, bounds: &ReadableRanges) -> Result<ChainReadResult, FetchError> {
        let start = bounds.start_at_least(&self.logs);
        let end = match self.logs.last().map(|last| (last, bounds.end(last))) {
            Some((_, Ok(end))) => Ok(end),
            // A predecessor stays readable while the leader of the last link is down.
            Some((last, Err(_))) if self.position < last.first => Ok(last.first),
            Some((_, Err(error))) => Err(error),
            None => Ok(start),
        };

        let watermarks_of = |log: &ChainLog| {
            let reported = bounds.watermarks.get(&log.id()).copied();
            reported.or_else(|| log.topic.in_sync_replica(log.index)?.watermarks())
        };
        let watermarks = self.logs.last().and_then(watermarks_of);

        // A transaction that is open in a predecessor also blocks committed reads of the later links.
        let held_from = self
            .log()
            .filter(|it| it.span.is_final())
            .and_then(watermarks_of)
            .filter(|it| it.stable < it.high)
            .map(|it| it.stable);

        let LinkPartitionResult { batches, next, .. } = self.part;
        match self.part.error {
            None => {
                // The local replica of an origin log may end before a position that the reader has reached on another
                // node.
                let visible = end?.max(next);
                let (end, stable_end) = match watermarks {
                    Some(it) if bounds.isolation == Isolation::Committed => {
                        (it.high.max(visible), visible)
                    }
                    Some(it) => (visible, it.stable.min(visible)),
                    None => (visible, visible),
                };
                let stable_end = match held_from {
                    Some(at) if bounds.isolation == Isolation::Committed => at.max(next),
                    held_from => held_from.unwrap_or(stable_end),
                };

                Ok(ChainReadResult {
                    batches: batches.into_iter().map(Batch::without_signature).collect(),
                    next,
                    start,
                    end,
                    stable_end,
                })
            }
            Some(FetchError::OutOfRange { partition, .. }) => Err(FetchError::OutOfRange {
                partition,
                wanted: self.requested.offset,
                start,
                end: end?,
            }),
            Some(error) => Err(error),
        }
    }
}

/// Returns the highest valid position in a log, or `None` if only a read from the log's leader can tell. The end of an open
/// origin log is known only on the node that writes it.
fn final_end(log: &ChainLog) -> Option<Offset> {
    log.span.end().or_else(|| {
        let own = log.topic.as_gossip()?.own_log()?;
        (own.id.index == log.index).then(|| own.end().max(log.first))
    })
}

/// Advances a position to the start of an origin log if the offsets in between never held a record.
fn over_unused(log: &ChainLog, position: Offset) -> Offset {
    let replica = log.topic.replica(log.index);
    let Some(replica) = replica.filter(|it| position < it.start()) else {
        return position;
    };
    let start = replica.start();
    let skipped = replica.origin.skipped.ranges();
    let covers = |(from, to): &(Offset, Offset)| *from <= position && start <= *to;
    if skipped.iter().any(covers) {
        start
    } else {
        position
    }
}
