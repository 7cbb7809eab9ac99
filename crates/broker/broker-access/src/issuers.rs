//! Manages the issuers of JSON Web Tokens, and keeps their keys current. See `docs/decisions/2027-01-02-jwt.md`.
//!
//! A node that fetches changed keys uses them at once. A hub (any node that is not an edge node) also proposes them to
//! the catalog, so that they survive a restart and reach the nodes that cannot contact the issuer.

use std::collections::HashMap;
use std::fmt::Debug;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use broker_api::environment::ProposeError;
use broker_api::error::AccessError;
use catalog::{Command, Issuer, IssuerKey, IssuerSettings, KeySource, Refusal, VERSION_OF_ISSUERS};
use futures_util::future::BoxFuture;
use login::ValidationError;
use parking_lot::RwLock;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::{AccessControl, Permit};

/// The interval of the periodic key fetches, which detect that an issuer has withdrawn a key.
const REFRESH_INTERVAL: Duration = Duration::from_secs(300);
/// The minimum interval between two key fetches for one issuer. Any client can trigger a fetch by sending a token that
/// no known key has signed.
const FETCH_INTERVAL_MIN: Duration = Duration::from_secs(5);
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);

type Keys = Vec<Arc<IssuerKey>>;

/// The HTTP client for issuers.
pub trait KeyFetcher: Debug + Send + Sync {
    /// Returns the body of a successful GET, which must not exceed `bytes_max`.
    fn get<'a>(&'a self, url: &'a str, bytes_max: usize) -> BoxFuture<'a, Result<Vec<u8>, String>>;
}

#[derive(Debug, Clone)]
pub struct IssuerDescription {
    pub issuer: Arc<Issuer>,
    /// The reason why this node's last fetch of the keys failed.
    pub fetch_error: Option<String>,
}

#[derive(Debug, Default)]
pub(super) struct KeyFetchTracker {
    fetcher: OnceLock<Box<dyn KeyFetcher>>,
    by_issuer: RwLock<HashMap<String, IssuerFetchState>>,
}

#[derive(Debug, Default)]
struct IssuerFetchState {
    /// The start time of the last fetch. Each fetch holds this lock until it has finished.
    started: Arc<tokio::sync::Mutex<Option<Instant>>>,
    /// The issuer's catalog entry at the time of the last fetch. `last` is valid only while that entry is unchanged.
    base: Option<Arc<Issuer>>,
    last: FetchOutcome,
}

#[derive(Debug, Clone, Default)]
struct FetchOutcome {
    /// The keys to use from now on. After an error, these are the known keys that are not seen to be withdrawn.
    keys: Keys,
    error: Option<String>,
}

impl KeyFetchTracker {
    /// Returns the issuer's keys in the catalog, unless this node has fetched newer ones.
    pub(super) fn keys_of(&self, issuer: &Arc<Issuer>) -> Keys {
        let fetched = self.read(issuer, |it| it.keys.clone());
        fetched.unwrap_or_else(|| issuer.keys.clone())
    }

    /// Returns true if [`keys_of`](Self::keys_of) has this key. Does not allocate, because each check of a right calls it.
    pub(super) fn has_key(&self, issuer: &Arc<Issuer>, key: &Arc<IssuerKey>) -> bool {
        let fetched = self.read(issuer, |it| it.keys.contains(key));
        fetched.unwrap_or_else(|| issuer.keys.contains(key))
    }

    pub(super) fn error_of(&self, issuer: &Arc<Issuer>) -> Option<String> {
        self.read(issuer, |it| it.error.clone())?
    }

    fn read<T>(&self, issuer: &Arc<Issuer>, read: impl Fn(&FetchOutcome) -> T) -> Option<T> {
        let all = self.by_issuer.read();
        let fetches = all.get(&issuer.name)?;
        (fetches.base.as_ref() == Some(issuer)).then(|| read(&fetches.last))
    }

    fn record(&self, issuer: &Arc<Issuer>, outcome: FetchOutcome) {
        let mut all = self.by_issuer.write();
        let fetches = all.entry(issuer.name.clone()).or_default();
        if let (Some(error), None) = (&outcome.error, &fetches.last.error) {
            tracing::warn!(issuer = %issuer.name, %error, "could not fetch an issuer's keys; the known keys stay in use");
        }
        fetches.base = Some(Arc::clone(issuer));
        fetches.last = outcome;
    }

