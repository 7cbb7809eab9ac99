//! `cargo xtask weight`: prints the code that the release profile optimises, and the slowest tests.
//!
//! A release build takes too long for each run of CI. The budget therefore counts the same crates in the test build,
//! whose code is close to the optimiser's input.

mod budget;
mod code;

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Write as _};
use std::path::Path;

use anyhow::{Context, Result, bail};

use self::budget::Budget;
use crate::test::Timings;

const TEST_BUILD: &[&str] = &["test", "--workspace", "--no-run"];
const RELEASE_BUILD: &[&str] = &["build", "--release"];
const TESTS_SHOWN: usize = 20;

/// The machine code of each crate, in KiB.
type Sizes = BTreeMap<String, i64>;

pub(crate) fn run(root: &Path, args: &[String]) -> Result<()> {
    let path = root.join(budget::PATH);
    match args.join(" ").as_str() {
        "--release" => print(
            "Optimised code",
            &table(&code::measure(root, RELEASE_BUILD)?, None),
        ),
        "--update" => {
            let budget = Budget::new(code::measure(root, TEST_BUILD)?);
            fs::write(path, budget.to_string()).context(budget::PATH)
        }
        option @ ("" | "--check") => {
            let budget = Budget::read(&path).context(budget::PATH)?;
            let sizes = code::measure(root, TEST_BUILD)?;
            let title =
                "Code to optimise, as in the test build, and its difference from the budget";
            print(title, &table(&sizes, budget.as_ref().map(|it| &it.sizes)))?;
            if option == "--check" {
                budget
                    .context("no budget; run `cargo xtask weight --update`")?
                    .check(&sizes)?;
            }
            Ok(())
        }
        option => bail!("no such option: {option}\n\n{}", crate::HELP),
    }
}

fn print(title: &str, table: &str) -> Result<()> {
    let mut output = io::stdout().lock();
    writeln!(output, "{title}:\n{table}")?;
    let tests = Timings::load()?.slowest_first();
    writeln!(
        output,
        "The slowest of {} tests in the last `cargo xtask test`:",
        tests.len()
    )?;
    for line in tests.iter().take(TESTS_SHOWN) {
        writeln!(output, "{line}")?;
    }
    Ok(())
}

/// Formats a line for each crate, and ends with the largest ones and the total.
fn table(sizes: &Sizes, budget: Option<&Sizes>) -> String {
    let line = |name: &str, size: i64, budgeted: Option<i64>| {
        let change = budgeted
            .filter(|it| *it != size)
            .map(|it| format!("{:+}", size - it));
        format!("{size:7} KiB {:>6}  {name}\n", change.unwrap_or_default())
    };
    let mut crates = Vec::from_iter(sizes);
    crates.sort_by_key(|(_, size)| **size);
    let mut table = String::new();
    for (name, size) in crates {
        table += &line(name, *size, budget.map(|it| *it.get(name).unwrap_or(&0)));
    }
    table + &line("total", total(sizes), budget.map(total))
}

fn total(sizes: &Sizes) -> i64 {
    sizes.values().sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_shows_differences_from_the_budget() {
        let sizes = Sizes::from([("new".into(), 9), ("same".into(), 5)]);
        let budget = Sizes::from([("gone".into(), 10), ("same".into(), 5)]);
        assert_eq!(
            table(&sizes, Some(&budget)),
            "      5 KiB         same\n      9 KiB     +9  new\n     14 KiB     -1  total\n"
        );
    }
}
