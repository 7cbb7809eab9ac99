//! Types of keys, signatures and extensions.

use crate::workspace::{Row, Workspace, check};

const REISSUED: Option<&str> = Some("mv new.crt crt");
const NEW_KEY: Option<&str> = Some("mv new.key key; issue");

#[test]
fn the_error_names_an_unsupported_key_type() {
    let curve = |name| format!("new_key EC -pkeyopt ec_paramgen_curve:{name}");
    check(&[
        (&curve("P-384"), "", None),
        (&curve("P-521"), "P-521", NEW_KEY),
        (&curve("secp256k1"), "secp256k1", None),
        (
            &curve("P-256 -pkeyopt ec_param_enc:explicit"),
            "explicit",
            NEW_KEY,
        ),
        (
            "edit key openssl ec -conv_form compressed; issue",
            "compressed",
            NEW_KEY,
        ),
        ("new_key ed448", "Ed448", None),
        (
            "new_key RSA -pkeyopt rsa_keygen_bits:1024",
            "RSA with 1024 bits",
            None,
        ),
        (
            "new_key RSA -pkeyopt rsa_keygen_primes:3",
            "more than two primes",
            None,
        ),
        ("new_key RSA-PSS", "RSA-PSS", None),
    ]);
}

#[test]
fn the_error_names_an_unsupported_signature_or_authority() {
    let Some(it) = Workspace::new() else { return };
    it.run("authority rsa rsa:2048");
    let by_rsa = |options| format!("cp rsa.crt trusted; CA=rsa issue {options}");
    let by_new = |key| format!("authority ca {key}; cp ca.crt trusted; issue");
    let pss = |salt| format!("-sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:{salt}");
    let usual_salt = pss("digest");
    let long_salt = pss("max");
    let rows: [Row<'_>; _] = [
        ("issue -sha384", "", None),
        ("issue -sha512", "ECDSA and SHA-512", REISSUED),
        ("issue -sha1", "ECDSA and SHA-1", REISSUED),
        (&by_rsa("-sha512"), "", None),
        (&by_rsa("-sha1"), "RSA and SHA-1", None),
        (&by_rsa(&usual_salt), "", None),
        (&by_rsa(&long_salt), "salt", None),
        (&by_new("ed25519"), "", None),
        (&by_new("$P256 -sha1"), "", None),
        (&by_new("rsa:1024"), "RSA with 1024 bits", None),
        (
            &by_new("ec -pkeyopt ec_paramgen_curve:P-521"),
            "P-521",
            None,
        ),
    ];
    it.check(&rows, Workspace::as_server);
}

#[test]
fn the_error_names_a_missing_or_wrong_extension() {
    let with = |extension| format!(r"EXTENSIONS='subjectAltName=DNS:node\n{extension}' issue");
    let self_signed =
        "openssl req -x509 -key key -subj /CN=node -addext subjectAltName=DNS:node -out crt";
    check(&[
        // A certificate without a common name, as cert-manager issues it.
        (
            "SUBJECT=/ EXTENSIONS=subjectAltName=critical,DNS:node issue",
            "",
            None,
        ),
        (
            &with("2.25.329800735698586629295641978511506172918=ASN1:NULL"),
            "",
            None,
        ),
        (
            &with("1.2.3.4=critical,ASN1:NULL"),
            "critical extension",
            None,
        ),
        (&with("extendedKeyUsage=clientAuth"), "serverAuth", REISSUED),
        (&with("basicConstraints=CA:TRUE"), "CA:TRUE", REISSUED),
        (&format!("{self_signed}; cp crt trusted"), "", None),
        (self_signed, "name that file with --ca", None),
        (
            "EXTENSIONS=keyUsage=digitalSignature issue",
            "(SAN)",
            REISSUED,
        ),
        (
            "EXTENSIONS=subjectAltName=DNS:a,IP:::1 issue",
            "not valid for node, only for a, ",
            None,
        ),
    ]);
}

#[test]
fn the_suggested_command_reissues_a_version_1_certificate() {
    // From OpenSSL 3.2 on, an X.509 version 1 certificate needs `-x509v1`.
    let script = "openssl req -x509v1 -key key -subj /CN=node -CA ca.crt -CAkey ca.key -out crt || \
                  openssl x509 -req -in request -CA ca.crt -CAkey ca.key -out crt";
    check(&[(script, "version 1", REISSUED)]);
}
