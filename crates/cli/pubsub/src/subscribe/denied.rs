//! Topics that match a pattern but that the user may not read. They are probed until permission is granted.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use hark_client::{CallError, Client, Request};
use model::TopicName;
use sorted::{SortedMap, SortedSet};
use terminal::exit::{Exit, Failure};
use tokio::time::Instant;

const PROBE_INTERVAL: Duration = Duration::from_secs(3);
const PROBE_TIMEOUT: Duration = Duration::from_secs(30);
const PROBES_AT_ONCE: usize = 16;

/// The cursor at which a reader without a group stopped. If access to the topic was denied and is granted again, the
/// new reader resumes there.
#[derive(Debug, Clone, Default)]
pub(super) struct Bookmark(Rc<RefCell<Option<String>>>);

#[derive(Debug, Default)]
pub(super) struct DeniedTopics(SortedMap<TopicName, DeniedTopic>);

#[derive(Debug)]
struct DeniedTopic {
    bookmark: Bookmark,
    next_probe: Instant,
}

impl Bookmark {
    pub(super) fn get(&self) -> Option<String> {
        self.0.borrow().clone()
    }

    pub(super) fn set(&self, cursor: Option<String>) {
        self.0.replace(cursor);
    }
}

impl DeniedTopics {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn contains(&self, topic: &TopicName) -> bool {
        self.0.contains_key(topic)
    }

    pub(super) fn insert(&mut self, topic: TopicName, bookmark: Bookmark) {
        let next_probe = Instant::now() + PROBE_INTERVAL;
        let denied = DeniedTopic {
            bookmark,
            next_probe,
        };
        self.0.insert(topic, denied);
    }

    pub(super) fn remove(&mut self, topic: &TopicName) -> Option<Bookmark> {
        self.0.remove(topic).map(|denied| denied.bookmark)
    }

    /// Returns the topics in `listed` that are due for a probe, and schedules their next probe.
    pub(super) fn due(&mut self, listed: &SortedSet<TopicName>) -> Vec<(TopicName, Bookmark)> {
        let now = Instant::now();
        let mut due = Vec::new();
        for (topic, denied) in &mut self.0 {
            if listed.contains(topic) && denied.next_probe <= now {
                denied.next_probe = now + PROBE_INTERVAL;
                due.push((topic.clone(), denied.bookmark.clone()));
            }
        }
        due
    }
}

/// Returns the error for a command that ends while some matching topics are still denied.
pub(super) fn left_out() -> Failure {
    Failure::new(
        Exit::Denied,
        "topics that match were left out for lack of permission; `hark acl list` shows your rules",
    )
}

/// Returns the topics that have become readable. A probe does not join the group, so it causes no rebalance.
pub(super) async fn readable(client: &Client, due: Vec<(TopicName, Bookmark)>) -> Vec<TopicName> {
    let probe = async |(topic, bookmark): (TopicName, Bookmark)| {
        let request = Request::poll(&topic, 1, Duration::ZERO)
            .with_timeout(PROBE_TIMEOUT)
            .query_opt("cursor", bookmark.get());
        let answer = client.call_bytes(&request).await;
        if answer.as_ref().is_err_and(CallError::is_stale_cursor) {
            bookmark.set(None);
        }
        answer.is_ok().then_some(topic)
    };
    let probes = stream::iter(due).map(probe).buffered(PROBES_AT_ONCE);
    probes.filter_map(std::future::ready).collect().await
}
