//! Proptest strategies for requests and responses.

mod monitoring;
mod multi_topic;
mod queues;

use std::time::Duration;

use broker_api::error::Limit;
use broker_api::{Condition, NodeHealth, *};
use broker_partitions::metadata::provisional::Stage;
use bytes::Bytes;
use model::{
    Header, LeaderEpoch, NodeId, Offset, PartitionId, PartitionIndex, Record, Timestamp, TopicId,
    TopicName,
};
use proptest::collection::vec;
use proptest::option::of;
use proptest::prelude::*;
use seglog::DiskSpace;
use wire::cursor::Cursor;
use wire::{Batch, BatchBuilder};

use super::errors::{fetch_error, group_error, publish_error, reported};
use crate::message::groups::Visit;
use crate::message::profile::Profile;
use crate::message::receipt::PeerReceipt;
use crate::message::{
    GroupRequest, GroupResponse, PartitionEpoch, Pushed, Request, RequestKind, Response,
};

pub(super) fn request() -> impl Strategy<Value = Request> {
    (any::<u64>(), request_kind()).prop_map(|(revision, kind)| Request { revision, kind })
}

pub(super) fn response() -> impl Strategy<Value = Response> {
    prop_oneof![
        text().prop_map(Response::Refused),
        any::<u64>().prop_map(|revision| Response::Behind { revision }),
        (of(node()), any::<u64>())
            .prop_map(|(leader, revision)| Response::NotLeader { leader, revision }),
        vec(either(place(), publish_error()), 0..4).prop_map(Response::AppendOutcome),
        vec(fetched(), 0..4).prop_map(Response::Fetched),
        vec((index(), either(offset(), fetch_error())), 0..4).prop_map(Response::Resolved),
        vec((index(), extent()), 0..4).prop_map(Response::Extents),
        of(delivered()).prop_map(Response::Last),
        offset().prop_map(Response::Further),
        extent().prop_map(Response::Deleted),
        fetch_error().prop_map(Response::FetchFailed),
        group_response().prop_map(|answer| Response::Group(Box::new(answer))),
        super::survey::response().prop_map(Response::Survey),
        vec(visit(), 0..3).prop_map(Response::Visits),
        time().prop_map(Response::Time),
        monitoring::response(),
        multi_topic::response(),
        queues::response(),
        vec(publisher(), 0..3).prop_map(Response::Publishers),
        vec(vec((offset(), duration()), 0..3), 0..3).prop_map(Response::Ages),
        health().prop_map(Response::Health),
        vec(of(text()), 0..3).prop_map(Response::Listeners),
        either(profile(), reported().prop_map(Limit::Reported)).prop_map(Response::Profile),
        group_error().prop_map(Response::GroupFailed),
        (vec(group_description(), 0..3), any::<bool>())
            .prop_map(|(groups, more)| Response::Groups { groups, more }),
        vec(of(offset()), 0..4).prop_map(Response::Taken),
        heads().prop_map(Response::Ahead),
        of(prop_oneof![
            Just(Stage::Open),
            Just(Stage::Adopted),
            Just(Stage::Merged)
        ])
        .prop_map(Response::Stage),
        (bytes(), offset()).prop_map(|(table, up_to)| Response::Producers { table, up_to }),
        offset().prop_map(Response::IdWindow),
        (either((index(), place()), publish_error()), any::<u16>())
            .prop_map(|(taken, copies)| Response::TakenFor { taken, copies }),
    ]
}

fn health() -> impl Strategy<Value = NodeHealth> {
    let conditions = [Condition::Ok, Condition::DiskFull, Condition::Stopped];
    let disk = any::<[u64; 2]>().prop_map(|[used_bytes, free_bytes]| DiskSpace {
        used_bytes,
        free_bytes,
    });
    let condition = (0..3_usize).prop_map(move |at| conditions[at]);
    (condition, of(disk)).prop_map(|(condition, disk)| NodeHealth { condition, disk })
}

fn profile() -> impl Strategy<Value = Profile> {
    let lists = (
        vec((topic_name(), of(topic())), 0..3),
        vec((node(), topic_name()), 0..3),
    );
    (node(), any::<u64>(), of(text()), lists).prop_map(|(node, version, name, (own, pending))| {
        Profile {
            node,
            version,
            name,
            subscriptions: own.into_iter().collect(),
            pending: pending.into_iter().collect(),
        }
    })
}

