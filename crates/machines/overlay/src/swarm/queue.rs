//! The simulation's event queue.

use alloc::collections::BinaryHeap;
use alloc::vec::Vec;
use core::cmp::{Ordering, Reverse};

use model::Instant;
use sorted::SortedMap;

/// Events are bucketed into time slices of 2¹⁸ ns.
const SLICE_BITS: u32 = 18;

/// A calendar queue for millions of events. Only the current time slice is kept in order.
#[derive(Debug)]
pub(super) struct Queue<T> {
    current: BinaryHeap<Reverse<Event<T>>>,
    slice: u64,
    later: SortedMap<u64, Vec<Reverse<Event<T>>>>,
    /// A sequence number that orders simultaneous events.
    made: u64,
}

#[derive(Debug)]
struct Event<T> {
    at: Instant,
    number: u64,
    what: T,
}

impl<T> Queue<T> {
    pub(super) const fn new() -> Self {
        Self {
            current: BinaryHeap::new(),
            slice: 0,
            later: SortedMap::new(),
            made: 0,
        }
    }

    pub(super) fn push(&mut self, at: Instant, what: T) {
        self.made += 1;
        let number = self.made;
        let event = Reverse(Event { at, number, what });
        let slice = at.as_nanos() >> SLICE_BITS;
        if slice <= self.slice {
            self.current.push(event);
        } else {
            self.later.entry(slice).or_default().push(event);
        }
    }

    pub(super) fn pop_until(&mut self, until: Instant) -> Option<(Instant, T)> {
        if self.current.is_empty() {
            let first = self.later.first_entry()?;
            if *first.key() > until.as_nanos() >> SLICE_BITS {
                return None;
            }
            let (slice, events) = first.remove_entry();
            self.slice = slice;
            self.current = BinaryHeap::from(events);
        }
        let Reverse(next) = self.current.peek()?;
        if next.at > until {
            return None;
        }
        let Reverse(event) = self.current.pop()?;
        Some((event.at, event.what))
    }
}

impl<T> PartialEq for Event<T> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl<T> Eq for Event<T> {}

impl<T> PartialOrd for Event<T> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<T> Ord for Event<T> {
    fn cmp(&self, other: &Self) -> Ordering {
        (self.at, self.number).cmp(&(other.at, other.number))
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use super::*;

    #[test]
    fn events_are_ordered_by_time_then_by_insertion() {
        let mut queue = Queue::new();
        let at = |micros| Instant::ZERO.after(Duration::from_micros(micros));
        let times = [5_000, 70, 5_000, 0, 900_000, 71, 2_000_000];
        for (number, micros) in times.into_iter().enumerate() {
            queue.push(at(micros), number);
        }
        let mut happened = Vec::new();
        while let Some((now, number)) = queue.pop_until(at(1_000_000)) {
            happened.push(number);
            if number == 0 {
                queue.push(now, 7);
                queue.push(now.after(Duration::from_millis(3)), 8);
            }
        }
        assert_eq!(happened, [3, 1, 5, 0, 2, 7, 8, 4]);
        assert_eq!(queue.pop_until(at(2_000_000)), Some((at(2_000_000), 6)));
        assert_eq!(queue.pop_until(Instant::from_nanos(u64::MAX)), None);
    }
}
