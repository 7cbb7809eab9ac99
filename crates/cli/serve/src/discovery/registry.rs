//! Stores the map of nodes in a file that is replaced atomically.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use door_http::{Registry, RegistryError};
use futures_util::future::BoxFuture;
use http_api::{BrokerEntry, BrokerMap};
use terminal::exit::{Failure, Outcome};
use terminal::time::millis;
use tokio::sync::{Mutex, watch};
use tokio::time::Instant;
use user_input::hand_written;

use super::node_map::NodeMap;

/// The time for which a service that started with an empty map waits for members of an existing cluster to register
/// again.
///
/// One member is enough, and the members of a cluster together register at least once a second on average.
const GRACE_PERIOD: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(crate) struct FileRegistry {
    path: Arc<PathBuf>,
    /// Serialises changes: each is on disk before the next begins.
    nodes: Mutex<NodeMap>,
    map: watch::Sender<BrokerMap>,
    complete_at: Instant,
}

impl FileRegistry {
    /// Reads the file if it exists, and rewrites it to check that it is writable.
    pub(crate) fn open(path: PathBuf) -> Outcome<Self> {
        let wrong = |why| Failure::config(format!("map of brokers {}: {why}", path.display()));
        let nodes = read(&path).map_err(wrong)?;
        let directory = path.parent().map_or(Ok(()), fs::create_dir_all);
        let made = directory.and_then(|()| write(&path, nodes.map()));
        made.map_err(|error| wrong(format!("cannot be written: {error}")))?;
        let (map, _) = watch::channel(nodes.map().clone());
        let wait = if nodes.map().brokers.is_empty() {
            GRACE_PERIOD
        } else {
            Duration::ZERO
        };
        Ok(Self {
            complete_at: Instant::now() + wait,
            path: Arc::new(path),
            nodes: Mutex::new(nodes),
            map,
        })
    }

    pub(crate) fn changes(&self) -> watch::Receiver<BrokerMap> {
        self.map.subscribe()
    }

    /// Sets `settles_in_ms` to the remaining grace period, which makes new nodes wait.
    ///
    /// Leaves it unset if the period is over, or if the map has a node with an id, through which new nodes find the
    /// existing cluster.
    fn with_grace_period(&self, map: BrokerMap) -> BrokerMap {
        let left = self.complete_at.saturating_duration_since(Instant::now());
        let knows_a_member = map.brokers.iter().any(|broker| broker.id.is_some());
        let is_complete = left.is_zero() || knows_a_member;
        BrokerMap {
            settles_in_ms: (!is_complete).then(|| millis(left)),
            ..map
        }
    }

    async fn change(
        &self,
        change: impl FnOnce(&mut NodeMap) -> Result<bool, RegistryError>,
    ) -> Result<BrokerMap, RegistryError> {
        let mut nodes = self.nodes.lock().await;
        let mut changed = nodes.clone();
        if change(&mut changed)? {
            let path = Arc::clone(&self.path);
            let map = changed.map().clone();
            let written = tokio::task::spawn_blocking(move || write(&path, &map)).await;
            let failed = |why| RegistryError::Failed(format!("cannot store the map: {why}"));
            written
                .map_err(|it| failed(it.to_string()))?
                .map_err(|it| failed(it.to_string()))?;
            *nodes = changed;
            self.map.send_replace(nodes.map().clone());
        }
        Ok(nodes.map().clone())
    }
}

impl Registry for FileRegistry {
    fn register(&self, broker: BrokerEntry) -> BoxFuture<'_, Result<BrokerMap, RegistryError>> {
        Box::pin(async move {
            let map = self.change(|nodes| nodes.register(broker)).await?;
            Ok(self.with_grace_period(map))
        })
    }

    fn forget(&self, peer: String) -> BoxFuture<'_, Result<BrokerMap, RegistryError>> {
        Box::pin(self.change(move |nodes| Ok(nodes.forget(&peer))))
    }

    fn map(&self) -> BrokerMap {
        self.map.borrow().clone()
    }
}