    /// Fetches the keys. `present` is the catalog entry whose keys remain after an error.
    async fn fetch(
        &self,
        settings: &IssuerSettings,
        present: Option<&Arc<Issuer>>,
    ) -> FetchOutcome {
        let served = self.served_keys(settings).await;
        let mut keys = present.map(|it| self.keys_of(it)).unwrap_or_default();
        let error = match served {
            Ok(served) if served.len() <= jwt::KEYS_PER_ISSUER_MAX => {
                keys = served;
                None
            }
            // The set is too large to store, but it still shows which keys are withdrawn.
            Ok(served) => {
                keys.retain(|it| served.contains(it));
                Some(jwt::TOO_MANY_KEYS.to_owned())
            }
            Err(why) => Some(why),
        };
        FetchOutcome { keys, error }
    }

    async fn served_keys(&self, settings: &IssuerSettings) -> Result<Keys, String> {
        let url = match &settings.key_source {
            KeySource::Fixed => return Err("the issuer needs keys, or their URL".to_owned()),
            KeySource::Url(url) => url.clone(),
            KeySource::Discovery => {
                let url = jwt::discovery_url(&settings.identifier);
                let found = jwt::keys_url(&settings.identifier, &self.get(&url).await?);
                found.map_err(|why| about(&url, &why))?
            }
        };
        jwt::parse_served_keys(&self.get(&url).await?).map_err(|why| about(&url, &why))
    }

    async fn get(&self, url: &str) -> Result<Vec<u8>, String> {
        let fetcher = self.fetcher.get();
        let fetcher = fetcher.ok_or_else(|| about(url, "this node cannot fetch keys"))?;
        match timeout(FETCH_TIMEOUT, fetcher.get(url, jwt::KEYS_BYTES_MAX)).await {
            Ok(body) => body.map_err(|why| about(url, &why)),
            Err(_) => Err(about(url, "no answer in time")),
        }
    }
}

impl AccessControl {
    pub fn issuers(&self) -> Vec<IssuerDescription> {
        let describe = |issuer: &Arc<Issuer>| IssuerDescription {
            issuer: Arc::clone(issuer),
            fetch_error: self.fetches.error_of(issuer),
        };
        self.node.catalog().issuers().map(describe).collect()
    }

    /// Adds an issuer, or replaces its settings and keys. For [`KeySource::Fixed`], `keys` holds the keys as text.
    pub async fn set_issuer(
        &self,
        name: &str,
        settings: IssuerSettings,
        keys: Option<&str>,
        permit: Permit<'_>,
    ) -> Result<IssuerDescription, AccessError> {
        jwt::check_settings(name, &settings)?;
        self.refresh_catalog().await;
        permit.check()?;

        let catalog = self.node.catalog();
        if !catalog.has_users() {
            let why = "a cluster without users ignores all logins; add an administrator first, with `hark user add NAME --admin`";
            return Err(ValidationError(why.to_owned()).into());
        }

        // If the key source is unchanged, a failed fetch keeps the current keys. So the other settings can be changed
        // while the issuer is down.
        let same_source = catalog.issuer(name).filter(|it| {
            let present = &it.settings;
            present.identifier == settings.identifier && present.key_source == settings.key_source
        });
        let outcome = match keys {
            Some(text) => FetchOutcome {
                keys: jwt::parse_keys(text.as_bytes()).map_err(ValidationError)?,
                error: None,
            },
            None => self.fetches.fetch(&settings, same_source).await,
        };
        if outcome.keys.is_empty() && same_source.is_none() {
            let why = "the issuer publishes no key for RS256 or another accepted algorithm; give it a signing key";
            return Err(ValidationError(outcome.error.unwrap_or_else(|| why.to_owned())).into());
        }

        let issuer = Arc::new(Issuer {
            name: name.to_owned(),
            settings,
            keys: outcome.keys.clone(),
        });

        loop {
            let catalog = self.catalog_to_change(permit).await?;
            let command = Command::SwapIssuer {
                issuer: Arc::clone(&issuer),
                before: catalog.issuer(name).map(|it| it.fingerprint()),
            };
            let proposed = self.propose_with_version(VERSION_OF_ISSUERS, &catalog, command, permit);
            match proposed.await? {
                Err(ProposeError::Refused(Refusal::Stale)) => {}
                swapped => break swapped?,
            }
        }

        // These keys are newer than any that this node has fetched before.
        let fetch_error = outcome.error.clone();
        self.use_keys(&issuer, outcome);
        Ok(IssuerDescription {
            issuer,
            fetch_error,
        })
    }

    pub async fn delete_issuer(&self, name: &str, permit: Permit<'_>) -> Result<(), AccessError> {
        let name = name.to_owned();
        if self
            .catalog_to_change(permit)
            .await?
            .issuer(&name)
            .is_none()
        {
            return Err(AccessError::UnknownIssuer { name });
        }
        Ok(self
            .propose(Command::RemoveIssuer { name }, permit)
            .await??)
    }

