//! Reports connection options on the command line of a command that does not use them.
//!
//! Connection options are global, so clap accepts them for every command. Environment variables and the settings file
//! are meant to apply to all commands, so they are not reported.

use clap::ArgMatches;
use clap::parser::ValueSource;
use terminal::exit::{Failure, Outcome};
use terminal::output::note;

use super::CONNECTION_OPTIONS;

/// The options that were typed and have no effect.
#[derive(Debug, Default)]
pub(crate) struct UnusedOptions {
    command: String,
    options: Vec<String>,
}

impl UnusedOptions {
    pub(super) fn of(matches: &ArgMatches) -> Self {
        let mut path = Vec::new();
        let mut leaf = matches;
        while let Some((name, below)) = leaf.subcommand() {
            path.push(name);
            leaf = below;
        }

        let (uses_server, uses_login) = match path[..] {
            ["bench", "http" | "all"] => (true, false),
            ["fleet", "invite"] => (true, true),
            ["node", "recover"] => (false, true),
            ["ready"] => (!leaf.contains_id("pid"), true),
            ["export"] if leaf.get_flag("missing") || leaf.get_flag("publish") => (true, true),
            ["restore"] if leaf.get_flag("check") => {
                path.push("--check");
                (false, false)
            }
            ["node", "clean"]
            | [
                "analyze" | "bench" | "completions" | "discovery" | "export" | "fleet" | "init"
                | "key" | "local" | "serve" | "simulate",
                ..,
            ] => (false, false),
            _ => (true, true),
        };

        let login = CONNECTION_OPTIONS
            .into_iter()
            .filter(|name| !uses_login && *name != "config");
        let unused = (!uses_server).then_some("server").into_iter().chain(login);
        let is_typed = |name: &&str| {
            matches.value_source(&name.replace('-', "_")) == Some(ValueSource::CommandLine)
        };

        Self {
            command: path.join(" "),
            options: unused
                .filter(is_typed)
                .map(|name| format!("--{name}"))
                .collect(),
        }
    }

    /// Warns of the unused options, or fails for a benchmark.
    ///
    /// A warning lets a shell alias with `--server` work for every command. A benchmark fails because it runs locally,
    /// and the user would mistake its results for those of that server.
    pub(crate) fn report(&self) -> Outcome {
        if self.options.is_empty() {
            return Ok(());
        }
        let unused = format!(
            "`hark {}` does not use {}",
            self.command,
            self.options.join(" or ")
        );
        if self.command.starts_with("bench") {
            return Err(Failure::usage(format!(
                "{unused}: benchmarks run on this machine, and only `bench http` can use a server, without a login. \
                 To measure a running cluster, use `hark load`"
            )));
        }
        note(&format!("hark: warning: {unused}"));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::super::Cli;
    use super::*;

    #[test]
    fn only_options_without_an_effect_are_reported() {
        for (line, expected) in [
            ("status", ""),
            ("node list", ""),
            ("export --publish", ""),
            ("export --missing", ""),
            ("ready", ""),
            ("ready --pid 1", "--server"),
            ("node recover", "--server"),
            ("bench http", "--ca"),
            ("bench latency", "--server --ca"),
            ("export", "--server --ca"),
            ("serve", "--server --ca"),
            ("local status", "--server --ca"),
            ("key new file", "--server --ca"),
        ] {
            let line = format!("hark --server a {line} --ca b --config c");
            let matches = Cli::command()
                .try_get_matches_from(line.split(' '))
                .unwrap();
            assert_eq!(
                UnusedOptions::of(&matches).options.join(" "),
                expected,
                "{line}"
            );
        }
    }
}
