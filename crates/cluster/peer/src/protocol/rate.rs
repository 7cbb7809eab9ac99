//! A data rate in one byte.

use std::num::NonZeroU8;
use std::time::Duration;

const STEPS_PER_DOUBLING: f64 = 8.0;

/// A rate in one byte: the value n stands for 2^(n/8) bytes per second. This covers up to 3.9 GB/s in steps of 9 %.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rate(pub NonZeroU8);

impl Rate {
    pub(crate) fn of(bytes: usize, time: Duration) -> Self {
        let steps = (bytes as f64 / time.as_secs_f64()).log2() * STEPS_PER_DOUBLING;
        // The cast saturates.
        Self(NonZeroU8::new(steps.round() as u8).unwrap_or(NonZeroU8::MIN))
    }

    pub(crate) fn bytes_per_second(self) -> f64 {
        (f64::from(self.0.get()) / STEPS_PER_DOUBLING).exp2()
    }
}
