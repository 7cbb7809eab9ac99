//! Builds the [`ClusterPlan`] from the options and the peers file.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use hark_client::url::UrlText;
use http_api::{PEER_PORT_DEFAULT, PeerAddress};
use model::{NodeId, Site};
use node::{ClusterPlan, ListenAddress, discovery};
use reqwest::Url;
use terminal::exit::{Failure, Outcome, While as _};
use terminal::peers_file::PeersFile;

use crate::ServeOptions;

const RACK_BYTES_MAX: usize = 64;

pub(super) fn plan(options: &ServeOptions) -> Outcome<ClusterPlan> {
    let file = options.peers_file.as_deref().map(PeersFile::read);
    let file = file.transpose()?;
    let me = LocalIdentity::find(options.id.as_deref(), file.as_ref())?;
    let bind = options.peer_address.clone();
    let bind = bind.or_else(|| me.bind().map(ListenAddress::Ip));
    let advertise = options.advertise.clone().or_else(|| me.host());
    check_advertised(advertise.as_deref(), bind.as_ref())?;
    check_rack(options.rack.as_deref())?;
    check_site(options.site, me.id)?;
    let of_file = file.iter().flat_map(PeersFile::addresses);
    let others = of_file.filter(|address| Some(*address) != me.address.as_ref());
    let default_bind = SocketAddr::from((Ipv4Addr::LOCALHOST, PEER_PORT_DEFAULT));
    Ok(ClusterPlan {
        wanted: me.id,
        site: options.site.unwrap_or(Site::EVERYWHERE),
        peers: options.peers.iter().chain(others).cloned().collect(),
        discovery: options.discovery.as_ref().map(discovery).transpose()?,
        bootstrap: options.bootstrap,
        may_change_port: bind.is_none(),
        bind: bind.unwrap_or(ListenAddress::Ip(default_bind)),
        advertise,
        rack: options.rack.clone(),
        directory: options.cluster_dir.clone(),
    })
}

fn discovery(url: &UrlText) -> Outcome<discovery::Service> {
    let wrong = |why: &str| Failure::config(format!("discovery '{url}': {why}"));
    let text = match url.exposed() {
        text if text.contains("://") => text.to_owned(),
        text => format!("http://{text}"),
    };
    let parsed = Url::parse(&text).map_err(|error| wrong(&error.to_string()))?;
    if parsed.scheme() != "http" {
        return Err(wrong("write http://HOST:PORT"));
    }
    discovery::Service::new(parsed, hark_client::plain_http()).while_doing("start the HTTP client")
}

/// This node's identity according to `--id` and the peers file.
#[derive(Debug, Default)]
struct LocalIdentity {
    id: Option<NodeId>,
    address: Option<PeerAddress>,
}

impl LocalIdentity {
    /// Resolves `--id`, first as a name in the peers file and then as a number.
    fn find(id: Option<&str>, file: Option<&PeersFile>) -> Outcome<Self> {
        let Some(text) = id else {
            return Ok(Self::default());
        };
        if let Some((id, address)) = file.and_then(|file| file.node(text)) {
            return Ok(Self {
                id: Some(id),
                address: Some(address.clone()),
            });
        }
        let names = file.map_or_else(String::new, |file| {
            format!("; the names in the peers file are {}", file.names())
        });
        match text.parse() {
            Ok(id) => Ok(Self {
                id: Some(id),
                address: None,
            }),
            Err(error) => Err(Failure::config(format!("id '{text}': {error}{names}"))),
        }
    }

    /// Derives the listen address from the peers file. A host name other than `localhost` binds all interfaces.
    fn bind(&self) -> Option<SocketAddr> {
        let address = self.address.as_ref()?;
        let ip = match address.literal() {
            Some(literal) => literal.ip(),
            None if address.host() == "localhost" => IpAddr::V4(Ipv4Addr::LOCALHOST),
            None => IpAddr::V4(Ipv4Addr::UNSPECIFIED),
        };
        Some(SocketAddr::new(ip, address.port()))
    }

    fn host(&self) -> Option<String> {
        let address = self.address.as_ref()?;
        Some(address.host().to_owned())
    }
}

