//! The reads that feed this node's subscribers of one topic: the live read, and two catch-up reads.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use broker_api::error::FetchError;
use broker_api::{Polled, is_unresolved};
use model::TopicName;
use mqtt::fanout::{CatchUp, Chunk, Dispatched, Fanout, SubscriberId};
use mqtt::{ClientId, Filter};
use parking_lot::Mutex;
use tokio::sync::{Notify, SetOnce};
use tokio::time::sleep;
use wire::Cursor;

use crate::Mqtt;
use crate::lookup::request;
use crate::route::RETRY_INTERVAL;

const LIVE_WAIT: Duration = Duration::from_secs(30);
/// A catch-up read waits only while the live read is ahead in a partition that it cannot reach.
const CATCH_UP_WAIT: Duration = Duration::from_millis(100);

/// A topic, and the names that it claims.
type Source = (TopicName, Option<Filter>);

/// The topics that have subscribers on this node.
#[derive(Debug, Default)]
pub(crate) struct Feeds(Mutex<BTreeMap<Source, Arc<Feed>>>);

#[derive(Debug)]
pub(crate) struct Feed {
    pub(crate) source: Source,
    pub(crate) fanout: Mutex<Fanout>,
    /// The start of each catch-up read in flight.
    reading: Mutex<[Option<Cursor>; 2]>,
    catch_up_wanted: Notify,
    stopped: SetOnce<()>,
}

impl Feeds {
    pub(crate) fn lagging(&self) -> usize {
        let feeds = Vec::from_iter(self.0.lock().values().cloned());
        feeds.iter().map(|it| it.fanout.lock().lagging()).sum()
    }
}

impl Feed {
    pub(crate) fn request_catch_up(&self) {
        self.catch_up_wanted.notify_waiters();
    }
}

impl Mqtt {
    /// Adds a subscriber to a topic's feed, and starts the feed for the first one.
    pub(crate) fn join_feed(
        self: &Arc<Self>,
        source: Source,
        client: ClientId,
        cursor: Cursor,
        online_since: Option<Arc<Cursor>>,
    ) -> (Arc<Feed>, SubscriberId) {
        let mut feeds = self.feeds.0.lock();
        let feed = feeds.entry(source).or_insert_with_key(|source| {
            let feed = Arc::new(Feed {
                fanout: Mutex::new(Fanout::new(
                    source.0.clone(),
                    source.1.clone(),
                    self.meter.clone(),
                )),
                source: source.clone(),
                reading: Mutex::default(),
                catch_up_wanted: Notify::new(),
                stopped: SetOnce::new(),
            });
            tokio::spawn(Arc::clone(self).run_feed(Arc::clone(&feed)));
            feed
        });
        let id = feed.fanout.lock().join(client, cursor, online_since);
        (Arc::clone(feed), id)
    }

    pub(crate) fn leave_feed(&self, feed: &Feed, id: SubscriberId) {
        let mut feeds = self.feeds.0.lock();
        let mut fanout = feed.fanout.lock();
        fanout.leave(id);
        if fanout.is_empty() {
            feeds.remove(&feed.source);
            let _ = feed.stopped.set(());
        }
    }

    /// Takes the inboxes of slow subscribers back if memory is short. Returns true if it still is.
    pub(crate) fn shed_if_short(&self) -> bool {
        if self.meter.is_short() {
            self.feeds
                .0
                .lock()
                .values()
                .for_each(|it| it.fanout.lock().shed());
        }
        self.meter.is_short()
    }

    pub(crate) async fn until_memory_is_free(&self) {
        while self.meter.is_full() && self.shed_if_short() {
            sleep(RETRY_INTERVAL).await;
        }
    }

    async fn run_feed(self: Arc<Self>, feed: Arc<Feed>) {
        tokio::select! {
            biased;
            _ = feed.stopped.wait() => {}
            () = self.read_live(&feed) => {}
            () = self.catch_up(&feed, CatchUp::Sweep) => {}
            () = self.catch_up(&feed, CatchUp::Turn) => {}
        }
    }

