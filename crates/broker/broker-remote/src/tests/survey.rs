//! Proptest strategies for surveys.

use proptest::collection::vec;
use proptest::option::of;
use proptest::prelude::*;

use super::strategies::{
    duration, extent, group_description, index, log, offset, text, time, topic, topic_name,
};
use crate::message::origin::LogExtent;
use crate::message::survey::{StalledPartition, SurveyRequest, SurveyResponse};

pub(super) fn request() -> impl Strategy<Value = SurveyRequest> {
    prop_oneof![
        (of(text()), of(topic_name()), of(text())).prop_map(|(contains, topic, after)| {
            SurveyRequest::GroupNames {
                contains,
                topic,
                after,
            }
        }),
        vec(text(), 0..3).prop_map(|names| SurveyRequest::Groups { names }),
        vec(topic(), 0..3).prop_map(|topics| SurveyRequest::Extents { topics }),
        vec((log(), offset()), 0..3).prop_map(|positions| SurveyRequest::Timestamps { positions }),
        vec(text(), 0..3).prop_map(|groups| SurveyRequest::Stalls { groups }),
    ]
}

pub(super) fn response() -> impl Strategy<Value = SurveyResponse> {
    prop_oneof![
        (vec(text(), 0..3), any::<[bool; 2]>()).prop_map(|(names, [more, is_loading])| {
            SurveyResponse::GroupNames {
                names,
                more,
                is_loading,
            }
        }),
        (vec(group_description(), 0..3), any::<bool>())
            .prop_map(|(groups, more)| SurveyResponse::Groups { groups, more }),
        vec(vec(log_extent(), 0..3), 0..3).prop_map(SurveyResponse::Extents),
        vec(of(time()), 0..3).prop_map(SurveyResponse::Timestamps),
        vec(stall(), 0..3).prop_map(SurveyResponse::Stalls),
    ]
}

fn log_extent() -> impl Strategy<Value = LogExtent> {
    (index(), extent(), vec((offset(), offset()), 0..3)).prop_map(|(index, extent, skipped)| {
        LogExtent {
            index,
            extent,
            skipped,
        }
    })
}

fn stall() -> impl Strategy<Value = StalledPartition> {
    let place = (topic_name(), index(), offset());
    (text(), place, text(), duration(), any::<bool>()).prop_map(
        |(group, (topic, partition, offset), consumer, age, is_awaited)| StalledPartition {
            group,
            topic,
            partition,
            offset,
            consumer,
            age,
            is_awaited,
        },
    )
}
