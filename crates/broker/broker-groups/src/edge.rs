//! The requests that coordinators accept from an edge node: queries, and the requests of consumers and workers in the
//! topics that the node may use.

use broker_access::{NameSelector, check_edge_keys};
use broker_api::{ConsumedInput, NewQueue};
use broker_remote::{EdgeRefusal, EdgeRights};
use model::TopicName;
use wire::cursor::Cursor;
use wire::mqtt::DEFAULT_TOPIC;

use crate::message::GroupRequest;
use crate::message::classic::ClassicRequest;
use crate::message::queues::QueueRequest;
use crate::message::share::ShareRequest;
use crate::message::staged::TransactionRequest;
use crate::message::survey::SurveyRequest;
use crate::rpc::Request;

type Verdict = Result<(), EdgeRefusal>;

pub(crate) fn check(edge: EdgeRights<'_>, request: &Request) -> Verdict {
    match request {
        Request::Group { request, .. }
        | Request::GroupFor { request, .. }
        | Request::OrderedGroup { request, .. } => check_group(edge, request),
        Request::Groups { .. }
        | Request::Activity { .. }
        | Request::Survey(
            SurveyRequest::GroupNames { .. }
            | SurveyRequest::FirstNames { .. }
            | SurveyRequest::Groups { .. }
            | SurveyRequest::Extents { .. }
            | SurveyRequest::Timestamps { .. }
            | SurveyRequest::Stalls { .. }
            | SurveyRequest::Consumption { .. },
        ) => Ok(()),
    }
}

fn check_group(edge: EdgeRights<'_>, request: &GroupRequest) -> Verdict {
    match request {
        GroupRequest::Describe { .. } | GroupRequest::Unsubscribe { .. } => Ok(()),
        GroupRequest::Subscribe(join) | GroupRequest::SubscribeToPatterns(join, _) => {
            check_topics(edge, &join.topics)
        }
        GroupRequest::Poll(poll)
        | GroupRequest::PollAfter(poll, _)
        | GroupRequest::PollWith(poll, _) => {
            edge.check_topic(&poll.topic)?;
            check_cursors(edge, poll.done.as_slice())
        }
        GroupRequest::PollTopics(poll) | GroupRequest::PollPatterns(poll, _) => {
            check_topics(edge, poll.names.iter().chain(poll.set.names()))?;
            check_cursors(edge, &poll.done)
        }
        GroupRequest::Commit(commit) => check_cursor(edge, &commit.cursor),
        GroupRequest::CommitTopics(commit) => check_cursors(edge, &commit.cursors),
        GroupRequest::Classic(request) => check_classic(edge, request),
        GroupRequest::Queue(request) => check_queue(edge, request),
        GroupRequest::Share(request) => check_share(edge, request),
        GroupRequest::Transaction(request) => match &**request {
            TransactionRequest::Stage(_, ConsumedInput::Commit { cursor, .. }) => {
                check_cursor(edge, cursor)
            }
            TransactionRequest::Stage(_, ConsumedInput::Ack { .. }) => Ok(()),
            TransactionRequest::End(..) => Err(EdgeRefusal::HubOnly),
        },
        // An edge node may delete only the queue of a shared MQTT subscription, which the subscription's first and last
        // member need to do.
        GroupRequest::Delete { group } => {
            edge.check_topic(&topic_of_share(group).ok_or(EdgeRefusal::HubOnly)?)
        }
        GroupRequest::Reset { .. } | GroupRequest::ResetWith(_) => Err(EdgeRefusal::HubOnly),
    }
}

