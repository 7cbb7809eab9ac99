//! A node's side. Its files can be replaced while it runs; open connections stay as they are.

use std::path::PathBuf;
use std::sync::Arc;

use model::Timestamp;
use model::limits::TLS_FILE_BYTES_MAX;
use parking_lot::{Mutex, RwLock};
use ring::digest::{Context, SHA256};
use rustls::ServerConfig;
use rustls::server::WebPkiClientVerifier;

use crate::files::{about, authorities};
use crate::{Identity, Subject, TlsError, provider};

/// What a node needs for TLS.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServerFiles {
    /// Its certificate and key.
    pub identity: Identity,
    /// Authorities that sign certificates of clients. A client need not have one.
    pub client_authorities: Option<PathBuf>,
}

/// The current configuration. Cheap to clone.
#[derive(Debug, Clone)]
pub struct ServerTls(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    files: ServerFiles,
    current: RwLock<Loaded>,
    /// A hash of the files when they were last tried.
    tried: Mutex<Vec<u8>>,
}

#[derive(Debug)]
struct Loaded {
    config: Arc<ServerConfig>,
    expires: Timestamp,
}

impl ServerTls {
    /// Reads the files.
    pub fn load(files: ServerFiles) -> Result<Self, TlsError> {
        Ok(Self(Arc::new(Shared {
            tried: Mutex::new(files.hash()),
            current: RwLock::new(files.load()?),
            files,
        })))
    }

    /// Reads the files again, and says whether they have changed. Files that cannot be used are reported once, and the
    /// configuration stays: a certificate and its key are seldom replaced in the same moment.
    pub fn reload(&self) -> Result<bool, TlsError> {
        let (hash, mut tried) = (self.0.files.hash(), self.0.tried.lock());
        if *tried == hash {
            return Ok(false);
        }
        *tried = hash;
        let loaded = self.0.files.load()?;
        *self.0.current.write() = loaded;
        Ok(true)
    }

    /// For the next connection.
    #[must_use]
    pub fn config(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.0.current.read().config)
    }

    /// The end of the validity of the node's certificate.
    #[must_use]
    pub fn expires(&self) -> Timestamp {
        self.0.current.read().expires
    }
}

impl ServerFiles {
    fn load(&self) -> Result<Loaded, TlsError> {
        let builder = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(|error| TlsError(error.to_string()))?;
        let builder = match &self.client_authorities {
            None => builder.with_no_client_auth(),
            Some(path) => {
                let roots = Arc::new(authorities(path)?);
                let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider());
                let verifier = verifier.allow_unauthenticated().build();
                builder.with_client_cert_verifier(verifier.map_err(about(path))?)
            }
        };
        let (chain, key) = self.identity.read()?;
        let subject = chain.first().and_then(|first| Subject::of(first));
        let unreadable = || about(&self.identity.certificate)("its first certificate is damaged");
        let expires = subject.ok_or_else(unreadable)?.expires;
        let config = builder.with_single_cert(chain, key);
        let mut config = config.map_err(|error| self.identity.unusable(error))?;
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec(), b"http/1.0".to_vec()];
        Ok(Loaded {
            config: Arc::new(config),
            expires,
        })
    }

    /// Of the contents, and of why a file is not read. Times of files say nothing where links are swapped.
    fn hash(&self) -> Vec<u8> {
        let public = [
            Some(&self.identity.certificate),
            self.client_authorities.as_ref(),
        ];
        let public = public.into_iter().flatten();
        let texts = public.map(|path| textfile::read(path, TLS_FILE_BYTES_MAX));
        let key = textfile::read_secret(&self.identity.key, TLS_FILE_BYTES_MAX);
        let mut hash = Context::new(&SHA256);
        for text in texts.chain([key]) {
            match text {
                Ok(text) => hash.update(text.as_bytes()),
                Err(error) => hash.update(error.to_string().as_bytes()),
            }
        }
        hash.finish().as_ref().to_vec()
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;
    use std::path::Path;

    use rcgen::{CertificateParams, KeyPair, date_time_ymd};

    use super::*;

    /// A certificate that expires in this year, and its key.
    fn pair(until: i32) -> (String, String) {
        let (mut params, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
        params.not_after = date_time_ymd(until, 1, 1);
        (params.self_signed(&key).unwrap().pem(), key.serialize_pem())
    }

    fn write(dir: &Path, certificate: &str, key: &str, mode: u32) -> ServerFiles {
        let identity = Identity {
            certificate: dir.join("crt"),
            key: dir.join("key"),
        };
        std::fs::write(&identity.certificate, certificate).unwrap();
        std::fs::write(&identity.key, key).unwrap();
        std::fs::set_permissions(&identity.key, std::fs::Permissions::from_mode(mode)).unwrap();
        ServerFiles {
            identity,
            client_authorities: None,
        }
    }

    #[test]
    fn files_work_as_people_save_them_or_the_error_names_the_cause() {
        let (dir, (certificate, key)) = (tempfile::tempdir().unwrap(), pair(2040));
        let windows = |text: &str| format!("\u{feff}{}", text.replace('\n', "\r\n"));
        let both = format!("subject=any\n{certificate}{key}");
        let locked = key.replace("PRIVATE", "ENCRYPTED PRIVATE");
        let rows = [
            (&windows(&certificate), &windows(&key), 0o600, ""),
            (&both, &both, 0o400, ""),
            (&key, &certificate, 0o600, "crt: there is no certificate"),
            (
                &certificate,
                &certificate,
                0o600,
                "key: there is no private",
            ),
            (
                &certificate,
                &pair(2040).1,
                0o600,
                "not the key of the first",
            ),
            (&certificate, &locked, 0o600, "has a passphrase"),
            (&certificate, &key, 0o644, "chmod"),
        ];
        for (certificate, key, mode, expected) in rows {
            let _ = std::fs::remove_file(dir.path().join("key"));
            let error = ServerTls::load(write(dir.path(), certificate, key, mode)).err();
            let error = error.map(|it| it.to_string()).unwrap_or_default();
            assert!(error.contains(expected), "{expected}: {error}");
            assert_eq!(error.is_empty(), expected.is_empty(), "{error}");
        }
    }

    #[test]
    fn a_new_certificate_is_used_once_its_key_is_there() {
        let (dir, old, new) = (tempfile::tempdir().unwrap(), pair(2040), pair(2041));
        let tls = ServerTls::load(write(dir.path(), &old.0, &old.1, 0o600)).unwrap();
        let before = tls.expires();
        assert_eq!(tls.reload(), Ok(false));

        write(dir.path(), &new.0, &old.1, 0o600);
        assert!(tls.reload().is_err());
        assert_eq!((tls.reload(), tls.expires()), (Ok(false), before));

        write(dir.path(), &new.0, &new.1, 0o600);
        assert_eq!(tls.reload(), Ok(true));
        assert!(tls.expires() > before);
    }
}
