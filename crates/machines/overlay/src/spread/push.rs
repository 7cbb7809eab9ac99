//! Forwards records along the broadcast tree.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Ordering;

use model::{Instant, Offset, PartitionId, TopicId};

use super::links::{ForwardTask, InFlightPush};
use super::scope::ForwardScope;
use super::{Disseminator, Output, PushReply, PushedRange, RecordSource};
use crate::Peer;
use crate::members::level_between;

/// The number of alternative peers that are probed in parallel after a timeout.
const PROBED_AT_ONCE: usize = 4;
const PARTS_MAX: usize = 1024;

/// The progress of forwarding one log into one subcube.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct SubcubeProgress {
    /// The offset before which all records are acknowledged by a member of the subcube, or are another node's to
    /// forward.
    covered: Offset,
    /// This node must forward the records before this offset.
    owed: Offset,
    /// Records from `owed` up to this offset are another node's responsibility.
    passed: Offset,
    /// The peer that currently has the forwarding task.
    pub(super) target: Option<Peer>,
    /// The level of the target's subcube that contains a suspected peer, which this node skipped when it chose the
    /// target. 0 if there is none.
    suspect_level: u32,
    /// True after a timeout in this subcube, or after the sender of a push has reported a suspected peer in it. The
    /// next target must then be known to be alive.
    must_probe: bool,
    /// True if `covered` is exact. After a push times out, it is only a lower bound until the next acknowledgement.
    is_covered_exact: bool,
}

enum PushTarget {
    To {
        peer: Peer,
        suspect_level: u32,
    },
    /// No member is usable now, but one may still respond.
    Later,
    NoMembers,
    /// A push would send the records over a slow link a second time. The subcube pulls them from another node through
    /// anti-entropy instead.
    LeftToPulls,
}

impl SubcubeProgress {
    /// Creates the state for a subcube to which no record before `end` needs to be forwarded.
    const fn at(end: Offset) -> Self {
        Self {
            covered: end,
            owed: end,
            passed: end,
            target: None,
            suspect_level: 0,
            must_probe: false,
            is_covered_exact: true,
        }
    }

    const fn is_due(&self) -> bool {
        self.covered.get() < self.owed.get()
    }

    const fn needs_target(&self) -> bool {
        self.is_due() && self.target.is_none()
    }

    fn extend(&mut self, end: Offset, is_owed: bool) {
        if is_owed {
            self.owed = end;
        }
        self.passed = end;
        self.skip_unowed();
    }

    /// Skips the records that are another node's responsibility, once all records that this node must forward are
    /// acknowledged.
    fn skip_unowed(&mut self) {
        if !self.is_due() {
            self.covered = self.covered.max(self.passed);
            self.owed = self.covered;
        }
    }

    fn has(&mut self, end: Offset) {
        self.covered = end;
        self.is_covered_exact = true;
        self.must_probe = false;
        self.skip_unowed();
    }

    fn give_up(&mut self) {
        self.covered = self.owed;
        self.skip_unowed();
    }
}

impl Disseminator {
    pub(super) fn stored(
        &mut self,
        now: Instant,
        id: PartitionId,
        end: Offset,
        arrival: RecordSource,
    ) {
        let Some(topic) = self.topics.get_mut(&id.topic) else {
            return;
        };
        let levels = topic.members.levels(self.me);
        let log = topic.logs.entry(id.index).or_default();
        if end <= log.end {
            return;
        }

        let scope = match arrival {
            RecordSource::Pushed(number) => ForwardScope::from_number(number),
            RecordSource::Found => ForwardScope::up_to(0),
            RecordSource::Written => ForwardScope::up_to(levels),
            RecordSource::Pulled => {
                let source = log.wanted.as_ref().map(|wanted| wanted.source);
                let place = source.and_then(|source| topic.members.place(source, self.me));
                ForwardScope::up_to(place.map_or(0, |place| place.scope))
            }
        };
        log.is_pulled = matches!(arrival, RecordSource::Pulled);
        let before = core::mem::replace(&mut log.end, end);

        // Track progress only for the levels to which this node has ever had to forward.
        let count = (scope.level as usize).max(log.levels.len());
        log.levels
            .resize(count.min(levels as usize), SubcubeProgress::at(before));
        for (level, state) in (1..).zip(&mut log.levels) {
            state.extend(end, level <= scope.level);
            state.must_probe |= level == scope.suspect_level;
        }

        log.change = topic.announcer.changed(now, self.timings.announce_interval);
        match &mut log.wanted {
            Some(wanted) if wanted.end <= end => log.wanted = None,
            // Pushes are arriving, so postpone the pull, which would fetch duplicates.
            Some(wanted) => wanted.wait_until(now.after(self.timings.pull_after)),
            None => {}
        }

        self.forward(now, id);
    }