fn check_classic(edge: EdgeRights<'_>, request: &ClassicRequest) -> Verdict {
    match request {
        // These requests need no topic check, because they return no records. Members read records with separate
        // requests.
        ClassicRequest::Join(_)
        | ClassicRequest::Sync(_)
        | ClassicRequest::Heartbeat { .. }
        | ClassicRequest::Leave(_)
        | ClassicRequest::Reconcile(_)
        | ClassicRequest::Rematch(_)
        | ClassicRequest::FetchOffsets { .. }
        | ClassicRequest::FetchStableOffsets { .. }
        | ClassicRequest::Describe(_)
        | ClassicRequest::DescribeTargets(_) => Ok(()),
        ClassicRequest::Commit { offsets, .. } | ClassicRequest::Stage { offsets, .. } => {
            // The coordinator itself returns an error for each partition of a topic that does not exist.
            check_topics(edge, offsets.0.keys().filter(|it| !it.is_internal()))
        }
        ClassicRequest::Timings(_, changes) if changes.is_empty() => Ok(()),
        ClassicRequest::Timings(..) | ClassicRequest::DeleteOffsets { .. } => {
            Err(EdgeRefusal::HubOnly)
        }
    }
}

fn check_queue(edge: EdgeRights<'_>, request: &QueueRequest) -> Verdict {
    match request {
        QueueRequest::Take(take, _) => edge.check_topic(&take.topic),
        // An answer (such as an ack) needs no topic check: its lease contains the queue's random id, which only the
        // queue's workers know.
        QueueRequest::Answer(_) => Ok(()),
        QueueRequest::Create(NewQueue {
            topic, settings, ..
        }) => {
            // A hub copies failed messages on the node's behalf, whatever their keys.
            for failed in settings.failed_topic.iter().flatten() {
                edge.check_topic(failed)?;
                check_edge_keys(edge, failed, NameSelector::All)?;
            }
            match topic {
                Some((topic, _)) => edge.check_topic(topic),
                None => edge.check_every_topic(),
            }
        }
        QueueRequest::Messages(_) | QueueRequest::IdleWorkers { .. } => edge.check_every_topic(),
        QueueRequest::Configure { .. }
        | QueueRequest::Redrive { .. }
        | QueueRequest::Discard { .. }
        | QueueRequest::Purge { .. }
        | QueueRequest::Dispose(_) => Err(EdgeRefusal::HubOnly),
    }
}

fn check_share(edge: EdgeRights<'_>, request: &ShareRequest) -> Verdict {
    match request {
        ShareRequest::Heartbeat { beat, .. } => {
            let topics = beat.topics.iter().flat_map(|it| it.iter());
            check_topics(edge, topics.filter(|it| !it.is_internal()))
        }
        ShareRequest::Fetch(fetch, ..) | ShareRequest::FetchBatches(fetch, ..) => {
            check_topics(edge, fetch.topics.iter().map(|it| &it.name))
        }
        ShareRequest::Leave { .. }
        | ShareRequest::Describe { .. }
        | ShareRequest::Progress { .. }
        | ShareRequest::Settings { .. } => Ok(()),
        ShareRequest::Seek { .. }
        | ShareRequest::Forget { .. }
        | ShareRequest::Configure { .. } => Err(EdgeRefusal::HubOnly),
    }
}

fn check_topics<'t>(
    edge: EdgeRights<'_>,
    topics: impl IntoIterator<Item = &'t TopicName>,
) -> Verdict {
    topics.into_iter().try_for_each(|it| edge.check_topic(it))
}

fn check_cursors(edge: EdgeRights<'_>, cursors: &[Cursor]) -> Verdict {
    cursors.iter().try_for_each(|it| check_cursor(edge, it))
}

fn check_cursor(edge: EdgeRights<'_>, cursor: &Cursor) -> Verdict {
    if cursor.positions().is_empty() {
        Ok(())
    } else {
        edge.check_topic_id(cursor.topic())
    }
}

/// Returns the topic in a name from [`shared_queue_name`](crate::shared_queue_name).
fn topic_of_share(queue: &str) -> Option<TopicName> {
    match queue.split_once('/')?.0 {
        "$share" => DEFAULT_TOPIC.parse().ok(),
        head => head.strip_prefix("$share:")?.parse().ok(),
    }
}
