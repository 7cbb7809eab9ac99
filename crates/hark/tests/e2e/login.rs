//! Users, tokens, rules and TLS, as an operator sets them up.

mod audit;
mod refusals;
mod renewal;
mod rights;
mod secured;
mod shared_address;
mod stale;
mod tls;

use std::time::Duration;

use serde_json::Value;

pub(crate) use self::secured::{PASSWORD, Secured};
use crate::fixtures::{Cluster, Process, http, run};
use crate::until;

async fn publish(node: &crate::fixtures::Node, login: Option<(&str, &str)>) -> u16 {
    let request = http().post(node.url() + "/publish");
    let request = match login {
        Some((user, password)) => request.basic_auth(user, Some(password)),
        None => request,
    };
    let sent = request.body(r#"{"topic":"t","message":"m"}"#).send().await;
    sent.unwrap().status().as_u16()
}

#[tokio::test]
async fn the_first_user_enables_logins_and_the_admin_token_always_works() {
    let mut it = Secured::start(&[]).await;
    assert_eq!(publish(&it.node, None).await, 200);
    assert_eq!(publish(&it.node, Some(("of a", "proxy"))).await, 200);
    assert!(it.hark("status").ok().contains("login off"));

    it.hark("user add alice --admin --password-file -")
        .input("first\r\n")
        .ok();
    assert_eq!(publish(&it.node, None).await, 401);
    assert_eq!(publish(&it.node, Some(("alice", "first"))).await, 200);
    it.hark("pub t second").login("alice", "first").ok();
    let read = it
        .hark("sub t --from earliest --count 4")
        .login("alice", "first")
        .ok();
    assert_eq!(read, "m\nm\nm\nsecond\n");
    it.hark("user delete alice")
        .login("alice", "first")
        .fails(5, "last_user");

    let file = it.node.data.join("admin.token");
    let before = it.admin_token();
    it.node.kill();
    it.node.up().await.unwrap();
    assert_eq!(publish(&it.node, None).await, 401);
    assert_eq!(publish(&it.node, Some(("", &before))).await, 401);
    let mode = std::os::unix::fs::MetadataExt::mode(&file.metadata().unwrap());
    assert_eq!(mode & 0o077, 0);
    it.admin("user password alice --password-file -")
        .input("forgotten")
        .ok();
    assert_eq!(publish(&it.node, Some(("alice", "first"))).await, 401);
    assert_eq!(publish(&it.node, Some(("alice", "forgotten"))).await, 200);

    let token = it.hark("token add ci").login("alice", "forgotten").ok();
    assert_eq!(publish(&it.node, Some((token.trim(), ""))).await, 401);
    assert_eq!(publish(&it.node, Some(("forgotten", "alice"))).await, 401);
    it.admin("user delete alice --last").ok();
    assert_eq!(publish(&it.node, None).await, 200);
    it.node.stop().await.unwrap();
    let stored = it.all_files();
    assert!(stored.contains("login failed"));
    assert!(!stored.contains("forgotten") && !stored.contains(token.trim()));
}

#[tokio::test]
async fn a_node_can_require_logins_from_its_first_start() {
    let it = Secured::start(&["--require-login"]).await;
    it.admin("acl allow anonymous write t").ok();
    assert_eq!(publish(&it.node, None).await, 401);

    let file = it.path("first-user");
    std::fs::write(&file, "\u{feff}root:pass:word\r\n").unwrap();
    let other = Secured::start(&["--first-user-file", &file]).await;
    assert_eq!(publish(&other.node, None).await, 401);
    until("the user is there", async || {
        other.admin("user list").ok().contains("root")
    })
    .await;
    assert_eq!(publish(&other.node, Some(("root", "pass:word"))).await, 200);
}

#[tokio::test]
async fn a_reachable_node_without_logins_warns() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = crate::fixtures::node(&dir.path().join("node"));
    node.http.set_ip([0, 0, 0, 0].into());
    node.up().await.unwrap();
    let status = node.status().await.unwrap();
    let warning = "there is no login";
    assert_eq!(status.login.as_deref(), Some("off"));
    assert!(status.warnings[0].contains(warning));
    until("it warns", async || node.printed().contains(warning)).await;
    assert!(run(&node.url(), "status").output().2.contains(warning));
}

