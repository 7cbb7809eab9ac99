//! The connection to a cluster: the server list, failover and retries.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::future::{BoxFuture, join_all};
use http_api::WARNING_HEADER;
use parking_lot::Mutex;
use reqwest::{Response, Url};
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use crate::credentials::Credentials;
use crate::hedge::Hedging;
use crate::servers::{Server, Servers};
use crate::url::{ServerUrl, UrlText};
use crate::wait_limit::WaitLimit;
use crate::{Access, Backoff, CallError, ConnectError, InvalidServer, Overview, Request};

/// A server that does not take the connection within this time counts as not there.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout for the head of a stream.
pub(crate) const STREAM_TIMEOUT: Duration = Duration::from_secs(15);
/// Timeout for fetching the list of servers.
pub(crate) const LEARN_TIMEOUT: Duration = Duration::from_secs(2);
/// How often the list of servers is refreshed while nothing fails.
const LEARN_EVERY: Duration = Duration::from_secs(30);
/// How often the client checks whether its list of servers is stale.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// The largest answer read into memory.
const ANSWER_BYTES_MAX: usize = 256 << 20;
/// Most servers that a person names.
const SERVERS_MAX: usize = 64;
/// The port of the HTTP door, where a server is named without scheme and port.
const PORT_DEFAULT: u16 = 7070;

/// A request in flight. Boxed, so that its code is compiled here and not again in each caller.
type Call<'a, T> = BoxFuture<'a, Result<T, CallError>>;

/// A client of one cluster. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Client {
    pub(crate) credentials: Arc<Credentials>,
    pub(crate) servers: Arc<Mutex<Servers>>,
    pub(crate) hedging: Arc<Hedging>,
    pub(crate) wait_limit: Arc<Mutex<Option<WaitLimit>>>,
}

impl Client {
    /// A client of the servers in a text, separated by commas, without a login.
    pub fn new(servers: &UrlText) -> Result<Self, InvalidServer> {
        Self::with_access(servers, Access::default())
    }

    /// The same with a login and certificates.
    pub fn with_access(servers: &UrlText, access: Access) -> Result<Self, InvalidServer> {
        let mut servers = parse_servers(servers, access.default_scheme())?;
        if access.overrides_url_login {
            servers = servers.iter().map(ServerUrl::without_login).collect();
        }
        let uses_tls = servers.iter().any(|it| it.exposed().scheme() == "https");
        Ok(Self {
            credentials: Arc::new(Credentials::new(access, uses_tls)?),
            servers: Arc::new(Mutex::new(Servers::new(servers))),
            hedging: Arc::default(),
            wait_limit: Arc::default(),
        })
    }

    /// The configured servers, without those learned from the cluster.
    pub fn named(&self) -> Vec<ServerUrl> {
        self.servers.lock().named()
    }

    /// The URL of a node of the same cluster that clients reach at `host:port`.
    pub fn url_of(&self, node: &str) -> Result<ServerUrl, InvalidServer> {
        let first = self.named().into_iter().next();
        let scheme = first.as_ref().map_or("http", |it| it.exposed().scheme());
        parse_server(&format!("{scheme}://{node}"), node, scheme)
    }

    /// A client of other servers of the same cluster, with the same login and certificates.
    pub fn of_servers(&self, servers: Vec<ServerUrl>) -> Self {
        Self {
            servers: Arc::new(Mutex::new(Servers::new(servers))),
            hedging: Arc::default(),
            ..self.clone()
        }
    }

    /// The answer to a request, decoded. Tries again as a command at a terminal should: briefly.
    pub async fn call<T: DeserializeOwned>(&self, request: &Request) -> Result<T, CallError> {
        self.call_with(request, Backoff::brief()).await
    }

    /// The same with another backoff.
    pub async fn call_with<T: DeserializeOwned>(
        &self,
        request: &Request,
        backoff: Backoff,
    ) -> Result<T, CallError> {
        Self::retry(request, backoff, || self.ask(request)).await
    }

    /// Sends a request like [`call`](Self::call), and also returns the warnings in the response headers.
    pub async fn call_with_warnings<T: DeserializeOwned>(
        &self,
        request: &Request,
    ) -> Result<(T, Vec<String>), CallError> {
        let response = Self::retry(request, Backoff::brief(), || self.open(request)).await?;
        let values = response.headers().get_all(WARNING_HEADER).iter();
        let warnings = values.filter_map(|value| Some(value.to_str().ok()?.to_owned()));
        let warnings = warnings.collect();
        Ok((decode(&read_body(response).await?)?, warnings))
    }

