//! The committed sizes of the crates. Only their total is enforced, so code may move between crates.

use std::env::consts::{ARCH, OS};
use std::path::Path;
use std::{fmt, fs};

use anyhow::{Context, Result, ensure};

use super::{Sizes, total};
use crate::say;

pub(super) const PATH: &str = ".config/weight.txt";
const HEADER: &str = "# KiB of code that a release build must optimise. `cargo xtask weight --update` writes this file.";
/// Leaves room for small changes, and for other versions of the compilers.
const TOLERANCE_PERCENT: i64 = 3;

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Budget {
    platform: String,
    pub(super) sizes: Sizes,
}

impl Budget {
    pub(super) fn new(sizes: Sizes) -> Self {
        Self {
            platform: platform(),
            sizes,
        }
    }

    pub(super) fn read(path: &Path) -> Result<Option<Self>> {
        path.exists()
            .then(|| Self::parse(&fs::read_to_string(path)?))
            .transpose()
    }

    pub(super) fn check(&self, sizes: &Sizes) -> Result<()> {
        if self.platform != platform() {
            say(&format!("Not checked: the budget is for {}", self.platform));
            return Ok(());
        }
        let size = total(sizes);
        let budget = total(&self.sizes);
        ensure!(
            size * 100 <= budget * (100 + TOLERANCE_PERCENT),
            "{size} KiB of code exceed the budget of {budget} KiB by more than {TOLERANCE_PERCENT} %; \
             see \"Build time\" in CONTRIBUTING.md, or raise it with `cargo xtask weight --update`"
        );
        Ok(())
    }

    fn parse(text: &str) -> Result<Self> {
        let mut lines = text.lines().filter(|it| !it.starts_with('#'));
        let platform = lines.next().and_then(|it| it.strip_prefix("platform "));
        let platform = platform.context("no platform")?.to_owned();
        let mut sizes = Sizes::new();
        for line in lines {
            let (name, size) = line.split_once(' ').unwrap_or_default();
            let size = size
                .parse()
                .with_context(|| format!("no size in '{line}'"))?;
            sizes.insert(name.to_owned(), size);
        }
        Ok(Self { platform, sizes })
    }
}

impl fmt::Display for Budget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{HEADER}\nplatform {}", self.platform)?;
        for (name, size) in &self.sizes {
            writeln!(f, "{name} {size}")?;
        }
        Ok(())
    }
}

fn platform() -> String {
    format!("{ARCH}-{OS}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_total_may_exceed_the_budget_only_by_the_tolerance() {
        let mut budget = Budget::new(Sizes::from([("old".into(), 100)]));
        let sizes = |new| Sizes::from([("old".into(), 50), ("new".into(), new)]);
        assert!(budget.check(&sizes(53)).is_ok());
        assert!(budget.check(&sizes(54)).is_err());
        budget.platform = "another".into();
        assert!(budget.check(&sizes(54)).is_ok());
    }

    #[test]
    fn the_file_round_trips_and_damage_is_refused() {
        let budget = Budget::new(Sizes::from([("wire".into(), 7)]));
        assert_eq!(Budget::parse(&budget.to_string()).unwrap(), budget);
        for text in ["", "wire 7", "platform a\nwire", "platform a\nwire x"] {
            assert!(Budget::parse(text).is_err(), "{text}");
        }
    }
}
