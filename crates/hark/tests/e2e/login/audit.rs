//! The log names the author of each change.

use super::{PASSWORD, Secured};
use crate::until;

async fn until_logged(node: &Secured, parts: &[&str]) {
    let has_line = async || {
        let printed = node.node.printed();
        printed
            .lines()
            .any(|line| parts.iter().all(|it| line.contains(it)))
    };
    until(&format!("the log has {parts:?}"), has_line).await;
}

#[tokio::test]
async fn changes_are_logged_with_their_author_and_refusals_are_not() {
    let it = Secured::start(&[]).await;
    it.hark("topic create open").ok();
    until_logged(&it, &["created a topic", "\"open\"", "by=\"anonymous\""]).await;
    it.add_user("bob", "read open");
    it.admin("user add alice --admin --password-file -")
        .input(PASSWORD)
        .ok();
    until_logged(
        &it,
        &["added a user", "alice, administrator", "by=\"admin.token\""],
    )
    .await;
    let run_as = |user, words| {
        it.hark(words)
            .env("HARK_USER", user)
            .env("HARK_PASSWORD", PASSWORD)
    };
    run_as("bob", "topic delete open --yes").fails(77, "delete");

    let rows = [
        ("topic create t", "created a topic", "\"t\""),
        (
            "topic config t --retention 30d --yes",
            "configured a topic",
            "\"t\"",
        ),
        (
            "group create jobs --queue --topic t",
            "created a queue",
            "jobs",
        ),
        ("group purge jobs", "purged a queue", "jobs"),
        (
            "group reset jobs t --from earliest",
            "reset a group",
            "jobs, topic t",
        ),
        (
            "acl deny bob read t",
            "added a rule",
            "deny bob read topic 't'",
        ),
        ("backup saved", "read all credentials", "backup"),
        ("group delete jobs", "deleted a group", "jobs"),
        ("topic empty t --yes", "emptied a topic", "\"t\""),
        ("topic delete t --yes", "deleted a topic", "\"t\""),
        ("user delete bob", "deleted a user", "bob"),
    ];
    for (words, change, what) in rows {
        run_as("alice", words).ok();
        until_logged(&it, &[change, what, "by=\"alice\"", "outcome=\"done\""]).await;
    }
    assert!(!it.node.printed().contains("by=\"bob\""));

    let other = Secured::start(&[]).await;
    other.admin(&format!("restore {}", it.path("saved"))).ok();
    for (change, what) in [
        ("began to restore a topic", "\"t\""),
        ("restored a group", "jobs"),
        ("restored a user", "alice, administrator"),
        ("restored a rule", "allow bob read topic 'open'"),
    ] {
        until_logged(&other, &[change, what, "by=\"admin.token\""]).await;
    }
}
