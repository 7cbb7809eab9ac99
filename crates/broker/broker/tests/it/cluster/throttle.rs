//! A slow link between one node of the test cluster and all others.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use broker::environment::LinkSpeed;
use model::NodeId;
use sorted::SortedMap;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

use super::Hub;

/// The time for which a transfer counts as advancing.
const PROGRESS_AGE_MAX: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(super) struct Throttle {
    node: NodeId,
    bytes_per_second: usize,
    /// Held by the message that is crossing the link, for each direction.
    upstream: Mutex<()>,
    downstream: Mutex<()>,
    /// The last time that a part of a message crossed, by sender and receiver.
    progress: parking_lot::Mutex<SortedMap<(NodeId, NodeId), Instant>>,
    is_bulk_stalled: AtomicBool,
}

impl Hub {
    pub(crate) fn throttle(&self, node: NodeId, bytes_per_second: usize) {
        self.state.lock().throttle = Some(Arc::new(Throttle {
            node,
            bytes_per_second,
            upstream: Mutex::default(),
            downstream: Mutex::default(),
            progress: parking_lot::Mutex::default(),
            is_bulk_stalled: AtomicBool::new(false),
        }));
    }

    /// Stops the large transfers on the slow link for good. Small messages still pass.
    pub(crate) fn stall_bulk(&self) {
        let throttle = self.state.lock().throttle.clone().unwrap();
        throttle.is_bulk_stalled.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_transferring(&self, from: NodeId, to: NodeId) -> bool {
        let throttle = self.throttle_between(from, to);
        let last = throttle.and_then(|it| it.progress.lock().get(&(from, to)).copied());
        last.is_some_and(|it| it.elapsed() < PROGRESS_AGE_MAX)
    }

    pub(super) fn link_speed(&self, from: NodeId, to: NodeId) -> LinkSpeed {
        let throttle = self.throttle_between(from, to);
        throttle.map_or(LinkSpeed::UNLIMITED, |it| LinkSpeed {
            send_bytes: it.bytes_per_second / 2,
            receive_bytes: it.bytes_per_second / 2,
            is_slow: true,
        })
    }

    /// Waits until a message has crossed the link. Each slice of it queues behind the earlier messages.
    pub(super) async fn cross_link(
        &self,
        from: NodeId,
        to: NodeId,
        mut bytes: usize,
        slice_bytes: usize,
    ) {
        {
            let traffic = &mut self.state.lock().traffic;
            traffic.entry(from).or_default().0 += bytes;
            traffic.entry(to).or_default().1 += bytes;
        }
        let Some(throttle) = self.throttle_between(from, to) else {
            return;
        };
        while bytes > 0 {
            if bytes > slice_bytes {
                if throttle.is_bulk_stalled.load(Ordering::Relaxed) {
                    pending::<()>().await;
                }
                throttle.progress.lock().insert((from, to), Instant::now());
            }
            let _turn = match from == throttle.node {
                true => throttle.upstream.lock().await,
                false => throttle.downstream.lock().await,
            };
            let slice = bytes.min(slice_bytes);
            bytes -= slice;
            let seconds = slice as f64 / throttle.bytes_per_second as f64;
            sleep(Duration::from_secs_f64(seconds)).await;
        }
    }

    fn throttle_between(&self, from: NodeId, to: NodeId) -> Option<Arc<Throttle>> {
        let throttle = self.state.lock().throttle.clone();
        throttle.filter(|it| [from, to].contains(&it.node))
    }
}
