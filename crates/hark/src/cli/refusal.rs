//! Prints clap's help, version or error output. That output echoes arguments and environment variables, so secrets are
//! masked and control characters are escaped.

use std::ffi::OsString;

use clap::builder::Styles;
use clap::error::{ContextKind, ContextValue};
use hark_client::url::UrlText;
use redact::{MASK, Registry};
use terminal::exit::Outcome;
use terminal::output::{Format, Out, note};
use terminal::text::harmless;

use super::{command, read, secrets};

pub(super) fn end(error: &clap::Error, arguments: &[OsString]) -> ! {
    // Colours are control characters too, so the arguments are parsed again without them.
    let Err(plain) = read(command().styles(Styles::plain()), arguments) else {
        error.exit();
    };
    let shown = harmless(&redacted(&plain, arguments));
    if shown == plain.render().ansi().to_string() {
        error.exit();
    }
    // A write error cannot be reported: the output is closed.
    let _ = print(shown.trim_end(), error.use_stderr());
    std::process::exit(error.exit_code());
}

/// Renders an error without secrets. Parsing has failed, so any argument or variable may contain a password.
pub(super) fn redacted(error: &clap::Error, arguments: &[OsString]) -> String {
    let arguments = Vec::from_iter(arguments.iter().map(|it| it.to_string_lossy().into_owned()));
    let mut text = error.render().ansi().to_string();
    if let Some(word) = word_after_user(error, &arguments) {
        text = text.replace(&format!("'{word}'"), &format!("'{MASK}'"));
    }
    let mut registry = Registry::default();
    for (name, value) in secrets::variables() {
        registry.add(&name, &value);
    }
    for argument in &arguments {
        registry.add("", argument);
        registry.add("", argument.trim_start_matches('-'));
        // An address may lack its scheme, and its login may be a single word.
        if argument.contains('@') {
            text = text.replace(argument, &UrlText::from(argument.as_str()).to_string());
        }
    }
    registry.redact(&text).into_owned()
}

/// Returns an unexpected word that follows the name of a user, as in `hark user add ann PASSWORD`.
fn word_after_user<'a>(error: &'a clap::Error, arguments: &[String]) -> Option<&'a str> {
    let unexpected = error.get(ContextKind::InvalidSubcommand);
    let ContextValue::String(word) = unexpected.or_else(|| error.get(ContextKind::InvalidArg))?
    else {
        return None;
    };
    let before = arguments.get(..arguments.iter().rposition(|it| it == word)?)?;
    let follows_name = match before {
        [.., option, _] if option == "--user" || option == "--first-user-file" => true,
        [.., option] if option.starts_with("--user=") => true,
        // The word after `user` is its subcommand.
        [earlier @ .., _] => earlier.iter().any(|it| it == "user"),
        [] => false,
    };
    (follows_name && !word.starts_with('-')).then_some(word.as_str())
}

fn print(shown: &str, is_error: bool) -> Outcome {
    if is_error {
        note(shown);
        return Ok(());
    }
    let mut out = Out::new(Format::Table)?;
    out.line(shown)?;
    out.flush()
}
