//! Client certificates.

use crate::workspace::{Workspace, now};

/// Logs in with `crt` and `key`, and returns the name of the user or the complaints.
fn log_in(it: &Workspace) -> Result<Option<String>, String> {
    let server = tls::ServerTls::load(tls::ServerFiles {
        identity: it.identity("original/crt", "original/key"),
        client_authorities: Some(it.path("ca.crt")),
    });
    let identity = it.identity("crt", "key");
    match it.connect(&server.unwrap(), Some(&identity)) {
        Ok(subject) => Ok(subject.unwrap().name),
        Err(why) => Err(format!("{why} {}", identity.problems_as_client().join(" "))),
    }
}

#[test]
fn the_user_is_the_only_common_name_or_the_end_of_a_directory_path() {
    let Some(it) = Workspace::new() else { return };
    let mask = |mask| {
        format!(
            r"printf '[req]\ndistinguished_name=req\nstring_mask=MASK:{mask}' > config; REQUEST='-config config'"
        )
    };
    let bmp = mask("0x800");
    let teletex = mask("0x4");
    let principal = "EXTENSIONS='subjectAltName=otherName:msUPN;UTF8:ann@example.com'";
    let rows = [
        ("", "/O=shop/CN=ann", Some("ann")),
        (
            principal,
            "/DC=com/DC=example/CN=Users/CN=ann/emailAddress=a@b",
            Some("ann"),
        ),
        ("", "/CN=ann/CN=Users/DC=example", Some("ann")),
        (&bmp, "/CN=Jürgen", Some("Jürgen")),
        (&teletex, "/CN=Jürgen", Some("Jürgen")),
        ("", "/CN=ann/CN=admin", None),
        ("", "/CN=ann/DC=example/CN=admin", None),
        ("", "/DC=example/O=shop", None),
        (principal, "/", None),
    ];
    for (settings, subject, expected) in rows {
        it.run(&format!("{settings} SUBJECT={subject} issue"));
        assert_eq!(log_in(&it).unwrap().as_deref(), expected, "{subject}");
    }
}

#[test]
fn a_login_expires_with_its_intermediate() {
    let Some(it) = Workspace::new() else { return };
    let server = it.server(Some("ca.crt")).unwrap();
    it.run("authority middle $P256 -CA ca.crt -CAkey ca.key -days 2; CA=middle issue -out leaf; cat leaf middle.crt > chain");
    let subject = it.connect(&server, Some(&it.identity("chain", "key")));
    let in_three_days = now().after(std::time::Duration::from_secs(3 * 86_400));
    assert!(subject.unwrap().unwrap().expires < in_three_days);
}

#[test]
fn a_refused_client_learns_what_is_wrong_with_its_certificate() {
    let Some(it) = Workspace::new() else { return };
    let reissued = Some("mv new.crt crt");
    let rows = [
        (
            "with_intermediate; cat middle.crt leaf > crt; edit key openssl ec -no_public",
            "",
            None,
        ),
        ("edit ca.crt openssl x509 -outform der", "", None),
        (
            "EXTENSIONS=extendedKeyUsage=serverAuth issue",
            "clientAuth",
            reissued,
        ),
        (
            "EXTENSIONS=basicConstraints=CA:TRUE issue",
            "CA:TRUE",
            reissued,
        ),
        ("issue -sha512", "SHA-512", reissued),
        (
            "authority other $P256; CA=other issue",
            "--tls-client-ca",
            None,
        ),
    ];
    it.check(&rows, |it| log_in(it).err().unwrap_or_default());
}
