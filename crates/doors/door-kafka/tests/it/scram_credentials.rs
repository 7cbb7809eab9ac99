//! The SCRAM credentials that tools such as `kafka-configs` set.

use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::describe_user_scram_credentials_request::UserName;
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, DescribeClientQuotasRequest,
    DescribeUserScramCredentialsRequest,
};
use login::ScramMechanism;

use crate::sasl::{FAILED, PASSWORD, PLAIN, SHA_256, SHA_512};
use crate::server::{Connection, Server, text};

const DENIED: i16 = 31;
const NOT_FOUND: i16 = 91;
const DUPLICATE: i16 = 92;
const UNACCEPTABLE: i16 = 93;

/// Sets credentials, given as user, mechanism, iterations and password. An empty password deletes.
async fn alter(client: &mut Connection, changes: &[(&str, i8, i32, &str)]) -> Vec<i16> {
    let mut request = AlterUserScramCredentialsRequest::default();
    for (user, mechanism, iterations, password) in changes.iter().copied() {
        if password.is_empty() {
            let deletion = ScramCredentialDeletion::default().with_name(text(user));
            request.deletions.push(deletion.with_mechanism(mechanism));
            continue;
        }
        let scram = ScramMechanism::ALL[usize::from(mechanism == 2)];
        let salted = scram.salt_password(password, b"salt", iterations.unsigned_abs());
        let upsertion = ScramCredentialUpsertion::default()
            .with_name(text(user))
            .with_mechanism(mechanism)
            .with_iterations(iterations)
            .with_salt("salt".into())
            .with_salted_password(salted.to_vec().into());
        request.upsertions.push(upsertion);
    }
    let results = client.call(0, &request).await.results;
    results.iter().map(|it| it.error_code).collect()
}

async fn describe(client: &mut Connection, users: &[&str]) -> (i16, Vec<String>) {
    let named = |name: &&str| UserName::default().with_name(text(name));
    let users = users.iter().map(named);
    let request = DescribeUserScramCredentialsRequest::default().with_users(Some(users.collect()));
    let response = client.call(0, &request).await;
    let lines = response.results.iter().map(|it| {
        let infos = it.credential_infos.iter();
        let infos = Vec::from_iter(infos.map(|it| (it.mechanism, it.iterations)));
        format!("{} {} {infos:?}", it.user, it.error_code)
    });
    (response.error_code, lines.collect())
}

#[tokio::test(start_paused = true)]
async fn a_credential_adds_a_user_who_logs_in_with_its_mechanism_or_plain() {
    let server = Server::start().await.with_users().await;
    let root = &mut server.connect_as("root").await;
    assert_eq!(alter(root, &[("bob", 2, 4096, "a")]).await, [0]);
    for (mechanism, code) in [(SHA_512, 0), (PLAIN, 0), (SHA_256, FAILED)] {
        let found = server.try_login(mechanism, "bob", "a").await;
        assert_eq!(found, code, "{mechanism}");
    }
    let mut bob = server.connect();
    assert_eq!(bob.log_in(SHA_512, "bob", "a").await, 0);
    assert_eq!(alter(root, &[("bob", 1, 5000, "b")]).await, [0]);
    assert_eq!(bob.visible_topics().await, Some(0));
    let all = [
        "ann 0 [(1, 8192), (2, 8192)]",
        "bob 0 [(1, 5000), (2, 4096)]",
        "root 0 [(1, 8192), (2, 8192)]",
    ];
    assert_eq!(describe(root, &[]).await.1, all);

    // The salt stays the same.
    assert_eq!(alter(root, &[("bob", 2, 4096, "c")]).await, [0]);
    assert_eq!(bob.receive_frame().await, None);
    for (mechanism, code) in [(1, 0), (1, NOT_FOUND), (2, 0)] {
        assert_eq!(alter(root, &[("bob", mechanism, 0, "")]).await, [code]);
    }
    assert_eq!(server.try_login(PLAIN, "bob", "c").await, FAILED);
    let found = describe(root, &["bob", "ann", "ann"]).await.1;
    assert_eq!(found, ["bob 91 []", "ann 92 []"]);
}

#[tokio::test(start_paused = true)]
async fn a_credential_replaces_the_whole_password() {
    let server = Server::start().await.with_users().await;
    let root = &mut server.connect_as("root").await;
    assert_eq!(alter(root, &[("root", 2, 4096, "new")]).await, [0]);
    assert_eq!(root.receive_frame().await, None);
    for mechanism in [PLAIN, SHA_256, SHA_512] {
        assert_eq!(server.try_login(mechanism, "root", PASSWORD).await, FAILED);
    }
    let mut root = server.connect();
    assert_eq!(root.log_in(SHA_512, "root", "new").await, 0);
    assert_eq!(describe(&mut root, &["ann"]).await.0, 0);
}

#[tokio::test(start_paused = true)]
async fn invalid_changes_and_a_first_user_are_refused() {
    let server = Server::start().await;
    let first = alter(&mut server.connect(), &[("a", 1, 4096, "x")]).await;
    assert_eq!(first, [UNACCEPTABLE]);
    assert_eq!(server.broker.users(), []);

    let server = server.with_users().await;
    let rows = [
        (("nobody", 1, 0, ""), NOT_FOUND),
        (("", 1, 4096, "x"), UNACCEPTABLE),
        (("a*b", 1, 4096, "x"), UNACCEPTABLE),
        (("few", 1, -1, "x"), UNACCEPTABLE),
        (("many", 1, 16385, "x"), UNACCEPTABLE),
        (("other", 3, 4096, "x"), 33),
        (("twice", 1, 4096, "x"), DUPLICATE),
    ];
    let changes = [&rows.map(|it| it.0)[..], &[("twice", 2, 4096, "x")]].concat();
    let codes = alter(&mut server.connect_as("root").await, &changes).await;
    assert_eq!(codes, rows.map(|it| it.1));
    assert_eq!(server.broker.users().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn credentials_are_shown_and_changed_only_with_the_right() {
    let server = Server::start().await.with_users().await;
    let ann = &mut server.connect_as("ann").await;
    assert_eq!(describe(ann, &[]).await, (DENIED, vec![]));
    let quotas = DescribeClientQuotasRequest::default();
    assert_eq!(ann.call(1, &quotas).await.error_code, DENIED);
    server.add_rule("allow ann describe cluster").await;
    for version in 0..=1 {
        assert_eq!(ann.call(version, &quotas).await.entries, Some(vec![]));
    }
    assert_eq!(describe(ann, &[]).await.1, ["ann 0 [(1, 8192), (2, 8192)]"]);
    assert_eq!(
        describe(ann, &["root", "eve"]).await.1,
        ["root 31 []", "eve 31 []"]
    );
    assert_eq!(alter(ann, &[("root", 1, 4096, "x")]).await, [DENIED]);

    let (_, token) = server.broker.add_token("root", "ci", None).await.unwrap();
    let mut by_token = server.connect();
    assert_eq!(by_token.log_in(PLAIN, "root", token.exposed()).await, 0);
    assert_eq!(
        alter(&mut by_token, &[("root", 1, 4096, "x")]).await,
        [DENIED]
    );
}
