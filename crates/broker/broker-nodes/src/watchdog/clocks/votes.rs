//! Estimates the time from several clocks, any of which may be wrong.
//!
//! Each reading is converted to the wall-clock time at which this process started, so that readings from different
//! moments are comparable. The median is right while fewer than half of the clocks are wrong. A clock without a reading
//! could have any value, so the result is a range, and callers use the bound that cannot lose data.

use std::time::Duration;

use model::{Instant, NodeId, Timestamp};
use sorted::{Order as _, SortedMap};

/// The clock readings, in milliseconds since the Unix epoch.
#[derive(Debug, Clone, Default)]
pub(crate) struct ClockVotes {
    own: Option<LocalClockReading>,
    others: SortedMap<NodeId, RemoteClockReading>,
}

/// The process's start time by the local clock: the current value, and its extremes if the clock has jumped.
#[derive(Debug, Clone, Copy)]
struct LocalClockReading {
    now: i64,
    earliest: i64,
    latest: i64,
}

/// This process's start time by another node's clock.
#[derive(Debug, Clone, Copy)]
struct RemoteClockReading {
    began: i64,
    /// The uncertainty: half the round-trip time.
    error: i64,
}

/// Bounds on a point in time; `None` for an unknown bound.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TimeBounds {
    pub earliest: Option<Timestamp>,
    pub(crate) latest: Option<Timestamp>,
}

impl ClockVotes {
    /// Records a reading of the local clock. Returns how many milliseconds it has jumped since the last reading.
    pub(crate) fn record_local(&mut self, wall: Timestamp, now: Instant) -> i64 {
        let began = wall.as_millis().saturating_sub(millis(now));
        let own = self.own.get_or_insert(LocalClockReading {
            now: began,
            earliest: began,
            latest: began,
        });
        own.earliest = own.earliest.min(began);
        own.latest = own.latest.max(began);
        began.saturating_sub(std::mem::replace(&mut own.now, began))
    }

    /// Records another node's time, from a request that was sent at `asked` and answered at `now`.
    pub(crate) fn record_remote(
        &mut self,
        node: NodeId,
        time: Timestamp,
        asked: Instant,
        now: Instant,
    ) {
        let error = millis(now).saturating_sub(millis(asked)) / 2;
        let began = time.as_millis().saturating_sub(millis(now) - error);
        self.others
            .insert(node, RemoteClockReading { began, error });
    }

    pub(crate) fn keep(&mut self, nodes: &[NodeId]) {
        self.others.retain(|node, _| nodes.contains(node));
    }

    /// Returns bounds on this process's start time, from the local clock and the clocks of `others`.
    pub(crate) fn began(&self, others: &[NodeId]) -> TimeBounds {
        let own = self.own.map(|own| (own.earliest, own.latest));
        let (earliest, latest) = self.median(own, others);
        TimeBounds {
            earliest: earliest.and_then(Timestamp::from_millis),
            latest: latest.and_then(Timestamp::from_millis),
        }
    }

    /// Like [`Self::began`], but uses the bounds `own` for the local clock. Returns `None` if either resulting bound is
    /// unknown, or if the first comparison has not begun.
    pub(crate) fn began_given(&self, own: (i64, i64), others: &[NodeId]) -> Option<(i64, i64)> {
        let (earliest, latest) = self.median(Some(own), others);
        earliest.zip(latest).filter(|_| self.own.is_some())
    }

    pub(crate) fn has_reading(&self, node: NodeId) -> bool {
        self.others.contains_key(&node)
    }

    fn median(&self, own: Option<(i64, i64)>, others: &[NodeId]) -> (Option<i64>, Option<i64>) {
        let reading = || others.iter().map(|node| self.others.get(node));
        let earliest = reading().map(|it| it.map(|it| it.began.saturating_sub(it.error)));
        let latest = reading().map(|it| it.map(|it| it.began.saturating_add(it.error)));
        let mut earliest: Vec<_> = earliest.chain([own.map(|own| own.0)]).collect();
        let mut latest: Vec<_> = latest.chain([own.map(|own| own.1)]).collect();
        // Assume the worst case for a missing reading: earliest for the lower bound, latest for the upper.
        for (times, missing) in [(&mut earliest, i64::MIN), (&mut latest, i64::MAX)] {
            times.order_by(|a, b| a.unwrap_or(missing).cmp(&b.unwrap_or(missing)));
        }
        let count = others.len() + 1;
        let of = |times: &[Option<i64>], place: usize| times.get(place).copied().flatten();
        (of(&earliest, (count - 1) / 2), of(&latest, count / 2))
    }

