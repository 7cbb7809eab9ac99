//! The state that every route handler receives.

use std::convert::Infallible;
use std::ops::Deref;
use std::sync::Arc;

use axum::extract::FromRequestParts;
use axum::http::StatusCode;
use axum::http::request::Parts;

use crate::ServerOptions;
use crate::route::RouteTable;
use crate::router::RequestContext;

/// The protocol-neutral door of one client, plus the HTTP-specific state. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Door {
    common: ::door::Door,
    http: Arc<HttpState>,
}

#[derive(Debug)]
struct HttpState {
    options: ServerOptions,
    routes: RouteTable,
    requests: Arc<::door::RequestCounter>,
}

impl Door {
    pub(crate) fn new(common: ::door::Door, routes: RouteTable, options: ServerOptions) -> Self {
        let requests =
            common.register_counter("http_requests", "Requests answered", ["route", "status"]);
        let http = Arc::new(HttpState {
            options,
            routes,
            requests,
        });
        Self { common, http }
    }

    pub(crate) fn with(&self, common: ::door::Door) -> Self {
        let http = Arc::clone(&self.http);
        Self { common, http }
    }

    pub fn options(&self) -> &ServerOptions {
        &self.http.options
    }

    pub(crate) fn count_request(&self, route: &'static str, status: StatusCode) {
        self.http.requests.add(route, status.as_u16());
    }

    pub(crate) fn routes(&self) -> RouteTable {
        self.http.routes
    }
}

impl Deref for Door {
    type Target = ::door::Door;

    fn deref(&self) -> &Self::Target {
        &self.common
    }
}

impl FromRequestParts<RequestContext> for Door {
    type Rejection = Infallible;

    async fn from_request_parts(
        _: &mut Parts,
        context: &RequestContext,
    ) -> Result<Self, Infallible> {
        Ok(context.door.clone())
    }
}
