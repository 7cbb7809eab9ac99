//! Tracks the records of a gossip topic that another node has reported, and that this node does not have yet.

use std::sync::atomic::{AtomicBool, Ordering};

use model::{Instant, NodeId, Offset, PartitionIndex};
use parking_lot::Mutex;
use sorted::SortedMap;

use super::Topic;

#[derive(Debug, Default)]
pub struct MissingRecords {
    /// False if `logs` is empty, so that reads of a complete topic take no lock.
    has_any: AtomicBool,
    logs: Mutex<SortedMap<PartitionIndex, LogReports>>,
}

/// A node's report that it has an origin log up to `end`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EndReport {
    pub node: NodeId,
    pub end: Offset,
    pub at: Instant,
}

/// An origin log of which this node lacks records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MissingTail {
    pub index: PartitionIndex,
    /// The node that has the most records of the log.
    pub source: NodeId,
    /// The log's end on that node.
    pub end: Offset,
    /// The time since which this node has known of a record that it still lacks.
    pub since: Instant,
}

#[derive(Debug, Clone, Copy)]
struct LogReports {
    /// An earlier report, which dates the lag of a log that keeps growing.
    oldest: EndReport,
    furthest: EndReport,
}

impl MissingRecords {
    /// Records a report about a log whose local replica ends at `local_end`.
    ///
    /// A lower end replaces a higher one if it comes from the same node, which has then lost records, or if the other
    /// node is down.
    pub fn note(
        &self,
        index: PartitionIndex,
        report: EndReport,
        local_end: Offset,
        is_up: impl Fn(NodeId) -> bool,
    ) {
        let mut logs = self.logs.lock();
        let is_ahead = report.end > local_end;
        match logs.get_mut(&index) {
            Some(known) => {
                let furthest = known.furthest;
                if report.end > furthest.end
                    || report.node == furthest.node
                    || is_ahead && !is_up(furthest.node)
                {
                    known.furthest = report;
                }
                if known.oldest.end <= local_end {
                    known.oldest = known.furthest;
                }
            }
            None if is_ahead => {
                let first = LogReports {
                    oldest: report,
                    furthest: report,
                };
                logs.insert(index, first);
                self.has_any.store(true, Ordering::SeqCst);
            }
            None => {}
        }
    }

    fn tails(&self, local_end: impl Fn(PartitionIndex) -> Offset) -> Vec<MissingTail> {
        if !self.has_any.load(Ordering::SeqCst) {
            return Vec::new();
        }

        let mut logs = self.logs.lock();
        logs.retain(|index, known| local_end(*index) < known.furthest.end);
        self.has_any.store(!logs.is_empty(), Ordering::SeqCst);

        let tails = logs.iter().map(|(index, known)| MissingTail {
            index: *index,
            source: known.furthest.node,
            end: known.furthest.end,
            since: if local_end(*index) < known.oldest.end {
                known.oldest.at
            } else {
                known.furthest.at
            },
        });
        tails.collect()
    }
}

impl Topic {
    /// Returns the origin logs of which another node has reported more records than this node has. Empty in leader
    /// mode.
    pub fn missing_tails(&self) -> Vec<MissingTail> {
        let local_end = |index| self.replica(index).map_or(Offset::ZERO, |it| it.end());
        let state = self.gossip_state();
        state.map_or_else(Vec::new, |it| it.missing.tails(local_end))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOG: PartitionIndex = PartitionIndex(0);

    fn offset(value: u64) -> Offset {
        Offset::new(value).unwrap()
    }

    /// Applies reports of `(node, end)` a nanosecond apart, while node 9 is down. Returns the source, the end and the
    /// number of the report that dates the lag.
    fn tail_after(reports: &[(u16, u64)], local_end: u64) -> Option<(u16, u64, u64)> {
        let missing = MissingRecords::default();
        for (at, &(node, end)) in (0..).zip(reports) {
            let report = EndReport {
                node: NodeId(node),
                end: offset(end),
                at: Instant::from_nanos(at),
            };
            missing.note(LOG, report, offset(2), |it| it != NodeId(9));
        }
        let tail = missing.tails(|_| offset(local_end)).pop()?;
        Some((tail.source.0, tail.end.get(), tail.since.as_nanos()))
    }

    #[test]
    fn the_furthest_live_node_is_the_source() {
        assert_eq!(tail_after(&[(1, 2)], 2), None);
        assert_eq!(tail_after(&[(1, 5), (2, 7), (3, 6)], 2), Some((2, 7, 0)));
        assert_eq!(tail_after(&[(1, 5), (2, 7)], 5), Some((2, 7, 1)));
        assert_eq!(tail_after(&[(1, 5), (2, 7)], 7), None);
        assert_eq!(tail_after(&[(9, 7), (2, 5)], 2), Some((2, 5, 0)));
        assert_eq!(tail_after(&[(9, 7), (2, 2)], 2), Some((9, 7, 0)));
    }

    #[test]
    fn a_source_that_has_lost_its_records_withdraws_them() {
        assert_eq!(tail_after(&[(1, 5), (1, 2)], 2), None);
    }
}
