//! The scripting language of the queue scenarios.
//!
//! ```text
//! publish KEY…                   appends messages; `-` has no key. The queue reads as many as it wants
//! take WHO [max=N] [lease=S]     retry WHO     repeats the last take     cancel WHO     ends its wait
//! ack LEASE…                     nack LEASE… [delay=S] [count=false] [reason=R]
//! extend LEASE… [lease=S]        reject LEASE… [reason=R]
//! set NAME=VALUE…                changes settings; the value `default` restores one
//! bind TOPIC    redrive [max=N]    redrive-copies KEY…    discard    reset OFFSET    purge OFFSET    snapshot    delete
//! undelivered LEASE…    missing LEASE…    copied LEASE…                          reports of the host
//! trim OFFSET    done-before OFFSET    delete-topic    unreadable OFFSET    readable
//! advance SECONDS                time passes, with a tick at each deadline
//! disk ok|hold|fail              the outcome of writes; `disk ok` and `disk fail` also end a held write
//! restart                        loads the queue from its log
//! damage N                       removes the Nth record from the end of the log
//! list    describe
//! ```
//!
//! A lease is NUMBER#SERIAL. With a leading `x` it belongs to another queue.

mod print;

use std::fmt::Write;
use std::str::FromStr;
use std::time::Duration;

use model::{Offset, PartitionId, TopicId};
use queue::{
    CallId, Input, Lease, Message, Request, Settings, SettingsChange, TakeRequest, Verdict,
};
use sorted::SortedMap;
use wire::Cursor;

use crate::host::{self, Host, PARTITION, cursor};

const FAILED_TOPIC: TopicId = TopicId::from_bytes([8; 16]);

/// Runs the `> ` lines of `text`, and returns them with their output.
pub(crate) fn run(text: &str) -> String {
    let mut script = Script {
        host: Host::new(Settings::default()),
        disk: Disk::Ok,
        requests: SortedMap::new(),
        takes: SortedMap::new(),
        trace: String::new(),
    };
    for line in text.lines() {
        if let Some(command) = line.strip_prefix("> ") {
            writeln!(script.trace, "> {command}").unwrap();
            script.command(&Command::parse(command));
            script.settle();
        } else if line.starts_with("# ") || line.is_empty() {
            writeln!(script.trace, "{line}").unwrap();
        }
    }
    script.trace
}

#[derive(Clone, Copy, PartialEq)]
enum Disk {
    Ok,
    Hold,
    Fail,
}

struct Script {
    host: Host,
    disk: Disk,
    /// The label of each request that has no reply yet.
    requests: SortedMap<CallId, String>,
    /// The last take of each worker.
    takes: SortedMap<String, (CallId, TakeRequest)>,
    trace: String,
}

struct Command<'a> {
    name: &'a str,
    words: Vec<&'a str>,
    options: SortedMap<&'a str, &'a str>,
}

impl Script {
    fn command(&mut self, command: &Command<'_>) {
        let host = &mut self.host;
        let offset = || Offset::new(command.number()).unwrap();
        match command.name {
            "publish" => command.keys().for_each(|key| host.publish(key)),
            "take" | "retry" => self.take(command),
            "cancel" => host.feed(Input::EndWait(self.takes[command.words[0]].0)),
            "undelivered" => host.feed(Input::Undelivered(command.leases())),
            "unreadable" => host.feed(Input::Unreadable(PARTITION, Some(offset()))),
            "readable" => host.feed(Input::Unreadable(PARTITION, None)),
            "missing" => host.feed(Input::Missing(command.leases())),
            "copied" => host.feed(Input::Copied(command.leases())),
            "trim" => host.feed(Input::Trimmed(PARTITION, offset())),
            "done-before" => host.feed(Input::DoneBefore(vec![(PARTITION, offset())])),
            "delete-topic" => {
                host.topic.clear();
                host.feed(Input::TopicDeleted(PARTITION.topic));
            }
            "advance" => self.advance(seconds(command.words[0])),
            "disk" => {
                self.disk = match command.words[0] {
                    "ok" => Disk::Ok,
                    "hold" => Disk::Hold,
                    _ => Disk::Fail,
                }
            }
            "damage" => {
                let at = host.log.len() - command.number() as usize;
                host.log.remove(at);
                host.written_at.remove(at);
            }
            "restart" if host.restart() => host.feed(Input::Tick),
            "restart" => self.print("the log has no queue"),
            "list" => print::list(&host.queue)
                .iter()
                .for_each(|it| self.print(it)),
            "describe" => self.print(&print::summary(&self.host.queue)),
            name => {
                let token = host.submit(command.request());
                self.requests.insert(token, name.to_owned());
            }
        }
    }

    fn take(&mut self, command: &Command<'_>) {
        let who = command.words[0];
        let take = match (command.name, self.takes.get(who)) {
            ("retry", Some((_, last))) => TakeRequest {
                retries: last.retries + 1,
                ..last.clone()
            },
            _ => TakeRequest {
                consumer: who.into(),
                lease: command.duration("lease"),
                ..host::take(
                    self.host.next_token().0 << 32,
                    command.get("max").unwrap_or(1),
                )
            },
        };
        let token = self.host.submit(Request::Take(take.clone()));
        self.requests
            .insert(token, format!("{} {who}", command.name));
        self.takes.insert(who.to_owned(), (token, take));
    }

