//! The request properties that the routes for reading records need.

use std::convert::Infallible;
use std::sync::Arc;

use axum::extract::FromRequestParts;
use axum::http::Method;
use axum::http::request::Parts;
use broker::TopicSet;
use listener_http::Connection;
use model::TopicName;

use crate::cors::is_by_link;
use crate::door::Door;
use crate::error::HttpError;
use crate::route::RouteTable;
use crate::router::RequestContext;

/// The connection and method of a read request. They are copied, because borrowing the request head would pin hyper's
/// read buffer.
#[derive(Debug)]
pub(crate) struct Reader {
    pub(crate) connection: Arc<Connection>,
    method: Method,
    /// The route's path pattern, if a web page may have triggered the request, as with `<a href>` or `<img src>`.
    /// Such a request must have no side effects.
    link_to: Option<&'static str>,
}

impl Reader {
    /// Returns whether this is a HEAD request, which must neither wait nor commit.
    pub(crate) fn is_head(&self) -> bool {
        self.method == Method::HEAD
    }

    /// Fails with status 405 and the message `why` if a browser may have sent the request for a link or an image. Any
    /// web page can cause such a request, so it must have no side effects.
    pub(crate) fn refuse_link(&self, why: &str) -> Result<(), HttpError> {
        let refusal = |route| Err(RouteTable::DATA.not_allowed(&self.method, route, Some(why)));
        self.link_to.map_or(Ok(()), refusal)
    }

    /// If this node does not store the gossip topic, rejects a request that comes from a browser link or image. Such a
    /// request is not allowed to subscribe the node to the topic, so it would find no records.
    pub(crate) fn check_stored_locally(
        &self,
        door: &Door,
        topic: &TopicName,
    ) -> Result<(), HttpError> {
        if self.link_to.is_none() || door.client().can_read_passively(topic)? {
            return Ok(());
        }
        self.refuse_link(
            "this node does not keep the topic, and a link cannot make it do so: use POST /poll, or one of the nodes in \
             GET /subscribers",
        )
    }

    /// Applies [`Self::check_stored_locally`] to each named topic. A topic that only matches a pattern causes no error, and
    /// yields no records if it is not stored here.
    pub(crate) fn check_named_stored_locally(
        &self,
        door: &Door,
        topics: &TopicSet,
    ) -> Result<(), HttpError> {
        let mut names = topics.names().iter();
        names.try_for_each(|name| self.check_stored_locally(door, name))
    }
}

impl FromRequestParts<RequestContext> for Reader {
    type Rejection = Infallible;

    async fn from_request_parts(
        parts: &mut Parts,
        context: &RequestContext,
    ) -> Result<Self, Infallible> {
        Ok(Self {
            connection: Arc::clone(&context.connection),
            method: parts.method.clone(),
            link_to: is_by_link(&parts.method, &parts.headers).then_some(context.pattern),
        })
    }
}
