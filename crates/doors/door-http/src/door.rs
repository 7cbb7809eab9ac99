//! What every handler can reach.

use std::ops::Deref;
use std::sync::Arc;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{Extensions, StatusCode};
use model::ErrorCode;

use crate::ServerOptions;
use crate::error::HttpError;
use crate::metrics::Lags;

/// What all doors have, and what only this one has, as one request sees it. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct Door {
    common: ::door::Door,
    own: Arc<Own>,
}

#[derive(Debug)]
struct Own {
    options: ServerOptions,
    lags: Lags,
    requests: Arc<::door::RequestCounter>,
}

impl Door {
    pub(crate) fn new(common: ::door::Door, options: ServerOptions) -> Self {
        let lags = Lags::default();
        let requests =
            common.register_counter("http_requests", "Requests answered", ["route", "status"]);
        let own = Arc::new(Own {
            options,
            lags,
            requests,
        });
        Self { common, own }
    }

    /// The same for a client that has entered.
    pub(crate) fn with(&self, common: ::door::Door) -> Self {
        let own = Arc::clone(&self.own);
        Self { common, own }
    }

    /// The door that was attached to a request.
    pub(crate) fn of(request: &Extensions) -> Result<Self, HttpError> {
        let door = request.get().cloned();
        door.ok_or_else(|| HttpError::new(ErrorCode::InternalError, "the request has no caller"))
    }

    pub(crate) fn options(&self) -> &ServerOptions {
        &self.own.options
    }

    pub(crate) fn count_request(&self, route: &'static str, status: StatusCode) {
        self.own.requests.add(route, status.as_u16());
    }

    pub(crate) fn lags(&self) -> &Lags {
        &self.own.lags
    }
}

impl Deref for Door {
    type Target = ::door::Door;

    fn deref(&self) -> &Self::Target {
        &self.common
    }
}

impl FromRequestParts<()> for Door {
    type Rejection = HttpError;

    async fn from_request_parts(parts: &mut Parts, (): &()) -> Result<Self, HttpError> {
        Self::of(&parts.extensions)
    }
}
