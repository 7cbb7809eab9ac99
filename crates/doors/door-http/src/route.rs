//! The route table, and the checks that apply to all routes.

use axum::Router;
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, Uri, header};
use axum::routing::{MethodRouter, delete, get, patch, post};
use model::ErrorCode;

use crate::Origin;
use crate::error::HttpError;
use crate::hosts::Hosts;
use crate::input::{check_path, check_query, check_transfer};
use crate::{
    access, admin, backup, batches, brokers, browse, cors, fetch, groups, history, leases, lists,
    metrics, mqtt, nodes, poll, progress, publish, queues, scheduled, stats, status, stream,
    subscriptions, transactions, ws,
};

pub(crate) struct Route {
    /// In upper case.
    pub(crate) method: &'static str,
    /// With parameters in braces, as in the OpenAPI file.
    pub(crate) path: &'static str,
    router: fn() -> MethodRouter,
}

/// All routes. The router, the index page and the OpenAPI test read this table.
pub(crate) const ROUTES: &[Route] = &[
    route("GET", "/", || get(status::index)),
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
    route("GET", "/topics", || get(lists::topics)),
    route("POST", "/topics/{topic}/records", || post(publish::records)),
    route("POST", "/producers", || post(batches::producers)),
    route("POST", "/topics/{topic}/batches", || post(batches::append)),
    route("GET", "/topics/{topic}/batches", || get(fetch::batches)),
    route("POST", "/topics/{topic}/fetch", || post(fetch::batches)),
    route("GET", "/topics/{topic}/stream", || get(stream::stream)),
    route("POST", "/topics/{topic}/stream", || post(stream::stream)),
    route("GET", "/topics/{topic}/ws", || get(ws::socket)),
    route("GET", "/topics/{topic}/last", || get(admin::last)),
    route("GET", "/topics/{topic}/browse", || get(browse::browse)),
    route("POST", "/topics/{topic}/browse", || post(browse::browse)),
    route("POST", "/transactions", || post(transactions::transact)),
    route("GET", "/topics/{topic}/scheduled", || get(scheduled::list)),
    route("DELETE", "/topics/{topic}/scheduled/{id}", || {
        delete(scheduled::cancel)
    }),
    route("GET", "/admin/topics", || get(lists::topics)),
    route("POST", "/admin/topics", || post(admin::create)),
    route("GET", "/admin/topics/{topic}", || get(admin::describe)),
    route("PATCH", "/admin/topics/{topic}", || patch(admin::configure)),
    route("DELETE", "/admin/topics/{topic}", || delete(admin::delete)),
    route("POST", "/admin/topics/{topic}/mode", || {
        post(admin::switch_mode)
    }),
    route("GET", "/admin/topics/{topic}/progress", || {
        get(progress::progress)
    }),
    route("POST", "/admin/topics/{topic}/delete-records", || {
        post(admin::delete_records)
    }),
    route("POST", "/admin/topics/{topic}/empty", || post(admin::empty)),
    route("POST", "/admin/topics/{topic}/preview", || {
        post(admin::preview)
    }),
    route("GET", "/admin/transactions", || get(transactions::list)),
    route("POST", "/admin/transactions/abort", || {
        post(transactions::abort)
    }),
    route("GET", "/admin/groups", || get(lists::groups)),
    route("GET", "/admin/groups/{group}", || get(groups::describe)),
    route("DELETE", "/admin/groups/{group}", || delete(groups::delete)),
    route("POST", "/admin/groups/{group}/reset", || {
        post(groups::reset)
    }),
    route("POST", "/admin/groups", || post(queues::create)),
    route("PATCH", "/admin/groups/{group}", || {
        patch(queues::configure)
    }),
    route("GET", "/admin/groups/{group}/messages", || {
        get(queues::messages)
    }),
    route("POST", "/admin/groups/{group}/purge", || {
        post(queues::purge)
    }),
    route("POST", "/admin/groups/{group}/redrive", || {
        post(queues::redrive)
    }),
    route("POST", "/admin/groups/{group}/discard", || {
        post(queues::discard_chosen)
    }),
    route("DELETE", "/admin/groups/{group}/failed", || {
        delete(queues::discard)
    }),
    route("GET", "/admin/mqtt/sessions", || get(mqtt::sessions)),
    route("POST", "/admin/mqtt/sessions", || {
        post(mqtt::sessions_by_body)
    }),
    route("POST", "/admin/mqtt/sessions/describe", || {
        post(mqtt::describe)
    }),
    route("POST", "/admin/mqtt/sessions/delete", || post(mqtt::delete)),
    route("GET", "/admin/mqtt/retained", || get(mqtt::retained)),
    route("POST", "/admin/mqtt/retained", || {
        post(mqtt::retained_by_body)
    }),
    route("GET", "/admin/nodes", || get(nodes::list)),
    route("DELETE", "/admin/nodes/{node}", || delete(nodes::remove)),
    route("POST", "/admin/nodes/{node}/drain", || post(nodes::drain)),
    route("POST", "/admin/nodes/{node}/activate", || {
        post(nodes::activate)
    }),
    route("POST", "/admin/nodes/{node}/replace", || {
        post(nodes::replace)
    }),
    route("GET", "/admin/stats", || get(stats::stats)),
    route("GET", "/admin/history", || get(history::history)),
    route("GET", "/admin/rates", || get(history::rates)),
    route("GET", "/admin/connections", || get(history::connections)),
    route("POST", "/admin/backup", || post(backup::call)),
    route("GET", "/admin/users", || get(access::users)),
    route("POST", "/admin/users", || post(access::add_user)),
    route("PATCH", "/admin/users/{user}", || {
        patch(access::change_user)
    }),
    route("DELETE", "/admin/users/{user}", || {
        delete(access::delete_user)
    }),
    route("POST", "/admin/users/{user}/tokens", || {
        post(access::add_token)
    }),
    route("DELETE", "/admin/users/{user}/tokens", || {
        delete(access::revoke_token)
    }),
    route("GET", "/admin/acls", || get(access::rules)),
    route("POST", "/admin/acls", || post(access::add_rule)),
    route("DELETE", "/admin/acls", || delete(access::remove_rule)),
    route("GET", "/whoami", || get(access::whoami)),
    route("GET", "/replicas/{topic}", || get(admin::replicas)),
    route("POST", "/internal/brokers", || post(brokers::receive)),
    route("GET", "/status", || get(status::status)),
    route("GET", "/metrics", || get(metrics::metrics)),
    route("GET", "/healthz", || get(status::healthz)),
    route("GET", "/readyz", || get(status::readyz)),
    route("GET", "/openapi.json", || get(status::openapi)),
];

