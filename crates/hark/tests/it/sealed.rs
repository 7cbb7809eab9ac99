//! `hark key`, `hark pub --seal` and `--open`.

use std::fs;
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;

use std::process::{Command, Stdio};

use serde_json::Value;
use tempfile::TempDir;

use crate::support::{Node, Process, Running, holds, lines, node, run, run_with_input, until};

/// A node, and a directory with the keys `ours` and `theirs`.
struct KeyFixture {
    dir: TempDir,
    node: Node,
}

const CONSUMER_MODES: [&str; 4] = ["", "--order hlc", "--group g", "--group e --exec ./print"];

impl KeyFixture {
    fn new() -> Self {
        let (dir, node) = node();
        let it = Self { dir, node };
        it.ok("key new ours");
        it.ok("key new theirs");
        let print = it.dir.path().join("print");
        fs::write(&print, "#!/bin/sh\ncat; echo").unwrap();
        fs::set_permissions(print, fs::Permissions::from_mode(0o755)).unwrap();
        it
    }

    fn hark(&self, words: &str) -> Command {
        let mut command = self.node.hark(words);
        command.current_dir(self.dir.path());
        command
    }

    #[track_caller]
    fn ok(&self, words: &str) -> String {
        run(&mut self.hark(words)).exits(0).stdout
    }
}

#[test]
fn every_consumer_mode_opens_sealed_messages_and_the_node_stores_no_plaintext() {
    let it = KeyFixture::new();
    let input = lines(0..100).replace("line", "top secret");
    run_with_input(
        &mut it.hark("pub t --seal ours.pub --seal theirs.pub --key visible"),
        &input,
    )
    .exits(0);
    for (way, key) in CONSUMER_MODES
        .into_iter()
        .zip(["ours", "theirs"].into_iter().cycle())
    {
        assert_eq!(
            it.ok(&format!(
                "sub t -f earliest -n 100 -t 60 --open {key} {way}"
            )),
            input,
            "{way}"
        );
    }
    let last: Value =
        serde_json::from_str(&it.ok("last t --key visible --open ours --json")).unwrap();
    assert_eq!(
        (&last["message"], last.get("message_encoding")),
        (&"top secret 99".into(), None)
    );

    let closed = run(&mut it.hark("sub t -f earliest --until end --json")).exits(0);
    assert_eq!(closed.stderr.matches("--open").count(), 1, "{closed:?}");
    let data = it.dir.path().join("data");
    assert!(
        holds(&data, "visible") && !holds(&data, "top secret") && !closed.stdout.contains("secret")
    );
}

#[test]
fn a_message_that_cannot_be_opened_stops_the_consumer_by_default() {
    let it = KeyFixture::new();
    for message in [
        "one --seal ours",
        "two --seal theirs",
        "three",
        "four --seal ours",
    ] {
        it.ok(&format!("pub t {message}"));
    }
    for way in CONSUMER_MODES {
        let read = format!("sub t -f earliest --until end --open ours {way}");
        let stopped = run(&mut it.hark(&read)).exits(1);
        assert_eq!(stopped.stdout, "one\n", "{way}");
        stopped.warns("offset 1 of partition 0: it is sealed for other keys");
        // A group resumes at the message that could not be opened.
        let first = if way.contains("group") { "" } else { "one\n" };
        let skipped = run(&mut it.hark(&format!("{read} --open theirs --unopened skip"))).exits(0);
        assert_eq!(skipped.stdout, format!("{first}two\nfour\n"), "{way}");
        skipped.warns("offset 2 of partition 0: it is not sealed");
    }
    assert_eq!(
        it.ok("sub t -f 2 -n 2 --open ours --unopened show"),
        "three\nfour\n"
    );
}

#[test]
fn a_conditional_publish_is_sealed() {
    let it = KeyFixture::new();
    it.ok("pub t secret --key k --seal ours --if-version absent --acks all");
    assert_eq!(it.ok("last t --key k --open ours"), "secret\n");
    assert!(!it.ok("last t --json").contains("secret"));
}

