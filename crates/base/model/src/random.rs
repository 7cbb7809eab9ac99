//! The entropy trait and a seeded pseudorandom generator.

use core::fmt;
use core::time::Duration;

/// A source of random bytes. Tests and the simulator use a seeded implementation.
pub trait Entropy: fmt::Debug + Send + Sync + 'static {
    fn fill(&self, bytes: &mut [u8]);

    fn u64(&self) -> u64 {
        let mut bytes = [0; 8];
        self.fill(&mut bytes);
        u64::from_be_bytes(bytes)
    }

    fn id(&self) -> [u8; 16] {
        let mut bytes = [0; 16];
        self.fill(&mut bytes);
        bytes
    }
}

/// SplitMix64 (Steele, Lea and Flood, 2014). A seed yields the same sequence on every machine, and no number repeats
/// within 2⁶⁴ draws. Not suitable for secrets.
#[derive(Debug, Clone)]
pub struct Rng {
    state: u64,
}

impl Rng {
    pub const fn new(seed: u64) -> Self {
        Self { state: seed }
    }

    pub const fn next(&mut self) -> u64 {
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        mix(self.state)
    }

    #[must_use]
    pub const fn fork(&mut self) -> Self {
        Self::new(self.next())
    }

    pub fn fill(&mut self, bytes: &mut [u8]) {
        for chunk in bytes.chunks_mut(8) {
            for (to, from) in chunk.iter_mut().zip(self.next().to_be_bytes()) {
                *to = from;
            }
        }
    }

    /// Returns a number in `[0, 1)`.
    pub fn fraction(&mut self) -> f64 {
        (self.next() >> 11) as f64 / (1_u64 << 53) as f64
    }

    pub const fn index(&mut self, len: usize) -> usize {
        ((self.next() as u128 * len as u128) >> 64) as usize
    }

    /// Returns a duration in `min..=max`, in steps of a millisecond.
    pub fn between(&mut self, min: Duration, max: Duration) -> Duration {
        let span = usize::try_from(max.saturating_sub(min).as_millis()).unwrap_or(usize::MAX);
        min + Duration::from_millis(self.index(span.saturating_add(1)) as u64)
    }

    /// Returns a number in `0..bound`, or 0 if `bound` is 0.
    pub const fn below(&mut self, bound: u64) -> u64 {
        let bits = self.next();
        // The modulo bias is negligible.
        match bits.checked_rem(bound) {
            Some(rest) => rest,
            None => 0,
        }
    }

    pub const fn chance(&mut self, percent: u64) -> bool {
        self.below(100) < percent
    }

    pub fn pick<'a, T>(&mut self, items: &'a [T]) -> Option<&'a T> {
        let index = self.below(items.len() as u64);
        items.get(usize::try_from(index).ok()?)
    }
}

/// Applies the SplitMix64 finalizer (constants of Stafford's variant 13), a permutation in which each input bit flips
/// about half of the output bits.
///
/// This function must never change: replica placement and membership fingerprints depend on it.
pub const fn mix(mut value: u64) -> u64 {
    value = (value ^ (value >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    value = (value ^ (value >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    value ^ (value >> 31)
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    #[test]
    fn the_sequence_is_that_of_splitmix64() {
        let mut rng = Rng::new(0);
        assert_eq!(rng.next(), 0xe220_a839_7b1d_cdaf);
        assert_eq!(rng.next(), 0x6e78_9e6a_a1b9_65f4);
    }

    #[test]
    fn random_values_stay_within_their_bounds() {
        let mut random = Rng::new(7);
        assert_eq!(random.index(0), 0);
        let second = Duration::from_secs(1);
        assert_eq!(random.between(second, Duration::ZERO), second);
        let drawn: Vec<usize> = (0..1000).map(|_| random.index(3)).collect();
        assert!((0..3).all(|n| drawn.iter().filter(|d| **d == n).count() > 250));
        for _ in 0..1000 {
            let time = random.between(second, 3 * second);
            assert!(second <= time && time <= 3 * second);
        }
    }
}
