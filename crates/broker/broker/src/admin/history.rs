//! Remembers the last 15 minutes of this node's traffic and of its groups' progress, in memory.
//!
//! A *step* is one sampling interval of [`HISTORY_STEP`]. All nodes end their steps at the same wall-clock times, so
//! that the samples of one step can be summed across nodes.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use broker_api::{
    Counters, GroupDescription, HISTORY_STEP, HISTORY_STEPS, MetricSample, MetricScope,
    MetricValues, Traffic,
};
use model::{NodeId, Timestamp, TopicName};
use parking_lot::Mutex;
use sorted::SortedMap;
use tokio::time::{sleep, timeout};

use super::Admin;
use super::rpc::{Request, Response};

const LENGTH: Duration = HISTORY_STEP.saturating_mul(HISTORY_STEPS as u32);
const STEP_MS: i64 = HISTORY_STEP.as_millis() as i64;
/// Measuring lags needs calls to other nodes, so groups are sampled only in every third step.
const STEPS_PER_GROUP_SAMPLE: i64 = 3;
const GROUP_BYTES_MAX: usize = 1 << 20;
/// The maximum number of samples, of 56 bytes each. Once it is reached, no further topic or group gets a history.
const SAMPLES_MAX: usize = 100_000;

#[derive(Debug, Default)]
pub(crate) struct History(Mutex<HistoryState>);

#[derive(Debug, Default)]
struct HistoryState {
    series: SortedMap<MetricScope, VecDeque<MetricSample>>,
    /// The samples of all topics in the last two steps, even of those without a history.
    latest: VecDeque<Vec<(TopicName, MetricSample)>>,
}

impl History {
    pub(super) fn of(&self, subject: &MetricScope) -> Vec<MetricSample> {
        let series = &self.0.lock().series;
        series.get(subject).into_iter().flatten().copied().collect()
    }

    pub(super) fn topics_at(&self, time: Timestamp) -> Vec<(TopicName, MetricSample)> {
        let state = self.0.lock();
        let samples = state.latest.iter().flatten();
        samples.filter(|(_, it)| it.time == time).cloned().collect()
    }

    fn add(&self, time: Timestamp, samples: impl IntoIterator<Item = (MetricScope, MetricValues)>) {
        let series = &mut self.0.lock().series;
        series.retain(|_, samples| {
            samples.retain(|it| it.time > time.before(LENGTH) && it.time <= time);
            !samples.is_empty()
        });

        let series_max = SAMPLES_MAX / HISTORY_STEPS;
        // Groups and topics each get half of the capacity, so that many groups do not crowd out the topics.
        let mut groups = series.range(MetricScope::Group(String::new())..).count();
        for (subject, figures) in samples {
            let is_group = matches!(subject, MetricScope::Group(_));
            if !series.contains_key(&subject) {
                let (count, max) = if is_group {
                    (groups, series_max * STEPS_PER_GROUP_SAMPLE as usize / 2)
                } else {
                    (series.len() - groups, series_max / 2)
                };
                if count >= max {
                    continue;
                }
                groups += usize::from(is_group);
            }

            series
                .entry(subject)
                .or_default()
                .push_back(MetricSample { time, figures });
        }
    }
}

impl Admin {
    pub(crate) async fn record_history(self: Arc<Self>) {
        let mut before = Counters::default();
        loop {
            let now = self.node.time().as_millis();
            let wait = Duration::from_millis((STEP_MS - now.rem_euclid(STEP_MS)).unsigned_abs());
            // Sleep for a minimum time, so that this loop does not spin if the clock has stopped.
            sleep(wait.max(HISTORY_STEP / 5)).await;
            let time = step_before(self.node.time().after(HISTORY_STEP / 10));
            self.sample_traffic(time, &mut before);
            if time.as_millis() % (STEP_MS * STEPS_PER_GROUP_SAMPLE) == 0 {
                let groups = self.groups.groups_of_this_node(GROUP_BYTES_MAX);
                let groups = timeout(HISTORY_STEP / 2, groups).await.unwrap_or_default();
                self.history.add(time, groups.iter().map(progress_of));
            }
        }
    }

