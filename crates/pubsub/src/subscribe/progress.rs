//! How far the reader behind a pipe has come, as a member of a group must know it.
//!
//! Nobody tells when a message is finished, but a reader that works through what it has takes more only then. So it is
//! given little at once: a burst, and the next one when that is taken. A reader that takes a burst has finished the one before.
//! Bursts grow as long as the reader comes back quickly. The last burst is [in hand](Progress::in_hand) until the reader
//! comes back for more.

use std::collections::BTreeSet;
use std::time::Duration;

use model::{Offset, PartitionIndex};
use tokio::time::Instant;
use wire::cursor::Cursor;

use super::membership::go_on;

/// A reader that comes back so soon gets twice as much next time. One that lets a burst lie for longer gets one message.
const QUICK: Duration = Duration::from_millis(10);
/// Most messages at once.
const BURST_MAX: usize = 4096;

/// Places in the topic, each further than the next.
#[derive(Debug)]
pub(super) struct Progress {
    /// Behind all that was fetched.
    pub(super) fetched: Option<Cursor>,
    /// Behind what the reader was offered, and since when.
    offered: Option<(Cursor, Instant)>,
    /// Behind what it has taken, and since when it holds that.
    in_hand: Option<(Cursor, Instant)>,
    /// Behind what it has finished.
    finished: Option<Cursor>,
    /// Behind what the group knows to be finished.
    committed: Option<Cursor>,
    burst: usize,
    /// When the reader took something last.
    last_taken: Option<Instant>,
}

impl Progress {
    /// A reader that has been given nothing.
    pub(super) const fn new() -> Self {
        Self {
            fetched: None,
            offered: None,
            in_hand: None,
            finished: None,
            committed: None,
            burst: 1,
            last_taken: None,
        }
    }

    /// How many messages the reader is offered next at most.
    pub(super) const fn burst(&self) -> usize {
        self.burst
    }

    /// The same while it has these many to come. The last one goes alone: when that is taken, only that is in hand, however
    /// long nothing follows.
    pub(super) fn burst_of(&self, count: usize) -> usize {
        self.burst.min(count.saturating_sub(1)).max(1)
    }

    /// The place behind everything offered before, to be moved on by the next burst.
    pub(super) fn last_offered(&self) -> Option<Cursor> {
        let topic = self.fetched.as_ref()?.topic();
        let known = self.offered.as_ref().or(self.in_hand.as_ref());
        let known = known.map(|(place, _)| place).or(self.finished.as_ref());
        let known = known.filter(|known| known.topic() == topic);
        Some(known.map_or_else(|| Cursor::new(topic, []), Cursor::clone))
    }

    /// Everything before this place was fetched, by a poll that went on `after` another one.
    pub(super) fn fetch(&mut self, mut up_to: Cursor, after: Option<&Cursor>) {
        go_on(&mut up_to, after);
        self.fetched = Some(up_to);
    }

    /// There was nothing for the reader on the way.
    pub(super) fn pass_over(&mut self) {
        match &mut self.in_hand {
            Some((taken, _)) => {
                if let Some(fetched) = &self.fetched {
                    taken.clone_from(fetched);
                }
            }
            None => self.finished.clone_from(&self.fetched),
        }
    }

    /// The reader is given everything before this place.
    pub(super) fn offer(&mut self, up_to: Cursor, now: Instant) {
        self.offered = Some((up_to, now));
    }

    /// It has taken everything offered.
    pub(super) fn taken(&mut self, now: Instant) {
        let Some((taken, offered)) = self.offered.take() else {
            return;
        };
        if let Some(last) = self.last_taken.replace(now) {
            let time = now.duration_since(last);
            if now.duration_since(offered) >= QUICK {
                self.burst = 1;
            } else if time < QUICK {
                self.burst = (self.burst * 2).min(BURST_MAX);
            }
        }
        if let Some((finished, _)) = self.in_hand.replace((taken, now)) {
            self.finished = Some(finished);
        }
    }

    /// Since when the reader has held what it has not finished.
    pub(super) fn in_hand_since(&self) -> Option<Instant> {
        self.in_hand.as_ref().map(|(_, since)| *since)
    }

    /// Everything taken is finished.
    pub(super) fn finish(&mut self) {
        if let Some((taken, _)) = self.in_hand.take() {
            self.finished = Some(taken);
        }
    }

