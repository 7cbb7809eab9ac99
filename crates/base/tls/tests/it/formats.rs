//! Encodings, containers and wrong files.

use crate::workspace::{Workspace, check};

const USE_BOTH: Option<&str> = Some("cp new.pem crt; cp -p new.pem key");
const USE_KEY: Option<&str> = Some("mv new.key key");

fn check_all_work(scripts: &[&str]) {
    let rows = Vec::from_iter(scripts.iter().map(|&script| (script, "", None)));
    check(&rows);
}

#[test]
fn keys_work_in_every_unencrypted_encoding() {
    check_all_work(&[
        "edit key openssl ec",
        "edit key openssl ec -outform der",
        "edit key openssl pkcs8 -topk8 -nocrypt -outform der",
        "edit key openssl pkey -text",
        "edit key openssl ec -no_public",
        "edit key openssl ec -no_public; edit key openssl pkcs8 -topk8 -nocrypt",
        "edit key openssl ec -param_enc explicit",
        "edit key openssl ec -conv_form compressed",
        "openssl ecparam -name secp384r1 -genkey -out key; issue",
        "new_key RSA; edit key openssl rsa -traditional",
        "new_key ed25519; edit key openssl pkey -outform der",
        "edit key iconv -t UTF-16",
        "cat key crt > both; cp both crt; cp both key; chmod 440 key",
    ]);
}

#[test]
fn a_whole_chain_is_loaded_in_any_order_and_format() {
    let scripts = [
        "cat leaf middle.crt",
        "cat ca.crt middle.crt leaf",
        "cat leaf leaf ca.crt middle.crt middle.crt",
        r#"printf %s "$(cat leaf)"; cat middle.crt"#,
        "cat leaf; sed 's/^/  /' middle.crt",
        r"for file in leaf middle.crt; do printf '\xef\xbb\xbf'; sed $'s/$/\r/' $file; done",
        "cat leaf; iconv -t UTF-16 < middle.crt",
        r"printf 'friendlyName: M\xfcller\n'; cat leaf; openssl x509 -text -in middle.crt",
        r"cat leaf middle.crt | tr '\n' ' '",
        "cat leaf middle.crt | base64",
        "openssl x509 -in leaf -outform der; openssl x509 -in middle.crt -outform der",
        "openssl x509 -in leaf -trustout -addtrust serverAuth -setalias a; cat middle.crt",
        "openssl crl2pkcs7 -nocrl -certfile middle.crt -certfile leaf",
        "openssl crl2pkcs7 -nocrl -certfile middle.crt -certfile leaf -outform der",
        // Active Directory Certificate Services labels a PKCS#7 bundle as `CERTIFICATE`.
        "openssl crl2pkcs7 -nocrl -certfile middle.crt -certfile leaf | sed s/PKCS7/CERTIFICATE/",
        "cat request leaf middle.crt; openssl ecparam -name prime256v1",
    ];
    let Some(it) = Workspace::new() else { return };
    it.run("with_intermediate");
    let scripts = scripts.map(|script| format!("{{ {script}; }} > crt"));
    let rows = scripts.each_ref().map(|script| (&**script, "", None));
    it.check(&rows, Workspace::as_server);
    let broken = [
        ("cp leaf crt", "includes intermediate", None),
        (
            "{ cat leaf; head -3 middle.crt; } > crt",
            "incomplete",
            None,
        ),
        ("{ cat leaf; sed 3d middle.crt; } > crt", "damaged", None),
        ("{ cat leaf; sed 1d middle.crt; } > crt", "damaged", None),
    ];
    it.check(&broken, Workspace::as_server);
}

#[test]
fn the_advised_command_converts_what_cannot_be_read() {
    let encrypt = |command| format!("edit key openssl {command} -passout pass:secret");
    let export = "openssl pkcs12 -export -in crt -inkey key -passout pass:secret -out store";
    check(&[
        (&encrypt("pkey -aes256"), "has a passphrase", USE_KEY),
        (&encrypt("ec -aes128"), "has a passphrase", USE_KEY),
        (&encrypt("pkcs8 -topk8 -outform der"), "passphrase", USE_KEY),
        (&format!("{export}; cp store crt"), "PKCS#12", USE_BOTH),
        (&format!("{export}; cp store key"), "PKCS#12", USE_BOTH),
        (
            &format!("{export} -certfile ca.crt; cp store trusted"),
            "PKCS#12",
            Some("mv new.pem trusted"),
        ),
        (
            "openssl cms -sign -stream -in extensions -signer crt -inkey key -outform der -out store; cp store crt",
            "PKCS#7",
            Some("mv new.crt crt"),
        ),
    ]);
}

#[test]
fn the_error_says_what_a_wrong_file_contains() {
    check(&[
        ("cp original/key crt; cp original/crt key", "swapped", None),
        ("cp crt key; chmod 644 key", "only a certificate", None),
        ("issue; cp request crt", "(CSR)", None),
        (
            "issue; openssl req -in request -outform der -out crt",
            "(CSR)",
            None,
        ),
        ("edit key openssl pkey -pubout", "only a public key", None),
        (
            "edit key openssl pkey -pubout -outform der",
            "only a public key",
            None,
        ),
        ("cp ca.key key", "not the key of any certificate", None),
        (
            "new_key ed25519; cp original/crt crt",
            "not the key of any",
            None,
        ),
        ("cp ca.key trusted", "only a private key", None),
        (": > crt", "there is no certificate", None),
        ("echo words > key", "there is no private key", None),
        ("chmod 644 key", "defaultMode to 0440", None),
        ("edit trusted openssl x509 -trustout", "", None),
        (
            "edit trusted openssl x509 -addreject serverAuth",
            "trust settings",
            None,
        ),
        (
            "edit trusted openssl x509 -addtrust emailProtection",
            "trust settings",
            None,
        ),
        (
            "edit trusted sed 's/^/# /'",
            "there is no certificate",
            None,
        ),
    ]);
}

#[test]
fn the_files_of_keytool_work_or_are_converted() {
    let Some(it) = Workspace::with(&["keytool"]) else {
        return;
    };
    it.run(
        "keytool -genkeypair -alias node -keyalg EC -dname CN=node -ext san=dns:node -keypass secret \
         -storetype jks -keystore java.jks; keytool -exportcert -rfc -alias node -keystore java.jks > java.crt",
    );
    let rows = [
        (
            "cp java.jks crt; cp java.crt trusted",
            "Java key store",
            Some(
                "cp new.pem crt; cp new.pem key; cp new.pem original/key; cp new.pem original/crt",
            ),
        ),
        (
            "cp java.jks trusted",
            "Java key store",
            Some("mv new.pem trusted"),
        ),
    ];
    it.check(&rows, Workspace::as_server);
}