#[tokio::test]
async fn clients_move_to_a_login_without_an_outage() {
    let it = Secured::start(&[]).await;
    it.hark("acl allow anonymous all * --group * --cluster")
        .ok();
    it.hark("user add app --password-file -")
        .input(PASSWORD)
        .ok();
    it.hark("acl allow app write t").ok();
    for login in [None, Some(("app", PASSWORD))] {
        assert_eq!(publish(&it.node, login).await, 200);
    }
    assert_eq!(publish(&it.node, Some(("app", "wrong"))).await, 401);
    it.hark("acl remove anonymous all * --group * --cluster")
        .ok();
    assert_eq!(publish(&it.node, None).await, 401);
    assert_eq!(publish(&it.node, Some(("app", PASSWORD))).await, 200);
    let rules: Value = serde_json::from_str(&it.admin("acl list --output json").ok()).unwrap();
    assert_eq!(rules["acls"].as_array().unwrap().len(), 1);
}

#[tokio::test]
async fn password_guessing_is_throttled_without_blocking_valid_logins() {
    let it = Secured::start(&[]).await;
    for name in ["alice", "bob"] {
        it.add_user(name, "write t");
    }
    assert_eq!(publish(&it.node, Some(("alice", PASSWORD))).await, 200);
    let guesses = Vec::from_iter((0..40).map(|n| format!("guess {n}")));
    let guesses = guesses
        .iter()
        .map(|guess| publish(&it.node, Some(("alice", guess))));
    let others = async {
        until("guessing has begun", async || {
            it.all_files().matches("login failed").count() > 10
        })
        .await;
        let known = publish(&it.node, Some(("alice", PASSWORD))).await;
        (known, publish(&it.node, Some(("bob", PASSWORD))).await)
    };
    let (statuses, others) = tokio::join!(futures_util::future::join_all(guesses), others);
    assert_eq!(others, (200, 200));
    let count = |status| statuses.iter().filter(|it| **it == status).count();
    assert!(
        count(401) <= 18 && count(401) + count(429) == 40,
        "{statuses:?}"
    );
    assert_eq!(it.logins_failed().await, 40);
}

/// This user may not read `/status`, from which commands normally discover the other nodes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restricted_user_logs_in_at_every_node_and_fails_over() {
    let mut cluster = Cluster::form(3).await;
    let urls = cluster.urls();
    run(&urls[0], "topic create t --replication-factor 3").ok();
    run(&urls[0], "acl allow app read,write t --group g").ok();
    run(&urls[0], "user add app --password-file -")
        .input(PASSWORD)
        .ok();
    let app = |node: usize, words: &str| run(&urls[node], words).login("app", PASSWORD);
    app(1, "pub t before").ok();
    app(2, "status").fails(77, "not_authorized");

    let printed = cluster.path("printed");
    let mut reader = app(0, "sub t --from earliest --group g").command;
    let _reader = Process::start(&mut reader, Some(&printed)).unwrap();
    let has = |text: &str| std::fs::read_to_string(&printed).unwrap().contains(text);
    until("it reads", async || has("before")).await;
    cluster.node(0).kill();
    app(1, "pub t after").ok();
    until("it reads through another node", async || has("after")).await;
}