    /// Returns how many milliseconds each node's clock is ahead of the median of the other clocks; negative if behind.
    pub(crate) fn ahead(&self, me: NodeId) -> SortedMap<NodeId, i64> {
        let mut all = self.others.clone();
        if let Some(LocalClockReading { now: began, .. }) = self.own {
            all.insert(me, RemoteClockReading { began, error: 0 });
        }
        let ahead = all.iter().filter_map(|(node, reading)| {
            let others = all.iter().filter(|(other, _)| *other != node);
            let mut others: Vec<&RemoteClockReading> = others.map(|(_, reading)| reading).collect();
            others.order_by(|a, b| a.began.cmp(&b.began));
            let last = others.len().checked_sub(1)?;
            // With an even number of other clocks, any value between the middle two counts as the median.
            let low = others.get(last / 2)?;
            let high = others.get(last.div_ceil(2))?;
            let ahead = match reading.began {
                began if began < low.began => {
                    (began + reading.error + low.error).min(low.began) - low.began
                }
                began if began > high.began => {
                    (began - reading.error - high.error).max(high.began) - high.began
                }
                _ => 0,
            };
            Some((*node, ahead))
        });
        SortedMap::from_iter(ahead)
    }
}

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

    /// Returns node 0's readings. Arguments are milliseconds ahead of the true time; `None` is a missing reading.
    fn votes(own: i64, others: &[Option<i64>]) -> (ClockVotes, Vec<NodeId>) {
        let mut votes = ClockVotes::default();
        votes.record_local(time(1_010_000 + own).unwrap(), NOW);
        let ids: Vec<NodeId> = (1..=others.len() as u16).map(NodeId).collect();
        for (id, ahead) in ids.iter().zip(others) {
            if let Some(ahead) = ahead {
                votes.record_remote(*id, time(1_010_000 + ahead).unwrap(), NOW, NOW);
            }
        }
        (votes, ids)
    }

    #[test]
    fn one_skewed_clock_does_not_move_the_cluster_time() {
        let late = Some(3_600_000);
        let slow = Some(-900_000);
        for (own, others, earliest, latest) in [
            // A single node has only its own clock.
            (5, &[][..], Some(5), Some(5)),
            // Of two clocks that disagree, either may be right.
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
            let expected = TimeBounds {
                earliest: earliest.and_then(|it| time(1_000_000 + it)),
                latest: latest.and_then(|it| time(1_000_000 + it)),
            };
            assert_eq!(votes.began(&ids), expected, "{own} {others:?}");
        }
    }

    #[test]
    fn a_skewed_clock_is_reported() {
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
    fn a_jump_of_the_local_clock_is_detected() {
        let mut votes = ClockVotes::default();
        let later = NOW.after(Duration::from_secs(5));
        assert_eq!(votes.record_local(time(20_000).unwrap(), NOW), 0);
        assert_eq!(votes.record_local(time(25_000).unwrap(), later), 0);
        // The machine booted with a clock in the past, which is now corrected.
        assert_eq!(
            votes.record_local(time(9_025_000).unwrap(), later),
            9_000_000
        );
        let expected = TimeBounds {
            earliest: time(10_000),
            latest: time(9_010_000),
        };
        assert_eq!(votes.began(&[]), expected);
    }

    #[test]
    fn latency_is_not_mistaken_for_skew() {
        let mut votes = ClockVotes::default();
        let asked = NOW;
        let now = NOW.after(Duration::from_secs(4));
        votes.record_local(time(24_000).unwrap(), now);
        // The remote clock may be read at either end of the round trip.
        for read in [20_000, 24_000] {
            votes.record_remote(NodeId(1), time(read).unwrap(), asked, now);
            let ahead: Vec<i64> = votes.ahead(NodeId(0)).into_values().collect();
            assert_eq!(ahead, [0, 0]);
        }
    }
}
