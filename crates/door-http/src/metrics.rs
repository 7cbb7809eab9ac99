//! `GET /metrics`: counters of the broker and of this door in the text formats of Prometheus.

mod cluster;
mod format;
mod groups;
mod memory;
mod waits;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use ::memory::Memory;
use axum::http::{HeaderMap, StatusCode};
use broker::{Health, Monitor};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeLabelSet, EncodeMetric, text};
use prometheus_client::metrics::counter::{ConstCounter, Counter};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;

use crate::door::Door;
use crate::error::{Code, Refusal};
use crate::input::Query;
use crate::reply::{self, Reply};
use crate::route::NoQuery;

/// `GET /metrics`
pub(crate) async fn metrics(
    door: Door,
    headers: HeaderMap,
    Query(NoQuery {}): Query<NoQuery>,
) -> Reply {
    let format = format::wanted(&headers);
    let mut page = String::new();
    let monitor = door.client().describe_cluster()?;
    door.metrics().lags.refresh(&monitor).await;
    text::encode(
        &mut page,
        &door
            .metrics()
            .registry(monitor, door.options().memory.clone()),
    )
    .map_err(|_| Refusal::new(Code::Internal, "the metrics cannot be written"))?;
    let page = format::written(page, format);
    Ok(reply::plain(StatusCode::OK, format, page))
}

/// What the door counts.
#[derive(Debug, Default)]
pub(crate) struct Metrics {
    requests: Family<RequestLabels, Counter>,
    connections: Arc<AtomicU64>,
    cut_off: Counter,
    lags: groups::Lags,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct RequestLabels {
    route: &'static str,
    status: u16,
}

impl Metrics {
    fn registry(&self, monitor: Monitor, memory: Memory) -> Registry {
        let Self {
            requests,
            connections,
            cut_off,
            lags,
        } = self;
        let mut registry = Registry::with_prefix("hark");
        registry.register("http_requests", "Requests answered", requests.clone());
        registry.register(
            "http_clients_cut_off",
            "Clients that were disconnected because they did not take their answers",
            cut_off.clone(),
        );
        registry.register_collector(Box::new(cluster::Cluster(monitor.clone())));
        registry.register_collector(Box::new(waits::StoreWaits(monitor.clone())));
        registry.register_collector(Box::new(memory::Purposes {
            monitor: monitor.clone(),
            memory: memory.clone(),
        }));
        registry.register_collector(Box::new(lags.clone()));
        registry.register_collector(Box::new(Node {
            monitor,
            memory,
            connections: Arc::clone(connections),
        }));
        registry
    }

    /// Counts an answer. `route` is one of the table, so labels are bounded.
    pub(crate) fn answered(&self, route: &'static str, status: StatusCode) {
        let labels = RequestLabels {
            route,
            status: status.as_u16(),
        };
        self.requests.get_or_create(&labels).inc();
    }

    /// Counts a client that is disconnected because it does not take its answer.
    pub(crate) fn cut_off(&self) {
        self.cut_off.inc();
    }

    /// Connections open now.
    pub(crate) fn connections(&self) -> u64 {
        self.connections.load(Ordering::Relaxed)
    }

    pub(crate) fn connection_opened(&self) {
        self.connections.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn connection_closed(&self) {
        self.connections.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The broker's own figures, read when the page is asked for.
struct Node {
    monitor: Monitor,
    memory: Memory,
    connections: Arc<AtomicU64>,
}

impl Collector for Node {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        for (name, help, value) in self.totals() {
            put(&mut encoder, name, help, &ConstCounter::new(value))?;
        }
        for (name, help, value) in self.now() {
            let value = i64::try_from(value).unwrap_or(i64::MAX);
            put(&mut encoder, name, help, &ConstGauge::new(value))?;
        }
        Ok(())
    }
}

/// Name, help and value.
type Figure = (&'static str, &'static str, u64);

impl Node {
    /// What only grows.
    fn totals(&self) -> [Figure; 12] {
        let c = self.monitor.counters();
        [
            (
                "records_published",
                "Records acknowledged",
                c.records_published,
            ),
            (
                "bytes_published",
                "Bytes of batches acknowledged",
                c.bytes_published,
            ),
            (
                "publishes_failed",
                "Appends refused or failed",
                c.publishes_failed,
            ),
            (
                "records_delivered",
                "Records handed to readers",
                c.records_delivered,
            ),
            (
                "bytes_delivered",
                "Bytes of batches handed to readers",
                c.bytes_delivered,
            ),
            ("commits", "Group commits acknowledged", c.commits),
            ("calls_sent", "Calls to other nodes", c.calls_sent),
            (
                "calls_failed",
                "Calls to other nodes that failed",
                c.calls_failed,
            ),
            (
                "calls_answered",
                "Calls of other nodes that were answered",
                c.calls_answered,
            ),
            (
                "bytes_copied",
                "Bytes of gossiped messages received from other nodes",
                c.bytes_copied,
            ),
            (
                "bytes_copied_again",
                "Bytes of gossiped messages received more than once",
                c.bytes_copied_again,
            ),
            (
                "http_answers_read_again",
                "Answers whose slow clients lost their memory to others",
                self.memory.answers.taken_back(),
            ),
        ]
    }

    /// What holds at this moment.
    fn now(&self) -> [Figure; 13] {
        let (c, status) = (self.monitor.counters(), self.monitor.status());
        let connections = self.connections.load(Ordering::Relaxed);
        let is_well = u64::from(status.health == Health::Ok);
        [
            (
                "polls_waiting",
                "Reads waiting for something to deliver",
                c.polls_waiting,
            ),
            (
                "bytes_in_flight",
                "Bytes accepted, not yet acknowledged",
                c.bytes_in_flight,
            ),
            ("http_connections", "Connections open", connections),
            (
                "http_body_bytes",
                "Bytes of bodies that are being read and served",
                self.memory.requests.bytes() as u64,
            ),
            (
                "http_answer_bytes",
                "Bytes of answers that clients have not taken yet",
                self.memory.answers.bytes() as u64,
            ),
            (
                "topics",
                "Topics that users made, in the cluster",
                status.topics as u64,
            ),
            (
                "partitions",
                "Partitions of users' topics, in the cluster",
                status.partitions as u64,
            ),
            (
                "partitions_led",
                "Partitions of users' topics that this node leads",
                status.partitions_led as u64,
            ),
            (
                "partitions_lacking",
                "Partitions of users' topics that lack copies in sync, in the cluster",
                status.partitions_lacking as u64,
            ),
            (
                "partitions_unavailable",
                "Partitions of users' topics whose nodes are down, in the cluster",
                status.partitions_away as u64,
            ),
            (
                "groups",
                "Groups that this node coordinates",
                status.groups as u64,
            ),
            (
                "uptime_seconds",
                "Seconds since the start",
                status.uptime.as_secs(),
            ),
            ("store_ok", "Whether appends are taken", is_well),
        ]
    }
}

fn put(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    metric: &impl EncodeMetric,
) -> fmt::Result {
    metric.encode(encoder.encode_descriptor(name, help, None, metric.metric_type())?)
}

impl fmt::Debug for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node").finish_non_exhaustive()
    }
}
