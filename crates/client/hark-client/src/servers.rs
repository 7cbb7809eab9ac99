//! The server list and the failover order. Does no I/O.
//!
//! Configured servers come first, then those discovered from the cluster. A discovered address may resolve to a
//! different machine on the client's network, so its cluster id is verified before it receives a request.
//!
//! Nodes behind a proxy are often not directly reachable, and each attempt would cost a timeout. So when a proxy fails,
//! the client fails over only to configured or verified servers.

use reqwest::Url;

use crate::url::ServerUrl;

const SERVERS_MAX: usize = 1024;

#[derive(Debug)]
pub(super) struct Servers {
    list: Vec<Server>,
    /// The index of the server that is tried first.
    current: usize,
    /// The cluster id, once a server has reported it.
    cluster: Option<String>,
    /// Whether the list was never fetched, or a request has failed since the last fetch.
    is_stale: bool,
    is_refreshing: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Server {
    pub url: ServerUrl,
    /// True if the server's cluster id must be verified before the next request.
    pub is_unverified: bool,
    /// Whether a proxy has responded at this address.
    pub is_proxy: bool,
    is_configured: bool,
}

impl Servers {
    /// Creates the list from the configured servers, of which there must be at least one.
    pub(super) fn new(named: Vec<ServerUrl>) -> Self {
        let mut servers = Self {
            list: Vec::new(),
            current: 0,
            cluster: None,
            is_stale: true,
            is_refreshing: false,
        };
        for url in named {
            servers.add(url, true);
        }
        servers
    }

    pub(super) fn in_order(&self) -> Vec<Server> {
        let (before, from) = self.list.split_at(self.current.min(self.list.len()));
        from.iter().chain(before).cloned().collect()
    }

    /// Returns all servers except the one that the request URL `url` belongs to.
    pub(super) fn others(&self, url: &ServerUrl) -> Vec<ServerUrl> {
        let own = self.base_of(url);
        let urls = self.in_order().into_iter().map(|server| server.url);
        urls.filter(|it| Some(it) != own.as_ref()).collect()
    }

    pub(super) fn named(&self) -> Vec<ServerUrl> {
        let named = self.list.iter().filter(|server| server.is_configured);
        named.map(|server| server.url.clone()).collect()
    }

    /// Makes a server that has responded the current one.
    pub(super) fn answered(&mut self, url: &ServerUrl) {
        if let Some(at) = self.position(url) {
            self.current = at;
        }
    }

    /// Switches to the next server if the current one has failed. Several concurrent failures of the same server cause
    /// only one switch.
    pub(super) fn failed(&mut self, url: &ServerUrl) {
        let Some(at) = self.position(url) else {
            return;
        };
        self.is_stale = true;
        if let Some(server) = self.list.get_mut(at) {
            // A node of another cluster may take over a discovered address, so verify the server again before it is
            // used.
            server.is_unverified = !server.is_configured;
        }
        if at == self.current {
            let is_proxy = self.list.get(at).is_some_and(|server| server.is_proxy);
            let after = self.list.iter().enumerate().cycle().skip(at + 1);
            let mut after = after.take(self.list.len());
            let next = after.find(|(_, server)| !(is_proxy && server.is_unverified));
            self.current = next.map_or(at, |(next, _)| next);
        }
    }

    pub(super) fn mark_as_proxy(&mut self, url: &ServerUrl) {
        if let Some(server) = self.position(url).and_then(|at| self.list.get_mut(at)) {
            server.is_proxy = true;
        }
    }

    /// Returns the base URL of the server that a request URL belongs to.
    pub(super) fn base_of(&self, url: &ServerUrl) -> Option<ServerUrl> {
        Some(self.list.get(self.position(url)?)?.url.clone())
    }

    /// Checks the cluster id that a server has reported, and returns whether the server may be used.
    pub(super) fn verify_cluster(&mut self, url: &ServerUrl, cluster: Option<&str>) -> bool {
        let is_ours = cluster.is_some() && cluster == self.cluster.as_deref();
        if let Some(server) = self.position(url).and_then(|at| self.list.get_mut(at)) {
            server.is_unverified = !is_ours;
        }
        is_ours
    }

