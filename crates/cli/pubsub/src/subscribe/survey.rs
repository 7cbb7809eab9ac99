//! Warns about the topics that a poll of several topics silently omits: named topics that do not exist, and matching
//! topics that the user may see but not read.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use hark_client::consumer::Selection;
use hark_client::{CallError, Client, Request};
use http_api::PollAnswer;
use model::TopicName;
use sorted::{SortedMap, SortedSet};
use terminal::exit::{Failure, Outcome};
use terminal::output::note;
use tokio::time::sleep;
use wire::TopicSelector;

use super::SubscribeArgs;
use super::denied::left_out;
use super::missing_topic::MissingTopicState;
use super::per_topic::{check_count, names_once};

const INTERVAL: Duration = Duration::from_secs(3);
/// The maximum number of probes in one round, so that many denied topics do not delay the first messages.
const PROBES_PER_TURN: usize = 32;

#[derive(Debug)]
pub(super) struct TopicSurvey {
    client: Client,
    /// The topic names and patterns to poll. If there are patterns, the selection also excludes the `--failed-topic`.
    pub(super) selection: Selection,
    patterns: Vec<TopicSelector>,
    failed_topic: Option<TopicName>,
    has_group: bool,
    /// False with `--until end`, which does not wait for missing topics.
    waits_for_topics: bool,
    named: RefCell<SortedMap<String, MissingTopicState>>,
    denied: RefCell<SortedSet<String>>,
    /// False if another round is needed at once: the last one found denied topics, and did not probe all omitted ones.
    is_complete: Cell<bool>,
}

impl TopicSurvey {
    pub(super) fn new(client: &Client, args: &SubscribeArgs) -> Self {
        let mut patterns = args.topics.clone();
        patterns.retain(|it| it.name().is_none());
        let failed_topic = args.failed_topic.clone().filter(|_| !patterns.is_empty());
        let texts = args.topics.iter().map(TopicSelector::to_string);
        let texts = texts.chain(failed_topic.iter().map(|it| format!("!{it}")));
        let named = args
            .named_topics()
            .map(|it| (it.to_string(), MissingTopicState::default()));
        Self {
            client: client.clone(),
            selection: Selection::Several(Vec::from_iter(texts).join(",")),
            patterns,
            failed_topic,
            has_group: args.group.is_some(),
            waits_for_topics: args.until.is_none(),
            named: RefCell::new(named.collect()),
            denied: RefCell::default(),
            is_complete: Cell::new(false),
        }
    }

    /// Runs one round of the survey, and returns the topics that exist and may be read. Fails if the user may not read
    /// a topic that is named explicitly.
    pub(super) async fn run(&self) -> Result<SortedSet<String>, CallError> {
        let request = self.selection.poll(0, Duration::ZERO);
        let answer: PollAnswer<'_> = self.client.ask(&request.query("from", "earliest")).await?;
        let readable = SortedSet::from_iter(answer.topic_ids.unwrap_or_default().into_keys());
        self.note_readable(readable.iter().map(String::as_str));
        for (topic, state) in self.named.borrow_mut().iter_mut() {
            let is_missing = self.waits_for_topics && !readable.contains(topic);
            if let Some(warning) = state.set(is_missing, topic) {
                note(&warning);
            }
        }
        let mut omitted = self.matching().await?;
        omitted.retain(|topic| !readable.contains(topic));
        self.denied.borrow_mut().retain(|it| omitted.contains(it));
        omitted.retain(|topic| !self.is_denied(topic));
        let mut has_denied = false;
        for topic in omitted.iter().take(PROBES_PER_TURN) {
            has_denied |= self.probe(topic).await;
        }
        self.is_complete
            .set(omitted.len() <= PROBES_PER_TURN || !has_denied);
        Ok(readable)
    }

    /// Runs rounds until all denied topics are known.
    pub(super) async fn run_to_end(&self) -> Result<SortedSet<String>, CallError> {
        loop {
            let readable = self.run().await?;
            if self.is_complete.get() {
                return Ok(readable);
            }
        }
    }

    /// Repeats the survey until [`check`](Self::check) fails. Other errors are left to the reader's polls.
    pub(super) async fn watch(&self) -> Failure {
        loop {
            if self.is_complete.replace(true) {
                sleep(INTERVAL).await;
            }
            if let Ok(Err(failure)) = self.run().await.map(|readable| self.check(&readable)) {
                return failure;
            }
        }
    }

    /// Fails if more topics match than a group member may read. Also fails if some topics match, but the user may read
    /// none of them.
    pub(super) fn check(&self, readable: &SortedSet<String>) -> Outcome {
        let named = self.named.borrow();
        let missing = named.keys().filter(|it| !readable.contains(*it));
        match readable.len() + missing.count() {
            0 if self.is_complete.get() => self.outcome(),
            count if self.has_group => check_count(count),
            _ => Ok(()),
        }
    }

    pub(super) fn is_denied(&self, topic: &str) -> bool {
        self.denied.borrow().contains(topic)
    }

    pub(super) fn note_readable<'a>(&self, topics: impl Iterator<Item = &'a str>) {
        let mut denied = self.denied.borrow_mut();
        if denied.is_empty() {
            return;
        }
        for topic in topics.filter(|topic| denied.remove(*topic)) {
            note(&format!("hark: '{topic}' may be read now"));
        }
    }

    pub(super) fn explanation(&self) -> Option<String> {
        let named = self.named.borrow();
        named.iter().find_map(|(topic, it)| it.explanation(topic))
    }

    pub(super) fn outcome(&self) -> Outcome {
        if self.denied.borrow().is_empty() {
            Ok(())
        } else {
            Err(left_out())
        }
    }

    /// Lists the topics that the user may see and that match a pattern.
    async fn matching(&self) -> Result<SortedSet<String>, CallError> {
        if self.patterns.is_empty() {
            return Ok(SortedSet::new());
        }
        let failed = self.failed_topic.as_ref().map(TopicName::as_str);
        let mut names = names_once(&self.client).await?;
        names.retain(|name| {
            Some(name.as_str()) != failed && self.patterns.iter().any(|it| it.matches(name))
        });
        Ok(names.into_iter().collect())
    }

    /// Polls a topic that the server omitted, and returns whether access to it is denied. The probe is needed because
    /// the server also omits a topic that was only just created.
    async fn probe(&self, topic: &str) -> bool {
        let request = Request::poll(&topic, 1, Duration::ZERO);
        let answer = self.client.call_bytes(&request).await;
        let Some(error) = answer.err().filter(CallError::is_about_login) else {
            return false;
        };
        self.denied.borrow_mut().insert(topic.to_owned());
        note(&format!("hark: '{topic}' is left out: {error}"));
        true
    }
}
