//! Every door accepts and rejects the same credentials.

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures_util::{SinkExt as _, StreamExt as _};
use peer::pki::{Authority, ClientPortHolder};
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::ClientConfig;
use tokio_tungstenite::tungstenite::Error as SocketError;
use tokio_tungstenite::tungstenite::client::IntoClientRequest as _;
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint, Identity};

use super::Secured;
use super::secured::PASSWORD;
use crate::grpc::{Hark, code_of, message};
use crate::until;

const ACCEPTED: &str = "accepted";
const NO_CONNECTION: &str = "no connection";

#[derive(Debug, Clone, Copy)]
enum Credentials<'a> {
    Nothing,
    Password(&'a str, &'a str),
    Token(&'a str),
    Header(&'a str),
    /// The directory that holds a client certificate and its key.
    Certificate(&'a str),
    /// The right password, without TLS.
    PlainText,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_door_accepts_and_rejects_the_same_credentials() {
    use Credentials::*;
    let it = Secured::start(&["--tls-only"]).await;
    it.add_user("alice", "write t");
    it.add_user("bob", "read t");
    let token = |words: &str| {
        it.admin(&format!("token add {words}"))
            .ok()
            .trim()
            .to_owned()
    };
    let valid = token("valid --for alice");
    let expired = token("short --for alice --expires 1ms");
    let revoked = token("old --for alice");
    let of_bob = token("own --for bob");
    it.admin("token revoke old --for alice").ok();
    let ours = Authority::load(Path::new(&it.path("pki"))).unwrap();
    issue(&it, "expired", &ours, "alice", (2001, 2002));
    issue(
        &it,
        "foreign",
        &Authority::generate().unwrap(),
        "alice",
        (2001, 2200),
    );
    issue(&it, "nobody", &ours, "carol", (2001, 2200));
    let rows = [
        (Password("alice", PASSWORD), ACCEPTED),
        (Token(&valid), ACCEPTED),
        (Password("any", &valid), ACCEPTED),
        (Certificate("pki/client-alice"), ACCEPTED),
        (Nothing, "not_authenticated"),
        (Password("bob", "wrong"), "not_authenticated"),
        (Password("carol", PASSWORD), "not_authenticated"),
        (Token(&expired), "not_authenticated"),
        (Token(&revoked), "not_authenticated"),
        (Token("hark_cut"), "not_authenticated"),
        (Certificate("nobody"), "not_authenticated"),
        (Password("bob", PASSWORD), "not_authorized"),
        (Token(&of_bob), "not_authorized"),
        (Certificate("pki/client-bob"), "not_authorized"),
        (Certificate("expired"), NO_CONNECTION),
        (Certificate("foreign"), NO_CONNECTION),
        (PlainText, "tls_required"),
    ];
    for (credentials, expected) in rows {
        check_doors(&it, credentials, expected).await;
        assert_eq!(by_command(&it, credentials), expected, "{credentials:?}");
    }
    let stored: Value =
        serde_json::from_str(&it.admin("topic describe t --output json").ok()).unwrap();
    let accepted = rows.iter().filter(|(_, expected)| *expected == ACCEPTED);
    assert_eq!(stored["partitions"][0]["end"], 4 * accepted.count());
    until("a refused certificate is logged", async || {
        it.all_files().contains("certificate is refused")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_door_reads_latin_1_and_counts_malformed_and_missing_logins() {
    let it = Secured::start(&[]).await;
    it.admin("user add jörg --admin --password-file -")
        .input("grün£")
        .ok();
    // With this rule, anonymous clients can connect, and only their publish is rejected.
    it.admin("acl allow anonymous read other").ok();
    let latin_1 = format!("Basic {}", STANDARD.encode(b"j\xf6rg:gr\xfcn\xa3"));
    let rows = [
        (Credentials::Password("jörg", "grün£"), ACCEPTED),
        (Credentials::Header(&latin_1), ACCEPTED),
        (Credentials::Header("Basic !"), "not_authenticated"),
        (Credentials::Header("Digest a"), "not_authenticated"),
        (Credentials::Nothing, "not_authenticated"),
    ];
    for (credentials, expected) in rows {
        check_doors(&it, credentials, expected).await;
    }
}

/// Checks each door's response, and that the metric counts each failed login once.
async fn check_doors(it: &Secured, credentials: Credentials<'_>, expected: &str) {
    let before = it.logins_failed().await;
    let outcomes = [
        by_websocket(it, credentials).await,
        by_http(it, credentials).await,
        by_grpc(it, credentials).await,
    ];
    assert_eq!(outcomes, [expected; 3], "{credentials:?}");
    let is_refused = ["not_authenticated", NO_CONNECTION].contains(&expected);
    let after = before + if is_refused { 3 } else { 0 };
    // The node counts a refused certificate after it has sent the TLS alert.
    let what = format!("each failure of {credentials:?} is counted once");
    until(&what, async || it.logins_failed().await == after).await;
}

fn issue(it: &Secured, dir: &str, authority: &Authority, user: &str, years: (i32, i32)) {
    let identity = authority
        .issue_for(&ClientPortHolder::User(user.to_owned()), years)
        .unwrap();
    std::fs::create_dir(it.path(dir)).unwrap();
    let [certificate, key] = files(it, dir);
    std::fs::write(certificate, identity.certificate).unwrap();
    std::fs::write(&key, &*identity.key).unwrap();
    std::fs::set_permissions(key, std::fs::Permissions::from_mode(0o600)).unwrap();
}

fn files(it: &Secured, dir: &str) -> [String; 2] {
    ["crt", "key"].map(|end| it.path(&format!("{dir}/client.{end}")))
}

impl Credentials<'_> {
    fn header(self) -> Option<String> {
        let basic =
            |user, password| format!("Basic {}", STANDARD.encode(format!("{user}:{password}")));
        match self {
            Self::Password(user, password) => Some(basic(user, password)),
            Self::PlainText => Some(basic("alice", PASSWORD)),
            Self::Token(token) => Some(format!("Bearer {token}")),
            Self::Header(header) => Some(header.to_owned()),
            Self::Nothing | Self::Certificate(_) => None,
        }
    }

    fn url(self, it: &Secured) -> String {
        match self {
            Self::PlainText => it.node.url(),
            _ => it.url(),
        }
    }

    fn files(self, it: &Secured) -> Option<[String; 2]> {
        match self {
            Self::Certificate(dir) => Some(files(it, dir)),
            _ => None,
        }
    }

    fn tls(self, it: &Secured) -> ClientConfig {
        let identity = self.files(it).map(|[certificate, key]| tls::Identity {
            certificate: certificate.into(),
            key: key.into(),
        });
        let ca = it.path("pki/ca.crt");
        tls::client_config(tls::TrustRoots::File(Path::new(&ca)), identity.as_ref()).unwrap()
    }
}

fn outcome(answer: &[u8]) -> String {
    let answer: Value = serde_json::from_slice(answer).unwrap();
    answer["error"]["code"]
        .as_str()
        .unwrap_or(ACCEPTED)
        .to_owned()
}

async fn by_http(it: &Secured, credentials: Credentials<'_>) -> String {
    let http = hark_client::plain_http().tls_backend_preconfigured(credentials.tls(it));
    let mut request = http
        .build()
        .unwrap()
        .post(credentials.url(it) + "/topics/t/records");
    if let Some(header) = credentials.header() {
        request = request.header("authorization", header);
    }
    match request.body("m").send().await {
        Ok(response) => outcome(&response.bytes().await.unwrap()),
        Err(_) => NO_CONNECTION.to_owned(),
    }
}

async fn by_websocket(it: &Secured, credentials: Credentials<'_>) -> String {
    let tcp = TcpStream::connect(it.node.http).await.unwrap();
    if matches!(credentials, Credentials::PlainText) {
        return converse(tcp, credentials).await;
    }
    let connector = TlsConnector::from(Arc::new(credentials.tls(it)));
    let stream = connector.connect("node.example".try_into().unwrap(), tcp);
    converse(stream.await.unwrap(), credentials).await
}

async fn converse(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    credentials: Credentials<'_>,
) -> String {
    let mut request = "ws://node.example/topics/t/ws?from=none"
        .into_client_request()
        .unwrap();
    if let Some(header) = credentials.header() {
        request
            .headers_mut()
            .insert("authorization", header.parse().unwrap());
    }
    match tokio_tungstenite::client_async(request, stream).await {
        Ok((mut socket, _)) => {
            socket.send(r#"{"message":"m"}"#.into()).await.unwrap();
            outcome(&socket.next().await.unwrap().unwrap().into_data())
        }
        Err(SocketError::Http(response)) => outcome(response.body().as_ref().unwrap()),
        Err(_) => NO_CONNECTION.to_owned(),
    }
}

async fn by_grpc(it: &Secured, credentials: Credentials<'_>) -> String {
    let read = |path: &str| std::fs::read(path).unwrap();
    let mut tls =
        ClientTlsConfig::new().ca_certificate(Certificate::from_pem(read(&it.path("pki/ca.crt"))));
    if let Some([certificate, key]) = credentials.files(it) {
        tls = tls.identity(Identity::from_pem(read(&certificate), read(&key)));
    }
    let endpoint = Endpoint::from_shared(credentials.url(it))
        .unwrap()
        .tls_config(tls);
    let hark = Hark::new(&endpoint.unwrap(), credentials.header());
    match hark.publish(message("t", "m")).await {
        Ok(_) => ACCEPTED.to_owned(),
        Err(status) => code_of(&status).unwrap_or(NO_CONNECTION).to_owned(),
    }
}

fn by_command(it: &Secured, credentials: Credentials<'_>) -> String {
    let mut run = it.hark("pub t m").env("HARK_SERVER", &credentials.url(it));
    run = match (credentials, credentials.files(it)) {
        (Credentials::Password(user, password), _) => run.login(user, password),
        (Credentials::PlainText, _) => run.login("alice", PASSWORD),
        (Credentials::Token(token), _) => run.env("HARK_TOKEN", token),
        (_, Some([certificate, key])) => run
            .env("HARK_CLIENT_CERT", &certificate)
            .env("HARK_CLIENT_KEY", &key),
        _ => run,
    };
    match run.output() {
        (0, ..) => ACCEPTED.to_owned(),
        (77, _, warned) if warned.contains("refuses the client certificate") => {
            NO_CONNECTION.to_owned()
        }
        (77, _, warned) => warned
            .split(['[', ']'])
            .nth(1)
            .unwrap_or(&warned)
            .to_owned(),
        other => format!("{other:?}"),
    }
}
