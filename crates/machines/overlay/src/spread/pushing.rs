//! Forwards records along the broadcast tree.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Ordering;

use model::{Instant, Offset, PartitionId, TopicId};

use super::links::{Duty, Sending};
use super::scope::Scope;
use super::{Answer, Came, Output, Part, Spread};
use crate::Peer;
use crate::members::level_between;

/// The number of alternative peers that are probed in parallel after a timeout.
const PROBED_AT_ONCE: usize = 4;
/// The maximum number of logs in one push.
const PARTS_MAX: usize = 1024;

/// The progress of forwarding one log into one subcube.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Level {
    /// Records before this offset are acknowledged, or are another node's responsibility.
    covered: Offset,
    /// This node must forward the records before this offset.
    owed: Offset,
    /// Records from `owed` up to this offset are another node's responsibility.
    passed: Offset,
    /// The peer that currently has the forwarding task.
    with: Option<Peer>,
    /// The level, as seen by the target, that contains a peer which this node bypassed. 0 if none was bypassed.
    doubtful: u32,
    /// True after a timeout in this subcube. The next target must then be known to be alive.
    is_careful: bool,
    /// True unless a timeout has made it uncertain that the subcube has exactly `covered`.
    is_sure: bool,
}

/// The result of choosing a forwarding target.
enum Choice {
    To {
        peer: Peer,
        doubtful: u32,
    },
    /// No member is usable now, but one may still respond.
    Later,
    Nobody,
}

impl Level {
    /// Creates the state for a subcube that is owed nothing up to `end`.
    const fn at(end: Offset) -> Self {
        Self {
            covered: end,
            owed: end,
            passed: end,
            with: None,
            doubtful: 0,
            is_careful: false,
            is_sure: true,
        }
    }

    const fn is_due(&self) -> bool {
        self.covered.get() < self.owed.get()
    }

    const fn waits_for_nobody(&self) -> bool {
        self.is_due() && self.with.is_none()
    }

    fn extend(&mut self, end: Offset, is_owed: bool) {
        if is_owed {
            self.owed = end;
        }
        self.passed = end;
        self.skip_unowed();
    }

    /// Skips the records that are another node's responsibility, once all owed records are acknowledged.
    fn skip_unowed(&mut self) {
        if !self.is_due() {
            self.covered = self.covered.max(self.passed);
            self.owed = self.covered;
        }
    }

    fn has(&mut self, end: Offset) {
        (self.covered, self.is_sure, self.is_careful) = (end, true, false);
        self.skip_unowed();
    }

    fn give_up(&mut self) {
        self.covered = self.owed;
        self.skip_unowed();
    }
}

impl Spread {
    pub(super) fn stored(&mut self, now: Instant, id: PartitionId, end: Offset, came: Came) {
        let Some(topic) = self.topics.get_mut(&id.topic) else {
            return;
        };
        let levels = topic.members.levels(self.me);
        let log = topic.logs.entry(id.index).or_default();
        if end <= log.end {
            return;
        }
        let scope = match came {
            Came::Pushed(number) => Scope::from_number(number),
            Came::Found => Scope::up_to(0),
            Came::Written => Scope::up_to(levels),
            Came::Pulled => {
                let source = log.wanted.as_ref().map(|wanted| wanted.source);
                let place = source.and_then(|source| topic.members.place(source, self.me));
                Scope::up_to(place.map_or(0, |place| place.scope))
            }
        };
        let before = core::mem::replace(&mut log.end, end);
        // Levels above the scope need no state until they are owed records.
        let count = (scope.level as usize).max(log.levels.len());
        log.levels
            .resize(count.min(levels as usize), Level::at(before));
        for (level, state) in (1..).zip(&mut log.levels) {
            state.extend(end, level <= scope.level);
            state.is_careful |= level == scope.doubtful;
        }
        log.change = topic.telling.changed(now, self.timings.tell_interval);
        match &mut log.wanted {
            Some(wanted) if wanted.end <= end => log.wanted = None,
            // Pushes are arriving, so postpone the pull, which would fetch duplicates.
            Some(wanted) => wanted.wait_until(now.after(self.timings.pull_after)),
            None => {}
        }
        self.hand_on(now, id);
    }

    pub(super) fn acknowledged(&mut self, now: Instant, by: Peer, answers: &[Answer]) {
        self.heard(now, by);
        let sending = self.links.get_mut(&by).and_then(|link| link.sending.take());
        let Some(sending) = sending else {
            // The push has already timed out.
            return;
        };
        let mut is_stuck = false;
        let answers = answers
            .iter()
            .copied()
            .chain(core::iter::repeat(Answer::Refuses));
        for ((duty, from), answer) in sending.duties.iter().zip(answers) {
            let Some(level) = self.level(*duty) else {
                continue;
            };
            level.with = None;
            match answer {
                Answer::Unsent => {}
                Answer::Refuses => level.give_up(),
                Answer::Has(end) => {
                    is_stuck |= end.cmp(from) == Ordering::Equal && end < level.owed;
                    level.has(end);
                }
            }
        }
        if is_stuck && let Some(link) = self.links.get_mut(&by) {
            // The peer responds but stores nothing, for example because its disk is full.
            link.suspect(now, &self.timings);
        }
        for (duty, _) in sending.duties {
            self.assign(now, duty);
        }
        self.send_next(now, by);
    }

