//! The routes that describe the API.

use axum::http::header::HOST;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, StatusCode, Uri};

use crate::console;
use crate::door::Door;
use crate::input::NoQuery;
use crate::reply::{self, Reply};

const OPENAPI: &str = include_str!("../openapi.json");

/// `GET /`: a plain-text index with examples and all routes.
pub(crate) async fn index(door: Door, uri: Uri, headers: HeaderMap, _: NoQuery) -> Reply {
    let header = || headers.get(HOST)?.to_str().ok();
    let host = uri.authority().map(Authority::as_str).or_else(header);
    // The host is inserted into shell examples, so it must not contain characters that could close their quotes.
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.:[]".contains(&byte);
    let host = host.filter(|host| host.bytes().all(is_plain));

    let scheme = if door.tls_mode() == "required" {
        "https"
    } else {
        "http"
    };
    let url = format!("{scheme}://{}", host.unwrap_or("HOST"));

    let mut text = format!(
        "This is Hark. Try it:\n\n  \
         curl -d '{{\"topic\":\"hello\",\"message\":\"world\"}}' '{url}/publish'\n  \
         curl -N '{url}/topics/hello/stream?from=earliest'\n  \
         curl '{url}/status'\n\n",
    );
    if door.options().serves_console {
        text.push_str(&format!("The web console is at {url}{}\n\n", console::PATH));
    }
    text.push_str("All routes, described in /openapi.json:\n\n");
    for route in door.routes().all() {
        text.push_str(&format!("  {:<7}{}\n", route.method, route.path));
    }

    Ok(reply::plain(
        StatusCode::OK,
        "text/plain; charset=utf-8",
        text,
    ))
}

#[expect(clippy::unused_async, reason = "the router awaits every handler")]
pub async fn openapi(_: NoQuery) -> Reply {
    reply::encoded(OPENAPI)
}
