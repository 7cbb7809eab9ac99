//! Interactive prompts.

use std::fmt::Display;
use std::io::{IsTerminal as _, stderr, stdin};
use std::str::FromStr;

use http_api::SecretText;
use inquire::validator::Validation;
use inquire::{Autocomplete, CustomUserError, InquireError};
use sorted::Order as _;
use terminal::exit::{Failure, Outcome};
use terminal::text::harmless;

/// Returns whether a person can see a prompt and answer it.
pub fn is_interactive() -> bool {
    stdin().is_terminal() && stderr().is_terminal()
}

pub fn prompt(question: &str) -> Outcome<String> {
    answered(inquire::Text::new(&harmless(question)).prompt())
}

/// Prompts for a password without echoing it. A new password is typed twice.
pub fn prompt_password(question: &str, is_new: bool) -> Outcome<SecretText> {
    let question = harmless(question);
    let prompt = inquire::Password::new(&question);
    let prompt = if is_new {
        prompt.with_custom_confirmation_message("Once more:")
    } else {
        prompt.without_confirmation()
    };
    answered(prompt.prompt()).map(SecretText)
}

/// Prompts for a name, repeating until it is valid. Enter accepts the name as typed; the `existing` names are only
/// suggestions.
pub fn prompt_name<T>(question: &str, existing: Vec<String>) -> Outcome<T>
where
    T: FromStr<Err: Display>,
{
    let validate = |typed: &str| {
        Ok(match typed.trim().parse::<T>() {
            Ok(_) => Validation::Valid,
            Err(error) => Validation::Invalid(harmless(&error.to_string()).into()),
        })
    };
    let mut prompt = inquire::Text::new(question).with_validator(validate);
    if !existing.is_empty() {
        let existing = existing.iter().map(|name| harmless(name));
        prompt = prompt
            .with_autocomplete(Suggestions(existing.collect()))
            .with_help_message("type a new or existing name; Tab completes, ↑↓ select");
    }
    let name = answered(prompt.prompt())?;
    name.trim()
        .parse()
        .map_err(|error| Failure::usage(format!("'{name}': {error}")))
}

#[derive(Debug, Clone)]
struct Suggestions(Vec<String>);

impl Autocomplete for Suggestions {
    /// Returns the names that contain the typed text, with those that start with it first.
    fn get_suggestions(&mut self, typed: &str) -> Result<Vec<String>, CustomUserError> {
        let typed = typed.trim().to_lowercase();
        let mut matching = self.0.clone();
        matching.retain(|it| it.to_lowercase().contains(&typed));
        matching.order_by_cached_key(|it| !it.to_lowercase().starts_with(&typed));
        Ok(matching)
    }

    fn get_completion(
        &mut self,
        typed: &str,
        selected: Option<String>,
    ) -> Result<Option<String>, CustomUserError> {
        let first = self.get_suggestions(typed)?.into_iter().next();
        Ok(selected.or(first))
    }
}

/// Converts the result of a prompt. Ctrl-C and Escape become [`Failure::interrupted`].
fn answered<T>(answer: Result<T, InquireError>) -> Outcome<T> {
    answer.map_err(|error| match error {
        InquireError::OperationInterrupted | InquireError::OperationCanceled => {
            Failure::interrupted()
        }
        error => Failure::failed(format!("cannot ask: {error}")),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use terminal::exit::Exit;

    #[test]
    fn a_cancelled_prompt_exits_like_ctrl_c() {
        let cases = [
            (InquireError::OperationInterrupted, Exit::Interrupted),
            (InquireError::OperationCanceled, Exit::Interrupted),
            (InquireError::NotTTY, Exit::Failed),
        ];
        for (error, exit) in cases {
            assert_eq!(answered::<()>(Err(error)).unwrap_err().exit, exit);
        }
    }
}
