//! Leaves topics out of polls while the reader has enough of their records, so that the other topics continue.

use http_api::PollAnswer;
use sorted::SortedMap;
use wire::cursor::{Cursor, MultiCursor};

use super::Selection;
use super::membership::broken_cursor;
use crate::CallError;

/// The server's limit on the patterns and exclusions of a poll.
const PATTERNS_MAX: usize = 100;

/// The reader's position in each topic that a poll leaves out.
#[derive(Debug, Clone, Default)]
pub struct PausedTopics(SortedMap<String, Cursor>);

impl PausedTopics {
    /// Returns true if no topic is paused.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the selection without the paused topics. Returns `None` if none is paused, if none is left, or if the
    /// selection would exceed the server's limit on patterns.
    pub fn narrow(&self, selection: &Selection) -> Option<Selection> {
        if self.is_empty() {
            return None;
        }

        let has_patterns = selection.as_str().contains('*');
        let kept = selection.as_str().split(',');
        let kept = kept
            .filter(|it| !self.0.contains_key(*it))
            .map(str::to_owned);
        let excluded = self.0.keys().filter(|_| has_patterns);
        let mut entries = Vec::from_iter(kept.chain(excluded.map(|it| format!("!{it}"))));
        if !has_patterns {
            // The first name is repeated, because a request that lists only one name uses another cursor format.
            entries.push(entries.first()?.clone());
        }
        let patterns = entries.iter().filter(|it| it.contains(['*', '!'])).count();
        (patterns <= PATTERNS_MAX).then(|| Selection::Several(entries.join(",")))
    }

    /// Adds the positions and ids of the paused topics to a poll response, as if those topics had been polled and had
    /// no new messages.
    pub fn complete(&self, answer: &mut PollAnswer<'_>) -> Result<(), CallError> {
        let mut all: MultiCursor = answer.cursor.parse().map_err(broken_cursor)?;
        let ids = answer.topic_ids.get_or_insert_default();
        for (name, cursor) in &self.0 {
            all.insert(cursor);
            ids.insert(name.clone(), cursor.topic().to_string());
        }
        answer.cursor = all.encode();
        Ok(())
    }
}

/// Collects pairs of a topic's name and the reader's position in it.
impl FromIterator<(String, Cursor)> for PausedTopics {
    fn from_iter<I: IntoIterator<Item = (String, Cursor)>>(topics: I) -> Self {
        Self(topics.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paused_topics_are_neither_named_nor_matched() {
        let paused = PausedTopics([("a".to_owned(), Cursor::awaiting())].into());
        let many = ["x*"; PATTERNS_MAX].join(",");
        for (selection, expected) in [
            ("a,b", Some("b,b")),
            ("a,a", None),
            ("a,*,!dead", Some("*,!dead,!a")),
            (&many, None),
        ] {
            let narrowed = paused.narrow(&Selection::Several(selection.to_owned()));
            assert_eq!(narrowed.as_ref().map(Selection::as_str), expected);
        }
    }
}
