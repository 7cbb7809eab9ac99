//! What a server tells every client about its cluster, whatever the client's rights.

use http_api::{StatusAnswer, WhoamiAnswer};

use crate::client::{LEARN_TIMEOUT, decode, read_body};
use crate::url::ServerUrl;
use crate::{CallError, Client, Request};

/// What every client may know of a cluster.
#[derive(Debug, Clone)]
pub struct Overview {
    /// Its identity, once it has one.
    pub cluster: Option<String>,
    /// Where clients reach its nodes, as `host:port`.
    pub servers: Vec<String>,
    /// Its time in milliseconds since 1970. The first release does not say it.
    pub time: Option<i64>,
}

impl Client {
    /// What every client may know of the cluster, from the server whose turn it is.
    pub async fn overview(&self) -> Result<Overview, CallError> {
        let first = self.servers.lock().in_turn().into_iter().next();
        let none = || CallError::Unreachable("no server is named".to_owned().into());
        self.overview_at(&first.ok_or_else(none)?.url).await
    }

    /// What a server says of its cluster, if it does so soon; else it is as if it were not there.
    pub(crate) async fn overview_at(&self, server: &ServerUrl) -> Result<Overview, CallError> {
        let ask = async |path| {
            let request = Request::get(&[path]).answers_within(LEARN_TIMEOUT);
            read_body(self.send(server, &request).await?).await
        };
        // Earlier releases have only the status, and not every user may see it.
        let overview = match ask("status").await {
            Ok(body) => decode::<StatusAnswer>(&body).map(|status| Overview {
                servers: status
                    .cluster
                    .nodes
                    .into_iter()
                    .map(|node| node.http)
                    .collect(),
                cluster: status.cluster.cluster,
                time: status.time,
            }),
            Err(error) if error.is_about_login() => {
                let answer = ask("whoami")
                    .await
                    .and_then(|body| decode::<WhoamiAnswer>(&body));
                answer.map(|it| Overview {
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
