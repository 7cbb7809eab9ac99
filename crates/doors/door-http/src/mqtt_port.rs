//! HTTP on an MQTT port: the upgrade to MQTT over WebSocket at any path, and nothing else.
//!
//! Devices send arbitrary `Host` and `Origin` headers, so only requests from browsers are checked. A web page that the
//! client port would refuse may still connect here and log in with a password or token, as a dashboard does. The
//! exception is a node without users: it refuses such a page, because it would check no password.

use std::sync::Arc;

use axum::extract::Request;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, header};
use axum::response::{IntoResponse as _, Response};
use broker::LoginMode;
use futures_util::future::{BoxFuture, ready};
use listener::LimitError;
use listener_http::websocket::BinaryService;
use listener_http::{Connection, Handler};
use model::ErrorCode;

use crate::error::HttpError;
use crate::hosts::AllowedHosts;
use crate::ws::mqtt;
use crate::{Origin, ServerOptions, cors};

struct MqttPort {
    door: door::Door,
    service: Arc<dyn BinaryService>,
    hosts: AllowedHosts,
    origins: Vec<Origin>,
}

pub fn mqtt_port_handler(
    door: door::Door,
    service: Arc<dyn BinaryService>,
    options: &ServerOptions,
) -> Arc<dyn Handler> {
    Arc::new(MqttPort {
        door,
        service,
        hosts: AllowedHosts::new(&options.hosts),
        origins: options.origins.clone(),
    })
}

impl Handler for MqttPort {
    fn handle(&self, request: Request, from: &Arc<Connection>) -> BoxFuture<'static, Response> {
        let (mut parts, _) = request.into_parts();
        let response = self.upgrade(&mut parts, from).unwrap_or_else(|refusal| {
            mqtt::log_refusal(&self.door, &parts, from, &refusal);
            last_response(refusal)
        });
        Box::pin(ready(response))
    }

    fn refuse(&self, why: LimitError, _: &HeaderMap) -> Response {
        last_response(why.into())
    }
}

impl MqttPort {
    fn upgrade(&self, request: &mut Parts, from: &Arc<Connection>) -> Result<Response, HttpError> {
        if !request.headers.contains_key(header::SEC_WEBSOCKET_KEY) {
            let why = "this port is for MQTT, also over WebSocket; send HTTP requests to the client port, 7070 by default";
            return Err(HttpError::new(ErrorCode::WebsocketRequired, why));
        }
        if let Err(refusal) = self.check_page(request, from) {
            if self.door.client().login_mode() == LoginMode::Off {
                return Err(refusal);
            }
            from.activity.mark_as_foreign_page();
        }
        mqtt::upgrade(request, from, &self.service)
    }

    /// Rejects a browser's request if it comes from a page of another site, or if DNS rebinding may have disguised the
    /// page's origin.
    fn check_page(&self, request: &Parts, from: &Connection) -> Result<(), HttpError> {
        let headers = &request.headers;
        let origin = headers.get(header::ORIGIN);
        if !cors::is_browser(headers) || origin.is_none_or(|it| cors::is_allowed(it, &self.origins))
        {
            return Ok(());
        }
        cors::check(headers, &[])?;
        // With TLS no host check is needed, because the browser has matched the host name against the certificate.
        if from.is_encrypted {
            Ok(())
        } else {
            self.hosts.check(request)
        }
    }
}

/// Builds an error response that also closes the connection, so that the connection does not keep the slot of an HTTP client.
fn last_response(refusal: HttpError) -> Response {
    let close = HeaderValue::from_static("close");
    let mut response = refusal.into_response();
    response.headers_mut().insert(header::CONNECTION, close);
    response
}
