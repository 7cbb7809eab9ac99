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

use axum::routing::{delete, get, patch, post};
use door_http::route::{Route, RouteTable, route};
use door_http::{brokers, index, lists};

/// All routes of a node: the routes of the data path, and those of this crate. Pass the table to
/// [`door_http::handler`].
pub static ROUTES: RouteTable = RouteTable::with_admin(ADMIN_ROUTES);

static ADMIN_ROUTES: &[Route] = &[
    route("GET", "/admin/topics", lists::topics_handler),
    route("POST", "/admin/topics", || post(topics::create)),
    route("GET", "/admin/topics/{topic}", || get(topics::describe)),
    route("PATCH", "/admin/topics/{topic}", || {
        patch(topics::configure)
    }),
    route("DELETE", "/admin/topics/{topic}", || delete(topics::delete)),
    route("POST", "/admin/topics/{topic}/mode", || {
        post(topics::switch_mode)
    }),
    route("GET", "/admin/topics/{topic}/progress", || {
        get(progress::progress)
    }),
    route("POST", "/admin/topics/{topic}/delete-records", || {
        post(topics::delete_records)
    }),
    route("POST", "/admin/topics/{topic}/empty", || {
        post(topics::empty)
    }),
    route("POST", "/admin/topics/{topic}/preview", || {
        post(topics::preview)
    }),
    route("GET", "/admin/transactions", || get(transactions::list)),
    route("POST", "/admin/transactions/abort", || {
        post(transactions::abort)
    }),
    route("GET", "/admin/groups", lists::groups_handler),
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
    route("POST", "/admin/mqtt/sessions/delete-matching", || {
        post(mqtt::delete_matching)
    }),
    route("GET", "/admin/mqtt/retained", || get(mqtt::retained)),
    route("POST", "/admin/mqtt/retained", || {
        post(mqtt::retained_by_body)
    }),
    route("POST", "/admin/mqtt/retained/tree", || post(mqtt::tree)),
    route("POST", "/admin/mqtt/retained/read", || {
        post(mqtt::read_retained)
    }),
    route("POST", "/admin/mqtt/retained/delete", || {
        post(mqtt::delete_retained)
    }),
    route("GET", "/admin/nodes", || get(nodes::list)),
    route("DELETE", "/admin/nodes/{node}", || delete(nodes::remove)),
    route("POST", "/admin/nodes/{node}/drain", || post(nodes::drain)),
    route("POST", "/admin/nodes/{node}/activate", || {
        post(nodes::activate)
    }),
    route("POST", "/admin/nodes/{node}/confine", || {
        post(nodes::confine)
    }),
    route("POST", "/admin/nodes/{node}/unconfine", || {
        post(nodes::unconfine)
    }),
    route("POST", "/admin/nodes/{node}/replace", || {
        post(nodes::replace)
    }),
    route("GET", "/admin/stats", || get(stats::stats)),
    route("GET", "/admin/history", || get(history::history)),
    route("GET", "/admin/rates", || get(history::rates)),
    route("GET", "/admin/connections", || get(history::connections)),
    route("POST", "/admin/backup", || post(backup::call)),
    route("GET", "/admin/quotas", || get(quotas::list)),
    route("POST", "/admin/quotas", || post(quotas::change)),
    route("GET", "/admin/quotas/usage", || get(quotas::usage)),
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
    route("GET", "/admin/issuers", || get(issuers::list)),
    route("POST", "/admin/issuers", || post(issuers::set)),
    route("DELETE", "/admin/issuers/{issuer}", || {
        delete(issuers::delete)
    }),
    route("GET", "/admin/acls", || get(access::rules)),
    route("POST", "/admin/acls", || post(access::add_rule)),
    route("DELETE", "/admin/acls", || delete(access::remove_rule)),
    route("POST", "/admin/import", || post(access::import)),
    route("GET", "/whoami", || get(access::whoami)),
    route("GET", "/replicas/{topic}", || get(topics::replicas)),
    route("POST", "/internal/brokers", || post(brokers::receive)),
    route("GET", "/status", || get(status::status)),
    route("GET", "/metrics", metrics::handler),
    route("GET", "/healthz", || get(status::healthz)),
    route("GET", "/readyz", || get(status::readyz)),
    route("GET", "/openapi.json", || get(index::openapi)),
];
