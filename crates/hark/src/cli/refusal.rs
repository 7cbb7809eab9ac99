//! What the parser answers instead of a command line to run: help, the version, or an error. It repeats arguments and
//! variables as they are, so they are made harmless here.

use std::ffi::OsString;

use clap::builder::Styles;
use client::url::UrlText;
use terminal::exit::Outcome;
use terminal::output::{Format, Out, note};
use terminal::text::harmless;

use super::{command, read};

/// Prints the answer to these arguments, and ends the process.
pub(super) fn end(error: &clap::Error, arguments: &[OsString]) -> ! {
    // Colours are control characters too, so they are told apart by an answer without them.
    let plain = read(command().styles(Styles::plain()), arguments);
    let said = plain.err().map(|error| error.render().ansi().to_string());
    let said = said.unwrap_or_default();
    let shown = harmless(&without_logins(&said, arguments));
    if shown == said {
        error.exit();
    }
    // Nobody is left to tell that the output is closed.
    let _ = print(shown.trim_end(), error.use_stderr());
    std::process::exit(error.exit_code());
}

/// An address may stand without `http://` where an option was forgotten.
fn without_logins(said: &str, arguments: &[OsString]) -> String {
    let texts = arguments.iter().filter_map(|argument| argument.to_str());
    let addresses = texts.filter(|text| text.contains('@'));
    addresses.fold(said.to_owned(), |said, address| {
        said.replace(address, &UrlText::from(address).to_string())
    })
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