/// Returns the status of an anonymous read, or 0 if the node does not respond.
async fn anonymous_status(node: &crate::fixtures::Node) -> u16 {
    let request = http().get(node.url() + "/admin/topics");
    let answer = request.timeout(Duration::from_secs(2)).send().await;
    answer.map_or(0, |it| it.status().as_u16())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_missed_the_first_user_lets_no_anonymous_client_in() {
    let mut cluster = Cluster::form(5).await;
    let url = cluster.nodes[0].url();
    cluster.node(4).stop().await.unwrap();
    run(&url, "user add app --admin --password-file -")
        .input(PASSWORD)
        .ok();
    until("node 1 requires a login", async || {
        anonymous_status(&cluster.nodes[1]).await == 401
    })
    .await;

    // Leave node 4 without a majority, so that it can learn of the new user only from node 1, not through Raft.
    for node in [0, 2, 3] {
        cluster.node(node).kill();
    }
    cluster.node(4).start().unwrap();
    let log = cluster.nodes[4].data.join("logs");
    until("node 4 notices", async || {
        assert_ne!(anonymous_status(&cluster.nodes[4]).await, 200);
        let mut files = std::fs::read_dir(&log).unwrap();
        files.any(|file| {
            let text = std::fs::read_to_string(file.unwrap().path()).unwrap_or_default();
            text.contains("first user while this node was down")
        })
    })
    .await;
    for node in [0, 2, 3] {
        cluster.node(node).start().unwrap();
    }
    until("node 4 requires a login", async || {
        let status = anonymous_status(&cluster.nodes[4]).await;
        assert_ne!(status, 200);
        status == 401
    })
    .await;
}

/// A node that lost the change in a crash would accept the old password again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_password_change_survives_a_crash_of_all_nodes() {
    let mut cluster = Cluster::form(3).await;
    let url = cluster.nodes[0].url();
    run(&url, "acl allow app read,write t").ok();
    run(&url, "user add app --admin --password-file -")
        .input(PASSWORD)
        .ok();

    let http = http();
    let changed = http
        .patch(url + "/admin/users/app")
        .basic_auth("app", Some(PASSWORD))
        .body(r#"{"password":"another password"}"#);
    assert_eq!(changed.send().await.unwrap().status(), 200);
    (0..3).for_each(|node| cluster.node(node).kill());
    let mut with_the_change = 0;
    for node in 0..3 {
        cluster.node(node).start().unwrap();
        let mut status = 0;
        until("it answers, though alone", async || {
            let asked = http.get(cluster.nodes[node].url() + "/whoami");
            let answer = asked.basic_auth("app", Some(PASSWORD)).send().await;
            status = answer.map_or(0, |it| it.status().as_u16());
            [200, 401].contains(&status)
        })
        .await;
        with_the_change += usize::from(status == 401);
        cluster.node(node).kill();
    }
    // Followers may lag, but at least the controller must have persisted the change.
    assert!(with_the_change > 0);
}

#[tokio::test]
async fn logins_follow_their_precedence_and_errors_show_no_secret() {
    let it = Secured::start(&[]).await;
    for name in ["alice", "bob"] {
        it.add_user(name, "read t");
    }
    let of_bob = it.admin("token add ci --for bob").ok();
    let of_bob = of_bob.trim();
    let write = |name, text| {
        std::fs::write(it.path(name), text).unwrap();
    };
    write("password", PASSWORD);
    write(
        "user.toml",
        "[login]\nuser = 'alice'\nuser-password-file = 'password'",
    );
    write("token.toml", "[login]\ntoken-file = 'node/admin.token'");
    write("wrong.toml", "[login]\npassword = 'SECRET'");
    let list = |more: &str| it.hark(format!("user list {more}").trim());
    let certificate =
        "--client-cert pki/client-bob/client.crt --client-key pki/client-bob/client.key";
    let with_login = it.url().replace("://", &format!("://any:{of_bob}@"));
    let as_alice = || list("--user alice --user-password-file password");
    let rows = [
        (
            as_alice().env("HARK_TOKEN_FILE", "node/admin.token"),
            "alice",
        ),
        (as_alice().env("HARK_SERVER", &with_login), "alice"),
        (
            list(&format!("--server {with_login}")).login("alice", PASSWORD),
            "bob",
        ),
        (list(certificate), "bob"),
        (list(certificate).login("alice", PASSWORD), "alice"),
        (list("--config user.toml"), "alice"),
        (list("--config user.toml").env("HARK_TOKEN", of_bob), "bob"),
        (list("--config token.toml").env("HARK_TOKEN", of_bob), "bob"),
        (list("--config token.toml").login("bob", PASSWORD), "bob"),
        (
            list("").login("alice", PASSWORD).env("HARK_TOKEN", of_bob),
            "bob",
        ),
        (
            list("--user alice")
                .login("bob", PASSWORD)
                .env("HARK_TOKEN", of_bob),
            "alice",
        ),
    ];
    for (run, expected) in rows {
        let seen = run.ok();
        let users = seen
            .lines()
            .skip(1)
            .filter_map(|line| line.split(' ').next());
        assert_eq!(Vec::from_iter(users), [expected]);
    }
    for mistake in [
        "--user alice:SECRET",
        "--token-file hark_SECRET",
        "--config wrong.toml",
    ] {
        let (code, _, warned) = list(mistake).output();
        assert!(code == 78 && !warned.contains("SECRET"), "{warned}");
    }
}
