//! The route that returns a topic's last record.

use http_api::{LastAnswer, record_answer};
use listener::UNCOUNTED_BYTES;
use serde::Deserialize;

use crate::door::Door;
use crate::input::{Query, Reader, TopicParam};
use crate::paced;
use crate::reply::{self, Reply};

/// The query of `GET /topics/{topic}/last`. With `key`, only records with that key are considered.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LastQuery {
    /// Restricts the search to this key. The topic is scanned backwards until the key is found. A null message means
    /// that the key was deleted.
    key: Option<String>,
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
    let last = match query.key {
        Some(key) => door.client().last_of_key(&topic, &key.into()).await?,
        None => door.client().last(&topic).await?,
    };
    let mut answer = LastAnswer {
        topic: topic.to_string(),
        record: None,
    };
    match last {
        Some(last) if last.record.size() > UNCOUNTED_BYTES => {
            let id = door.client().topic(&topic)?.id;
            paced::last(&door, topic, id, last, &answer)
        }
        last => {
            answer.record = last.as_ref().map(record_answer);
            reply::ok(&answer)
        }
    }
}
