//! `GET /metrics`: the Prometheus metrics of the broker and the doors.

mod budgets;
mod cluster;
mod format;
mod groups;
mod mqtt;
mod page;
mod queues;
mod transactions;

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::Arc;
use std::time::Duration;

use axum::http::{HeaderMap, StatusCode};
use broker::{AppendWaits, ClusterMonitor, Counters, Health, LoginMode, NodeStatus};
use door_http::door::Door;
use door_http::input::NoQuery;
use door_http::reply::{self, Reply};
use door_http::router::{Endpoint, endpoint};
use memory::{MemoryPools, Pool, expanded};

use self::groups::GroupMetricsCache;
use self::page::MetricsPage;

/// The maximum number of series of a metric with a label for topics or groups.
const SERIES_MAX: usize = 2_000;
const PUBLISHER_PERIOD: Duration = Duration::from_secs(300);

/// Returns the endpoint of `GET /metrics`, whose requests share one cache.
pub(crate) fn cached_endpoint() -> Endpoint {
    let cache = Arc::<GroupMetricsCache>::default();
    endpoint(move |door: Door, headers: HeaderMap, _: NoQuery| metrics(door, headers, cache))
}

async fn metrics(door: Door, headers: HeaderMap, groups: Arc<GroupMetricsCache>) -> Reply {
    let monitor = door.client().describe_cluster()?;
    groups.refresh(&monitor).await;
    let counters = monitor.counters();
    let memory = door.budget().memory();
    let format = format::wanted(&headers);
    let mut page = MetricsPage::new(format != format::PLAIN).for_reader(door.client());
    clients(&mut page, &door);
    local_topics(&mut page, &monitor);
    publishers(&mut page, &monitor);
    scheduled(&mut page, &monitor);
    transactions::write(&mut page, &monitor.transactions(), door.client());
    mqtt::write(&mut page, &monitor.mqtt());
    budgets::write(&mut page, &door.budgets(&monitor));
    repairs(&mut page, monitor.repairs());
    logins(&mut page, &door, &counters);
    cluster::write(&mut page, &monitor);
    store_waits(&mut page, &monitor.waits());
    memory_use(&mut page, &monitor, &counters, memory);
    groups.write(&mut page, door.client().now());
    totals(&mut page, &counters, memory);
    gauges(&mut page, &counters, memory, &monitor.status());
    Ok(reply::plain(StatusCode::OK, format, page.finish()))
}

fn clients(page: &mut MetricsPage, door: &Door) {
    for counter in door.request_counters() {
        page.counter(counter.name, counter.help);
        let [operation_label, status_label] = counter.labels;
        for ((operation, status), count) in counter.counts() {
            page.labelled(
                &[(operation_label, &operation), (status_label, &status)],
                count,
            );
        }
    }
    let help = "Clients that were disconnected because they did not take their answers";
    page.counter("http_clients_cut_off", help)
        .value(door.listener().clients_cut_off());
    page.gauge("http_connections", "Connections open")
        .value(door.listener().connections());
}

fn local_topics(page: &mut MetricsPage, monitor: &ClusterMonitor) {
    let help = "Partitions that this node leads, of each topic that it stores";
    page.gauge("topic_partitions_led", help)
        .by_topic(monitor.local_topics());
}

fn publishers(page: &mut MetricsPage, monitor: &ClusterMonitor) {
    let help = "Clients that published to a topic through this node in the last five minutes";
    let topics = monitor.active_publishers(PUBLISHER_PERIOD).into_iter();
    let mut topics = BinaryHeap::from_iter(topics.map(|(topic, count)| (count, Reverse(topic))));
    let busiest = std::iter::from_fn(|| topics.pop()).map(|(count, Reverse(topic))| (topic, count));
    page.gauge("topic_publishers", help).by_topic(busiest);
}

fn scheduled(page: &mut MetricsPage, monitor: &ClusterMonitor) {
    let stats = monitor.scheduled();
    let help = "Scheduled messages that this node is to deliver";
    page.gauge("scheduled_messages", help).value(stats.messages);
    let help = "Seconds since the oldest of them became due";
    page.gauge("scheduled_overdue_seconds", help)
        .value(stats.overdue.as_secs_f64());
}

fn logins(page: &mut MetricsPage, door: &Door, counters: &Counters) {
    page.gauge(
        "login_off",
        "1 while there is no user, and every client may do everything",
    )
    .value(u8::from(door.client().login_mode() == LoginMode::Off));
    page.counter("logins_failed", "Logins that were refused")
        .value(counters.logins_failed + door.logins_refused());
    if let Some(expires) = door.certificates_expire() {
        let help = "When the first of the node's certificates and authorities expires, in seconds since 1970";
        page.gauge("tls_certificate_expiry_timestamp_seconds", help)
            .value(expires.as_millis() / 1000);
    }
}

fn store_waits(page: &mut MetricsPage, waits: &AppendWaits) {
    let waits = [
        ("disk", waits.disk),
        ("flush", waits.flushing),
        ("journal", waits.journal),
        ("space", waits.space),
    ];
    let help = "Groups of batches that waited: for their own sync ('disk'), for earlier ones to reach their segments \
             ('flush'), for a free journal file ('journal') or for space on a full disk ('space')";
    page.counter("store_waits", help);
    for (what, wait) in &waits {
        page.labelled(&[("for", what)], wait.count);
    }
    page.counter("store_wait_seconds", "Seconds for which they waited");
    for (what, wait) in &waits {
        page.labelled(&[("for", what)], wait.total.as_secs_f64());
    }
}

