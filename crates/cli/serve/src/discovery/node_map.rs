//! The map of registered nodes, without I/O.

use door_http::RegistryError;
use http_api::{BrokerEntry, BrokerMap, PeerAddress};
use model::limits::PEERS_SOUGHT_MAX;
use reqwest::Url;

/// Maximum length of an address or URL.
const TEXT_BYTES_MAX: usize = 300;

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct NodeMap(BrokerMap);

impl NodeMap {
    pub(super) fn restore(map: BrokerMap) -> Result<Self, String> {
        let version = map.version;
        let mut nodes = Self::default();
        for broker in map.brokers {
            match nodes.register(broker) {
                Ok(true) => {}
                Ok(false) => return Err("a broker is listed twice".to_owned()),
                Err(RegistryError::Invalid(why) | RegistryError::Failed(why)) => return Err(why),
            }
        }
        nodes.0.version = version;
        Ok(nodes)
    }

    pub(super) const fn map(&self) -> &BrokerMap {
        &self.0
    }

    /// Adds or updates a node, and returns true if the map changed. The entry replaces any other with the same peer
    /// address or the same id.
    pub(super) fn register(&mut self, broker: BrokerEntry) -> Result<bool, RegistryError> {
        check(&broker)?;

        let brokers = &mut self.0.brokers;
        let index = brokers.iter().position(|known| known.peer == broker.peer);
        // A starting node registers without an id. Keep the id that is already known.
        let known_id = index.and_then(|index| brokers.get(index)?.id);
        let broker = BrokerEntry {
            id: broker.id.or(known_id),
            ..broker
        };
        if brokers.contains(&broker) {
            return Ok(false);
        }

        let is_full = brokers.len() >= PEERS_SOUGHT_MAX;
        match index.and_then(|index| brokers.get_mut(index)) {
            Some(known) => *known = broker.clone(),
            None if is_full => {
                let why = format!("the map is full: it has {PEERS_SOUGHT_MAX} brokers");
                return Err(RegistryError::Failed(why));
            }
            None => brokers.push(broker.clone()),
        }

        // A node that has moved to another address must not keep its old entry.
        let is_same = |known: &BrokerEntry| known.id.is_some() && known.id == broker.id;
        brokers.retain(|known| known.peer == broker.peer || !is_same(known));
        self.count_change();
        Ok(true)
    }

    pub(super) fn forget(&mut self, peer: &str) -> bool {
        let before = self.0.brokers.len();
        self.0.brokers.retain(|known| known.peer != peer);
        let has_changed = self.0.brokers.len() < before;
        if has_changed {
            self.count_change();
        }
        has_changed
    }

    /// Increments the map's version. It saturates, because an edited file may already hold the maximum version.
    const fn count_change(&mut self) {
        self.0.version = self.0.version.saturating_add(1);
    }
}

fn check(broker: &BrokerEntry) -> Result<(), RegistryError> {
    let invalid = |why: String| Err(RegistryError::Invalid(why));
    if broker.peer.len().max(broker.http.len()) > TEXT_BYTES_MAX {
        return invalid("an address is too long".to_owned());
    }
    if let Err(why) = broker.peer.parse::<PeerAddress>() {
        return invalid(why);
    }
    // The service sends requests to this URL, so accept only a bare host and port.
    if Url::parse(&broker.http).is_ok_and(|url| is_plain_address(&url)) {
        return Ok(());
    }
    invalid(format!(
        "'{}' is not an HTTP address; write http://HOST:PORT",
        broker.http
    ))
}

/// Returns true for a URL of the form `http://HOST` or `http://HOST:PORT`, without credentials, path, query or
/// fragment.
fn is_plain_address(url: &Url) -> bool {
    let is_bare = url.path() == "/" && url.query().is_none() && url.fragment().is_none();
    let has_login = !url.username().is_empty() || url.password().is_some();
    url.scheme() == "http" && url.has_host() && is_bare && !has_login
}

#[cfg(test)]
mod tests {
    use super::*;

    fn broker(id: Option<u16>, peer: &str) -> BrokerEntry {
        BrokerEntry {
            id,
            peer: peer.to_owned(),
            http: "http://h:1".to_owned(),
        }
    }

    #[test]
    fn repeated_registrations_leave_the_map_unchanged() {
        let mut nodes = NodeMap::default();
        let steps = [
            (broker(None, "a:1"), true, "a:1=?"),
            (broker(None, "a:1"), false, "a:1=?"),
            (broker(None, "b:1"), true, "a:1=? b:1=?"),
            (broker(Some(0), "a:1"), true, "a:1=0 b:1=?"),
            // A restarted node keeps its id.
            (broker(None, "a:1"), false, "a:1=0 b:1=?"),
            (broker(Some(1), "b:1"), true, "a:1=0 b:1=1"),
            // Node 0 has moved to another address.
            (broker(Some(0), "c:1"), true, "b:1=1 c:1=0"),
        ];
        let mut version = 0;
        for (entry, changes, expected) in steps {
            assert_eq!(nodes.register(entry), Ok(changes));
            version += u64::from(changes);
            let shown = nodes.map().brokers.iter().map(|known| {
                let id = known.id.map_or_else(|| "?".to_owned(), |id| id.to_string());
                format!("{}={id}", known.peer)
            });
            assert_eq!(shown.collect::<Vec<_>>().join(" "), expected);
            assert_eq!(nodes.map().version, version);
        }
        assert_eq!(NodeMap::restore(nodes.map().clone()), Ok(nodes.clone()));
        assert!(nodes.forget("b:1") && !nodes.forget("b:1"));
        assert_eq!(nodes.map().version, version + 1);
    }

    #[test]
    fn a_map_at_the_maximum_version_still_accepts_changes() {
        let map = BrokerMap {
            version: u64::MAX,
            brokers: vec![broker(None, "a:1")],
            settles_in_ms: None,
        };
        let mut nodes = NodeMap::restore(map).unwrap();
        assert_eq!(nodes.register(broker(None, "b:1")), Ok(true));
        assert!(nodes.forget("a:1"));
        assert_eq!(nodes.map().brokers, [broker(None, "b:1")]);
    }

    #[test]
    fn invalid_addresses_are_refused() {
        let long = format!("http://{}", "h".repeat(TEXT_BYTES_MAX));
        let wrong = [
            ("", "http://h:1"),
            ("a:b:c", "http://h:1"),
            ("a:1", "h:1"),
            ("a:1", "https://h:1"),
            ("a:1", ""),
            ("a:1", "http://h:1/admin/topics"),
            ("a:1", "http://h:1/?x=1"),
            ("a:1", "http://h:1/#x"),
            ("a:1", "http://user@h:1"),
            ("a:1", &long),
        ];
        for (peer, http) in wrong {
            let broker = BrokerEntry {
                id: None,
                peer: peer.to_owned(),
                http: http.to_owned(),
            };
            let refused = NodeMap::default().register(broker);
            assert!(
                matches!(refused, Err(RegistryError::Invalid(_))),
                "{peer} {http}"
            );
        }
    }

    #[test]
    fn a_full_map_refuses_new_brokers() {
        let mut nodes = NodeMap::default();
        for n in 0..PEERS_SOUGHT_MAX {
            assert_eq!(nodes.register(broker(None, &format!("n{n}:1"))), Ok(true));
        }
        let refused = nodes.register(broker(None, "one-more:1"));
        assert!(matches!(refused, Err(RegistryError::Failed(_))));
    }
}
