//! The state that every route handler receives.

use std::ops::Deref;
use std::sync::Arc;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{Extensions, StatusCode};

use crate::ServerOptions;
use crate::error::HttpError;
use crate::metrics::GroupMetricsCache;

/// The protocol-neutral door of one client, plus the HTTP-specific state. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct Door {
    common: ::door::Door,
    http: Arc<HttpState>,
}

#[derive(Debug)]
struct HttpState {
    options: ServerOptions,
    group_metrics: GroupMetricsCache,
    requests: Arc<::door::RequestCounter>,
}

impl Door {
    pub(crate) fn new(common: ::door::Door, options: ServerOptions) -> Self {
        let group_metrics = GroupMetricsCache::default();
        let requests =
            common.register_counter("http_requests", "Requests answered", ["route", "status"]);
        let http = Arc::new(HttpState {
            options,
            group_metrics,
            requests,
        });
        Self { common, http }
    }

    pub(crate) fn with(&self, common: ::door::Door) -> Self {
        let http = Arc::clone(&self.http);
        Self { common, http }
    }

    pub(crate) fn of(request: &Extensions) -> Result<Self, HttpError> {
        let door = request.get().cloned();
        door.ok_or_else(|| HttpError::internal("the request has no caller"))
    }

    pub(crate) fn options(&self) -> &ServerOptions {
        &self.http.options
    }

    pub(crate) fn count_request(&self, route: &'static str, status: StatusCode) {
        self.http.requests.add(route, status.as_u16());
    }

    pub(crate) fn group_metrics(&self) -> &GroupMetricsCache {
        &self.http.group_metrics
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