fn request_kind() -> impl Strategy<Value = RequestKind> {
    prop_oneof![
        health().prop_map(RequestKind::Health),
        Just(RequestKind::Listeners),
        vec(profile(), 0..3).prop_map(|profiles| RequestKind::Profiles { profiles }),
        (topic(), led(), vec(batch(), 0..3)).prop_map(|(topic, partition, batches)| {
            RequestKind::Append {
                topic,
                partition,
                batches,
            }
        }),
        (
            topic(),
            vec((led(), offset()), 0..4),
            any::<u32>(),
            of(any::<u32>()),
            duration()
        )
            .prop_map(|(topic, positions, max_bytes, max_records, wait)| {
                RequestKind::Fetch {
                    topic,
                    positions,
                    max_bytes,
                    max_records,
                    wait,
                }
            }),
        (topic(), vec(led(), 0..4), start()).prop_map(|(topic, partitions, start)| {
            RequestKind::Resolve {
                topic,
                partitions,
                start,
            }
        }),
        (topic(), vec(led(), 0..4))
            .prop_map(|(topic, partitions)| RequestKind::Extents { topic, partitions }),
        (topic(), vec(led(), 0..4))
            .prop_map(|(topic, partitions)| RequestKind::Last { topic, partitions }),
        (topic(), led(), offset()).prop_map(|(topic, partition, before)| {
            RequestKind::DeleteRecords {
                topic,
                partition,
                before,
            }
        }),
        (topic(), led(), bytes(), offset()).prop_map(|(topic, partition, key, before)| {
            RequestKind::Seek {
                topic,
                partition,
                key,
                before,
            }
        }),
        (topic(), led()).prop_map(|(topic, partition)| RequestKind::Producers { topic, partition }),
        (topic(), led()).prop_map(|(topic, partition)| RequestKind::IdWindow { topic, partition }),
        super::survey::request().prop_map(RequestKind::Survey),
        text().prop_map(|group| RequestKind::Visits { group }),
        Just(RequestKind::Time),
        monitoring::request(),
        multi_topic::request(),
        queues::request(),
        topic().prop_map(|topic| RequestKind::Publishers { topic }),
        vec(log(), 0..3).prop_map(|logs| RequestKind::Ages { logs }),
        (led(), group_request()).prop_map(|(coordinator, request)| RequestKind::Group {
            coordinator,
            request
        }),
        of(text()).prop_map(|after| RequestKind::Groups { after }),
        gossip_request(),
    ]
}

fn gossip_request() -> impl Strategy<Value = RequestKind> {
    prop_oneof![
        (topic(), any::<bool>()).prop_map(|(topic, is_on)| RequestKind::Subscribe { topic, is_on }),
        topic().prop_map(|topic| RequestKind::Logs { topic }),
        (topic(), batch(), acks()).prop_map(|(topic, batch, acks)| RequestKind::Take {
            topic,
            batch,
            acks
        }),
        (node(), vec(topic_name(), 0..3), any::<bool>()).prop_map(|(node, topics, is_on)| {
            RequestKind::ChangeSubscriptions {
                node,
                topics,
                is_on,
            }
        }),
        vec(pushed(), 0..3).prop_map(|parts| RequestKind::Push { parts }),
        (topic(), topic_name()).prop_map(|(topic, name)| RequestKind::Provisional { topic, name }),
        (topic(), heads(), any::<bool>()).prop_map(|(topic, heads, is_all)| RequestKind::Tell {
            topic,
            heads,
            is_all
        }),
        (log(), offset(), duration()).prop_map(|(log, end, wait)| RequestKind::Await {
            log,
            end,
            wait
        }),
        (log(), offset(), any::<u32>()).prop_map(|(log, from, max_bytes)| RequestKind::Pull {
            log,
            from,
            max_bytes
        }),
    ]
}

fn acks() -> impl Strategy<Value = Acks> {
    let plain = [Acks::None, Acks::Leader, Acks::All, Acks::Usual];
    prop_oneof![
        prop::sample::select(plain.to_vec()),
        any::<u16>().prop_map(Acks::Copies),
    ]
}

fn pushed() -> impl Strategy<Value = Pushed> {
    (log(), any::<u8>(), offset(), vec(batch(), 0..3)).prop_map(|(log, scope, start, batches)| {
        Pushed {
            log,
            scope,
            start,
            batches,
        }
    })
}

pub(super) fn log() -> impl Strategy<Value = PartitionId> {
    (topic(), index()).prop_map(|(topic, index)| PartitionId { topic, index })
}

fn heads() -> impl Strategy<Value = Vec<(PartitionIndex, Offset)>> {
    vec((index(), offset()), 0..4)
}