    pub(super) fn acknowledged(&mut self, now: Instant, by: Peer, answers: &[PushReply]) {
        self.heard(now, by);
        let sending = self.links.get_mut(&by).and_then(|link| link.sending.take());
        let Some(sending) = sending else {
            // The push has already timed out.
            return;
        };

        let mut is_stuck = false;
        let mut is_behind = false;
        let answers = answers
            .iter()
            .copied()
            .chain(core::iter::repeat(PushReply::Refuses));
        for ((task, from), answer) in sending.tasks.iter().zip(answers) {
            let Some(level) = self.level(*task) else {
                continue;
            };
            level.target = None;
            match answer {
                PushReply::Unsent => {}
                PushReply::Refuses => level.give_up(),
                PushReply::Has(end) => {
                    is_stuck |= end.cmp(from) == Ordering::Equal && end < level.owed;
                    is_behind |= end < level.owed;
                    level.has(end);
                }
            }
        }

        let link = self.links.entry(by).or_default();
        let mut tasks: Vec<ForwardTask> = sending.tasks.iter().map(|(task, _)| *task).collect();
        if is_stuck {
            // The peer responds but stores nothing, for example because its disk is full.
            link.failed_pushes += 1;
            link.suspect(now, &self.timings);
            // Unassign the peer's queued tasks too. Otherwise two logs would be pushed to the peer alternately, without
            // any backoff.
            for task in core::mem::take(&mut link.queue) {
                if let Some(level) = self.level(task).filter(|it| it.target == Some(by)) {
                    level.target = None;
                }
                tasks.push(task);
            }
        } else if !is_behind {
            // Reset the failure count only once the peer has caught up. A reply that differs from the push's start
            // offset does not prove progress, because that offset may have been learned from another member of the
            // subcube.
            link.failed_pushes = 0;
        }

        for task in tasks {
            self.assign(now, task);
        }
        self.send_next(now, by);
    }

    pub(super) fn silent(&mut self, now: Instant, peer: Peer) {
        let link = self.links.entry(peer).or_default();
        link.failed_pushes += u32::from(link.sending.is_some());
        link.suspect(now, &self.timings);
        let sending = link
            .sending
            .take()
            .into_iter()
            .flat_map(|sending| sending.tasks);
        let sent = sending.map(|(task, _)| task).collect::<Vec<_>>();
        let queued = core::mem::take(&mut link.queue);
        for topic in self.topics.values_mut() {
            topic.announcer.forget(peer);
        }
        let tasks: Vec<ForwardTask> = sent.into_iter().chain(queued).collect();
        for task in &tasks {
            if let Some(level) = self.level(*task) {
                level.target = None;
                level.must_probe = true;
                level.is_covered_exact = false;
            }
        }
        tasks.into_iter().for_each(|task| self.assign(now, task));
        self.retry_unassigned(now);
    }

    pub(super) fn heard(&mut self, now: Instant, peer: Peer) {
        let link = self.links.entry(peer).or_default();
        let was_uncertain = link.is_probed() || link.is_suspect(now);
        link.hear(now);
        if was_uncertain {
            self.retry_unassigned(now);
        }
    }

    /// Reassigns the queued tasks of a peer that has left the topic.
    pub(super) fn left(&mut self, now: Instant, peer: Peer, topic: TopicId) {
        let Some(link) = self.links.get_mut(&peer) else {
            return;
        };
        let of_topic = |task: &mut ForwardTask| task.log.topic == topic;
        let tasks: Vec<ForwardTask> = link.queue.extract_if(.., of_topic).collect();
        for task in tasks {
            if let Some(level) = self.level(task) {
                level.target = None;
            }
            self.assign(now, task);
        }
    }

    /// Expires old suspicions, and retries the tasks that have no target.
    pub(super) fn retry_unassigned(&mut self, now: Instant) {
        self.links.values_mut().for_each(|link| link.expire(now));
        for task in core::mem::take(&mut self.unassigned) {
            self.assign(now, task);
        }
    }

