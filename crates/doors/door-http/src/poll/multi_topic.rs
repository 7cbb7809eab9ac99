//! `/poll` with several topics or a pattern.

use std::collections::BTreeMap;

use broker::{
    MultiGroupPollRequest, MultiPollRequest, MultiPollResponse, MultiReadStart, TopicRecords,
    TopicSet,
};
use door::{ReaderTopics, session_timeout, wait_time};
use http_api::{GapAnswer, PollAnswer, RecordAnswer, record_answer};
use listener::UNCOUNTED_BYTES;
use model::Timestamp;

use super::{
    PollQuery, check_group_query, check_plain_query, group_start, max_records, read_options,
};
use crate::convert::{assignment, gap_answer, multi_cursor, unavailable_in};
use crate::door::Door;
use crate::error::HttpError;
use crate::input::Reader;
use crate::keyed::KeyedRead;
use crate::paced;
use crate::reply::{self, Reply};

pub(super) async fn poll(
    door: &Door,
    reader: &Reader,
    topics: TopicSet,
    mut query: PollQuery,
) -> Reply {
    let client = door.client();
    refuse_partitions(query.partition.as_deref())?;
    let member = query.group.as_deref().zip(query.consumer.as_deref());
    let read = ReaderTopics::Several(&topics);
    let _memory = door.reserve_reader(read, member).await?;

    let has_ids = query.topic_ids == Some(true);
    let starts_at_end = query.starts_at_end();
    let polled = if query.group.is_some() {
        reader.refuse_link("a browser reads for a group with POST /poll")?;
        let poll = group_poll(door, topics, query)?;
        if reader.is_head() {
            return head(door, &poll.topics, "application/json").await;
        }
        let polled = client.group_poll_topics(poll);
        Box::pin(reader.connection.unless_abandoned(polled))
    } else {
        let keyed = query.take_keyed()?;
        let poll = plain_poll(door, topics, query)?;
        if reader.is_head() {
            return head(door, &poll.topics, "application/json").await;
        }

        reader.check_named_stored_locally(door, &poll.topics)?;
        if let Some(keyed) = keyed {
            let polled = Box::pin(wait_keyed(door, reader, poll, keyed)).await?;
            return respond(door, polled, has_ids, starts_at_end);
        }
        client.poll_topics(poll)
    };

    reader.connection.allow_parking();
    let polled = door.wait_for_records(polled).await??;
    respond(door, polled, has_ids, starts_at_end)
}

async fn wait_keyed(
    door: &Door,
    reader: &Reader,
    mut poll: MultiPollRequest,
    keyed: Box<KeyedRead>,
) -> Result<MultiPollResponse, HttpError> {
    poll.start = keyed.multi_start(door, &poll.topics, poll.start).await?;
    let polled = match &keyed.filter {
        Some(filter) => door.poll_topics_filtered(poll, filter),
        None => door.client().poll_topics(poll),
    };
    reader.connection.allow_parking();
    Ok(door.wait_for_records(polled).await??)
}

pub(crate) async fn head(door: &Door, topics: &TopicSet, media_type: &'static str) -> Reply {
    door.client().check_topics(topics)?;
    for name in topics.names() {
        door.client().check_readable(name).await?;
    }
    Ok(reply::head(media_type))
}

pub(crate) fn refuse_partitions(partitions: Option<&str>) -> Result<(), HttpError> {
    match partitions {
        Some(_) => Err(HttpError::invalid_query(
            "'partition' needs one topic, without a pattern",
        )),
        None => Ok(()),
    }
}

pub(crate) fn start(
    now: Timestamp,
    at: Option<&str>,
    from: Option<&str>,
) -> Result<MultiReadStart, HttpError> {
    match (at, from) {
        (Some(text), None) => multi_cursor(text).map(MultiReadStart::After),
        _ => super::start(now, at, from).map(MultiReadStart::At),
    }
}

#[expect(
    clippy::needless_pass_by_value,
    reason = "a waiting poll must not keep the query"
)]
fn plain_poll(
    door: &Door,
    topics: TopicSet,
    query: PollQuery,
) -> Result<MultiPollRequest, HttpError> {
    let options = read_options(door, query.prefer.as_ref(), query.order)?;
    check_plain_query(&query)?;
    let start = start(
        door.client().now(),
        query.cursor.as_deref(),
        query.from.as_deref(),
    )?;
    Ok(MultiPollRequest {
        max_records: match (query.max, query.topic_ids) {
            // With `topic_ids`, `max=0` is allowed: it lists the matching topics without reading records.
            (Some(0), Some(true)) => 0,
            (max, _) => max_records(max)?,
        },
        wait: wait_time(query.timeout_ms),
        ..options.multi_poll(door, topics, start)
    })
}

fn group_poll(
    door: &Door,
    topics: TopicSet,
    query: PollQuery,
) -> Result<MultiGroupPollRequest, HttpError> {
    let prefer = door.resolve_replica(query.prefer.as_ref())?;
    check_group_query(&query)?;
    let never_commits = query.commit == Some(false);
    let (done, after) = query.group_cursors(multi_cursor)?;
    Ok(MultiGroupPollRequest {
        start: group_start(query.from.as_deref(), door.client().now())?,
        group: query.group.unwrap_or_default(),
        consumer: query.consumer.unwrap_or_default(),
        topics,
        done,
        after,
        auto_commit: query.auto_commit.unwrap_or(false),
        never_commits,
        max_uncommitted: None,
        prefer,
        max_records: max_records(query.max)?,
        wait: wait_time(query.timeout_ms),
        session_timeout: session_timeout(query.session_timeout_ms),
    })
}

fn respond(door: &Door, polled: MultiPollResponse, has_ids: bool, starts_at_end: bool) -> Reply {
    let is_empty = polled.topics.iter().all(|it| it.records.is_empty());
    let given = polled.assignment.as_ref();
    let mut answer = PollAnswer {
        snapshot: false,
        from: None,
        records: Vec::new(),
        gaps: polled.topics.iter().flat_map(gaps).collect(),
        unavailable: unavailable_in(&polled.unavailable),
        cursor: polled.cursor.encode(),
        topic_ids: has_ids.then(BTreeMap::new),
        generation: given.map(|given| given.generation),
        assignment: given.map(assignment),
        hint: (starts_at_end && is_empty).then(|| super::START_HINT.to_owned()),
    };
    if let Some(ids) = &mut answer.topic_ids {
        for (name, id) in &polled.ids {
            ids.insert(name.to_string(), id.to_string());
        }
    }

    // Count the topic's name for each record, because the JSON of each record repeats it.
    let sizes = polled.topics.iter().flat_map(|topic| {
        let records = topic.records.iter();
        records.map(|it| it.record.size() + topic.name.as_str().len())
    });
    if sizes.sum::<usize>() > UNCOUNTED_BYTES {
        return paced::poll_topics(door, polled.topics, &answer);
    }

    answer.records = polled.topics.iter().flat_map(records).collect();
    reply::ok(&answer)
}

fn records(topic: &TopicRecords) -> impl Iterator<Item = RecordAnswer<'_>> {
    topic.records.iter().map(|record| RecordAnswer {
        topic: Some(topic.name.as_str().into()),
        ..record_answer(record)
    })
}

fn gaps(topic: &TopicRecords) -> impl Iterator<Item = GapAnswer> {
    topic.gaps.iter().map(|gap| GapAnswer {
        topic: Some(topic.name.to_string()),
        ..gap_answer(gap)
    })
}
