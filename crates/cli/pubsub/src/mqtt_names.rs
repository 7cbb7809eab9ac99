//! Distinguishes MQTT names from topic names in the arguments of `hark pub` and `hark sub`.

use std::fmt::Display;

use hark_client::{CallError, ErrorCode};
use terminal::exit::{Failure, Outcome};
use terminal::list::is_address;

/// Returns true if `text` is an MQTT name or filter, and cannot be a topic name or pattern. Returns false for a URL,
/// which is more likely a server address in the wrong place.
pub(crate) fn is_mqtt(text: &str) -> bool {
    (text.contains(['/', '+', '#']) || text.starts_with('$')) && !text.contains("://")
}

pub(crate) fn invalid(text: &str, why: impl Display) -> Failure {
    let advice = if is_address(text) {
        "; name nodes with --server, and separate several with commas"
    } else {
        ""
    };
    Failure::usage(format!("invalid value '{text}': {why}{advice}"))
}

/// Fails if the user has given any of these options, and reports the first one. Each row holds whether the option is
/// given, its name, and the advice for the error message.
pub(crate) fn refuse_options(rows: &[(bool, &str, &str)]) -> Outcome {
    match rows.iter().find(|it| it.0) {
        Some((_, option, advice)) => Err(Failure::usage(format!(
            "{option} does not work with MQTT names: {advice}"
        ))),
        None => Ok(()),
    }
}

pub(crate) fn check_supported(error: &CallError) -> Outcome {
    match error.code() {
        Some(ErrorCode::NotFound) => Err(Failure::refused(
            "this server runs an earlier release, which takes MQTT names only over MQTT; upgrade it, or use an MQTT client",
        )),
        _ => Ok(()),
    }
}
