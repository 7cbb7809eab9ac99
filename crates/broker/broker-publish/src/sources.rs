//! Tracks the recent publishers of each topic in memory, so that operators can find the source of messages.

use std::net::IpAddr;
use std::time::Duration;

use broker_api::Publisher;
use links::prelude::*;
use model::limits::{PUBLISHERS_PER_TOPIC_MAX, PUBLISHERS_REMEMBERED_MAX};
use model::{Instant, NodeId, ProducerId, TopicId, TopicName};
use parking_lot::Mutex;
use sorted::{Entry, Order as _, SortedMap};
use tasks::join_all;

use super::PublishService;
use crate::rpc::{QUERY_TIMEOUT, Request, Response};

const IDLE_TIMEOUT: Duration = Duration::from_secs(24 * 3600);
const AGENT_CHARS_MAX: usize = 64;
/// At the node-wide limit, the least recently active 1/N of the publishers is evicted.
const FORGOTTEN_SHARE: usize = 10;

#[derive(Debug, Clone, Copy)]
pub struct PublisherIdentity<'a> {
    pub client: IpAddr,
    pub agent: Option<&'a str>,
    pub producer: Option<ProducerId>,
}

#[derive(Debug, Default)]
pub struct Publishers(Mutex<PublisherTable>);

#[derive(Debug, Default)]
struct PublisherTable {
    topics: SortedMap<TopicId, Vec<PublisherEntry>>,
    count: usize,
}

#[derive(Debug)]
struct PublisherEntry {
    client: IpAddr,
    agent: Box<str>,
    producer: Option<ProducerId>,
    last: Instant,
    records: u64,
}

impl PublisherEntry {
    fn is(&self, source: &PublisherIdentity<'_>) -> bool {
        let agent = shortened(source.agent.unwrap_or_default());
        self.client == source.client && *self.agent == *agent
    }
}

impl Publishers {
    pub fn note(&self, topic: TopicId, source: &PublisherIdentity<'_>, records: u64, now: Instant) {
        let mut table = self.0.lock();
        let PublisherTable { topics, count } = &mut *table;
        let publishers = topics.entry(topic).or_default();
        if let Some(entry) = publishers.iter_mut().find(|entry| entry.is(source)) {
            entry.last = now;
            entry.records = entry.records.saturating_add(records);
            entry.producer = source.producer.or(entry.producer);
            return;
        }

        if publishers.len() >= PUBLISHERS_PER_TOPIC_MAX {
            let longest_silent = publishers.iter().enumerate().min_by_key(|(_, it)| it.last);
            if let Some((place, _)) = longest_silent {
                publishers.swap_remove(place);
                *count -= 1;
            }
        }

        publishers.push(PublisherEntry {
            client: source.client,
            agent: shortened(source.agent.unwrap_or_default()).into(),
            producer: source.producer,
            last: now,
            records,
        });
        *count += 1;

        // Evict many of the oldest entries at once, because finding them takes a pass over all topics.
        if *count > PUBLISHERS_REMEMBERED_MAX {
            let mut times: Vec<Instant> = topics.values().flatten().map(|it| it.last).collect();
            let (_, limit, _) =
                times.select_nth_unstable(PUBLISHERS_REMEMBERED_MAX / FORGOTTEN_SHARE);
            let limit = *limit;
            table.keep(|entry| entry.last > limit);
        }
    }

    pub fn forget_silent(&self, now: Instant) {
        let mut known = self.0.lock();
        known.keep(|heard| now.since(heard.last) < IDLE_TIMEOUT);
    }

    /// Counts each topic's publishers that were active within `period`.
    fn active(&self, period: Duration, now: Instant) -> Vec<(TopicId, usize)> {
        let is_active = |entry: &&PublisherEntry| now.since(entry.last) < period;
        let known = self.0.lock();
        let counts = known.topics.iter();
        let counts = counts.map(|(id, entries)| (*id, entries.iter().filter(is_active).count()));
        counts.filter(|(_, count)| *count > 0).collect()
    }