    /// Sets the HTTP client, and returns the task that periodically fetches the keys of all issuers. An edge node gets
    /// the keys from the hubs instead, unless it uses keys that it has fetched itself.
    pub fn follow_issuers(self: Arc<Self>, fetcher: Box<dyn KeyFetcher>) -> BoxFuture<'static, ()> {
        self.fetches.fetcher.get_or_init(|| fetcher);
        Box::pin(async move {
            loop {
                sleep(REFRESH_INTERVAL).await;
                let catalog = self.node.catalog();
                let is_present = |name: &String| catalog.issuer(name).is_some();
                (self.fetches.by_issuer.write()).retain(|name, _| is_present(name));

                let issuers = Vec::from_iter(catalog.issuers().cloned());
                for issuer in &issuers {
                    let has_own_keys = self.fetches.keys_of(issuer) != issuer.keys;
                    if has_own_keys || !self.node.cluster.is_edge() {
                        self.refresh_keys(issuer, &|| false).await;
                    }
                }
            }
        })
    }

    /// Waits for a fetch of the issuer's keys that starts after this call. Returns early if `is_done` is true once the
    /// previous fetch has finished.
    pub(super) async fn refresh_keys(
        self: &Arc<Self>,
        issuer: &Issuer,
        is_done: &(dyn Fn() -> bool + Sync),
    ) {
        if issuer.settings.key_source == KeySource::Fixed {
            return;
        }
        let asked = Instant::now();
        let name = issuer.name.clone();
        let started = {
            let mut all = self.fetches.by_issuer.write();
            Arc::clone(&all.entry(name.clone()).or_default().started)
        };
        let mut started = started.lock_owned().await;
        match *started {
            Some(last) if last > asked || is_done() => return,
            Some(last) => sleep_until(last + FETCH_INTERVAL_MIN).await,
            None => {}
        }
        *started = Some(Instant::now());
        // Spawn the fetch, so that it continues if this login's client disconnects. Other logins may be waiting for it.
        let access = Arc::clone(self);
        let fetch = tokio::spawn(async move {
            access.update_keys(&name).await;
            drop(started);
        });
        let _ = fetch.await;
    }

    async fn update_keys(self: Arc<Self>, name: &str) {
        let Some(issuer) = self.node.catalog().issuer(name).cloned() else {
            return;
        };
        let outcome = self.fetches.fetch(&issuer.settings, Some(&issuer)).await;
        let keys = outcome.keys.clone();
        self.use_keys(&issuer, outcome);

        // Hubs accept no keys from an edge node, because a stolen edge node could supply an attacker's keys.
        let can_store = self.node.can_propose() && !self.node.cluster.is_edge();
        if can_store && keys != issuer.keys {
            tokio::spawn(self.store_keys(issuer, keys));
        }
    }

    /// Records the outcome of a fetch, and ends the logins of withdrawn keys. The catalog may never show the withdrawal.
    fn use_keys(&self, issuer: &Arc<Issuer>, outcome: FetchOutcome) {
        let known = self.fetches.keys_of(issuer);
        let has_withdrawal = known.iter().any(|it| !outcome.keys.contains(it));
        self.fetches.record(issuer, outcome);
        if has_withdrawal {
            self.changes.send_modify(|_| {});
        }
    }

    /// Proposes fetched keys to the catalog. After a failure, the next fetch tries again.
    async fn store_keys(self: Arc<Self>, before: Arc<Issuer>, keys: Keys) {
        let name = &before.name;
        let count = keys.len();
        let command = Command::SwapIssuer {
            issuer: Arc::new(Issuer {
                name: name.clone(),
                settings: before.settings.clone(),
                keys,
            }),
            before: Some(before.fingerprint()),
        };
        match self.propose(command, Permit::Node).await {
            Ok(Ok(())) => {
                tracing::info!(issuer = %name, keys = count, "stored an issuer's changed keys");
            }
            Ok(Err(ProposeError::Refused(Refusal::Stale))) | Err(_) => {}
            Ok(Err(error)) => {
                let error = AccessError::from(error);
                tracing::warn!(issuer = %name, %error, "could not store an issuer's changed keys");
            }
        }
    }
}

/// Formats an error about a URL. The URL may come from the issuer, so it is truncated.
fn about(url: &str, why: &str) -> String {
    format!("{}: {why}", redact::excerpt(url, 160).escape_debug())
}
