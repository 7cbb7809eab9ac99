//! Proptest strategies for the messages of reads that follow several topics.

use std::time::Duration;

use broker_api::{MemberOptions, Origin, TopicRecords, TopicSet};
use proptest::collection::vec;
use proptest::option::of;
use proptest::prelude::*;

use super::{assignment, cursor, duration, led, polled, start, text, time, topic, topic_name};
use crate::message::multi_topic::{TopicsCommit, TopicsPoll, TopicsPolled, TopicsRead};
use crate::message::{GroupRequest, GroupResponse, RequestKind, Response};

pub(super) fn request() -> BoxedStrategy<RequestKind> {
    let commit =
        (text(), of(text()), vec(cursor(), 0..3)).prop_map(|(group, consumer, cursors)| {
            GroupRequest::CommitTopics(TopicsCommit {
                group,
                consumer,
                cursors,
            })
        });
    let of_group = (led(), prop_oneof![commit, poll()]);
    prop_oneof![
        (vec(cursor(), 0..3), duration())
            .prop_map(|(cursors, wait)| RequestKind::Watch { cursors, wait }),
        of_group.prop_map(|(coordinator, request)| RequestKind::Group {
            coordinator,
            request
        }),
    ]
    .boxed()
}

pub(super) fn response() -> BoxedStrategy<Response> {
    let topics = vec((topic_name(), polled()), 0..3);
    let read = (topics, assignment(), origin()).prop_map(|(topics, assignment, origin)| {
        let cursors = topics
            .iter()
            .map(|(name, it)| (name.clone(), it.cursor.clone()));
        let cursors = cursors.collect();
        let topics = topics.into_iter().map(|(name, it)| TopicRecords {
            name,
            id: it.cursor.topic(),
            records: it.records,
            gaps: it.gaps,
        });
        TopicsPolled::Read(TopicsRead {
            topics: topics.collect(),
            cursors,
            assignment,
            origin,
            ..TopicsRead::default()
        })
    });
    let polled = prop_oneof![read, any::<u64>().prop_map(TopicsPolled::Outdated)];
    prop_oneof![
        vec(topic(), 0..3).prop_map(Response::Ready),
        polled.prop_map(|it| Response::Group(Box::new(GroupResponse::TopicsPolled(Box::new(it))))),
    ]
    .boxed()
}

fn poll() -> impl Strategy<Value = GroupRequest> {
    let topics = (vec("[a-c][a-c*]{0,3}", 0..3), vec(topic_name(), 0..3));
    let cursors = (
        of(origin()),
        vec(cursor(), 0..3),
        vec(cursor(), 0..3),
        start(),
    );
    let rest = (text(), any::<u64>(), any::<bool>(), duration());
    (topics, cursors, rest).prop_map(|((set, names), (origin, done, after, start), rest)| {
        GroupRequest::PollTopics(Box::new(TopicsPoll {
            group: rest.0,
            consumer: "c".to_owned(),
            set: TopicSet::parse(set.iter().map(String::as_str)).unwrap(),
            names,
            revision: rest.1,
            is_repeated: rest.2,
            origin,
            done,
            after,
            start,
            options: MemberOptions::default(),
            max_records: 500,
            wait: rest.3,
            session_timeout: Duration::from_secs(10),
        }))
    })
}

fn origin() -> impl Strategy<Value = Origin> {
    (any::<u64>(), time()).prop_map(|(revision, time)| Origin { revision, time })
}
