//! Suggests corrections for common mistakes on the command line. clap's own tips compare only the spelling.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use terminal::list::is_address;

const TOPIC: &str = "the topic needs no option, as in `hark sub news` and `hark pub news hello`";
const MESSAGE: &str = "the message follows the topic, as in `hark pub news hello`";
const PASSWORD: &str = "other users can read a command line, so give the password in HARK_PASSWORD or --user-password-file, or at the prompt of --user";
const SERVER: &str = "name the node with --server HOST:PORT";
const SERVERS: &str = "name nodes with --server, and separate several with commas";
const PORT: &str = "give the port and the host as in `hark serve --port 9000 --host localhost`";
const FROM: &str = "write --from earliest, or --from with an offset or a time";
const JOIN: &str = "run `hark node invite` on a node of the cluster, and `hark serve --join FILE` on the new machine";
const UNITS: &str = "ms s sec second seconds m min minute minutes h hour hours d day days week weeks \
    b bytes kb mb gb kib mib gib tib";
const READERS: &str = "pub sub last browse";
const ANY: &str = "";

/// Options that Hark does not have, each with a tip and the commands to which that tip applies. The first matching
/// entry is used.
const UNKNOWN_OPTIONS: [(&str, &str, &str); 21] = [
    ("--topic", READERS, TOPIC),
    ("-t", READERS, TOPIC),
    ("--message", READERS, MESSAGE),
    ("-m", READERS, MESSAGE),
    ("--password", ANY, PASSWORD),
    ("--pass", ANY, PASSWORD),
    (
        "--token",
        ANY,
        "other users can read a command line, so give the token in HARK_TOKEN or --token-file",
    ),
    ("--username", ANY, "log in with --user NAME"),
    ("--mode", "serve", "write --default-mode"),
    ("-p", "serve", PORT),
    (
        "--port",
        "export",
        "name the node's directory, as in --data hark-data-3000",
    ),
    ("-v", "serve", "write --log-level debug for a detailed log"),
    (
        "-v",
        ANY,
        "write `hark --version`, or --output json for all details of a result",
    ),
    (
        "--verbose",
        "serve",
        "write --log-level debug for a detailed log",
    ),
    ("-s", ANY, SERVER),
    ("--host", ANY, SERVER),
    ("--port", ANY, SERVER),
    ("--url", ANY, SERVER),
    ("--bootstrap-server", ANY, SERVER),
    ("--from-beginning", ANY, FROM),
    ("--offset", "sub", FROM),
];
/// Commands that Hark lacks, each with its tip.
const UNKNOWN_COMMANDS: [(&str, &str); 5] = [
    (
        "list ls create delete describe",
        "the noun comes first, as in `hark topic list` and `hark topic create news`",
    ),
    (
        "stop",
        "Ctrl-C stops `hark serve`, and `hark local down` stops a local cluster",
    ),
    ("join", JOIN),
    (
        "login logout",
        "each command logs in by itself: add --user NAME, or set HARK_USER and HARK_PASSWORD",
    ),
    ("version", "write `hark --version`"),
];

/// Replaces clap's tips in an error if there is a better tip. `command` is the first word that names a top-level
/// command.
pub(super) fn improve(
    mut error: clap::Error,
    command: &str,
    arguments: &[OsString],
) -> clap::Error {
    let words = Vec::from_iter(arguments.iter().skip(1).filter_map(|it| it.to_str()));
    if let Some(tip) = tip(&error, command, &words) {
        error.remove(ContextKind::SuggestedArg);
        error.remove(ContextKind::SuggestedSubcommand);
        // Remove the usage line, because it would list the option that clap has guessed.
        error.remove(ContextKind::Usage);
        error.insert(
            ContextKind::Suggested,
            ContextValue::StyledStrs(vec![tip.into()]),
        );
    }
    error
}

