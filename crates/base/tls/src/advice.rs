//! Error messages for certificate and key files that cannot be used. Each names the cause and, where there is one, a
//! command that fixes it.

use std::path::Path;

use crate::certificate::Certificate;
use crate::contents::{PemContents, UnusableObject};
use crate::files::Identity;
use crate::key::{PrivateKey, UnsupportedKey};

const SUPPORTED_KEYS: &str = "RSA with 2048, 3072 or 4096 bits, P-256, P-384 or Ed25519";
const NEW_KEY: &str = "create a key with `openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out new.key`, \
                       and get a certificate for it";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ExpectedObject {
    Certificate,
    Authority,
    Key,
}

pub(crate) fn missing(path: &Path, contents: &PemContents, wanted: ExpectedObject) -> String {
    let file = quoted(path);
    let has = |other| contents.others.contains(&other);
    let noun = match wanted {
        ExpectedObject::Key => "private key",
        ExpectedObject::Certificate | ExpectedObject::Authority => "certificate",
    };
    let instead = |found: &str| format!("there is no {noun} in it, only {found}");

    match wanted {
        _ if has(UnusableObject::Pkcs12) => pkcs12(&file, wanted),
        _ if has(UnusableObject::JavaKeyStore) => java_key_store(&file, wanted),
        ExpectedObject::Key if has(UnusableObject::EncryptedKey) => format!(
            "the key has a passphrase; remove it with `openssl pkey -in {file} -out new.key`, and use new.key"
        ),
        ExpectedObject::Key if has(UnusableObject::SshKey) => {
            format!("it is an OpenSSH key; {NEW_KEY}")
        }
        ExpectedObject::Key if !contents.certificates.is_empty() => {
            instead("a certificate; name the file with its key")
        }
        ExpectedObject::Certificate | ExpectedObject::Authority if has(UnusableObject::Pkcs7) => {
            format!(
                "it is a PKCS#7 bundle in BER; convert it with `openssl pkcs7 -inform der -in {file} -print_certs -out new.crt` \
             (without -inform der if it is text), and use new.crt"
            )
        }
        _ if has(UnusableObject::Request) => instead("a certificate signing request (CSR)"),
        _ if contents.key.is_some() || has(UnusableObject::EncryptedKey) => {
            instead("a private key; are the certificate and the key swapped?")
        }
        _ if has(UnusableObject::PublicKey) => instead("a public key"),
        _ if has(UnusableObject::RevocationList) => instead("a certificate revocation list (CRL)"),
        _ => format!("there is no {noun} in it, in PEM or DER"),
    }
}

/// Explains why `key` matches none of the `certificates`. Returns `None` if the key is usable but belongs to another
/// certificate.
pub(crate) fn unusable_pair(
    files: &Identity,
    certificates: &[Certificate],
    key: &PrivateKey,
) -> Option<String> {
    let leaf = certificates.iter().find(|it| !it.is_authority);
    let leaf = leaf.or_else(|| certificates.first())?;
    Some(match leaf.check_signing() {
        Err(UnsupportedKey::Algorithm(name)) => format!(
            "its key is of the type {name}, which is not supported. Use {SUPPORTED_KEYS}: {NEW_KEY}"
        ),
        Err(UnsupportedKey::Encoding) => format!(
            "its key has explicit curve parameters or a compressed point, which TLS 1.3 does not allow; convert the key \
             with `openssl ec -in {} -param_enc named_curve -conv_form uncompressed -out new.key`, and get a certificate \
             for new.key",
            quoted(&files.key)
        ),
        Ok(()) if !leaf.is_version_3 => format!(
            "it is a certificate of X.509 version 1, which has no extensions; {}",
            reissue(files, Some("subjectAltName=DNS:HOST"))
        ),
        Ok(()) if leaf.has_rsa_key() && key.is_refused_rsa() => format!(
            "its key in {} is damaged, or an RSA key with more than two primes or an exponent below 65537; {NEW_KEY}",
            files.key.display()
        ),
        Ok(()) => return None,
    })
}

/// Explains why the key of a certificate authority cannot be used to verify certificates.
pub(crate) fn unusable_authority(authority: &Certificate) -> Option<String> {
    let key = match authority.check_verifying().err()? {
        UnsupportedKey::Algorithm(name) => format!("of the type {name}"),
        UnsupportedKey::Encoding => {
            "with explicit curve parameters or a compressed point".to_owned()
        }
    };
    Some(format!(
        "the authority {} has a key {key}, which is not supported; use an authority with RSA of 2048 to 8192 bits, \
         P-256, P-384 or Ed25519",
        authority.label()
    ))
}

/// Returns the advice to sign a certificate again with SHA-256, and to set an `extension` in OpenSSL's syntax.
pub(crate) fn reissue(files: &Identity, extension: Option<&str>) -> String {
    let certificate = quoted(&files.certificate);
    let key = quoted(&files.key);
    let sign = "openssl x509 -req -in new.csr -copy_extensions copy -CA ca.crt -CAkey ca.key -sha256 -days 365 -out new.crt";
    let sign = match extension {
        Some(extension) => format!("echo {extension} | {sign} -extfile /dev/stdin"),
        None => sign.to_owned(),
    };
    format!(
        "issue it again, as with `openssl x509 -x509toreq -in {certificate} -key {key} -copy_extensions copy -out new.csr` \
         and `{sign}`"
    )
}

fn pkcs12(file: &str, wanted: ExpectedObject) -> String {
    let (option, usage) = match wanted {
        ExpectedObject::Authority => ("-nokeys", "new.pem"),
        _ => ("-nodes", "new.pem as the certificate and as the key"),
    };
    format!(
        "it is a PKCS#12 key store; convert it with `openssl pkcs12 -in {file} {option} -out new.pem` (add -legacy if \
         that fails), and use {usage}"
    )
}

fn java_key_store(file: &str, wanted: ExpectedObject) -> String {
    match wanted {
        ExpectedObject::Authority => format!(
            "it is a Java key store; export it with `keytool -list -rfc -keystore {file} > new.pem`, and use new.pem"
        ),
        _ => format!(
            "it is a Java key store; convert it with `keytool -importkeystore -srckeystore {file} -destkeystore new.p12 \
             -deststoretype pkcs12` and `openssl pkcs12 -in new.p12 -nodes -out new.pem`, and use new.pem as the \
             certificate and as the key"
        ),
    }
}

fn quoted(path: &Path) -> String {
    let path = path.to_string_lossy();
    if path
        .chars()
        .all(|c| c.is_alphanumeric() || "/._-+@".contains(c))
    {
        path.into_owned()
    } else {
        format!("'{}'", path.replace('\'', r"'\''"))
    }
}
