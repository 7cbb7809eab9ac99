//! Replay detection with a sliding window per sender.

use model::BootId;
use model::limits::DATAGRAM_SENDERS_MAX;
use sorted::SortedMap;

const WORDS: usize = 16;
const WINDOW: u64 = WORDS as u64 * 64;

#[derive(Debug, Default)]
pub(super) struct ReplayFilter {
    windows: SortedMap<BootId, Window>,
    /// A logical clock for evicting the least recently seen sender.
    clock: u64,
}

/// A bitmap of one sender's last `WINDOW` sequence numbers, up to `highest`. Number `n` is bit `n % WINDOW`.
#[derive(Debug)]
struct Window {
    highest: u64,
    seen: [u64; WORDS],
    last_seen: u64,
}

impl ReplayFilter {
    /// Records a sequence number and returns whether it is new. Numbers older than the window count as replays.
    pub(super) fn is_new(&mut self, sender: BootId, sequence: u64) -> bool {
        self.clock += 1;
        if !self.windows.contains_key(&sender) && self.windows.len() >= DATAGRAM_SENDERS_MAX {
            self.evict_oldest();
        }
        let window = self.windows.entry(sender).or_insert(Window {
            highest: 0,
            seen: [0; WORDS],
            last_seen: 0,
        });
        window.last_seen = self.clock;
        window.is_new(sequence)
    }

    fn evict_oldest(&mut self) {
        let silent = self
            .windows
            .iter()
            .min_by_key(|(_, window)| window.last_seen);
        if let Some(sender) = silent.map(|(sender, _)| *sender) {
            self.windows.remove(&sender);
        }
    }
}

impl Window {
    fn is_new(&mut self, sequence: u64) -> bool {
        if sequence == 0 || self.highest.saturating_sub(sequence) >= WINDOW {
            return false;
        }
        if sequence > self.highest {
            self.advance(sequence);
        }
        let (word, bit) = place(sequence);
        let Some(word) = self.seen.get_mut(word) else {
            return false;
        };
        let is_new = *word & bit == 0;
        *word |= bit;
        is_new
    }

    fn advance(&mut self, sequence: u64) {
        if sequence - self.highest >= WINDOW {
            self.seen = [0; WORDS];
        } else {
            for skipped in self.highest + 1..=sequence {
                let (word, bit) = place(skipped);
                if let Some(word) = self.seen.get_mut(word) {
                    *word &= !bit;
                }
            }
        }
        self.highest = sequence;
    }
}

fn place(sequence: u64) -> (usize, u64) {
    let place = sequence % WINDOW;
    ((place / 64) as usize, 1 << (place % 64))
}

#[cfg(test)]
mod tests {

    use proptest::prelude::*;
    use sorted::SortedSet;

    use super::*;

    proptest! {
        /// Compares the window with a model that keeps every number in a set.
        #[test]
        fn the_window_matches_a_set_model(steps in prop::collection::vec((0u64..1500, any::<bool>()), 1..400)) {
            let mut window = Window { highest: 0, seen: [0; WORDS], last_seen: 0 };
            let mut seen = SortedSet::new();
            let mut highest = 0u64;
            for (distance, ahead) in steps {
                let number = if ahead { highest + distance } else { highest.saturating_sub(distance) };
                let expected = number > 0 && number + WINDOW > highest && !seen.contains(&number);
                prop_assert_eq!(window.is_new(number), expected, "{} after {}", number, highest);
                if expected {
                    seen.insert(number);
                    highest = highest.max(number);
                }
            }
        }
    }

    #[test]
    fn the_largest_sequence_number_does_not_overflow() {
        let mut senders = ReplayFilter::default();
        let sender = BootId::from_bytes([1; 16]);
        assert!(senders.is_new(sender, u64::MAX));
        assert!(!senders.is_new(sender, u64::MAX));
        assert!(senders.is_new(sender, u64::MAX - 1));
        assert!(!senders.is_new(sender, 7));
    }

    #[test]
    fn the_least_recently_seen_sender_is_evicted() {
        let mut senders = ReplayFilter::default();
        let name = |n: usize| BootId::from_bytes((n as u128).to_be_bytes());
        for n in 0..DATAGRAM_SENDERS_MAX {
            assert!(senders.is_new(name(n), 1));
        }
        assert!(senders.is_new(name(0), 2));
        assert!(senders.is_new(name(DATAGRAM_SENDERS_MAX), 1));
        assert_eq!(senders.windows.len(), DATAGRAM_SENDERS_MAX);
        assert!(!senders.is_new(name(0), 2));
        assert!(senders.is_new(name(1), 1), "forgotten");
    }
}
