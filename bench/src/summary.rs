//! The statistics of one series of measurements.

/// One metric over all rounds.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Summary {
    pub median: f64,
    /// Half the range relative to the median. `None` for a single round or a median of zero.
    pub spread: Option<f64>,
    pub lowest: f64,
    pub highest: f64,
    pub total: f64,
}

impl Summary {
    pub fn of(mut values: Vec<f64>) -> Option<Self> {
        values.sort_by(f64::total_cmp);
        let lowest = *values.first()?;
        let highest = *values.last()?;
        let range = highest - lowest;
        let count = values.len();
        let median = f64::midpoint(*values.get((count - 1) / 2)?, *values.get(count / 2)?);
        Some(Self {
            median,
            spread: (count > 1 && median > 0.0).then_some(range / 2.0 / median),
            lowest,
            highest,
            total: values.iter().sum(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::Summary;

    #[test]
    fn rounds_are_summarised_by_median_and_half_their_range() {
        for (values, expected) in [
            (&[][..], None),
            (&[2.0], Some((2.0, None))),
            (&[3.0, 1.0], Some((2.0, Some(0.5)))),
            (&[9.0, 1.0, 2.0], Some((2.0, Some(2.0)))),
        ] {
            let summary = Summary::of(values.to_vec());
            assert_eq!(summary.map(|it| (it.median, it.spread)), expected);
        }
    }
}
