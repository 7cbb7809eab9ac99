//! DescribeLogDirs, versions 1 to 4.
//!
//! - A node has one log directory, which is always called `/data` here.
//! - Only topics that the client may describe are listed.

use std::collections::{HashMap, HashSet};

use door_kafka::convert::kafka_name;
use door_kafka::session::Context;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use kafka_protocol::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse};
use kafka_protocol::protocol::StrBytes;

pub(crate) const DIRECTORY: &str = "/data";

#[expect(clippy::unused_async, reason = "all handlers have one signature")]
pub(super) async fn handle(
    cx: &Context,
    request: DescribeLogDirsRequest,
) -> DescribeLogDirsResponse {
    let response = DescribeLogDirsResponse::default();
    let Ok(sizes) = cx.client().replica_sizes() else {
        return response.with_error_code(ResponseError::ClusterAuthorizationFailed.code());
    };

    let mut asked: HashMap<&str, HashSet<i32>> = HashMap::new();
    for topic in request.topics.iter().flatten() {
        let indexes = asked.entry(topic.topic.as_str()).or_default();
        indexes.extend(topic.partitions.iter().copied());
    }

    let topics = sizes.topics.iter().filter_map(|(name, replicas)| {
        let asked = asked.get(name.as_str());
        let is_asked =
            |index: i32| request.topics.is_none() || asked.is_some_and(|it| it.contains(&index));
        let rows = replicas.iter().map(|(index, bytes)| {
            DescribeLogDirsPartition::default()
                .with_partition_index(index.0.cast_signed())
                .with_partition_size(bytes.cast_signed())
        });
        let rows: Vec<_> = rows.filter(|row| is_asked(row.partition_index)).collect();
        let topic = DescribeLogDirsTopic::default().with_name(kafka_name(name));
        (!rows.is_empty()).then(|| topic.with_partitions(rows))
    });

    let mut directory = DescribeLogDirsResult::default()
        .with_log_dir(StrBytes::from_static_str(DIRECTORY))
        .with_topics(topics.collect());
    if let Some(space) = sizes.space {
        directory.total_bytes = space
            .used_bytes
            .saturating_add(space.free_bytes)
            .cast_signed();
        directory.usable_bytes = space.free_bytes.cast_signed();
    }
    response.with_results(vec![directory])
}
