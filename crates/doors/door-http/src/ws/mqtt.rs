//! The upgrade to MQTT over WebSocket (MQTT 5, section 6). It needs no HTTP login, because the client logs in with CONNECT.

use std::sync::Arc;

use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Method, header};
use axum::response::Response;
use broker::{MqttReason, MqttRefusalEvent, MqttRefusedPacket};
use listener_http::Connection;
use listener_http::client_headers::forwarded_for;
use listener_http::websocket::{BinaryService, BinaryStream};
use model::{ErrorClass, ErrorCode};
use system::panics::contain;

use super::handshake::Handshake;
use crate::error::HttpError;

pub(crate) const PATH: &str = "/mqtt";
const SUBPROTOCOLS: [&str; 2] = ["mqtt", "mqttv3.1"];
const LOGGED_ORIGIN_BYTES_MAX: usize = 256;

/// Returns true if a request asks for MQTT over WebSocket. That is any request at [`PATH`], and a request at `/` that
/// asks for the MQTT subprotocol. Many clients use `/` by default.
pub(crate) fn is_requested(request: &Parts) -> bool {
    let is_mqtt = match request.uri.path() {
        PATH => true,
        "/" => subprotocol(&request.headers).is_some(),
        _ => false,
    };
    is_mqtt && request.method == Method::GET
}

/// Accepts the upgrade, and hands the connection to `service` once the response is sent.
pub(crate) fn upgrade(
    request: &mut Parts,
    from: &Arc<Connection>,
    service: &Arc<dyn BinaryService>,
) -> Result<Response, HttpError> {
    let (accept, upgraded) = Handshake::of(request)?.into_parts();
    let subprotocol = subprotocol(&request.headers).ok_or_else(|| {
        let why = "this path is for MQTT over WebSocket: the request lacks 'sec-websocket-protocol: mqtt'";
        HttpError::new(ErrorCode::WebsocketRequired, why)
    })?;
    let forwarded = forwarded_for(&request.headers).map(Vec::from).collect();
    let service = Arc::clone(service);
    let connection = Arc::clone(from);
    tasks::spawn(contain(async move {
        let Some(stream) = BinaryStream::after(upgraded).await else {
            return;
        };
        service.serve(stream, connection, forwarded).await;
    }));
    let mut response = Handshake::answer(accept);
    let echoed = HeaderValue::from_static(subprotocol);
    response
        .headers_mut()
        .insert(header::SEC_WEBSOCKET_PROTOCOL, echoed);
    Ok(response)
}

/// Logs and counts a refused request if it asks for MQTT. Browsers and most client libraries do not show the response
/// to the user.
pub(crate) fn log_refusal(
    door: &door::Door,
    request: &Parts,
    from: &Connection,
    refusal: &HttpError,
) {
    if subprotocol(&request.headers).is_none() {
        return;
    }
    let mut why = refusal.body().message.clone();
    if let Some(Ok(origin)) = request.headers.get(header::ORIGIN).map(HeaderValue::to_str) {
        let (origin, _) = origin.split_at(origin.len().min(LOGGED_ORIGIN_BYTES_MAX));
        why = format!("{why} (origin {origin})");
    }
    let visitor = door.visitor(from, None, None, forwarded_for(&request.headers));
    door.client().report_mqtt_refusal(MqttRefusalEvent {
        packet: MqttRefusedPacket::WebSocket,
        reason: match refusal.code().class() {
            ErrorClass::Denied => MqttReason::NotAuthorized,
            _ => MqttReason::ProtocolError,
        },
        client: None,
        user: None,
        address: Some(visitor.address),
        name: None,
        why: &why,
    });
}

/// Returns the first of the client's offered subprotocols that is a name for MQTT.
fn subprotocol(headers: &HeaderMap) -> Option<&'static str> {
    let values = headers.get_all(header::SEC_WEBSOCKET_PROTOCOL).iter();
    let mut offered = values
        .filter_map(|it| it.to_str().ok())
        .flat_map(|it| it.split(','));
    offered.find_map(|name| SUBPROTOCOLS.into_iter().find(|it| *it == name.trim()))
}

#[cfg(test)]
mod tests {
    use axum::http::Request;

    use super::*;

    #[test]
    fn the_path_and_the_subprotocol_select_mqtt() {
        let rows = [
            ("/mqtt", "mqtt", true, Some("mqtt")),
            (
                "/mqtt?client=a",
                "chat, mqttv3.1,mqtt",
                true,
                Some("mqttv3.1"),
            ),
            ("/mqtt", "chat", true, None),
            ("/", "mqtt", true, Some("mqtt")),
            ("/", "mqtt5", false, None),
            ("/topics/a/ws", "mqtt", false, Some("mqtt")),
        ];
        for (path, offered, is_mqtt, chosen) in rows {
            let request = Request::get(path).header(header::SEC_WEBSOCKET_PROTOCOL, offered);
            let (request, ()) = request.body(()).unwrap().into_parts();
            let found = (is_requested(&request), subprotocol(&request.headers));
            assert_eq!(found, (is_mqtt, chosen), "{path} {offered}");
        }
    }
}