#[test]
fn a_message_whose_command_fails_is_set_aside_sealed() {
    let it = KeyFixture::new();
    it.ok("pub t secret --key k --seal ours");
    it.ok("sub t -g g -n 1 --open ours --exec false --retries 0 --failed-topic failed");
    assert_eq!(it.ok("last failed --open ours"), "secret\n");
    assert!(!it.ok("last failed --json").contains("secret"));
}

#[test]
fn key_rotation_reaches_running_commands_and_keeps_old_messages_readable() {
    let it = KeyFixture::new();
    let path = |name| it.dir.path().join(name);
    fs::copy(path("ours"), path("old")).unwrap();
    let both = [path("ours.pub"), path("theirs.pub")].map(|it| fs::read_to_string(it).unwrap());
    fs::write(
        path("ours.pub"),
        format!("\u{feff}{}", both.concat().replace('\n', "\r\n")),
    )
    .unwrap();
    fs::rename(path("ours.pub"), path("shared")).unwrap();
    std::os::unix::fs::symlink("shared", path("ours.pub")).unwrap();
    let reader = Running::start(&mut it.hark("sub t --open ours -f earliest"));
    let publisher = it
        .hark("pub t --seal shared")
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .spawn();
    let mut publisher = Process(publisher.unwrap());
    let mut count = 0;
    let mut publish = || {
        count += 1;
        writeln!(publisher.0.stdin.as_ref().unwrap(), "{count}").unwrap();
        reader.until_printed(&count.to_string());
    };
    publish();
    it.ok("key rotate ours");
    until("the old key opens no more", || {
        publish();
        run(&mut it.hark("last t --open old")).code == Some(1)
    });
    drop(publisher.0.stdin.take());
    for key in ["ours", "theirs"] {
        let all = it.ok(&format!("sub t -f earliest --until end --open {key}"));
        assert_eq!(Vec::from_iter(all.lines()), reader.lines(), "{key}");
    }
    assert_eq!(it.ok("key show ours").matches("yes").count(), 2);
}

#[test]
fn a_wrong_key_is_refused_before_anything_is_published_and_no_secret_is_repeated() {
    let it = KeyFixture::new();
    let read = |name| fs::read_to_string(it.dir.path().join(name)).unwrap();
    let file = read("ours");
    let public = read("ours.pub");
    let secret = file.lines().last().unwrap();
    fs::write(it.dir.path().join("open"), &file).unwrap();
    fs::set_permissions(
        it.dir.path().join("open"),
        fs::Permissions::from_mode(0o644),
    )
    .unwrap();
    let cases = [
        (format!("pub t m --seal {}", &public[..60]), 78, "mistyped"),
        (format!("pub t m --seal {secret}"), 2, "name the file"),
        (format!("sub t --open {secret}"), 2, "name the file"),
        ("pub t m --seal nowhere".to_owned(), 78, "nowhere"),
        ("pub t m --seal print".to_owned(), 78, "line 2 is no key"),
        ("sub t --open ours.pub".to_owned(), 78, "only public keys"),
        ("sub t --open open".to_owned(), 78, "chmod 600"),
        ("key new ours".to_owned(), 5, "exists"),
        ("key rotate nowhere".to_owned(), 78, "nowhere"),
    ];
    for (words, code, cause) in cases {
        let refused = run(&mut it.hark(&words)).exits(code);
        refused.warns(cause);
        assert!(!refused.stderr.contains(&secret[20..40]), "{words}");
    }
    for words in ["pub t m", "sub t", "sub --help"] {
        let printed = run(it
            .hark(words)
            .env("HARK_SEAL", &file)
            .env("HARK_OPEN", &file));
        assert!(
            !(printed.stdout + &printed.stderr).contains(&secret[20..40]),
            "{words}"
        );
    }
    assert_eq!(read("ours"), file);
    run(&mut it.hark("topic describe t")).exits(4);
    it.ok(&format!("pub t m --seal {public}"));
    assert_eq!(it.ok("last t --open ours"), "m\n");
}
