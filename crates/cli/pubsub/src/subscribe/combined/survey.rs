//! Warns about the topics that a combined poll silently leaves out: named ones that do not exist, and matching ones
//! that the user may see but not read.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hark_client::{Client, ErrorCode, Request};
use model::TopicName;
use terminal::exit::{Failure, Outcome};
use terminal::output::note;
use tokio::time::Instant;
use wire::TopicSelector;

use crate::subscribe::SubscribeArgs;
use crate::subscribe::denied::left_out;
use crate::subscribe::missing_topic::MissingTopic;
use crate::subscribe::multi_topic::names_once;

const INTERVAL: Duration = Duration::from_secs(3);
/// The most probes between two polls, so that many denied topics do not delay the messages.
const PROBES_PER_TURN: usize = 32;
const NAMES_PER_PROBE: usize = 1_000;

#[derive(Debug)]
pub(super) struct Survey {
    due: Instant,
    is_first: bool,
    named: BTreeMap<TopicName, MissingTopic>,
    /// The number of topics that only a pattern selects.
    matched: usize,
    denied: BTreeSet<String>,
    /// The lists of topics that are yet to be probed. A list that is denied is halved.
    unprobed: Vec<Vec<String>>,
}

impl Survey {
    pub(super) fn new() -> Self {
        Self {
            due: Instant::now(),
            is_first: true,
            named: BTreeMap::new(),
            matched: 0,
            denied: BTreeSet::new(),
            unprobed: Vec::new(),
        }
    }

    pub(super) fn due_in(&self) -> Duration {
        self.due.saturating_duration_since(Instant::now())
    }

    /// Continues the survey. Fails if topics match and none may be read. Failed requests are left to the next poll.
    pub(super) async fn run_if_due(
        &mut self,
        client: &Client,
        args: &SubscribeArgs,
        cursor: &str,
    ) -> Outcome {
        if Instant::now() < self.due {
            return Ok(());
        }
        if self.unprobed.is_empty()
            && let Ok(names) = names_once(client).await
        {
            self.plan(args, &names.into_iter().collect());
        }
        for _ in 0..PROBES_PER_TURN {
            match self.unprobed.pop() {
                Some(topics) => self.probe(client, topics, cursor).await,
                None => break,
            }
        }
        if !self.unprobed.is_empty() {
            return Ok(());
        }
        self.due = Instant::now() + INTERVAL;
        match self.named.is_empty() && self.denied.len() == self.matched {
            true => self.outcome(),
            false => Ok(()),
        }
    }

    pub(super) fn note_readable(&mut self, topic: &str) {
        if self.denied.remove(topic) {
            note(&format!("hark: '{topic}' may be read now"));
        }
    }

    pub(super) fn explanation(&self) -> Option<String> {
        self.named
            .iter()
            .find_map(|(topic, it)| it.explanation(topic))
    }

    pub(super) fn outcome(&self) -> Outcome {
        match self.denied.is_empty() {
            true => Ok(()),
            false => Err(left_out()),
        }
    }

    fn plan(&mut self, args: &SubscribeArgs, listed: &BTreeSet<String>) {
        for topic in args.topics.iter().filter_map(TopicSelector::name) {
            let state = self.named.entry(topic.clone()).or_default();
            if let Some(warning) = state.set(!listed.contains(topic.as_str()), topic) {
                note(&warning);
            }
        }
        let (names, patterns): (Vec<_>, Vec<_>) =
            args.topics.iter().partition(|it| it.name().is_some());
        let any = |selectors: &[&TopicSelector], topic: &str| {
            selectors.iter().any(|it| it.matches(topic))
        };
        let matched = listed
            .iter()
            .filter(|it| any(&patterns, it) && !any(&names, it));
        let (denied, others): (Vec<_>, Vec<_>) =
            matched.cloned().partition(|it| self.denied.contains(it));
        self.matched = denied.len() + others.len();
        if std::mem::take(&mut self.is_first) && self.matched == 0 && names.is_empty() {
            note("hark: no topic matches yet; waiting for one");
        }
        self.denied = denied.iter().cloned().collect();
        self.unprobed = denied.into_iter().map(|topic| vec![topic]).collect();
        self.unprobed
            .extend(others.chunks(NAMES_PER_PROBE).map(<[_]>::to_vec));
    }

    /// Polls the topics by name, which fails if any may not be read. At the reader's cursor that finds little to return.
    async fn probe(&mut self, client: &Client, mut topics: Vec<String>, cursor: &str) {
        // A name that is given twice makes a request for one topic accept this cursor.
        let names: Vec<&str> = topics
            .iter()
            .chain(topics.first())
            .map(String::as_str)
            .collect();
        let request = Request::poll(&names.join(","), 1, Duration::ZERO).query("cursor", cursor);
        match (client.call_bytes(&request).await, topics.as_slice()) {
            (Ok(_), _) => topics.iter().for_each(|topic| self.note_readable(topic)),
            (Err(error), _)
                if error.code() != Some(ErrorCode::NotAuthorized) && !error.is_about_login() => {}
            (Err(error), [topic]) => {
                if self.denied.insert(topic.clone()) {
                    note(&format!(
                        "hark: '{topic}' is left out: {}",
                        Failure::from(error)
                    ));
                }
            }
            (Err(_), _) => {
                let half = topics.split_off(topics.len() / 2);
                self.unprobed.extend([topics, half]);
            }
        }
    }
}
