//! The route that returns a topic's last record.

use broker::KeyVersion;
use http_api::{LastAnswer, record_answer};
use listener::UNCOUNTED_BYTES;
use serde::Deserialize;

use crate::convert::unavailable;
use crate::door::Door;
use crate::input::{Query, Reader, TopicParam};
use crate::paced;
use crate::publish::conditional::with_etag;
use crate::reply::{self, Reply};

/// The query of `GET /topics/{topic}/last`. With `key`, only records with that key are considered.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LastQuery {
    /// Restricts the search to this key. The topic is scanned backwards until the key is found. A null message means
    /// that the key was deleted.
    key: Option<String>,
    /// Fails with status 503 if the message may be outdated, instead of naming the cause in `unavailable`.
    #[serde(default)]
    require_current: bool,
}

pub(crate) async fn last(
    door: Door,
    TopicParam(topic): TopicParam,
    reader: Reader,
    Query(query): Query<LastQuery>,
) -> Reply {
    if reader.is_head() {
        door.client().topic_detailed(&topic).await?;
        return Ok(reply::head("application/json"));
    }
    reader.check_stored_locally(&door, &topic)?;

    let has_key = query.key.is_some();
    let mut lookup = match query.key {
        Some(key) => door.client().last_of_key(&topic, &key.into()).await?,
        None => door.client().last(&topic).await?,
    };
    if query.require_current {
        lookup = lookup.unless_outdated()?;
    }

    let mut answer = LastAnswer {
        topic: topic.to_string(),
        unavailable: unavailable(&lookup.unavailable),
        record: None,
    };
    // An entity tag without a key would suggest a condition on the whole topic.
    let version = lookup.record.as_ref().and_then(KeyVersion::of);
    let version = version.filter(|_| has_key);

    let response = match lookup.record {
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
