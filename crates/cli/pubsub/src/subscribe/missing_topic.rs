//! Warns when a topic does not exist. The node silently waits for it, which would hide a mistyped name.

use wire::cursor::Cursor;

#[derive(Debug)]
pub(super) struct MissingTopic {
    /// The cursor that the server returns for a missing topic.
    text: String,
    state: State,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Unknown,
    Missing,
    Exists,
}

impl Default for MissingTopic {
    fn default() -> Self {
        Self {
            text: Cursor::awaiting().encode(),
            state: State::Unknown,
        }
    }
}

impl MissingTopic {
    /// Updates the state from a response's cursor. Returns a warning when the topic is first found missing.
    pub(super) fn update(&mut self, cursor: &str, topic: &str) -> Option<String> {
        self.set(cursor == self.text, topic)
    }

    /// Records whether the topic is missing. Returns a warning when it is first found missing.
    pub(super) fn set(&mut self, is_missing: bool, topic: &str) -> Option<String> {
        let state = match is_missing {
            true => State::Missing,
            false => State::Exists,
        };
        match (std::mem::replace(&mut self.state, state), state) {
            (State::Unknown, State::Missing) => Some(format!(
                "hark: topic '{topic}' does not exist yet; waiting for its first message"
            )),
            (State::Exists, State::Missing) => Some(format!(
                "hark: topic '{topic}' was deleted; waiting until it exists again"
            )),
            _ => None,
        }
    }

    pub(super) fn is_missing(&self) -> bool {
        self.state == State::Missing
    }

    pub(super) fn explanation(&self, topic: &str) -> Option<String> {
        self.is_missing()
            .then(|| format!("topic '{topic}' does not exist"))
    }
}
