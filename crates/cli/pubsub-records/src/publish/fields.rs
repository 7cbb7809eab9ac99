//! `--id-field` and `--key-field`: take each message's id and key from fields of its JSON.

use std::collections::BTreeMap;

use model::Record;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;

type Object<'a> = BTreeMap<String, &'a RawValue>;

/// The names of the top-level fields that hold the id and the key.
#[derive(Debug, Clone, Default)]
pub struct FieldNames {
    pub id: Option<String>,
    pub key: Option<String>,
}

impl FieldNames {
    /// Returns each given option with its field.
    pub fn options(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let options = [("--id-field", &self.id), ("--key-field", &self.key)].into_iter();
        options.filter_map(|(option, name)| Some((option, name.as_deref()?)))
    }

    /// Sets the key of a record, and returns its id.
    pub fn apply(&self, record: &mut Record) -> Result<Option<String>, String> {
        let Some((option, _)) = self.options().next() else {
            return Ok(None);
        };
        let message = record.value.as_deref().unwrap_or_default();
        let object = serde_json::from_slice(message).map_err(|error| {
            let why = why_no_object(message, error);
            format!("{why}; {option} needs a JSON object in each message")
        })?;
        let text = |name: &Option<String>| name.as_deref().map(|it| field(&object, it)).transpose();
        let id = text(&self.id)?;
        let key = text(&self.key)?;
        if let (Some(name), Some("")) = (&self.id, id.as_deref()) {
            return Err(format!(
                "the field '{name}' is empty, and an id must not be"
            ));
        }
        if let Some(key) = key {
            record.key = Some(key.into());
        }
        Ok(id)
    }
}

/// Returns the text of a string, or a number as it is written.
fn field(object: &Object<'_>, name: &str) -> Result<String, String> {
    let value = object
        .get(name)
        .or_else(|| object.get(matching_name(object.keys(), name)?));
    let value = value.map(|value| value.get());
    let value = value.ok_or_else(|| format!("the field '{name}' is missing"))?;
    match value.as_bytes() {
        [b'-' | b'0'..=b'9', ..] => Ok(value.to_owned()),
        [b'"', ..] => serde_json::from_str(value)
            .map_err(|_| format!("the field '{name}' has a \\u escape that is no character")),
        other => Err(format!(
            "the field '{name}' is {}, and must be text or a number",
            kind(other)
        )),
    }
}

/// Finds the name that matches exactly, or else the only name that matches case-insensitively.
pub(super) fn matching_name<'a>(
    names: impl Iterator<Item = &'a String>,
    wanted: &str,
) -> Option<&'a String> {
    let lower = wanted.to_lowercase();
    match Vec::from_iter(names.filter(|it| it.to_lowercase() == lower))[..] {
        [only] => Some(only),
        ref several => several.iter().copied().find(|it| *it == wanted),
    }
}

fn why_no_object(message: &[u8], error: serde_json::Error) -> String {
    let error = match serde_json::from_slice::<IgnoredAny>(message) {
        Ok(_) if error.is_data() => return format!("it is {}", kind(message.trim_ascii())),
        Ok(_) => error,
        Err(syntax) => syntax,
    };
    // The parser sees only this one message, so the line number in its error does not refer to the input.
    let why = http_api::explained(message, &error).replace(" at line 1 column ", " at column ");
    format!("it is not valid JSON ({why})")
}

const fn kind(json: &[u8]) -> &'static str {
    match json {
        [b'{', ..] => "an object",
        [b'[', ..] => "an array",
        [b'"', ..] => "a string",
        [b't' | b'f', ..] => "a boolean",
        [b'n', ..] => "null",
        _ => "a number",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn applied(message: &'static [u8]) -> Result<(Option<String>, Record), String> {
        let names = FieldNames {
            id: Some("id".to_owned()),
            key: Some("id".to_owned()),
        };
        let mut record = Record {
            value: Some(message.into()),
            ..Record::default()
        };
        Ok((names.apply(&mut record)?, record))
    }

    #[test]
    fn a_field_is_a_string_or_a_number_at_the_top_level() {
        for (message, expected) in [
            (r#"{"a":{"id":1},"id": "x\"y"}"#, "x\"y"),
            (
                r#"{"id": 12345678901234567890123 }"#,
                "12345678901234567890123",
            ),
        ] {
            let (id, record) = applied(message.as_bytes()).unwrap();
            assert_eq!(id.as_deref(), Some(expected));
            assert_eq!(record.key, Some(expected.into()));
        }
    }

    #[test]
    fn the_error_says_why_a_message_has_no_usable_field() {
        let cases: [(&[u8], &str); 9] = [
            (br#"{"id":null}"#, "'id' is null"),
            (br#"{"id":[1]}"#, "'id' is an array"),
            (br#"{"id":""}"#, "'id' is empty"),
            (br#"{"a":{"id":1}}"#, "'id' is missing"),
            (br#"[{"id":1}]"#, "it is an array"),
            (br#"{"id":1} x"#, "trailing characters at column 10"),
            (b"1,a", "not valid JSON"),
            (b"{\"id\":1", "not valid JSON"),
            (b"{\"id\":1,\"a\":\"\xfc\"}", "byte 14 is not UTF-8"),
        ];
        for (message, expected) in cases {
            let why = applied(message).unwrap_err();
            assert!(why.contains(expected), "{why}");
        }
    }
}
