//! Runs a step on many hosts in parallel, and collects the results.

mod connection;
mod logins;

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::sync_channel;
use std::thread;

use terminal::exit::Outcome;

use self::connection::StepEnd;
use self::logins::LoginLimiter;
use crate::file::Host;
use crate::step::Step;
use crate::step_result::StepResult;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OutputStream {
    Out,
    Err,
}

#[derive(Debug)]
pub(crate) enum Event<'a> {
    /// An output line, with its newline. The `observe` callback may clear it to keep it out of the host's result.
    Line(&'a Host, OutputStream, &'a mut Vec<u8>),
    /// The step has ended on a host. This is the last event of that host.
    Ended(&'a StepResult<'a>),
}

enum Message {
    Line(OutputStream, Vec<u8>),
    Ended(StepEnd),
}

/// Runs the step on up to `parallelism` hosts at a time, and returns the results in the order of `hosts`. If `observe`
/// fails, running steps end at their next output line, and no more are started.
pub(crate) fn run_step<'a>(
    hosts: &[&'a Host],
    step: &Step,
    parallelism: usize,
    mut observe: impl FnMut(Event<'_>) -> Outcome,
) -> Outcome<Vec<StepResult<'a>>> {
    let mut results = Vec::from_iter(hosts.iter().map(|host| StepResult::new(host)));
    let next = AtomicUsize::new(0);
    let logins = LoginLimiter::default();

    thread::scope(|scope| {
        let (sender, messages) = sync_channel(256);
        for _ in 0..parallelism.min(hosts.len()) {
            let sender = sender.clone();
            let next = &next;
            let logins = &logins;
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

        // The loop below ends when all senders are dropped, including this one.
        drop(sender);
        messages.into_iter().try_for_each(|(at, message)| {
            let result = results.get_mut(at);
            result.map_or(Ok(()), |result| collect(result, message, &mut observe))
        })
    })?;
    Ok(results)
}

fn collect(
    result: &mut StepResult<'_>,
    message: Message,
    observe: &mut impl FnMut(Event<'_>) -> Outcome,
) -> Outcome {
    match message {
        Message::Line(stream, mut line) => {
            observe(Event::Line(result.host, stream, &mut line))?;
            result.append(stream, &line);
            return Ok(());
        }
        Message::Ended(StepEnd::Exited(code)) => result.code = code,
        Message::Ended(StepEnd::Unreachable(why)) => result.err = why,
    }
    observe(Event::Ended(result))
}
