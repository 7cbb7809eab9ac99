//! Resolves settings in order of precedence: options, environment variables, the settings file, defaults.

use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use hark_client::url::UrlText;
use serde::{Deserialize, Deserializer};
use serve::{ServeOptions, SettingSources};
use terminal::context::{SERVER_DEFAULT, SERVER_DEFAULT_WITH_TLS};
use terminal::exit::{Failure, Outcome};
use terminal::list;
use terminal::output::{Format, note};
use user_input::access::AccessOptions;
use user_input::hand_written;
use user_input::settings::Settings;

use crate::cli::home;
use crate::cli::secrets::ArgumentValues;

const GLOBAL_HEADING: &str = "Options of every command";
/// The name that users usually give the settings file.
const USUAL_FILE: &str = "hark.toml";

/// The global options.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct CommonOptions {
    /// Settings file (TOML, tables [serve], [client] and [login] with the long options as keys).
    #[arg(
        long,
        global = true,
        env = "HARK_CONFIG",
        value_name = "FILE",
        help_heading = GLOBAL_HEADING
    )]
    pub config: Option<PathBuf>,
    #[command(flatten)]
    pub client: ClientOptions,
    #[command(flatten)]
    pub login: AccessOptions,
    /// True if `--server` was given on the command line, rather than in the environment.
    #[arg(skip)]
    pub names_server: bool,
}

/// Server and output options, which are also the keys of the table `[client]`.
#[derive(Debug, Clone, Default, Args, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub(crate) struct ClientOptions {
    /// Server to use; several, separated by commas, are tried in turn, then the other nodes of
    /// their cluster [default: http://127.0.0.1:7070].
    #[arg(
        long,
        aliases = ["broker", "brokers"],
        global = true,
        env = "HARK_SERVER",
        value_name = "URL",
        value_delimiter = ',',
        hide_env_values = true,
        help_heading = GLOBAL_HEADING
    )]
    #[serde(deserialize_with = "one_or_many")]
    pub server: Vec<UrlText>,
    /// Output format [default: table].
    #[arg(
        long,
        global = true,
        env = "HARK_OUTPUT",
        value_name = "FORMAT",
        help_heading = GLOBAL_HEADING
    )]
    pub output: Option<FormatArg>,
}

#[derive(Debug, Clone, Copy, ValueEnum, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum FormatArg {
    /// Aligned columns for a person.
    Table,
    /// One JSON document for a program.
    Json,
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct ConfigFile {
    serve: ServeOptions,
    client: ClientOptions,
    login: AccessOptions,
}

/// Reads the settings file, if any, and overrides it with the options. Also returns the file's `[serve]` table, and
/// adds the file's settings to `values`.
pub(crate) fn load(
    common: CommonOptions,
    values: &mut ArgumentValues,
) -> Outcome<(Settings, ServeOptions)> {
    let (mut file, table) = match &common.config {
        Some(path) => ConfigFile::read(path)?,
        None => Default::default(),
    };
    values.add_settings(&table);

    let given = joined(&common.client.server);
    let server_on_command_line = given.clone().filter(|_| common.names_server);
    let from_file = joined(&file.client.server);
    let server = given.or(from_file);
    let access = common.login.over(file.login);
    let default = if access.prefers_tls() {
        SERVER_DEFAULT_WITH_TLS
    } else {
        SERVER_DEFAULT
    };
    let settings = Settings {
        server: server.unwrap_or_else(|| default.into()),
        access,
        server_on_command_line,
        serve_keys: serve_keys(&table),
        format: match common.client.output.or(file.client.output) {
            Some(FormatArg::Json) => Format::Json,
            Some(FormatArg::Table) | None => Format::Table,
        },
    };

    if let Some(path) = common.config {
        file.serve.sources = SettingSources::of_file(path, settings.serve_keys.clone());
    }
    Ok((settings, file.serve))
}

/// Warns if `--config` is not given, but the current directory has a settings file that applies to this command.
///
/// Such a file is never read implicitly, because anyone who can write to the directory could redirect a login to
/// another server.
pub(crate) fn warn_of_unread_file(common: &CommonOptions, is_node: bool) {
    let tables: &[&str] = if is_node {
        &["[serve]"]
    } else {
        &["[client]", "[login]"]
    };
    let applies = |text: &str| Ok::<_, String>(tables.iter().any(|it| text.contains(it)));
    let path = Path::new(USUAL_FILE);
    if common.config.is_none() && path.is_file() && hand_written::read(path, applies) == Ok(true) {
        note(&format!(
            "hark: warning: ./{USUAL_FILE} is not read; add --config {USUAL_FILE}, or set HARK_CONFIG"
        ));
    }
}

