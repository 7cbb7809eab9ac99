//! Streams a large response with records of several topics. They share one reservation, like the records of one topic.

use std::collections::VecDeque;

use broker::TopicRecords;
use http_api::PollAnswer;
use model::{TopicId, TopicName};

use super::{Item, PacedResponse, RECORDS_BEGIN, after_records};
use crate::door::Door;
use crate::reply::{self, Reply};

/// The topics of a response's unsent items, in order, each with the number of its items.
#[derive(Debug)]
pub(super) struct TopicRuns(VecDeque<(TopicName, TopicId, usize)>);

impl TopicRuns {
    pub(super) fn of_one_record(name: &TopicName, id: TopicId) -> Box<Self> {
        Box::new(Self([(name.clone(), id, 1)].into()))
    }

    pub(super) fn current(&self) -> Option<&(TopicName, TopicId, usize)> {
        self.0.front()
    }

    /// Notes that one item has been sent.
    pub(super) fn advance(&mut self) {
        match self.0.front_mut() {
            Some((_, _, left @ 2..)) => *left -= 1,
            _ => drop(self.0.pop_front()),
        }
    }
}

/// Builds a paced response for a poll of several topics. `rest` holds all fields except the records.
pub(crate) fn poll_topics(
    door: &Door,
    mut topics: Vec<TopicRecords>,
    rest: &PollAnswer<'_>,
) -> Reply {
    topics.retain(|topic| !topic.records.is_empty());
    let runs = topics
        .iter()
        .map(|it| (it.name.clone(), it.id, it.records.len()));
    let runs = TopicRuns(runs.collect());
    let Some((name, id, _)) = runs.current().cloned() else {
        return reply::ok(rest);
    };
    let items = topics
        .into_iter()
        .flat_map(|it| it.records)
        .map(Item::Record);
    let paced = PacedResponse::new(door, name, id, RECORDS_BEGIN.to_vec(), items.collect());
    let paced = PacedResponse {
        separator: b",",
        runs: Some(Box::new(runs)),
        ..paced.with_end(after_records(rest)?)
    };
    reply::encoded(paced.into_body())
}
