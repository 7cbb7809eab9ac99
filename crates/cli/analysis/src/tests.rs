use expect_test::expect;
use serde_json::{Value, json};

use super::event::{
    AckEvent, DeliveryExpectation, Event, FORMAT, ReceiveEvent, Receiver, StartEvent,
    UnexpectedMessages,
};
use super::*;

const SECOND: u64 = 1_000_000;
const T: u64 = 1_800_000_000 * SECOND;

fn start(run: u32, topic: &str) -> Event {
    Event::Start(StartEvent {
        node_names: std::collections::BTreeMap::new(),
        format: FORMAT,
        at: T,
        run,
        command: "load".to_owned(),
        topic: topic.to_owned(),
        setup: "as usual".to_owned(),
    })
}

fn receiver(duty: DeliveryExpectation, second: u64) -> Event {
    Event::Receiver(Receiver {
        at: T + second * SECOND,
        receiver: 0,
        name: String::new(),
        duty,
    })
}

/// Returns a batch of ten messages, sent at `second` and acknowledged after `wait`.
fn batch(second: u64, wait: u64) -> Event {
    Event::Acknowledged(AckEvent {
        at: T + second * SECOND + wait,
        since: T + second * SECOND,
        sender: 0,
        partition: 0,
        first: second * 10,
        offset: 0,
        bytes: 1000,
        is_repeated: false,
        waits: vec![wait; 10],
    })
}

/// Returns the log of run 1, which sends the numbers 0 to 99 in ten seconds and ends.
fn sending() -> Vec<Event> {
    killed_sender().into_iter().chain([end(10)]).collect()
}

fn killed_sender() -> Vec<Event> {
    let batches = (0..10).map(|second| batch(second, 2000));
    [start(1, "t")].into_iter().chain(batches).collect()
}

fn received(&(log, first, end): &(u32, u64, u64)) -> Event {
    Event::Received(ReceiveEvent {
        at: T + end * SECOND / 10,
        receiver: 0,
        run: 1,
        sender: 0,
        partition: 0,
        log,
        first,
        count: end - first,
        waits: vec![3000; (end - first) as usize],
    })
}

/// Returns the event of a sender that gives up on messages that it has tried to send for these seconds.
fn given_up(count: u64, seconds: std::ops::Range<u64>) -> Event {
    Event::Unacknowledged {
        at: T + seconds.end * SECOND,
        since: T + seconds.start * SECOND,
        sender: 0,
        partition: 0,
        count,
    }
}

fn end(second: u64) -> Event {
    let at = T + second * SECOND;
    Event::End { at }
}

fn stopped(second: u64) -> Event {
    Event::Stopped {
        at: T + second * SECOND,
        receiver: 0,
    }
}

fn text(events: &[Event]) -> String {
    let line = |event| serde_json::to_string(event).unwrap() + "\n";
    events.iter().map(line).collect()
}

fn report(logs: &[&[Event]]) -> Report {
    let mut tally = Tally::default();
    for (number, log) in logs.iter().enumerate() {
        let name = format!("log{number}");
        tally.read(&name, text(log).as_bytes()).unwrap();
    }
    tally.report()
}

/// Returns the verdict and the counts of missing, duplicated and reordered messages.
fn judged(report: &Report) -> (Verdict, [u64; 3]) {
    let first = report.deliveries.first();
    let counts = first.map(|it| [it.missing, it.duplicated, it.reordered]);
    (report.verdict, counts.unwrap_or_default())
}

/// Received ranges, as (log, first number, exclusive end).
type ReceivedRanges = &'static [(u32, u64, u64)];

#[test]
fn each_kind_of_error_is_counted() {
    use Verdict::{Correct, Wrong};
    let cases: [(DeliveryExpectation, ReceivedRanges, _); 11] = [
        (
            DeliveryExpectation::Own,
            &[(0, 0, 40), (0, 40, 100)],
            (Correct, [0, 0, 0]),
        ),
        (DeliveryExpectation::Own, &[], (Wrong, [100, 0, 0])),
        (DeliveryExpectation::Own, &[(0, 3, 100)], (Wrong, [3, 0, 0])),
        (DeliveryExpectation::Own, &[(0, 0, 99)], (Wrong, [1, 0, 0])),
        (
            DeliveryExpectation::Own,
            &[(0, 0, 40), (0, 42, 100)],
            (Wrong, [2, 0, 0]),
        ),
        (
            DeliveryExpectation::Own,
            &[(0, 0, 40), (0, 35, 100)],
            (Wrong, [0, 5, 0]),
        ),
        (
            DeliveryExpectation::Own,
            &[(0, 10, 100), (0, 0, 12)],
            (Wrong, [0, 2, 10]),
        ),
        // Message 120 was never sent, which is wrong, but 100 to 119 do not count as missing.
        (
            DeliveryExpectation::Own,
            &[(0, 0, 100), (0, 120, 121)],
            (Wrong, [0, 0, 0]),
        ),
        // Order is not guaranteed across the origin logs of a gossip topic.
        (
            DeliveryExpectation::Own,
            &[(1, 50, 100), (0, 0, 50)],
            (Correct, [0, 0, 0]),
        ),
        (
            DeliveryExpectation::Group,
            &[(0, 0, 40), (0, 35, 100)],
            (Correct, [0, 5, 0]),
        ),
        (
            DeliveryExpectation::Group,
            &[(0, 0, 40), (0, 41, 100)],
            (Wrong, [1, 0, 0]),
        ),
    ];
    for (duty, came, expected) in cases {
        let mut log = sending();
        log.push(receiver(duty, 0));
        log.extend(came.iter().map(received).chain([stopped(10)]));
        assert_eq!(judged(&report(&[&log])), expected, "{duty:?} {came:?}");
    }
}

