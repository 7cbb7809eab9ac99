//! Proptest strategies for receipts with nodes, statistics and the progress of replicas.

use broker_api::environment::Liveness;
use broker_api::{Calls, Counters, Link, NodeSet, NodeStats, Receipt, Traffic};
use model::{LeaderEpoch, Mode};
use proptest::collection::vec;
use proptest::option::of;
use proptest::prelude::*;
use proptest::sample::select;

use super::{
    acks, batch, duration, either, extent, index, led, node, offset, publish_error, time, topic,
};
use crate::message::monitoring::FollowerEnd;
use crate::message::origin::LogExtent;
use crate::message::{RequestKind, Response};

pub(super) fn request() -> impl Strategy<Value = RequestKind> {
    prop_oneof![
        (topic(), led(), vec(batch(), 0..3), acks()).prop_map(
            |(topic, partition, batches, acks)| {
                RequestKind::AppendWithNodes {
                    topic,
                    partition,
                    batches,
                    acks,
                }
            }
        ),
        (topic(), batch(), acks()).prop_map(|(topic, batch, acks)| RequestKind::TakeWithNodes {
            topic,
            batch,
            acks
        }),
        Just(RequestKind::Stats),
        topic().prop_map(|topic| RequestKind::Replicas { topic }),
    ]
    .boxed()
}

pub(super) fn response() -> impl Strategy<Value = Response> {
    let log = (index(), extent(), vec((offset(), offset()), 0..3));
    let log = log.prop_map(|(index, extent, skipped)| LogExtent {
        index,
        extent,
        skipped,
    });
    let follower = (index(), node(), offset(), duration());
    let follower = follower.prop_map(|(partition, node, end, age)| FollowerEnd {
        partition,
        node,
        end,
        age,
    });
    prop_oneof![
        vec(either(receipt(), publish_error()), 0..3).prop_map(Response::Receipts),
        either(receipt(), publish_error()).prop_map(Response::Receipt),
        stats().prop_map(|stats| Response::Stats(Box::new(stats))),
        (vec(log, 0..3), vec(follower, 0..3))
            .prop_map(|(logs, followers)| Response::Replicas(logs, followers)),
    ]
    .boxed()
}

fn receipt() -> impl Strategy<Value = Receipt> {
    let mode = select(vec![Mode::Leader, Mode::Gossip]);
    let nodes = vec(node(), 1..16).prop_map(NodeSet::from_iter);
    let all = (mode, index(), offset(), nodes, time(), any::<(u32, bool)>());
    all.prop_map(
        |(mode, partition, offset, nodes, timestamp, (epoch, duplicate))| Receipt {
            mode,
            partition,
            offset,
            leader_epoch: LeaderEpoch(epoch),
            copies: nodes.copies(),
            nodes,
            timestamp,
            duplicate,
        },
    )
}

fn stats() -> impl Strategy<Value = NodeStats> {
    let liveness = select(vec![Liveness::Alive, Liveness::Suspect, Liveness::Down]);
    let link = (node(), liveness, of(duration()), any::<bool>());
    let link = link.prop_map(|(node, liveness, round_trip, is_relayed)| Link {
        node,
        liveness,
        round_trip,
        is_relayed,
    });
    let all = (
        node(),
        duration(),
        any::<(Option<u64>, usize)>(),
        counters(),
        vec(link, 0..3),
    );
    all.prop_map(
        |(id, uptime, (connections, partitions_led), counters, links)| NodeStats {
            id,
            uptime,
            connections,
            partitions_led,
            counters,
            links,
        },
    )
}

fn counters() -> impl Strategy<Value = Counters> {
    any::<[u64; 14]>().prop_map(|numbers| Counters {
        published: Traffic {
            records: numbers[0],
            bytes: numbers[1],
        },
        publishes_failed: numbers[2],
        delivered: Traffic {
            records: numbers[3],
            bytes: numbers[4],
        },
        polls_waiting: numbers[5],
        bytes_in_flight: numbers[6],
        commits: numbers[7],
        logins_failed: numbers[8],
        calls: Calls {
            sent: numbers[9],
            failed: numbers[10],
            answered: numbers[11],
        },
        bytes_copied: numbers[12],
        bytes_copied_again: numbers[13],
    })
}
