//! Fuzzes the event log of `hark analyze`, as raw input and as the numbers in valid events. Every report format must
//! render without panicking.

#![no_main]

use analysis::Tally;
use libfuzzer_sys::fuzz_target;

/// Event templates. `#` is replaced by a 64-bit number and `@` by a small one.
const EVENTS: [&str; 9] = [
    r#"{"start":{"format":1,"at":#,"run":@,"command":"load","topic":"t","setup":""}}"#,
    r#"{"receiver":{"at":#,"receiver":@,"name":"","duty":"new"}}"#,
    r#"{"acknowledged":{"at":#,"since":#,"sender":@,"partition":@,"first":#,"offset":0,"bytes":#,"is_repeated":false,"waits":[#,#]}}"#,
    r#"{"unacknowledged":{"at":#,"since":#,"sender":@,"partition":@,"count":#}}"#,
    r#"{"received":{"at":#,"receiver":@,"run":@,"sender":@,"partition":@,"log":@,"first":#,"count":#,"waits":[#]}}"#,
    r#"{"strange":{"receiver":@,"is_corrupted":true,"count":#,"partition":@,"offset":#,"key":"","message":""}}"#,
    r#"{"stopped":{"at":#,"receiver":@}}"#,
    r#"{"fault":{"at":#,"what":""}}"#,
    r#"{"end":{"at":#}}"#,
];

fuzz_target!(|input: &[u8]| {
    report(input);
    let mut bytes = input.iter().copied();
    let mut log = String::new();
    while let Some(kind) = bytes.next() {
        let event = EVENTS[usize::from(kind) % EVENTS.len()];
        for letter in event.chars() {
            let mut next = || u64::from(bytes.next().unwrap_or(0));
            match letter {
                '@' => log += &(next() % 2).to_string(),
                '#' => {
                    log += &i64::from(next() as i8)
                        .cast_unsigned()
                        .rotate_left(next() as u32)
                        .to_string()
                }
                _ => log.push(letter),
            }
        }
        log.push('\n');
    }
    report(log.as_bytes());
});

fn report(log: &[u8]) {
    let mut tally = Tally::default();
    let _ = tally.read("log", log);
    let report = tally.report();
    assert!(!report.html().contains("NaN") || log.windows(3).any(|it| it == b"NaN"));
    let _ = (report.sparkline(), serde_json::to_string(&report).unwrap());
}
