//! Tells the user where the settings in an error message were given.
//!
//! Error messages name a setting by its command-line option. A user who set a variable or wrote a settings file has
//! never typed that option, and might not recognise it.

use std::path::{Path, PathBuf};

use clap::ArgMatches;
use clap::parser::ValueSource;
use terminal::exit::Failure;
use terminal::serve_variables;

use crate::ServeOptions;

/// The places where settings were given: the command line, the environment, or a settings file. A setting is named by
/// its long option without the dashes.
#[derive(Debug, Clone, Default)]
pub struct SettingSources {
    typed: Vec<String>,
    variables: Vec<String>,
    /// Each settings file with the keys that it sets, in order of precedence.
    files: Vec<(PathBuf, Vec<String>)>,
    /// The settings that name a file, with its path. An error about a file mentions the path instead of the option.
    paths: Vec<(&'static str, PathBuf)>,
}

impl SettingSources {
    /// Reads the command line and the environment of `hark serve`.
    pub fn of_arguments(matches: &ArgMatches) -> Self {
        let is_typed = |id: &&str| matches.value_source(id) == Some(ValueSource::CommandLine);
        let typed = matches.ids().map(clap::Id::as_str).filter(is_typed);
        Self {
            typed: typed.map(option_name).collect(),
            variables: serve_variables::in_environment(),
            ..Self::default()
        }
    }

    pub fn of_file(path: PathBuf, keys: Vec<String>) -> Self {
        Self {
            files: vec![(path, keys)],
            ..Self::default()
        }
    }

    pub(crate) fn is_typed(&self, name: &str) -> bool {
        self.typed.iter().any(|it| it == name)
    }

    pub(crate) fn over(mut self, fallback: Self) -> Self {
        self.files.extend(fallback.files);
        self
    }

    pub(crate) fn of(options: &ServeOptions) -> Self {
        let paths = [
            ("data", &options.data),
            ("encryption-key-file", &options.encryption_key_file),
            ("tls-cert", &options.tls_cert),
            ("tls-key", &options.tls_key),
            ("tls-client-ca", &options.tls_client_ca),
            ("first-user-file", &options.first_user_file),
            ("peers-file", &options.peers_file),
            ("join", &options.join),
        ];
        let paths = paths.map(|(name, path)| Some((name, path.clone()?)));
        Self {
            paths: paths.into_iter().flatten().collect(),
            ..options.sources.clone()
        }
    }

    /// Adds a line with the source of each setting that the message refers to, unless the setting is on the command
    /// line. If the user gave `--host` or `--port`, the message says "the client address" instead of `--http`.
    pub(crate) fn explain(&self, failure: Failure) -> Failure {
        let mut message = failure.message.clone();
        if message.starts_with("--http ") && (self.is_typed("host") || self.is_typed("port")) {
            message.replace_range(.."--http".len(), "the client address");
        }
        for (name, source) in self.untyped() {
            if !self.is_mentioned(&name, &failure.message) {
                continue;
            }
            if message.starts_with(&format!("--{name} ")) {
                message.replace_range(.."--".len(), "");
            }
            message = format!("{message}\n{name} is set {source}");
        }
        Failure::new(failure.exit, message)
    }

    /// Returns the settings that come from a variable or from a file, each with a description of that source.
    fn untyped(&self) -> Vec<(String, String)> {
        let variables = self.variables.iter().map(|variable| {
            let name = option_name(variable.trim_start_matches("HARK_"));
            (name, format!("by {variable}"))
        });
        let keys = self.files.iter().flat_map(|(path, keys)| {
            let keys = keys.iter();
            keys.map(|key| (key.clone(), format!("in {}", path.display())))
        });
        let mut found = Vec::<(String, String)>::new();
        for (name, source) in variables.chain(keys) {
            if !self.is_typed(&name) && found.iter().all(|(known, _)| *known != name) {
                found.push((name, source));
            }
        }
        found
    }

    fn is_mentioned(&self, name: &str, message: &str) -> bool {
        let is_separator = |it: char| it.is_whitespace() || ":;,'`()".contains(it);
        let mut words = message.split(is_separator);
        let has_path = |path: &Path| {
            let path = path.to_string_lossy();
            let mut rests = message.split(&*path).skip(1);
            rests.any(|rest| rest.is_empty() || rest.starts_with(is_separator))
        };
        // Match a bare setting name only if it has a hyphen, because a name such as `data` is also an ordinary word.
        let is_compound = |word: &str| name.contains('-') && word.replace('_', "-") == name;
        message.split(is_separator).next() == Some(name)
            || words.any(|it| it.strip_prefix("--") == Some(name) || is_compound(it))
            || message.contains(&format!(": {name} must "))
            || (self.paths.iter()).any(|(option, path)| *option == name && has_path(path))
    }
}

fn option_name(identifier: &str) -> String {
    identifier.to_lowercase().replace('_', "-")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_mentioned_settings_that_were_not_typed_are_explained() {
        let strings = |text: &str| text.split(' ').map(str::to_owned).collect();
        let sources = SettingSources {
            typed: strings("rack"),
            variables: strings("HARK_HTTP HARK_RACK"),
            files: vec![("h.toml".into(), strings("http data tls-key"))],
            paths: vec![("data", "/d".into()), ("tls-key", "/d/key".into())],
        };
        for (message, expected) in [
            ("--http a:1: no", "http a:1: no\nhttp is set by HARK_HTTP"),
            ("/d/key: no", "/d/key: no\ntls-key is set in h.toml"),
            ("rack '': no", "rack '': no"),
            ("no data, --https", "no data, --https"),
        ] {
            assert_eq!(sources.explain(Failure::config(message)).message, expected);
        }
    }
}
