//! Deserializers for keys and messages, which may be strings or any other JSON.

use std::borrow::Cow;
use std::fmt;
use std::marker::PhantomData;

use serde::Deserializer;
use serde::de::{Error, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use crate::lists::{ListField, too_many};

/// Floats of this magnitude (2⁶³) or more are rejected, because they may be large integers that lost digits in parsing.
const EXACT_MAX: f64 = 9_223_372_036_854_775_808.0;

/// Deserializes a string as itself, `null` as `None`, and any other JSON as its text without whitespace. Borrows a
/// string that has no escapes.
pub(crate) fn text_or_null<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<Cow<'de, str>>, D::Error> {
    deserializer.deserialize_any(AnyJson::<Message>(PhantomData))
}

/// Deserializes like `text_or_null`, into an owned string.
pub fn owned_text_or_null<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<String>, D::Error> {
    text_or_null(deserializer).map(|text| text.map(Cow::into_owned))
}

/// Deserializes like [`owned_text_or_null`], but rejects a list of more than `F::MAX` entries.
pub fn list_text_or_null<'de, F: ListField, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<String>, D::Error> {
    let text = deserializer.deserialize_any(AnyJson::<F>(PhantomData))?;
    Ok(text.map(Cow::into_owned))
}

/// Deserializes a condition. Rejects `null`, which the sender may have meant as `absent`, and not as no condition.
pub(crate) fn condition_text<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<String>, D::Error> {
    let why = "'if_version' is null; give \"absent\" for a key without a value, or leave it out";
    let text = owned_text_or_null(deserializer)?;
    text.map(Some).ok_or_else(|| Error::custom(why))
}

/// The marker type for a message body. A JSON list in a message has no entry limit; only the message size bounds it.
struct Message;

impl ListField for Message {
    const NAME: &'static str = "message";
    const MAX: usize = usize::MAX;
}

struct AnyJson<F>(PhantomData<F>);

impl<'de, F: ListField> Visitor<'de> for AnyJson<F> {
    type Value = Option<Cow<'de, str>>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string, null or other JSON")
    }

    fn visit_borrowed_str<E: Error>(self, text: &'de str) -> Result<Self::Value, E> {
        Ok(Some(Cow::Borrowed(text)))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Self::Value, E> {
        Ok(Some(Cow::Owned(text.to_owned())))
    }

    fn visit_string<E: Error>(self, text: String) -> Result<Self::Value, E> {
        Ok(Some(Cow::Owned(text)))
    }

    fn visit_unit<E: Error>(self) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<Self::Value, E> {
        Ok(Some(Cow::Owned(value.to_string())))
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<Self::Value, E> {
        Ok(Some(Cow::Owned(value.to_string())))
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<Self::Value, E> {
        Ok(Some(Cow::Owned(value.to_string())))
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<Self::Value, E> {
        if value.abs() >= EXACT_MAX {
            return Err(E::custom(
                "this number is too large to be kept exactly: put it in quotes",
            ));
        }
        // `Debug` keeps the `.0` that `Display` would drop.
        Ok(Some(Cow::Owned(format!("{value:?}"))))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Self::Value, A::Error> {
        let mut text = String::from("[");
        let mut count = 0;
        while let Some(value) = list.next_element::<&RawValue>()? {
            if count == F::MAX {
                return Err(A::Error::custom(too_many::<F>()));
            }
            count += 1;
            push_entry(&mut text, value);
        }
        text.push(']');
        Ok(Some(Cow::Owned(text)))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Self::Value, A::Error> {
        let mut text = String::from("{");
        while let Some((name, value)) = object.next_entry::<&RawValue, &RawValue>()? {
            push_entry(&mut text, name);
            text.push(':');
            push_compact(&mut text, value.get());
        }
        text.push('}');
        Ok(Some(Cow::Owned(text)))
    }
}

/// Appends a list element or object key, preceded by a comma unless it is the first.
fn push_entry(text: &mut String, entry: &RawValue) {
    if text.len() > 1 {
        text.push(',');
    }
    push_compact(text, entry.get());
}

/// Appends `json` without the whitespace between tokens. Numbers and escapes are copied unchanged.
fn push_compact(text: &mut String, json: &str) {
    let mut in_string = false;
    let mut is_escaped = false;
    text.extend(json.chars().filter(|character| {
        match character {
            _ if is_escaped => is_escaped = false,
            '\\' => is_escaped = true,
            '"' => in_string = !in_string,
            _ => {}
        }
        in_string || !character.is_ascii_whitespace()
    }));
}
