//! Certificate checks in the handshake, and the certificate files.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;

use model::NodeId;
use peer::RejectionCode::{Certificate, Transport};
use peer::pki::{self, Authority, CertHolder, Identity};
use peer::{CallError, PeerSecurity, RejectingSide, RejectionCode, SecurityError, Service};
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tempfile::tempdir;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::node::{Node, TIMEOUT, assert_rejected, claim, cluster_keys, fast_forward, unjoined};
use crate::raw;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_connect_with_the_files_from_init() {
    let dir = tempdir().unwrap();
    let holders = [
        CertHolder::Node(NodeId(1)),
        CertHolder::Node(NodeId(2)),
        CertHolder::Any,
    ];
    let made = pki::make(dir.path(), &holders).unwrap();
    assert!(made.authority_is_new);
    let load = |id| PeerSecurity::load(dir.path(), Some(NodeId(id))).unwrap();
    let one = Node::start(claim(1), load(1)).await;
    // Load from the node's own directory, as after copying it to the node's host.
    let security = PeerSecurity::load(&dir.path().join("node-2"), None).unwrap();
    let two = Node::start(claim(2), security).await;
    // Node 3 has no directory, so it falls back to `node-any`.
    let three = Node::start(claim(3), load(3)).await;
    for from in [&one, &two, &three] {
        for to in [&one, &two, &three] {
            assert_eq!(from.ask(to, "hello").await.unwrap(), "hello");
        }
    }
    let large = bytes::Bytes::from(vec![5; 3 << 20]);
    let answer = one.call(&two, Service::Broker, large.clone());
    assert!(answer.await.unwrap() == large);

    let more = pki::make(dir.path(), &[CertHolder::Node(NodeId(4))]).unwrap();
    assert!(!more.authority_is_new);
    let four = Node::start(claim(4), load(4)).await;
    assert_eq!(four.ask(&one, "added later").await.unwrap(), "added later");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_certificate_must_be_that_of_the_claimed_id() {
    let authority = Authority::generate().unwrap();
    let one = Node::start(claim(1), tls(&authority, CertHolder::Node(NodeId(1)))).await;
    let two = Node::start(claim(2), tls(&authority, CertHolder::Node(NodeId(3)))).await;
    assert_rejected(two.ask(&one, "x").await, Certificate, RejectingSide::Them);
    assert_rejected(one.ask(&two, "x").await, Certificate, RejectingSide::Us);
    // A process without an id may use any node certificate from the CA.
    let fresh = Node::start(unjoined(), tls(&authority, CertHolder::Node(NodeId(7)))).await;
    assert_eq!(fresh.peers.who(&one.target(), TIMEOUT).await, Ok(claim(1)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_authority_is_not_trusted_by_either_side() {
    let [ours, theirs] = [(); 2].map(|()| Authority::generate().unwrap());
    let one = Node::start(claim(1), tls(&ours, CertHolder::Any)).await;
    let two = Node::start(claim(2), tls(&theirs, CertHolder::Any)).await;
    assert_rejected(one.ask(&two, "x").await, Certificate, RejectingSide::Us);
    // Node 3 trusts our CA, but we do not trust its CA, so the rejection comes from the server.
    let both = [ours.certificate(), theirs.certificate()].concat();
    let trusting = security(&both, &theirs.issue(CertHolder::Any).unwrap());
    let three = Node::start(claim(3), trusting).await;
    assert_rejected(three.ask(&one, "x").await, Certificate, RejectingSide::Them);
}

/// The dialling node inspects its own certificate, because the TLS alert has no date.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_expired_or_future_certificate_is_reported_with_its_date() {
    let authority = Authority::generate().unwrap();
    let one = Node::start(claim(1), tls(&authority, CertHolder::Any)).await;
    let cases = [
        ((1990, 2001), "expired on 2001-01-01"),
        ((2901, 2999), "is valid from 2901-01-01"),
    ];
    for (years, expected) in cases {
        let identity = authority.issue_between(CertHolder::Any, years).unwrap();
        let two = Node::start(claim(2), security(authority.certificate(), &identity)).await;
        for (from, to) in [(&one, &two), (&two, &one)] {
            let received = match from.ask(to, "x").await {
                Err(CallError::Refused(why)) if why.code == Certificate => why.reason,
                other => panic!("{other:?}"),
            };
            assert!(received.contains(expected), "{received}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_without_a_certificate_gets_no_data() {
    let authority = Authority::generate().unwrap();
    let one = Node::start(claim(1), tls(&authority, CertHolder::Any)).await;
    let mut roots = RootCertStore::empty();
    for certificate in certificates(authority.certificate()) {
        roots.add(certificate).unwrap();
    }
    let provider = ::tls::provider();
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.alpn_protocols = vec![b"hark-peer".to_vec()];
    let stream = TcpStream::connect(&one.address).await.unwrap();
    let name = ServerName::try_from("peer.hark.internal").unwrap();
    let mut stream = TlsConnector::from(Arc::new(config))
        .connect(name, stream)
        .await
        .unwrap();
    let mut received = Vec::new();
    let end = tokio::io::AsyncReadExt::read_to_end(&mut stream, &mut received).await;
    assert!(received.is_empty());
    let end = end.unwrap_err().to_string();
    assert!(end.contains("CertificateRequired"), "{end}");
}

#[tokio::test]
async fn a_stalled_tls_handshake_times_out() {
    let authority = Authority::generate().unwrap();
    let one = Node::start(claim(1), tls(&authority, CertHolder::Any)).await;
    let two = Node::start(claim(2), tls(&authority, CertHolder::Any)).await;
    let mut silent = TcpStream::connect(&one.address).await.unwrap();
    let mut half = TcpStream::connect(&one.address).await.unwrap();
    raw::write(&mut half, b"\x16\x03\x01\x02\x00\x01").await;
    for stream in [&mut silent, &mut half] {
        assert!(fast_forward(raw::read_to_end(stream)).await.is_empty());
    }
    assert_eq!(two.ask(&one, "hello").await.unwrap(), "hello");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tls_on_only_one_side_is_rejected_as_a_transport_mismatch() {
    let authority = Authority::generate().unwrap();
    let sealed = Node::start(claim(1), tls(&authority, CertHolder::Any)).await;
    let plain = Node::plain(2).await;
    assert_rejected(plain.ask(&sealed, "x").await, Transport, RejectingSide::Us);
    assert_rejected(sealed.ask(&plain, "x").await, Transport, RejectingSide::Us);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_valid_certificate_does_not_replace_the_cluster_key() {
    let authority = Authority::generate().unwrap();
    let keyed = |byte| tls(&authority, CertHolder::Any).with_keys(cluster_keys(&[byte]));
    let one = Node::start(claim(1), keyed(1)).await;
    let same = Node::start(claim(2), keyed(1)).await;
    let other = Node::start(claim(3), keyed(2)).await;
    let none = Node::start(claim(4), tls(&authority, CertHolder::Any)).await;
    assert_eq!(same.ask(&one, "hello").await.unwrap(), "hello");
    for unjoined in [&other, &none] {
        let outcome = unjoined.ask(&one, "x").await;
        assert!(
            matches!(&outcome, Err(CallError::Refused(why)) if why.code == RejectionCode::Key),
            "{outcome:?}"
        );
    }
}

#[test]
fn init_writes_private_secrets_and_never_overwrites() {
    let dir = tempdir().unwrap();
    let root = dir.path().join("cluster");
    let made = pki::make(&root, &[CertHolder::Node(NodeId(0)), CertHolder::Any]).unwrap();
    let paths: Vec<_> = made.nodes.iter().map(|(_, path)| path.clone()).collect();
    assert_eq!(paths, [root.join("node-0"), root.join("node-any")]);
    for (name, mode) in [
        ("ca.crt", 0o644),
        ("ca.key", 0o600),
        ("cluster.key", 0o600),
        ("node-0/ca.crt", 0o644),
        ("node-0/node.crt", 0o644),
        ("node-0/node.key", 0o600),
        ("node-0/cluster.key", 0o600),
        ("node-0", 0o700),
    ] {
        assert_eq!(mode_of(&root.join(name)), mode, "{name}");
    }
    let before = std::fs::read(root.join("ca.key")).unwrap();
    let again = pki::make(&root, &[CertHolder::Node(NodeId(5)), CertHolder::Any]);
    assert!(matches!(again, Err(SecurityError::Exists(path)) if path == root.join("node-any")));
    assert!(!root.join("node-5").exists());
    assert_eq!(std::fs::read(root.join("ca.key")).unwrap(), before);
}

#[test]
fn a_ca_whose_key_is_missing_is_not_replaced() {
    let dir = tempdir().unwrap();
    pki::make(dir.path(), &[CertHolder::Any]).unwrap();
    let [key, cluster] = ["ca.key", "cluster.key"].map(|name| dir.path().join(name));
    std::fs::remove_file(&key).unwrap();
    std::fs::remove_file(&cluster).unwrap();
    let error = pki::make(dir.path(), &[CertHolder::Node(NodeId(1))]).unwrap_err();
    assert!(
        error.to_string().contains("ca.key, is not beside it"),
        "{error}"
    );
    assert!(!cluster.exists() && !key.exists(), "nothing is written");
}

#[test]
fn init_can_be_repeated_after_a_full_disk() {
    // Each case lists the files left empty and the files left missing, including states from earlier releases.
    let cases: [(&str, &[&str], &[&str]); 5] = [
        ("the first file", &["cluster.key"], &["ca.crt", "ca.key"]),
        ("the certificate", &["ca.crt"], &["ca.key"]),
        ("the key, after its certificate", &["ca.key"], &[]),
        ("the key, before its certificate", &["ca.key"], &["ca.crt"]),
        ("the last file", &[], &["ca.crt"]),
    ];
    for (case, emptied, removed) in cases {
        let dir = tempdir().unwrap();
        pki::make(dir.path(), &[]).unwrap();
        for name in emptied {
            std::fs::write(dir.path().join(name), "").unwrap();
        }
        for name in removed {
            std::fs::remove_file(dir.path().join(name)).unwrap();
        }
        let made = pki::make(dir.path(), &[CertHolder::Any]).expect(case);
        PeerSecurity::load(&made.nodes[0].1, Some(NodeId(1))).expect(case);
    }
}

#[test]
fn init_creates_all_node_directories_or_none() {
    let dir = tempdir().unwrap();
    let holders = [0, 1, 2].map(|id| CertHolder::Node(NodeId(id)));
    // A file blocks the draft directory of the second node.
    let in_the_way = dir.path().join("node-1.new");
    std::fs::write(&in_the_way, "").unwrap();
    pki::make(dir.path(), &holders).unwrap_err();
    assert!(!dir.path().join("node-0").exists());
    std::fs::remove_file(in_the_way).unwrap();
    let made = pki::make(dir.path(), &holders).unwrap();
    assert!(
        made.nodes
            .iter()
            .all(|(_, path)| path.join("cluster.key").exists())
    );
}

#[test]
fn errors_name_the_unusable_file_and_the_cause() {
    let spoil = |name: &str, spoil: &dyn Fn(&Path)| {
        let dir = tempdir().unwrap();
        pki::make(dir.path(), &[CertHolder::Any]).unwrap();
        let node = dir.path().join("node-any");
        spoil(&node.join(name));
        let error = PeerSecurity::load(&node, Some(NodeId(1))).unwrap_err();
        error
            .to_string()
            .replace(&node.display().to_string(), "DIR")
    };
    let write = |text: &'static str| move |path: &Path| std::fs::write(path, text).unwrap();
    let cases = [
        (
            spoil("node.key", &|path| set_mode(path, 0o644)),
            "DIR/node.key: every user of this machine may use the file (mode 0644): run chmod 600 on it; \
             for a Kubernetes secret set defaultMode to 0440",
        ),
        (
            spoil("node.key", &|path| std::fs::remove_file(path).unwrap()),
            "DIR/node.key: No such file or directory (os error 2)",
        ),
        (
            spoil("node.crt", &|path| std::fs::remove_file(path).unwrap()),
            "there is no node.crt in DIR, nor node-1/node.crt in it; `hark init` makes certificates",
        ),
        (
            spoil("node.crt", &write("")),
            "DIR/node.crt: there is no certificate in it, in PEM or DER",
        ),
        (
            spoil("node.key", &write("secret")),
            "DIR/node.key: there is no private key in it, in PEM or DER",
        ),
        (
            spoil("cluster.key", &write("# mine\nsecret")),
            "DIR/cluster.key: line 2: a key is 64 hexadecimal digits",
        ),
        (
            spoil("ca.crt", &|path| {
                std::fs::write(path, vec![b' '; 2 << 20]).unwrap();
            }),
            "DIR/ca.crt: the file is too long: at most 1048576 bytes are expected here",
        ),
    ];
    for (found, expected) in cases {
        assert_eq!(found, expected);
    }
}

#[test]
fn a_certificate_says_which_node_it_is_for() {
    let dir = tempdir().unwrap();
    pki::make(dir.path(), &[CertHolder::Node(NodeId(3)), CertHolder::Any]).unwrap();
    let node = |name: &str| {
        PeerSecurity::load(&dir.path().join(name), None)
            .unwrap()
            .node()
    };
    assert_eq!(node("node-3"), Some(NodeId(3)));
    assert_eq!(node("node-any"), None);
}

#[test]
fn files_may_have_a_bom_crlf_line_ends_and_group_permissions() {
    let dir = tempdir().unwrap();
    pki::make(dir.path(), &[CertHolder::Node(NodeId(3))]).unwrap();
    let node = dir.path().join("node-3");
    for name in ["ca.crt", "node.crt", "node.key", "cluster.key"] {
        let text = std::fs::read_to_string(node.join(name)).unwrap();
        let text = text.replace('\n', "\r\n");
        std::fs::write(node.join(name), format!("\u{feff}{text}")).unwrap();
        set_mode(&node.join(name), 0o440);
    }
    PeerSecurity::load(&node, None).unwrap();
}

#[test]
fn a_foreign_authority_signs_nothing_and_a_foreign_node_certificate_is_reported() {
    let dir = tempdir().unwrap();
    pki::make(dir.path(), &[CertHolder::Any]).unwrap();
    let node = dir.path().join("node-any");
    let warnings = || {
        let now = model::Clock::wall(&system::SystemClock::new());
        PeerSecurity::load(&node, None)
            .unwrap()
            .report()
            .warnings(now)
    };
    assert_eq!(warnings(), [""; 0]);

    let foreign = rcgen::generate_simple_self_signed(["node.example".to_owned()]).unwrap();
    std::fs::write(node.join("node.crt"), foreign.cert.der()).unwrap();
    std::fs::write(node.join("node.key"), foreign.signing_key.serialize_der()).unwrap();
    assert!(warnings().concat().contains("peer.hark.internal"));

    std::fs::write(dir.path().join("ca.crt"), foreign.cert.pem()).unwrap();
    let error = pki::make(dir.path(), &[CertHolder::Node(NodeId(1))]).unwrap_err();
    assert!(error.to_string().contains("signs only with"), "{error}");
}

#[test]
fn a_key_that_does_not_fit_its_certificate_is_refused() {
    let authority = Authority::generate().unwrap();
    let [one, two] = [(); 2].map(|()| authority.issue(CertHolder::Any).unwrap());
    let mixed = Identity {
        certificate: one.certificate,
        key: two.key,
    };
    let result = PeerSecurity::tls(
        certificates(authority.certificate()),
        certificates(&mixed.certificate),
        PrivateKeyDer::from_pem_slice(mixed.key.as_bytes()).unwrap(),
    );
    assert!(matches!(result, Err(SecurityError::Tls(_))));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_caller_may_use_only_the_id_in_its_certificate() {
    let authority = Authority::generate().unwrap();
    let one = Node::start(claim(1), tls(&authority, CertHolder::Any)).await;
    let fresh = Node::start(unjoined(), tls(&authority, CertHolder::Node(NodeId(7)))).await;
    for (words, expected) in [("maybe 7", "true"), ("maybe 8", "false")] {
        let answer = fresh.call(&one, Service::Join, words);
        assert_eq!(answer.await.unwrap(), expected, "{words}");
    }
}

fn tls(authority: &Authority, holder: CertHolder) -> PeerSecurity {
    security(authority.certificate(), &authority.issue(holder).unwrap())
}

fn security(authority: &str, identity: &Identity) -> PeerSecurity {
    PeerSecurity::tls(
        certificates(authority),
        certificates(&identity.certificate),
        PrivateKeyDer::from_pem_slice(identity.key.as_bytes()).unwrap(),
    )
    .unwrap()
}

fn certificates(pem: &str) -> Vec<CertificateDer<'static>> {
    CertificateDer::pem_slice_iter(pem.as_bytes())
        .collect::<Result<_, _>>()
        .unwrap()
}

fn mode_of(path: &Path) -> u32 {
    path.metadata().unwrap().permissions().mode() & 0o777
}

fn set_mode(path: &Path, mode: u32) {
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode)).unwrap();
}
