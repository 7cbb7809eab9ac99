//! Reads several topics from a server of an earlier release, which cannot follow them in one request. Each topic has its
//! own reader and connection, and the topic list is polled for new matches.
//!
//! In a group the command is a single member that subscribes to all its topics, so that single-partition topics are
//! also spread over the members.

use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use futures_util::stream::{self, FuturesUnordered};
use futures_util::{StreamExt as _, TryStreamExt as _};
use hark_client::consumer::{Membership, Selection};
use hark_client::{Backoff, CallError, Client, ErrorCode, Request};
use http_api::{GroupAnswer, TopicAnswer, TopicNamesAnswer, TopicsAnswer};
use model::TopicName;
use model::limits::GROUP_TOPICS_PER_MEMBER_MAX;
use sorted::SortedSet;
use terminal::exit::{Exit, Failure, Outcome};
use terminal::output::note;
use terminal::stop::HURRY;
use terminal::text::counted;
use tokio::time::{Instant, sleep, timeout};

use super::denied::{Bookmark, DeniedTopics, left_out, readable};
use super::retry::initial_backoff;
use super::stop::{StopEvents, StopReason};
use super::{EndsByTopic, Subscription, TopicSource, time_of_cluster};
use crate::group_request;

/// The maximum number of topics, the same as for a group member. Each topic uses one connection.
const TOPICS_MAX: usize = GROUP_TOPICS_PER_MEMBER_MAX;
/// The shortest interval between fetches of the topic list. A slow fetch lengthens it.
const LIST_INTERVAL: Duration = Duration::from_secs(1);
const LIST_INTERVAL_FACTOR: u32 = 20;
/// The topic age at which every running member is assumed to have discovered the topic.
const YOUNG_MILLIS: i64 = 30_000;
const CONCURRENT_DESCRIBES: usize = 16;

struct PerTopicReaders<'a> {
    subscription: &'a Subscription,
    member: Option<&'a Membership>,
    stop_events: StopEvents,
    readers: FuturesUnordered<LocalBoxFuture<'a, (TopicName, Bookmark, Outcome)>>,
    followed: SortedSet<TopicName>,
    denied: DeniedTopics,
    failure: Option<Failure>,
}

pub(super) async fn run(subscription: &Subscription) -> Outcome {
    system::raise_open_file_limit();
    let args = &subscription.args;
    let mut topics = SortedSet::from_iter(args.named_topics());
    if args.has_patterns() {
        topics.extend(matching(subscription, initial_backoff(args.retry_for)).await?);
    }
    check_count(topics.len())?;
    if topics.is_empty() {
        note(args.no_match_notice());
    }

    let ends = stream::iter(&topics).map(|topic| subscription.ends(topic));
    let ends: Vec<Option<EndsByTopic>> = ends.buffered(CONCURRENT_DESCRIBES).try_collect().await?;
    let young = young_topics(subscription, &topics).await;

    let member = args.group.as_deref().map(|it| args.membership(it));
    let mut several = PerTopicReaders {
        subscription,
        member: member.as_ref(),
        stop_events: subscription.stop_events()?,
        readers: FuturesUnordered::new(),
        followed: SortedSet::new(),
        denied: DeniedTopics::default(),
        failure: None,
    };
    let end = several.follow(topics, ends, &young).await;
    several.finish(end).await
}

impl<'a> PerTopicReaders<'a> {
    async fn follow(
        &mut self,
        topics: SortedSet<TopicName>,
        ends: Vec<Option<EndsByTopic>>,
        young: &SortedSet<TopicName>,
    ) -> Outcome<StopReason> {
        let subscription = self.subscription;
        if let Err(end) = self.join(topics.clone()).await {
            return Ok(end);
        }
        for (topic, until) in topics.into_iter().zip(ends) {
            let origin = if subscription.args.names(&topic) {
                TopicSource::Named
            } else if young.contains(&topic) {
                TopicSource::New
            } else {
                TopicSource::Matched
            };
            self.begin(topic, origin, until)?;
        }

        let mut pause = LIST_INTERVAL;
        while subscription.args.has_patterns() && subscription.args.until.is_none() {
            let listing = list_again(subscription, &mut pause);
            let listed = match self.while_reading(listing).await {
                Ok(listed) => listed?,
                Err(end) => return Ok(end),
            };

            let mut new = &listed - &self.followed;
            new.retain(|topic| !self.denied.contains(topic));
            let probes = readable(&subscription.client, self.denied.due(&listed));
            match self.while_reading(probes).await {
                Ok(granted) => new.extend(granted),
                Err(end) => return Ok(end),
            }

            let is_all_denied =
                new.is_empty() && self.followed.is_empty() && !self.denied.is_empty();
            if is_all_denied {
                // Stop: every matching topic was denied, perhaps because the user lacks permission for the group.
                break;
            }
            if new.is_empty() {
                continue;
            }

            check_count(self.followed.len() + new.len())?;
            let all = self.followed.union(&new).cloned().collect();
            if let Err(end) = self.join(all).await {
                return Ok(end);
            }
            for topic in new {
                self.begin(topic, TopicSource::New, None)?;
            }
        }
        Ok(StopReason::Complete)
    }

