//! The route that returns a topic's last record.

use axum::http::{HeaderMap, StatusCode, header};
use axum::response::IntoResponse as _;
use broker::{Condition, KeyVersion};
use http_api::{Encoding, LastAnswer, record_answer};
use listener::UNCOUNTED_BYTES;
use serde::Deserialize;

use crate::convert::{decode, unavailable};
use crate::door::Door;
use crate::input::{Query, Reader, TopicParam};
use crate::paced;
use crate::publish::conditional::{entity_tags, with_etag};
use crate::reply::{self, Reply};

const JSON: &str = "application/json";

/// The query of `GET /topics/{topic}/last`. With `key`, only records with that key are considered.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LastQuery {
    /// Restricts the search to this key. The topic is scanned backwards until the key is found. A null message means
    /// that the key was deleted.
    key: Option<String>,
    /// The encoding of `key`. `base64` uses the standard alphabet, with padding.
    #[serde(default)]
    key_encoding: Encoding,
    /// Fails with status 503 if the message may be outdated, instead of naming the cause in `unavailable`.
    #[serde(default)]
    require_current: bool,
}

pub(crate) async fn last(
    door: Door,
    TopicParam(topic): TopicParam,
    reader: Reader,
    Query(query): Query<LastQuery>,
    headers: HeaderMap,
) -> Reply {
    // Only a lookup by key has an entity tag. Without a key, a tag would suggest a condition on the whole topic.
    let has_key = query.key.is_some();
    if reader.is_head() && !has_key {
        door.client().topic_detailed(&topic).await?;
        return Ok(reply::head(JSON));
    }
    reader.check_stored_locally(&door, &topic)?;

    let mut lookup = match query.key {
        Some(key) => {
            let key = decode("'key'", key.into(), query.key_encoding)?;
            door.client().last_of_key(&topic, &key).await?
        }
        None => door.client().last(&topic).await?,
    };
    if query.require_current {
        lookup = lookup.unless_outdated()?;
    }

    let version = lookup.record.as_ref().and_then(KeyVersion::of);
    let version = version.filter(|_| has_key);
    // A response without a body could not say that the version may be outdated.
    let is_unchanged =
        lookup.unavailable.is_empty() && version.is_some_and(|it| is_cached(&headers, it));

    let mut answer = LastAnswer {
        topic: topic.to_string(),
        unavailable: unavailable(&lookup.unavailable),
        record: None,
    };
    let response = match lookup.record {
        _ if is_unchanged => Ok(StatusCode::NOT_MODIFIED.into_response()),
        _ if reader.is_head() => Ok(reply::head(JSON)),
        Some(last) if last.record.size() > UNCOUNTED_BYTES => {
            paced::last(&door, topic, lookup.topic, last, &answer)
        }
        last => {
            answer.record = last.as_ref().map(record_answer);
            reply::ok(&answer)
        }
    };
    Ok(with_etag(response?, version))
}

/// Returns true if a request's `If-None-Match` names this version.
fn is_cached(headers: &HeaderMap, version: KeyVersion) -> bool {
    let lists = headers.get_all(header::IF_NONE_MATCH).iter();
    let mut tags = lists.flat_map(entity_tags);
    tags.any(|it| it.parse() == Ok(Condition::Version(version)))
}