    fn advance(&mut self, time: Duration) {
        let end = self.host.now.after(time);
        while let Some(deadline) = self.host.queue.deadline().filter(|at| *at <= end) {
            self.host.advance(deadline.since(self.host.now));
            self.settle();
        }
        self.host.advance(end.since(self.host.now));
    }

    fn settle(&mut self) {
        loop {
            for (token, result) in std::mem::take(&mut self.host.replies) {
                let label = self.requests.remove(&token).unwrap();
                self.print(&format!("{label}: {}", print::reply(&result)));
            }
            if let Some(found) = self.host.found() {
                self.host.feed(found);
            } else if self.host.write.is_none() || self.disk == Disk::Hold {
                return;
            } else if self.disk == Disk::Ok {
                self.host.store(usize::MAX);
                self.host.feed(Input::Persisted);
            } else {
                self.print("a write fails");
                self.host.store(0);
                self.host.feed(Input::PersistFailed);
            }
        }
    }

    fn print(&mut self, text: &str) {
        let seconds = self.host.now.as_nanos() as f64 / 1e9;
        writeln!(self.trace, "{seconds:7.2}s {text}").unwrap();
    }
}

impl<'a> Command<'a> {
    fn parse(line: &'a str) -> Self {
        let mut all = line.split_whitespace();
        Self {
            name: all.next().unwrap(),
            words: all.clone().filter(|it| !it.contains('=')).collect(),
            options: all.filter_map(|it| it.split_once('=')).collect(),
        }
    }

    fn request(&self) -> Request {
        match self.name {
            "set" => Request::Configure(self.settings()),
            "bind" => Request::Bind {
                topic: self.words[0].parse().unwrap(),
                start: cursor(0),
            },
            "redrive" => Request::Redrive {
                max: self.get("max").unwrap_or(usize::MAX),
            },
            "redrive-copies" => Request::RedriveCopies {
                messages: self
                    .keys()
                    .zip(0..)
                    .map(|(key, offset)| copy(key, offset))
                    .collect(),
                cursor: Cursor::new(FAILED_TOPIC, []),
                is_at_end: false,
            },
            "discard" => Request::DiscardFailed {
                cursor: Cursor::new(FAILED_TOPIC, []),
            },
            "reset" => Request::Reset(cursor(self.number())),
            "purge" => Request::Purge(cursor(self.number())),
            "snapshot" => Request::Snapshot,
            "delete" => Request::Delete,
            _ => Request::Answer {
                leases: self.leases(),
                verdict: self.verdict(),
            },
        }
    }

    fn verdict(&self) -> Verdict {
        let reason = self.options.get("reason").map(|it| (*it).into());
        match self.name {
            "ack" => Verdict::Ack,
            "nack" => Verdict::Nack {
                delay: self.duration("delay"),
                counts: self.get("count").unwrap_or(true),
                reason,
            },
            "extend" => Verdict::Extend {
                lease: self.duration("lease"),
            },
            "reject" => Verdict::Reject { reason },
            other => panic!("unknown command {other}"),
        }
    }

    fn settings(&self) -> SettingsChange {
        let duration = |name| Some(self.setting(name)?.map(Duration::from_secs));
        SettingsChange {
            lease: duration("lease"),
            max_attempts: self.setting("max_attempts"),
            retry: duration("retry"),
            retry_max: duration("retry_max"),
            key_order: self.setting("key_order"),
            failed_topic: self.setting("failed_topic"),
            paused: self.setting("paused"),
            max_open: self.setting("max_open"),
        }
    }

    fn setting<T: FromStr>(&self, name: &str) -> Option<Option<T>> {
        match *self.options.get(name)? {
            "default" => Some(None),
            _ => Some(self.get(name)),
        }
    }

    fn get<T: FromStr>(&self, name: &str) -> Option<T> {
        self.options.get(name).map(|it| it.parse().ok().unwrap())
    }

    fn duration(&self, name: &str) -> Option<Duration> {
        self.options.get(name).copied().map(seconds)
    }

    fn number(&self) -> u64 {
        self.words[0].parse().unwrap()
    }

    fn keys(&self) -> impl Iterator<Item = Option<&str>> {
        self.words
            .iter()
            .map(|it| Some(*it).filter(|it| *it != "-"))
    }

    fn leases(&self) -> Vec<Lease> {
        let parse = |word: &&str| {
            let (number, serial) = word.trim_start_matches('x').split_once('#').unwrap();
            Lease {
                queue: host::ID + 100 * u64::from(word.starts_with('x')),
                ..host::lease(number.parse().unwrap(), serial.parse().unwrap())
            }
        };
        self.words.iter().map(parse).collect()
    }
}

fn copy(key: Option<&str>, offset: u64) -> Message {
    let topic = FAILED_TOPIC;
    Message {
        partition: PartitionId { topic, ..PARTITION },
        ..host::message(offset, key)
    }
}

fn seconds(text: &str) -> Duration {
    Duration::from_secs_f64(text.parse().unwrap())
}