    /// Subscribes to all topics with one rebalance, instead of one per topic. Errors are left to the first polls to report.
    async fn join(&mut self, topics: SortedSet<TopicName>) -> Result<(), StopReason> {
        let client = &self.subscription.client;
        let member = self.member;
        let joining = async {
            if let Some(member) = member.filter(|_| !topics.is_empty()) {
                let _ = member.join(client, &topics).await;
            }
        };
        self.while_reading(joining).await
    }

    fn begin(
        &mut self,
        topic: TopicName,
        origin: TopicSource,
        until: Option<EndsByTopic>,
    ) -> Outcome {
        let subscription = self.subscription;
        let mut reader = subscription.reader(Selection::One(topic.clone()), origin, until)?;
        if let Some(bookmark) = self.denied.remove(&topic) {
            note(&format!("hark: '{topic}' may be read now"));
            reader.bookmark = bookmark;
        }
        let bookmark = reader.bookmark.clone();
        let stop_events = self.stop_events.another()?;
        self.followed.insert(topic.clone());
        let read = async move {
            let outcome = subscription.read(reader, stop_events).await;
            (topic, bookmark, outcome)
        };
        self.readers.push(Box::pin(read));
        Ok(())
    }

    /// Awaits a future while driving the readers. Fails with the reason if the command stops first.
    async fn while_reading<T>(
        &mut self,
        waiting: impl Future<Output = T>,
    ) -> Result<T, StopReason> {
        let quota = &self.subscription.output.quota;
        let mut waiting = std::pin::pin!(quota.unless_used_up(waiting));
        loop {
            tokio::select! {
                biased;
                end = self.stop_events.reached() => return Err(end),
                came = &mut waiting => return came.ok_or(StopReason::Complete),
                Some((topic, bookmark, outcome)) = self.readers.next() => {
                    self.on_ended(topic, bookmark, outcome);
                }
            }
        }
    }

    fn on_ended(&mut self, topic: TopicName, bookmark: Bookmark, outcome: Outcome) {
        self.followed.remove(&topic);

        let is_optional =
            !self.subscription.args.names(&topic) && !self.subscription.output.quota.is_given_up();
        match outcome {
            Ok(()) => {}
            // The topic was deleted.
            Err(failure) if is_optional && failure.exit == Exit::NotFound => {}
            Err(failure) if is_optional && failure.exit == Exit::Denied => {
                note(&format!("hark: '{topic}' is left out: {failure}"));
                self.denied.insert(topic, bookmark);
            }
            Err(mut failure) => {
                if !matches!(
                    failure.exit,
                    Exit::Interrupted | Exit::Timeout | Exit::Unreachable
                ) && !failure.message.contains(&format!("'{topic}'"))
                {
                    failure.message = format!("topic '{topic}': {failure}");
                }
                self.subscription.output.quota.give_up();
                self.failure.get_or_insert(failure);
            }
        }
    }