    async fn read_live(&self, feed: &Feed) {
        let topic = &feed.source.0;
        while !self.node.is_closed() {
            let live = feed.fanout.lock().live().cloned();
            let Some(from) = live else {
                match self.end_of(topic).await {
                    Ok(end) => feed.fanout.lock().start(Cursor::clone(&end)),
                    Err(_) => sleep(RETRY_INTERVAL).await,
                }
                continue;
            };
            if let Some(polled) = self.read_chunk(topic, &from, LIVE_WAIT).await {
                let dispatched = feed.fanout.lock().on_live(self.chunk(&from, &polled));
                self.counts.unnamed.fetch_add(dispatched.unnamed, Relaxed);
                if dispatched.needs_catch_up {
                    feed.request_catch_up();
                }
                wake(dispatched).await;
            }
        }
    }

    async fn catch_up(&self, feed: &Feed, kind: CatchUp) {
        while !self.node.is_closed() {
            let wanted = feed.catch_up_wanted.notified();
            let Some(from) = next_catch_up(feed, kind) else {
                wanted.await;
                continue;
            };
            let polled = self.read_chunk(&feed.source.0, &from, CATCH_UP_WAIT).await;
            // A failed read counts as a turn too.
            let polled = polled.unwrap_or_else(|| Polled {
                cursor: from.clone(),
                ..Polled::before_topic()
            });
            let dispatched = feed.fanout.lock().on_catch_up(&self.chunk(&from, &polled));
            feed.request_catch_up();
            wake(dispatched).await;
            if self.meter.is_full() {
                sleep(RETRY_INTERVAL).await;
            }
        }
    }

    /// Returns `None` after a pause if the read has failed.
    async fn read_chunk(&self, topic: &TopicName, from: &Cursor, wait: Duration) -> Option<Polled> {
        let mut polled = self.read.poll(request(topic, from, wait)).await;
        if matches!(polled, Err(FetchError::ForeignCursor)) {
            // The topic was deleted and created again.
            polled = self
                .read
                .poll(request(topic, &Cursor::awaiting(), wait))
                .await;
        }
        let mut polled = match polled {
            Ok(polled) => polled,
            Err(error) => {
                tracing::debug!(%topic, %error, "could not read for MQTT subscribers; retrying");
                sleep(RETRY_INTERVAL).await;
                return None;
            }
        };
        let positions = polled.cursor.positions().iter().copied();
        polled.cursor = Cursor::new(
            polled.cursor.topic(),
            positions.filter(|(_, at)| !is_unresolved(*at)),
        );
        if polled.cursor == *from && !polled.unavailable.is_empty() {
            sleep(RETRY_INTERVAL).await;
        }
        for gap in &polled.gaps {
            let (partition, from, to) = (gap.partition, gap.from, gap.to);
            tracing::warn!(%topic, %partition, %from, %to, "records were deleted or damaged before an MQTT session had read them");
            self.counts.missed.fetch_add(to.since(from), Relaxed);
        }
        self.shed_if_short();
        Some(polled)
    }

    fn chunk<'a>(&self, from: &'a Cursor, polled: &'a Polled) -> Chunk<'a> {
        Chunk {
            from,
            records: &polled.records,
            end: polled.cursor.clone(),
            later: self.node.catalog().after(polled.cursor.topic()).collect(),
        }
    }
}

fn next_catch_up(feed: &Feed, kind: CatchUp) -> Option<Cursor> {
    let [sweep, turn] = &mut *feed.reading.lock();
    let (own, other) = if kind == CatchUp::Sweep {
        (sweep, turn)
    } else {
        (turn, sweep)
    };
    *own = feed.fanout.lock().next_catch_up(kind, other.as_ref());
    own.clone()
}

/// Wakes the subscribers, and lets them run before the next read.
async fn wake(dispatched: Dispatched) {
    dispatched
        .wakers
        .into_iter()
        .for_each(std::task::Waker::wake);
    tokio::task::yield_now().await;
}
