//! Logins with SASL OAUTHBEARER.

use std::time::Duration;

use broker::KeySource;
use jwt::testing::{TestKey, key_set, settings};
use kafka_protocol::messages::SaslAuthenticateResponse;
use tokio::time::{Instant, sleep};

use crate::sasl::{FAILED, OAUTHBEARER};
use crate::server::{Connection, Server};

const MINUTE: Duration = Duration::from_secs(60);

async fn trusting() -> Server {
    let server = Server::start().await.with_users().await;
    let settings = settings(KeySource::Fixed);
    let keys = key_set(&[TestKey(1)]);
    let set = server.broker.set_issuer("corp", settings, Some(&keys));
    set.await.unwrap();
    server
}

/// Returns the first message, with a token that lasts a minute and has as many roles as Entra ID allows.
fn message(server: &Server, key: u8, user: &str) -> String {
    let roles = Vec::from_iter((0..200).map(|n| format!("{n:036}")));
    let roles = Vec::from_iter(roles.iter().map(String::as_str));
    let token = TestKey(key).token(user, &roles, server.broker.now().after(MINUTE));
    format!("n,,\x01auth=Bearer {token}\x01\x01")
}

async fn send(client: &mut Connection, message: &str) -> SaslAuthenticateResponse {
    assert_eq!(client.handshake(1, OAUTHBEARER).await, 0);
    client.authenticate(2, message).await
}

#[tokio::test(start_paused = true)]
async fn a_connection_lasts_as_long_as_its_newest_token() {
    let server = trusting().await;
    let mut client = server.connect();
    for _ in 0..3 {
        let response = send(&mut client, &message(&server, 1, "ann")).await;
        assert_eq!((response.error_code, response.auth_bytes.len()), (0, 0));
        assert!((59_000..=60_000).contains(&response.session_lifetime_ms));
        sleep(MINUTE * 9 / 10).await;
        assert_eq!(client.visible_topics().await, Some(0));
    }
    let began = Instant::now();
    assert_eq!(client.receive_frame().await, None);
    assert!((MINUTE / 12..=MINUTE / 10).contains(&began.elapsed()));
}

#[tokio::test(start_paused = true)]
async fn a_refusal_is_a_challenge_first_and_an_error_after_the_answer() {
    let server = trusting().await;
    for (key, user, reason) in [(2, "ann", "names no key"), (1, "bob", "change its user")] {
        let mut client = server.connect();
        send(&mut client, &message(&server, 1, "ann")).await;
        let challenge = send(&mut client, &message(&server, key, user)).await;
        assert_eq!(challenge.error_code, 0);
        assert_eq!(challenge.auth_bytes, r#"{"status":"invalid_token"}"#);
        let refusal = client.authenticate(2, "\x01").await;
        assert_eq!(refusal.error_code, FAILED);
        assert!(refusal.error_message.unwrap().contains(reason));
        assert_eq!(client.receive_frame().await, None);
    }
}