fn memory_use(
    page: &mut MetricsPage,
    monitor: &ClusterMonitor,
    counters: &Counters,
    memory: &MemoryPools,
) {
    let pool = |name, pool: &Pool| (name, pool.bytes() as u64, pool.bytes_max());
    let plan = &memory.plan;
    let appends_max = plan.appends + plan.peer_appends;
    let mut purposes = vec![
        pool("requests", &memory.requests),
        pool("answers", &memory.answers),
        pool("decompressed", expanded()),
        ("publishes", counters.bytes_in_flight, appends_max),
    ];
    purposes.extend(monitor.state_memory());
    page.gauge("memory_bytes", "Bytes of memory in use");
    for (purpose, bytes, _) in &purposes {
        page.labelled(&[("for", purpose)], bytes);
    }
    page.gauge("memory_max_bytes", "Bytes of memory that may be used");
    for (purpose, _, max) in &purposes {
        page.labelled(&[("for", purpose)], max);
    }
    let help = "Memory that the system allows the node";
    page.gauge("memory_limit_bytes", help)
        .value(i64::try_from(plan.limit.bytes).unwrap_or(i64::MAX));
}

fn repairs(page: &mut MetricsPage, stats: broker::RepairStats) {
    page.counter(
        "scrubbed_bytes",
        "Bytes of stored records that the scrub has checked",
    )
    .value(stats.scrubbed_bytes);
    page.counter(
        "repairs",
        "Damaged ranges that were repaired from another replica",
    )
    .value(stats.repairs);
    page.counter(
        "repairs_failed",
        "Attempts to repair a damaged range that failed",
    )
    .value(stats.repairs_failed);
}

fn totals(page: &mut MetricsPage, c: &Counters, memory: &MemoryPools) {
    page.counter("records_published", "Records acknowledged")
        .value(c.published.records);
    page.counter("bytes_published", "Bytes of batches acknowledged")
        .value(c.published.bytes);
    page.counter("publishes_failed", "Appends refused or failed")
        .value(c.publishes_failed);

    page.counter("records_delivered", "Records handed to readers")
        .value(c.delivered.records);
    page.counter("bytes_delivered", "Bytes of batches handed to readers")
        .value(c.delivered.bytes);
    page.counter("commits", "Group commits acknowledged")
        .value(c.commits);

    page.counter("calls_sent", "Calls to other nodes")
        .value(c.calls.sent);
    page.counter("calls_failed", "Calls to other nodes that failed")
        .value(c.calls.failed);
    page.counter("calls_answered", "Calls of other nodes that were answered")
        .value(c.calls.answered);

    let help = "Bytes of gossiped messages received from other nodes";
    page.counter("bytes_copied", help).value(c.bytes_copied);
    let help = "Bytes of gossiped messages received more than once";
    page.counter("bytes_copied_again", help)
        .value(c.bytes_copied_again);

    let help = "Answers whose slow clients lost their memory to others";
    page.counter("http_answers_read_again", help)
        .value(memory.answers.taken_back());
}

fn gauges(page: &mut MetricsPage, c: &Counters, memory: &MemoryPools, status: &NodeStatus) {
    page.gauge("polls_waiting", "Reads waiting for something to deliver")
        .value(c.polls_waiting);
    page.gauge("bytes_in_flight", "Bytes accepted, not yet acknowledged")
        .value(c.bytes_in_flight);

    let help = "Bytes of bodies that are being read and served";
    page.gauge("http_body_bytes", help)
        .value(memory.requests.bytes());
    let help = "Bytes of answers that clients have not taken yet";
    page.gauge("http_answer_bytes", help)
        .value(memory.answers.bytes());

    page.gauge("topics", "Topics that users created, in the cluster")
        .value(status.topics);
    page.gauge("partitions", "Partitions of users' topics, in the cluster")
        .value(status.partitions.all);
    let help = "Partitions of users' topics that this node leads";
    page.gauge("partitions_led", help)
        .value(status.partitions.led);
    let help = "Partitions of users' topics that lack copies in sync, in the cluster";
    page.gauge("partitions_lacking", help)
        .value(status.partitions.lacking);
    let help = "Partitions of users' topics whose nodes are down, in the cluster";
    page.gauge("partitions_unavailable", help)
        .value(status.partitions.unavailable);

    page.gauge("groups", "Groups that this node coordinates")
        .value(status.groups);

    let help = "Messages of gossip topics that this node has accepted and no other node has yet";
    page.gauge("unsent_messages", help)
        .value(status.unsent_messages);
    let help = "Acknowledged messages that were deleted before any other node had them";
    page.counter("discarded_messages", help)
        .value(status.discarded_messages);

    page.gauge("uptime_seconds", "Seconds since the start")
        .value(status.uptime.as_secs());
    page.gauge("store_ok", "Whether appends are taken")
        .value(u8::from(status.store.health == Health::Ok));
}
