//! Finds input that is accepted, but probably means something else to its author.

use std::cell::LazyCell;

use clap::{ArgMatches, Command};

use super::all_arguments;

/// Names that other programs use, each with Hark's variable.
const USUAL_VARIABLES: [(&str, &str); 4] = [
    ("HARK_URL", "HARK_SERVER"),
    ("HARK_BROKER", "HARK_SERVER"),
    ("HARK_BROKERS", "HARK_SERVER"),
    ("HARK_DATA_DIR", "HARK_DATA"),
];
/// The variables that have no option.
const SECRET_VARIABLES: [&str; 3] = ["HARK_PASSWORD", "HARK_TOKEN", "HARK_STORAGE_KEY"];

pub(super) fn of(command: &Command, matches: &ArgMatches) -> Vec<String> {
    let set = std::env::vars_os().filter(|(_, value)| !value.is_empty());
    let names = set.filter_map(|(name, _)| name.into_string().ok());
    let names = names.filter(|it| it.starts_with("HARK_"));
    let known = LazyCell::new(|| known_variables(command));
    let variables = names.filter_map(|it| mistyped_variable(&known, &it));
    let retention = retention_option(matches).and_then(ambiguous_retention);
    variables.chain(retention).collect()
}

pub(crate) fn of_settings(file: &toml::Table) -> Option<String> {
    match file.get("serve")?.get("retention")? {
        toml::Value::String(text) => ambiguous_retention(text),
        number => ambiguous_retention(&number.as_integer()?.to_string()),
    }
}

fn known_variables(command: &Command) -> Vec<&str> {
    let options = all_arguments(command).into_iter();
    let known = options.filter_map(|it| it.get_env()?.to_str());
    known.chain(SECRET_VARIABLES).collect()
}

/// Other unknown names pass: Kubernetes and `hark sub --exec` set some.
fn mistyped_variable(known: &[&str], name: &str) -> Option<String> {
    if known.contains(&name) {
        return None;
    }
    let usual = USUAL_VARIABLES.iter().find(|(usual, _)| *usual == name);
    let is_similar = |it: &&str| strsim::osa_distance(it, name) == 1;
    let meant = usual.map(|(_, own)| *own);
    let meant = meant.or_else(|| known.iter().copied().find(is_similar))?;
    Some(format!(
        "{name} has no effect; the variable is called {meant}"
    ))
}

fn retention_option(mut matches: &ArgMatches) -> Option<&str> {
    while let Some((_, below)) = matches.subcommand() {
        matches = below;
    }
    matches.try_get_raw("retention").ok()??.next()?.to_str()
}

/// A retention that is shorter than its author thinks would delete messages.
fn ambiguous_retention(text: &str) -> Option<String> {
    let number = text.strip_suffix('M').unwrap_or(text);
    let unit = if number == text { "seconds" } else { "minutes" };
    let is_ambiguous = number.trim().parse().is_ok_and(|it: u64| it != 0);
    is_ambiguous
        .then(|| format!("the retention {text} is in {unit}; write s, m, h or d after the number"))
}
