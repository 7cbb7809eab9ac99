//! `hark node confine` points out likely mistakes.

use crate::support::{node, run};

#[test]
fn confining_warns_of_patterns_that_match_nothing() {
    let (_data, node) = node();
    node.ok("topic create sales");
    node.run("node confine 7")
        .exits(2)
        .warns("--users or --no-users");
    node.admin("user add root --admin --no-password");
    let token = node.admin("token add test --for root");
    let mut command = node.hark("node confine 7 sales sa* clerk --users");
    command
        .arg("root, ro* ,*oot")
        .env("HARK_TOKEN", token.trim());
    let answer = run(&mut command).exits(0);
    answer.prints("root,ro*,*oot");
    assert_eq!(
        Vec::from_iter(answer.stderr.lines()),
        [
            "hark: warning: '*oot' matches no stored user",
            "hark: warning: 'clerk' matches no topic; if it is a user, separate the users with commas",
        ]
    );
}
