//! MQTT topic names and topic filters (MQTT 5, section 4.7). An MQTT topic name is stored as the key of a record. It is
//! called a *name* here, to distinguish it from the name of a Hark topic.

use alloc::format;
use alloc::sync::Arc;
use core::borrow::Borrow;
use core::fmt;
use core::str::{FromStr, Split};

use model::{Record, Timestamp, TopicName};
use thiserror::Error;

const LEVELS_MAX: usize = 128;

/// The topic that stores an MQTT message unless another topic is configured to receive (claims) the message's name.
pub const DEFAULT_TOPIC: &str = "mqtt";
/// The suffix of a topic's companion topic, which stores its retained messages.
pub const RETAINED_SUFFIX: &str = ".retained";
/// The prefix of the filter of a shared subscription.
pub const SHARE_PREFIX: &str = "$share/";
/// The header with the time at which a message expires.
pub const EXPIRES_HEADER: &[u8] = b"mqtt-expires";

/// Matches one level.
pub const ONE_LEVEL: &str = "+";
/// The multi-level wildcard, which matches its parent level and any number of levels below it. Only valid as the last
/// level.
pub const ALL_LEVELS: &str = "#";

/// Returns the name of the compacted topic that holds the retained messages of `topic`.
pub fn companion_of(topic: &TopicName) -> Option<TopicName> {
    format!("{topic}{RETAINED_SUFFIX}").parse().ok()
}

/// A valid topic filter. Cheap to clone.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Filter(Arc<str>);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum NameError {
    #[error("an MQTT topic has 1 to 65535 bytes")]
    Length,
    #[error("an MQTT topic cannot contain the character U+0000")]
    Null,
    #[error("an MQTT topic name cannot contain control characters or Unicode noncharacters")]
    Disallowed,
    #[error("an MQTT topic has at most {LEVELS_MAX} levels (the limit is fixed)")]
    Levels,
    #[error("an MQTT topic name cannot contain the wildcards '+' and '#'")]
    WildcardInName,
    #[error(
        "in an MQTT filter, '+' and '#' fill a whole level, and '#' comes last, as in plant/+/temp or plant/#"
    )]
    MisplacedWildcard,
}

pub fn check_name(name: &str) -> Result<(), NameError> {
    check_stored_name(name)?;
    if has_disallowed(name) {
        Err(NameError::Disallowed)
    } else {
        Ok(())
    }
}

/// Like [`check_name`], but accepts the [disallowed](is_disallowed) characters, because will messages that an earlier
/// release has stored may contain them.
pub fn check_stored_name(name: &str) -> Result<(), NameError> {
    check_text(name)?;
    if name.bytes().any(|it| matches!(it, b'+' | b'#')) {
        Err(NameError::WildcardInName)
    } else {
        Ok(())
    }
}

/// Returns true for the characters that may make a client close its connection when it receives them (section 1.5.4).
/// libmosquitto and Paho do so.
pub const fn is_disallowed(character: char) -> bool {
    matches!(character, '\0'..='\x1F' | '\x7F'..='\u{9F}' | '\u{FDD0}'..='\u{FDEF}')
        || character as u32 & 0xFFFE == 0xFFFE
}

pub fn has_disallowed(text: &str) -> bool {
    !text.bytes().all(|it| matches!(it, b' '..=b'~')) && text.contains(is_disallowed)
}

/// Returns a record's key as a name, if it is a valid one.
pub fn name_of(key: &[u8]) -> Option<&str> {
    let name = str::from_utf8(key).ok()?;
    check_name(name).is_ok().then_some(name)
}

pub fn expiry_of(record: &Record) -> Option<Timestamp> {
    let header = record
        .headers
        .iter()
        .rfind(|it| it.name == EXPIRES_HEADER)?;
    let digits = str::from_utf8(header.value.as_deref()?).ok()?;
    Timestamp::from_millis(digits.parse().ok()?)
}

/// Returns true if the name or filter starts with `$`. A wildcard in the first level does not match such a name.
pub fn is_reserved(name: &str) -> bool {
    name.starts_with('$')
}

impl Filter {
    pub fn as_str(&self) -> &str {
        &self.0
    }

    pub fn levels(&self) -> Split<'_, char> {
        self.0.split('/')
    }

    pub fn matches(&self, name: &str) -> bool {
        covers(&self.0, name)
    }

    /// Returns true if this filter matches every name that `other` matches.
    pub fn covers(&self, other: &Self) -> bool {
        covers(&self.0, &other.0)
    }

    /// Returns true if some name matches both filters.
    pub fn overlaps(&self, other: &Self) -> bool {
        if is_reserved(&self.0) != is_reserved(&other.0) {
            return false;
        }
        let mut ours = self.levels();
        let mut theirs = other.levels();
        loop {
            match (ours.next(), theirs.next()) {
                (Some(ALL_LEVELS), _) | (_, Some(ALL_LEVELS)) | (None, None) => return true,
                (Some(a), Some(b)) if a == b || a == ONE_LEVEL || b == ONE_LEVEL => {}
                _ => return false,
            }
        }
    }

    /// Returns the text with which all matching names begin.
    pub fn prefix(&self) -> &str {
        match self.0.split_once(['+', '#']) {
            Some((before, _)) => before.strip_suffix('/').unwrap_or(before),
            None => &self.0,
        }
    }
}

impl FromStr for Filter {
    type Err = NameError;