fn read(path: &Path) -> Result<NodeMap, String> {
    match path.try_exists() {
        Ok(false) => Ok(NodeMap::default()),
        _ => hand_written::read_json(path).and_then(NodeMap::restore),
    }
}

fn write(path: &Path, map: &BrokerMap) -> io::Result<()> {
    let mut text = serde_json::to_vec_pretty(map)?;
    text.push(b'\n');
    files::durable::replace(path, &text, 0o666)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn broker(peer: &str) -> BrokerEntry {
        BrokerEntry {
            id: None,
            peer: peer.to_owned(),
            http: "http://h:1".to_owned(),
        }
    }

    #[tokio::test]
    async fn the_map_survives_a_restart() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("brokers.json");
        let registry = FileRegistry::open(path.clone()).unwrap();
        registry.register(broker("a:1")).await.unwrap();
        let map = registry.register(broker("b:1")).await.unwrap();
        drop(registry);
        let again = FileRegistry::open(path).unwrap().map();
        assert_eq!((again.version, again.brokers), (2, map.brokers));
    }

    #[tokio::test(start_paused = true)]
    async fn an_empty_map_is_incomplete_during_the_grace_period() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("brokers.json");
        let is_complete = async |registry: &FileRegistry, broker| {
            let map = registry.register(broker).await.unwrap();
            map.settles_in_ms.is_none()
        };
        let registry = FileRegistry::open(path.clone()).unwrap();
        assert!(!is_complete(&registry, broker("a:1")).await);
        let member = BrokerEntry {
            id: Some(3),
            ..broker("b:1")
        };
        assert!(is_complete(&registry, member).await, "there is a cluster");
        let again = FileRegistry::open(path).unwrap();
        assert!(is_complete(&again, broker("a:1")).await, "nothing was lost");
        let new = FileRegistry::open(directory.path().join("new.json")).unwrap();
        assert!(!is_complete(&new, broker("a:1")).await);
        tokio::time::advance(GRACE_PERIOD).await;
        assert!(
            is_complete(&new, broker("a:1")).await,
            "the grace period has passed"
        );
    }

    #[tokio::test]
    async fn watchers_are_notified_only_of_changes() {
        let directory = tempfile::tempdir().unwrap();
        let registry = FileRegistry::open(directory.path().join("brokers.json")).unwrap();
        let mut changes = registry.changes();
        registry.register(broker("a:1")).await.unwrap();
        assert!(changes.has_changed().unwrap());
        assert_eq!(changes.borrow_and_update().brokers, [broker("a:1")]);
        registry.register(broker("a:1")).await.unwrap();
        registry.forget("b:1".to_owned()).await.unwrap();
        assert!(!changes.has_changed().unwrap());
        registry.forget("a:1".to_owned()).await.unwrap();
        assert!(changes.borrow_and_update().brokers.is_empty());
    }

    #[tokio::test]
    async fn a_registration_fails_if_it_cannot_be_stored() {
        let directory = tempfile::tempdir().unwrap();
        let gone = directory.path().join("gone");
        let registry = FileRegistry::open(gone.join("brokers.json")).unwrap();
        fs::remove_dir_all(&gone).unwrap();
        let refused = registry.register(broker("a:1")).await;
        assert!(
            matches!(refused, Err(RegistryError::Failed(_))),
            "{refused:?}"
        );
        assert_eq!(registry.map(), BrokerMap::default());
        fs::write(&gone, "a file").unwrap();
        let failure = FileRegistry::open(gone.join("brokers.json")).unwrap_err();
        assert_eq!(failure.exit, terminal::exit::Exit::Config);
    }

    #[test]
    fn an_invalid_file_is_refused_by_name() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("brokers.json");
        for wrong in [
            "",
            "[]",
            r#"{"version": 1, "brokers": [{"peer": "a:1"}]}"#,
            r#"{"version": 1, "brokers": [{"peer": "/", "http": "http://h:1"}]}"#,
        ] {
            fs::write(&path, wrong).unwrap();
            let failure = FileRegistry::open(path.clone()).unwrap_err();
            assert_eq!(failure.exit, terminal::exit::Exit::Config);
            assert!(failure.message.contains("brokers.json: "), "{failure}");
        }
    }
}