    /// Replaces the discovered servers with the URLs that a node has listed.
    pub(super) fn learn(
        &mut self,
        cluster: Option<&str>,
        advertised: impl IntoIterator<Item = String>,
    ) {
        self.is_stale = false;
        if self.cluster.is_some() && self.cluster.as_deref() != cluster {
            // The configured servers belong to different clusters. Only the first cluster's nodes are discovered.
            return;
        }
        self.cluster = cluster.map(str::to_owned);
        let current = self.list.get(self.current).cloned();
        let advertised = Vec::from_iter(advertised.into_iter().filter_map(|text| url(&text)));
        self.list
            .retain(|server| server.is_configured || advertised.contains(&server.url));
        for url in advertised {
            self.add(url, false);
        }
        let kept = current.and_then(|server| self.position(&server.url));
        self.current = kept.unwrap_or(0);
    }

    pub(super) const fn has_others(&self) -> bool {
        self.list.len() > 1
    }

    pub(super) const fn is_stale(&self) -> bool {
        self.is_stale
    }

    /// Returns true for the first caller, which must start the refresh task.
    pub(super) const fn start_refreshing(&mut self) -> bool {
        !std::mem::replace(&mut self.is_refreshing, true)
    }

    fn add(&mut self, url: ServerUrl, is_configured: bool) {
        // Configured servers may share a proxy and differ only in their path prefix. Nodes advertise no prefix.
        let is_same = |server: &Server| {
            server.url.exposed().origin() == url.exposed().origin()
                && (!is_configured || prefix(&server.url) == prefix(&url))
        };
        if self.list.len() < SERVERS_MAX && !self.list.iter().any(is_same) {
            self.list.push(Server {
                url,
                is_unverified: !is_configured,
                is_proxy: false,
                is_configured,
            });
        }
    }