fn tip(error: &clap::Error, command: &str, words: &[&str]) -> Option<&'static str> {
    let at_fault = error.get(ContextKind::InvalidSubcommand);
    let ContextValue::String(word) = at_fault.or_else(|| error.get(ContextKind::InvalidArg))?
    else {
        return None;
    };

    match (error.kind(), command) {
        (ErrorKind::InvalidSubcommand, _) if words.first() == Some(&word.as_str()) => {
            let found = UNKNOWN_COMMANDS.iter().find(|(it, _)| lists(it, word));
            found.map(|(_, tip)| *tip)
        }
        (ErrorKind::InvalidSubcommand, "mqtt") if lists("pub publish sub subscribe", word) => {
            Some("leave out `mqtt`, as in `hark pub plant/door open` and `hark sub 'plant/#'`")
        }
        (ErrorKind::InvalidSubcommand, "node") if word == "join" => Some(JOIN),
        (ErrorKind::InvalidSubcommand, "topic")
            if error.get(ContextKind::SuggestedSubcommand).is_none() =>
        {
            Some("an action comes before the name, as in `hark topic describe news`")
        }
        (ErrorKind::UnknownArgument, _) if word.starts_with('-') => {
            let applies = |commands: &str| commands == ANY || lists(commands, command);
            let found = UNKNOWN_OPTIONS
                .iter()
                .find(|(option, commands, _)| option == word && applies(commands));
            found.map(|(_, _, tip)| *tip)
        }
        (ErrorKind::UnknownArgument, "serve") if word.parse::<u16>().is_ok() => Some(PORT),
        (ErrorKind::UnknownArgument, _) if is_detached_unit(word, words) => {
            Some("write the number and its unit as one word, as in 7d or 10GiB")
        }
        (ErrorKind::UnknownArgument, "serve") if !word.contains(':') => Some(
            "name a file with its option, as in --join FILE, --peers-file FILE or --config FILE",
        ),
        (ErrorKind::UnknownArgument, "node") if words.contains(&"invite") => {
            Some("name the new machine with --host, as in `hark node invite --host 192.0.2.7`")
        }
        (ErrorKind::UnknownArgument, "init") => Some(
            "`hark init` needs no addresses; each node names its peers, as in `hark serve --peers HOST`",
        ),
        (ErrorKind::UnknownArgument, "user") => {
            Some("the command asks for a password, because other users can read a command line")
        }
        (ErrorKind::UnknownArgument, "topic") if word.contains('=') => {
            Some("each setting is an option, as in `hark topic config news --retention 7d`")
        }
        (ErrorKind::UnknownArgument, _) if command != "serve" && has_stray_address(words) => {
            Some(SERVERS)
        }
        (ErrorKind::UnknownArgument, "pub") => {
            Some("put a message with spaces in quotes, as in `hark pub news 'hello world'`")
        }
        (ErrorKind::ValueValidation, "serve") if word.starts_with("--port") => Some(PORT),
        (ErrorKind::ValueValidation, "sub") if word.starts_with("--timeout") => {
            Some("-t is short for --timeout; the topic needs no option, as in `hark sub news`")
        }
        _ => None,
    }
}

fn lists(words: &str, word: &str) -> bool {
    words.split(' ').any(|it| it == word)
}

/// Returns true if `word` is a unit that follows an option's number, as in `--retention 7 days`.
fn is_detached_unit(word: &str, words: &[&str]) -> bool {
    let is_unit = lists(UNITS, &word.to_lowercase());
    words.array_windows().any(|[option, number, unit]| {
        is_unit && *unit == word && option.starts_with("--") && number.parse::<u64>().is_ok()
    })
}

/// Returns true if a word has the form `host:port`, and is not the value of an option.
fn has_stray_address(words: &[&str]) -> bool {
    let mut pairs = words.iter().zip(words.iter().skip(1));
    pairs.any(|(before, word)| !before.starts_with('-') && is_address(word))
}
