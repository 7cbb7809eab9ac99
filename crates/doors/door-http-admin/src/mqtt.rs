//! The routes for MQTT sessions and retained messages. Client ids and MQTT names may be too long for a URL, so every
//! operation has a POST route that takes its parameters in the body.

use std::time::Duration;

use broker::{MqttRetainedScope, MqttSessionFilter, MqttSessionSummary as Summary};
use door_http::door::Door;
use door_http::error::HttpError;
use door_http::input::{Json, NoQuery, Query};
use door_http::reply::{self, Reply};
use http_api::{
    MqttCoordinatorOutage, MqttDeletedAnswer, MqttNameRequest, MqttRetainedAnswer,
    MqttRetainedDeletedAnswer, MqttRetainedMessage, MqttRetainedRequest, MqttSessionAnswer,
    MqttSessionQuery, MqttSessionRequest, MqttSessionSummary, MqttSessionsAnswer,
    MqttSessionsDeletedAnswer, MqttSubscription, MqttTopicLag, MqttTreeAnswer, MqttTreeRequest,
    NodeRef, RecordAnswer, record_answer,
};
use model::PartitionIndex;
use wire::mqtt::{ALL_LEVELS, Filter};

const PAGE_DEFAULT: usize = 100;
const LOGGED_CHARS_MAX: usize = 200;

/// `GET /admin/mqtt/sessions`
pub(crate) async fn sessions(door: Door, Query(query): Query<MqttSessionQuery>) -> Reply {
    let filter = session_filter(&door, &query)?;
    let max = query.max.unwrap_or(PAGE_DEFAULT);
    let list = door
        .client()
        .mqtt_sessions(filter, query.after, max)
        .await?;
    reply::ok(&MqttSessionsAnswer {
        sessions: list.sessions.iter().map(summary).collect(),
        next: list.next,
        unavailable: outages(list.unavailable),
    })
}

