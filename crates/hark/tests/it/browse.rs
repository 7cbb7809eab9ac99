//! `hark browse`.

use serde_json::Value;

use crate::support::node;

#[test]
fn browse_prints_pages_in_either_direction() {
    let (_data, node) = node();
    let lines: String = (0..1200).map(|number| format!("Line {number}\n")).collect();
    node.run_with_input("pub t", &lines).exits(0);
    let browse = |options: &str| node.ok(&format!("browse t {options}"));

    assert_eq!(browse("").lines().count(), 20);
    assert_eq!(browse("-n 2"), "Line 1199\nLine 1198\n");
    assert_eq!(browse("-n 5000 --oldest"), lines);
    assert_eq!(browse("--from 1 -p 0"), "Line 1\nLine 0\n");
    assert_eq!(
        node.ok(&["browse", "t", "--search", "LINE 120"]),
        "Line 120\n"
    );
    assert_eq!(browse("--search line --in key,headers"), "");
    let record: Value = serde_json::from_str(&browse("-n 1 --json")).unwrap();
    assert_eq!(record["offset"], 1199);
    node.run("browse missing").exits(4);
}