    /// Returns the end of the latest step that all nodes have sampled.
    pub(crate) fn last_step(&self) -> Timestamp {
        step_before(self.node.time().before(HISTORY_STEP / 10))
    }

    /// Returns the samples of this node and of every hub that responds. They are grouped by node, and each node's
    /// samples are sorted oldest first.
    pub(crate) async fn history_of(&self, subject: &MetricScope) -> Vec<(NodeId, MetricSample)> {
        let mut all = Vec::new();
        for (node, response) in self.ask_hubs(Request::History(subject.clone())).await {
            if let Ok(Response::History(samples)) = response {
                all.extend(samples.into_iter().map(|it| (node, it)));
            }
        }
        let own = self.history.of(subject).into_iter();
        all.extend(own.map(|it| (self.node.id(), it)));
        all
    }

    /// Returns the topics' samples for the step that ended at `time`, from this node and every hub that responds.
    pub(crate) async fn topic_samples(&self, time: Timestamp) -> Vec<(TopicName, MetricSample)> {
        let mut all = Vec::new();
        for (_, response) in self.ask_hubs(Request::TopicSamples(time)).await {
            if let Ok(Response::TopicSamples(samples)) = response {
                all.extend(samples);
            }
        }
        all.extend(self.history.topics_at(time));
        all
    }

    fn sample_traffic(&self, time: Timestamp, before: &mut Counters) {
        let now = self.node.counters();
        let health = self.watchdog.health_of(self.node.id());
        let since = |now: Traffic, before: Traffic| Traffic {
            records: now.records - before.records,
            bytes: now.bytes - before.bytes,
        };
        let of_node = MetricValues::Traffic {
            published: since(now.published, before.published),
            delivered: since(now.delivered, before.delivered),
            disk_used: health.and_then(|it| it.disk).map(|it| {
                (it.used_bytes / (it.used_bytes.saturating_add(it.free_bytes) / 1000).max(1)) as u16
            }),
        };
        *before = now;

        let mut samples = vec![(MetricScope::Cluster, of_node)];
        let mut topics = Vec::new();
        for (name, [published, delivered]) in self.node.counts.take_active_topics() {
            let figures = MetricValues::Traffic {
                published,
                delivered,
                disk_used: None,
            };
            samples.push((MetricScope::Topic(name.clone()), figures));
            topics.push((name, MetricSample { time, figures }));
        }

        self.history.add(time, samples);
        let latest = &mut self.history.0.lock().latest;
        latest.truncate(1);
        latest.push_front(topics);
    }
}

fn step_before(time: Timestamp) -> Timestamp {
    time.before(Duration::from_millis(
        time.as_millis().rem_euclid(STEP_MS).unsigned_abs(),
    ))
}

fn progress_of(group: &GroupDescription) -> (MetricScope, MetricValues) {
    let totals = group.queue.as_ref().map(|it| it.totals).unwrap_or_default();
    let lag = match group.queue {
        Some(_) => group.backlog(),
        None => group.lag(),
    };
    let acked = totals.acked;
    let failed = totals.failed;
    let figures = MetricValues::Progress { lag, acked, failed };
    (MetricScope::Group(group.name.clone()), figures)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_topics_and_groups_stay_within_the_limit_on_samples() {
        let history = History::default();
        let count = 10 * SAMPLES_MAX / HISTORY_STEPS;
        let figures = MetricValues::Progress {
            lag: None,
            acked: 0,
            failed: 0,
        };
        let topics = Vec::from_iter(
            (0..count).map(|it| MetricScope::Topic(format!("t{it}").parse().unwrap())),
        );
        let groups = Vec::from_iter((0..count).map(|it| MetricScope::Group(format!("g{it}"))));
        for step in 0..HISTORY_STEPS as i64 + 6 {
            let time = Timestamp::from_millis(1_000_000 + step * STEP_MS).unwrap();
            let groups = groups.iter().filter(|_| step % STEPS_PER_GROUP_SAMPLE == 0);
            history.add(time, groups.chain(&topics).map(|it| (it.clone(), figures)));
        }
        let samples: usize = history.0.lock().series.values().map(VecDeque::len).sum();
        assert!(samples <= SAMPLES_MAX, "{samples}");
        assert_eq!(history.of(&topics[0]).len(), HISTORY_STEPS);
    }
}