fn group_request() -> impl Strategy<Value = GroupRequest> {
    prop_oneof![
        (text(), text(), vec(topic_name(), 0..3), duration()).prop_map(
            |(group, consumer, topics, session_timeout)| GroupRequest::Subscribe(GroupSubscribe {
                group,
                consumer,
                topics,
                session_timeout
            })
        ),
        (text(), text())
            .prop_map(|(group, consumer)| GroupRequest::Unsubscribe { group, consumer }),
        group_poll().prop_map(GroupRequest::Poll),
        (group_poll(), cursor()).prop_map(|(poll, after)| GroupRequest::PollAfter(poll, after)),
        (
            group_poll(),
            of(cursor()),
            any::<(Option<u16>, bool, Option<u32>)>()
        )
            .prop_map(|(poll, after, (prefer, never_commits, max_uncommitted))| {
                let prefer = prefer.map(NodeId);
                GroupRequest::PollWith(
                    poll,
                    MemberOptions {
                        after,
                        prefer,
                        never_commits,
                        max_uncommitted,
                    },
                )
            }),
        (text(), of(text()), cursor()).prop_map(|(group, consumer, cursor)| GroupRequest::Commit(
            Commit {
                group,
                consumer,
                cursor
            }
        )),
        text().prop_map(|group| GroupRequest::Describe { group }),
        (text(), topic_name(), start()).prop_map(|(group, topic, start)| GroupRequest::Reset {
            group,
            topic,
            start
        }),
        text().prop_map(|group| GroupRequest::Delete { group }),
        super::classic::request().prop_map(|it| GroupRequest::Classic(Box::new(it))),
    ]
}

fn group_poll() -> impl Strategy<Value = GroupPoll> {
    let who = (text(), text(), topic_name());
    let how = (of(cursor()), start(), any::<bool>(), 0..100_000_usize);
    (who, how, duration(), duration()).prop_map(|(who, how, wait, session_timeout)| GroupPoll {
        group: who.0,
        consumer: who.1,
        topic: who.2,
        done: how.0,
        start: how.1,
        auto_commit: how.2,
        max_records: how.3,
        wait,
        session_timeout,
    })
}

fn group_response() -> impl Strategy<Value = GroupResponse> {
    prop_oneof![
        Just(GroupResponse::Done),
        assignment().prop_map(GroupResponse::Assigned),
        (polled(), assignment()).prop_map(|(polled, assignment)| GroupResponse::Polled(
            GroupPolled { polled, assignment }
        )),
        group_description().prop_map(GroupResponse::Described),
        super::classic::response().prop_map(|it| GroupResponse::Classic(Box::new(it))),
    ]
}

pub(super) fn group_description() -> impl Strategy<Value = GroupDescription> {
    let states = [
        "empty",
        "preparing_rebalance",
        "completing_rebalance",
        "stable",
    ];
    let state = prop::sample::select(states.to_vec());
    let member =
        (text(), of(text()), held()).prop_map(|(member_id, consumer, partitions)| GroupMember {
            member_id,
            consumer,
            partitions,
            client: None,
            heard: None,
            is_shared: false,
        });
    let commit = (topic_name(), index(), offset(), of(any::<u64>()));
    let commit = commit.prop_map(|(topic, partition, offset, lag)| GroupCommit {
        topic,
        partition,
        offset,
        end: None,
        lag,
        reason: None,
    });
    (
        text(),
        state,
        any::<u32>(),
        vec(member, 0..3),
        vec(commit, 0..3),
    )
        .prop_map(
            |(name, state, generation, members, commits)| GroupDescription {
                name,
                state,
                generation,
                members,
                commits,
                uncommitted: Vec::new(),
                committed: None,
                queue: None,
            },
        )
}

fn visit() -> impl Strategy<Value = Visit> {
    let visit = (text(), of(text()), time(), of(time()));
    visit.prop_map(|(consumer, client, heard, committed)| Visit {
        consumer,
        client,
        heard,
        committed,
    })
}

fn assignment() -> impl Strategy<Value = Assignment> {
    (any::<u32>(), held()).prop_map(|(generation, partitions)| Assignment {
        generation,
        partitions,
    })
}

fn held() -> impl Strategy<Value = Vec<(TopicName, Vec<PartitionIndex>)>> {
    vec((topic_name(), vec(index(), 0..4)), 0..3)
}

fn polled() -> impl Strategy<Value = Polled> {
    let reason = prop_oneof![Just(GapReason::Deleted), Just(GapReason::Damaged)];
    let gap = (index(), offset(), offset(), reason).prop_map(|(partition, from, to, reason)| Gap {
        partition,
        from,
        to,
        reason,
    });
    (vec(delivered(), 0..4), vec(gap, 0..3), cursor()).prop_map(|(records, gaps, cursor)| Polled {
        records,
        gaps,
        unavailable: Vec::new(),
        cursor,
    })
}

