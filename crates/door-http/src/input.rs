//! Requests, checked: paths, query parameters, JSON bodies.

mod body;
mod depth;
mod from;
mod json;
mod params;
mod query;
mod released;

pub(crate) use body::{Json, check_transfer, coding, media_type, refuse_body, unpacked, whole};
pub(crate) use from::parse_from;
pub use from::{STARTS, parse_start};
#[cfg(feature = "testing")]
pub(crate) use json::parse_json;
pub(crate) use json::{json_refusal, json_text, refuse_list, with_whole_number};
pub use json::{plain_words, read_json};
pub(crate) use params::Params;
#[cfg(feature = "testing")]
pub(crate) use query::read_query;
pub(crate) use query::{Param, Query, Topic, check_path, check_query, topic_name};
pub(crate) use released::OfFirstRelease;
