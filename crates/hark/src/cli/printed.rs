//! Checks that the commands suggested by the program and the manual can be run as printed.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Command, CommandFactory as _};
use local::{LocalCluster, try_out};

use super::Cli;

/// Labels for cryptographic key derivation. They begin with `hark`, so the checks would mistake them for commands.
pub(super) const KEY_LABELS: [&str; 3] = ["hark batch 1", "hark peer proof", "hark storage key 1"];

/// Asserts that the parser accepts a shell command, after replacing placeholders with sample values.
pub(crate) fn assert_works(line: &str) {
    let line = line.trim();
    let words = words(line);
    assert_eq!(words.first().map(String::as_str), Some("hark"), "{line}");
    let filled = words.iter().map(|word| match word.as_str() {
        "ID" => "1",
        "HOST,…" | "HOST" => "10.0.0.1",
        word => word,
    });
    if let Err(error) = Cli::command().try_get_matches_from(filled) {
        panic!("{line}\n{error}");
    }
}

pub(crate) fn commands(text: &str) -> Vec<&str> {
    let lines = text.lines().map(str::trim);
    lines.filter(|line| line.starts_with("hark ")).collect()
}

/// Splits a line into words as a shell does. Supports only single quotes and backslash escapes.
fn words(line: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut word = None::<String>;
    let mut is_quoted = false;
    let mut letters = line.chars();
    while let Some(letter) = letters.next() {
        match letter {
            '\'' => {
                is_quoted = !is_quoted;
                word.get_or_insert_default();
            }
            '\\' if !is_quoted => word.get_or_insert_default().extend(letters.next()),
            ' ' if !is_quoted => words.extend(word.take()),
            letter => word.get_or_insert_default().push(letter),
        }
    }
    words.extend(word);
    words
}

/// Returns the `hark` commands in code spans and example lines.
fn mentioned(text: &str) -> Vec<String> {
    let text = text.replace("\\n", "\n");
    let mut found = Vec::new();
    for line in joined(&text).lines() {
        let spans = line.split('`').skip(1).step_by(2);
        let quoted = spans.filter(|it| it.starts_with("hark "));
        found.extend(quoted.map(str::to_owned));
        let example = line.trim().trim_start_matches("$ ");
        if example.starts_with("hark ") && !line.contains('`') {
            found.push(example.to_owned());
        }
    }
    found
}

pub(super) fn joined(text: &str) -> String {
    let mut parts = text.split("\\\n");
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |text, part| text + part.trim_start())
}

/// Returns an error if a command names an unknown subcommand or option. The command may be incomplete.
fn fault(mut command: &Command, line: &str) -> Option<String> {
    let ends = |word: &str| matches!(word, "|" | "&&" | "&" | ">" | "<" | "#" | "…");
    for word in line.split_whitespace().skip(1) {
        let word = word.trim_end_matches([',', ';', '.', '"', ')']);
        // The quoted argument of `hark fleet run` is a separate command.
        let is_remote = command.get_name() == "run" && word.starts_with('\'');
        let is_past_command = ends(word) || word == "--" || is_remote;
        if is_past_command {
            break;
        }

        // Cut the word at a format placeholder, or after the first of several alternatives.
        let word = word.split(['{', '\\']).next().unwrap_or_default();
        if let Some(option) = word.strip_prefix("--") {
            let name = option.split(['=', '{']).next().unwrap_or_default();
            let is_known = name.is_empty() || has_option(command, name);
            if !is_known {
                return Some(format!("{} has no --{name}", command.get_name()));
            }
        } else if command.has_subcommands() {
            match command.find_subcommand(word) {
                Some(subcommand) => command = subcommand,
                None if is_name(word) => {
                    return Some(format!("{} has no command {word}", command.get_name()));
                }
                None => {}
            }
        }
    }

    None
}

