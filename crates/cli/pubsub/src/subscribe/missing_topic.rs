//! A topic that does not exist yet. The node waits for it, and a person who has mistyped its name must learn of that.

use model::TopicName;
use wire::cursor::Cursor;

/// Whether the topic is there, as the last answer said.
#[derive(Debug)]
pub(super) struct MissingTopic {
    /// The cursor of those who wait.
    text: String,
    state: State,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Unknown,
    Awaited,
    There,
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
    /// What to tell the person, once, when it turns out that there is no topic.
    pub(super) fn hear(&mut self, cursor: &str, topic: &TopicName) -> Option<String> {
        let is_awaited = cursor == self.text;
        let state = match is_awaited {
            true => State::Awaited,
            false => State::There,
        };
        match (std::mem::replace(&mut self.state, state), state) {
            (State::Unknown, State::Awaited) => Some(format!(
                "hark: topic '{topic}' does not exist yet; waiting for its first message"
            )),
            (State::There, State::Awaited) => Some(format!(
                "hark: topic '{topic}' was deleted; waiting until it exists again"
            )),
            _ => None,
        }
    }

    pub(super) fn is_awaited(&self) -> bool {
        self.state == State::Awaited
    }

    /// Why nothing comes.
    pub(super) fn trouble(&self, topic: &TopicName) -> Option<String> {
        self.is_awaited()
            .then(|| format!("topic '{topic}' does not exist"))
    }
}
