//! The command line of `cargo xtask test`.

use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, bail, ensure};

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Options {
    /// Cargo's options that select packages.
    pub(super) packages: Vec<String>,
    /// Cargo's options that select test programs.
    pub(super) targets: Vec<String>,
    /// If there are any, a test's name must contain one of them.
    pub(super) filters: Vec<String>,
    pub(super) stall_seed: Option<u64>,
    pub(super) thorough: bool,
    pub(super) build_only: bool,
}

impl Options {
    pub(super) fn parse(args: &[String]) -> Result<Self> {
        let mut options = Self::default();
        let mut stalls = false;
        let mut seed = None;
        let mut args = args.iter();
        while let Some(arg) = args.next() {
            let mut value = || args.next().with_context(|| format!("{arg} needs a value"));
            match arg.as_str() {
                "-p" | "--package" => options.packages.push(format!("--package={}", value()?)),
                "--test" | "--bin" => options.targets.push(format!("{arg}={}", value()?)),
                "--lib" => options.targets.push(arg.clone()),
                "--thorough" => options.thorough = true,
                "--no-run" => options.build_only = true,
                "--stall" => stalls = true,
                "--seed" => seed = Some(value()?.parse().context("--seed needs a number")?),
                _ if arg.starts_with('-') => bail!("no such option: {arg}\n\n{}", crate::HELP),
                _ => options.filters.push(arg.clone()),
            }
        }
        ensure!(stalls || seed.is_none(), "--seed needs --stall");
        let now = SystemTime::now().duration_since(UNIX_EPOCH)?;
        options.stall_seed = stalls.then(|| seed.unwrap_or_else(|| now.subsec_micros().into()));
        if options.packages.is_empty() {
            options.packages.push("--workspace".to_owned());
        }
        Ok(options)
    }

    /// Returns the filters that select doc tests and no others. Only the name of a doc test contains that of its file.
    pub(super) fn doc_filters(&self) -> Vec<&str> {
        if !self.targets.is_empty() {
            return Vec::new();
        }
        if self.filters.is_empty() {
            return vec![".rs"];
        }
        let filters = self.filters.iter().map(String::as_str);
        filters.filter(|it| it.contains(".rs")).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Options> {
        Options::parse(&Vec::from_iter(line.split_whitespace().map(String::from)))
    }

    #[test]
    fn options_and_filters_may_be_mixed() {
        let options = parse("a -p wire --seed 7 --test it b --stall").unwrap();
        assert_eq!(options.packages, ["--package=wire"]);
        assert_eq!(options.targets, ["--test=it"]);
        assert_eq!(options.filters, ["a", "b"]);
        assert_eq!(options.stall_seed, Some(7));
        assert_eq!(parse("").unwrap().packages, ["--workspace"]);
        assert_eq!(parse("").unwrap().stall_seed, None);
        assert!(parse("--stall").unwrap().stall_seed.is_some());
        assert!(!options.thorough && !options.build_only);
        assert!(parse("--thorough").unwrap().thorough);
        assert!(parse("--no-run").unwrap().build_only);
    }

    #[test]
    fn doc_tests_are_selected_by_their_file() {
        for (line, expected) in [
            ("-p wire", ".rs"),
            ("a lib.rs", "lib.rs"),
            ("a", ""),
            ("--lib", ""),
        ] {
            assert_eq!(parse(line).unwrap().doc_filters().join(" "), expected);
        }
    }

    #[test]
    fn wrong_options_are_refused() {
        for line in ["-p", "--seed 1", "--stall --seed x", "--retries 2"] {
            assert!(parse(line).is_err(), "{line}");
        }
    }
}