    /// Finds the server that a request URL belongs to: among the servers with the same origin, the one with the longest
    /// matching path prefix.
    fn position(&self, url: &ServerUrl) -> Option<usize> {
        let origin = url.exposed().origin();
        let path = url.exposed().path();
        let matching = self.list.iter().enumerate().filter(|(_, server)| {
            let rest = path.strip_prefix(prefix(&server.url));
            rest.is_some_and(|it| it.is_empty() || it.starts_with('/'))
                && server.url.exposed().origin() == origin
        });
        let longest = matching.max_by_key(|(_, server)| prefix(&server.url).len());
        longest.map(|(at, _)| at)
    }
}

fn prefix(server: &ServerUrl) -> &str {
    server.exposed().path().trim_end_matches('/')
}

fn url(advertised: &str) -> Option<ServerUrl> {
    let url = Url::parse(advertised).ok()?;
    // Accept an advertised address only if it has no path, query or login.
    (url.path() == "/" && url.query().is_none() && url.username().is_empty()).then(|| url.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLUSTER: Option<&str> = Some("c1");

    fn at(host: &str) -> ServerUrl {
        url(&format!("http://{host}")).unwrap()
    }

    fn plain<'a>(hosts: impl IntoIterator<Item = &'a str>) -> impl Iterator<Item = String> {
        hosts.into_iter().map(|host| format!("http://{host}"))
    }

    fn servers(named: &[&str]) -> Servers {
        Servers::new(named.iter().map(|host| at(host)).collect())
    }

    fn order(servers: &Servers) -> String {
        let shown = |server: &Server| {
            let marker = if server.is_unverified { "?" } else { "" };
            format!("{}{marker}", server.url.exposed().host_str().unwrap())
        };
        Vec::from_iter(servers.in_order().iter().map(shown)).join(" ")
    }

    #[test]
    fn a_failure_advances_the_current_server_and_a_response_keeps_it() {
        let mut servers = servers(&["a:1", "b:1", "c:1"]);
        assert_eq!(order(&servers), "a b c");
        servers.answered(&at("a:1"));
        assert_eq!(order(&servers), "a b c");
        servers.failed(&at("a:1"));
        assert_eq!(order(&servers), "b c a");
        // Further failures of requests to the same server do not advance again.
        servers.failed(&at("a:1"));
        servers.failed(&at("a:1"));
        assert_eq!(order(&servers), "b c a");
        servers.answered(&at("c:1"));
        assert_eq!(order(&servers), "c a b");
        servers.failed(&at("c:1"));
        assert_eq!(order(&servers), "a b c");
        servers.failed(&at("nobody:1"));
        servers.answered(&at("nobody:1"));
        assert_eq!(order(&servers), "a b c");
    }

    #[test]
    fn a_server_is_identified_by_its_base_url() {
        let mut servers = servers(&["a:1", "b:1", "a:1"]);
        let asked = at("a:1").exposed().join("/topics/t/stream?from=0");
        servers.failed(&asked.unwrap().into());
        assert_eq!(order(&servers), "b a");
    }

    #[test]
    fn discovery_replaces_discovered_servers_and_keeps_configured_ones() {
        let mut servers = servers(&["a:1", "b:1"]);
        assert!(servers.is_stale());
        servers.answered(&at("b:1"));
        servers.learn(CLUSTER, plain(["b:1", "c:1", "d:1"]));
        assert_eq!(order(&servers), "b c? d? a");
        assert!(!servers.is_stale());
        servers.failed(&at("b:1"));
        assert!(servers.is_stale());
        assert_eq!(order(&servers), "c? d? a b");
        servers.learn(CLUSTER, plain(["c:1", "e:1"]));
        assert_eq!(order(&servers), "c? e? a b");
        servers.learn(CLUSTER, plain([]));
        assert_eq!(order(&servers), "a b");
    }

    #[test]
    fn the_client_fails_over_from_a_proxy_only_to_nodes_that_have_answered() {
        let mut servers = servers(&["proxy:1"]);
        servers.learn(CLUSTER, plain(["b:1", "c:1"]));
        servers.mark_as_proxy(&at("proxy:1"));
        servers.failed(&at("proxy:1"));
        assert_eq!(order(&servers), "proxy b? c?");
        servers.verify_cluster(&at("c:1"), CLUSTER);
        servers.failed(&at("proxy:1"));
        assert_eq!(order(&servers), "c proxy b?");
    }

    #[test]
    fn a_node_that_advertises_its_proxy_keeps_the_path_prefix() {
        let named = Url::parse("http://proxy:1/hark").unwrap();
        let mut servers = Servers::new(vec![named.into()]);
        servers.learn(CLUSTER, plain(["proxy:1"]));
        assert_eq!(order(&servers), "proxy");
    }

    #[test]
    fn invalid_advertised_addresses_are_ignored() {
        let mut servers = servers(&["a:1"]);
        let advertised = [
            "", ":1", "x y:1", "h:1/path", "u@h:1", "h:99999", "h:1?q", "b:1",
        ];
        servers.learn(CLUSTER, plain(advertised));
        assert_eq!(order(&servers), "a b?");
    }

    #[test]
    fn a_learned_server_must_be_of_the_same_cluster() {
        let mut servers = servers(&["a:1"]);
        servers.learn(CLUSTER, plain(["b:1", "c:1"]));
        assert!(servers.verify_cluster(&at("b:1"), CLUSTER));
        assert!(!servers.verify_cluster(&at("c:1"), Some("c2")));
        assert!(!servers.verify_cluster(&at("c:1"), None));
        assert_eq!(order(&servers), "a b c?");
        // A failed server must be verified again.
        servers.failed(&at("b:1"));
        assert_eq!(order(&servers), "a b? c?");
    }

    #[test]
    fn servers_of_another_cluster_are_not_learned() {
        let mut servers = servers(&["a:1", "b:1"]);
        servers.learn(CLUSTER, plain(["c:1"]));
        servers.learn(Some("c2"), plain(["d:1"]));
        servers.learn(None, plain(["e:1"]));
        assert_eq!(order(&servers), "a b c?");
    }

    #[test]
    fn consecutive_failures_rotate_through_all_servers() {
        let mut servers = servers(&["a:1", "b:1", "c:1"]);
        let mut visited = Vec::new();
        for _ in 0..4 {
            let first = servers.in_order().remove(0);
            visited.push(first.url.exposed().host_str().unwrap().to_owned());
            servers.failed(&first.url);
        }
        assert_eq!(visited, ["a", "b", "c", "a"]);
    }

    #[test]
    fn the_server_list_is_bounded() {
        let mut servers = servers(&["a:1"]);
        let advertised: Vec<String> = (0..5000).map(|n| format!("h{n}:1")).collect();
        servers.learn(CLUSTER, plain(advertised.iter().map(String::as_str)));
        assert_eq!(servers.in_order().len(), SERVERS_MAX);
    }
}