    /// Repeats `attempt`, which sends `request`, while that is safe and the backoff lasts.
    pub(crate) async fn retry<T, F: Future<Output = Result<T, CallError>>>(
        request: &Request,
        mut backoff: Backoff,
        attempt: impl Fn() -> F,
    ) -> Result<T, CallError> {
        let mut is_outcome_unknown = false;
        loop {
            let mut error = match attempt().await {
                Ok(answer) => return Ok(answer),
                Err(error) => error,
            };
            is_outcome_unknown |= request.is_change() && error.may_be_done();
            if !(error.may_repeat(request) && backoff.pause(&error).await) {
                if let CallError::Proxy(error) = &mut error {
                    error.is_outcome_unknown = is_outcome_unknown;
                }
                return Err(error);
            }
        }
    }

    /// The answer to a request sent once, decoded.
    pub async fn ask<T: DeserializeOwned>(&self, request: &Request) -> Result<T, CallError> {
        decode(&self.ask_bytes(request).await?)
    }

    /// The same as it came.
    pub fn ask_bytes<'a>(&'a self, request: &'a Request) -> Call<'a, Bytes> {
        let servers = self.servers.lock().in_turn();
        self.ask_these(request, servers)
    }

    /// The same from these servers, in this order.
    pub(crate) fn ask_these<'a>(
        &'a self,
        request: &'a Request,
        servers: Vec<Server>,
    ) -> Call<'a, Bytes> {
        Box::pin(async {
            let response = self.open_at(request, servers).await?;
            let url = ServerUrl::from(response.url().clone());
            let body = self.while_alive(&url, read_body(response)).await;
            body.and_then(|body| body)
                .inspect_err(|_| self.servers.lock().failed(&url))
        })
    }

    /// The successful response to a request sent once, its body still to come. Servers that take
    /// no connection are passed over.
    pub fn open<'a>(&'a self, request: &'a Request) -> Call<'a, Response> {
        let servers = self.servers.lock().in_turn();
        Box::pin(self.open_at(request, servers))
    }

    async fn open_at(
        &self,
        request: &Request,
        servers: Vec<Server>,
    ) -> Result<Response, CallError> {
        let (mut unreachable, mut insecure) = (Vec::new(), Vec::new());
        for server in servers {
            let outcome = match self.check(&server).await {
                Ok(()) => self.send(&server.url, request).await,
                Err(error) => Err(error),
            };
            self.note(&server.url, outcome.as_ref().err());
            match outcome {
                Err(CallError::Unreachable(why)) => unreachable.push(why),
                Err(CallError::Insecure(why)) => insecure.push(why),
                outcome => return outcome,
            }
        }
        Err(match unreachable.is_empty() {
            true => CallError::Insecure(ConnectError::join(&insecure)),
            false => CallError::Unreachable(ConnectError::join(&[unreachable, insecure].concat())),
        })
    }

    /// An answer that had begun well did not go on: the next request goes to another server.
    pub fn give_up(&self, response: &Response) {
        let url = ServerUrl::from(response.url().clone());
        self.servers.lock().failed(&url);
    }

    /// Asks which servers there are, so that there is somewhere to go when this one dies. No answer is
    /// no trouble: those that were named stay.
    pub fn learn(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.refresh_servers())
    }

    async fn refresh_servers(&self) {
        let Some(server) = self.servers.lock().in_turn().into_iter().next() else {
            return;
        };
        if self.check(&server).await.is_err() {
            return self.servers.lock().failed(&server.url);
        }
        match self.overview_at(&server.url).await {
            Ok(Overview {
                cluster, servers, ..
            }) => {
                let (scheme, others) = (server.url.exposed().scheme(), servers.iter());
                let others = others.map(|node| format!("{scheme}://{node}"));
                self.servers.lock().learn(cluster.as_deref(), others);
            }
            Err(_) => {
                self.servers.lock().failed(&server.url);
                if server.is_proxy {
                    self.probe_learned().await;
                }
            }
        }
    }

    /// Finds the learned nodes that can be reached without the proxy, so that requests can fail over to them.
    async fn probe_learned(&self) {
        let servers = self.servers.lock().in_turn();
        let probes = servers.iter().take(SERVERS_MAX).map(|it| self.check(it));
        join_all(probes).await;
    }

    /// Fetches the server list and starts to refresh it in the background. Later calls return at once.
    pub async fn discover_servers(&self) {
        if self.servers.lock().start_refreshing() {
            self.keep_learning();
            self.learn().await;
        }
    }

    /// Refreshes the server list in a task that ends when all other clones of this client are dropped.
    pub fn keep_learning(&self) {
        let client = self.clone();
        tokio::spawn(async move {
            let mut refreshed = Instant::now();
            while Arc::strong_count(&client.servers) > 1 {
                tokio::time::sleep(LOOK_EVERY).await;
                let is_stale = client.servers.lock().is_stale();
                if is_stale || refreshed.elapsed() >= LEARN_EVERY {
                    client.learn().await;
                    refreshed = Instant::now();
                }
            }
        });
    }

    /// Makes sure that a server which nobody named is of the right cluster.
    async fn check(&self, server: &Server) -> Result<(), CallError> {
        if !server.is_doubtful {
            return Ok(());
        }
        let cluster = self.overview_at(&server.url).await?.cluster;
        if self
            .servers
            .lock()
            .has_said(&server.url, cluster.as_deref())
        {
            return Ok(());
        }
        let why = format!("{}: it is of another cluster", server.url);
        Err(CallError::Unreachable(why.into()))
    }

    /// Takes note of what became of a request. A server that cannot now is not asked next.
    fn note(&self, server: &ServerUrl, error: Option<&CallError>) {
        let mut servers = self.servers.lock();
        match error {
            Some(error) if error.may_pass() || matches!(error, CallError::Insecure(_)) => {
                servers.failed(server);
            }
            _ => servers.answered(server),
        }
    }
}

