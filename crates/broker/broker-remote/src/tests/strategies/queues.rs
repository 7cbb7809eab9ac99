//! Proptest strategies for the messages of work queues.

use std::sync::Arc;

use broker_api::{
    Lease, LeaseAnswer, LeaseError, LeaseResult, LeasedRecord, MessagePage, MessageQuery,
    MessageState, NewQueue, QueueMessage, QueueSettingsChange, Redriven, Take, Taken, Verdict,
};
use proptest::collection::vec;
use proptest::option::of;
use proptest::prelude::*;
use queue::MessageNumber;

use super::{delivered, duration, led, start, text, topic_name};
use crate::message::queues::{QueueRequest, QueueResponse, TakeId};
use crate::message::{GroupRequest, GroupResponse, RequestKind, Response};

pub(super) fn request() -> BoxedStrategy<RequestKind> {
    let answer = (text(), vec(text(), 0..3), verdict());
    let new = (text(), of((topic_name(), start())), change());
    let query = (text(), of(state()), of(text()), 0..2_000_usize);
    let request = prop_oneof![
        take(),
        answer.prop_map(
            |(group, leases, verdict)| QueueRequest::Answer(LeaseAnswer {
                group,
                leases,
                verdict
            })
        ),
        new.prop_map(|(name, topic, settings)| QueueRequest::Create(NewQueue {
            name,
            topic,
            settings
        })),
        (text(), change()).prop_map(|(group, change)| QueueRequest::Configure { group, change }),
        query.prop_map(
            |(group, state, after, max)| QueueRequest::Messages(MessageQuery {
                group,
                state,
                after,
                max
            })
        ),
        (text(), any::<u64>()).prop_map(|(group, max)| QueueRequest::Redrive { group, max }),
        text().prop_map(|group| QueueRequest::Discard { group }),
    ];
    let addressed = |(coordinator, request)| RequestKind::Group {
        coordinator,
        request: GroupRequest::Queue(Box::new(request)),
    };
    (led(), request).prop_map(addressed).boxed()
}

pub(super) fn response() -> BoxedStrategy<Response> {
    let taken = (vec(leased(), 0..3), results()).prop_map(|(records, acks)| Taken {
        records,
        acks,
        ..Taken::default()
    });
    let page = (of(topic_name()), vec(message(), 0..3), of(text()));
    let page = page.prop_map(|(topic, messages, next)| MessagePage {
        topic,
        messages,
        next,
    });
    let redriven = any::<(u64, u64)>().prop_map(|(count, remaining)| Redriven { count, remaining });
    let response = prop_oneof![
        taken.prop_map(QueueResponse::Taken),
        results().prop_map(QueueResponse::Answered),
        page.prop_map(QueueResponse::Messages),
        redriven.prop_map(QueueResponse::Redriven),
    ];
    let wrapped = |it| Response::Group(Box::new(GroupResponse::Queue(Box::new(it))));
    response.prop_map(wrapped).boxed()
}

fn take() -> impl Strategy<Value = QueueRequest> {
    let target = (text(), text(), topic_name(), start());
    let options = (
        1..2_000_usize,
        duration(),
        of(duration()),
        vec(text(), 0..3),
    );
    (target, options, any::<(u64, u32)>()).prop_map(
        |((group, consumer, topic, start), (max_records, wait, lease, acks), (random, retries))| {
            let take = Take {
                group,
                consumer,
                topic,
                start,
                max_records,
                wait,
                lease,
                acks,
                skips_catch_up: retries % 2 == 0,
            };
            QueueRequest::Take(take, TakeId { random, retries })
        },
    )
}

fn verdict() -> impl Strategy<Value = Verdict> {
    let reason = || of(text().prop_map(Arc::from));
    let nack = (of(duration()), any::<bool>(), reason());
    prop_oneof![
        Just(Verdict::Ack),
        nack.prop_map(|(delay, counts, reason)| Verdict::Nack {
            delay,
            counts,
            reason
        }),
        of(duration()).prop_map(|lease| Verdict::Extend { lease }),
        reason().prop_map(|reason| Verdict::Reject { reason }),
    ]
}

fn change() -> impl Strategy<Value = QueueSettingsChange> {
    let some = (
        of(of(duration())),
        of(of(topic_name())),
        any::<Option<Option<bool>>>(),
    );
    some.prop_map(|(lease, failed_topic, paused)| QueueSettingsChange {
        lease,
        failed_topic,
        paused,
        ..QueueSettingsChange::default()
    })
}

fn leased() -> impl Strategy<Value = LeasedRecord> {
    let numbers = any::<(u64, u64, u32, u32)>();
    (delivered(), duration(), numbers).prop_map(
        |(delivered, duration, (queue, number, serial, attempt))| {
            let number = MessageNumber(number);
            let lease = Lease {
                queue,
                number,
                serial,
            };
            LeasedRecord {
                delivered,
                lease,
                duration,
                attempt,
            }
        },
    )
}

fn message() -> impl Strategy<Value = QueueMessage> {
    let fields = (
        delivered(),
        state(),
        any::<u32>(),
        of(text()),
        of(duration()),
    );
    fields.prop_map(|(it, state, attempts, reason, remaining)| QueueMessage {
        partition: it.partition,
        offset: it.offset,
        record: Some(it.record),
        state,
        attempts,
        consumer: None,
        reason,
        remaining,
        is_in_failed_topic: state == MessageState::Failed,
    })
}

fn results() -> impl Strategy<Value = Vec<LeaseResult>> {
    use LeaseError::{Ended, Foreign, Invalid};
    vec(
        prop::sample::select(vec![Ok(()), Err(Invalid), Err(Ended), Err(Foreign)]),
        0..3,
    )
}

fn state() -> impl Strategy<Value = MessageState> {
    use MessageState::{Blocked, Failed, Leased, Ready, Waiting};
    prop::sample::select(vec![Ready, Blocked, Leased, Waiting, Failed])
}
