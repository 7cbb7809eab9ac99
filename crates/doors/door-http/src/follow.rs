//! Starts the subscription of an SSE or WebSocket request.

use broker::TopicSelection;
use door::{ReaderTopics, Subscription};
use http_api::{Encoding, NodeRef, Partitions, list_text_or_null, owned_text_or_null};
use serde::Deserialize;

use crate::door::Door;
use crate::error::HttpError;
use crate::keyed::KeyedRead;
use crate::poll::{Order, multi_topic, partitions, read_options, start};

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct FollowQuery {
    /// The cursor of an earlier response, to continue after it.
    pub(crate) cursor: Option<String>,
    /// The start position: `earliest`, `latest`, an offset, an age (`30m`, `1h`, `7d`), a date (midnight UTC), an RFC
    /// 3339 time or `@milliseconds` since 1970. A bare number is an offset. `last:N` starts before the newest N
    /// records that match, and `last-per-key` with the newest record of each key.
    #[serde(default, deserialize_with = "owned_text_or_null")]
    pub(crate) from: Option<String>,
    /// The partitions to read, separated by commas. Defaults to all.
    #[serde(default, deserialize_with = "list_text_or_null::<Partitions, _>")]
    pub(crate) partition: Option<String>,
    /// Delivers only the records with this key, of at most 1024 bytes.
    pub(crate) key: Option<String>,
    /// Delivers only the records whose key begins with this text, instead of `key`.
    pub(crate) key_prefix: Option<String>,
    /// The encoding of `key` or `key_prefix`.
    pub(crate) key_encoding: Option<Encoding>,
    /// The id or name of a node whose replicas to read from, up to the offset that it knows to be committed.
    /// `.` is the responding node.
    pub(crate) prefer: Option<NodeRef>,
    /// `partition` keeps only the order within each partition. `hlc` orders by timestamp across partitions and nodes,
    /// and delays the newest records by 250 ms to wait for earlier ones.
    pub(crate) order: Option<Order>,
}

pub(crate) async fn follow(
    door: &Door,
    topics: TopicSelection,
    mut query: FollowQuery,
) -> Result<Subscription, HttpError> {
    let slot = door.reader_slot()?;
    let now = door.client().now();
    let keyed = KeyedRead::new(query.key, query.key_prefix, query.key_encoding)?
        .starting(query.cursor.as_deref(), &mut query.from)?;

    let topic = match topics {
        TopicSelection::One(topic) => topic,
        TopicSelection::Several(topics) => {
            multi_topic::refuse_partitions(query.partition.as_deref())?;
            let start = multi_topic::start(now, query.cursor.as_deref(), query.from.as_deref())?;
            let options = read_options(door, query.prefer.as_ref(), query.order)?;

            let memory = door
                .reserve_reader(ReaderTopics::Several(&topics), None)
                .await?;
            let start = keyed.multi_start(door, &topics, start).await?;

            let mut subscription =
                Subscription::to_topics(door, slot, topics, start, options).await?;
            subscription.keep_memory(memory);
            subscription.set_filter(keyed.filter);
            return Ok(subscription);
        }
    };

    let partitions = query.partition.as_deref().map(partitions).transpose()?;
    let start = start(now, query.cursor.as_deref(), query.from.as_deref())?;
    let options = read_options(door, query.prefer.as_ref(), query.order)?;

    let read = ReaderTopics::One(&topic, partitions.as_deref());
    let memory = door.reserve_reader(read, None).await?;
    let start = keyed
        .start(door, &topic, partitions.as_deref(), start)
        .await?;

    let mut subscription =
        Subscription::to_topic(door, slot, topic, partitions, start, options).await?;
    subscription.keep_memory(memory);
    subscription.set_filter(keyed.filter);
    Ok(subscription)
}
