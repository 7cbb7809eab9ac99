//! Several topics at once. Each has a reading of its own, and the list of topics is watched for new ones that match.
//!
//! In a group the command is one member that reads all of them, so that topics with one partition are shared too.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use futures_util::stream::{self, FuturesUnordered};
use futures_util::{StreamExt as _, TryStreamExt as _};
use hark_client::consumer::Membership;
use hark_client::{Backoff, CallError, Client, ErrorCode, Request};
use http_api::{GroupAnswer, TopicAnswer, TopicNamesAnswer, TopicsAnswer};
use model::TopicName;
use model::limits::GROUP_TOPICS_PER_MEMBER_MAX;
use terminal::exit::{Exit, Failure, Outcome};
use terminal::output::note;
use terminal::stop::HURRY;
use tokio::time::{Instant, sleep, timeout};

use super::denied::{Bookmark, DeniedTopics, readable};
use super::ending::{End, Ending};
use super::pattern::Selector;
use super::retry::first_patience;
use super::{Ends, Following, Origin, time_of_cluster};
use crate::group_request;

/// Maximum number of topics, the same as for a member of a group. Each topic takes one connection.
const TOPICS_MAX: usize = GROUP_TOPICS_PER_MEMBER_MAX;
/// Between two looks for new topics, at least; a long list is asked for less often.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
const LOOK_TIMES: u32 = 20;
/// Every member that runs has found a topic of this age.
const YOUNG_MILLIS: i64 = 30_000;
/// Topics whose ends are asked for at once.
const ASKED_AT_ONCE: usize = 16;

/// The readings of all topics.
struct Several<'a> {
    following: &'a Following,
    member: Option<&'a Membership>,
    ending: Ending,
    readings: FuturesUnordered<LocalBoxFuture<'a, (TopicName, Bookmark, Outcome)>>,
    followed: BTreeSet<TopicName>,
    denied: DeniedTopics,
    /// The first that a reading has ended with.
    failure: Option<Failure>,
}

/// Follows them until the end that was asked for.
pub(super) async fn run(following: &Following) -> Outcome {
    node::open_files::raise_limit();
    let args = &following.args;
    let mut topics: BTreeSet<_> = args
        .topics
        .iter()
        .filter_map(Selector::name)
        .cloned()
        .collect();
    if args.has_patterns() {
        topics.extend(matching(following, first_patience(args.retry_for)).await?);
    }
    check_count(topics.len())?;
    if topics.is_empty() {
        note(match args.until {
            Some(_) => "hark: no topic matches",
            None => "hark: no topic matches yet; waiting for one",
        });
    }
    let ends = stream::iter(&topics).map(|topic| following.ends(topic));
    let ends: Vec<Option<Ends>> = ends.buffered(ASKED_AT_ONCE).try_collect().await?;
    let young = young_topics(following, &topics).await;
    let member = args.group.as_deref().map(|it| args.membership(it));
    let mut several = Several {
        following,
        member: member.as_ref(),
        ending: following.ending()?,
        readings: FuturesUnordered::new(),
        followed: BTreeSet::new(),
        denied: DeniedTopics::default(),
        failure: None,
    };
    let end = several.follow(topics, ends, &young).await;
    several.finish(end).await
}

impl<'a> Several<'a> {
    async fn follow(
        &mut self,
        topics: BTreeSet<TopicName>,
        ends: Vec<Option<Ends>>,
        young: &BTreeSet<TopicName>,
    ) -> Outcome<End> {
        let following = self.following;
        if let Err(end) = self
            .while_reading(join(following, self.member, topics.clone()))
            .await
        {
            return Ok(end);
        }
        for (topic, until) in topics.into_iter().zip(ends) {
            let origin = match following.args.names(&topic) {
                true => Origin::Named,
                false if young.contains(&topic) => Origin::New,
                false => Origin::Matched,
            };
            self.begin(topic, origin, until)?;
        }
        let mut pause = LOOK_INTERVAL;
        while following.args.has_patterns() && following.args.until.is_none() {
            let listed = match self.while_reading(look_again(following, &mut pause)).await {
                Ok(listed) => listed?,
                Err(end) => return Ok(end),
            };
            let mut new = &listed - &self.followed;
            new.retain(|topic| !self.denied.contains(topic));
            let probes = readable(&following.client, self.denied.due(&listed));
            match self.while_reading(probes).await {
                Ok(granted) => new.extend(granted),
                Err(end) => return Ok(end),
            }
            if new.is_empty() && self.followed.is_empty() && !self.denied.is_empty() {
                // Nothing may be read, perhaps for lack of a right on the group.
                break;
            }
            if new.is_empty() {
                continue;
            }
            check_count(self.followed.len() + new.len())?;
            let all = self.followed.union(&new).cloned().collect();
            if let Err(end) = self.while_reading(join(following, self.member, all)).await {
                return Ok(end);
            }
            for topic in new {
                self.begin(topic, Origin::New, None)?;
            }
        }
        Ok(End::Complete)
    }

    fn begin(&mut self, topic: TopicName, origin: Origin, until: Option<Ends>) -> Outcome {
        let following = self.following;
        let mut reading = following.reading(&topic, origin, until)?;
        if let Some(bookmark) = self.denied.remove(&topic) {
            note(&format!("hark: '{topic}' may be read now"));
            reading.bookmark = bookmark;
        }
        let bookmark = reading.bookmark.clone();
        let ending = self.ending.another()?;
        self.followed.insert(topic.clone());
        let read = async move { (topic, bookmark, following.read(reading, ending).await) };
        self.readings.push(Box::pin(read));
        Ok(())
    }