/// Routes for monitors. They need no login, and are served beyond the connection limit.
pub(crate) const HEALTH_PATHS: [&str; 2] = ["/healthz", "/readyz"];
const UNMATCHED: &str = "unmatched";

const fn route(method: &'static str, path: &'static str, router: fn() -> MethodRouter) -> Route {
    Route {
        method,
        path,
        router,
    }
}

pub(crate) fn router(origins: &[Origin]) -> Router {
    let table = ROUTES.iter().fold(Router::new(), |router, route| {
        router.route(route.path, (route.router)())
    });
    let unknown = "this path does not exist; GET / lists all paths";
    let table = table
        .fallback(async move || HttpError::new(ErrorCode::NotFound, unknown))
        .method_not_allowed_fallback(async |method: Method, uri: Uri| {
            let message = "this path does not accept this method";
            not_allowed(&method, label(uri.path()), message)
        });
    // Add the CORS layer only if needed: each layer costs memory in every waiting request.
    let table = match origins {
        [] => table,
        allowed => table.layer(cors::layer(allowed)),
    };
    // Builds the handlers' services once, instead of for each request.
    table.with_state(())
}

/// Returns a 405 error whose `allow` header lists the other methods of this route.
pub(crate) fn not_allowed(method: &Method, path: &str, message: &str) -> HttpError {
    let methods = ROUTES.iter().filter(|route| route.path == path);
    let methods = methods.flat_map(|route| match route.method {
        "GET" => &["GET", "HEAD"][..],
        _ => std::slice::from_ref(&route.method),
    });
    // A route that has GET may still refuse it to a browser link. `allow` then lists neither GET nor HEAD.
    let reads = ["GET", "HEAD"];
    let is_read = reads.contains(&method.as_str());
    let is_refused = |name: &&&str| **name == method.as_str() || is_read && reads.contains(*name);
    let methods: Vec<&str> = methods.filter(|name| !is_refused(name)).copied().collect();
    let refusal = HttpError::new(ErrorCode::MethodNotAllowed, message);
    match HeaderValue::try_from(methods.join(",")) {
        Ok(methods) => refusal.with_header(header::ALLOW, methods),
        Err(_) => refusal,
    }
}

/// Validates the host, transfer coding, path, query and origin of a request before it is routed.
pub(crate) fn check(
    request: &Parts,
    hosts: Option<&Hosts>,
    allowed: &[Origin],
) -> Result<(), HttpError> {
    hosts.map_or(Ok(()), |hosts| hosts.check(request))?;
    check_transfer(&request.headers)?;
    check_path(&request.uri)?;
    check_query(&request.uri)?;
    cors::check(&request.headers, allowed)
}

/// Returns the route pattern that `path` matches, as a metrics label. A router layer could provide it, but would cost a
/// kilobyte in every waiting request.
pub(crate) fn label(path: &str) -> &'static str {
    let matches = |pattern: &str| {
        let mut parts = path.as_bytes().split(|byte| *byte == b'/');
        let mut patterns = pattern.as_bytes().split(|byte| *byte == b'/');
        loop {
            match (patterns.next(), parts.next()) {
                (None, None) => return true,
                (Some(pattern), Some(part)) if pattern == part => {}
                (Some(pattern), Some(part)) if pattern.starts_with(b"{") && !part.is_empty() => {}
                _ => return false,
            }
        }
    };
    ROUTES
        .iter()
        // No route starts with a parameter, so the first letter rules out most.
        .filter(|route| route.path.as_bytes().get(1) == path.as_bytes().get(1))
        .find(|route| matches(route.path))
        .map_or(UNMATCHED, |route| route.path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_label_of_a_path_is_its_route_pattern() {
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
            assert_eq!(label(path), expected, "{path}");
        }
    }
}
