//! The client of a route that reads records.

use std::sync::Arc;

use axum::extract::FromRequestParts;
use axum::http::Method;
use axum::http::request::Parts;
use listener_http::Connection;
use model::{ErrorCode, TopicName};

use crate::door::Door;
use crate::error::HttpError;
use crate::origins::is_by_link;
use crate::route::{label, not_allowed};

/// How a client asks for records. It keeps nothing of the request's head, which shares the connection's read buffer.
#[derive(Debug)]
pub(crate) struct Reader {
    pub(crate) connection: Arc<Connection>,
    method: Method,
    /// The route, if a link or an image on some page has asked for it.
    link_to: Option<&'static str>,
}

impl Reader {
    /// A HEAD waits for nothing and commits nothing.
    pub(crate) fn is_head(&self) -> bool {
        self.method == Method::HEAD
    }

    /// Refuses a link, for this reason.
    pub(crate) fn refuse_link(&self, why: &str) -> Result<(), HttpError> {
        let refusal = |route| Err(not_allowed(&self.method, route, why));
        self.link_to.map_or(Ok(()), refusal)
    }

    /// A link [leaves no trace](crate::quiet), so a node that does not keep the topic would find nothing for it.
    pub(crate) fn check_kept(&self, door: &Door, topic: &TopicName) -> Result<(), HttpError> {
        if self.link_to.is_none() || door.client().can_read_quietly(topic)? {
            return Ok(());
        }
        self.refuse_link(
            "this node does not keep the topic, and a link cannot make it do so: use POST /poll, or one of the nodes in \
             GET /subscribers",
        )
    }
}

impl FromRequestParts<()> for Reader {
    type Rejection = HttpError;

    async fn from_request_parts(parts: &mut Parts, (): &()) -> Result<Self, HttpError> {
        let missing = || HttpError::new(ErrorCode::InternalError, "the request has no connection");
        Ok(Self {
            connection: parts.extensions.remove().ok_or_else(missing)?,
            method: parts.method.clone(),
            link_to: is_by_link(&parts.method, &parts.headers).then(|| label(parts.uri.path())),
        })
    }
}