    /// Lets the readings go on while it waits for something, unless the command ends first.
    async fn while_reading<T>(&mut self, waiting: impl Future<Output = T>) -> Result<T, End> {
        let quota = &self.following.output.quota;
        let mut waiting = std::pin::pin!(quota.unless_used_up(waiting));
        loop {
            tokio::select! {
                biased;
                end = self.ending.reached() => return Err(end),
                came = &mut waiting => return came.ok_or(End::Complete),
                Some(ended) = self.readings.next() => self.on_ended(ended),
            }
        }
    }

    fn on_ended(&mut self, (topic, bookmark, outcome): (TopicName, Bookmark, Outcome)) {
        self.followed.remove(&topic);
        let is_optional =
            !self.following.args.names(&topic) && !self.following.output.quota.is_given_up();
        match outcome {
            Ok(()) => {}
            // It was deleted.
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
                self.following.output.quota.give_up();
                self.failure.get_or_insert(failure);
            }
        }
    }

    /// Waits for the end of each reading, which hears signals and timers itself, and leaves the group.
    async fn finish(mut self, end: Outcome<End>) -> Outcome {
        let following = self.following;
        if end.is_err() {
            following.output.quota.give_up();
        }
        while let Some(ended) = self.readings.next().await {
            self.on_ended(ended);
        }
        if let Some(member) = self.member {
            // Otherwise the others wait for the end of the session.
            let _ = timeout(HURRY * 4, member.leave(&following.client)).await;
        }
        let end = end?;
        self.failure.map_or(Ok(()), Err)?;
        match (end, following.output.quota.left()) {
            _ if self.ending.is_interrupt(end) => Err(Failure::new(Exit::Interrupted, "")),
            (End::Timeout, Some(left)) => Err(Failure::new(
                Exit::Timeout,
                format!("{left} messages did not come in time"),
            )),
            _ if !self.denied.is_empty() => Err(Failure::new(
                Exit::Denied,
                "topics that match were left out for lack of a right",
            )),
            _ => Ok(()),
        }
    }
}

fn check_count(topics: usize) -> Outcome {
    if topics <= TOPICS_MAX {
        return Ok(());
    }
    let why = format!(
        "{topics} topics match, and one command follows at most {TOPICS_MAX} (the limit is fixed)"
    );
    Err(Failure::new(Exit::Refused, why))
}

/// Topics that other members of the group may not have found yet. The group must not begin behind their first messages
/// because this member happens to see them first.
async fn young_topics(following: &Following, topics: &BTreeSet<TopicName>) -> BTreeSet<TopicName> {
    let (args, client) = (&following.args, &following.client);
    let group = args
        .group
        .as_deref()
        .filter(|_| args.from.is_some() && args.has_patterns());
    let Some(Ok(request)) = group.map(|group| group_request(group, Request::get, &[])) else {
        return BTreeSet::new();
    };
    let group = client.ask::<GroupAnswer>(&request).await;
    if !group.is_ok_and(|group| !group.members.is_empty()) {
        return BTreeSet::new();
    }
    let since = time_of_cluster(client).await.as_millis() - YOUNG_MILLIS;
    let if_young = async |topic: &TopicName| {
        let request = Request::get(&["admin", "topics", topic.as_str()]);
        let described: TopicAnswer = client.ask(&request).await.ok()?;
        (described.created >= since).then(|| topic.clone())
    };
    let young = stream::iter(topics).map(if_young).buffered(ASKED_AT_ONCE);
    young.filter_map(std::future::ready).collect().await
}

/// Joins for all topics with one rebalance. Without it each first poll would cause one, and tells what is wrong.
async fn join(following: &Following, member: Option<&Membership>, topics: BTreeSet<TopicName>) {
    if let Some(member) = member.filter(|_| !topics.is_empty()) {
        let _ = member.join(&following.client, &topics).await;
    }
}

/// The topics that match after a pause, which it adapts to how long the list has taken.
async fn look_again(following: &Following, pause: &mut Duration) -> Outcome<BTreeSet<TopicName>> {
    sleep(*pause).await;
    let lasting = following.args.retry_for.map_or(Duration::MAX, |it| it.0);
    let asked = Instant::now();
    let listed = matching(following, Backoff::lasting(lasting)).await;
    *pause = (asked.elapsed() * LOOK_TIMES).clamp(LOOK_INTERVAL, LOOK_INTERVAL * 5);
    listed
}

/// The topics that match a pattern now. Messages whose command has failed are not read again.
async fn matching(following: &Following, backoff: Backoff) -> Outcome<BTreeSet<TopicName>> {
    let names = names(&following.client, backoff).await?;
    following.client.discover_servers().await;
    let args = &following.args;
    let names = names
        .iter()
        .filter(|name| args.topics.iter().any(|it| it.matches(name)));
    let topics = names.filter_map(|name| name.parse().ok());
    Ok(topics
        .filter(|it| Some(it) != args.failed_topic.as_ref())
        .collect())
}

/// Returns the names of all topics, retrying transient errors.
pub(super) async fn names(client: &Client, mut backoff: Backoff) -> Outcome<Vec<String>> {
    loop {
        match names_once(client).await {
            Ok(names) => return Ok(names),
            Err(error) if error.is_passing() && backoff.pause(&error).await => {}
            Err(error) => return Err(error.into()),
        }
    }
}

async fn names_once(client: &Client) -> Result<Vec<String>, CallError> {
    match client.ask(&Request::get(&["topic-names"])).await {
        Ok(TopicNamesAnswer { topics }) => Ok(topics),
        // Earlier releases have only the full list.
        Err(error) if error.code() == Some(ErrorCode::NotFound) => {
            let answer: TopicsAnswer = client.ask(&Request::get(&["admin", "topics"])).await?;
            Ok(answer.topics.into_iter().map(|it| it.name).collect())
        }
        Err(error) => Err(error),
    }
}