    /// Waits for all readers, which handle signals and timeouts themselves, and leaves the group.
    async fn finish(mut self, end: Outcome<StopReason>) -> Outcome {
        let subscription = self.subscription;
        if end.is_err() {
            subscription.output.quota.give_up();
        }
        while let Some((topic, bookmark, outcome)) = self.readers.next().await {
            self.on_ended(topic, bookmark, outcome);
        }
        if let Some(member) = self.member {
            // Leave explicitly, or the other members would wait for this member's session timeout.
            let _ = timeout(HURRY * 4, member.leave(&subscription.client)).await;
        }
        let end = end?;
        self.failure.map_or(Ok(()), Err)?;
        match (end, subscription.output.quota.left()) {
            _ if self.stop_events.is_interrupt(end) => Err(Failure::new(Exit::Interrupted, "")),
            (StopReason::Timeout, Some(left)) => Err(Failure::timeout(format!(
                "{} did not come in time",
                counted(left, "message")
            ))),
            _ if !self.denied.is_empty() => Err(left_out()),
            _ => Ok(()),
        }
    }
}

pub(super) fn check_count(topics: usize) -> Outcome {
    if topics <= TOPICS_MAX {
        return Ok(());
    }
    let why = format!(
        "{topics} topics match, and one command follows at most {TOPICS_MAX} (the limit is fixed); use narrower patterns"
    );
    Err(Failure::refused(why))
}

/// Returns the recently created topics that other members may not have discovered yet. These topics are read from the
/// beginning, so that this member's `--from` does not cause the group to skip their first messages.
async fn young_topics(
    subscription: &Subscription,
    topics: &SortedSet<TopicName>,
) -> SortedSet<TopicName> {
    let args = &subscription.args;
    let client = &subscription.client;
    let may_skip = args.from.is_some() && args.has_patterns();
    let group = args.group.as_deref().filter(|_| may_skip);
    let Some(Ok(request)) = group.map(|group| group_request(group, Request::get, &[])) else {
        return SortedSet::new();
    };
    let group = client.ask::<GroupAnswer>(&request).await;
    if !group.is_ok_and(|group| !group.members.is_empty()) {
        return SortedSet::new();
    }
    let since = time_of_cluster(client).await.as_millis() - YOUNG_MILLIS;
    let if_young = async |topic: &TopicName| {
        let request = Request::get(&["admin", "topics", topic.as_str()]);
        let described: TopicAnswer = client.ask(&request).await.ok()?;
        (described.created >= since).then(|| topic.clone())
    };
    let young = stream::iter(topics)
        .map(if_young)
        .buffered(CONCURRENT_DESCRIBES);
    young.filter_map(std::future::ready).collect().await
}

/// Sleeps for `pause`, lists the matching topics, and adapts `pause` to the duration of that request.
async fn list_again(
    subscription: &Subscription,
    pause: &mut Duration,
) -> Outcome<SortedSet<TopicName>> {
    sleep(*pause).await;
    let lasting = subscription.args.retry_for.map_or(Duration::MAX, |it| it.0);
    let asked = Instant::now();
    let listed = matching(subscription, Backoff::lasting(lasting)).await;
    *pause = (asked.elapsed() * LIST_INTERVAL_FACTOR).clamp(LIST_INTERVAL, LIST_INTERVAL * 5);
    listed
}

/// Lists the topics that match the arguments, except the `--failed-topic`.
async fn matching(subscription: &Subscription, backoff: Backoff) -> Outcome<SortedSet<TopicName>> {
    let mut names = names(&subscription.client, backoff).await?;
    subscription.client.discover_servers().await;
    let args = &subscription.args;
    let failed = args.failed_topic.as_ref().map(TopicName::as_str);
    names.retain(|it| Some(it.as_str()) != failed && args.topics.iter().any(|to| to.matches(it)));
    Ok(names.iter().filter_map(|name| name.parse().ok()).collect())
}

async fn names(client: &Client, mut backoff: Backoff) -> Outcome<Vec<String>> {
    loop {
        match names_once(client).await {
            Ok(names) => return Ok(names),
            Err(error) if error.is_transient() && backoff.pause(&error).await => {}
            Err(error) => return Err(error.into()),
        }
    }
}

pub(crate) async fn names_once(client: &Client) -> Result<Vec<String>, CallError> {
    match client.ask(&Request::get(&["topic-names"])).await {
        Ok(TopicNamesAnswer { topics, .. }) => Ok(topics),
        // Earlier releases have only the endpoint with full descriptions.
        Err(error) if error.code() == Some(ErrorCode::NotFound) => {
            let answer: TopicsAnswer = client.ask(&Request::get(&["admin", "topics"])).await?;
            Ok(answer.topics.into_iter().map(|it| it.name).collect())
        }
        Err(error) => Err(error),
    }
}
