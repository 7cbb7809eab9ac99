//! `/poll`: the long poll, by cursor or as a member of a group.

pub(crate) mod multi_topic;

use axum::response::Response;
use broker::{
    GroupPollRequest, MemberOptions, PollRequest, PollResponse, ReadStart, TopicSelection,
};
use door::{FILTER_IN_GROUP, ReadOptions, ReaderTopics, millis, session_timeout, wait_time};
use http_api::{
    Encoding, NodeRef, Partitions, PollAnswer, TopicTexts, list_text_or_null, owned_text_or_null,
    record_answer, too_many,
};
use model::limits::{
    PARTITIONS_PER_TOPIC_MAX, POLL_RECORDS_DEFAULT, POLL_RECORDS_MAX, SESSION_TIMEOUT_DEFAULT,
};
use model::{PartitionIndex, Timestamp, TopicName};
use serde::Deserialize;
use sorted::Order as _;

use crate::convert::{assignment, cursor, gap_answer, unavailable};
use crate::door::Door;
use crate::error::HttpError;
use crate::input::{Params, Reader, parse_from};
use crate::keyed::KeyedRead;
use crate::paced;
use crate::reply::{self, Reply};

/// The advice for a reader that starts at the end, and so may miss the message that its user has just published.
pub(crate) const START_HINT: &str =
    "only new messages are delivered; add from=earliest for older ones too";

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct PollQuery {
    /// The topic to read, or several names and patterns separated by commas. In a pattern, `*` stands for any
    /// characters. After `!`, a name or pattern is excluded from the patterns. Required, unless a JSON body has a list `topics` instead.
    #[cfg_attr(feature = "schema", schemars(transform = http_api::schema::topic_selection))]
    topic: Option<String>,
    #[cfg_attr(feature = "schema", schemars(skip))]
    topics: Option<TopicTexts>,
    /// The cursor of an earlier response, to continue after it.
    cursor: Option<String>,
    /// The start position: `earliest`, `latest`, an offset, an age (`30m`, `1h`, `7d`), a date (midnight UTC), an RFC
    /// 3339 time or `@milliseconds` since 1970. A bare number is an offset. Without a group, `last:N` starts before
    /// the newest N records that match, and `last-per-key` with the newest record of each key.
    #[serde(default, deserialize_with = "owned_text_or_null")]
    from: Option<String>,
    /// The partitions to read, separated by commas. Defaults to all.
    #[serde(default, deserialize_with = "list_text_or_null::<Partitions, _>")]
    partition: Option<String>,
    /// Delivers only the records with this key, of at most 1024 bytes. Not allowed in a group.
    key: Option<String>,
    /// Delivers only the records whose key begins with this text, instead of `key`.
    key_prefix: Option<String>,
    /// The encoding of `key` or `key_prefix`.
    key_encoding: Option<Encoding>,
    /// The maximum number of records. Values above 10000 count as 10000. At least 1, unless `topic_ids` is true and there
    /// is no group.
    #[cfg_attr(feature = "schema", schemars(transform = http_api::schema::poll_records))]
    max: Option<usize>,
    /// The maximum time to wait for a record. Values above 300000 count as 300000.
    #[cfg_attr(feature = "schema", schemars(transform = http_api::schema::poll_timeout))]
    timeout_ms: Option<u64>,
    /// The consumer group to read in.
    group: Option<String>,
    /// The consumer name. Required with `group`.
    consumer: Option<String>,
    /// The time without a poll after which the consumer is removed from the group.
    #[cfg_attr(feature = "schema", schemars(transform = http_api::schema::session))]
    session_timeout_ms: Option<u64>,
    /// True to commit the records as they are returned, for at-most-once delivery.
    #[cfg_attr(feature = "schema", schemars(extend("default" = false)))]
    auto_commit: Option<bool>,
    /// In a group: if false, `cursor` only sets the read position and commits nothing.
    #[cfg_attr(feature = "schema", schemars(extend("default" = true)))]
    commit: Option<bool>,
    /// In a group: a cursor to read after, instead of the committed offsets. It lets a member read ahead while `cursor`
    /// commits only the finished records. A reassigned partition stays in the response's cursor until the member has
    /// committed up to that position.
    after: Option<String>,
    /// The id or name of a node whose replicas to read from, up to the offset that it knows to be committed.
    /// `.` is the responding node.
    prefer: Option<NodeRef>,
    /// `partition` keeps only the order within each partition. `hlc` orders by timestamp across partitions and nodes,
    /// and delays the newest records by 250 ms to wait for earlier ones.
    order: Option<Order>,
    /// With several topics or a pattern: true to get the id of each topic that is read.
    #[cfg_attr(feature = "schema", schemars(extend("default" = false)))]
    topic_ids: Option<bool>,
}

