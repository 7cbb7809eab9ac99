//! `--id-field`: takes each message's id from a field of its JSON.

use std::collections::BTreeMap;

use model::Record;
use serde_json::value::RawValue;

/// Returns the top-level field `name`: the text of a string, or a number as it is written.
pub(super) fn id_in(record: &Record, name: &str) -> Result<String, String> {
    let message = record.value.as_deref().unwrap_or_default();
    let fields: BTreeMap<String, &RawValue> = serde_json::from_slice(message)
        .map_err(|_| "--id-field needs a JSON object in each message".to_owned())?;
    let text = fields.get(name).map_or("", |value| value.get());
    match text.starts_with(|first: char| first == '-' || first.is_ascii_digit()) {
        true => Ok(text.to_owned()),
        false => serde_json::from_str(text)
            .map_err(|_| format!("the field '{name}' is missing, or is neither text nor a number")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_a_string_or_a_number_at_the_top_level() {
        for (message, expected) in [
            (r#"{"a":{"id":1},"id": "x\"y"}"#, Some("x\"y")),
            (
                r#"{"id": 12345678901234567890123 }"#,
                Some("12345678901234567890123"),
            ),
            (r#"{"id":null}"#, None),
            (r#"{"a":{"id":1}}"#, None),
            ("id", None),
        ] {
            let record = Record {
                value: Some(message.into()),
                ..Record::default()
            };
            assert_eq!(id_in(&record, "id").ok().as_deref(), expected, "{message}");
        }
    }
}
