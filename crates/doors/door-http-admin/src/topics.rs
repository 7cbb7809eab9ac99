//! The routes that create, describe, change and delete topics, and that show their replicas.

use axum::extract::Request;
use broker::DeletionReason;
use door_http::convert::{mode_name, mode_of, node_names, numbers, unavailable};
use door_http::door::Door;
use door_http::error::HttpError;
use door_http::input::{FirstReleaseClient, Json, NoQuery, Query, TopicParam, refuse_body};
use door_http::reply::{self, Reply};
use http_api::{
    ConfigRequest, CreateTopicRequest, DeleteRecordsRequest, DeletedAnswer, EmptiedAnswer,
    ModeName, ModeRequest, PreviewAnswer, ReplicaAnswer, ReplicasAnswer,
};
use model::{Offset, PartitionIndex};
use serde::Deserialize;

use crate::convert::{
    changes, followers, new_topic, partition_answer, topic_answer, topic_details,
};

/// The query form of a request to create a topic.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct CreateQuery {
    /// The topic name. If it is set, the request must not have a body.
    #[cfg_attr(test, schemars(transform = http_api::schema::topic_name))]
    name: Option<String>,
    /// The number of partitions.
    #[cfg_attr(test, schemars(range(min = 1)))]
    partitions: Option<u32>,
    /// The number of replicas of each partition. `replication_factor` is an alias.
    #[serde(alias = "replication_factor")]
    #[cfg_attr(test, schemars(range(min = 1)))]
    rf: Option<u16>,
    mode: Option<ModeName>,
}

/// `POST /admin/topics`: accepts either a query (`?name=&partitions=&rf=&mode=`) or a JSON body.
pub(crate) async fn create(
    door: Door,
    Query(query): Query<CreateQuery>,
    client: FirstReleaseClient,
    request: Request,
) -> Reply {
    let request = match query.name {
        Some(name) => {
            refuse_body(&door, request).await?;
            CreateTopicRequest {
                name,
                partitions: query.partitions,
                replication_factor: query.rf,
                mode: query.mode,
                ..CreateTopicRequest::default()
            }
        }
        None if query.partitions.is_none() && query.rf.is_none() && query.mode.is_none() => {
            let Json(request, _) = Json::read(&door, request).await?;
            request
        }
        None => {
            return Err(HttpError::invalid_query("'name' is missing from the query"));
        }
    };
    let new = new_topic(&request, door.client().default_mode())?;
    let topic = door.client().create_topic(new).await?;
    reply::created(&client.shown(topic_answer(&topic, door.client())))
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct DescribeQuery {
    /// Makes the end offsets include every message that was acknowledged before the request began. `unavailable` names
    /// the partitions for which the node cannot confirm that.
    #[serde(default)]
    current: bool,
}

pub(crate) async fn describe(
    door: Door,
    TopicParam(topic): TopicParam,
    Query(query): Query<DescribeQuery>,
    client: FirstReleaseClient,
) -> Reply {
    let (topic, mut outdated) = if query.current {
        door.client().topic_with_current_ends(&topic).await?
    } else {
        (door.client().topic_detailed(&topic).await?, Vec::new())
    };

    let mut answer = topic_details(&topic, door.client());
    let silent = &answer.unavailable;
    outdated.retain(|it| silent.iter().all(|known| known.partition != it.partition.0));
    answer.unavailable.extend(unavailable(&outdated));
    reply::ok(&client.shown(answer))
}

pub(crate) async fn configure(
    door: Door,
    TopicParam(topic): TopicParam,
    _: NoQuery,
    client: FirstReleaseClient,
    Json(request, _memory): Json<ConfigRequest>,
) -> Reply {
    let topic = door.client().reconfigure(&topic, changes(&request)).await?;
    reply::ok(&client.shown(topic_answer(&topic, door.client())))
}

pub(crate) async fn preview(
    door: Door,
    TopicParam(topic): TopicParam,
    _: NoQuery,
    Json(request, _memory): Json<ConfigRequest>,
) -> Reply {
    let deletions = door.client().preview(&topic, changes(&request)).await?;
    let warning = |deletion| match deletion {
        DeletionReason::Expired => {
            "Messages that are older than the new retention time will be deleted, even unread ones."
        }
        DeletionReason::Excess => {
            "The oldest messages of each partition above the new size limit will be deleted, even unread ones."
        }
        DeletionReason::Superseded => {
            "Every message will be deleted that has a newer one with the same key."
        }
        DeletionReason::Consumed => {
            "Messages that all groups and queues have finished will be deleted."
        }
    };
    reply::ok(&PreviewAnswer {
        warnings: deletions
            .into_iter()
            .map(|it| warning(it).to_owned())
            .collect(),
    })
}

pub(crate) async fn empty(
    door: Door,
    TopicParam(topic): TopicParam,
    _: NoQuery,
    request: Request,
) -> Reply {
    // Reject any body. A caller who names a partition or an offset in the body does not intend to delete all records.
    let why = "this route takes no body, and deletes all records; 'delete-records' deletes some";
    refuse_body(&door, request)
        .await
        .map_err(|_| HttpError::invalid_request(why))?;
    let emptied = door.client().empty_topic(&topic).await?;
    reply::ok(&EmptiedAnswer {
        topic: topic.to_string(),
        records: emptied.deleted,
        kept: Some(emptied.kept).filter(|it| *it > 0),
    })
}

pub(crate) async fn switch_mode(
    door: Door,
    TopicParam(topic): TopicParam,
    _: NoQuery,
    Json(request, _memory): Json<ModeRequest>,
) -> Reply {
    let mode = mode_of(request.mode);
    let switched = door.client().switch_mode(&topic, mode, request.partitions);
    let topic = switched.await?;
    reply::ok(&topic_answer(&topic, door.client()))
}

pub(crate) async fn delete(door: Door, TopicParam(topic): TopicParam, _: NoQuery) -> Reply {
    door.client().delete_topic(&topic).await?;
    reply::ok(&DeletedAnswer {
        deleted: topic.to_string(),
    })
}

pub(crate) async fn delete_records(
    door: Door,
    TopicParam(topic): TopicParam,
    _: NoQuery,
    Json(request, _memory): Json<DeleteRecordsRequest>,
) -> Reply {
    let before = Offset::new(request.before)
        .ok_or_else(|| HttpError::invalid_request("'before' is past every offset"))?;
    let partition = PartitionIndex(request.partition);
    let left = door
        .client()
        .delete_records(&topic, partition, before)
        .await?;
    reply::ok(&partition_answer(&left, &door.client().addresses()))
}

pub(crate) async fn replicas(door: Door, TopicParam(topic): TopicParam, _: NoQuery) -> Reply {
    let topic = door.client().topic_detailed(&topic).await?;
    let addresses = door.client().addresses();
    let partitions = topic.partitions.iter().map(|partition| ReplicaAnswer {
        partition: partition.index.0,
        leader: partition.leader.map(|node| node.0),
        leader_http: partition.leader.and_then(|id| addresses.get(&id).cloned()),
        epoch: partition.leader_epoch.0,
        replicas: numbers(&partition.replicas),
        isr: numbers(&partition.isr),
        start: partition.held.map(|held| held.start.get()),
        high_watermark: partition.held.map(|held| held.end.get()),
        followers: followers(&partition.lags),
        note: partition.note.clone(),
    });
    reply::ok(&ReplicasAnswer {
        topic: topic.name.to_string(),
        mode: mode_name(topic.mode),
        partitions: partitions.collect(),
        node_names: node_names(door.client()),
    })
}
