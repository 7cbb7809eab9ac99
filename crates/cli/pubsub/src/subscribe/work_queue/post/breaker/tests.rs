//! Runs the breaker against scripted endpoints, in steps of simulated time.

use super::FaultKind::{Failed, RateLimited, Unreachable};
use super::*;

const ATTEMPTS_MAX: usize = 3;
const STEP: Duration = Duration::from_millis(250);
const MAX_BLOCK_SECONDS: u64 = 600;

#[derive(Debug, Default)]
struct History {
    /// The second and the job of each accepted request.
    delivered: Vec<(u64, usize)>,
    /// The job of each counted attempt.
    charged: Vec<usize>,
    /// The number of requests in each step that has any.
    waves: Vec<usize>,
}

/// Delivers the jobs `0..count` for an hour, eight at a time. `endpoint` gets the second and the job of each request.
fn run(
    count: usize,
    has_one_key: bool,
    mut endpoint: impl FnMut(u64, usize) -> Option<FaultKind>,
) -> History {
    let start = Instant::now();
    let mut breaker = CircuitBreaker::new(8, start);
    let mut queue = VecDeque::from_iter(0..count);
    let mut held = Vec::new();
    let mut history = History::default();
    for elapsed in (0..4 * 3600).map(|step| STEP * step) {
        let now = start + elapsed;
        let second = elapsed.as_secs();
        while held.len() < if has_one_key { 1 } else { breaker.capacity() }
            && let Some(job) = queue.pop_front()
        {
            held.push((breaker.join(&job.to_string(), now), job));
        }
        let mut wave = held.clone();
        wave.retain(|(ticket, _)| breaker.try_send(*ticket, now));
        history
            .waves
            .extend((!wave.is_empty()).then_some(wave.len()));
        for (ticket, job) in wave {
            if let Some(kind) = endpoint(second, job) {
                let fault = Fault {
                    kind,
                    retry_after: None,
                    has_blocked_too_long: has_one_key && second >= MAX_BLOCK_SECONDS,
                };
                if breaker.on_fault(ticket, fault, now) != Decision::CountAttempt {
                    continue;
                }
                history.charged.push(job);
                if history.charged.iter().filter(|it| **it == job).count() < ATTEMPTS_MAX {
                    queue.push_front(job);
                }
            } else {
                breaker.on_response(ticket);
                history.delivered.push((second, job));
            }
            breaker.leave(ticket);
            held.retain(|(it, _)| *it != ticket);
        }
    }
    history
}

#[test]
fn an_outage_uses_no_attempts_and_gets_few_requests() {
    for kind in [Unreachable, RateLimited, Failed] {
        for count in [1, 2, 200] {
            let history = run(count, false, |second, _| (second < 3000).then_some(kind));
            assert_eq!(history.charged, [0; 0], "{kind:?}");
            assert_eq!(history.delivered.len(), count, "{kind:?}");
            assert!(history.delivered.iter().all(|(second, _)| *second < 3040));
            assert!(history.waves.iter().sum::<usize>() < count + 110);
        }
    }
}

#[test]
fn concurrency_doubles_after_an_outage() {
    let history = run(23, false, |second, _| (second < 2).then_some(Unreachable));
    assert_eq!(history.waves, [1, 1, 1, 2, 4, 8, 8]);
}

#[test]
fn an_endpoint_that_returns_only_briefly_uses_no_attempts() {
    let mut requests = 0;
    let history = run(5, false, |second, _| {
        requests += 1;
        (second < 3000 && requests != 10).then_some(Failed)
    });
    assert_eq!(history.charged, [0; 0]);
    assert_eq!(history.delivered.len(), 5);
}

#[test]
fn a_job_that_always_fails_uses_its_attempts_and_others_pass() {
    for count in [2, 200] {
        let history = run(count, false, |_, job| (job == 0).then_some(Failed));
        assert_eq!(history.charged, [0; ATTEMPTS_MAX]);
        assert_eq!(history.delivered.len(), count - 1);
        assert!(history.delivered.iter().all(|(second, _)| *second < 20));
    }
    let history = run(200, false, |_, job| (job < 20).then_some(Failed));
    assert_eq!(history.delivered.len(), 180);
    assert!(history.charged.iter().all(|job| *job < 20));
}

#[test]
fn a_job_that_crashes_the_endpoint_is_the_only_one_charged() {
    let mut back_at = 0;
    let history = run(50, false, |second, job| match job {
        _ if second < back_at => Some(Unreachable),
        3 => {
            back_at = second + 5;
            Some(Failed)
        }
        _ => None,
    });
    assert_eq!(history.charged, [3; ATTEMPTS_MAX]);
    assert_eq!(history.delivered.len(), 49);
}

#[test]
fn with_one_key_and_a_limit_only_the_first_job_is_given_up() {
    let poisoned = run(5, true, |_, job| (job == 0).then_some(Failed));
    let down = run(5, true, |second, _| (second < 3000).then_some(Failed));
    for history in [poisoned, down] {
        assert_eq!(history.charged, [0; ATTEMPTS_MAX]);
        assert_eq!(history.delivered.len(), 4);
    }
}

#[test]
fn a_rate_limit_keeps_the_order_and_uses_no_attempts() {
    let mut last = None;
    let history = run(50, false, |second, _| {
        (last.replace(second) == Some(second)).then_some(RateLimited)
    });
    assert_eq!(history.charged, [0; 0]);
    assert!(history.delivered.iter().map(|(_, job)| *job).eq(0..50));
}

#[test]
fn a_job_that_is_always_rate_limited_lets_others_pass() {
    let history = run(500, false, |_, job| (job == 0).then_some(RateLimited));
    assert_eq!(history.charged, [0; 0]);
    assert_eq!(history.delivered.len(), 499);
    assert!(history.delivered.iter().all(|(second, _)| *second < 60));
}

#[test]
fn a_response_to_an_earlier_request_does_not_shorten_retry_after() {
    let now = Instant::now();
    let mut breaker = CircuitBreaker::new(8, now);
    breaker.window = 2;
    let [limited, slow] = ["a", "b"].map(|id| breaker.join(id, now));
    assert!(breaker.try_send(limited, now) && breaker.try_send(slow, now));
    let pause = Duration::from_secs(90);
    let fault = Fault {
        kind: RateLimited,
        retry_after: Some(pause),
        has_blocked_too_long: false,
    };
    assert_eq!(
        breaker.on_fault(limited, fault, now),
        Decision::Retry(pause)
    );
    assert!(!breaker.on_response(slow));
    breaker.leave(slow);
    assert!(!breaker.try_send(limited, now + pause - STEP));
    assert!(breaker.try_send(limited, now + pause));
}
