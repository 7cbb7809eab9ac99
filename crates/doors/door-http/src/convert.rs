//! Conversions between the JSON types and the broker's types.

mod groups;
mod nodes;
mod queues;
mod records;
mod topics;

pub use groups::group_answer;
pub(crate) use groups::groups_answer;
pub use nodes::{node_names, numbers};
pub use records::unavailable;
pub(crate) use records::{
    assignment, batch_receipt, cursor, decode, gap_answer, headers, line_record, multi_cursor,
    popped_gap, popped_record, receipt, request_record, unavailable_frame, unavailable_in,
};
pub use topics::{mode_name, mode_of, silent};
pub(crate) use topics::{producer_topic, topic_summary};