pub(crate) fn decode<T: DeserializeOwned>(body: &[u8]) -> Result<T, CallError> {
    serde_json::from_slice(body).map_err(|error| match body.trim_ascii_start() {
        [b'<', ..] => CallError::Strange("it is a web page, perhaps a proxy's".to_owned()),
        _ => CallError::Strange(error.to_string()),
    })
}

/// A whole body, within limits.
pub(crate) async fn read_body(mut response: Response) -> Result<Bytes, CallError> {
    let announced = response.content_length().unwrap_or(0);
    let announced = usize::try_from(announced).unwrap_or(ANSWER_BYTES_MAX);
    let mut body = BytesMut::with_capacity(announced.min(ANSWER_BYTES_MAX));
    while let Some(chunk) = response
        .chunk()
        .await
        .map_err(|error| CallError::lost(&error))?
    {
        if body.len() + chunk.len() > ANSWER_BYTES_MAX {
            return Err(CallError::Strange(format!(
                "more than {ANSWER_BYTES_MAX} bytes"
            )));
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body.freeze())
}

fn parse_servers(text: &UrlText, scheme: &str) -> Result<Vec<ServerUrl>, InvalidServer> {
    // Without their passwords they have the same commas.
    let shown = text.to_string();
    let names = text.exposed().split(',').zip(shown.split(','));
    let names = names.map(|(name, shown)| (name.trim(), shown.trim()));
    let servers: Vec<ServerUrl> = names
        .filter(|(name, _)| !name.is_empty())
        .take(SERVERS_MAX)
        .map(|(name, shown)| parse_server(name, shown, scheme))
        .collect::<Result<_, _>>()?;
    if servers.is_empty() {
        return Err(InvalidServer(
            "server: name at least one, as in http://127.0.0.1:7070".to_owned(),
        ));
    }
    Ok(servers)
}

fn parse_server(name: &str, shown: &str, scheme: &str) -> Result<ServerUrl, InvalidServer> {
    let wrong = |why: &str| InvalidServer(format!("server '{shown}': {why}"));
    let text = if name.contains("://") {
        name.to_owned()
    } else {
        format!("{scheme}://{name}")
    };
    if !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_digit()) {
        // It would be taken for an address, and not for the port that is meant.
        return Err(wrong("write HOST:PORT, as in 127.0.0.1:7070"));
    }
    let mut url = Url::parse(&text).map_err(|error| wrong(&error.to_string()))?;
    let implied = match url.scheme() {
        "http" => ":80",
        "https" => ":443",
        _ => return Err(wrong("write http://HOST:PORT or https://HOST:PORT")),
    };
    if !name.contains("://")
        && !name.trim_end_matches('/').ends_with(implied)
        && url.port().is_none()
    {
        url.set_port(Some(PORT_DEFAULT))
            .map_err(|()| wrong("it has no host"))?;
    }
    Ok(url.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers_are_read_as_people_write_them() {
        let cases = [
            ("http://a:1", Ok("http://a:1/")),
            ("a", Ok("http://a:7070/")),
            ("a:80", Ok("http://a/")),
            ("127.0.0.1:9", Ok("http://127.0.0.1:9/")),
            ("[::1]:9", Ok("http://[::1]:9/")),
            ("http://a/base", Ok("http://a/base")),
            ("https://a", Ok("https://a/")),
            ("ftp://a", Err(())),
            ("http://", Err(())),
            ("a b", Err(())),
            ("7070", Err(())),
        ];
        for (text, expected) in cases {
            let parsed = parse_servers(&text.into(), "http")
                .map(|urls| urls[0].to_string())
                .map_err(|_| ());
            assert_eq!(parsed, expected.map(str::to_owned), "{text:?}");
        }
        assert_eq!(parse_servers(&"a, b ,,c".into(), "http").unwrap().len(), 3);
        let secure = parse_servers(&"a,b:443,c:80".into(), "https").unwrap();
        let secure = Vec::from_iter(secure.iter().map(ToString::to_string));
        assert_eq!(secure, ["https://a:7070/", "https://b/", "https://c:80/"]);
        assert!(parse_servers(&" , ".into(), "http").is_err());
    }
}
