//! Checks the commands, options and variables in the manual and in messages against the real command line.

use std::fs;
use std::path::Path;

use clap::error::{ContextKind, ErrorKind};
use clap::{Command, CommandFactory as _};
use sorted::SortedSet;

use super::all_arguments;
use super::printed::{KEY_LABELS, files, joined, root};
use super::{Cli, help};

/// Options that the manual or messages mention, but that belong to other programs: gpg, cargo and the benchmark in
/// `bench/`.
const FOREIGN_OPTIONS: &[&str] = &["batch", "locked", "profile", "release", "loads"];
/// Path fragments that identify source files whose string literals are not messages of the program.
const NOT_MESSAGES: [&str; 6] = [
    "test",
    "/examples/",
    "/e2e/",
    "/sim/",
    "/cli/",
    "/advice.rs",
];
/// Code spans that begin with `hark` but are neither commands nor [`KEY_LABELS`]: a Python assignment, and a usage
/// synopsis.
const NOT_COMMANDS: [&str; 2] = ["hark = ", "hark COMMAND"];

fn pages() -> Vec<(String, String)> {
    let mut paths = vec![root().join("README.md")];
    files(&root().join("docs"), &[".md"], &mut paths);
    paths.iter().map(|path| read(path)).collect()
}

/// Returns the string literals of each source file, excluding its test module.
fn messages() -> Vec<(String, String)> {
    let mut paths = Vec::new();
    files(&root().join("crates"), &[".rs"], &mut paths);
    let sources = paths.iter().map(|path| read(path));
    let is_other = |name: &str| NOT_MESSAGES.iter().any(|it| name.contains(it));
    let literals = |(name, text): (String, String)| {
        let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
        let code = code.replace("\\\"", "'").replace("'\"'", "");
        let lines = code.lines().filter(|it| !it.trim().starts_with("//"));
        let literals = lines.flat_map(|line| line.split('"').skip(1).step_by(2));
        // A single word is an argument for some program, not a message.
        let sentences: Vec<_> = literals.filter(|it| it.contains(' ')).collect();
        (name, sentences.join("\n"))
    };
    sources
        .filter(|(name, _)| !is_other(name))
        .map(literals)
        .collect()
}

fn read(path: &Path) -> (String, String) {
    let name = path.strip_prefix(root()).unwrap().display().to_string();
    (name, joined(&fs::read_to_string(path).unwrap()))
}

/// Splits a line into the commands that a shell would run. Also returns each word with an unquoted `?`, `*` or `[`.
fn split(line: &str) -> (Vec<Vec<String>>, Vec<String>) {
    let mut commands = vec![Vec::new()];
    let mut patterns = Vec::new();
    let mut word = None::<String>;
    let mut quote = None;
    let mut is_pattern = false;

    for letter in line.chars().chain([' ']) {
        match (quote, letter) {
            (Some(open), _) if open == letter => quote = None,
            (None, '\'' | '"') => {
                quote = Some(letter);
                word.get_or_insert_default();
            }
            (None, '#') if word.is_none() => break,
            (None, ' ' | '|' | '&' | ';' | '<' | '>') => {
                let is_pattern = std::mem::take(&mut is_pattern);
                patterns.extend(word.clone().filter(|_| is_pattern));
                commands.last_mut().unwrap().extend(word.take());
                commands.extend((letter != ' ').then(Vec::new));
            }
            _ => {
                is_pattern |= quote.is_none() && matches!(letter, '?' | '*' | '[');
                word.get_or_insert_default().push(letter);
            }
        }
    }

    // If the line ends inside a quote, keep the unfinished word as the last argument.
    commands.last_mut().unwrap().extend(word);
    (commands, patterns)
}

fn parse_error(parser: &mut Command, words: &[String], is_prose: bool) -> Option<String> {
    let is_placeholder = |word: &str| {
        word.contains(['{', '…', '$']) || word.chars().all(|it| it.is_ascii_uppercase())
    };
    let words = words.iter().filter(|word| *word != "…");
    let words: Vec<&str> = words
        .map(|word| if is_placeholder(word) { "1" } else { word })
        .collect();
    let error = parser.try_get_matches_from_mut(&words).err()?;
    let value = error
        .get(ContextKind::InvalidValue)
        .map(ToString::to_string);
    let is_fine = match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => true,
        ErrorKind::InvalidValue if value.as_deref() == Some("") => is_prose,
        ErrorKind::InvalidValue | ErrorKind::ValueValidation => value.as_deref() == Some("1"),
        ErrorKind::MissingRequiredArgument
        | ErrorKind::MissingSubcommand
        | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => is_prose,
        _ => false,
    };
    (!is_fine).then(|| error.to_string().lines().next().unwrap().to_owned())
}

