//! Conversions between the JSON types and the broker's types.

mod cluster;
mod queues;
mod topics;

pub(crate) use cluster::cluster_answer;
pub(crate) use queues::{queue_message, settings_change};
pub(crate) use topics::{
    changes, followers, new_topic, partition_answer, topic_answer, topic_details,
};
