//! What time it is by the clocks of several nodes, when any of them may be wrong.
//!
//! Each clock is told as the civil time at which this run of the node began, so that readings of different moments can be
//! compared. The middle one of all is right as long as less than half of them are wrong. A clock that was not heard could
//! say anything; so what comes out is a range, and who asks takes the end on which nothing is lost.

use std::collections::BTreeMap;
use std::time::Duration;

use model::{Instant, NodeId, Timestamp};

/// What was read of the clocks, in milliseconds since 1970.
#[derive(Debug, Clone, Default)]
pub(crate) struct Votes {
    own: Option<Own>,
    others: BTreeMap<NodeId, Heard>,
}

/// When this run began by the clock of this machine. It may be set while the node runs.
#[derive(Debug, Clone, Copy)]
struct Own {
    now: i64,
    earliest: i64,
    latest: i64,
}

/// The same by the clock of another one.
#[derive(Debug, Clone, Copy)]
struct Heard {
    began: i64,
    /// How far off that may be, because of the way there and back.
    error: i64,
}

/// When something was, as far as the clocks agree; `None` for an end that is not known.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Range {
    pub(crate) earliest: Option<Timestamp>,
    pub(crate) latest: Option<Timestamp>,
}

impl Votes {
    /// Reads the clock of this machine. Gives by how much it was set since the last time.
    pub(crate) fn look(&mut self, wall: Timestamp, now: Instant) -> i64 {
        let began = wall.as_millis().saturating_sub(millis(now));
        let before = self.own.unwrap_or(Own {
            now: began,
            earliest: began,
            latest: began,
        });
        self.own = Some(Own {
            now: began,
            earliest: before.earliest.min(began),
            latest: before.latest.max(began),
        });
        began.saturating_sub(before.now)
    }

    /// Another node said what time it is, in answer to a question.
    pub(crate) fn hear(&mut self, node: NodeId, time: Timestamp, asked: Instant, now: Instant) {
        let error = millis(now).saturating_sub(millis(asked)) / 2;
        let began = time.as_millis().saturating_sub(millis(now) - error);
        self.others.insert(node, Heard { began, error });
    }

    /// Forgets nodes that are not among these.
    pub(crate) fn keep(&mut self, nodes: &[NodeId]) {
        self.others.retain(|node, _| nodes.contains(node));
    }

    /// When this run began, if these are the other nodes.
    pub(crate) fn began(&self, others: &[NodeId]) -> Range {
        let heard = || others.iter().map(|node| self.others.get(node));
        let own = self.own.as_ref();
        let earliest = heard().map(|it| it.map(|it| it.began.saturating_sub(it.error)));
        let latest = heard().map(|it| it.map(|it| it.began.saturating_add(it.error)));
        let mut earliest: Vec<_> = earliest.chain([own.map(|own| own.earliest)]).collect();
        let mut latest: Vec<_> = latest.chain([own.map(|own| own.latest)]).collect();
        // One that is not known may be the earliest, or the latest.
        earliest.sort_by_key(|time| time.unwrap_or(i64::MIN));
        latest.sort_by_key(|time| time.unwrap_or(i64::MAX));
        let count = others.len() + 1;
        let of = |times: &[Option<i64>], place: usize| times.get(place).copied().flatten();
        Range {
            earliest: of(&earliest, (count - 1) / 2).and_then(Timestamp::from_millis),
            latest: of(&latest, count / 2).and_then(Timestamp::from_millis),
        }
    }

    /// By how many milliseconds the clock of each node is ahead of those of the others, where that is known; `me` is this
    /// one. Negative if it is behind.
    pub(crate) fn ahead(&self, me: NodeId) -> BTreeMap<NodeId, i64> {
        let own = self.own.map(|own| {
            (
                me,
                Heard {
                    began: own.now,
                    error: 0,
                },
            )
        });
        let all: BTreeMap<NodeId, Heard> = self.others.clone().into_iter().chain(own).collect();
        let ahead = all.iter().filter_map(|(node, heard)| {
            let others = all.iter().filter(|(other, _)| *other != node);
            let mut others: Vec<&Heard> = others.map(|(_, heard)| heard).collect();
            others.sort_by_key(|heard| heard.began);
            let last = others.len().checked_sub(1)?;
            // Between the two in the middle nobody can say who is right.
            let (low, high) = (others.get(last / 2)?, others.get(last.div_ceil(2))?);
            let ahead = match heard.began {
                began if began < low.began => {
                    (began + heard.error + low.error).min(low.began) - low.began
                }
                began if began > high.began => {
                    (began - heard.error - high.error).max(high.began) - high.began
                }
                _ => 0,
            };
            Some((*node, ahead))
        });
        ahead.collect()
    }
}

