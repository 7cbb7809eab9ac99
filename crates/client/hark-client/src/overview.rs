//! The cluster information that is available to every client, regardless of its permissions.

use http_api::{ClusterAnswer, StatusAnswer, WhoamiAnswer};

use crate::client::{Call, DISCOVERY_TIMEOUT};
use crate::response::decode;
use crate::url::ServerUrl;
use crate::{CallError, Client, Request};

/// A cluster's id, node addresses and time.
#[derive(Debug, Clone)]
pub struct Overview {
    /// The cluster id, or `None` until the cluster has formed.
    pub cluster: Option<String>,
    /// The client addresses of the nodes, as `host:port`. An edge node lists only itself, and the other nodes (hubs) do
    /// not list edge nodes.
    pub servers: Vec<String>,
    /// The server's time in milliseconds since 1970. The first release does not send it.
    pub time: Option<i64>,
}

impl Client {
    /// Fetches the overview from the current server.
    pub async fn overview(&self) -> Result<Overview, CallError> {
        let first = self.servers.lock().in_order().into_iter().next();
        let none = || CallError::Unreachable("no server is named".to_owned().into());
        self.overview_at(&first.ok_or_else(none)?.url).await
    }

    /// Fetches the overview from one server. Reports every failure other than a TLS error as unreachable.
    pub(crate) fn overview_at<'a>(&'a self, server: &'a ServerUrl) -> Call<'a, Overview> {
        Box::pin(self.fetch_overview(server))
    }

    async fn fetch_overview(&self, server: &ServerUrl) -> Result<Overview, CallError> {
        let ask = async |path| {
            let request = Request::get(&[path]).with_timeout(DISCOVERY_TIMEOUT);
            self.read_body(self.send(server, &request).await?, &request)
                .await
        };

        // Tries `/status` first, because earlier releases lack `/whoami`. Not every user may read `/status`.
        let overview = match ask("status").await {
            Ok(body) => decode::<StatusAnswer>(&body).map(|status| Overview {
                servers: servers_in(&status.cluster),
                cluster: status.cluster.cluster,
                time: status.time,
            }),
            Err(error) if error.is_about_login() => {
                let answer = ask("whoami").await.and_then(|body| decode(&body));
                answer.map(|it: WhoamiAnswer| Overview {
                    servers: it.servers,
                    cluster: it.cluster,
                    time: Some(it.time),
                })
            }
            Err(error) => Err(error),
        };

        overview.map_err(|error| match error {
            error @ (CallError::Unreachable(_) | CallError::Insecure(_)) => error,
            error => CallError::Unreachable(format!("{server}: {error}").into()),
        })
    }
}

fn servers_in(cluster: &ClusterAnswer) -> Vec<String> {
    match cluster.node(cluster.id).filter(|own| own.edge.is_some()) {
        Some(edge) => vec![edge.http.clone()],
        None => Vec::from_iter(
            cluster
                .nodes
                .iter()
                .filter(|it| it.edge.is_none())
                .map(|it| it.http.clone()),
        ),
    }
}