/// The order of records from several partitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(inline, extend("default" = "partition")))]
#[cfg_attr(feature = "schema", schemars(transform = http_api::schema::plain_enum))]
pub(crate) enum Order {
    /// Partition by partition, each in offset order.
    Partition,
    /// By timestamp, which comes from a hybrid logical clock unless the publisher set it.
    Hlc,
}

pub(crate) fn read_options(
    door: &Door,
    prefer: Option<&NodeRef>,
    order: Option<Order>,
) -> Result<ReadOptions, HttpError> {
    let options = ReadOptions::new(door.resolve_replica(prefer)?, order == Some(Order::Hlc));
    options.map_err(HttpError::invalid_query)
}

/// Waits for records. Without a group, starts at `cursor`, at `from`, or by default at the end of the topic. In a
/// group, starts at the committed offsets, at `from`, or by default at the beginning.
pub(crate) async fn poll(
    door: Door,
    reader: Reader,
    Params(mut query): Params<PollQuery>,
) -> Reply {
    // Thousands of polls may wait at once. To keep their futures small, box them and consume the query first.
    let topic = match query.selection()? {
        TopicSelection::One(topic) => topic,
        TopicSelection::Several(topics) => {
            return Box::pin(multi_topic::poll(&door, &reader, topics, query)).await;
        }
    };
    if query.topic_ids == Some(true) {
        let why = "'topic_ids' needs several topics or a pattern";
        return Err(HttpError::invalid_query(why));
    }

    if query.group.is_some() {
        // Refuse a request that comes from a browser link, because such a request must have no side effects. Joining
        // rebalances the group, and a cursor commits offsets.
        reader.refuse_link("a browser reads for a group with POST /poll")?;
        let prefer = door.resolve_replica(query.prefer.as_ref())?;
        let (poll, options) = group_poll(topic, query, door.client().now())?;
        let options = MemberOptions { prefer, ..options };
        if reader.is_head() {
            return head(&door, &poll.topic).await;
        }

        Box::pin(wait_in_group(&door, &reader, poll, options)).await
    } else {
        let options = read_options(&door, query.prefer.as_ref(), query.order)?;
        let starts_at_end = query.starts_at_end();
        let keyed = query.take_keyed()?;
        let poll = plain_poll(topic.clone(), query, door.client().now())?;
        if reader.is_head() {
            return head(&door, &topic).await;
        }

        reader.check_stored_locally(&door, &topic)?;
        let polled = match keyed {
            None => Box::pin(wait(&door, &reader, poll, options)).await?,
            Some(keyed) => Box::pin(wait_keyed(&door, &reader, poll, options, keyed)).await?,
        };
        respond(&door, topic, polled, None, starts_at_end)
    }
}

async fn head(door: &Door, topic: &TopicName) -> Reply {
    door.client().check_readable(topic).await?;
    Ok(reply::head("application/json"))
}

impl PollQuery {
    pub(crate) fn selection(&self) -> Result<TopicSelection, HttpError> {
        match (&self.topic, &self.topics) {
            (Some(topic), None) => Ok(TopicSelection::parse([topic.as_str()])?),
            (None, Some(topics)) => Ok(TopicSelection::parse(topics.0.iter().map(String::as_str))?),
            (Some(_), Some(_)) => Err(HttpError::invalid_query(
                "give 'topic' or 'topics', not both",
            )),
            (None, None) => Err(HttpError::invalid_query("missing field `topic`")),
        }
    }

    /// Returns true if the poll starts at the end because it names no start. An empty response then has [`START_HINT`].
    fn starts_at_end(&self) -> bool {
        self.group.is_none() && self.cursor.is_none() && self.from.is_none()
    }