#[test]
fn a_receiver_of_another_run_must_get_messages_sent_while_it_read() {
    use DeliveryExpectation::{All, New};
    use Verdict::{Correct, Partial, Unchecked, Wrong};
    // Topic, duty, start second, stop second, received ranges, expected result.
    let cases: [(_, _, _, _, ReceivedRanges, _); 11] = [
        ("t", New, 3, Some(8), &[(0, 30, 80)], (Partial, 0)),
        ("t", New, 3, Some(8), &[(0, 45, 60)], (Wrong, 15)),
        ("t", All, 3, Some(20), &[(0, 30, 100)], (Wrong, 30)),
        ("t", All, 30, Some(31), &[], (Wrong, 100)),
        ("t", New, 30, Some(31), &[], (Unchecked, 0)),
        ("other", All, 0, Some(20), &[], (Unchecked, 0)),
        ("t", All, 9, Some(10), &[(0, 0, 80)], (Wrong, 20)),
        // The receiver ran too briefly for any message to be expected.
        ("t", New, 9, Some(10), &[(0, 0, 100)], (Correct, 0)),
        ("t", All, 0, Some(0), &[(0, 5, 9)], (Wrong, 5)),
        // The receiver was killed and may have been lagging.
        ("t", All, 0, None, &[(0, 0, 20)], (Unchecked, 0)),
        ("t", All, 0, None, &[(0, 0, 20), (0, 21, 30)], (Wrong, 1)),
    ];
    for (topic, duty, began, end, came, expected) in cases {
        let mut log = vec![start(2, topic), receiver(duty, began)];
        log.extend(came.iter().map(received).chain(end.map(stopped)));
        let sending = sending();
        for logs in [[&sending[..], &log], [&log, &sending]] {
            let (verdict, [missing, ..]) = judged(&report(&logs));
            assert_eq!((verdict, missing), expected, "{duty:?} {began} {came:?}");
        }
    }
}

/// Returns the log of a receiver that reads the whole topic.
fn reading(run: u32, came: ReceivedRanges, end: Option<u64>) -> Vec<Event> {
    let events = came.iter().map(received).chain(end.map(stopped));
    let beginning = [start(run, "t"), receiver(DeliveryExpectation::All, 0)];
    beginning.into_iter().chain(events).collect()
}

