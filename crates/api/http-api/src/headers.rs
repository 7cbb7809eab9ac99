//! The JSON form of a record's headers.

use std::collections::BTreeSet;
use std::fmt;

use model::limits::RECORD_HEADERS_MAX;
use serde::de::value::MapAccessDeserializer;
use serde::de::{DeserializeSeed, Error, MapAccess, SeqAccess, Visitor};
use serde::ser::SerializeMap;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The accepted forms of a header value, for use in error messages.
const VALUE: &str = "a header's value: a string, null, {\"base64\": …} or a list of those";

/// A record's headers, serialized as a JSON object from name to value.
///
/// A value is a string, `null`, or `{"base64": "…"}` for bytes that are not UTF-8. A repeated header has a single entry
/// with a list of values. The order of names, and of each name's values, is preserved. Duplicate JSON keys are
/// rejected.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Headers(pub Vec<(String, Vec<HeaderValue>)>);

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(untagged)]
pub enum HeaderValue {
    /// A value that is valid UTF-8.
    Text(String),
    /// A value that is not valid UTF-8.
    Bytes(Base64),
    /// A null value, which is distinct from an empty one.
    Null,
}

/// Bytes that are not UTF-8, as `{"base64": "…"}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
pub struct Base64 {
    /// The bytes in the standard base64 alphabet, with padding.
    pub base64: String,
}

impl Headers {
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl Serialize for Headers {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(Some(self.0.len()))?;
        for (name, values) in &self.0 {
            match values.as_slice() {
                [value] => map.serialize_entry(name, value)?,
                values => map.serialize_entry(name, values)?,
            }
        }
        map.end()
    }
}

impl<'de> Deserialize<'de> for Headers {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(HeadersVisitor)
    }
}

struct HeadersVisitor;

impl<'de> Visitor<'de> for HeadersVisitor {
    type Value = Headers;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(
            "an object from header name to string, null, {\"base64\": …} or a list of those",
        )
    }

    fn visit_unit<E: Error>(self) -> Result<Headers, E> {
        Ok(Headers::default())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Headers, A::Error> {
        let mut headers = Headers::default();
        let mut names = BTreeSet::new();
        let mut remaining = RECORD_HEADERS_MAX;
        while let Some(name) = map.next_key::<String>()? {
            if names.len() == RECORD_HEADERS_MAX {
                return Err(too_many());
            }
            if !names.insert(name.clone()) {
                return Err(A::Error::custom(
                    "a header is named twice; give it a list of values",
                ));
            }
            let values = map.next_value_seed(ValuesSeed { remaining })?;
            remaining -= values.len();
            if !values.is_empty() {
                headers.0.push((name, values));
            }
        }
        Ok(headers)
    }
}

fn too_many<E: Error>() -> E {
    E::custom(format!(
        "a record has at most {RECORD_HEADERS_MAX} headers (the limit is fixed)"
    ))
}

/// A deserializer for the JSON under one header name: a single value or a list of values.
struct ValuesSeed {
    /// The number of values that still fit within the record's header limit.
    remaining: usize,
}

impl ValuesSeed {
    /// Fails if adding a value to the `count` values read so far would exceed the header limit.
    fn check<E: Error>(&self, count: usize) -> Result<(), E> {
        if count < self.remaining {
            Ok(())
        } else {
            Err(too_many())
        }
    }

    fn one<E: Error>(&self, value: Result<HeaderValue, E>) -> Result<Vec<HeaderValue>, E> {
        self.check(0)?;
        Ok(vec![value?])
    }
}

impl<'de> DeserializeSeed<'de> for ValuesSeed {
    type Value = Vec<HeaderValue>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for ValuesSeed {
    type Value = Vec<HeaderValue>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(VALUE)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Self::Value, E> {
        self.one(ValueVisitor.visit_str(text))
    }

    fn visit_unit<E: Error>(self) -> Result<Self::Value, E> {
        self.one(ValueVisitor.visit_unit())
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Self::Value, A::Error> {
        self.one(ValueVisitor.visit_map(map))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Self::Value, A::Error> {
        let mut values = Vec::new();
        while let Some(value) = list.next_element()? {
            self.check(values.len())?;
            values.push(value);
        }
        Ok(values)
    }
}

impl<'de> Deserialize<'de> for HeaderValue {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ValueVisitor)
    }
}

struct ValueVisitor;

impl<'de> Visitor<'de> for ValueVisitor {
    type Value = HeaderValue;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(VALUE)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<HeaderValue, E> {
        Ok(HeaderValue::Text(text.to_owned()))
    }

    fn visit_unit<E: Error>(self) -> Result<HeaderValue, E> {
        Ok(HeaderValue::Null)
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<HeaderValue, A::Error> {
        Base64::deserialize(MapAccessDeserializer::new(map)).map(HeaderValue::Bytes)
    }
}
