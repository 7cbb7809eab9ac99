//! The route table, and the checks that apply to all routes.

use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, header};
use model::ErrorCode;

use crate::error::HttpError;
use crate::hosts::AllowedHosts;
use crate::input::{check_path, check_query, check_transfer};
use crate::router::{Endpoint, endpoint};
use crate::{
    Origin, batches, browse, cors, fetch, groups, index, last, leases, lists, mqtt_names, poll,
    publish, scheduled, stream, subscriptions, transactions, ws,
};

/// The routes that a door serves. The router, the index page and the OpenAPI test read this table.
#[derive(Debug, Clone, Copy)]
pub struct RouteTable {
    admin: &'static [Route],
}

#[derive(Debug)]
pub struct Route {
    /// The HTTP method, in upper case.
    pub method: &'static str,
    /// The path, with parameters in braces as in the OpenAPI file.
    pub path: &'static str,
    pub(crate) endpoint: fn() -> Endpoint,
}

static DATA_ROUTES: &[Route] = &[
    route("GET", "/", || endpoint(index::index)),
    route("POST", "/publish", || endpoint(publish::publish)),
    route("GET", "/poll", || endpoint(poll::poll)),
    route("POST", "/poll", || endpoint(poll::poll)),
    route("POST", "/subscribe", || endpoint(groups::subscribe)),
    route("POST", "/unsubscribe", || endpoint(groups::unsubscribe)),
    route("GET", "/topic-names", || endpoint(lists::topic_names)),
    route("GET", "/subscribers", || endpoint(subscriptions::list)),
    route("POST", "/commit", || endpoint(groups::commit)),
    route("POST", "/take", || endpoint(leases::take)),
    route("POST", "/ack", || endpoint(leases::ack)),
    route("POST", "/nack", || endpoint(leases::nack)),
    route("POST", "/extend", || endpoint(leases::extend)),
    route("POST", "/reject", || endpoint(leases::reject)),
    route("GET", "/topics", lists::topics_endpoint),
    route("POST", "/topics/{topic}/records", || {
        endpoint(publish::records)
    }),
    route("HEAD", "/topics/{topic}/records", || {
        endpoint(publish::probe)
    }),
    route("POST", "/producers", || endpoint(batches::producers)),
    route("POST", "/topics/{topic}/batches", || {
        endpoint(batches::append)
    }),
    route("GET", "/topics/{topic}/batches", || {
        endpoint(fetch::batches)
    }),
    route("POST", "/topics/{topic}/fetch", || endpoint(fetch::batches)),
    route("GET", "/topics/{topic}/stream", || endpoint(stream::stream)),
    route("POST", "/topics/{topic}/stream", || {
        endpoint(stream::stream)
    }),
    route("GET", "/topics/{topic}/ws", || endpoint(ws::socket)),
    route("GET", "/topics/{topic}/last", || endpoint(last::last)),
    route("GET", "/topics/{topic}/browse", || endpoint(browse::browse)),
    route("POST", "/topics/{topic}/browse", || {
        endpoint(browse::browse)
    }),
    route("POST", "/mqtt/publish", || endpoint(mqtt_names::publish)),
    route("POST", "/mqtt/stream", || endpoint(mqtt_names::stream)),
    route("POST", "/transactions", || endpoint(transactions::transact)),
    route("GET", "/topics/{topic}/scheduled", || {
        endpoint(scheduled::list)
    }),
    route("DELETE", "/topics/{topic}/scheduled/{id}", || {
        endpoint(scheduled::cancel)
    }),
];

/// The routes for health checks. They need no login, and are served even if the connection limit has been reached.
pub(crate) const HEALTH_PATHS: [&str; 2] = ["/healthz", "/readyz"];

pub const fn route(method: &'static str, path: &'static str, endpoint: fn() -> Endpoint) -> Route {
    Route {
        method,
        path,
        endpoint,
    }
}

impl RouteTable {
    /// The table with only the routes of this crate, without those for administration.
    pub(crate) const DATA: Self = Self::with_admin(&[]);

    /// Returns the routes of this crate, followed by those for administration.
    pub const fn with_admin(admin: &'static [Route]) -> Self {
        Self { admin }
    }

    pub fn all(self) -> impl Iterator<Item = &'static Route> {
        DATA_ROUTES.iter().chain(self.admin)
    }

    /// Returns a 405 error whose `allow` header lists the other methods of this route. By default, the error message
    /// lists them too.
    pub(crate) fn not_allowed(
        self,
        method: &Method,
        path: &str,
        message: Option<&str>,
    ) -> HttpError {
        let methods = self.all().filter(|route| route.path == path);
        let methods = methods.flat_map(|route| match route.method {
            "GET" => &["GET", "HEAD"][..],
            _ => std::slice::from_ref(&route.method),
        });
        // A route that supports GET may still refuse a GET that comes from a browser link. In that case `allow` lists
        // neither GET nor HEAD.
        let reads = ["GET", "HEAD"];
        let has_get = self.all().any(|it| it.path == path && it.method == "GET");
        let is_read = has_get && reads.contains(&method.as_str());
        let is_refused =
            |name: &&&str| **name == method.as_str() || is_read && reads.contains(*name);
        let methods: Vec<&str> = methods.filter(|name| !is_refused(name)).copied().collect();
        let usual = || {
            format!(
                "this path does not accept {method}; use {}",
                methods.join(" or ")
            )
        };
        let message = message.map_or_else(usual, str::to_owned);
        let refusal = HttpError::new(ErrorCode::MethodNotAllowed, message);
        match HeaderValue::try_from(methods.join(",")) {
            Ok(methods) => refusal.with_header(header::ALLOW, methods),
            Err(_) => refusal,
        }
    }
}

/// Validates the host, transfer coding, path, query and origin of a request before it is routed.
pub(crate) fn check(
    request: &Parts,
    hosts: Option<&AllowedHosts>,
    allowed: &[Origin],
) -> Result<(), HttpError> {
    hosts.map_or(Ok(()), |hosts| hosts.check(request))?;
    check_transfer(&request.headers)?;
    check_path(&request.uri)?;
    check_query(&request.uri)?;
    cors::check(&request.headers, allowed)
}
