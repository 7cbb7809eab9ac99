//! Generates `docs/options.md` from the command-line definition.

use clap::{Arg, Command, CommandFactory as _};
use expect_test::expect_file;
use serde::de::DeserializeOwned;
use serve::ServeOptions;
use terminal::exit::CODES_HELP;
use user_input::access::AccessOptions;

use super::Cli;
use crate::config::ClientOptions;

const INTRODUCTION: &str = "\
# Options

<!-- Generated from the program: UPDATE_EXPECT=1 cargo test -p hark --bin hark options_page -->

This page lists every command with the same text as its `--help`, which also has examples. An option takes precedence over its variable, and the
variable over its key in the [settings file](command-line.md#settings). The key `serve.data` is `data` in the table
`[serve]`.
";

#[test]
fn the_options_page_matches_the_command_line() {
    expect_file!["../../../../docs/options.md"].assert_eq(&page());
}

fn page() -> String {
    let mut root = Cli::command();
    root.build();
    let globals = Vec::from_iter(root.get_arguments().filter(|it| it.is_global_set()));
    let mut blocks = vec![
        INTRODUCTION.to_owned(),
        index(&root),
        "## Options of every command\n".to_owned(),
        table(&root, &globals),
    ];
    let codes = CODES_HELP.replace("Exit codes:\n", "");
    blocks.push(format!("## Exit codes\n\n```text\n{codes}\n```\n"));
    for command in subcommands(&root) {
        add_section(command, &root, "##", &mut blocks);
    }
    blocks.join("\n")
}

fn index(root: &Command) -> String {
    let rows = subcommands(root).map(|command| {
        let name = command.get_name();
        [format!("[{name}](#hark-{name})"), about(command)]
    });
    markdown_table(["command", "purpose"], &Vec::from_iter(rows))
}

/// Appends the section of a command and those of its subcommands. Omits the options inherited from `parent`.
fn add_section(command: &Command, parent: &Command, level: &str, blocks: &mut Vec<String>) {
    let usage = command.clone().render_usage().to_string();
    let usage = Vec::from_iter(usage.split_whitespace().skip(1)).join(" ");
    blocks.push(format!("{level} {}\n", command.get_bin_name().unwrap()));
    blocks.push(format!("{}: `{usage}`\n", about(command)));

    let is_inherited = |argument: &Arg| {
        let mut globals = parent.get_arguments().filter(|it| it.is_global_set());
        globals.any(|it| it.get_id() == argument.get_id()) && argument.is_global_set()
    };
    let mut groups: Vec<(Option<&str>, Vec<&Arg>)> = Vec::new();
    for argument in command.get_arguments() {
        if argument.is_hide_set() || argument.get_id() == "help" || is_inherited(argument) {
            continue;
        }
        let heading = argument.get_help_heading();
        match groups.iter_mut().find(|(it, _)| *it == heading) {
            Some((_, group)) => group.push(argument),
            None => groups.push((heading, vec![argument])),
        }
    }
    for (heading, arguments) in groups {
        blocks.extend(heading.map(|heading| format!("**{heading}**\n")));
        blocks.push(table(command, &arguments));
    }
    let notes = command.get_after_help();
    blocks.extend(notes.map(|notes| format!("```text\n{notes}\n```\n")));
    for below in subcommands(command) {
        add_section(below, command, "###", blocks);
    }
}

fn subcommands(command: &Command) -> impl Iterator<Item = &Command> {
    let all = command.get_subcommands();
    all.filter(|it| !it.is_hide_set() && it.get_name() != "help")
}

fn about(command: &Command) -> String {
    let text = command
        .get_long_about()
        .or_else(|| command.get_about())
        .unwrap();
    escape(text.to_string().trim_end_matches('.'))
}

fn table(command: &Command, arguments: &[&Arg]) -> String {
    let has_keys = arguments.iter().any(|it| key(command, it).is_some());
    let rows = arguments.iter().map(|argument| {
        let (meaning, default) = meaning_and_default(argument);
        let variable = argument.get_env().map(|it| it.to_str().unwrap().to_owned());
        let sources = variable.into_iter().chain(key(command, argument));
        let sources = Vec::from_iter(sources.map(|it| format!("`{it}`"))).join(", ");
        [synopsis(argument), meaning, default, sources]
    });
    let sources = if has_keys {
        "variable, key"
    } else {
        "variable"
    };
    let titles = ["option", "meaning", "default", sources];
    markdown_table(titles, &Vec::from_iter(rows))
}

/// Formats the names of an argument and its value, as in `-p`, `--partitions N`.
fn synopsis(argument: &Arg) -> String {
    let takes_value = argument.get_action().takes_values();
    let names = argument.get_value_names().filter(|_| takes_value);
    let value = names.map(|names| match argument.get_num_args() {
        Some(count) if count.min_values() == 0 => format!("[{}]", names.join(" ")),
        _ => names.join(" "),
    });
    let long = argument.get_long().map(|long| format!("--{long}"));
    let main = Vec::from_iter(long.into_iter().chain(value)).join(" ");
    let short = argument.get_short().map(|short| format!("-{short}"));
    let aliases = argument.get_visible_aliases().into_iter().flatten();
    let aliases = aliases.map(|alias| format!("--{alias}"));
    let all = short.into_iter().chain([main]).chain(aliases);
    Vec::from_iter(all.map(|it| format!("`{it}`"))).join(", ")
}

/// Returns an argument's help text with its possible values, and its default. If the settings file may override a
/// default, clap does not know that default. It is then taken from `[default: …]` in the help text.
fn meaning_and_default(argument: &Arg) -> (String, String) {
    let help = argument.get_long_help().or_else(|| argument.get_help());
    let help = help.map(ToString::to_string).unwrap_or_default();
    let (before, rest) = help.split_once(" [default: ").unwrap_or((&help, "]"));
    let (stated, after) = rest.split_once(']').unwrap();
    let help = format!("{before}{after}");
    let mut meaning = escape(help.trim_end_matches('.'));
    if !argument.get_action().takes_values() {
        return (meaning, escape(stated));
    }
    let values = argument.get_possible_values();
    let values = values.iter().filter(|it| !it.is_hide_set());
    let values = Vec::from_iter(values.map(|value| match value.get_help() {
        Some(help) => format!("`{}`: {}", value.get_name(), escape(&help.to_string())),
        None => format!("`{}`", value.get_name()),
    }));
    if !values.iter().all(|value| meaning.contains(value)) {
        meaning = format!("{meaning}. Values: {}", values.join("; "));
    }
    let defaults = argument.get_default_values().iter();
    let defaults = Vec::from_iter(defaults.map(|it| it.to_str().unwrap())).join(",");
    (meaning, escape(&(defaults + stated)))
}

/// Returns the key of an option in the settings file, if the file's parser knows one.
fn key(command: &Command, argument: &Arg) -> Option<String> {
    let name = argument.get_long()?;
    let table = match command.get_bin_name().unwrap_or("hark") {
        "hark serve" if has_field::<ServeOptions>(name) => "serve",
        "hark" if has_field::<ClientOptions>(name) => "client",
        "hark" if has_field::<AccessOptions>(name) => "login",
        _ => return None,
    };
    Some(format!("{table}.{name}"))
}

fn has_field<T: DeserializeOwned>(name: &str) -> bool {
    let error = toml::from_str::<T>(&format!("{name} = 0")).err();
    !error.is_some_and(|error| error.message().starts_with("unknown field"))
}

/// Formats a table without its empty columns.
fn markdown_table<const N: usize>(titles: [&str; N], rows: &[[String; N]]) -> String {
    let used = Vec::from_iter((0..N).filter(|&at| rows.iter().any(|row| !row[at].is_empty())));
    let line = |row: &[String; N]| {
        let cells = Vec::from_iter(used.iter().map(|&at| row[at].replace('|', "\\|")));
        format!("| {} |\n", cells.join(" | "))
    };
    let header = line(&titles.map(str::to_owned));
    let rule = "|---".repeat(used.len());
    let body: String = rows.iter().map(line).collect();
    format!("{header}{rule}|\n{body}")
}

/// Puts a text on one line, and escapes Markdown outside its code spans.
fn escape(text: &str) -> String {
    let line = Vec::from_iter(text.split_whitespace()).join(" ");
    let parts = line.split('`').enumerate().map(|(at, part)| match at % 2 {
        0 => part.replace('*', "\\*").replace('<', "\\<"),
        _ => part.to_owned(),
    });
    Vec::from_iter(parts).join("`")
}