    fn forward(&mut self, now: Instant, log: PartitionId) {
        let topic = self.topics.get(&log.topic);
        let levels = topic.and_then(|topic| topic.logs.get(&log.index));
        let levels = levels.map_or(0, |log| log.levels.len());
        for level in (1..).take(levels) {
            self.assign(now, ForwardTask { log, level });
        }
    }

    /// Chooses a target peer for a task, if it has records to forward and no target yet.
    fn assign(&mut self, now: Instant, task: ForwardTask) {
        let Some(level) = self.level(task).filter(|level| level.needs_target()) else {
            return;
        };

        let must_probe = level.must_probe;
        let choice = match self.choose(now, task, must_probe) {
            PushTarget::To { peer, .. }
                if self.is_served_elsewhere(now, task.log, peer)
                    || self.may_be_overtaking(task.log, peer) =>
            {
                PushTarget::LeftToPulls
            }
            choice => choice,
        };

        match (choice, self.level(task)) {
            (
                PushTarget::To {
                    peer,
                    suspect_level,
                },
                Some(level),
            ) => {
                level.target = Some(peer);
                level.suspect_level = suspect_level;
                self.links.entry(peer).or_default().queue.push(task);
                self.send_next(now, peer);
            }
            (PushTarget::NoMembers | PushTarget::LeftToPulls, Some(level)) => level.give_up(),
            _ => {
                self.unassigned.insert(task);
            }
        }
    }

    fn choose(&mut self, now: Instant, task: ForwardTask, must_probe: bool) -> PushTarget {
        let Some(topic) = self.topics.get(&task.log.topic) else {
            return PushTarget::NoMembers;
        };
        let members = Arc::clone(&topic.members);
        let Some(first) = members.subcube(self.me, task.level).next() else {
            return PushTarget::NoMembers;
        };

        let mut probed = 0;
        let is_usable = |peer: Peer| {
            !self.sick.contains(&peer) && self.links.get(&peer).is_none_or(|it| !it.is_suspect(now))
        };
        let avoids_sick =
            !self.sick.is_empty() && members.subcube(self.me, task.level).any(is_usable);

        for peer in members.subcube(self.me, task.level) {
            let link = self.links.entry(peer).or_default();
            let is_avoided = avoids_sick && self.sick.contains(&peer);
            if link.is_suspect(now) || is_avoided {
                continue;
            }

            if !must_probe || link.is_alive(now, self.timings.ack_timeout) {
                let suspect_level = level_between(first, peer);
                return PushTarget::To {
                    peer,
                    suspect_level,
                };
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
            // Every member of the subcube is suspected. Probe them, in case only a response was lost.
            let suspects = members.subcube(self.me, task.level).take(PROBED_AT_ONCE);
            for peer in suspects {
                let link = self.links.entry(peer).or_default();
                if link.is_probe_due(now) {
                    link.probe(now);
                    self.outputs.push_back(Output::Probe(peer));
                }
            }
        }

        PushTarget::Later
    }

    fn send_next(&mut self, now: Instant, to: Peer) {
        let Some(link) = self.links.get_mut(&to) else {
            return;
        };
        if link.sending.is_some() || link.queue.is_empty() {
            return;
        }

        let count = link.queue.len().min(PARTS_MAX);
        let tasks: Vec<ForwardTask> = link.queue.drain(..count).collect();
        let mut parts = Vec::with_capacity(tasks.len());
        let mut sent = Vec::with_capacity(tasks.len());
        for task in tasks {
            let Some(level) = self.level(task).filter(|level| level.target == Some(to)) else {
                continue;
            };
            if !level.is_due() {
                level.target = None;
                continue;
            }

            sent.push((task, level.covered));
            let scope = ForwardScope {
                level: task.level - 1,
                suspect_level: level.suspect_level,
            };
            parts.push(PushedRange {
                log: task.log,
                from: level.covered,
                scope: scope.number(),
                is_from_exact: level.is_covered_exact,
            });
        }
        if parts.is_empty() {
            return;
        }

        self.outputs.push_back(Output::Push { to, parts });
        if let Some(link) = self.links.get_mut(&to) {
            link.sending = Some(InFlightPush {
                since: now,
                tasks: sent,
            });
        }
    }

    fn level(&mut self, task: ForwardTask) -> Option<&mut SubcubeProgress> {
        let topic = self.topics.get_mut(&task.log.topic)?;
        let log = topic.logs.get_mut(&task.log.index)?;
        log.levels.get_mut(task.level.checked_sub(1)? as usize)
    }
}
