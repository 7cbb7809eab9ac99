//! Certificates, tokens and passwords that are replaced while nodes and commands run.

use std::fs;
use std::path::{Path, PathBuf};

use peer::pki::{Authority, CertHolder, ClientPortHolder};

use super::Secured;
use super::secured::PASSWORD;
use crate::fixtures::{Process, Run, http, run};
use crate::until;

const SERVER: &str = "pki/server-node.example";

struct Reader {
    _process: Process,
    printed: PathBuf,
}

impl Reader {
    fn start(it: &Secured, name: &str, mut run: Run) -> Self {
        let printed = PathBuf::from(it.path(name));
        let _process = Process::start(&mut run.command, Some(&printed)).unwrap();
        Self { _process, printed }
    }

    async fn prints(&self, text: &str) {
        let has = async || fs::read_to_string(&self.printed).unwrap().contains(text);
        until(&format!("{} has '{text}'", self.printed.display()), has).await;
    }
}

fn server_certificate(it: &Secured) -> tls::Certificate {
    let bytes = fs::read(it.path(&format!("{SERVER}/server.crt"))).unwrap();
    tls::PemContents::of(&bytes).certificates.remove(0)
}

#[tokio::test]
async fn a_server_certificate_is_short_enough_for_apple_and_can_be_renewed() {
    let it = Secured::start(&["--tls-only"]).await;
    let old = server_certificate(&it);
    let status = it.hark("status --output json").ok();
    let status: serde_json::Value = serde_json::from_str(&status).unwrap();
    let left = old.subject.expires.as_millis() - status["time"].as_i64().unwrap();
    assert_eq!(left / 86_400_000, 789, "and 30 days before now");

    it.hark("init --dir pki --hosts node.example,more.example --renew")
        .ok();
    it.hark("init --dir pki --hosts node.example --renew").ok();
    let new = server_certificate(&it);
    assert_eq!(
        new.hosts,
        [
            "node.example",
            "more.example",
            "localhost",
            "127.0.0.1",
            "::1"
        ]
    );
    let has_loaded = async || it.all_files().contains("loaded the changed files");
    until("the node uses it", has_loaded).await;
    it.hark("status").ok();
    it.hark("init --dir pki --hosts more.example --renew")
        .fails(1, "to renew");
    it.hark("init --dir pki --users bob --renew")
        .fails(2, "only --hosts");

    // The certificate does not name this form of the address.
    let own = format!("[::ffff:127.0.0.1]:{}", it.node.http.port());
    it.hark("ready").env("HARK_HTTP", &own).ok();
    run("", "ready")
        .env("HARK_HTTP", &it.node.http.to_string())
        .ok();
}

#[tokio::test]
async fn readers_continue_with_renewed_login_files() {
    let mut it = Secured::start(&[]).await;
    it.add_user("alice", "read t --group g");
    let write = |it: &Secured, name, text: &str| fs::write(it.path(name), text).unwrap();
    write(&it, "token", &it.admin("token add first --for alice").ok());
    write(&it, "password", PASSWORD);
    it.admin("pub t first").ok();
    let logins = [
        ("polls", "--token-file token"),
        ("stream", "--token-file token --prefer-replica 0"),
        ("member", "--token-file token --group g"),
        ("user", "--user alice --user-password-file password"),
        (
            "certificate",
            "--client-cert pki/client-alice/client.crt --client-key pki/client-alice/client.key",
        ),
    ];
    let readers = logins.map(|(name, login)| {
        Reader::start(
            &it,
            name,
            it.hark(&format!("sub t --from earliest {login}")),
        )
    });
    for reader in &readers {
        reader.prints("first").await;
    }

    let token = it.admin("token add second --for alice").ok();
    write(&it, "token", &format!("\n {token} \n"));
    write(&it, "password", "another one");
    it.admin("token revoke first --for alice").ok();
    it.admin("user password alice --password-file password")
        .ok();
    it.admin("pub t second").ok();
    for reader in &readers {
        reader.prints("second").await;
    }

    // A new authority replaces all certificates.
    it.node.kill();
    fs::rename(it.path("pki"), it.path("old")).unwrap();
    it.hark("init --hosts node.example --users alice --dir pki")
        .ok();
    it.node.up().await.unwrap();
    it.admin("pub t third").ok();
    for reader in &readers {
        reader.prints("third").await;
    }
}

#[tokio::test]
async fn a_reader_with_several_addresses_reports_a_refused_certificate() {
    let mut it = Secured::start(&[]).await;
    it.hark("pub t first").ok();
    let own = format!("https://localhost:{}", it.node.http.port());
    let absent = format!(
        "https://127.0.0.1:{}",
        crate::fixtures::free_port().unwrap()
    );
    let readers = [
        ("learns", own.clone()),
        ("names", format!("{own},{absent}")),
    ]
    .map(|(name, servers)| {
        Reader::start(
            &it,
            name,
            it.hark("sub t --from earliest")
                .env("HARK_SERVER", &servers),
        )
    });
    for reader in &readers {
        reader.prints("first").await;
    }
    it.node.kill();
    for reader in &readers {
        reader.prints("trying again").await;
    }
    let hosts = ClientPortHolder::Server(vec!["node.example".to_owned()]);
    let foreign = Authority::generate()
        .unwrap()
        .issue_for(&hosts, (2001, 2200))
        .unwrap();
    fs::write(
        it.path(&format!("{SERVER}/server.crt")),
        foreign.certificate,
    )
    .unwrap();
    fs::write(it.path(&format!("{SERVER}/server.key")), &*foreign.key).unwrap();
    it.node.up().await.unwrap();
    for reader in &readers {
        reader.prints("unknown authority").await;
    }
}

#[tokio::test]
async fn an_expired_certificate_for_other_nodes_is_in_the_status_and_the_metrics() {
    let it = Secured::start(&[]).await;
    it.hark("init --dir pki --any").ok();
    let authority = Authority::load(Path::new(&it.path("pki"))).unwrap();
    let expired = authority
        .issue_between(CertHolder::Any, (1990, 2001))
        .unwrap();
    fs::write(it.path("pki/node-any/node.crt"), expired.certificate).unwrap();
    fs::write(it.path("pki/node-any/node.key"), &*expired.key).unwrap();
    let other = Secured::start(&["--cluster-dir", &it.path("pki/node-any")]).await;

    let warnings = other.node.status().await.unwrap().warnings;
    let expected = "the certificate of --cluster-dir has expired, on 2001-01-01";
    assert!(
        matches!(&warnings[..], [only] if only.starts_with(expected)),
        "{warnings:?}"
    );
    let http = http();
    let metrics = http.get(other.node.url() + "/metrics").send().await;
    let metrics = metrics.unwrap().text().await.unwrap();
    assert!(metrics.contains("hark_tls_certificate_expiry_timestamp_seconds 978307200\n"));
}

#[tokio::test]
async fn white_space_around_a_password_causes_a_warning() {
    let it = Secured::start(&[]).await;
    it.add_user("alice", "read t");
    let listing = it.hark("topic list --user alice --user-password-file -");
    listing
        .input(&format!("{PASSWORD} \n"))
        .fails(77, "white space");
    let adding = it.admin("user add bob --password-file -");
    adding.input(" spaced\n").fails(0, "white space");
    it.hark("topic list").login("bob", " spaced").ok();
}
