//! Prints clap's help, version or error output. That output echoes arguments and environment variables, so secrets are
//! masked and control characters are escaped.

use std::ffi::OsString;

use clap::builder::Styles;
use clap::error::{ContextKind, ContextValue};
use hark_client::url::UrlText;
use redact::{MASK, SecretRegistry};
use terminal::exit::Outcome;
use terminal::output::{Format, Out, note};
use terminal::text::harmless;

use super::{command, read, secrets};

pub(super) fn end(error: &clap::Error, arguments: &[OsString]) -> ! {
    // Escaping control characters would also corrupt ANSI colour codes, so parse the arguments again to get the error
    // without colours.
    let Err(plain) = read(command(arguments).styles(Styles::plain()), arguments) else {
        error.exit();
    };
    let mut shown = harmless(&redacted(&plain, arguments));
    if let Some(variable) = variable_at_fault(&plain, arguments) {
        shown = shown.replacen('\n', &format!("\nThe value is set by {variable}.\n"), 1);
    }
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

    let variables = Vec::from_iter(secrets::variables());
    let values = arguments
        .iter()
        .map(|it| without_option(it))
        .chain(variables.iter().map(|(_, value)| value.as_str()));
    if let Some(replacement) = about_login(error, values) {
        text = replacement;
    }

    let mut registry = SecretRegistry::default();
    for (name, value) in variables {
        registry.add(&name, &value);
    }
    for argument in &arguments {
        registry.add("", argument);
        registry.add("", without_option(argument));
        registry.add("", argument.trim_start_matches('-'));
        // Mask the login in every argument that contains `@`. The registry could miss it, because an address may lack
        // its scheme, and its login may be a single word such as a token.
        if argument.contains('@') {
            text = text.replace(argument, &UrlText::from(argument.as_str()).to_string());
        }
    }

    registry.redact(&text).into_owned()
}

/// Returns a replacement message if the invalid value is an address with a password, or a piece that clap split from
/// one. clap's own message could print part of the password as a host or port.
fn about_login<'a>(error: &clap::Error, values: impl Iterator<Item = &'a str>) -> Option<String> {
    let (option, part) = invalid_value(error)?;
    let is_source = |address: &&str| {
        let has_password = address
            .rsplit_once('@')
            .is_some_and(|(login, _)| login.contains(':'));
        let is_part = |entry: &str| entry == part || entry.split(' ').any(|word| word == part);
        has_password && (*address == part || !part.is_empty() && address.split(',').any(is_part))
    };
    let address = values.flat_map(redact::split_urls).find(is_source)?;
    Some(format!(
        "error: invalid value '{}' for '{option}': this option takes no login\n\nFor more information, try '--help'.\n",
        redact::masked_urls(address)
    ))
}

/// Returns the option and the value of an error about a value.
fn invalid_value(error: &clap::Error) -> Option<(&str, &str)> {
    let text = |kind| match error.get(kind)? {
        ContextValue::String(text) => Some(text.as_str()),
        _ => None,
    };
    text(ContextKind::InvalidArg).zip(text(ContextKind::InvalidValue))
}

/// Returns the value of `--option=value`, or else the whole argument.
fn without_option(argument: &str) -> &str {
    match argument.split_once('=') {
        Some((option, value)) if option.starts_with("--") => value,
        _ => argument,
    }
}

/// Returns the environment variable that holds an invalid value. clap's error names only the option, which is
/// misleading if the value came from a variable.
fn variable_at_fault(error: &clap::Error, arguments: &[OsString]) -> Option<String> {
    let (option, value) = invalid_value(error)?;
    let long = option.split([' ', '=', '[']).next()?.strip_prefix("--")?;
    let mut words = arguments.iter().map(|it| it.to_string_lossy());
    if value.is_empty() || words.any(|word| word.ends_with(value)) {
        return None;
    }
    let suffix = format!("_{}", long.to_uppercase().replace('-', "_"));
    let mut variables = secrets::variables();
    let found = variables.find(|(name, text)| name.ends_with(&suffix) && text.contains(value));
    found.map(|(name, _)| name)
}

/// Returns the unexpected word of a parse error if that word follows a user name, as in `hark user add ann PASSWORD`.
/// Such a word may be a password.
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
