//! The route table, and the checks that apply to all routes.

use axum::Router;
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, Uri, header};
use axum::routing::{MethodRouter, delete, get, head, post};
use model::ErrorCode;

use crate::error::HttpError;
use crate::hosts::AllowedHosts;
use crate::input::{check_path, check_query, check_transfer};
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
    router: fn() -> MethodRouter,
}

static DATA_ROUTES: &[Route] = &[
    route("GET", "/", || get(index::index)),
    route("POST", "/publish", || post(publish::publish)),
    route("GET", "/poll", || get(poll::poll)),
    route("POST", "/poll", || post(poll::poll)),
    route("POST", "/subscribe", || post(groups::subscribe)),
    route("POST", "/unsubscribe", || post(groups::unsubscribe)),
    route("GET", "/topic-names", || get(lists::topic_names)),
    route("GET", "/subscribers", || get(subscriptions::list)),
    route("POST", "/commit", || post(groups::commit)),
    route("POST", "/take", || post(leases::take)),
    route("POST", "/ack", || post(leases::ack)),
    route("POST", "/nack", || post(leases::nack)),
    route("POST", "/extend", || post(leases::extend)),
    route("POST", "/reject", || post(leases::reject)),
    route("GET", "/topics", lists::topics_handler),
    route("POST", "/topics/{topic}/records", || post(publish::records)),
    route("HEAD", "/topics/{topic}/records", || head(publish::probe)),
    route("POST", "/producers", || post(batches::producers)),
    route("POST", "/topics/{topic}/batches", || post(batches::append)),
    route("GET", "/topics/{topic}/batches", || get(fetch::batches)),
    route("POST", "/topics/{topic}/fetch", || post(fetch::batches)),
    route("GET", "/topics/{topic}/stream", || get(stream::stream)),
    route("POST", "/topics/{topic}/stream", || post(stream::stream)),
    route("GET", "/topics/{topic}/ws", || get(ws::socket)),
    route("GET", "/topics/{topic}/last", || get(last::last)),
    route("GET", "/topics/{topic}/browse", || get(browse::browse)),
    route("POST", "/topics/{topic}/browse", || post(browse::browse)),
    route("POST", "/mqtt/publish", || post(mqtt_names::publish)),
    route("POST", "/mqtt/stream", || post(mqtt_names::stream)),
    route("POST", "/transactions", || post(transactions::transact)),
    route("GET", "/topics/{topic}/scheduled", || get(scheduled::list)),
    route("DELETE", "/topics/{topic}/scheduled/{id}", || {
        delete(scheduled::cancel)
    }),
];

/// The routes for health checks. They need no login, and are served even if the connection limit has been reached.
pub(crate) const HEALTH_PATHS: [&str; 2] = ["/healthz", "/readyz"];
pub(crate) const UNMATCHED: &str = "unmatched";

pub const fn route(
    method: &'static str,
    path: &'static str,
    router: fn() -> MethodRouter,
) -> Route {
    Route {
        method,
        path,
        router,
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

    pub(crate) fn router(self, origins: &[Origin]) -> Router {
        let table = self.all().fold(Router::new(), |router, route| {
            router.route(route.path, (route.router)())
        });
        let unknown = "this path does not exist; GET / lists all paths";
        let table = table
            .fallback(async move || HttpError::new(ErrorCode::NotFound, unknown))
            .method_not_allowed_fallback(async move |method: Method, uri: Uri| {
                self.not_allowed(&method, self.label(uri.path()), None)
            });
        // Add the CORS layer only if needed: each layer costs memory in every waiting request.
        let table = match origins {
            [] => table,
            allowed => table.layer(cors::layer(allowed)),
        };
        // Builds the handlers' services once, instead of for each request.
        table.with_state(())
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

    /// Returns the route pattern that `path` matches, as a metrics label. A router layer could provide it, but would cost a
    /// kilobyte in every waiting request.
    pub(crate) fn label(self, path: &str) -> &'static str {
        let matches = |pattern: &str| {
            let mut parts = path.as_bytes().split(|byte| *byte == b'/');
            let mut patterns = pattern.as_bytes().split(|byte| *byte == b'/');
            loop {
                match (patterns.next(), parts.next()) {
                    (None, None) => return true,
                    (Some(pattern), Some(part)) if pattern == part => {}
                    (Some(pattern), Some(part))
                        if pattern.starts_with(b"{") && !part.is_empty() => {}
                    _ => return false,
                }
            }
        };
        self.all()
            // No route starts with a parameter, so comparing the first letter rules out most routes.
            .filter(|route| route.path.as_bytes().get(1) == path.as_bytes().get(1))
            .find(|route| matches(route.path))
            .map_or(UNMATCHED, |route| route.path)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_label_of_a_path_is_its_route_pattern() {
        const ADMIN: &[Route] = &[route(
            "POST",
            "/admin/groups/{group}/reset",
            MethodRouter::new,
        )];
        let cases = [
            ("/", "/"),
            ("/poll", "/poll"),
            ("/topics", "/topics"),
            ("/topics/x/last", "/topics/{topic}/last"),
            ("/admin/groups/g/reset", "/admin/groups/{group}/reset"),
            ("/topics/", UNMATCHED),
            ("/topics//last", UNMATCHED),
            ("/topics/x/last/more", UNMATCHED),
            ("*", UNMATCHED),
        ];
        for (path, expected) in cases {
            assert_eq!(
                RouteTable::with_admin(ADMIN).label(path),
                expected,
                "{path}"
            );
        }
    }
}
