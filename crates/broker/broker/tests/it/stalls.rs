//! Leases and sessions outlast a stall of their coordinator, and expire on time afterwards.

use std::time::Duration;

use broker::{GroupPollRequest, LeaseError, LeaseRequest, Verdict};
use tokio::time::{advance, sleep};

use crate::calls::Calls as _;
use crate::fixtures::group_poll;
use crate::memory::MemoryStore;
use crate::node::Node;
use crate::queues::{answer, request};

/// The duration of leases and sessions: the shortest that is allowed.
const TIMEOUT: Duration = Duration::from_secs(1);
const STALL: Duration = Duration::from_secs(7);

#[derive(Debug, Clone, Copy)]
enum Stall {
    PausedProcess,
    SlowWrite,
}

impl Stall {
    /// Stalls the coordinator just as a client renews its lease or session with `renewal`.
    async fn delay<T>(self, store: &MemoryStore, renewal: impl Future<Output = T>) -> T {
        sleep(TIMEOUT / 3).await;
        match self {
            Self::PausedProcess => {
                advance(STALL).await;
                // Timers fire before the request is read.
                sleep(Duration::from_millis(5)).await;
                renewal.await
            }
            Self::SlowWrite => {
                store.hold();
                let release = async {
                    sleep(STALL).await;
                    assert!(store.queued() > 0);
                    store.release();
                };
                tokio::join!(renewal, release).0
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_lease_outlasts_a_stall() {
    for stall in [Stall::PausedProcess, Stall::SlowWrite] {
        let (node, store) = Node::in_memory().await;
        let name = node.add_topic("t", 1).await;
        node.send(&name, &["a"]).await;
        let take = LeaseRequest {
            lease: Some(TIMEOUT),
            ..request(1, TIMEOUT)
        };
        let job = node.take(take).await.unwrap().records.remove(0);
        let extend = || answer(&node.broker, &job, Verdict::Extend { lease: None });

        assert_eq!(stall.delay(&store, extend()).await, Ok(()), "{stall:?}");
        sleep(TIMEOUT / 3).await;
        assert_eq!(extend().await, Ok(()), "{stall:?}");
        sleep(TIMEOUT + TIMEOUT / 10).await;
        assert_eq!(extend().await, Err(LeaseError::Ended), "{stall:?}");
        node.close().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_session_outlasts_a_stall() {
    for stall in [Stall::PausedProcess, Stall::SlowWrite] {
        let (node, store) = Node::in_memory().await;
        let name = node.add_topic("t", 1).await;
        node.send(&name, &["a"]).await;
        let poll = GroupPollRequest {
            session_timeout: TIMEOUT,
            wait: TIMEOUT,
            ..group_poll(&name, "one")
        };
        let cursor = node.poll_group(poll).await.polled.cursor;
        let group = async || node.group("g").await.unwrap();
        let generation = group().await.generation;

        stall.delay(&store, node.commit_as("one", cursor)).await;
        sleep(TIMEOUT / 10).await;
        let after = group().await;
        let expected = (1, generation);
        assert_eq!(
            (after.members.len(), after.generation),
            expected,
            "{stall:?}"
        );
        sleep(TIMEOUT).await;
        assert_eq!(group().await.members, [], "{stall:?}");
        node.close().await;
    }
}
