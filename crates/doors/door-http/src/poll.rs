//! `/poll`: the long poll, by cursor or as a member of a group.

use std::time::Duration;

use axum::response::Response;
use broker::{GroupPoll, MemberOptions, Poll, Polled, Start};
use door::ReadOptions;
use http_api::{
    NodeRef, Partitions, PollAnswer, list_text_or_null, owned_text_or_null, record_answer, too_many,
};
use model::limits::{
    PARTITIONS_PER_TOPIC_MAX, POLL_RECORDS_DEFAULT, POLL_RECORDS_MAX, POLL_TIMEOUT_DEFAULT,
    POLL_TIMEOUT_MAX, SESSION_TIMEOUT_DEFAULT,
};
use model::{ErrorCode, PartitionIndex, Timestamp, TopicName};
use serde::Deserialize;

use crate::convert::{assignment, cursor, gap_answer, unavailable};
use crate::door::Door;
use crate::error::HttpError;
use crate::input::{Params, Reader, parse_from, topic_name};
use crate::paced;
use crate::reply::{self, Reply};

/// The parameters of a poll.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct PollQuery {
    topic: String,
    cursor: Option<String>,
    #[serde(default, deserialize_with = "owned_text_or_null")]
    from: Option<String>,
    #[serde(default, deserialize_with = "list_text_or_null::<Partitions, _>")]
    partition: Option<String>,
    max: Option<usize>,
    timeout_ms: Option<u64>,
    group: Option<String>,
    consumer: Option<String>,
    session_timeout_ms: Option<u64>,
    auto_commit: Option<bool>,
    commit: Option<bool>,
    after: Option<String>,
    prefer: Option<NodeRef>,
    order: Option<Order>,
}

/// In which order records of several partitions come.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Order {
    /// Those of each partition in their order, and all partitions in turn.
    Partition,
    /// By their times, which are hybrid logical ones where the publisher gives none.
    Hlc,
}

pub(crate) fn read_options(
    door: &Door,
    prefer: Option<&NodeRef>,
    order: Option<Order>,
) -> Result<ReadOptions, HttpError> {
    let options = ReadOptions::new(door.resolve_node(prefer)?, order == Some(Order::Hlc));
    options.map_err(|why| invalid(why.to_owned()))
}

/// Waits for something to deliver. Without a cursor it begins at `from`, or else at the latest
/// record; in a group, where the group stands, or else at the earliest.
pub(crate) async fn poll(door: Door, reader: Reader, Params(query): Params<PollQuery>) -> Reply {
    // The waiting futures are boxed, and all that is not needed to wait is gone by then.
    if query.group.is_some() {
        // Joining a group takes partitions from its other members, and a cursor commits.
        reader.refuse_link("a browser reads for a group with POST /poll")?;
        let prefer = door.resolve_node(query.prefer.as_ref())?;
        let (poll, options) = group_poll(query, door.client().now())?;
        let options = MemberOptions { prefer, ..options };
        if reader.is_head() {
            return head(&door, &poll.topic).await;
        }
        Box::pin(wait_in_group(&door, &reader, poll, options)).await
    } else {
        let options = read_options(&door, query.prefer.as_ref(), query.order)?;
        let poll = plain_poll(query, door.client().now())?;
        if reader.is_head() {
            return head(&door, &poll.topic).await;
        }
        reader.check_kept(&door, &poll.topic)?;
        Box::pin(wait(&door, &reader, poll, options)).await
    }
}

async fn head(door: &Door, topic: &TopicName) -> Reply {
    door.client().check_readable(topic).await?;
    Ok(reply::head("application/json"))
}

pub(crate) fn plain_poll(query: PollQuery, now: Timestamp) -> Result<Poll, HttpError> {
    let of_groups = [
        ("consumer", query.consumer.is_some()),
        ("session_timeout_ms", query.session_timeout_ms.is_some()),
        ("auto_commit", query.auto_commit.is_some()),
        ("commit", query.commit.is_some()),
        ("after", query.after.is_some()),
    ];
    if let Some((name, _)) = of_groups.iter().find(|(_, given)| *given) {
        return Err(invalid(format!("'{name}' is given without 'group'")));
    }
    Ok(Poll {
        topic: topic_name(&query.topic)?,
        partitions: query.partition.as_deref().map(partitions).transpose()?,
        start: start(now, query.cursor.as_deref(), query.from.as_deref())?,
        max_records: max_records(query.max)?,
        wait: wait_time(query.timeout_ms),
    })
}

