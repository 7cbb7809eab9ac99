//! Lists of addresses in options, variables and settings. Commas or white space separate the elements.

use std::fmt::Display;
use std::str::FromStr;

use serde::{Deserialize, Deserializer};

/// The elements of one command-line argument, such as `a,b`. An option that can be repeated is a `Vec<List<T>>`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct List<T>(Vec<T>);

impl<T: FromStr> FromStr for List<T> {
    type Err = T::Err;

    fn from_str(text: &str) -> Result<Self, T::Err> {
        let elements = words(text).map(str::parse);
        elements.collect::<Result<_, _>>().map(Self)
    }
}

/// Returns the elements of all arguments.
pub fn elements<T: Clone>(lists: &[List<T>]) -> Vec<T> {
    lists.iter().flat_map(|list| list.0.clone()).collect()
}

pub fn words(text: &str) -> impl Iterator<Item = &str> {
    let words = text.split(|it: char| it == ',' || it.is_whitespace());
    words.filter(|word| !word.is_empty())
}

/// Deserializes either `"a b"` or `["a", "b"]`.
pub fn deserialize<'de, D: Deserializer<'de>, T>(from: D) -> Result<Vec<List<T>>, D::Error>
where
    T: FromStr<Err: Display>,
{
    #[derive(Deserialize)]
    #[serde(untagged, expecting = "write a text, or a list of texts")]
    enum Setting {
        One(String),
        Many(Vec<String>),
    }
    let texts = match Setting::deserialize(from)? {
        Setting::One(text) => vec![text],
        Setting::Many(texts) => texts,
    };
    let parse = |text: &String| text.parse().map_err(serde::de::Error::custom);
    texts.iter().map(parse).collect()
}

/// Returns true if `word` has the form `host:port` and is not a time of day.
pub fn is_address(word: &str) -> bool {
    let parts = word.rsplit_once(':');
    parts.is_some_and(|(host, port)| port.parse::<u16>().is_ok() && host.parse::<u8>().is_err())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commas_and_white_space_separate_elements() {
        for text in ["1,2", "1 2", " 1, 2,", "1\t2\r\n"] {
            assert_eq!(text.parse(), Ok(List(vec![1, 2])), "{text}");
        }
        assert!("1 x".parse::<List<u8>>().is_err());
    }
}
