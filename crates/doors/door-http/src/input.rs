//! Extractors that validate requests: paths, query parameters and JSON bodies.

mod compat;
mod content;
mod json;
mod params;
mod query;
mod reader;

pub(crate) use compat::FirstReleaseClient;
pub(crate) use content::{check_transfer, coding, media_type};
#[cfg(feature = "testing")]
pub(crate) use json::parse_json;
pub(crate) use json::{Json, json_refusal, json_text, refuse_list};
pub(crate) use params::{Params, refuse_body};
#[cfg(feature = "testing")]
pub(crate) use query::read_query;
pub(crate) use query::{
    NoQuery, Param, Query, Topic, Topics, check_path, check_query, parse_from, topic_name,
};
pub(crate) use reader::Reader;
