//! The routes for MQTT sessions and retained messages. Client ids and names may exceed the limit of a URL, so every route takes
//! a body.

use broker::MqttSessionSummary as Summary;
use door_http::door::Door;
use door_http::error::HttpError;
use door_http::input::{Json, NoQuery, Query};
use door_http::reply::{self, Reply};
use http_api::{
    MqttCoordinatorOutage, MqttDeletedAnswer, MqttRetainedAnswer, MqttRetainedMessage,
    MqttRetainedRequest, MqttSessionAnswer, MqttSessionRequest, MqttSessionSummary,
    MqttSessionsAnswer, MqttSessionsRequest, MqttSubscription, MqttTopicLag,
};
use wire::mqtt::{ALL_LEVELS, Filter};

const PAGE_DEFAULT: usize = 100;

/// `GET /admin/mqtt/sessions`
pub(crate) async fn sessions(door: Door, Query(request): Query<MqttSessionsRequest>) -> Reply {
    let prefix = request.prefix.unwrap_or_default();
    let max = request.max.unwrap_or(PAGE_DEFAULT);
    let list = door
        .client()
        .mqtt_sessions(prefix, request.after, max)
        .await?;
    let unavailable = list.unavailable.into_iter();
    let unavailable = unavailable.map(|(partition, why)| MqttCoordinatorOutage {
        partition: partition.map(|it| it.0),
        reason: broker::with_node_names(&why),
    });
    reply::ok(&MqttSessionsAnswer {
        sessions: list.sessions.iter().map(summary).collect(),
        next: list.next,
        unavailable: unavailable.collect(),
    })
}

/// `POST /admin/mqtt/sessions`
pub(crate) async fn sessions_by_body(
    door: Door,
    _: NoQuery,
    Json(request, _memory): Json<MqttSessionsRequest>,
) -> Reply {
    sessions(door, Query(request)).await
}

/// `POST /admin/mqtt/sessions/describe`
pub(crate) async fn describe(
    door: Door,
    _: NoQuery,
    Json(request, _memory): Json<MqttSessionRequest>,
) -> Reply {
    let session = door.client().mqtt_session(&request.client_id).await?;
    let subscriptions = session.subscriptions.iter().map(|it| MqttSubscription {
        filter: it.filter.to_string(),
        qos: it.options.qos as u16,
    });
    let topics = session.lags.iter().map(|(topic, lag)| MqttTopicLag {
        topic: topic.to_string(),
        lag: *lag,
    });
    reply::ok(&MqttSessionAnswer {
        session: summary(&session.summary),
        will_topic: session.will_name.as_deref().map(str::to_owned),
        subscriptions: subscriptions.collect(),
        open_outgoing: session.outgoing as u64,
        open_incoming: session.incoming as u64,
        topics: topics.collect(),
    })
}

/// `POST /admin/mqtt/sessions/delete`
pub(crate) async fn delete(
    door: Door,
    _: NoQuery,
    Json(request, _memory): Json<MqttSessionRequest>,
) -> Reply {
    let confirmed = door
        .client()
        .delete_mqtt_session(&request.client_id)
        .await?;
    reply::ok(&MqttDeletedAnswer {
        deleted: request.client_id,
        confirmed,
    })
}

/// `GET /admin/mqtt/retained`
pub(crate) async fn retained(door: Door, Query(request): Query<MqttRetainedRequest>) -> Reply {
    let filter = request.filter.as_deref().unwrap_or(ALL_LEVELS);
    let filter = filter
        .parse::<Filter>()
        .map_err(HttpError::invalid_request)?;
    let max = request.max.unwrap_or(PAGE_DEFAULT);
    let list = door
        .client()
        .mqtt_retained(filter, request.after, max)
        .await?;
    let messages = list.messages.into_iter();
    let messages = messages.map(|(topic, it)| MqttRetainedMessage {
        name: it.name,
        topic: topic.to_string(),
        bytes: it.size.into(),
        timestamp: it.timestamp.as_millis(),
    });
    reply::ok(&MqttRetainedAnswer {
        messages: messages.collect(),
        next: list.next,
        unavailable: list.unavailable.iter().map(ToString::to_string).collect(),
    })
}

/// `POST /admin/mqtt/retained`
pub(crate) async fn retained_by_body(
    door: Door,
    _: NoQuery,
    Json(request, _memory): Json<MqttRetainedRequest>,
) -> Reply {
    retained(door, Query(request)).await
}

fn summary(session: &Summary) -> MqttSessionSummary {
    let since = session.offline_since.unwrap_or(session.connected_at);
    MqttSessionSummary {
        client_id: session.client.to_string(),
        user: session.user.as_deref().map(str::to_owned),
        online: session.offline_since.is_none(),
        node: session.node.0,
        since: since.as_millis(),
        expiry_ms: session.lifetime().map(door::millis),
        subscription_count: session.subscriptions as u64,
    }
}
