//! Interactive prompts.

use http_api::SecretText;
use inquire::InquireError;
use model::TopicName;

use crate::exit::{Exit, Failure, Outcome};
use crate::text::harmless;

pub fn prompt(question: &str) -> Outcome<String> {
    answered(inquire::Text::new(&harmless(question)).prompt())
}

/// Prompts for a password without echoing it. A new password is typed twice.
pub fn prompt_password(question: &str, is_new: bool) -> Outcome<SecretText> {
    let question = harmless(question);
    let prompt = inquire::Password::new(&question);
    let prompt = match is_new {
        true => prompt.with_custom_confirmation_message("Once more:"),
        false => prompt.without_confirmation(),
    };
    answered(prompt.prompt()).map(SecretText)
}

pub fn prompt_topic() -> Outcome<TopicName> {
    let name = prompt("Topic:")?;
    name.trim()
        .parse()
        .map_err(|error| Failure::usage(format!("'{name}': {error}")))
}

/// Converts the result of a prompt. Ctrl-C and Escape become [`Exit::Interrupted`].
pub fn answered<T>(answer: Result<T, InquireError>) -> Outcome<T> {
    answer.map_err(|error| match error {
        InquireError::OperationInterrupted | InquireError::OperationCanceled => {
            Failure::new(Exit::Interrupted, "interrupted")
        }
        error => Failure::failed(format!("cannot ask: {error}")),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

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
