//! The server side of calls between brokers: passes each request to the service that owns its tag.

#[cfg(any(test, feature = "testing"))]
pub(crate) mod reread;
#[cfg(test)]
mod tests;

use std::sync::{Arc, LazyLock};

use broker_partitions::node::budget::ResponseMemory;
use broker_remote::codec::Reader;
use broker_remote::handler::reserve;
use broker_remote::message::{encode_response, has_tag, request_body};
use broker_remote::{Destination, Rejection, RpcCall, RpcHandler, RpcRequest};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use model::NodeId;
use wire::codec::DecodeError;

use crate::services::Services;

static ROUTES: &[&dyn Route] = &[
    &ServiceRoute(|it| &it.remote),
    &ServiceRoute(|it| &it.directory),
    &ServiceRoute(|it| &it.watchdog),
    &ServiceRoute(|it| &it.retention),
    &ServiceRoute(|it| &it.replication),
    &ServiceRoute(|it| &it.gossip),
    &ServiceRoute(|it| &it.publish),
    &ServiceRoute(|it| &it.adoption),
    &ServiceRoute(|it| &it.read),
    &ServiceRoute(|it| &it.groups),
    &ServiceRoute(|it| &it.transactions),
    &ServiceRoute(|it| &it.scheduler),
    &ServiceRoute(|it| &it.mqtt),
    &ServiceRoute(|it| &it.backups),
    &ServiceRoute(|it| &it.admin),
];

static ROUTES_BY_TAG: LazyLock<Vec<Option<&dyn Route>>> = LazyLock::new(|| {
    let owner = |tag| ROUTES.iter().copied().find(|route| route.has_tag(tag));
    (0..=u8::MAX).map(owner).collect()
});

#[derive(Debug, Clone)]
pub struct RpcDispatcher(pub(crate) Arc<Services>);

/// A type-erased [`RpcHandler`], so that all services fit in one table.
trait Route: Sync {
    fn has_tag(&self, tag: u8) -> bool;

    fn accept<'a>(
        &self,
        services: &'a Services,
        from: NodeId,
        body: Reader<'_>,
        memory: &'a mut ResponseMemory,
    ) -> Result<AcceptedRequest<'a>, DecodeError>;

    #[cfg(any(test, feature = "testing"))]
    fn codecs(&self) -> [reread::Codec; 2];
}

/// A route to the handler that the function selects among the services.
struct ServiceRoute<H>(fn(&Services) -> &Arc<H>);

/// A decoded request, whose handler starts when `response` is polled.
struct AcceptedRequest<'a> {
    destination: Destination,
    is_served_during_shutdown: bool,
    covers_response: bool,
    response: BoxFuture<'a, Result<Bytes, Rejection>>,
}

impl RpcDispatcher {
    /// Handles a request. The caller must have authenticated `from`. Dropping the future cancels a long poll.
    pub fn answer(&self, from: NodeId, request: Bytes) -> BoxFuture<'static, Bytes> {
        let services = Arc::clone(&self.0);
        Box::pin(async move {
            let mut memory = ResponseMemory::to(from);
            let answer = services.answer(from, request, &mut memory).await;
            let (response, is_covered) = answer.unwrap_or_else(|it| (it.encode(), false));
            services.node.counts.calls.answered.add(1);
            reserve(response, from, memory, is_covered, &services.node.budget).await
        })
    }
}

impl Services {
    /// Returns the encoded response, and true if it needs no memory reservation because its request already holds
    /// enough.
    async fn answer(
        &self,
        from: NodeId,
        request: Bytes,
        memory: &mut ResponseMemory,
    ) -> Result<(Bytes, bool), Rejection> {
        let (revision, request) = self.accept(from, request, memory).map_err(|error| {
            tracing::warn!(%from, %error, "could not decode a request from another node");
            Rejection::refused(error)
        })?;
        if self.node.is_closed() && !request.is_served_during_shutdown {
            return Err(Rejection::stopping());
        }
        self.topics.catch_up(revision, request.destination).await?;
        Ok((request.response.await?, request.covers_response))
    }

    fn accept<'a>(
        &'a self,
        from: NodeId,
        request: Bytes,
        memory: &'a mut ResponseMemory,
    ) -> Result<(u64, AcceptedRequest<'a>), DecodeError> {
        let (revision, mut body) = request_body(&request)?;
        let tag = body.remaining().first();
        match tag.and_then(|tag| *ROUTES_BY_TAG.get(usize::from(*tag))?) {
            Some(route) => Ok((revision, route.accept(self, from, body, memory)?)),
            None => {
                let tag = body.u8()?;
                Err(body.unknown("RequestKind", tag))
            }
        }
    }
}

impl<H: RpcHandler + 'static> Route for ServiceRoute<H> {
    fn has_tag(&self, tag: u8) -> bool {
        has_tag::<H::Request>(tag)
    }

    fn accept<'a>(
        &self,
        services: &'a Services,
        from: NodeId,
        body: Reader<'_>,
        memory: &'a mut ResponseMemory,
    ) -> Result<AcceptedRequest<'a>, DecodeError> {
        let handler = self.0(services);
        let request = body.last::<H::Request>()?;
        Ok(AcceptedRequest {
            destination: request.destination(),
            is_served_during_shutdown: request.is_served_during_shutdown(),
            covers_response: request.covers_response(),
            response: Box::pin(async move {
                if let Some(edge) = services.node.catalog().limits_of(from)
                    && let Err(why) = handler.check_edge(edge, &request)
                {
                    let denied = services.remote.refuse_edge(from, &why);
                    let denial = denied.and_then(|it| H::denial(&request, it));
                    let denial = denial.ok_or_else(|| Rejection::refused(why))?;
                    return Ok(encode_response(&denial, 0));
                }
                let response = handler.handle(RpcCall { from, memory }, request).await?;
                let size_hint = H::Request::response_size_hint(&response);
                Ok(encode_response(&response, size_hint))
            }),
        })
    }

    #[cfg(any(test, feature = "testing"))]
    fn codecs(&self) -> [reread::Codec; 2] {
        reread::codecs::<H::Request>()
    }
}
