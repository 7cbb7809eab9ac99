//! Compares builds on a machine whose speed drifts.
//!
//! Each round measures all builds back to back, and only results of the same round are divided. The interval of their
//! median is that of the sign test, which assumes no distribution.

use crate::Summary;

/// The fewest pairs whose range is a 95 % confidence interval of their median.
pub const PAIRS_MIN: usize = 6;
/// The probability that the true median lies beyond one given end of the interval.
const TAIL_PROBABILITY: f64 = 0.025;

/// The results of one build divided by those of another.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Ratio {
    pub median: f64,
    /// The ends of the confidence interval, or of the range if there are fewer than [`PAIRS_MIN`] pairs.
    pub low: f64,
    pub high: f64,
    pub pairs: usize,
}

/// Returns the builds in the order of a round. Every other round is reversed (ABBA), so that none is always first.
pub fn in_turn<T>(round: u32, builds: impl IntoIterator<Item = T>) -> Vec<T> {
    let mut builds = Vec::from_iter(builds);
    if round % 2 == 1 {
        builds.reverse();
    }
    builds
}

impl Ratio {
    /// Divides two series round by round. Skips a round in which either has no result, or both have zero.
    pub fn of(dividends: &[Option<f64>], divisors: &[Option<f64>]) -> Option<Self> {
        let pairs = dividends.iter().zip(divisors);
        let ratios = pairs.filter_map(|(dividend, divisor)| Some((*dividend)? / (*divisor)?));
        let mut ratios = Vec::from_iter(ratios.filter(|ratio| !ratio.is_nan()));
        ratios.sort_by(f64::total_cmp);
        let outliers = outliers(ratios.len());
        Some(Self {
            low: *ratios.get(outliers)?,
            high: *ratios.iter().nth_back(outliers)?,
            pairs: ratios.len(),
            median: Summary::of(ratios)?.median,
        })
    }

    /// Returns whether the confidence interval excludes 1.
    pub fn is_significant(self) -> bool {
        self.pairs >= PAIRS_MIN && (self.low > 1.0 || self.high < 1.0)
    }
}

/// Returns the number of sorted ratios at each end that lie outside the confidence interval.
fn outliers(pairs: usize) -> usize {
    // The number of ratios below the true median is binomial. Logarithms keep its terms from underflowing.
    let mut ln_probability = pairs as f64 * 0.5_f64.ln();
    let mut cumulative = 0.0;
    for below in 0..pairs {
        cumulative += ln_probability.exp();
        if cumulative > TAIL_PROBABILITY {
            return below.saturating_sub(1);
        }
        ln_probability += ((pairs - below) as f64 / (below + 1) as f64).ln();
    }
    0
}

#[cfg(test)]
mod tests {
    use super::{PAIRS_MIN, Ratio, in_turn, outliers};

    fn against_ones(values: &[f64]) -> Ratio {
        let dividends = Vec::from_iter(values.iter().copied().map(Some));
        Ratio::of(&dividends, &vec![Some(1.0); values.len()]).unwrap()
    }

    #[test]
    fn every_other_round_is_reversed() {
        let order =
            |builds: &str| String::from_iter((0..4).flat_map(|it| in_turn(it, builds.chars())));
        assert_eq!(order("AB"), "ABBAABBA");
        assert_eq!(order("ABC"), "ABCCBAABCCBA");
    }

    #[test]
    fn a_machine_that_slows_down_neither_fakes_nor_hides_a_difference() {
        for (speed, is_significant) in [(1.0, false), (1.1, true), (0.9, true)] {
            let mut series = [Vec::new(), Vec::new()];
            let mut machine = 1.0;
            for build in (0..6).flat_map(|round| in_turn(round, [0, 1])) {
                machine *= 0.95;
                series[build].push(Some(machine * [speed, 1.0][build]));
            }
            let ratio = Ratio::of(&series[0], &series[1]).unwrap();
            assert!((ratio.median - speed).abs() < 0.01, "{ratio:?}");
            assert_eq!(ratio.is_significant(), is_significant, "{ratio:?}");
        }
    }

    #[test]
    fn a_round_without_both_results_is_skipped_and_shifts_no_other() {
        let dividends = [Some(2.0), None, Some(30.0), Some(7.0), Some(0.0), Some(5.0)];
        let divisors = [Some(1.0), Some(100.0), Some(10.0), None, Some(0.0)];
        let expected = Ratio {
            median: 2.5,
            low: 2.0,
            high: 3.0,
            pairs: 2,
        };
        assert_eq!(Ratio::of(&dividends, &divisors), Some(expected));
        assert_eq!(Ratio::of(&dividends, &[None, None]), None);
    }

    #[test]
    fn the_interval_follows_the_table_of_the_sign_test() {
        let pairs = [1, 5, 6, 8, 9, 11, 12, 20, 100, 2000];
        assert_eq!(pairs.map(outliers), [0, 0, 0, 0, 1, 1, 2, 5, 39, 955]);
    }

    #[test]
    fn a_difference_needs_enough_pairs_that_agree() {
        for (ratios, expected) in [
            (&[2.0; PAIRS_MIN - 1][..], false),
            (&[2.0; PAIRS_MIN], true),
            (&[2.0, 2.0, 2.0, 2.0, 2.0, 1.0], false),
            (&[2.0, 2.0, 2.0, 0.5, 2.0, 2.0, 2.0, 2.0], false),
            (&[2.0, 2.0, 2.0, 0.5, 2.0, 2.0, 2.0, 2.0, 2.0], true),
        ] {
            assert_eq!(
                against_ones(ratios).is_significant(),
                expected,
                "{ratios:?}"
            );
        }
    }
}
