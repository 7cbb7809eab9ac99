//! Warns when a topic does not exist. The node silently waits for it, which would hide a mistyped name.

use std::sync::LazyLock;

use wire::cursor::Cursor;

/// The cursor that the server returns for a missing topic.
static AWAITING: LazyLock<String> = LazyLock::new(|| Cursor::awaiting().encode());

/// Whether the topic is missing. `None` until a response has shown whether it exists.
#[derive(Debug, Default)]
pub(super) struct MissingTopicState(Option<bool>);

impl MissingTopicState {
    /// Updates the state from a response's cursor. Returns a warning when the topic is first found missing.
    pub(super) fn update(&mut self, cursor: &str, topic: &str) -> Option<String> {
        self.set(cursor == *AWAITING, topic)
    }

    /// Records whether the topic is missing. Returns a warning when it is first found missing.
    pub(super) fn set(&mut self, is_missing: bool, topic: &str) -> Option<String> {
        match (self.0.replace(is_missing), is_missing) {
            (None, true) => Some(format!(
                "hark: topic '{topic}' does not exist yet; waiting for its first message"
            )),
            (Some(false), true) => Some(format!(
                "hark: topic '{topic}' was deleted; waiting until it exists again"
            )),
            _ => None,
        }
    }

    pub(super) fn is_missing(&self) -> bool {
        self.0 == Some(true)
    }

    pub(super) fn explanation(&self, topic: &str) -> Option<String> {
        self.is_missing()
            .then(|| format!("topic '{topic}' does not exist"))
    }
}