    fn take_keyed(&mut self) -> Result<Option<Box<KeyedRead>>, HttpError> {
        let keyed = KeyedRead::new(self.key.take(), self.key_prefix.take(), self.key_encoding)?;
        Ok(keyed
            .starting(self.cursor.as_deref(), &mut self.from)?
            .boxed())
    }

    /// Returns the cursor that a group member commits, and the cursor after which it reads. With `commit=false`,
    /// `cursor` only serves as the read position.
    fn group_cursors<C>(
        &self,
        parse: fn(&str) -> Result<C, HttpError>,
    ) -> Result<(Option<C>, Option<C>), HttpError> {
        let after = self.after.as_deref().map(parse).transpose()?;
        let done = self.cursor.as_deref().map(parse).transpose()?;
        Ok(match self.commit {
            Some(false) => (None, after.or(done)),
            _ => (done, after),
        })
    }
}

fn check_plain_query(query: &PollQuery) -> Result<(), HttpError> {
    // Generated clients send every parameter, so a parameter with its default value counts as absent.
    let has_session =
        (query.session_timeout_ms).is_some_and(|it| it != millis(SESSION_TIMEOUT_DEFAULT));
    let of_groups = [
        ("consumer", query.consumer.is_some()),
        ("session_timeout_ms", has_session),
        ("auto_commit", query.auto_commit == Some(true)),
        ("commit", query.commit == Some(false)),
        ("after", query.after.is_some()),
    ];
    if let Some((name, _)) = of_groups.iter().find(|(_, given)| *given) {
        return Err(HttpError::invalid_query(format!(
            "'{name}' is given without 'group'"
        )));
    }
    Ok(())
}

pub(crate) fn plain_poll(
    topic: TopicName,
    query: PollQuery,
    now: Timestamp,
) -> Result<PollRequest, HttpError> {
    check_plain_query(&query)?;
    Ok(PollRequest {
        topic,
        partitions: query.partition.as_deref().map(partitions).transpose()?,
        start: start(now, query.cursor.as_deref(), query.from.as_deref())?,
        max_records: max_records(query.max)?,
        wait: wait_time(query.timeout_ms),
    })
}

fn check_group_query(query: &PollQuery) -> Result<(), HttpError> {
    let why = if query.partition.is_some() {
        "a group assigns the partitions: leave out 'partition'"
    } else if query.key.is_some() || query.key_prefix.is_some() {
        FILTER_IN_GROUP
    } else if query.commit == Some(false) && query.auto_commit == Some(true) {
        "give 'commit=false' or 'auto_commit=true', not both"
    } else if query.order == Some(Order::Hlc) {
        "a group shares the partitions among its members: leave out 'order'"
    } else if query.consumer.is_none() {
        "'group' needs 'consumer'"
    } else {
        return Ok(());
    };
    Err(HttpError::invalid_query(why))
}

pub(crate) fn group_start(from: Option<&str>, now: Timestamp) -> Result<ReadStart, HttpError> {
    from.map_or(Ok(ReadStart::Earliest), |from| parse_from(from, now))
}

pub(crate) fn group_poll(
    topic: TopicName,
    query: PollQuery,
    now: Timestamp,
) -> Result<(GroupPollRequest, MemberOptions), HttpError> {
    check_group_query(&query)?;
    let never_commits = query.commit == Some(false);
    let (done, after) = query.group_cursors(cursor)?;
    let options = MemberOptions {
        after,
        never_commits,
        ..MemberOptions::default()
    };
    let poll = GroupPollRequest {
        group: query.group.unwrap_or_default(),
        consumer: query.consumer.unwrap_or_default(),
        topic,
        done,
        start: group_start(query.from.as_deref(), now)?,
        auto_commit: query.auto_commit.unwrap_or(false),
        max_records: max_records(query.max)?,
        wait: wait_time(query.timeout_ms),
        session_timeout: session_timeout(query.session_timeout_ms),
    };
    Ok((poll, options))
}

async fn wait(
    door: &Door,
    reader: &Reader,
    poll: PollRequest,
    options: ReadOptions,
) -> Result<PollResponse, HttpError> {
    let read = ReaderTopics::One(&poll.topic, poll.partitions.as_deref());
    let _memory = door.reserve_reader(read, None).await?;
    let polled = door.client().poll(options.request(door, poll));
    reader.connection.allow_parking();
    Ok(door.wait_for_records(polled).await??)
}

