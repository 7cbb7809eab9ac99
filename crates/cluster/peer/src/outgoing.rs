//! The client side: a pool of connections to other nodes.

mod backoff;
mod connection;
mod dial;
mod link;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use catalog::PeerIdentity;
use model::{Rng, limits};
use parking_lot::Mutex;
use sorted::SortedMap;
use tokio::time::{Instant, timeout_at};

pub(crate) use self::connection::Connection;
pub(crate) use self::dial::dial;
use self::link::Link;
use crate::error::CallError;
use crate::peers::PeerContext;
use crate::protocol::FRAME_HEADER_BYTES;
use crate::{DeliveryState, Lane, SentFlag, Service, Target};

pub(crate) struct OutgoingLinks {
    shared: Arc<PeerContext>,
    links: Mutex<SortedMap<(String, Lane), Arc<Link>>>,
    jitter: Mutex<Rng>,
    is_closed: AtomicBool,
}

impl OutgoingLinks {
    pub(crate) fn new(shared: Arc<PeerContext>, seed: u64) -> Self {
        Self {
            shared,
            links: Mutex::default(),
            jitter: Mutex::new(Rng::new(seed)),
            is_closed: AtomicBool::new(false),
        }
    }

    pub(crate) async fn call(
        &self,
        to: &Target,
        lane: Lane,
        service: Service,
        body: Bytes,
        deadline: Instant,
        dispatch: &SentFlag,
    ) -> Result<Bytes, CallError> {
        check_size(&body)?;
        let connection = self.connection(to, lane, deadline).await?;
        let outcome = connection
            .call(service, body.clone(), deadline, dispatch)
            .await;
        match outcome {
            // The connection was already dead and the request was not sent, so retry once.
            Err(CallError::Lost {
                delivery: DeliveryState::NotSent,
                ..
            }) => {}
            outcome => return outcome,
        }
        let connection = self.connection(to, lane, deadline).await?;
        connection.call(service, body, deadline, dispatch).await
    }

    pub(crate) async fn who(
        &self,
        to: &Target,
        deadline: Instant,
    ) -> Result<PeerIdentity, CallError> {
        let connection = self.connection(to, Lane::Control, deadline).await?;
        Ok(connection.they().clone())
    }

    pub(crate) fn round_trips(&self) -> Vec<(Target, Duration)> {
        let links = self.links.lock();
        let of_lane = links.iter().filter(|((_, lane), _)| *lane == Lane::Control);
        of_lane
            .filter_map(|((address, _), link)| {
                let connection = link.open_connection()?;
                let target = Target {
                    address: address.clone(),
                    expect: connection.they().id,
                };
                Some((target, connection.round_trip()?))
            })
            .collect()
    }

    /// Returns the minimum recent round-trip time on the control connection to `address`.
    pub(crate) fn distance(&self, address: &str) -> Option<Duration> {
        let key = (address.to_owned(), Lane::Control);
        let link = self.links.lock().get(&key).cloned();
        link?.open_connection()?.distance()
    }

    pub(crate) fn silence(&self, address: &str) -> Option<Duration> {
        let connections = self.links_to(address).filter_map(|it| it.open_connection());
        connections.map(|connection| connection.silence()).min()
    }

    pub(crate) fn disconnect(&self, address: &str) {
        self.links_to(address).for_each(|link| link.disconnect());
    }

    /// Rejects new calls. Calls in flight still complete.
    pub(crate) fn close(&self) {
        self.is_closed.store(true, Ordering::Release);
        self.links.lock().clear();
    }

    async fn connection(
        &self,
        to: &Target,
        lane: Lane,
        deadline: Instant,
    ) -> Result<Arc<Connection>, CallError> {
        let link = self.link(&to.address, lane)?;
        let connected = timeout_at(deadline, link.connection(to.expect)).await;
        connected.unwrap_or(Err(CallError::TimedOut {
            delivery: DeliveryState::NotSent,
        }))
    }

    fn links_to(&self, address: &str) -> impl Iterator<Item = Arc<Link>> {
        let links = self.links.lock();
        let of_lane = |lane| links.get(&(address.to_owned(), lane)).cloned();
        [Lane::Control, Lane::Data, Lane::Bulk]
            .map(of_lane)
            .into_iter()
            .flatten()
    }

    fn link(&self, address: &str, lane: Lane) -> Result<Arc<Link>, CallError> {
        let mut links = self.links.lock();
        if self.is_closed.load(Ordering::Acquire) {
            return Err(CallError::Closed);
        }
        let key = (address.to_owned(), lane);
        if let Some(link) = links.get(&key) {
            return Ok(Arc::clone(link));
        }
        if links.len() >= limits::PEER_TARGETS_MAX {
            links.retain(|_, link| link.open_connection().is_some() || Arc::strong_count(link) > 1);
        }
        if links.len() >= limits::PEER_TARGETS_MAX {
            return Err(CallError::Unreachable {
                address: address.to_owned(),
                reason: "too many connections".to_owned(),
            });
        }
        let shared = Arc::clone(&self.shared);
        let link = Link::new(shared, address.to_owned(), lane, self.jitter.lock().fork());
        links.insert(key, Arc::clone(&link));
        Ok(link)
    }
}

pub(crate) fn check_size(body: &Bytes) -> Result<(), CallError> {
    if body.len() > limits::PEER_FRAME_BYTES_MAX - FRAME_HEADER_BYTES {
        Err(CallError::TooLarge(body.len()))
    } else {
        Ok(())
    }
}
