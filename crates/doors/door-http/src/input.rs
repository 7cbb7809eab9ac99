//! Extractors that validate requests: paths, query parameters and JSON bodies.

mod compat;
mod content;
mod json;
mod params;
mod query;
mod reader;

pub use compat::FirstReleaseClient;
pub(crate) use content::{CURL_DEFAULT, check_transfer};
pub use content::{coding, media_type};
pub use json::Json;
#[cfg(feature = "testing")]
pub(crate) use json::parse_json;
pub(crate) use json::{json_refusal, json_text, refuse_list};
pub(crate) use params::Params;
pub use params::refuse_body;
pub use query::{NoQuery, PathParam, Query, TopicParam, parse_from, read_query, topic_name};
pub(crate) use query::{TopicsParam, check_path, check_query};
pub(crate) use reader::Reader;
