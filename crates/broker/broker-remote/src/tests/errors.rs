//! Proptest strategies for errors.

use broker_api::error::{
    FetchError, GroupError, InvalidSetting, Limit, NotRegistered, Outage, PublishError,
    StoreFailure, TopicError, TopicRef,
};
use proptest::prelude::*;
use wire::BatchError;
use wire::batch::RecordFault;

use super::strategies::{index, offset, text};
use crate::codec::parse_outage;

pub(super) fn reported() -> impl Strategy<Value = Box<str>> {
    text().prop_map(Box::from)
}

fn topic() -> impl Strategy<Value = TopicRef> {
    text().prop_map(|text| text.as_str().into())
}

fn outage() -> impl Strategy<Value = Outage> {
    prop_oneof![
        Just(Outage::Deposed),
        Just(Outage::Drained),
        text().prop_map(|text| parse_outage(&text)),
    ]
}

fn topic_error() -> impl Strategy<Value = TopicError> {
    prop_oneof![
        topic().prop_map(TopicError::Unknown),
        topic().prop_map(TopicError::Exists),
        topic().prop_map(TopicError::Replaced),
        Just(TopicError::Reserved),
        any::<u32>().prop_map(TopicError::Partitions),
        any::<u16>().prop_map(TopicError::Replication),
        Just(TopicError::Mode),
        reported()
            .prop_map(InvalidSetting::Reported)
            .prop_map(TopicError::Setting),
        reported()
            .prop_map(Limit::Reported)
            .prop_map(TopicError::TooMany),
        Just(TopicError::NoPlace),
        outage().prop_map(TopicError::Unavailable),
        Just(TopicError::Full),
        text()
            .prop_map(StoreFailure::reported)
            .prop_map(TopicError::Stopped),
        reported()
            .prop_map(NotRegistered::Reported)
            .prop_map(TopicError::NotRegistered),
    ]
}

pub(super) fn publish_error() -> impl Strategy<Value = PublishError> {
    prop_oneof![
        topic_error().prop_map(PublishError::Topic),
        (text(), index())
            .prop_map(|(topic, partition)| PublishError::Partition { topic, partition }),
        Just(PublishError::Empty),
        (0..1_usize << 40, any::<u32>()).prop_map(|(size, max)| PublishError::TooLarge {
            size,
            max: max as usize
        }),
        batch_error().prop_map(PublishError::Invalid),
        text().prop_map(|why| PublishError::Undecodable { why }),
        Just(PublishError::Fenced),
        Just(PublishError::InvalidId),
        Just(PublishError::IdReused),
        Just(PublishError::TooManyIds),
        (any::<i32>(), any::<i32>())
            .prop_map(|(expected, given)| PublishError::OutOfOrder { expected, given }),
        (0..9_usize, 0..9_usize, text()).prop_map(|(acknowledged, of, cause)| {
            PublishError::Partial {
                acknowledged,
                of,
                cause,
            }
        }),
        outage().prop_map(PublishError::LeaderUnavailable),
        outage().prop_map(PublishError::OutcomeUnknown),
        Just(PublishError::Full),
        text()
            .prop_map(StoreFailure::reported)
            .prop_map(PublishError::Stopped),
    ]
}

fn batch_error() -> impl Strategy<Value = BatchError> {
    let fault = prop_oneof![
        Just(RecordFault::Truncated),
        Just(RecordFault::Varint),
        Just(RecordFault::Length),
        Just(RecordFault::TrailingBytes),
        any::<i32>().prop_map(RecordFault::OffsetDelta),
        Just(RecordFault::Timestamp),
        any::<i64>().prop_map(RecordFault::HeaderCount),
    ];
    prop_oneof![
        (0..9_usize, 0..9_usize)
            .prop_map(|(needed, found)| BatchError::Truncated { needed, found }),
        (0..9_usize).prop_map(BatchError::TrailingBytes),
        any::<i32>().prop_map(BatchError::BadLength),
        any::<u8>().prop_map(BatchError::BadMagic),
        (any::<u32>(), any::<u32>())
            .prop_map(|(stored, computed)| BatchError::Crc { stored, computed }),
        (0..9_usize).prop_map(|bytes| BatchError::TooLarge { bytes }),
        any::<u32>().prop_map(BatchError::TooManyRecords),
        any::<u16>().prop_map(BatchError::Attributes),
        any::<u8>().prop_map(BatchError::Codec),
        (any::<i32>(), any::<i32>()).prop_map(|(records, last_offset_delta)| BatchError::Count {
            records,
            last_offset_delta
        }),
        any::<i64>().prop_map(BatchError::Offset),
        any::<i64>().prop_map(BatchError::Timestamp),
        (any::<i64>(), any::<i16>(), any::<i32>()).prop_map(|(id, epoch, base_sequence)| {
            BatchError::Producer {
                id,
                epoch,
                base_sequence,
            }
        }),
        (any::<u32>(), fault).prop_map(|(index, fault)| BatchError::Record { index, fault }),
        (0..9_usize).prop_map(BatchError::BytesAfterRecords),
    ]
}

pub(super) fn fetch_error() -> impl Strategy<Value = FetchError> {
    prop_oneof![
        topic().prop_map(FetchError::UnknownTopic),
        (text(), index()).prop_map(|(topic, partition)| FetchError::Partition { topic, partition }),
        (index(), offset(), offset(), offset()).prop_map(|(partition, wanted, start, end)| {
            FetchError::OutOfRange {
                partition,
                wanted,
                start,
                end,
            }
        }),
        Just(FetchError::ForeignCursor),
        (index(), offset(), offset()).prop_map(|(partition, at, resume_at)| FetchError::Damaged {
            partition,
            at,
            resume_at
        }),
        (index(), offset(), text()).prop_map(|(partition, at, why)| FetchError::Undecodable {
            partition,
            at,
            why
        }),
        outage().prop_map(FetchError::LeaderUnavailable),
        outage().prop_map(FetchError::Unavailable),
        text()
            .prop_map(StoreFailure::reported)
            .prop_map(FetchError::Io),
        reported()
            .prop_map(NotRegistered::Reported)
            .prop_map(FetchError::NotRegistered),
    ]
}

pub(super) fn group_error() -> impl Strategy<Value = GroupError> {
    prop_oneof![
        Just(GroupError::InvalidName),
        text().prop_map(|group| GroupError::Unknown { group }),
        text().prop_map(|consumer| GroupError::NotMember { consumer }),
        Just(GroupError::Rebalanced),
        Just(GroupError::NotEmpty),
        Just(GroupError::SessionTimeout),
        reported()
            .prop_map(Limit::Reported)
            .prop_map(GroupError::Limit),
        outage().prop_map(GroupError::CoordinatorUnavailable),
        outage().prop_map(GroupError::NotDurable),
        fetch_error().prop_map(GroupError::Fetch),
    ]
}
