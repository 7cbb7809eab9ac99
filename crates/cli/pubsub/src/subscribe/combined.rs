//! Reads several topics with one poll at a time, and so over one connection. The server matches the patterns.
//!
//! With `--until end`, the poll does not send the patterns. It lists the topics that matched at the start instead, so
//! that it does not read topics that are created later.

use std::future::pending;
use std::rc::Rc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use hark_client::consumer::{Membership, POLL_WAIT_BRIEF, Selection};
use hark_client::{CallError, Client, ErrorCode, Request};
use http_api::{CommitRequest, PollAnswer};
use model::limits::POLL_RECORDS_MAX;
use model::{StartAt, TopicName};
use serde_json::Value;
use sorted::SortedSet;
use terminal::exit::{Exit, Failure, Outcome};
use terminal::output::note;
use terminal::stop::HURRY;
use tokio::task::yield_now;
use tokio::time::timeout;
use wire::cursor::{MultiCursor, Origin};

use super::survey::TopicSurvey;
use super::{
    EndsByTopic, RetryState, StopEvents, StopReason, Subscription, TopicReader, TopicSource,
};

/// The long poll duration without a group. It is also the interval between warnings about unavailable partitions.
const POLL_WAIT: Duration = Duration::from_secs(3);
const CONCURRENT_DESCRIBES: usize = 8;

/// The outcome of the requests before the first poll.
enum Plan {
    /// The server, or the coordinator of the group, runs a release that supports only one topic per request.
    Unsupported,
    NothingToRead,
    Read(Selection, Option<EndsByTopic>),
}

/// Reads until stopped. Returns `None` if the server is too old to poll several topics at once, so that the caller must
/// start a reader for each topic.
pub(super) async fn run(subscription: &Subscription) -> Outcome<Option<()>> {
    let args = &subscription.args;
    let client = &subscription.client;
    let survey = Rc::new(TopicSurvey::new(client, args));
    let mut retry = RetryState::new(args.retry_for, Rc::clone(&subscription.retrying_topics));
    let mut stop_events = subscription.stop_events()?;

    let plan = tokio::select! {
        biased;
        end = stop_events.reached() => {
            return stop_early(subscription, &retry, stop_events.is_interrupt(end), end).await.map(Some);
        }
        plan = plan(subscription, &survey, &mut retry) => plan?,
    };
    let (selection, until) = match plan {
        Plan::Unsupported => return Ok(None),
        Plan::NothingToRead => return Ok(Some(())),
        Plan::Read(selection, until) => (selection, until),
    };

    let mut reader = subscription.reader(selection, TopicSource::Combined, until)?;
    reader.survey = Some(Rc::clone(&survey));

    let mut failure = None;
    let watch = async {
        if args.until.is_none() {
            failure = Some(survey.watch().await);
            subscription.output.quota.give_up();
        }
        pending::<()>().await;
    };
    tokio::select! {
        biased;
        outcome = Box::pin(subscription.read(reader, stop_events)) => outcome?,
        () = watch => {}
    }

    failure.map_or_else(|| survey.outcome(), Err).map(Some)
}

/// Prints the messages of several topics without a group, or of one topic with a filter.
pub(super) async fn print(mut reader: TopicReader, mut stop_events: StopEvents) -> Outcome {
    let end = stop_events.of(follow(&mut reader)).await;
    reader.finish(end?, &mut stop_events).await
}

/// Returns whether a request for several topics has reached a node of an earlier release.
pub(super) fn is_unsupported(error: &CallError) -> bool {
    use ErrorCode::{InvalidCursor, InvalidQuery, InvalidTopicName};
    // The command has validated the names and options, and the cursors come from a node. So these errors mean that the
    // node does not understand the request.
    matches!(
        error.code(),
        Some(InvalidCursor | InvalidQuery | InvalidTopicName)
    )
}

/// Returns a selection of the topics in `ends`, or `None` if there are none.
pub(super) fn selection_of(ends: &EndsByTopic) -> Option<Selection> {
    let mut names = Vec::from_iter(ends.0.keys().map(String::as_str));
    // Repeat the first name, because a request that lists only one name uses a different cursor format.
    names.push(names.first()?);
    Some(Selection::Several(names.join(",")))
}