    pub fn of(&self, topic: TopicId, now: Instant) -> Vec<Publisher> {
        let known = self.0.lock();
        let heard = known.topics.get(&topic).into_iter().flatten();
        let publishers = heard.map(|heard| Publisher {
            client: heard.client.to_string(),
            agent: (!heard.agent.is_empty()).then(|| heard.agent.to_string()),
            producer: heard.producer.map(|id| id.0),
            silent: now.since(heard.last),
            records: heard.records,
        });
        publishers.collect()
    }
}

impl PublisherTable {
    fn keep(&mut self, is_kept: impl Fn(&PublisherEntry) -> bool) {
        self.topics.retain(|_, heard| {
            heard.retain(&is_kept);
            !heard.is_empty()
        });
        self.count = self.topics.values().map(Vec::len).sum();
    }
}

impl PublishService {
    pub fn note_publisher(&self, topic: &TopicName, source: &PublisherIdentity<'_>, records: u64) {
        if let Some(topic) = self.topics.by_name(topic) {
            let now = self.node.now();
            self.publishers.note(topic.id, source, records, now);
        }
    }

    pub fn active_publishers(&self, period: Duration) -> Vec<(TopicName, usize)> {
        let counts = self.publishers.active(period, self.node.now());
        let named = counts.into_iter().filter_map(|(id, count)| {
            let topic = self.topics.by_id(id).filter(|it| !it.is_closed())?;
            Some((topic.name.clone(), count))
        });
        named.collect()
    }

    /// Returns a topic's publishers on all nodes that respond, most recent first.
    pub async fn publishers_of(&self, topic: TopicId) -> Vec<Publisher> {
        let others = self.node.others();
        let ask = |id: &NodeId| self.publishers_on(*id, topic);
        let elsewhere = join_all(others.iter().map(ask)).await.into_iter().flatten();
        merged(self.local_publishers(topic).into_iter().chain(elsewhere))
    }

    /// Returns a topic's recent publishers on another node. Empty if it does not respond.
    async fn publishers_on(&self, node: NodeId, topic: TopicId) -> Vec<Publisher> {
        let request = Request::Publishers { topic };
        let limit = QUERY_TIMEOUT + self.node.cluster.failure_grace();
        match self.remote.request_report(node, request, limit).await {
            Ok(Response::Publishers(publishers)) => publishers,
            _ => Vec::new(),
        }
    }

    /// Returns the clients that published through this node to a topic or to its predecessors.
    pub(crate) fn local_publishers(&self, topic: TopicId) -> Vec<Publisher> {
        let ids = self.node.catalog().before(topic).into_iter().chain([topic]);
        merged(ids.flat_map(|id| self.publishers.of(id, self.node.now())))
    }
}

fn merged(publishers: impl Iterator<Item = Publisher>) -> Vec<Publisher> {
    let mut by_client = SortedMap::<_, Publisher>::new();
    for publisher in publishers {
        match by_client.entry((publisher.client.clone(), publisher.agent.clone())) {
            Entry::Occupied(known) => merge(known.into_mut(), &publisher),
            Entry::Vacant(place) => {
                place.insert(publisher);
            }
        }
    }
    let mut all: Vec<Publisher> = by_client.into_values().collect();
    all.order_by(|a, b| a.silent.cmp(&b.silent));
    all
}

fn merge(total: &mut Publisher, other: &Publisher) {
    total.records = total.records.saturating_add(other.records);
    if other.silent < total.silent {
        total.silent = other.silent;
        total.producer = other.producer.or(total.producer);
    }
}

fn shortened(agent: &str) -> &str {
    let end = agent.char_indices().nth(AGENT_CHARS_MAX);
    end.map_or(agent, |(end, _)| agent.get(..end).unwrap_or_default())
}
