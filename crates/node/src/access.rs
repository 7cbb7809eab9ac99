//! What protects the port for clients: its certificates, the token in the data directory, and the first user.

use std::path::{Path, PathBuf};
use std::time::Duration;

use broker::{Client, Fault, LoginOptions, UserChanges};
use listener::Tls;
use login::{Secret, Token};
use model::Clock as _;
use system::{OsEntropy, SystemClock};
use terminal::access::{read_secret, warn_of_white_space};
use terminal::exit::{Failure, Outcome};
use terminal::time::rfc3339;
use tls::{Identity, ServerFiles, ServerTls};
use tokio::time::sleep;

use crate::ServeOptions;

/// The file in a data directory whose token has all rights on that node.
pub const ADMIN_TOKEN: &str = "admin.token";
/// Between two looks at the certificates, and between two tries to add the first user.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// The options, with their files read.
#[derive(Debug, Clone)]
pub(crate) struct AccessPlan {
    pub(crate) tls: Option<Tls>,
    /// The `ca.crt` that `hark init` puts beside the certificate, if it is there.
    pub(crate) authority: Option<PathBuf>,
    requires_login: bool,
    pub(crate) first_user: Option<(String, Secret)>,
}

impl AccessPlan {
    pub(crate) fn new(options: &ServeOptions) -> Outcome<Self> {
        let certificate = options.tls_cert.as_ref();
        let authority =
            certificate.and_then(|it| std::path::absolute(it.with_file_name("ca.crt")).ok());
        Ok(Self {
            tls: tls(options)?,
            authority: authority.filter(|path| path.is_file()),
            requires_login: options.require_login,
            first_user: options
                .first_user_file
                .as_deref()
                .map(first_user)
                .transpose()?,
        })
    }

    /// Writes a new token into the data directory, so that one in a backup is of no use.
    pub(crate) fn login_options(&self, data: &Path) -> LoginOptions {
        let (path, (token, text)) = (data.join(ADMIN_TOKEN), Token::generate("", &OsEntropy));
        let line = Secret::from(format!("{}\n", text.exposed()));
        let local_token = match files::durable::replace(&path, line.exposed().as_bytes(), 0o600) {
            Ok(()) => Some(token),
            // On a full disk an administrator is needed most.
            Err(error) => {
                tracing::warn!(%error, "could not write a new {ADMIN_TOKEN}");
                read_secret(&path).ok().and_then(|old| Token::parse(&old.0))
            }
        };
        LoginOptions {
            is_required: self.requires_login,
            awaits_first_user: self.first_user.is_some(),
            local_token,
        }
    }
}

/// Uses certificates that are replaced while the node runs.
pub(crate) async fn watch_certificates(tls: ServerTls, clock: SystemClock) {
    loop {
        sleep(LOOK_EVERY).await;
        let (files, now) = (tls.clone(), clock.wall());
        match tokio::task::spawn_blocking(move || files.reload(now)).await {
            Ok(Ok(true)) => {
                let report = tls.report();
                let expires = report.expires().map(|it| rfc3339(it.as_millis()));
                tracing::info!(expires, "loaded the changed files for TLS");
                for warning in report.warnings(now) {
                    tracing::warn!("{warning}");
                }
            }
            Ok(Err(error)) => {
                tracing::warn!(%error, "the files for TLS have changed; keeping the old ones");
            }
            Ok(Ok(false)) | Err(_) => {}
        }
    }
}

/// Adds an administrator as soon as the cluster can, unless it has a user. Several nodes may try at once.
pub(crate) async fn add_first_user(owner: Client, (name, password): (String, Secret)) {
    let mut has_told = false;
    // A catalog that lacks this start may lack users too.
    while owner.readiness().waits_for.is_some() {
        sleep(LOOK_EVERY / 10).await;
    }
    while owner.users().is_empty() {
        let settings = UserChanges {
            password: Some(password.clone()),
            is_admin: Some(true),
        };
        match owner.add_user(&name, settings).await {
            Ok(_) => return,
            Err(error) if error.fault() != Fault::Busy => break,
            Err(_) if has_told => {}
            Err(error) => {
                tracing::warn!(%error, "the first user is not added yet");
                has_told = true;
            }
        }
        sleep(LOOK_EVERY).await;
    }
    tracing::info!("--first-user-file is ignored, because the cluster has users");
}

fn tls(options: &ServeOptions) -> Outcome<Option<Tls>> {
    let needs_more = options.tls_only || options.tls_client_ca.is_some();
    let identity = match (options.tls_cert.clone(), options.tls_key.clone()) {
        (Some(certificate), Some(key)) => Identity { certificate, key },
        (None, None) if !needs_more => return Ok(None),
        _ => {
            let why =
                "TLS needs both --tls-cert and --tls-key; `hark init --hosts HOST` makes them";
            return Err(Failure::config(why));
        }
    };
    let server = ServerTls::load(ServerFiles {
        identity,
        client_authorities: options.tls_client_ca.clone(),
    });
    Ok(Some(Tls {
        server: server.map_err(|error| Failure::config(error.to_string()))?,
        is_required: options.tls_only,
    }))
}

fn first_user(path: &Path) -> Outcome<(String, Secret)> {
    let wrong = |why: &str| Failure::config(format!("{}: {why}", path.display()));
    let line = read_secret(path)?;
    let (name, password) = line
        .0
        .split_once(':')
        .ok_or_else(|| wrong("write NAME:PASSWORD"))?;
    let name = name.trim();
    warn_of_white_space(password);
    let checked = login::check_user_name(name).and_then(|()| login::check_password(password));
    checked.map_err(|invalid| wrong(&invalid.0))?;
    Ok((name.to_owned(), password.to_owned().into()))
}
