//! Customizes clap's help: an overview that fits on one screen, examples for each command, and a summary for `-h`.

use std::fmt::Write as _;

use clap::{Arg, Command};
use terminal::exit::CODES_HELP;

/// The examples for the help, as a shell script that a test runs. Each example is a comment followed by one command
/// line.
const EXAMPLES: &str = include_str!("examples.sh");
/// The maximum number of examples that a command's help takes from its subcommands.
const INHERITED_EXAMPLES_MAX: usize = 5;
/// If a command has more options than this, its `-h` summary lists only the options that its examples use.
const SUMMARY_OPTIONS_MAX: usize = 8;

/// The commands that the top-level help lists with a description.
const EVERYDAY: [&str; 7] = ["serve", "pub", "sub", "topic", "group", "status", "local"];
/// The commands that the overview lists by name only, without a description, arranged in groups.
const GROUPS: [(&str, &str); 7] = [
    ("Messages", "last, browse, transaction, mqtt, key"),
    ("Cluster", "node, init, discovery, fleet, ready"),
    ("Gossip", "subscribe, unsubscribe, subscribers"),
    ("Access", "user, token, acl, quota, issuer"),
    ("Data", "backup, restore, export"),
    ("Measuring", "load, verify, analyze, bench, simulate"),
    ("Shell", "completions"),
];
const INTRODUCTION: &str = "\
Hark stores messages in topics, and delivers them to subscribers.

Usage: hark COMMAND [OPTIONS]

  hark serve                          # in one terminal
  hark pub news hello                 # in another
  hark sub news --from earliest
";
const MORE: &str = "\
`hark COMMAND -h` is a summary, `hark COMMAND --help` lists every option, and
`hark help exit-codes` is for scripts. The manual begins at docs/quick-start.md.";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum HelpDetail {
    Summary,
    Full,
}

#[derive(Debug, Clone, Copy)]
struct Example {
    comment: &'static str,
    line: &'static str,
}

pub(super) fn shape(root: Command, detail: HelpDetail) -> Command {
    let overview = overview(&root);
    let codes = Command::new("exit-codes")
        .hide(true)
        .arg_required_else_help(true);
    let root = match detail {
        HelpDetail::Summary => root.mut_args(|it| it.hide_short_help(true)),
        HelpDetail::Full => root,
    };
    root.mut_subcommands(|it| shape_command(it, &[], detail))
        .subcommand(codes.override_help(CODES_HELP))
        .override_help(overview)
}

fn overview(root: &Command) -> String {
    let mut text = format!("{INTRODUCTION}\nEveryday commands:\n");
    // Writing to a string cannot fail.
    for command in EVERYDAY.iter().filter_map(|it| root.find_subcommand(it)) {
        let about = command.get_about().unwrap_or_default();
        let _ = writeln!(text, "  {:11}{about}", command.get_name());
    }
    text.push_str("\nOther commands:\n");
    for (title, names) in GROUPS {
        let _ = writeln!(text, "  {title:11}{names}");
    }
    format!("{text}\n{MORE}")
}

fn shape_command(mut command: Command, parents: &[&str], detail: HelpDetail) -> Command {
    let name = command.get_name().to_owned();
    let path = [parents, &[&name]].concat();
    let examples = examples_of(&command, &path);

    let mut sections = Vec::from_iter(command.get_after_help().map(ToString::to_string));
    if !examples.is_empty() {
        let lines = examples
            .iter()
            .map(|it| format!("\n  {}\n  {}", it.comment, it.line));
        sections.push(format!("Examples:{}", lines.collect::<String>()));
    }

    if detail == HelpDetail::Summary {
        let options = command.get_arguments().filter(|it| !it.is_positional());
        let has_many = options.count() > SUMMARY_OPTIONS_MAX;
        command = command.mut_args(|option| {
            let is_used = option.is_positional() || examples.iter().any(|it| it.uses(&option));
            summarize(option).hide_short_help(has_many && !is_used)
        });
        sections.push(format!(
            "`hark {} --help` lists every option.",
            path.join(" ")
        ));
    }

    if !sections.is_empty() {
        command = command.after_help(sections.join("\n\n"));
    }
    command.mut_subcommands(|it| shape_command(it, &path, detail))
}

/// Returns the examples of a command. For a command with subcommands, returns the first example of each subcommand.
fn examples_of(command: &Command, path: &[&str]) -> Vec<Example> {
    let mut found = Vec::from_iter(
        examples().filter(|it| it.words().take(path.len()).eq(path.iter().copied())),
    );
    if command.has_subcommands() {
        let mut seen = sorted::SortedSet::new();
        found.retain(|it| seen.insert(it.words().nth(path.len())));
        found.truncate(INHERITED_EXAMPLES_MAX);
    }
    found
}

fn examples() -> impl Iterator<Item = Example> {
    let pairs = EXAMPLES.lines().zip(EXAMPLES.lines().skip(1));
    let pairs = pairs.filter(|(comment, line)| comment.starts_with("# ") && !line.starts_with('#'));
    pairs.map(|(comment, line)| Example { comment, line })
}

/// Shortens an option's help to its first clause and its default.
fn summarize(option: Arg) -> Arg {
    let help = option
        .get_help()
        .map(ToString::to_string)
        .unwrap_or_default();
    let (text, default) = help.split_at(help.find(" [default: ").unwrap_or(help.len()));
    let default = default.split_inclusive(']').next().unwrap_or_default();
    let end = [". ", "; "].iter().filter_map(|it| text.find(it)).min();
    let clause = text.get(..end.unwrap_or(text.len())).unwrap_or_default();
    let unclosed = clause
        .rsplit_once(" (")
        .filter(|(_, rest)| !rest.contains(')'));
    let clause = unclosed.map_or(clause, |(before, _)| before);
    option.help(format!("{clause}{default}")).hide_env(true)
}

impl Example {
    /// Returns the words after the first `hark`.
    fn words(self) -> impl Iterator<Item = &'static str> {
        let (_, rest) = self.line.split_once("hark ").unwrap_or_default();
        rest.split([' ', '=', ')'])
    }

    fn uses(self, option: &Arg) -> bool {
        let aliases = option.get_all_aliases().into_iter().flatten();
        let mut names = option.get_long().into_iter().chain(aliases);
        names.any(|name| self.words().any(|it| it.strip_prefix("--") == Some(name)))
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;
    use sorted::Order as _;

    use super::super::Cli;
    use super::*;

    #[test]
    fn the_overview_names_each_command_once_and_fits_a_screen() {
        let root = Cli::command();
        let mut commands = Vec::from_iter(root.get_subcommands().map(Command::get_name));
        let grouped = GROUPS.iter().flat_map(|(_, names)| names.split(", "));
        let mut named = Vec::from_iter(grouped.chain(EVERYDAY));
        commands.order();
        named.order();
        assert_eq!(named, commands);
        let text = overview(&root);
        assert!(
            text.lines().count() <= 30 && text.lines().all(|it| it.len() <= 80),
            "{text}"
        );
    }

    #[test]
    fn every_command_has_an_example_and_a_short_summary() {
        let mut root = shape(Cli::command(), HelpDetail::Summary);
        root.build();
        let shown = root
            .get_subcommands_mut()
            .filter(|it| !it.is_hide_set() && it.get_name() != "help");
        for command in shown {
            let summary = command.render_help().to_string();
            assert!(
                summary.contains("Examples:") && summary.lines().count() <= 50,
                "{summary}"
            );
        }
    }
}