async fn plan(
    subscription: &Subscription,
    survey: &TopicSurvey,
    retry: &mut RetryState,
) -> Outcome<Plan> {
    let args = &subscription.args;
    let readable = loop {
        let readable = match args.until {
            Some(_) => survey.run_to_end().await,
            None => survey.run().await,
        };
        match readable {
            Ok(readable) => break Some(readable),
            Err(error) if is_unsupported(&error) => break None,
            Err(error) => retry.pause(error).await?,
        }
    };

    retry.reached();
    retry.succeeded();
    subscription.client.discover_servers().await;
    let Some(readable) = readable else {
        return Ok(Plan::Unsupported);
    };

    survey.check(&readable)?;
    let matched = readable.iter().filter_map(|it| it.parse().ok());
    let topics: SortedSet<TopicName> = args.named_topics().chain(matched).collect();
    if topics.is_empty() && survey.outcome().is_ok() {
        note(args.no_match_notice());
    }

    let (selection, until) = match args.until {
        Some(_) => {
            let ends = ends(subscription, &topics).await?;
            let Some(selection) = selection_of(&ends) else {
                return Ok(Plan::NothingToRead);
            };
            (selection, Some(ends))
        }
        None => (survey.selection.clone(), None),
    };

    Ok(if prepare_group(subscription, &topics).await {
        Plan::Read(selection, until)
    } else {
        Plan::Unsupported
    })
}

async fn ends(subscription: &Subscription, topics: &SortedSet<TopicName>) -> Outcome<EndsByTopic> {
    let ask = async |topic| (topic, subscription.ends(topic).await);
    let mut answers = stream::iter(topics).map(ask).buffered(CONCURRENT_DESCRIBES);
    let mut all = EndsByTopic::default();
    while let Some((topic, ends)) = answers.next().await {
        match ends {
            Ok(ends) => all.0.extend(ends.unwrap_or_default().0),
            // The topic was deleted after it matched.
            Err(failure) if failure.exit == Exit::NotFound && !subscription.args.names(topic) => {}
            Err(failure) => return Err(failure),
        }
    }
    Ok(all)
}

/// Returns false if the group's coordinator runs an earlier release. Other errors are left to the first poll.
async fn prepare_group(subscription: &Subscription, topics: &SortedSet<TopicName>) -> bool {
    let args = &subscription.args;
    let client = &subscription.client;
    let Some(member) = args.group.as_deref().map(|it| args.membership(it)) else {
        return true;
    };
    if has_earlier_coordinator(client, &member).await {
        return false;
    }
    // Join explicitly. A poll can only add topics to a subscription, so a member that restarts under the same name
    // would otherwise keep the topics of its previous run.
    if subscription.has_named_consumer && !topics.is_empty() {
        let _ = member.join(client, topics).await;
    }
    true
}

/// Returns whether the group's coordinator runs an earlier release. Such a coordinator can describe the group, but
/// appears unavailable for a request about several topics. No error code distinguishes that from an outage, so this
/// function probes with both kinds of request.
async fn has_earlier_coordinator(client: &Client, member: &Membership) -> bool {
    let error_of = async |request| client.call_bytes(request).await.err();
    // A commit without positions changes nothing, but has to reach the coordinator.
    let commit = Request::post(&["commit"]).json(&CommitRequest {
        group: member.group.clone(),
        consumer: Some(member.consumer.clone()),
        cursor: MultiCursor::new(Origin::default(), StartAt::Earliest).encode(),
    });
    let describe = Request::group(&member.group, Request::get, &[]);
    let is_unavailable = |it: CallError| it.code() == Some(ErrorCode::CoordinatorUnavailable);
    error_of(&commit).await.is_some_and(is_unavailable)
        // While the coordinator is down, another node can describe the group in its place. That looks the same as an
        // old coordinator, so the nodes' releases are checked too.
        && !has_only_recent_nodes(client).await
        && !error_of(&describe).await.is_some_and(|it| it.is_retryable())
        // The commit is repeated, because an outage may have ended between the commit and the description.
        && error_of(&commit).await.is_some_and(is_unavailable)
}

/// Returns true if all nodes are known to run release 0.3.0 or later. Such nodes are recognised by the fact that they
/// report whether they encrypt.
async fn has_only_recent_nodes(client: &Client) -> bool {
    let listed = client.ask(&Request::get(&["admin", "nodes"])).await;
    listed.is_ok_and(|listed: Value| {
        let nodes = listed.get("nodes").and_then(Value::as_array);
        let is_recent = |node: &Value| node.get("encrypted").is_some_and(Value::is_boolean);
        nodes.is_some_and(|nodes| nodes.iter().all(is_recent))
    })
}

