//! The HTTP door's routes for administration and monitoring. Each family of routes has its own file.
//!
//! Release builds compile this crate without optimisation, so the data path must not call into it.

mod access;
mod backup;
mod convert;
mod groups;
mod history;
mod issuers;
mod metrics;
mod mqtt;
mod nodes;
#[cfg(test)]
mod openapi;
mod progress;
mod queues;
mod quotas;
mod stats;
mod status;
#[cfg(feature = "testing")]
pub mod testing;
mod topics;
mod transactions;

use door_http::route::{Route, RouteTable, route};
use door_http::router::endpoint;
use door_http::{brokers, index, lists};

/// All routes of a node: the routes of the data path, and those of this crate. Pass the table to
/// [`door_http::handler`].
pub static ROUTES: RouteTable = RouteTable::with_admin(ADMIN_ROUTES);

static ADMIN_ROUTES: &[Route] = &[
    route("GET", "/admin/topics", lists::topics_endpoint),
    route("POST", "/admin/topics", || endpoint(topics::create)),
    route("GET", "/admin/topics/{topic}", || {
        endpoint(topics::describe)
    }),
    route("PATCH", "/admin/topics/{topic}", || {
        endpoint(topics::configure)
    }),
    route("DELETE", "/admin/topics/{topic}", || {
        endpoint(topics::delete)
    }),
    route("POST", "/admin/topics/{topic}/mode", || {
        endpoint(topics::switch_mode)
    }),
    route("GET", "/admin/topics/{topic}/progress", || {
        endpoint(progress::progress)
    }),
    route("POST", "/admin/topics/{topic}/delete-records", || {
        endpoint(topics::delete_records)
    }),
    route("POST", "/admin/topics/{topic}/empty", || {
        endpoint(topics::empty)
    }),
    route("POST", "/admin/topics/{topic}/preview", || {
        endpoint(topics::preview)
    }),
    route("GET", "/admin/transactions", || {
        endpoint(transactions::list)
    }),
    route("POST", "/admin/transactions/abort", || {
        endpoint(transactions::abort)
    }),
    route("GET", "/admin/groups", lists::groups_endpoint),
    route("GET", "/admin/groups/{group}", || {
        endpoint(groups::describe)
    }),
    route("DELETE", "/admin/groups/{group}", || {
        endpoint(groups::delete)
    }),
    route("POST", "/admin/groups/{group}/reset", || {
        endpoint(groups::reset)
    }),
    route("POST", "/admin/groups", || endpoint(queues::create)),
    route("PATCH", "/admin/groups/{group}", || {
        endpoint(queues::configure)
    }),
    route("GET", "/admin/groups/{group}/messages", || {
        endpoint(queues::messages)
    }),
    route("POST", "/admin/groups/{group}/purge", || {
        endpoint(queues::purge)
    }),
    route("POST", "/admin/groups/{group}/redrive", || {
        endpoint(queues::redrive)
    }),
    route("POST", "/admin/groups/{group}/discard", || {
        endpoint(queues::discard_chosen)
    }),
    route("DELETE", "/admin/groups/{group}/failed", || {
        endpoint(queues::discard)
    }),
    route("GET", "/admin/mqtt/sessions", || endpoint(mqtt::sessions)),
    route("POST", "/admin/mqtt/sessions", || {
        endpoint(mqtt::sessions_by_body)
    }),
    route("POST", "/admin/mqtt/sessions/describe", || {
        endpoint(mqtt::describe)
    }),
    route("POST", "/admin/mqtt/sessions/delete", || {
        endpoint(mqtt::delete)
    }),
    route("POST", "/admin/mqtt/sessions/delete-matching", || {
        endpoint(mqtt::delete_matching)
    }),
    route("GET", "/admin/mqtt/retained", || endpoint(mqtt::retained)),
    route("POST", "/admin/mqtt/retained", || {
        endpoint(mqtt::retained_by_body)
    }),
    route("POST", "/admin/mqtt/retained/tree", || endpoint(mqtt::tree)),
    route("POST", "/admin/mqtt/retained/read", || {
        endpoint(mqtt::read_retained)
    }),
    route("POST", "/admin/mqtt/retained/delete", || {
        endpoint(mqtt::delete_retained)
    }),
    route("GET", "/admin/nodes", || endpoint(nodes::list)),
    route("DELETE", "/admin/nodes/{node}", || endpoint(nodes::remove)),
    route("POST", "/admin/nodes/{node}/drain", || {
        endpoint(nodes::drain)
    }),
    route("POST", "/admin/nodes/{node}/activate", || {
        endpoint(nodes::activate)
    }),
    route("POST", "/admin/nodes/{node}/confine", || {
        endpoint(nodes::confine)
    }),
    route("POST", "/admin/nodes/{node}/unconfine", || {
        endpoint(nodes::unconfine)
    }),
    route("POST", "/admin/nodes/{node}/replace", || {
        endpoint(nodes::replace)
    }),
    route("GET", "/admin/stats", || endpoint(stats::stats)),
    route("GET", "/admin/history", || endpoint(history::history)),
    route("GET", "/admin/rates", || endpoint(history::rates)),
    route("GET", "/admin/connections", || {
        endpoint(history::connections)
    }),
    route("POST", "/admin/backup", || endpoint(backup::call)),
    route("GET", "/admin/quotas", || endpoint(quotas::list)),
    route("POST", "/admin/quotas", || endpoint(quotas::change)),
    route("GET", "/admin/quotas/usage", || endpoint(quotas::usage)),
    route("GET", "/admin/users", || endpoint(access::users)),
    route("POST", "/admin/users", || endpoint(access::add_user)),
    route("PATCH", "/admin/users/{user}", || {
        endpoint(access::change_user)
    }),
    route("DELETE", "/admin/users/{user}", || {
        endpoint(access::delete_user)
    }),
    route("POST", "/admin/users/{user}/tokens", || {
        endpoint(access::add_token)
    }),
    route("DELETE", "/admin/users/{user}/tokens", || {
        endpoint(access::revoke_token)
    }),
    route("GET", "/admin/issuers", || endpoint(issuers::list)),
    route("POST", "/admin/issuers", || endpoint(issuers::set)),
    route("DELETE", "/admin/issuers/{issuer}", || {
        endpoint(issuers::delete)
    }),
    route("GET", "/admin/acls", || endpoint(access::rules)),
    route("POST", "/admin/acls", || endpoint(access::add_rule)),
    route("DELETE", "/admin/acls", || endpoint(access::remove_rule)),
    route("POST", "/admin/import", || endpoint(access::import)),
    route("GET", "/whoami", || endpoint(access::whoami)),
    route("GET", "/replicas/{topic}", || endpoint(topics::replicas)),
    route("POST", "/internal/brokers", || endpoint(brokers::receive)),
    route("GET", "/status", || endpoint(status::status)),
    route("GET", "/metrics", metrics::cached_endpoint),
    route("GET", "/healthz", || endpoint(status::healthz)),
    route("GET", "/readyz", || endpoint(status::readyz)),
    route("GET", "/openapi.json", || endpoint(index::openapi)),
];