/// `POST /admin/mqtt/sessions`
pub(crate) async fn sessions_by_body(
    door: Door,
    _: NoQuery,
    Json(request, _memory): Json<MqttSessionQuery>,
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
    let endpoint = session.info.endpoint;
    let last_disconnect = session.info.last_disconnect;
    reply::ok(&MqttSessionAnswer {
        session: summary(&session.summary),
        address: endpoint.and_then(|it| Some(it.address?.to_string())),
        protocol: endpoint.map(|it| it.protocol.as_str().to_owned()),
        keep_alive_seconds: endpoint.map(|it| it.keep_alive_seconds),
        last_disconnect_at: last_disconnect.map(|it| it.at.as_millis()),
        last_disconnect_reason: last_disconnect.map(|it| it.reason.as_str().to_owned()),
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

/// `POST /admin/mqtt/sessions/delete-matching`
pub(crate) async fn delete_matching(
    door: Door,
    _: NoQuery,
    Json(query, _memory): Json<MqttSessionQuery>,
) -> Reply {
    let filter = session_filter(&door, &query)?;
    let max = query.max.unwrap_or(PAGE_DEFAULT);
    let described = conditions(&filter);
    let result = door
        .client()
        .delete_mqtt_sessions(filter, &described, query.after, max)
        .await?;
    reply::ok(&MqttSessionsDeletedAnswer {
        deleted: result.deleted,
        unconfirmed: result.unconfirmed,
        next: result.next,
        unavailable: outages(result.unavailable),
    })
}

/// `GET /admin/mqtt/retained`
pub(crate) async fn retained(door: Door, Query(request): Query<MqttRetainedRequest>) -> Reply {
    let filter = parse_filter(request.filter.as_deref().unwrap_or(ALL_LEVELS))?;
    let scope = MqttRetainedScope::Matching(filter);
    let page = retained_page(&door, scope, request.after, request.max).await?;
    reply::ok(&MqttRetainedAnswer {
        messages: page.messages,
        next: page.next,
        unavailable: page.unavailable,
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

/// `POST /admin/mqtt/retained/tree`
pub(crate) async fn tree(
    door: Door,
    _: NoQuery,
    Json(request, _memory): Json<MqttTreeRequest>,
) -> Reply {
    let scope = MqttRetainedScope::Children(request.prefix.unwrap_or_default());
    reply::ok(&retained_page(&door, scope, request.after, request.max).await?)
}

/// `POST /admin/mqtt/retained/read`
pub(crate) async fn read_retained(
    door: Door,
    _: NoQuery,
    Json(request, _memory): Json<MqttNameRequest>,
) -> Reply {
    let record = door.client().read_mqtt_retained(request.name).await?;
    reply::ok(&RecordAnswer {
        topic: record.topic.as_ref().map(|it| it.as_str().into()),
        ..record_answer(&record.delivered)
    })
}

/// `POST /admin/mqtt/retained/delete`
pub(crate) async fn delete_retained(
    door: Door,
    _: NoQuery,
    Json(request, _memory): Json<MqttRetainedRequest>,
) -> Reply {
    let missing =
        || HttpError::invalid_request("give the MQTT name or filter to delete in 'filter'");
    let filter = parse_filter(&request.filter.ok_or_else(missing)?)?;
    let max = request.max.unwrap_or(PAGE_DEFAULT);
    let result = door
        .client()
        .delete_mqtt_retained(filter, request.after, max)
        .await?;
    reply::ok(&MqttRetainedDeletedAnswer {
        deleted: result.deleted as u64,
        next: result.next,
        unavailable: result.unavailable.iter().map(ToString::to_string).collect(),
    })
}

async fn retained_page(
    door: &Door,
    scope: MqttRetainedScope,
    after: Option<String>,
    max: Option<usize>,
) -> Result<MqttTreeAnswer, HttpError> {
    let max = max.unwrap_or(PAGE_DEFAULT);
    let list = door.client().mqtt_retained(scope, after, max).await?;
    let mut page = MqttTreeAnswer {
        branches: Vec::new(),
        messages: Vec::new(),
        next: list.next,
        unavailable: list.unavailable.iter().map(ToString::to_string).collect(),
    };
    for (topic, it) in list.messages {
        match it.branch() {
            Some(branch) => page.branches.push(branch.to_owned()),
            None => page.messages.push(MqttRetainedMessage {
                name: it.name,
                topic: topic.to_string(),
                bytes: it.size.into(),
                timestamp: it.timestamp.as_millis(),
            }),
        }
    }
    Ok(page)
}

fn parse_filter(text: &str) -> Result<Filter, HttpError> {
    text.parse().map_err(HttpError::invalid_request)
}

fn session_filter(door: &Door, query: &MqttSessionQuery) -> Result<MqttSessionFilter, HttpError> {
    let node = match &query.node {
        // Do not check that the node id exists, because the sessions of a removed node remain.
        Some(NodeRef::Id(id)) => Some(*id),
        name => door.resolve_node(name.as_ref())?,
    };
    Ok(MqttSessionFilter {
        prefix: query.prefix.clone().unwrap_or_default(),
        is_online: query.online,
        user: query.user.clone(),
        node,
        offline_for: query.offline_for_ms.map(Duration::from_millis),
    })
}

/// Formats the conditions of a session filter for the audit log.
fn conditions(filter: &MqttSessionFilter) -> String {
    let short = |text: &str| String::from_iter(text.chars().take(LOGGED_CHARS_MAX));
    let prefix = Some(&filter.prefix).filter(|it| !it.is_empty());
    let all = [
        prefix.map(|it| format!("prefix={}", short(it))),
        filter.is_online.map(|it| format!("online={it}")),
        filter.user.as_ref().map(|it| format!("user={}", short(it))),
        filter.node.map(|it| format!("node={}", it.0)),
        (filter.offline_for).map(|it| format!("offline_for_ms={}", it.as_millis())),
    ];
    Vec::from_iter(all.into_iter().flatten()).join(" ")
}

fn outages(unavailable: Vec<(Option<PartitionIndex>, String)>) -> Vec<MqttCoordinatorOutage> {
    let outages = unavailable
        .into_iter()
        .map(|(partition, why)| MqttCoordinatorOutage {
            partition: partition.map(|it| it.0),
            reason: broker::with_node_names(&why),
        });
    outages.collect()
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