/// Returns the keys of `[serve]`, without the switches that are off.
fn serve_keys(file: &toml::Table) -> Vec<String> {
    let serve = file.get("serve").and_then(toml::Value::as_table);
    let set = serve
        .into_iter()
        .flatten()
        .filter(|(_, value)| value.as_bool() != Some(false));
    set.map(|(key, _)| key.clone()).collect()
}

fn joined(servers: &[UrlText]) -> Option<UrlText> {
    let texts: Vec<&str> = servers.iter().map(UrlText::exposed).collect();
    let text = texts.join(",");
    // Split the list at white space only if it contains no login, because a space may be part of a password. A list
    // with a login needs commas.
    let text = if text.contains(char::is_whitespace) && !text.contains('@') {
        Vec::from_iter(list::words(&text)).join(",")
    } else {
        text
    };
    (!servers.is_empty()).then(|| text.into())
}

/// Deserializes either `"a,b"` or `["a", "b"]`.
fn one_or_many<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<UrlText>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged, expecting = "a server URL, or a list of server URLs")]
    enum Servers {
        One(UrlText),
        Many(Vec<UrlText>),
    }
    Ok(match Servers::deserialize(deserializer)? {
        Servers::One(server) => vec![server],
        Servers::Many(servers) => servers,
    })
}

impl ConfigFile {
    fn read(path: &Path) -> Outcome<(Self, toml::Table)> {
        let parse = |text: &str| {
            let parsed = hand_written::parse_toml(text);
            let (mut file, mut table) = parsed.map_err(|error| explained(error, text))?;
            if home::in_settings(&mut table)? {
                file = table.clone().try_into().map_err(|it| it.to_string())?;
            }
            Ok::<_, String>((file, table))
        };
        hand_written::read(path, parse)
            .map_err(|why| Failure::config(format!("config file {}: {why}", path.display())))
    }
}

/// Replaces the parse error with advice if the file sets a key that is deliberately unsupported, such as a password.
fn explained(error: String, text: &str) -> String {
    let is_unknown = |key: &&str| error.contains(&format!("unknown field `{key}`"));
    if text.lines().any(sets_a_secret) {
        "it takes no password and no token: use user-password-file or token-file in [login]"
            .to_owned()
    } else if ["host", "port"].iter().any(is_unknown) {
        r#"it takes no host and no port: write http = "HOST:PORT" in [serve], or server = "HOST:PORT" in [client]"#.to_owned()
    } else {
        error
    }
}

fn sets_a_secret(line: &str) -> bool {
    let key = line
        .split_once('=')
        .map(|(key, _)| key.trim().to_ascii_lowercase());
    key.is_some_and(|key| key.ends_with("password") || key.ends_with("token"))
}

#[cfg(test)]
mod tests {

    use expect_test::expect;

    use super::*;

    fn load(text: &str, client: ClientOptions) -> Outcome<Settings> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, text).unwrap();
        let common = CommonOptions {
            config: Some(file.path().to_owned()),
            client,
            ..CommonOptions::default()
        };
        Ok(super::load(common, &mut ArgumentValues::default())?.0)
    }

    #[test]
    fn options_come_before_the_file_and_the_file_before_defaults() {
        let file = "[client]\nserver = 'http://file:1'\noutput = 'json'\n";
        let given = ClientOptions {
            server: vec!["http://option:1".into()],
            output: None,
        };
        let settings = load(file, given).unwrap();
        assert_eq!(settings.server, "http://option:1".into());
        assert_eq!(settings.format, Format::Json);

        let settings = load("", ClientOptions::default()).unwrap();
        assert_eq!(settings.server, SERVER_DEFAULT.into());
        assert_eq!(settings.format, Format::Table);
    }

    #[test]
    fn spaces_separate_servers_without_a_login() {
        for (written, expected) in [("a:1 b:2, c:3", "a:1,b:2,c:3"), ("u:p w@a:1", "u:p w@a:1")] {
            assert_eq!(joined(&[written.into()]), Some(expected.into()));
        }
    }

    #[test]
    fn an_unknown_key_is_refused_with_its_name() {
        for text in [
            "[client]\nsevrer = 'x'",
            "[serve]\nsevrer = 'x'",
            "[sevrer]",
            "sevrer = 1",
        ] {
            let failure = load(text, ClientOptions::default()).unwrap_err();
            assert_eq!(failure.exit, terminal::exit::Exit::Config);
            assert!(failure.message.contains("sevrer"), "{failure}");
        }
    }

    #[test]
    fn an_error_in_the_configuration_file_gives_its_line_and_column() {
        let failure = load("[serve]\nretnetion = '7d'\n", ClientOptions::default()).unwrap_err();
        let (_, after_path) = failure.message.split_once(": ").unwrap();
        let (place, _) = after_path.split_once(", `http`").unwrap();
        expect!["line 2, column 1: unknown field `retnetion`, expected one of `data`"]
            .assert_eq(place);
    }
}