fn check_advertised(advertise: Option<&str>, bind: Option<&ListenAddress>) -> Outcome {
    match (advertise, bind) {
        (Some(host), _) if PeerAddress::new(host, 1).is_none() => Err(Failure::config(format!(
            "advertise '{host}': write a name or an IP address, without a port"
        ))),
        (None, Some(bind)) if bind.is_unspecified() => Err(Failure::config(format!(
            "peer-address {bind} means every address of this machine; say with --advertise HOST \
             under which of them other nodes reach it"
        ))),
        _ => Ok(()),
    }
}

fn check_rack(rack: Option<&str>) -> Outcome {
    let fits = |rack: &str| {
        (1..=RACK_BYTES_MAX).contains(&rack.len()) && !rack.chars().any(char::is_control)
    };
    match rack {
        Some(rack) if !fits(rack) => Err(Failure::config(format!(
            "rack '{rack}': 1 to {RACK_BYTES_MAX} bytes without control characters"
        ))),
        _ => Ok(()),
    }
}

fn check_site(site: Option<Site>, id: Option<NodeId>) -> Outcome {
    match (site, id) {
        (Some(site), Some(id)) if !site.contains(id) => {
            Err(Failure::config(format!("id {id} is not in site {site}")))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use terminal::exit::Exit;

    use super::*;

    const FILE: &str = r#"{"A": ["10.0.0.1", 7], "B": ["localhost", 8], "C": ["c.example", 9]}"#;

    fn options(id: Option<&str>) -> (tempfile::NamedTempFile, ServeOptions) {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        file.write_all(FILE.as_bytes()).unwrap();
        let options = ServeOptions {
            id: id.map(str::to_owned),
            peers_file: Some(file.path().to_owned()),
            ..ServeOptions::default()
        };
        (file, options)
    }

    #[test]
    fn the_peers_file_sets_id_and_addresses() {
        let everyone = "10.0.0.1:7 localhost:8 c.example:9";
        let cases = [
            (
                "A",
                Some(0),
                "10.0.0.1:7",
                Some("10.0.0.1"),
                "localhost:8 c.example:9",
            ),
            (
                "B",
                Some(1),
                "127.0.0.1:8",
                Some("localhost"),
                "10.0.0.1:7 c.example:9",
            ),
            (
                "C",
                Some(2),
                "0.0.0.0:9",
                Some("c.example"),
                "10.0.0.1:7 localhost:8",
            ),
            ("011", Some(3), "127.0.0.1:7946", None, everyone),
        ];
        for (id, wanted, bind, advertise, others) in cases {
            let (_file, options) = options(Some(id));
            let plan = plan(&options).unwrap();
            assert_eq!(plan.wanted, wanted.map(NodeId), "{id}");
            assert_eq!(plan.bind.to_string(), bind, "{id}");
            assert_eq!(plan.may_change_port, advertise.is_none(), "{id}");
            assert_eq!(plan.advertise.as_deref(), advertise, "{id}");
            let peers: Vec<String> = plan.peers.iter().map(ToString::to_string).collect();
            assert_eq!(peers.join(" "), others, "{id}");
        }
    }

    #[test]
    fn an_unknown_name_lists_the_known_names() {
        let (_file, options) = options(Some("D"));
        let failure = plan(&options).unwrap_err();
        assert!(failure.message.contains("A, B, C"), "{failure}");
        let (_file, options) = self::options(None);
        assert_eq!(plan(&options).unwrap().wanted, None);
    }

    #[test]
    fn invalid_options_are_refused() {
        type Change = fn(&mut ServeOptions);
        let cases: [(&str, Change); 6] = [
            ("id 'x'", |o| o.id = Some("x".into())),
            ("--advertise", |o| o.peer_address = "0.0.0.0:1".parse().ok()),
            ("without a port", |o| o.advertise = Some("h:1".into())),
            ("rack", |o| o.rack = Some(String::new())),
            ("not in site", |o| {
                o.id = Some("3".into());
                o.site = "01xx".parse().ok();
            }),
            ("peers file", |o| o.peers_file = Some("/nowhere".into())),
        ];
        for (named, change) in cases {
            let mut options = ServeOptions::default();
            change(&mut options);
            let failure = plan(&options).unwrap_err();
            assert!(failure.message.contains(named), "{named}: {failure}");
            assert_eq!(failure.exit, Exit::Config);
        }
    }
}
