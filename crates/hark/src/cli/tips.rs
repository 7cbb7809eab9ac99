//! Names the way out of the usual mistakes on the command line. clap's own tips compare only the spelling.

use clap::error::{ContextKind, ContextValue, ErrorKind};

const TOPIC: &str = "the topic needs no option, as in `hark sub news` and `hark pub news hello`";
const MESSAGE: &str = "the message follows the topic, as in `hark pub news hello`";
const PASSWORD: &str = "other users can read a command line, so give the password in HARK_PASSWORD or --user-password-file, or at the prompt of --user";
const SERVER: &str = "name the node with --server HOST:PORT";

/// Options that Hark lacks, each with its tip.
const UNKNOWN_OPTIONS: [(&str, &str); 13] = [
    ("--topic", TOPIC),
    ("--message", MESSAGE),
    ("--password", PASSWORD),
    ("--pass", PASSWORD),
    (
        "--token",
        "other users can read a command line, so give the token in HARK_TOKEN or --token-file",
    ),
    ("--username", "log in with --user NAME"),
    ("--host", SERVER),
    ("--port", SERVER),
    ("--url", SERVER),
    ("--bootstrap-server", SERVER),
    ("--from-beginning", "write --from earliest"),
    ("-t", TOPIC),
    ("-m", MESSAGE),
];

/// Replaces the tips of an error, if there is a better one. `command` is the top-level command.
pub(super) fn improve(mut error: clap::Error, command: &str) -> clap::Error {
    if let Some(tip) = tip(&error, command) {
        error.remove(ContextKind::SuggestedArg);
        // That usage would list the option that clap has guessed.
        error.remove(ContextKind::Usage);
        error.insert(
            ContextKind::Suggested,
            ContextValue::StyledStrs(vec![tip.into()]),
        );
    }
    error
}

fn tip(error: &clap::Error, command: &str) -> Option<&'static str> {
    let ContextValue::String(argument) = error.get(ContextKind::InvalidArg)? else {
        return None;
    };
    match (error.kind(), command) {
        (ErrorKind::UnknownArgument, "pub") if !argument.starts_with('-') => {
            Some("put a message with spaces in quotes, as in `hark pub news 'hello world'`")
        }
        (ErrorKind::UnknownArgument, "export") if argument == "--port" => {
            Some("name the node's directory, as in --data hark-data-3000")
        }
        (ErrorKind::UnknownArgument, _) => {
            let (_, tip) = UNKNOWN_OPTIONS.iter().find(|(it, _)| it == argument)?;
            let has_topic = matches!(command, "pub" | "sub" | "last" | "browse");
            (has_topic || ![TOPIC, MESSAGE].contains(tip)).then_some(tip)
        }
        (ErrorKind::ValueValidation, "sub") if argument.starts_with("--timeout") => {
            Some("-t is short for --timeout; the topic needs no option, as in `hark sub news`")
        }
        _ => None,
    }
}
