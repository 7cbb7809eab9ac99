//! Finds the discovery service for a broker that is started with `BROKER_ID`. In the system that this variable comes
//! from, a broker registers with the service without any option.

use http_api::BrokerMap;
use terminal::output::note;

use crate::ServeOptions;
use crate::plan::{HTTP_DEFAULT, discovery};

/// The service's address in that system, and the default of `hark discovery`.
pub(crate) const ADDRESSES: [&str; 2] = ["127.0.0.1:9090", "127.0.0.1:7900"];

impl ServeOptions {
    /// Sets `--discovery` to the first of `addresses` at which a discovery service runs. Warns a new broker if there is
    /// none.
    pub(crate) async fn find_discovery(&mut self, addresses: &[&str]) {
        let is_new = !files::data_directory::is_data_directory(&self.data_directory());
        for address in addresses {
            let Some(map) = brokers_at(address).await else {
                continue;
            };

            // A broker that has run alone has a cluster of its own, and cannot join the one in the map.
            if is_new || map.brokers.is_empty() || self.is_listed_in(&map) {
                note(&format!("hark: using {address} as --discovery"));
                self.discovery = Some((*address).into());
            } else {
                note(&format!(
                    "hark: warning: the discovery service at {address} lists other brokers, but this one already has a \
                     cluster; to join them, start it with an empty directory for --data"
                ));
            }
            return;
        }

        if is_new {
            note(&format!(
                "hark: warning: this broker is alone, because no discovery service runs at {}. To form a cluster, run \
                 `hark discovery` first or give --discovery or --peers, and start with an empty directory for --data",
                addresses.join(" or ")
            ));
        }
    }

    fn is_listed_in(&self, map: &BrokerMap) -> bool {
        let http = self.http.as_ref().unwrap_or(&HTTP_DEFAULT);
        let port = self.address.port.unwrap_or_else(|| http.port());
        let own = self.advertise_http.clone();
        let own = own.unwrap_or_else(|| format!(":{port}"));
        map.brokers.iter().any(|it| it.http.ends_with(&own))
    }
}

/// Returns `None` unless a discovery service responds. Port 9090 is also the default of Prometheus.
async fn brokers_at(address: &str) -> Option<BrokerMap> {
    let client = discovery(&address.into()).ok()?;
    client.brokers().await.ok()
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader, Write as _};
    use std::net::TcpListener;
    use std::path::Path;

    use super::*;

    const EMPTY: &str = r#"{"version":0,"brokers":[]}"#;
    const ONE_BROKER: &str = r#"{"version":1,"brokers":[{"id":1,"peer":"127.0.0.1:5001","http":"http://127.0.0.1:8081"}]}"#;

    /// Responds to one request with `body`, and returns the address.
    fn respond_once(body: &'static str) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            let mut head = BufReader::new(&stream).lines();
            head.find(|line| line.as_ref().unwrap().is_empty());
            let length = body.len();
            write!(
                stream,
                "HTTP/1.1 200 OK\r\ncontent-length: {length}\r\n\r\n{body}"
            )
            .unwrap();
        });
        address
    }

    async fn uses_service(data: &Path, port: u16, body: &'static str) -> bool {
        let mut options = ServeOptions {
            data: Some(data.to_owned()),
            ..ServeOptions::default()
        };
        options.address.port = Some(port);

        let other_program = respond_once("<html>");
        let service = respond_once(body);
        options.find_discovery(&[&other_program, &service]).await;

        let found = options.discovery.map(|it| it.exposed().to_owned());
        assert!(found.as_ref().is_none_or(|it| *it == service), "{found:?}");
        found.is_some()
    }

    #[tokio::test]
    async fn a_broker_uses_the_service_unless_it_has_another_cluster() {
        let new = tempfile::tempdir().unwrap();
        let used = tempfile::tempdir().unwrap();
        std::fs::write(used.path().join(files::data_directory::NODE_LOCK), "").unwrap();

        assert!(uses_service(new.path(), 8082, EMPTY).await);
        assert!(uses_service(new.path(), 8082, ONE_BROKER).await);
        assert!(!uses_service(new.path(), 8082, "{}").await);

        assert!(uses_service(used.path(), 8081, EMPTY).await);
        assert!(uses_service(used.path(), 8081, ONE_BROKER).await);
        assert!(!uses_service(used.path(), 8082, ONE_BROKER).await);
    }
}
