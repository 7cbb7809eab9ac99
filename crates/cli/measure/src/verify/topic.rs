//! Creates and deletes a run's topic and consumer group.

use hark_client::Request;
use http_api::{
    CommitAnswer, CreateGroupRequest, CreateTopicRequest, DeletedAnswer, GroupAnswer, GroupKind,
    QueueConfigRequest, TopicAnswer, TopicConfig, UnsubscribeRequest,
};
use terminal::context::{Context, delete_command};
use terminal::exit::Outcome;
use terminal::output::note;
use traffic::nodes::Node;
use traffic::verify::queue::{LEASE, MAX_ATTEMPTS, RETRY_MS, failed_topic};

use super::options::VerifyArgs;

const RETENTION_MS: u64 = 10 * 365 * 86_400_000;
/// The default replication factor, given enough nodes.
const REPLICAS_MAX: usize = 3;

/// Creates a topic. Fails if it already exists.
pub(super) async fn create(
    name: String,
    args: &VerifyArgs,
    nodes: &[Node],
    context: &Context,
) -> Outcome<TopicAnswer> {
    let factor = u16::try_from(nodes.len().min(REPLICAS_MAX)).unwrap_or(1);
    let request = Request::post(&["admin", "topics"]).json(&CreateTopicRequest {
        name,
        partitions: (!args.is_gossiped()).then(|| args.partitions_to_choose()),
        replication_factor: if args.is_gossiped() {
            args.replication_factor
        } else {
            Some(args.replication_factor.unwrap_or(factor))
        },
        mode: Some(args.mode.name()),
        mqtt_filter: None,
        // Override the cluster's defaults, so that retention deletes nothing.
        config: TopicConfig {
            retention_ms: Some(RETENTION_MS),
            retention_bytes: Some(i64::MAX.cast_unsigned()),
            ..TopicConfig::default()
        },
    });
    Ok(context.client.call(&request).await?)
}

/// Deletes the group named after the topic. Removes its members first, because an interrupted run leaves them in it.
pub(super) async fn remove_group(args: &VerifyArgs, name: &str, context: &Context) {
    let members = if args.queue { 0 } else { args.members };
    for id in 0..members as usize {
        let leave = Request::post(&["unsubscribe"]).json(&UnsubscribeRequest {
            group: Some(name.to_owned()),
            consumer: Some(consumer(id)),
            ..UnsubscribeRequest::default()
        });
        // Ignore errors: the member may never have joined.
        drop(context.client.ask::<CommitAnswer>(&leave).await);
    }
    let request = Request::delete(&["admin", "groups", name]);
    match context.client.ask::<DeletedAnswer>(&request).await {
        Err(error) if error.code() != Some(model::ErrorCode::UnknownGroup) => {
            note(&format!("hark: the group {name} is still there: {error}"));
        }
        _ => {}
    }
}

pub(super) async fn remove(name: &str, context: &Context) {
    let request = Request::delete(&["admin", "topics", name]);
    if let Err(failure) = context.client.call::<DeletedAnswer>(&request).await {
        note(&format!(
            "hark: the topic {name} is still there: {failure}\nhark: remove it with: {} {}",
            context.program,
            delete_command(name)
        ));
    }
}

pub(super) fn consumer(id: usize) -> String {
    format!("member-{id}")
}

/// Creates a queue with the same name as the run's topic, and the topic that receives its failed jobs. On failure,
/// deletes the run's topic too.
pub(super) async fn create_queue(
    args: &VerifyArgs,
    name: &str,
    nodes: &[Node],
    context: &Context,
) -> Outcome {
    let failed = failed_topic(name);
    if let Err(failure) = create(failed.clone(), args, nodes, context).await {
        remove(name, context).await;
        return Err(failure);
    }

    let request = Request::post(&["admin", "groups"])
        .json(&CreateGroupRequest {
            name: name.to_owned(),
            kind: GroupKind::Queue,
            topic: Some(name.to_owned()),
            from: None,
            config: Some(QueueConfigRequest {
                lease_ms: Some(Some(LEASE.as_millis() as u64)),
                max_attempts: Some(Some(MAX_ATTEMPTS)),
                retry_ms: Some(Some(RETRY_MS)),
                failed_topic: Some(Some(failed.clone())),
                ..QueueConfigRequest::default()
            }),
        })
        .harmless();
    if let Err(error) = context.client.call::<GroupAnswer>(&request).await {
        remove(&failed, context).await;
        remove(name, context).await;
        return Err(error.into());
    }
    Ok(())
}