pub(crate) fn group_poll(
    query: PollQuery,
    now: Timestamp,
) -> Result<(GroupPoll, MemberOptions), HttpError> {
    if query.partition.is_some() {
        return Err(invalid(
            "a group assigns the partitions: leave out 'partition'".into(),
        ));
    }
    let never_commits = query.commit == Some(false);
    if never_commits && query.auto_commit == Some(true) {
        return Err(invalid(
            "give 'commit=false' or 'auto_commit=true', not both".into(),
        ));
    }
    if query.order == Some(Order::Hlc) {
        return Err(invalid(
            "a group shares the partitions among its members: leave out 'order'".into(),
        ));
    }
    let consumer = query
        .consumer
        .ok_or_else(|| invalid("'group' needs 'consumer'".into()))?;
    let after = query.after.as_deref().map(cursor).transpose()?;
    let done = query.cursor.as_deref().map(cursor).transpose()?;
    let (done, after) = match never_commits {
        true => (None, after.or(done)),
        false => (done, after),
    };
    let options = MemberOptions {
        after,
        never_commits,
        ..MemberOptions::default()
    };
    let poll = GroupPoll {
        group: query.group.unwrap_or_default(),
        consumer,
        topic: topic_name(&query.topic)?,
        done,
        start: query
            .from
            .as_deref()
            .map_or(Ok(Start::Earliest), |from| parse_from(from, now))?,
        auto_commit: query.auto_commit.unwrap_or(false),
        max_records: max_records(query.max)?,
        wait: wait_time(query.timeout_ms),
        session_timeout: session_timeout(query.session_timeout_ms),
    };
    Ok((poll, options))
}

async fn wait(door: &Door, reader: &Reader, poll: Poll, options: ReadOptions) -> Reply {
    let topic = poll.topic.clone();
    let polled = door.client().poll(options.request(door, poll));
    reader.connection.allow_parking();
    let polled = door.wait_for_records(polled).await??;
    answer(door, topic, polled, None)
}

async fn wait_in_group(
    door: &Door,
    reader: &Reader,
    poll: GroupPoll,
    options: MemberOptions,
) -> Reply {
    let topic = poll.topic.clone();
    let answered = door.client().group_poll(poll, options);
    reader.connection.allow_parking();
    let answered = door.wait_for_records(answered).await??;
    answer(door, topic, answered.polled, Some(&answered.assignment))
}

fn answer(
    door: &Door,
    topic: TopicName,
    mut polled: Polled,
    given: Option<&broker::Assignment>,
) -> Result<Response, HttpError> {
    let large = paced::if_large(&mut polled.records);
    let answer = PollAnswer {
        records: polled.records.iter().map(record_answer).collect(),
        gaps: polled.gaps.iter().map(gap_answer).collect(),
        unavailable: unavailable(&polled.unavailable),
        cursor: polled.cursor.encode(),
        generation: given.map(|given| given.generation),
        assignment: given.map(assignment),
    };
    match large {
        Some(records) => paced::poll(door, topic, polled.cursor.topic(), records, &answer),
        None => reply::ok(&answer),
    }
}

/// Where a reader without a group begins.
pub(crate) fn start(
    now: Timestamp,
    at: Option<&str>,
    from: Option<&str>,
) -> Result<Start, HttpError> {
    match (at, from) {
        (Some(_), Some(_)) => Err(invalid("give 'cursor' or 'from', not both".into())),
        (Some(text), None) => cursor(text).map(Start::Cursor),
        (None, Some(text)) => parse_from(text, now),
        (None, None) => Ok(Start::Latest),
    }
}

/// Partitions as numbers with commas between, or as the list that JSON has.
pub(crate) fn partitions(text: &str) -> Result<Vec<PartitionIndex>, HttpError> {
    let inner = text.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
    let text = inner.unwrap_or(text);
    if text
        .split(',')
        .nth(PARTITIONS_PER_TOPIC_MAX as usize)
        .is_some()
    {
        return Err(invalid(too_many::<Partitions>()));
    }
    let one = |number: &str| number.parse().map(PartitionIndex);
    let mut list: Vec<_> = text
        .split(',')
        .map(one)
        .collect::<Result<_, _>>()
        .map_err(|_| invalid("'partition' is a number, or several with commas between".into()))?;
    list.sort_unstable();
    list.dedup();
    Ok(list)
}

/// How long a member may be silent. Its bounds are the broker's.
pub(crate) fn session_timeout(millis: Option<u64>) -> Duration {
    millis.map_or(SESSION_TIMEOUT_DEFAULT, Duration::from_millis)
}

fn max_records(max: Option<usize>) -> Result<usize, HttpError> {
    match max {
        Some(0) => Err(invalid("'max' is at least 1".into())),
        max => Ok(max.unwrap_or(POLL_RECORDS_DEFAULT).min(POLL_RECORDS_MAX)),
    }
}

pub(crate) fn wait_time(millis: Option<u64>) -> Duration {
    millis
        .map_or(POLL_TIMEOUT_DEFAULT, Duration::from_millis)
        .min(POLL_TIMEOUT_MAX)
}

fn invalid(message: String) -> HttpError {
    HttpError::new(ErrorCode::InvalidQuery, message)
}