    /// What the group is to be told.
    pub(super) fn news(&self) -> Option<&Cursor> {
        let finished = self.finished.as_ref();
        finished.filter(|_| self.finished != self.committed)
    }

    pub(super) fn committed(&mut self, what: Option<Cursor>) {
        if what.is_some() {
            self.committed = what;
        }
    }

    /// Where to read on, if not at the group's commits.
    pub(super) fn ahead(&self) -> Option<&Cursor> {
        self.in_hand.as_ref().and(self.fetched.as_ref())
    }

    /// Others have all but these partitions now, and show what was not finished of them.
    pub(super) fn keep(&mut self, held: &BTreeSet<PartitionIndex>) {
        let given = [&mut self.offered, &mut self.in_hand].into_iter().flatten();
        let given = given.map(|(place, _)| place);
        let places = [&mut self.fetched, &mut self.finished]
            .into_iter()
            .flatten();
        for place in places.chain(given) {
            let kept = place.positions().iter().copied();
            let kept = kept.filter(|(index, _)| held.contains(index));
            *place = Cursor::new(place.topic(), kept);
        }
    }

    /// The group goes on from its commits, whatever was fetched.
    pub(super) fn forget(&mut self) {
        *self = Self {
            burst: self.burst,
            last_taken: self.last_taken,
            ..Self::new()
        };
    }
}

/// Moves a place behind one message.
pub(super) fn pass(place: &mut Cursor, partition: u32, offset: u64) {
    if let Some(next) = Offset::new(offset.saturating_add(1)) {
        place.set(PartitionIndex(partition), next);
    }
}

#[cfg(test)]
mod tests {
    use model::TopicId;

    use super::*;

    fn place(next: u64) -> Cursor {
        let next = Offset::new(next).unwrap();
        Cursor::new(TopicId::from_bytes([7; 16]), [(PartitionIndex(0), next)])
    }

    /// A reader that takes each burst so long after the one before. How large the bursts become.
    fn bursts(times: &[u64]) -> (Progress, Instant, Vec<usize>) {
        let (mut progress, mut now) = (Progress::new(), Instant::now());
        let mut at = 0;
        let sizes = times.iter().map(|time| {
            at += 1;
            progress.offer(place(at), now);
            now += Duration::from_millis(*time);
            progress.taken(now);
            progress.burst()
        });
        let sizes = sizes.collect();
        (progress, now, sizes)
    }

    #[test]
    fn a_burst_is_finished_when_the_next_is_taken() {
        let (mut progress, _, _) = bursts(&[0]);
        assert_eq!(progress.news(), None);
        progress.offer(place(2), Instant::now());
        assert_eq!(progress.news(), None, "it is only offered");
        progress.taken(Instant::now());
        assert_eq!(progress.news(), Some(&place(1)));
        progress.committed(Some(place(1)));
        assert_eq!(progress.news(), None);
        progress.finish();
        assert_eq!(progress.news(), Some(&place(2)));
    }

    #[test]
    fn a_quick_reader_gets_more_at_once() {
        assert_eq!(bursts(&[0, 1, 1, 1, 20, 1]).2, [1, 2, 4, 8, 1, 2]);
        assert_eq!(bursts(&[1; 30]).2.last(), Some(&BURST_MAX));
    }

    #[test]
    fn the_last_message_goes_alone() {
        let (progress, ..) = bursts(&[0, 1, 1]);
        let cases = [(1, 1), (2, 1), (4, 3), (5, 4), (100, 4)];
        for (count, expected) in cases {
            assert_eq!(progress.burst_of(count), expected, "{count}");
        }
    }

    #[test]
    fn what_is_in_hand_stays_open_until_the_reader_asks_for_more() {
        let (mut progress, taken, _) = bursts(&[0, 1]);
        progress.committed(Some(place(1)));
        assert_eq!(progress.in_hand_since(), Some(taken));
        assert_eq!(progress.news(), None);
        progress.finish();
        assert_eq!(
            (progress.in_hand_since(), progress.news()),
            (None, Some(&place(2)))
        );
    }

    #[test]
    fn what_others_have_now_is_fetched_again_if_it_comes_back() {
        let mut progress = Progress::new();
        let mut fetched = place(5);
        pass(&mut fetched, 3, 8);
        progress.fetched = Some(fetched);
        progress.keep(&BTreeSet::from([PartitionIndex(0)]));
        assert_eq!(progress.fetched, Some(place(5)));
    }
}
