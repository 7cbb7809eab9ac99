//! Generates `openapi.json`, and tests that the committed file is current.
//!
//! Schemas and query parameters come from the Rust types and their doc comments, operations from the table in
//! [`operations`]. After changing either, run `UPDATE_EXPECT=1 cargo test -p door-http-admin --lib openapi`.

mod examples;
mod operation;
mod operations;
mod schemas;

use expect_test::expect_file;
use http_api::ErrorAnswer;
use serde_json::{Value, json};
use sorted::SortedSet;

use crate::ROUTES;

const INTRODUCTION: &str = "The HTTP API of a Hark node. Times are milliseconds since 1970-01-01 UTC, and sizes are \
    bytes. Unknown fields and query parameters are rejected. Errors are JSON with a stable code, except that malformed \
    HTTP and oversized request heads get a bare status. Request bodies may be compressed with gzip. Every GET route \
    also serves HEAD, which never waits for records and changes nothing. Cross-site browser requests are rejected, as \
    are requests for a dotted host name that is not one of the node's own.";

const ERRORS: &str = "The request failed. 400: invalid request. 401: login required. 403: missing right, or cross-site \
    request. 404: not found. 405: method not allowed. 408: the body arrived too slowly. 409: conflict. 413: too large. \
    415: unsupported content type or compression. 426: not a WebSocket handshake. 500: internal error. 501: a transfer \
    coding other than `chunked`. 503: temporarily unavailable, with `retry-after`.";

/// Keys that are printed first, in this order. All others follow alphabetically.
const LEADING_KEYS: &str = "openapi info tags paths operationId summary name in type description";

fn document() -> Value {
    let mut paths = json!({});
    let mut tags = Vec::new();
    for (tag, operations) in operations::by_tag() {
        tags.push(json!({"name": tag}));
        for mut operation in operations {
            operation.json["tags"] = json!([tag]);
            paths[operation.path][operation.method.to_lowercase()] = operation.json;
        }
    }

    let error = json!({"application/json": {"schema": schemas::reference::<ErrorAnswer>()}});
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Hark",
            "version": env!("CARGO_PKG_VERSION"),
            "license": {"name": env!("CARGO_PKG_LICENSE"), "identifier": env!("CARGO_PKG_LICENSE")},
            "description": INTRODUCTION,
        },
        "tags": tags,
        "security": operation::logins(&[]),
        "paths": paths,
        "components": {
            "schemas": examples::all().into_definitions(),
            "responses": {"Error": {"description": ERRORS, "content": error}},
            "securitySchemes": {
                "password": {"type": "http", "scheme": "basic"},
                "token": {"type": "http", "scheme": "bearer"},
                "certificate": {"type": "mutualTLS"},
                "tokenInQuery": {"type": "apiKey", "in": "query", "name": "access_token"},
            },
        },
    })
}

/// Formats JSON for readable diffs, with one line for each parameter, response and property. `key` is the key of
/// `value` in its parent, and empty in an array. Operations and schemas are at depth 3.
fn render(key: &str, value: &Value, depth: usize) -> String {
    let is_expanded = match depth {
        0..=3 => value.is_object() && !matches!(key, "" | "license"),
        4 => matches!(key, "parameters" | "responses" | "properties" | "oneOf"),
        _ => false,
    };

    let (open, close, entries): (_, _, Vec<String>) = match value {
        Value::Object(object) => {
            let mut entries = Vec::from_iter(object);
            let rank = |key: &str| LEADING_KEYS.split(' ').position(|leading| leading == key);
            entries.sort_by_key(|(key, _)| rank(key).unwrap_or(usize::MAX));
            let entries = entries
                .into_iter()
                .map(|(key, value)| format!("{}: {}", json!(key), render(key, value, depth + 1)));
            ('{', '}', entries.collect())
        }
        Value::Array(array) => {
            let entries = array.iter().map(|value| render("", value, depth + 1));
            ('[', ']', entries.collect())
        }
        scalar => return scalar.to_string(),
    };

    if !is_expanded || entries.is_empty() {
        return format!("{open}{}{close}", entries.join(", "));
    }
    let indent = "  ".repeat(depth);
    let entries = entries.join(&format!(",\n{indent}  "));
    format!("{open}\n{indent}  {entries}\n{indent}{close}")
}

#[test]
fn the_committed_openapi_document_is_up_to_date() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../door-http/openapi.json");
    expect_file![path].assert_eq(&(render("document", &document(), 0) + "\n"));
}

#[test]
fn the_documented_operations_are_exactly_the_routes() {
    let operations = operations::by_tag().into_iter().flat_map(|(_, list)| list);
    let mut described = Vec::from_iter(operations.map(|it| (it.method, it.path)));
    described.sort_unstable();
    let routes = SortedSet::from_iter(ROUTES.all().map(|route| (route.method, route.path)));
    assert_eq!(described, Vec::from_iter(routes));
}

#[test]
fn every_reference_resolves() {
    let document = document();
    let mut pending = vec![&document];
    while let Some(value) = pending.pop() {
        if let Some(Value::String(target)) = value.get("$ref") {
            let pointer = target.strip_prefix('#').unwrap();
            assert!(document.pointer(pointer).is_some(), "{target}");
        }
        match value {
            Value::Object(object) => pending.extend(object.values()),
            Value::Array(array) => pending.extend(array),
            _ => {}
        }
    }
}
