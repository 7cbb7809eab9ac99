//! Conversions between the JSON types and the broker's types.

mod admin;
mod cluster;
mod groups;
mod queues;
mod records;

pub(crate) use admin::{
    changes, followers, mode_name, mode_of, new_topic, partition_answer, producer_topic,
    topic_answer, topic_details, topic_summary,
};
pub(crate) use cluster::{cluster_answer, node_names, numbers};
pub(crate) use groups::{group_answer, groups_answer};
pub(crate) use queues::{queue_message, settings_change};
pub(crate) use records::{
    assignment, batch_receipt, cursor, gap_answer, line_record, multi_cursor, popped_gap,
    popped_record, receipt, request_record, unavailable, unavailable_frame, unavailable_in,
};