fn has_option(command: &Command, name: &str) -> bool {
    let mut options = command.get_arguments();
    let has_alias = |option: &clap::Arg| {
        option
            .get_all_aliases()
            .is_some_and(|it| it.contains(&name))
    };
    options.any(|option| option.get_long() == Some(name) || has_alias(option)) || name == "help"
}

fn is_name(word: &str) -> bool {
    !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_lowercase())
}

pub(super) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// Recursively collects the files with the given suffixes, skipping test, build and package directories.
pub(super) fn files(dir: &Path, endings: &[&str], to: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_str().unwrap().to_owned();
        if path.is_dir() {
            let others = ["target", "node_modules", "tests", "fuzz", "benches"];
            if !others.contains(&name.as_str()) && !name.starts_with('.') {
                files(&path, endings, to);
            }
        } else if endings.iter().any(|ending| name.ends_with(ending)) {
            to.push(path);
        }
    }
}

#[test]
fn every_command_that_is_mentioned_exists() {
    let root = root();
    let mut parser = Cli::command();
    let mut sources = Vec::new();
    parser.build();
    files(&root.join("crates"), &[".rs"], &mut sources);
    files(&root.join("docs"), &[".md"], &mut sources);
    sources.push(root.join("README.md"));
    let mut seen = 0;
    let mut faults = Vec::new();
    sources.retain(|path| !path.ends_with("cli/printed.rs"));
    for path in &sources {
        let text = fs::read_to_string(path).unwrap();
        let is_command = |line: &String| {
            // Skip a key label that begins with `hark key` but is not a `hark key` command.
            let is_like_key_command =
                line.starts_with("hark key") && !line.starts_with("hark key ");
            !is_like_key_command && !KEY_LABELS.iter().any(|it| line.starts_with(it))
        };
        for line in mentioned(&text).into_iter().filter(is_command) {
            seen += 1;
            let place = path.strip_prefix(&root).unwrap_or(path).display();
            faults.extend(fault(&parser, &line).map(|why| format!("{place}: `{line}`: {why}")));
        }
    }
    assert!(seen > 100, "{seen}");
    assert_eq!(faults, Vec::<String>::new(), "\n{}", faults.join("\n"));
}

#[test]
fn the_check_of_printed_commands_rejects_unknown_commands_and_flags() {
    let cases = [
        ("hark serve --id 3", None),
        ("hark node remove {id} --yes", None),
        ("hark node", None),
        ("hark node leave 3", Some("node has no command leave")),
        ("hark serv", Some("hark has no command serv")),
        ("hark topic delete x --force", Some("delete has no --force")),
        ("hark --server X status", None),
    ];
    let mut parser = Cli::command();
    parser.build();
    for (line, expected) in cases {
        assert_eq!(fault(&parser, line).as_deref(), expected, "{line}");
    }
    assert_eq!(words(r"a 'b c'  'd'\''e'"), ["a", "b c", "d'e"]);
}

#[test]
fn commands_that_local_up_suggests_work() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path().join("my cluster");
    let cluster = LocalCluster::open_or_create(&dir, Some(2), Some(9200), Vec::new()).unwrap();
    let text = try_out(&cluster, None, Duration::ZERO);
    let (_, lines) = text.split_once("or try:\n").unwrap();
    let parts = lines.split(['|', '&', '\n']).map(str::trim);
    let typed: Vec<&str> = parts.filter(|part| part.starts_with("hark")).collect();
    assert_eq!(typed.len(), 7, "{text}");
    typed.into_iter().for_each(assert_works);
}

#[test]
fn the_command_that_discovery_suggests_works() {
    let cases = [
        ("0.0.0.0:7900", "HOST:7900"),
        ("[::]:7900", "HOST:7900"),
        ("10.0.0.1:7900", "10.0.0.1:7900"),
    ];
    for (address, expected) in cases {
        let line =
            serve::discovery::start_command(&address.parse().unwrap(), address.parse().unwrap());
        assert!(line.ends_with(&format!("http://{expected}")), "{line}");
        assert_works(&line);
    }
}
