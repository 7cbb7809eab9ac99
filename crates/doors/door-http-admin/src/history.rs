//! The routes for the recent statistics of the cluster, a topic or a group, and for the list of connected clients.

use std::cmp::Reverse;

use broker::{HISTORY_STEP, HISTORY_STEPS, MetricScope, MetricValues};
use door_http::door::Door;
use door_http::error::HttpError;
use door_http::input::{NoQuery, Query, topic_name};
use door_http::reply::{self, Reply};
use http_api::{
    ConnectionAnswer, ConnectionsAnswer, DiskUseAnswer, HistoryAnswer, RatesAnswer, SampleAnswer,
    TopicRateAnswer, TopicRatesAnswer,
};
use model::Timestamp;
use serde::Deserialize;
use sorted::{Order as _, SortedMap};

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct HistoryQuery {
    /// The topic whose rates are wanted, instead of the cluster's.
    #[cfg_attr(test, schemars(transform = http_api::schema::topic_name))]
    topic: Option<String>,
    /// The group or queue whose progress is wanted.
    #[cfg_attr(test, schemars(transform = http_api::schema::group_name))]
    group: Option<String>,
}

pub(crate) async fn history(door: Door, Query(query): Query<HistoryQuery>) -> Reply {
    let subject = match (query.topic, query.group) {
        (None, None) => MetricScope::Cluster,
        (Some(topic), None) => MetricScope::Topic(door.client().topic(&topic_name(&topic)?)?.name),
        (None, Some(group)) => MetricScope::Group(group),
        (Some(_), Some(_)) => {
            return Err(HttpError::invalid_query(
                "give 'topic' or 'group', not both",
            ));
        }
    };
    let (last, samples) = door.client().history(&subject).await?;

    let mut steps = SortedMap::<Timestamp, SampleAnswer>::new();
    if matches!(subject, MetricScope::Topic(_)) {
        // A topic has no sample for a time step without traffic, so initialize every step with zero rates.
        let times = std::iter::successors(Some(last), |it| Some(it.before(HISTORY_STEP)));
        for time in times.take(HISTORY_STEPS) {
            steps.entry(time).or_default().rates = Some(RatesAnswer::default());
        }
    }

    for (node, sample) in samples.into_iter().filter(|(_, it)| it.time <= last) {
        let step = steps.entry(sample.time).or_default();
        match sample.figures {
            MetricValues::Traffic { disk_used, .. } => {
                add(step.rates.get_or_insert_default(), sample.figures);
                step.disks.extend(disk_used.map(|it| DiskUseAnswer {
                    node: node.0,
                    used_percent: f64::from(it) / 10.0,
                }));
            }
            MetricValues::Progress { lag, acked, failed } => {
                step.lag = lag;
                step.acked = Some(acked);
                step.failed = Some(failed);
            }
        }
    }

    let samples = steps.into_iter().map(|(time, it)| SampleAnswer {
        time: time.as_millis(),
        ..it
    });
    reply::ok(&HistoryAnswer {
        samples: samples.collect(),
    })
}

pub(crate) async fn rates(door: Door, _: NoQuery) -> Reply {
    let mut topics = SortedMap::<_, RatesAnswer>::new();
    for (name, sample) in door.client().topic_samples().await? {
        add(topics.entry(name).or_default(), sample.figures);
    }
    let topics = topics.into_iter().map(|(name, rates)| TopicRateAnswer {
        name: name.to_string(),
        rates,
    });
    reply::ok(&TopicRatesAnswer {
        topics: topics.collect(),
    })
}

pub(crate) async fn connections(door: Door, _: NoQuery) -> Reply {
    let mut connections = Vec::new();
    let now = door.client().now();
    for (node, of_node) in door.client().connections().await? {
        connections.extend(of_node.into_iter().map(|it| ConnectionAnswer {
            node: node.0,
            client: it.client,
            protocol: Some(it.protocol).filter(|it| !it.is_empty()),
            user: it.user,
            agent: it.agent,
            tls: it.is_encrypted,
            opened: now.before(it.age).as_millis(),
            bytes_received: it.bytes_received,
            bytes_sent: it.bytes_sent,
        }));
    }
    connections.order_by_cached_key(|it| Reverse(it.bytes_received.saturating_add(it.bytes_sent)));
    reply::ok(&ConnectionsAnswer { connections })
}

fn add(rates: &mut RatesAnswer, figures: MetricValues) {
    if let MetricValues::Traffic {
        published,
        delivered,
        ..
    } = figures
    {
        let per_second = |count: u64| count as f64 / HISTORY_STEP.as_secs_f64();
        rates.records_published += per_second(published.records);
        rates.bytes_published += per_second(published.bytes);
        rates.records_delivered += per_second(delivered.records);
        rates.bytes_delivered += per_second(delivered.bytes);
    }
}