    fn from_str(text: &str) -> Result<Self, NameError> {
        check_text(text)?;
        let mut levels = text.split('/').peekable();
        while let Some(level) = levels.next() {
            let is_wildcard = level == ONE_LEVEL || level == ALL_LEVELS && levels.peek().is_none();
            if !is_wildcard && level.contains(['+', '#']) {
                return Err(NameError::MisplacedWildcard);
            }
        }
        Ok(Self(text.into()))
    }
}

impl Borrow<str> for Filter {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Filter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

fn check_text(text: &str) -> Result<(), NameError> {
    if text.is_empty() || text.len() > u16::MAX.into() {
        Err(NameError::Length)
    } else if text.as_bytes().contains(&0) {
        Err(NameError::Null)
    } else if text.len() >= LEVELS_MAX && text.split('/').count() > LEVELS_MAX {
        Err(NameError::Levels)
    } else {
        Ok(())
    }
}

/// Returns true if the filter `wide` matches every name that `narrow` matches. `narrow` may be a plain name, which
/// counts as a filter without wildcards.
fn covers(wide: &str, narrow: &str) -> bool {
    if is_reserved(wide) != is_reserved(narrow) {
        return false;
    }
    let mut wide = wide.split('/');
    let mut narrow = narrow.split('/');
    loop {
        match (wide.next(), narrow.next()) {
            (Some(ALL_LEVELS), _) | (None, None) => return true,
            (Some(a), Some(b)) if a == b || a == ONE_LEVEL && b != ALL_LEVELS => {}
            _ => return false,
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::format;
    use alloc::string::String;
    use alloc::vec::Vec;

    use super::*;

    fn filter(text: &str) -> Filter {
        text.parse().unwrap()
    }

    /// Returns all paths of up to `depth` of these levels.
    fn paths(levels: &[&str], depth: usize) -> Vec<String> {
        let mut all = Vec::from_iter(levels.iter().map(|it| String::from(*it)));
        if depth > 1 {
            let parents = paths(levels, depth - 1);
            let children = |parent: String| levels.iter().map(move |it| format!("{parent}/{it}"));
            all.extend(parents.into_iter().flat_map(children));
        }
        all
    }

    #[test]
    fn wildcards_fill_whole_levels() {
        let deep = "a/".repeat(LEVELS_MAX);
        let rows = [
            ("plant 1/a.b//", Ok(()), Ok(())),
            ("/", Ok(()), Ok(())),
            (&deep[..deep.len() - 1], Ok(()), Ok(())),
            ("+/a/#", Err(NameError::WildcardInName), Ok(())),
            (
                "a+",
                Err(NameError::WildcardInName),
                Err(NameError::MisplacedWildcard),
            ),
            (
                "#/a",
                Err(NameError::WildcardInName),
                Err(NameError::MisplacedWildcard),
            ),
            ("", Err(NameError::Length), Err(NameError::Length)),
            ("a\0", Err(NameError::Null), Err(NameError::Null)),
            ("a\r", Err(NameError::Disallowed), Ok(())),
            ("\x7F", Err(NameError::Disallowed), Ok(())),
            ("\u{85}", Err(NameError::Disallowed), Ok(())),
            ("\u{FDD0}", Err(NameError::Disallowed), Ok(())),
            ("\u{1FFFF}", Err(NameError::Disallowed), Ok(())),
            ("\u{FEFF}é\u{A0}\u{FFFD}", Ok(()), Ok(())),
            (&deep, Err(NameError::Levels), Err(NameError::Levels)),
        ];
        for (text, as_name, as_filter) in rows {
            assert_eq!(check_name(text), as_name, "{text}");
            assert_eq!(text.parse::<Filter>().map(drop), as_filter, "{text}");
        }
    }

    #[test]
    fn filters_match_as_the_standard_says() {
        let rows = [
            ("a/#", "a", true),
            ("a/#", "a/b/c", true),
            ("a/#", "ab", false),
            ("a/+", "a", false),
            ("a/+", "a/", true),
            ("a/+", "a/b/c", false),
            ("+/+", "/a", true),
            ("+", "/a", false),
            ("A", "a", false),
            ("#", "$a/b", false),
            ("+/b", "$a/b", false),
            ("$a/#", "$a/b", true),
            ("+/+", "a/$b", true),
        ];
        for (text, name, matches) in rows {
            assert_eq!(filter(text).matches(name), matches, "{text} {name}");
        }
    }

    #[test]
    fn relations_of_filters_agree_with_their_names() {
        let names = paths(&["a", "b", "c", "$a"], 3);
        let filters = paths(&["a", "b", "$a", "+", "#"], 2);
        let filters = Vec::from_iter(filters.iter().filter_map(|it| it.parse::<Filter>().ok()));
        for one in &filters {
            let matched = Vec::from_iter(names.iter().filter(|it| one.matches(it)));
            assert!(matched.iter().all(|it| it.starts_with(one.prefix())));
            for other in &filters {
                let shared = matched.iter().filter(|it| other.matches(it)).count();
                assert_eq!(one.overlaps(other), shared > 0, "{one} {other}");
                assert!(
                    !other.covers(one) || shared == matched.len(),
                    "{one} {other}"
                );
            }
        }
        assert!(filter("a/#").covers(&filter("a/+/#")) && filter("+/b").covers(&filter("a/b")));
    }
}
