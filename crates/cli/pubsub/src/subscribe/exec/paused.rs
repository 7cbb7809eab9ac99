//! Leaves a topic out of polls while all its fetched messages wait for a slow command with the same key, so that the
//! other topics continue.

use hark_client::CallError;
use hark_client::consumer::Selection;
use http_api::PollAnswer;
use sorted::SortedMap;
use wire::cursor::{Cursor, MultiCursor};

/// The server's limit on the patterns and exclusions of a poll.
const PATTERNS_MAX: usize = 100;

/// The reader's position in each topic that a poll leaves out.
#[derive(Debug, Default)]
pub(super) struct PausedTopics(pub(super) SortedMap<String, Cursor>);

impl PausedTopics {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the selection without the paused topics. Returns `None` if no topic is left, or if the selection would
    /// exceed the server's limit on patterns.
    pub(super) fn narrow(&self, selection: &Selection) -> Option<Selection> {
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

    /// Adds the paused topics to a response, as if they had no new messages.
    pub(super) fn complete(&self, answer: &mut PollAnswer<'_>) -> Result<(), CallError> {
        let broken = |why| CallError::InvalidResponse(format!("broken cursor: {why}"));
        let mut all: MultiCursor = answer.cursor.parse().map_err(broken)?;
        let ids = answer.topic_ids.get_or_insert_default();
        for (name, cursor) in &self.0 {
            all.insert(cursor);
            ids.insert(name.clone(), cursor.topic().to_string());
        }
        answer.cursor = all.encode();
        Ok(())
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