/// Milliseconds since the run began.
pub(super) fn millis(now: Instant) -> i64 {
    i64::try_from(Duration::from_nanos(now.as_nanos()).as_millis()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Instant = Instant::from_nanos(10_000_000_000);

    fn time(millis: i64) -> Option<Timestamp> {
        Timestamp::from_millis(millis)
    }

    /// Node 0 looks at its clock, and others have told theirs; each as milliseconds ahead of the right time.
    fn votes(own: i64, others: &[Option<i64>]) -> (Votes, Vec<NodeId>) {
        let mut votes = Votes::default();
        votes.look(time(1_010_000 + own).unwrap(), NOW);
        let ids: Vec<NodeId> = (1..=others.len() as u16).map(NodeId).collect();
        for (id, ahead) in ids.iter().zip(others) {
            if let Some(ahead) = ahead {
                votes.hear(*id, time(1_010_000 + ahead).unwrap(), NOW, NOW);
            }
        }
        (votes, ids)
    }

    #[test]
    fn no_single_clock_moves_the_time() {
        let (late, slow) = (Some(3_600_000), Some(-900_000));
        for (own, others, earliest, latest) in [
            // Alone, its own clock is all that there is.
            (5, &[][..], Some(5), Some(5)),
            // Two that differ: it may be either.
            (0, &[late], Some(0), late),
            (0, &[slow], slow, Some(0)),
            (0, &[None], None, None),
            (0, &[Some(3), late], Some(3), Some(3)),
            (3_600_000, &[Some(1), Some(2)], Some(2), Some(2)),
            (-900_000, &[Some(1), Some(2)], Some(1), Some(1)),
            (0, &[None, late], Some(0), late),
            (0, &[None, None], None, None),
            (0, &[Some(1), Some(2), late], Some(1), Some(2)),
            (0, &[Some(1), Some(2), slow], Some(0), Some(1)),
            (0, &[Some(1), Some(2), slow, late], Some(1), Some(1)),
        ] {
            let (votes, ids) = votes(own, others);
            let expected = Range {
                earliest: earliest.and_then(|it| time(1_000_000 + it)),
                latest: latest.and_then(|it| time(1_000_000 + it)),
            };
            assert_eq!(votes.began(&ids), expected, "{own} {others:?}");
        }
    }

    #[test]
    fn the_clock_that_is_off_is_named() {
        for (own, others, expected) in [
            (0, &[][..], &[][..]),
            (9, &[Some(0)], &[9, -9]),
            (9, &[Some(0), Some(0)], &[9, 0, 0]),
            (0, &[Some(0), Some(9)], &[0, 0, 9]),
            (0, &[Some(0), Some(-9)], &[0, 0, -9]),
            (0, &[Some(0), Some(9), Some(0)], &[0, 0, 9, 0]),
        ] {
            let (votes, _) = votes(own, others);
            let ahead: Vec<i64> = votes.ahead(NodeId(0)).into_values().collect();
            assert_eq!(ahead, expected, "{own} {others:?}");
        }
    }

    #[test]
    fn a_clock_that_is_set_while_the_node_runs_is_noticed() {
        let mut votes = Votes::default();
        let later = NOW.after(Duration::from_secs(5));
        assert_eq!(votes.look(time(20_000).unwrap(), NOW), 0);
        assert_eq!(votes.look(time(25_000).unwrap(), later), 0);
        // A machine that has booted in the past learns the time.
        assert_eq!(votes.look(time(9_025_000).unwrap(), later), 9_000_000);
        let expected = Range {
            earliest: time(10_000),
            latest: time(9_010_000),
        };
        assert_eq!(votes.began(&[]), expected);
    }

    #[test]
    fn a_slow_answer_is_no_wrong_clock() {
        let mut votes = Votes::default();
        let asked = NOW;
        let now = NOW.after(Duration::from_secs(4));
        votes.look(time(24_000).unwrap(), now);
        // Read right after the question came, or long after.
        for read in [20_000, 24_000] {
            votes.hear(NodeId(1), time(read).unwrap(), asked, now);
            let ahead: Vec<i64> = votes.ahead(NodeId(0)).into_values().collect();
            assert_eq!(ahead, [0, 0]);
        }
    }
}