#[test]
fn the_verdict_is_correct_only_if_the_logs_prove_it() {
    let whole = || reading(2, &[(0, 0, 100)], Some(20));
    let too_many = || reading(2, &[(0, 0, 110)], Some(20));
    let mut gave_up = sending();
    gave_up.push(given_up(10, 0..0));
    let mut with_unknown_sender = whole();
    with_unknown_sender.push(received(&(0, 0, 5)));
    if let Some(Event::Received(messages)) = with_unknown_sender.last_mut() {
        messages.run = 9;
    }
    let unread = vec![start(3, "other"), batch(0, 1), end(0)];
    let cases = [
        vec![sending(), whole()],
        vec![gave_up, too_many()],
        vec![sending(), whole(), reading(3, &[(0, 0, 100)], None)],
        vec![sending(), whole(), reading(3, &[(0, 0, 50)], None)],
        vec![sending(), whole(), reading(3, &[], None)],
        vec![sending(), whole(), unread],
        vec![sending(), with_unknown_sender],
        vec![killed_sender(), too_many()],
        vec![sending(), too_many()],
        vec![vec![start(1, "t"), end(0)], whole()],
    ];
    let headline = |logs: Vec<Vec<Event>>| {
        report(&Vec::from_iter(logs.iter().map(Vec::as_slice))).headline() + "\n"
    };
    expect![[r#"
        Correct: no message is missing, duplicated, reordered or corrupted.
        Correct: no message is missing, duplicated, reordered or corrupted.
        Correct: no message is missing, duplicated, reordered or corrupted.
        Partly checked: no error was found, but 1 of 2 receivers ended early and could not be checked.
        Partly checked: no error was found, but 1 of 2 receivers ended early and could not be checked.
        Partly checked: no error was found, but 10 acknowledged messages reached no receiver in these logs.
        Partly checked: no error was found, but 5 deliveries came from senders that are not in these logs.
        Partly checked: no error was found, but 1 of 1 senders ended early, and their logs may lack messages.
        WRONG: 10 delivered but never sent.
        WRONG: 100 delivered but never sent.
    "#]]
    .assert_eq(&cases.map(headline).concat());
}

#[test]
fn the_rate_counts_only_the_time_in_which_senders_were_active() {
    let run = |run, seconds: std::ops::Range<u64>| {
        let batches = seconds.map(|second| batch(second, SECOND));
        Vec::from_iter([start(run, "t")].into_iter().chain(batches))
    };
    let waiting = reading(9, &[], Some(500));
    let rate = |a: &[Event], b: &[Event]| report(&[a, b, &waiting]).per_second;
    assert_eq!(rate(&run(1, 50..60), &run(2, 50..60)), 20.0);
    assert_eq!(rate(&run(1, 50..60), &run(2, 300..310)), 10.0);
}

#[test]
fn outages_count_once_and_belong_to_the_preceding_fault() {
    let fault = |second, what: &str| Event::Fault {
        at: T + second * SECOND,
        what: what.to_owned(),
    };
    let waits = [(0, 499_999), (2, 2 * SECOND), (3, 2 * SECOND)];
    let mut log = vec![start(1, "t"), fault(1, "killed"), fault(7, "paused")];
    log.push(given_up(7, 8..9));
    log.extend(waits.map(|(second, wait)| batch(second, wait)));
    let report = serde_json::to_value(report(&[&log])).unwrap();
    let of_faults = report["faults"].as_array().unwrap().iter();
    assert_eq!(
        Value::from_iter(of_faults.map(|it| it["unavailable_ms"].clone())),
        json!([3000, 1000])
    );
    assert_eq!(
        report["outages"],
        json!([{"from_ms": 2000, "to_ms": 5000}, {"from_ms": 8000, "to_ms": 9000}])
    );
    assert_eq!(
        (&report["unavailable_ms"], &report["unacknowledged"]),
        (&json!(4000), &json!(7))
    );
}

#[test]
fn the_timeline_of_a_long_run_has_wider_steps_and_counts_every_message() {
    let mut log = vec![start(1, "t")];
    log.extend((0..3600).map(|second| batch(second, 1000 * (1 + second % 100))));
    log.push(end(3600));
    let report = report(&[&log]);
    assert_eq!((report.step_ms, report.timeline.len()), (16_000, 225));
    let mut points = report.timeline.iter();
    assert!(points.all(|it| it.acknowledged_per_second == 10.0));
    let percentiles = report.acknowledgement_ms.unwrap();
    for (found, exact) in [
        (percentiles.p50, 50.0),
        (percentiles.p99, 99.0),
        (percentiles.max, 100.0),
    ] {
        assert!((found / exact - 1.0).abs() < 0.01, "{found} {exact}");
    }
}

#[test]
fn a_log_is_read_or_refused_with_its_cause() {
    let log = text(&killed_sender());
    let read = |logs: &[&str]| {
        let mut tally = Tally::default();
        let read = logs
            .iter()
            .try_for_each(|log| tally.read("a.log", log.as_bytes()));
        read.map_or_else(
            |why| format!("{why}\n"),
            |()| format!("{}\n", tally.report().acknowledged),
        )
    };
    let printed = [
        read(&[&log.replace('\n', "\r\n\r\n")]),
        read(&[&log[..log.len() - 9]]),
        read(&[&log.replacen("since", "", 1)]),
        read(&[&log.replace("\"format\":1", "\"format\":2")]),
        read(&[&log, &log]),
        read(&[&log, log.split_once('\n').unwrap().1]),
        read(&["{\"ok\":true}\n"]),
        read(&[""]),
    ];
    expect![[r#"
        100
        90
        line 2 is damaged
        it has format 2, and this release reads format 1; use the release that wrote it
        its run is also in a.log; leave one of them out
        it is no log that hark load or hark verify has written with --log
        it is no log that hark load or hark verify has written with --log
        it is no log that hark load or hark verify has written with --log
    "#]]
    .assert_eq(&printed.concat());
}

#[test]
fn no_text_of_a_log_becomes_markup() {
    let markup = || "\"'></title></style></svg><script>alert(1)</script>".to_owned();
    let strange = UnexpectedMessages {
        receiver: 0,
        is_corrupted: true,
        count: 1,
        partition: 0,
        offset: 0,
        key: markup(),
        message: markup(),
    };
    let mut log = sending();
    log.extend([
        receiver(DeliveryExpectation::Own, 0),
        Event::Sender {
            sender: 0,
            node: "as usual".to_owned(),
        },
        Event::Strange(strange),
        Event::Fault {
            at: T,
            what: markup(),
        },
        Event::Problem { what: markup() },
    ]);
    let quoted = serde_json::to_string(&markup()).unwrap();
    let texts = ["\"t\"", "\"load\"", "\"as usual\"", "\"\""];
    let log = texts.iter().fold(text(&log), |log, it| {
        log.replace(&format!(":{it},"), &format!(":{quoted},"))
            .replace(&format!(":{it}}}"), &format!(":{quoted}}}"))
    });
    let mut tally = Tally::default();
    tally.read(&markup(), log.as_bytes()).unwrap();
    let page = tally.report().html();
    assert!(
        page.matches("&lt;script&gt;").count() >= 14 && !page.contains("<script"),
        "{page}"
    );
}