/// Returns the result of a command that is stopped before its first poll.
async fn stop_early(
    subscription: &Subscription,
    retry: &RetryState,
    is_interrupt: bool,
    end: StopReason,
) -> Outcome {
    let args = &subscription.args;
    if let (Some(group), true) = (&args.group, subscription.has_named_consumer) {
        let _ = timeout(HURRY, args.membership(group).leave(&subscription.client)).await;
    }
    match end {
        _ if is_interrupt => Err(Failure::new(Exit::Interrupted, "")),
        StopReason::Timeout => Err(retry.timed_out()),
        _ => Ok(()),
    }
}

async fn follow(reader: &mut TopicReader) -> Outcome<StopReason> {
    let mut cursor = None;
    while !reader.is_done() {
        // Do not long-poll until a server has responded. The first response resolves the start position, and the first
        // response after an outage reports the reconnection, so both must come at once.
        let wait = match reader.until {
            _ if cursor.is_none() || !reader.retry.is_connected() => Duration::ZERO,
            Some(_) => POLL_WAIT_BRIEF,
            None => POLL_WAIT,
        };
        let left = reader.printer.quota().left().unwrap_or(u64::MAX);
        let request =
            reader.standalone_poll(left.min(POLL_RECORDS_MAX as u64), wait, cursor.as_deref());
        let answer = reader.context.client.ask(&request);
        match reader.printer.quota().unless_used_up(answer).await {
            Some(Ok(answer)) => cursor = Some(show(reader, answer).await?),
            Some(Err(error)) => reader.recover(error).await?,
            None => break,
        }
    }
    reader.stdout.written().await?;
    Ok(StopReason::Complete)
}

/// Prints a response, and returns its cursor.
async fn show(reader: &mut TopicReader, mut answer: PollAnswer<'static>) -> Outcome<String> {
    reader.reached().await;
    reader.retry.succeeded();
    reader.on_poll(&mut answer)?;
    let mut records = answer.records.into_iter();
    while reader
        .printer
        .polled(&mut reader.context.out, &mut records)?
    {
        reader.queue_output().await?;
        // Lets signal handlers and timers run.
        yield_now().await;
    }
    reader.queue_output().await?;
    Ok(answer.cursor)
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;

    /// Sends these responses to successive connections: a status with an error code, or 200 with a body.
    async fn respond(port: TcpListener, responses: &[(u16, &str)]) {
        for (status, text) in responses {
            let (mut stream, _) = port.accept().await.unwrap();
            stream.read_u8().await.unwrap();
            let body = match status {
                200 => (*text).to_owned(),
                _ => format!(r#"{{"error":{{"code":"{text}","message":""}}}}"#),
            };
            let response = format!("HTTP/1.1 {status} X\r\nconnection: close\r\n\r\n{body}");
            stream.write_all(response.as_bytes()).await.unwrap();
            stream.shutdown().await.unwrap();
            stream.read_to_end(&mut Vec::new()).await.unwrap();
        }
    }

    #[tokio::test]
    async fn an_earlier_coordinator_is_told_apart_from_an_outage() {
        let unavailable = (503, "coordinator_unavailable");
        let unknown = (404, "unknown_group");
        let recent = (
            200,
            r#"{"nodes":[{"encrypted":false},{"encrypted":false}]}"#,
        );
        let mixed = (200, r#"{"nodes":[{"encrypted":false},{}]}"#);
        let denied = (403, "not_authorized");
        for (responses, is_earlier) in [
            (&[unknown][..], false),
            (&[unavailable, recent], false),
            (&[unavailable, mixed, unavailable], false),
            (&[unavailable, mixed, unknown, unknown], false),
            (&[unavailable, mixed, unknown, unavailable], true),
            (&[unavailable, denied, unknown, unavailable], true),
        ] {
            let port = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let client = Client::new(&port.local_addr().unwrap().to_string().into()).unwrap();
            let member = Membership::new("g", "c".to_owned());
            let probe = has_earlier_coordinator(&client, &member);
            let (found, ()) = tokio::join!(probe, respond(port, responses));
            assert_eq!(found, is_earlier, "{responses:?}");
        }
    }
}