fn delivered() -> impl Strategy<Value = Delivered> {
    (index(), offset(), record()).prop_map(|(partition, offset, record)| Delivered {
        partition,
        offset,
        record,
    })
}

fn fetched() -> impl Strategy<Value = FetchedPartition> {
    let batches = either(vec(batch(), 0..3), fetch_error());
    (index(), offset(), offset(), batches).prop_map(|(index, start, end, batches)| {
        FetchedPartition {
            index,
            start,
            end,
            batches,
        }
    })
}

fn start() -> impl Strategy<Value = Start> {
    prop_oneof![
        Just(Start::Earliest),
        Just(Start::Latest),
        offset().prop_map(Start::Offset),
        time().prop_map(Start::Time),
        cursor().prop_map(Start::Cursor),
    ]
}

fn batch() -> impl Strategy<Value = Batch> {
    (vec(record(), 1..4), offset(), any::<u16>()).prop_map(|(records, base, epoch)| {
        let mut builder = BatchBuilder::new(Timestamp::default());
        for record in &records {
            builder.push(record).unwrap();
        }
        let batch = builder.build().unwrap();
        let base = Offset::new(base.get() / 2).unwrap();
        batch.placed_at(base, LeaderEpoch(u32::from(epoch)))
    })
}

fn record() -> impl Strategy<Value = Record> {
    let header = (bytes(), of(bytes())).prop_map(|(name, value)| Header { name, value });
    // Timestamps stay close together, because a batch stores them as deltas.
    let time = (0..1_000_000_i64).prop_map(|millis| Timestamp::from_millis(millis).unwrap());
    (of(bytes()), of(bytes()), vec(header, 0..3), of(time)).prop_map(
        |(key, value, headers, timestamp)| Record {
            key,
            value,
            headers,
            timestamp,
        },
    )
}

fn cursor() -> impl Strategy<Value = Cursor> {
    (topic(), vec((index(), offset()), 0..4))
        .prop_map(|(topic, positions)| Cursor::new(topic, positions))
}

fn place() -> impl Strategy<Value = PeerReceipt> {
    (offset(), any::<u32>(), time(), any::<bool>()).prop_map(
        |(offset, epoch, timestamp, duplicate)| PeerReceipt {
            offset,
            leader_epoch: LeaderEpoch(epoch),
            timestamp,
            duplicate,
            copies: 1,
        },
    )
}

pub(super) fn extent() -> impl Strategy<Value = Extent> {
    (offset(), offset(), any::<u64>()).prop_map(|(start, end, bytes)| Extent { start, end, bytes })
}

fn led() -> impl Strategy<Value = PartitionEpoch> {
    (index(), any::<u32>()).prop_map(|(index, epoch)| PartitionEpoch {
        index,
        epoch: LeaderEpoch(epoch),
    })
}

pub(super) fn topic() -> impl Strategy<Value = TopicId> {
    any::<[u8; 16]>().prop_map(TopicId::from_bytes)
}

pub(super) fn topic_name() -> impl Strategy<Value = TopicName> {
    "[a-z0-9_-]{1,20}".prop_map(|name| name.parse().unwrap())
}

fn node() -> impl Strategy<Value = NodeId> {
    any::<u16>().prop_map(NodeId)
}

pub(super) fn index() -> impl Strategy<Value = PartitionIndex> {
    any::<u32>().prop_map(PartitionIndex)
}

pub(super) fn offset() -> impl Strategy<Value = Offset> {
    (0..=Offset::MAX.get()).prop_map(|offset| Offset::new(offset).unwrap())
}

fn publisher() -> impl Strategy<Value = Publisher> {
    let numbers = (of(any::<u64>()), duration(), any::<u64>());
    let all = (text(), of(text()), numbers);
    all.prop_map(|(client, agent, (producer, silent, records))| Publisher {
        client,
        agent,
        producer,
        silent,
        records,
    })
}

pub(super) fn time() -> impl Strategy<Value = Timestamp> {
    (0..i64::MAX).prop_map(|millis| Timestamp::from_millis(millis).unwrap())
}

pub(super) fn duration() -> impl Strategy<Value = Duration> {
    any::<u64>().prop_map(Duration::from_micros)
}

pub(super) fn text() -> impl Strategy<Value = String> {
    ".{0,12}"
}

pub(super) fn bytes() -> impl Strategy<Value = Bytes> {
    vec(any::<u8>(), 0..12).prop_map(Bytes::from)
}

fn either<T: std::fmt::Debug, E: std::fmt::Debug>(
    good: impl Strategy<Value = T>,
    bad: impl Strategy<Value = E>,
) -> impl Strategy<Value = Result<T, E>> {
    prop_oneof![good.prop_map(Ok), bad.prop_map(Err)]
}
