//! The prompt for a topic, for `hark pub` and `hark sub` without one.

use std::fmt::Display;
use std::str::FromStr;
use std::time::Duration;

use hark_client::Client;
use terminal::exit::Outcome;
use tokio::time::timeout;
use user_input::prompt::prompt_name;

use crate::subscribe::topic_names;

const SUGGESTIONS_TIMEOUT: Duration = Duration::from_secs(2);

/// Prompts for a topic, and suggests the existing ones. If the topics cannot be listed, the prompt has no suggestions
/// and reports no error. The command itself then reports the cause, or waits for the node, once it has a topic.
pub(crate) async fn prompt_topic<T: FromStr<Err: Display>>(client: &Client) -> Outcome<T> {
    let existing = timeout(SUGGESTIONS_TIMEOUT, topic_names(client)).await;
    let existing = existing.ok().and_then(Result::ok);
    prompt_name("Topic:", existing.unwrap_or_default())
}
