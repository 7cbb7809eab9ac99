//! `hark simulate`: no server, no network, and the same result for the same seed.

use crate::support::{hark, run};

#[test]
fn a_message_reaches_every_node_and_a_seed_is_reproducible() {
    let dir = tempfile::tempdir().unwrap();
    let picture = dir.path().join("spread & more.svg");
    let picture = picture.to_str().unwrap();
    let simulated = || {
        let args = "simulate --nodes 60 --messages 2 --seed 7 --loss 0.05 --kill 0.3 --output json";
        let answer = run(hark(args).args(["--picture", picture])).exits(0);
        (answer.stdout, std::fs::read_to_string(picture).unwrap())
    };
    let (report, svg) = simulated();
    assert_eq!((report.clone(), svg.clone()), simulated());
    let report: serde_json::Value = serde_json::from_str(&report).unwrap();
    let alive = report["alive"].as_u64().unwrap();
    assert!((20..60).contains(&alive), "{report}");
    for message in report["messages"].as_array().unwrap() {
        assert_eq!(message["reached"], alive - 1, "{report}");
    }
    assert_eq!(svg.matches("<circle").count(), 60);
    assert_eq!(svg.matches("<line").count() as u64, alive - 1);
    assert!(svg.starts_with("<svg") && svg.ends_with("</svg>\n"));
}

#[test]
fn invalid_simulation_options_are_refused_with_their_limits() {
    let cases = [
        ("--nodes 1", "--nodes 1: must be 2 to 1000000"),
        ("--messages 0", "--messages 0: must be 1 to 10000"),
        ("--loss 1", "--loss 1: a share from 0 to below 1"),
        ("--kill NaN", "--kill NaN: a share from 0 to below 1"),
        (
            "--latency 1s",
            "--latency 1s is more than --latency-max 50ms",
        ),
        ("--patience 0s", "--patience: must be greater than zero"),
    ];
    for (option, expected) in cases {
        let answer = run(&mut hark(&format!("simulate {option}"))).exits(2);
        answer.warns(expected);
    }
}
