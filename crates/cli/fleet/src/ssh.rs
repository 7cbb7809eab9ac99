//! Runs a step on many machines at once, and collects their answers.

mod connection;
mod logins;

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::sync_channel;
use std::thread;

use terminal::exit::Outcome;

use self::connection::Ending;
use self::logins::Logins;
use crate::answer::Answer;
use crate::file::Host;
use crate::step::Step;

/// One of the two outputs of a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stream {
    Out,
    Err,
}

/// Progress on one machine.
#[derive(Debug)]
pub(crate) enum Event<'a> {
    /// A line with its line end. It becomes part of the answer unless the observer takes it.
    Line(&'a Host, Stream, &'a mut Vec<u8>),
    /// The last event of a host.
    Ended(&'a Answer<'a>),
}

enum Message {
    Line(Stream, Vec<u8>),
    Ended(Ending),
}

/// Runs the step on these hosts, `at_once` at a time, and returns their answers in the same order. An error of `observe`
/// ends each step at its next line, and starts no other.
pub(crate) fn visit<'a>(
    hosts: &[&'a Host],
    step: &Step,
    at_once: usize,
    mut observe: impl FnMut(Event<'_>) -> Outcome,
) -> Outcome<Vec<Answer<'a>>> {
    let mut answers = Vec::from_iter(hosts.iter().map(|host| Answer::new(host)));
    let (next, logins) = (AtomicUsize::new(0), Logins::default());
    thread::scope(|scope| {
        let (sender, messages) = sync_channel(256);
        for _ in 0..at_once.min(hosts.len()) {
            let (sender, next, logins) = (sender.clone(), &next, &logins);
            scope.spawn(move || {
                loop {
                    let at = next.fetch_add(1, Ordering::Relaxed);
                    let Some(host) = hosts.get(at) else { return };
                    let send = |message| sender.send((at, message)).is_ok();
                    let on_line = |stream, line| send(Message::Line(stream, line));
                    let ending = connection::run(host, step, logins, &on_line);
                    if !send(Message::Ended(ending)) {
                        return;
                    }
                }
            });
        }
        drop(sender);
        messages.into_iter().try_for_each(|(at, message)| {
            let answer = answers.get_mut(at);
            answer.map_or(Ok(()), |answer| collect(answer, message, &mut observe))
        })
    })?;
    Ok(answers)
}

fn collect(
    answer: &mut Answer<'_>,
    message: Message,
    observe: &mut impl FnMut(Event<'_>) -> Outcome,
) -> Outcome {
    match message {
        Message::Line(stream, mut line) => {
            observe(Event::Line(answer.host, stream, &mut line))?;
            answer.append(stream, &line);
            return Ok(());
        }
        Message::Ended(Ending::Exited(code)) => answer.code = code,
        Message::Ended(Ending::Unreachable(why)) => answer.err = why,
    }
    observe(Event::Ended(answer))
}