async fn wait_keyed(
    door: &Door,
    reader: &Reader,
    mut poll: PollRequest,
    options: ReadOptions,
    keyed: Box<KeyedRead>,
) -> Result<PollResponse, HttpError> {
    let topic = poll.topic.clone();
    let partitions = poll.partitions.as_deref();
    let _memory = door
        .reserve_reader(ReaderTopics::One(&topic, partitions), None)
        .await?;
    poll.start = keyed.start(door, &topic, partitions, poll.start).await?;
    let polled = match &keyed.filter {
        Some(filter) => door.poll_filtered(poll, options, filter),
        None => door.client().poll(options.request(door, poll)),
    };
    reader.connection.allow_parking();
    Ok(door.wait_for_records(polled).await??)
}

async fn wait_in_group(
    door: &Door,
    reader: &Reader,
    poll: GroupPollRequest,
    options: MemberOptions,
) -> Reply {
    let topic = poll.topic.clone();
    let member = Some((poll.group.as_str(), poll.consumer.as_str()));
    let read = ReaderTopics::One(&topic, None);
    let _memory = door.reserve_reader(read, member).await?;
    // A consumer that stops abandons its poll and unsubscribes. That poll must not join the group again.
    let answered = door.client().group_poll(poll, options);
    let answered = Box::pin(reader.connection.unless_abandoned(answered));
    reader.connection.allow_parking();
    let answered = door.wait_for_records(answered).await??;
    respond(
        door,
        topic,
        answered.polled,
        Some(&answered.assignment),
        false,
    )
}

fn respond(
    door: &Door,
    topic: TopicName,
    mut polled: PollResponse,
    given: Option<&broker::Assignment>,
    starts_at_end: bool,
) -> Result<Response, HttpError> {
    let hint = (starts_at_end && polled.records.is_empty()).then(|| START_HINT.to_owned());
    let from = given.map(|_| polled.start().encode());
    let large = paced::if_large(&mut polled.records);
    let answer = PollAnswer {
        records: polled.records.iter().map(record_answer).collect(),
        gaps: polled.gaps.iter().map(gap_answer).collect(),
        unavailable: unavailable(&polled.unavailable),
        cursor: polled.cursor.encode(),
        snapshot: polled.cursor.is_in_snapshot(),
        from,
        topic_ids: None,
        generation: given.map(|given| given.generation),
        assignment: given.map(assignment),
        hint,
    };
    match large {
        Some(records) => paced::poll(door, topic, polled.cursor.topic(), records, &answer),
        None => reply::ok(&answer),
    }
}

pub(crate) fn start(
    now: Timestamp,
    at: Option<&str>,
    from: Option<&str>,
) -> Result<ReadStart, HttpError> {
    match (at, from) {
        (Some(_), Some(_)) => Err(HttpError::invalid_query(
            "give 'cursor' or 'from', not both",
        )),
        (Some(text), None) => Ok(ReadStart::Cursor(door::parse_read_cursor(text)?)),
        (None, Some(text)) => parse_from(text, now),
        (None, None) => Ok(ReadStart::Latest),
    }
}

/// Parses comma-separated partition numbers, optionally in brackets as in JSON.
pub(crate) fn partitions(text: &str) -> Result<Vec<PartitionIndex>, HttpError> {
    let inner = text.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
    let text = inner.unwrap_or(text);
    let surplus = text.split(',').nth(PARTITIONS_PER_TOPIC_MAX as usize);
    if surplus.is_some() {
        return Err(HttpError::invalid_query(too_many::<Partitions>()));
    }
    let one = |number: &str| number.parse().map(PartitionIndex);
    let list: Result<Vec<_>, _> = text.split(',').map(one).collect();
    let why = "'partition' is a number, or several with commas between";
    let mut list = list.map_err(|_| HttpError::invalid_query(why))?;
    list.order();
    list.dedup();
    Ok(list)
}

fn max_records(max: Option<usize>) -> Result<usize, HttpError> {
    match max {
        Some(0) => Err(HttpError::invalid_query("'max' is at least 1")),
        max => Ok(max.unwrap_or(POLL_RECORDS_DEFAULT).min(POLL_RECORDS_MAX)),
    }
}
