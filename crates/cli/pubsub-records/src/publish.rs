//! Turns the [`input`] of `hark pub` into [`chunk`]s of records, which the [`sender`] publishes.

pub mod chunk;
pub mod csv;
mod detect;
pub mod fields;
pub mod input;
mod json;
mod lines;
mod progress;
pub mod sender;
#[cfg(any(test, feature = "testing"))]
pub mod testing;

use bytes::Bytes;
use hark_client::Error;
use model::{Header, Record, TopicName};
use terminal::advice;
use terminal::exit::Failure;

use self::fields::FieldNames;

/// The options that turn input lines into records.
#[derive(Debug, Clone, Default)]
pub struct LineOptions {
    pub key: Option<Bytes>,
    pub key_separator: Option<Vec<u8>>,
    pub headers: Vec<Header>,
    /// Disables the detection of JSON and the conversion of encodings and line ends.
    pub is_raw: bool,
    pub is_csv: bool,
    pub csv_separator: Option<u8>,
    /// Whether to print a notice that says which CSV row is used as the header.
    pub shows_header: bool,
    pub fields: FieldNames,
}

impl LineOptions {
    fn record(&self, message: Bytes) -> Record {
        Record {
            key: self.key.clone(),
            value: Some(message),
            headers: self.headers.clone(),
            timestamp: None,
        }
    }

    fn needs_json(&self) -> bool {
        self.fields.options().next().is_some()
    }
}

/// Converts a producer's error into the failure of the command.
pub fn failure(topic: &TopicName, error: Error) -> Failure {
    match error {
        Error::Call(error) => error.into(),
        Error::DeliveryError(error) => error.into(),
        Error::InvalidMessage(error) => Failure::refused(advice::unfit(topic.as_str(), &error)),
        other => Failure::failed(other.to_string()),
    }
}
