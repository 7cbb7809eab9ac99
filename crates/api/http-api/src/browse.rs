//! The response to browsing a topic.

use serde::{Deserialize, Serialize};

use crate::lists::{Gaps, Records, UnavailableEntries, list};
use crate::{GapAnswer, RecordAnswer, UnavailableAnswer};

/// The response to `GET /topics/{topic}/browse` and `POST /topics/{topic}/browse`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct BrowseAnswer<'a> {
    /// The records, in the requested order. A search may return few or none although `next` is set.
    #[serde(deserialize_with = "list::<Records, _, _>")]
    pub records: Vec<BrowsedRecordAnswer<'a>>,
    /// The `cursor` of the following page. Null if nothing follows, and always with `since`. It stays set while
    /// unavailable partitions may have more records.
    pub next: Option<String>,
    /// The end of the topic as of this response. Pass it as `since` to follow the topic.
    pub head: String,
    /// The number of records that this response passes, whether they match the search or not.
    pub scanned: u64,
    /// With `since`: the number of new records that were not examined.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub skipped: Option<u64>,
    /// False if the node does not store this gossip topic, and the request did not let it subscribe.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stored: Option<bool>,
    /// Offset ranges that were skipped because they can no longer be read.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "list::<Gaps, _, _>")]
    pub gaps: Vec<GapAnswer>,
    /// Partitions that cannot be read now. They keep their place in `next` and `head`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "list::<UnavailableEntries, _, _>")]
    pub unavailable: Vec<UnavailableAnswer>,
}

/// A record on a page, possibly truncated.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(rename = "BrowsedRecord"))]
pub struct BrowsedRecordAnswer<'a> {
    #[serde(flatten)]
    pub record: RecordAnswer<'a>,
    /// The size of the whole message.
    pub size: u64,
    /// True if `truncate` cut the message, the key or a header value.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub truncated: bool,
}