/// Returns the lines of code blocks and the inline code spans. The flag is true for inline spans.
fn code(text: &str) -> Vec<(String, bool)> {
    let mut found = Vec::new();
    for (index, part) in text.split("```").enumerate() {
        if index % 2 == 1 {
            let lines = part.lines().map(|it| it.trim().trim_start_matches("$ "));
            found.extend(lines.map(|line| (line.to_owned(), false)));
        } else {
            let spans = part.split('`').skip(1).step_by(2);
            found.extend(spans.map(|span| (span.replace('\n', " "), true)));
        }
    }
    found
}

#[test]
fn every_command_is_accepted_by_the_parser() {
    let mut parser = help::shape(Cli::command(), help::HelpDetail::Full);
    let mut seen = 0;
    let mut faults = Vec::new();

    for (name, text) in pages().into_iter().chain(messages()) {
        for (line, is_prose) in code(&text) {
            let is_synopsis = is_prose
                && line.starts_with("hark ")
                && (line.contains("\\|") || line.contains(" ["));
            let mut exempt = NOT_COMMANDS.iter().chain(&KEY_LABELS);
            if is_synopsis || exempt.any(|it| line.starts_with(it)) {
                continue;
            }

            let (commands, patterns) = split(&line);
            let run = |program: &'static str| {
                commands
                    .iter()
                    .filter(move |it| it.first().is_some_and(|it| it == program))
            };
            for words in run("hark") {
                seen += 1;
                let error = parse_error(&mut parser, words, is_prose);
                faults.extend(error.map(|error| format!("{name}: {line}: {error}")));
            }

            // zsh, the default shell of macOS, refuses a pattern that matches no file.
            if run("curl").next().is_some() && !patterns.is_empty() {
                faults.push(format!("{name}: {patterns:?} need quotes"));
            }
        }
    }

    assert!(seen > 200, "{seen}");
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[test]
fn every_option_that_is_named_exists() {
    let mut defined = SortedSet::<&str>::new();
    let mut command = Cli::command();
    command.build();
    for option in all_arguments(&command) {
        defined.extend(option.get_long());
        defined.extend(option.get_all_aliases().into_iter().flatten());
    }

    let spans = pages().into_iter().flat_map(|(name, text)| {
        let spans = code(&text)
            .into_iter()
            .filter(|(span, _)| span.starts_with("--"));
        spans.map(move |(span, _)| (name.clone(), span))
    });

    let mut seen = 0;
    let mut faults = Vec::new();
    for (name, text) in spans.chain(messages()) {
        let words = text.split(|it: char| !it.is_ascii_alphanumeric() && it != '-');
        let options = words.filter_map(|word| word.strip_prefix("--"));
        for option in options.filter(|it| it.starts_with(|it: char| it.is_ascii_lowercase())) {
            seen += 1;
            if !defined.contains(option) && !FOREIGN_OPTIONS.contains(&option) {
                faults.push(format!("{name}: --{option}"));
            }
        }
    }

    assert!(seen > 200, "{seen}");
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[test]
fn the_check_of_documented_commands_rejects_invalid_ones() {
    for (line, is_prose, is_wrong) in [
        ("hark sub news --from 1h # comment", false, false),
        ("hark node remove ID --yes", false, false),
        ("hark node remove", true, false),
        ("hark node remove", false, true),
        ("hark topic create t --partitions many", true, true),
        ("hark pub t a b c", false, true),
    ] {
        let error = parse_error(&mut Cli::command(), &split(line).0[0], is_prose);
        assert_eq!(error.is_some(), is_wrong, "{line}: {error:?}");
    }
    assert_eq!(split("curl a?b 'c?d' | jq").1, ["a?b"]);
}
