//! Access control on the client port: certificate reloading, the local admin token, and the first user.

use std::path::Path;
use std::time::Duration;

use broker::{Broker, Client, LoginOptions, UserChanges};
use files::data_directory::ADMIN_TOKEN;
use login::{Secret, Token};
use model::Clock as _;
use system::{OsEntropy, SystemClock, rfc3339};
use tls::ServerTls;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::issuers::HttpKeyFetcher;
use crate::plan::AccessPlan;

/// Interval between certificate checks, and between attempts to add the first user.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const TOKEN_FILE_BYTES_MAX: usize = 4096;

impl AccessPlan {
    pub(crate) fn spawn_tasks(
        &mut self,
        tasks: &mut JoinSet<()>,
        broker: &Broker,
        clock: SystemClock,
    ) {
        tasks.spawn(broker.follow_issuers(HttpKeyFetcher));
        if let Some(tls) = &self.tls {
            tasks.spawn(watch_certificates(tls.server.clone(), clock));
        }
        if let Some((name, password)) = self.first_user.take() {
            tasks.spawn(add_first_user(Client::clone(broker), name, password));
        }
    }

    /// Returns the login options. Writes a new admin token, so that a token copied into a backup stops working.
    pub(crate) fn login_options(&self, data: &Path) -> LoginOptions {
        let path = data.join(ADMIN_TOKEN);
        let (token, text) = Token::generate("", &OsEntropy);
        let line = Secret::from(format!("{}\n", text.exposed()));
        let local_token = match files::durable::replace(&path, line.exposed().as_bytes(), 0o600) {
            Ok(()) => Some(token),
            // Keep the old token: an administrator needs access most when the disk is full.
            Err(error) => {
                tracing::warn!(%error, "could not write a new {ADMIN_TOKEN}");
                let old = files::text::read(&path, TOKEN_FILE_BYTES_MAX).ok();
                old.and_then(|old| Token::parse(old.trim()))
            }
        };
        LoginOptions {
            is_required: self.requires_login,
            awaits_first_user: self.first_user.is_some(),
            local_token,
        }
    }
}

async fn watch_certificates(tls: ServerTls, clock: SystemClock) {
    loop {
        sleep(POLL_INTERVAL).await;
        let files = tls.clone();
        let now = clock.wall();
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

/// Adds the administrator once the cluster accepts changes, unless a user exists. Several nodes may race to do this.
async fn add_first_user(owner: Client, name: String, password: Secret) {
    // Until the cluster has registered this process, the local catalog may be stale and miss existing users.
    while owner.readiness().waits_for.is_some() {
        sleep(POLL_INTERVAL / 10).await;
    }

    let mut has_warned = false;
    while owner.users().is_empty() {
        if owner.readiness().is_edge {
            return tracing::warn!(
                "--first-user-file adds no user on an edge node; add the first user on a hub"
            );
        }

        let settings = UserChanges {
            password: Some(password.clone()),
            is_admin: Some(true),
        };
        match owner.add_user(&name, settings).await {
            Ok(_) => return,
            Err(error) if !error.code().is_transient() => break,
            Err(_) if has_warned => {}
            Err(error) => {
                tracing::warn!(%error, "the first user is not added yet");
                has_warned = true;
            }
        }
        sleep(POLL_INTERVAL).await;
    }

    tracing::info!("--first-user-file is ignored, because the cluster has users");
}
