//! A SASL client, and a cluster with users.

use std::iter::zip;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker::UserChanges;
use bytes::Bytes;
use kafka_protocol::messages::{
    MetadataRequest, MetadataResponse, SaslAuthenticateRequest, SaslAuthenticateResponse,
    SaslHandshakeRequest,
};
use kafka_protocol::protocol::Decodable as _;
use login::{AclEntry, Effect, ScramMechanism, parse_operation, parse_pattern};
use ring::{digest, hmac};

use crate::server::{Connection, Server, text};

pub(crate) const PLAIN: &str = "PLAIN";
pub(crate) const SHA_256: &str = "SCRAM-SHA-256";
pub(crate) const SHA_512: &str = "SCRAM-SHA-512";
pub(crate) const OAUTHBEARER: &str = "OAUTHBEARER";
pub(crate) const PASSWORD: &str = "correct horse";
pub(crate) const FAILED: i16 = 58;

impl Server {
    /// Adds the administrator `root` and the user `ann`, both with [`PASSWORD`].
    pub(crate) async fn with_users(self) -> Self {
        for (name, is_admin) in [("root", true), ("ann", false)] {
            let settings = UserChanges {
                is_admin: Some(is_admin),
                ..password(PASSWORD)
            };
            self.broker.add_user(name, settings).await.unwrap();
        }
        self
    }

    pub(crate) async fn connect_as(&self, user: &str) -> Connection {
        let mut connection = self.connect();
        assert_eq!(connection.log_in(PLAIN, user, PASSWORD).await, 0);
        connection
    }

    /// Returns the error code of a login on a new connection.
    pub(crate) async fn try_login(&self, mechanism: &str, user: &str, password: &str) -> i16 {
        self.connect().log_in(mechanism, user, password).await
    }

    /// Adds a rule that is written as `EFFECT PRINCIPAL OPERATION KIND [NAME]`.
    pub(crate) async fn add_rule(&self, text: &str) {
        self.broker.add_rule(&rule(text)).await.unwrap();
    }

    pub(crate) async fn remove_rule(&self, text: &str) {
        self.broker.remove_rule(&rule(text)).await.unwrap();
    }

    /// Turns logins on, by adding an administrator without a password.
    pub(crate) async fn add_admin(&self) {
        let root = UserChanges {
            password: None,
            is_admin: Some(true),
        };
        self.broker.add_user("root", root).await.unwrap();
    }
}

impl Connection {
    pub(crate) async fn handshake(&mut self, version: i16, mechanism: &str) -> i16 {
        let request = SaslHandshakeRequest::default().with_mechanism(text(mechanism));
        let response = self.call(version, &request).await;
        assert_eq!(
            response.mechanisms,
            [PLAIN, SHA_256, SHA_512, OAUTHBEARER].map(text)
        );
        response.error_code
    }

    pub(crate) async fn authenticate(
        &mut self,
        version: i16,
        message: &str,
    ) -> SaslAuthenticateResponse {
        let request = SaslAuthenticateRequest::default().with_auth_bytes(message.to_owned().into());
        self.call(version, &request).await
    }

    pub(crate) async fn log_in(&mut self, mechanism: &str, user: &str, password: &str) -> i16 {
        let outcome = self.log_in_with(Some(2), mechanism, user, password).await;
        outcome.err().unwrap_or(0)
    }

    /// Logs in with this version of `SaslAuthenticate`, or with raw messages.
    pub(crate) async fn log_in_with(
        &mut self,
        version: Option<i16>,
        mechanism: &str,
        user: &str,
        password: &str,
    ) -> Result<(), i16> {
        assert_eq!(self.handshake(version.is_some().into(), mechanism).await, 0);
        let mut known = ScramMechanism::ALL.into_iter();
        let Some(scram) = known.find(|it| it.name() == mechanism) else {
            let message = format!("\0{user}\0{password}");
            assert_eq!(self.exchange(version, &message).await?, "");
            return Ok(());
        };
        let bare = format!("n={user},r=nonce");
        let challenge = self.exchange(version, &format!("n,,{bare}")).await?;
        let (last, confirmation) = respond(scram, &bare, &challenge, password);
        assert_eq!(self.exchange(version, &last).await?, confirmation);
        Ok(())
    }

    /// Returns the visible topics, or `None` if the door closes the connection.
    pub(crate) async fn visible_topics(&mut self) -> Option<usize> {
        self.send(1, &MetadataRequest::default().with_topics(None))
            .await;
        let mut body = self.receive_frame().await?.split_off(size_of::<i32>());
        Some(MetadataResponse::decode(&mut body, 1).unwrap().topics.len())
    }

    async fn exchange(&mut self, version: Option<i16>, message: &str) -> Result<String, i16> {
        let reply: Bytes = if let Some(version) = version {
            let response = self.authenticate(version, message).await;
            if response.error_code != 0 {
                return Err(response.error_code);
            }
            response.auth_bytes
        } else {
            self.send_frame(message.as_bytes()).await;
            self.receive_frame().await.ok_or(FAILED)?
        };
        Ok(String::from_utf8(reply.into()).unwrap())
    }
}

/// Returns the client's final message, and the confirmation that it expects.
pub(crate) fn respond(
    mechanism: ScramMechanism,
    bare: &str,
    challenge: &str,
    password: &str,
) -> (String, String) {
    let algorithm = match mechanism {
        ScramMechanism::Sha256 => hmac::HMAC_SHA256,
        ScramMechanism::Sha512 => hmac::HMAC_SHA512,
    };
    let sign =
        |key: &[u8], text: &str| hmac::sign(&hmac::Key::new(algorithm, key), text.as_bytes());
    let values: Vec<&str> = challenge.split(',').map(|it| &it[2..]).collect();
    let salt = STANDARD.decode(values[1]).unwrap();
    let salted = mechanism.salt_password(password, &salt, values[2].parse().unwrap());
    let signed = format!("c=biws,r={}", values[0]);
    let transcript = format!("{bare},{challenge},{signed}");
    let key = sign(&salted, "Client Key");
    let stored = digest::digest(algorithm.digest_algorithm(), key.as_ref());
    let signature = sign(stored.as_ref(), &transcript);
    let proof = Vec::from_iter(zip(key.as_ref(), signature.as_ref()).map(|(a, b)| a ^ b));
    let confirmation = sign(sign(&salted, "Server Key").as_ref(), &transcript);
    (
        format!("{signed},p={}", STANDARD.encode(proof)),
        format!("v={}", STANDARD.encode(confirmation)),
    )
}

pub(crate) fn password(text: &str) -> UserChanges {
    UserChanges {
        password: Some(text.to_owned().into()),
        is_admin: None,
    }
}

pub(crate) fn rule(text: &str) -> AclEntry {
    let words: Vec<_> = text.split(' ').collect();
    AclEntry {
        effect: match words[0] {
            "allow" => Effect::Allow,
            _ => Effect::Deny,
        },
        principal: words[1].to_owned(),
        operation: parse_operation(words[2]).unwrap(),
        resource: parse_pattern(words[3], words.get(4).map(|it| (*it).to_owned())).unwrap(),
    }
}
