//! Finds environment variables that are probably meant for Hark, but have a wrong name.

use std::cell::LazyCell;

use clap::Command;

use super::all_arguments;

/// Variable names that users guess from the conventions of other programs, each with the name that Hark uses.
const USUAL_VARIABLES: [(&str, &str); 5] = [
    ("HARK_URL", "HARK_SERVER"),
    ("HARK_BROKER", "HARK_SERVER"),
    ("HARK_BROKERS", "HARK_SERVER"),
    ("HARK_DATA_DIR", "HARK_DATA"),
    (
        "HARK_PORT",
        "HARK_SERVER, or HARK_HTTP for a node, and takes HOST:PORT",
    ),
];
/// The variables that hold secrets. They have no command-line option, so clap does not know them.
const SECRET_VARIABLES: [&str; 3] = ["HARK_PASSWORD", "HARK_TOKEN", "HARK_STORAGE_KEY"];

pub(super) fn mistyped(command: &Command) -> Vec<String> {
    let set = std::env::vars_os().filter(|(_, value)| !value.is_empty());
    // For a Service named `hark`, Kubernetes sets `HARK_PORT` to a URL. That is not the user's mistake, so ignore it.
    let set = set
        .filter(|(name, value)| name != "HARK_PORT" || !value.as_encoded_bytes().contains(&b'/'));
    let names = set.filter_map(|(name, _)| name.into_string().ok());
    let names = names.filter(|it| it.starts_with("HARK_"));
    let known = LazyCell::new(|| known_variables(command));
    Vec::from_iter(names.filter_map(|it| mistyped_variable(&known, &it)))
}

fn known_variables(command: &Command) -> Vec<&str> {
    let options = all_arguments(command).into_iter();
    let known = options.filter_map(|it| it.get_env()?.to_str());
    known.chain(SECRET_VARIABLES).collect()
}

/// Returns a warning if `name` is in [`USUAL_VARIABLES`], or is one edit away from a known name.
///
/// Other unknown names are accepted, because Kubernetes and `hark sub --exec` set such variables.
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
