//! Requests, checked: paths, query parameters, JSON bodies.

mod body;
mod json;
mod params;
mod query;
mod released;

pub(crate) use body::{Json, check_transfer, coding, media_type, refuse_body, unpacked, whole};
#[cfg(feature = "testing")]
pub(crate) use json::parse_json;
pub(crate) use json::{json_refusal, json_text, refuse_list};
pub(crate) use params::Params;
#[cfg(feature = "testing")]
pub(crate) use query::read_query;
pub(crate) use query::{
    NoQuery, Param, Query, Topic, check_path, check_query, parse_from, topic_name,
};
pub(crate) use released::OfFirstRelease;
