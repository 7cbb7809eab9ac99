//! Commands that are suggested to the user. They must reach the same cluster, with the same login, as the running command.

use std::sync::OnceLock;

use hark_client::batcher::RecordError;
use hark_client::url::UrlText;
use model::limits::BATCH_BYTES_MAX;

use crate::text::quoted;

const PROGRAM: &str = "hark";
const CLIENT_COMMANDS: [&str; 18] = [
    "acl",
    "export",
    "group",
    "issuer",
    "last",
    "mqtt",
    "node",
    "pub",
    "quota",
    "ready",
    "status",
    "sub",
    "subscribe",
    "subscribers",
    "token",
    "topic",
    "transaction",
    "user",
];
const MIB: usize = 1 << 20;

/// The beginning of each suggested command: `hark` and the connection options. It is a global, because it derives from
/// the process arguments.
static INVOCATION: OnceLock<String> = OnceLock::new();

/// Records the connection options of this process's command line, each as [`option`] formats it. Only the first call counts.
pub fn repeat_options(options: &str) {
    INVOCATION.get_or_init(|| format!("{PROGRAM}{options}"));
}

/// Returns the beginning of a suggested command: `hark` and the connection options.
pub fn program() -> &'static str {
    INVOCATION.get().map_or(PROGRAM, String::as_str)
}

/// Formats an option for a shell, with a leading space.
pub fn option(name: &str, value: &str) -> String {
    let separator = if value.starts_with('-') && value != "-" {
        '='
    } else {
        ' '
    };
    format!(" --{name}{separator}{}", quoted(value))
}

/// Formats `--server`. A password in a URL is never printed. Instead, the URL's login is replaced by `--user`, which
/// prompts for the password.
pub fn server_options(servers: &UrlText) -> String {
    let masked = servers.to_string();
    let mut user = None;
    let without_login = masked.split(',').map(|url| {
        let (scheme, rest) = url.split_at(url.find("://").map_or(0, |at| at + "://".len()));
        let login = rest.rsplit_once('@');
        match login.and_then(|(login, host)| Some((login.split_once(':')?.0, host))) {
            Some((name, host)) if !name.is_empty() && !name.contains('%') => {
                user = Some(name);
                format!("{scheme}{host}")
            }
            _ => url.to_owned(),
        }
    });
    let servers = without_login.collect::<Vec<_>>().join(",");
    option("server", &servers) + &user.map(|it| option("user", it)).unwrap_or_default()
}

/// Formats the arguments of a suggested command. If an operand begins with `-`, the options come first, followed by
/// `--` and the operands.
pub fn arguments(operands: &[&str], options: &str) -> String {
    let words: Vec<String> = operands.iter().map(|operand| quoted(operand)).collect();
    let words = words.join(" ");
    if operands.iter().any(|operand| operand.starts_with('-')) {
        format!("{options} -- {words}").trim_start().to_owned()
    } else {
        format!("{words} {options}").trim_end().to_owned()
    }
}

/// Replaces `hark` with `program` in each client command between backticks. Nodes and libraries suggest such commands
/// without knowing how the user connects.
pub fn adapt(text: &str, program: &str) -> String {
    let mut parts = text.split("`hark ");
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |text, rest| {
        let command = rest.split([' ', '`']).next().unwrap_or_default();
        // `hark node recover` works on a data directory, so it needs no connection options.
        if CLIENT_COMMANDS.contains(&command) && !rest.starts_with("node recover") {
            format!("{text}`{program} {rest}")
        } else {
            format!("{text}`{PROGRAM} {rest}")
        }
    })
}

/// Describes why a record does not fit a topic, with the command that raises the topic's limit if that helps.
pub fn unfit(topic: &str, error: &RecordError) -> String {
    match error {
        RecordError::TooLarge { bytes, .. } if *bytes <= BATCH_BYTES_MAX => {
            let size = format!("--max-message-bytes {}MiB", bytes.div_ceil(MIB));
            let arguments = arguments(&[topic], &size);
            format!("{error}\nTo accept it, run `hark topic config {arguments}`")
        }
        _ => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connection_options_are_added_only_to_client_commands_in_advice() {
        for (text, expected) in [
            ("see `hark node list`", "see `hark -x node list`"),
            (
                "`hark status`, `hark init`",
                "`hark -x status`, `hark init`",
            ),
            ("`hark -x acl list`", "`hark -x acl list`"),
            ("see `hark quota usage`", "see `hark -x quota usage`"),
            ("hark status", "hark status"),
        ] {
            assert_eq!(adapt(text, "hark -x"), expected);
        }
    }

    #[test]
    fn operands_may_look_like_options() {
        assert_eq!(arguments(&["a b", "c"], "--yes"), "'a b' c --yes");
        assert_eq!(arguments(&["-a"], "--yes"), "--yes -- -a");
        assert_eq!(arguments(&["-a"], ""), "-- -a");
        assert_eq!(option("ca", "-it's"), r" --ca='-it'\''s'");
    }

    #[test]
    fn passwords_in_urls_are_not_repeated() {
        for (servers, expected) in [
            ("a:1,b:2", " --server a:1,b:2"),
            ("[::1]:7070", " --server '[::1]:7070'"),
            ("https://al:secret@a", " --server https://a --user al"),
        ] {
            assert_eq!(server_options(&servers.into()), expected);
        }
        for servers in ["http://secret@a", "http://al:secret,secret@a"] {
            assert!(!server_options(&servers.into()).contains("secret"));
        }
    }
}
