//! A slow link between one node of the test cluster and all others.

use std::sync::Arc;
use std::time::Duration;

use broker::environment::LinkSpeed;
use model::NodeId;
use tokio::sync::Mutex;
use tokio::time::sleep;

use super::Hub;

#[derive(Debug)]
pub(super) struct Throttle {
    node: NodeId,
    bytes_per_second: usize,
    /// Held by the message that is crossing the link, for each direction.
    upstream: Mutex<()>,
    downstream: Mutex<()>,
}

impl Hub {
    pub(crate) fn throttle(&self, node: NodeId, bytes_per_second: usize) {
        self.state.lock().throttle = Some(Arc::new(Throttle {
            node,
            bytes_per_second,
            upstream: Mutex::default(),
            downstream: Mutex::default(),
        }));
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