    pub(super) fn silent(&mut self, now: Instant, peer: Peer) {
        let link = self.links.entry(peer).or_default();
        link.suspect(now, &self.timings);
        let sending = link
            .sending
            .take()
            .into_iter()
            .flat_map(|sending| sending.duties);
        let sent = sending.map(|(duty, _)| duty).collect::<Vec<_>>();
        let queued = core::mem::take(&mut link.queue);
        for topic in self.topics.values_mut() {
            topic.telling.forget(peer);
        }
        let duties: Vec<Duty> = sent.into_iter().chain(queued).collect();
        for duty in &duties {
            if let Some(level) = self.level(*duty) {
                level.with = None;
                level.is_careful = true;
                level.is_sure = false;
            }
        }
        duties.into_iter().for_each(|duty| self.assign(now, duty));
        self.look_again(now);
    }

    pub(super) fn heard(&mut self, now: Instant, peer: Peer) {
        let link = self.links.entry(peer).or_default();
        let is_news = link.is_probed() || link.is_suspect(now);
        link.hear(now);
        if is_news {
            self.look_again(now);
        }
    }

    /// Reassigns the queued tasks of a peer that has left the topic.
    pub(super) fn left(&mut self, now: Instant, peer: Peer, topic: TopicId) {
        let Some(link) = self.links.get_mut(&peer) else {
            return;
        };
        let of_topic = |duty: &mut Duty| duty.log.topic == topic;
        let duties: Vec<Duty> = link.queue.extract_if(.., of_topic).collect();
        for duty in duties {
            if let Some(level) = self.level(duty) {
                level.with = None;
            }
            self.assign(now, duty);
        }
    }

    /// Expires old suspicions, and retries the tasks that have no target.
    pub(super) fn look_again(&mut self, now: Instant) {
        self.links.values_mut().for_each(|link| link.expire(now));
        for duty in core::mem::take(&mut self.unassigned) {
            self.assign(now, duty);
        }
    }

    fn hand_on(&mut self, now: Instant, log: PartitionId) {
        let topic = self.topics.get(&log.topic);
        let levels = topic.and_then(|topic| topic.logs.get(&log.index));
        let levels = levels.map_or(0, |log| log.levels.len());
        for level in (1..).take(levels) {
            self.assign(now, Duty { log, level });
        }
    }

    /// Chooses a target for a task, if its subcube is owed records and has no target yet.
    fn assign(&mut self, now: Instant, duty: Duty) {
        let Some(level) = self.level(duty).filter(|level| level.waits_for_nobody()) else {
            return;
        };
        let is_careful = level.is_careful;
        let choice = self.choose(now, duty, is_careful);
        match (choice, self.level(duty)) {
            (Choice::To { peer, doubtful }, Some(level)) => {
                (level.with, level.doubtful) = (Some(peer), doubtful);
                self.links.entry(peer).or_default().queue.push(duty);
                self.send_next(now, peer);
            }
            (Choice::Nobody, Some(level)) => level.give_up(),
            _ => {
                self.unassigned.insert(duty);
            }
        }
    }

    fn choose(&mut self, now: Instant, duty: Duty, is_careful: bool) -> Choice {
        let Some(topic) = self.topics.get(&duty.log.topic) else {
            return Choice::Nobody;
        };
        let members = Arc::clone(&topic.members);
        let Some(first) = members.across(self.me, duty.level).next() else {
            return Choice::Nobody;
        };
        let mut probed = 0;
        for peer in members.across(self.me, duty.level) {
            let link = self.links.entry(peer).or_default();
            if link.is_suspect(now) {
                continue;
            }
            if !is_careful || link.is_alive(now, self.timings.patience) {
                let doubtful = level_between(first, peer);
                return Choice::To { peer, doubtful };
            }
            if !link.is_probed() {
                link.probe(now);
                self.outputs.push_back(Output::Probe(peer));
            }
            probed += 1;
            if probed == PROBED_AT_ONCE {
                break;
            }
        }
        if probed == 0 {
            // All members of the subcube are suspects. Probe them, in case only a response was lost.
            let suspects = members.across(self.me, duty.level).take(PROBED_AT_ONCE);
            for peer in suspects {
                let link = self.links.entry(peer).or_default();
                if link.is_to_be_asked(now) {
                    link.probe(now);
                    self.outputs.push_back(Output::Probe(peer));
                }
            }
        }
        Choice::Later
    }

    fn send_next(&mut self, now: Instant, to: Peer) {
        let Some(link) = self.links.get_mut(&to) else {
            return;
        };
        if link.sending.is_some() || link.queue.is_empty() {
            return;
        }
        let count = link.queue.len().min(PARTS_MAX);
        let duties: Vec<Duty> = link.queue.drain(..count).collect();
        let mut parts = Vec::with_capacity(duties.len());
        let mut sent = Vec::with_capacity(duties.len());
        for duty in duties {
            let Some(level) = self.level(duty).filter(|level| level.with == Some(to)) else {
                continue;
            };
            if !level.is_due() {
                level.with = None;
                continue;
            }
            sent.push((duty, level.covered));
            let scope = Scope {
                level: duty.level - 1,
                doubtful: level.doubtful,
            };
            parts.push(Part {
                log: duty.log,
                from: level.covered,
                scope: scope.number(),
                is_sure: level.is_sure,
            });
        }
        if parts.is_empty() {
            return;
        }
        self.outputs.push_back(Output::Push { to, parts });
        if let Some(link) = self.links.get_mut(&to) {
            link.sending = Some(Sending {
                since: now,
                duties: sent,
            });
        }
    }

    fn level(&mut self, duty: Duty) -> Option<&mut Level> {
        let topic = self.topics.get_mut(&duty.log.topic)?;
        let log = topic.logs.get_mut(&duty.log.index)?;
        log.levels.get_mut(duty.level.checked_sub(1)? as usize)
    }
}
