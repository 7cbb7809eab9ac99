//! Clients that share an address, as behind NAT or a proxy.

use futures_util::future::join_all;

use super::secured::PASSWORD;
use super::{Secured, publish};
use crate::until;

#[tokio::test]
async fn old_passwords_and_revoked_tokens_do_not_lock_out_the_right_password() {
    let mut it = Secured::start(&[]).await;
    it.add_user("app", "write t");
    let mut stale = Vec::from_iter((0..8).map(|n| format!("old {n}")));
    for n in 0..4 {
        let token = it.admin(&format!("token add t{n} --for app")).ok();
        it.admin(&format!("token revoke t{n} --for app")).ok();
        stale.push(token.trim().to_owned());
    }
    for _start in 0..2 {
        let node = &it.node;
        let before = it.logins_failed().await;
        let attempts = stale.iter().cycle().take(120);
        let attempts = attempts.map(|secret| publish(node, Some(("app", secret))));
        assert_eq!(join_all(attempts).await, [401; 120], "none is throttled");
        assert_eq!(publish(node, Some(("app", PASSWORD))).await, 200);
        assert_eq!(it.logins_failed().await, before + 120);
        it.node.stop().await.unwrap();
        it.node.up().await.unwrap();
    }
    let logged = it.node.printed().matches("login failed").count();
    assert!(logged <= 2 * stale.len(), "repeats are logged: {logged}");

    assert_eq!(publish(&it.node, Some(("app", "next"))).await, 401);
    it.admin("user password app --password-file -")
        .input("next")
        .ok();
    assert_eq!(publish(&it.node, Some(("app", "next"))).await, 200);
}

#[tokio::test]
async fn x_forwarded_for_is_honoured_only_from_a_trusted_proxy() {
    let settings = tempfile::NamedTempFile::new().unwrap();
    let text = "[serve]\ntrusted-proxy = ['10.0.0.0/8', '127.0.0.2']";
    std::fs::write(&settings, text).unwrap();
    let it = Secured::start(&["--config", settings.path().to_str().unwrap()]).await;
    it.add_user("alice", "describe --cluster");
    let certificate = tls::Identity {
        certificate: it.path("pki/client-alice/client.crt").into(),
        key: it.path("pki/client-alice/client.key").into(),
    };
    let ask = |host: u8| {
        let ca = it.path("pki/ca.crt");
        let tls = tls::client_config(tls::TrustRoots::File(ca.as_ref()), Some(&certificate));
        let http = hark_client::plain_http().tls_backend_preconfigured(tls.unwrap());
        let http = http.local_address(Some([127, 0, 0, host].into()));
        let request = http.build().unwrap().get(it.url() + "/status");
        request.header("x-forwarded-for", format!("192.0.2.{host}, 10.0.0.9"))
    };
    // Each case: the source address's last octet, the logged address, and the status of a login by certificate alone.
    for (host, logged, status) in [(2, "192.0.2.2", 401), (3, "127.0.0.3", 200)] {
        assert_eq!(ask(host).send().await.unwrap().status(), status);
        let wrong = ask(host).basic_auth("alice", Some("wrong")).send().await;
        assert_eq!(wrong.unwrap().status(), 401);
        until(logged, async || {
            it.all_files().contains(&format!("client={logged} "))
        })
        .await;
    }
}
