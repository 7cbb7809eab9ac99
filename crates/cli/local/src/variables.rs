//! Decides which settings of `hark serve` are passed on to local nodes. Every other setting causes an error or a
//! warning.

use std::path::Path;

use clap::builder::{BoolishValueParser, TypedValueParser as _};
use terminal::exit::{Failure, Outcome};
use terminal::output::note;
use terminal::serve_variables;
use user_input::settings::Settings;

const TLS_ONLY: &str = "HARK_TLS_ONLY";
/// The variables that give one node its identity, addresses and peers. Local nodes do not inherit them, because the
/// local cluster chooses those settings itself.
const PER_NODE: [&str; 15] = [
    "HARK_DATA",
    "HARK_HTTP",
    "HARK_NODE_NAME",
    "HARK_ID",
    "HARK_SITE",
    "HARK_PEERS",
    "HARK_PEERS_FILE",
    "HARK_DISCOVERY",
    "HARK_BOOTSTRAP",
    "HARK_EDGE",
    "HARK_PEER_ADDRESS",
    "HARK_ADVERTISE",
    "HARK_ADVERTISE_HTTP",
    "HARK_RACK",
    "HARK_CLUSTER_DIR",
];

/// Returns the variables of `hark serve` that are set and that the nodes inherit.
pub(crate) fn inherited() -> Vec<String> {
    let mut names = serve_variables::in_environment();
    names.retain(|name| name != TLS_ONLY && !PER_NODE.contains(&name.as_str()));
    names
}

/// Rejects settings that a local cluster does not support, and warns about those that it ignores.
pub(crate) fn check(options: &[String], settings: &Settings) -> Outcome {
    if let Some(setting) = tls_only(options, settings) {
        let why = format!("`hark local` speaks plain HTTP to its nodes: leave out {setting}");
        return Err(Failure::usage(why));
    }
    check_no_password(options)?;
    let mut ignored = serve_variables::in_environment();
    ignored.retain(|name| PER_NODE.contains(&name.as_str()));
    if !ignored.is_empty() {
        note(&format!(
            "hark: ignoring {}: a local cluster chooses the identities, directories and addresses of its nodes",
            ignored.join(", ")
        ));
    }
    if !settings.serve_keys.is_empty() {
        note(&format!(
            "hark: ignoring {} in [serve] of the settings file: local nodes take variables, and the options after `--`",
            settings.serve_keys.join(", ")
        ));
    }
    Ok(())
}

/// Returns the name of the setting that requires TLS, if one is set.
fn tls_only(options: &[String], settings: &Settings) -> Option<&'static str> {
    let value = std::env::var_os(TLS_ONLY).filter(|value| !value.is_empty());
    let command = clap::Command::new("serve");
    let parsed = value.map(|value| BoolishValueParser::new().parse_ref(&command, None, &value));
    if options.iter().any(|option| option == "--tls-only") {
        Some("--tls-only")
    } else if parsed.is_some_and(|parsed| parsed.unwrap_or(true)) {
        Some(TLS_ONLY)
    } else {
        let is_in_file = settings.serve_keys.iter().any(|key| key == "tls-only");
        is_in_file.then_some("tls-only in the settings file")
    }
}

/// Rejects secrets in the options, which are stored in the state file and visible in the process list.
fn check_no_password(options: &[String]) -> Outcome {
    let words = options
        .iter()
        .flat_map(|option| match option.split_once('=') {
            Some((name, value)) if name.starts_with("--") => vec![name, value],
            _ => vec![option.as_str()],
        });
    let words = Vec::from_iter(words);
    for (option, value) in words.iter().zip(words.iter().skip(1)) {
        if redact::without_passwords(value) != *value {
            let why = format!(
                "{option} contains a password, which other users would see in the process list"
            );
            return Err(Failure::usage(why));
        }
        let takes_file = option.starts_with("--") && option.ends_with("-file");
        if takes_file && !redact::is_plausible_path(Path::new(value)) {
            let why = format!("{option} takes the name of a file, and no file has that name");
            return Err(Failure::config(why));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_variable_withheld_from_local_nodes_is_one_that_serve_reads() {
        let known = serve_variables::all();
        for name in PER_NODE.iter().chain(&[TLS_ONLY]) {
            assert!(known.iter().any(|known| known == name), "{name}");
        }
    }
}
