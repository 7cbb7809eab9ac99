//! Builds the [`ClusterPlan`] from the options and the peers file.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use hark_client::url::UrlText;
use http_api::{PEER_PORT_DEFAULT, PeerAddress};
use model::{NodeId, Site};
use node::{BindSource, ClusterPlan, ListenAddress, PeersEntry, discovery};
use reqwest::Url;
use terminal::exit::{Failure, FailureContext as _, Outcome};
use terminal::list;
use user_input::peers_file::{PeersFile, without_brackets};

use crate::ServeOptions;

const RACK_BYTES_MAX: usize = 64;

pub(super) fn plan(options: &ServeOptions) -> Outcome<ClusterPlan> {
    let file = options
        .peers_file
        .as_deref()
        .map(PeersFile::read)
        .transpose()?;
    let (wanted, entry) = identity(options, file.as_ref())?;

    let own = entry.as_ref().map(|entry| &entry.address);
    let advertise = options
        .advertise
        .as_deref()
        .map(without_brackets)
        .or_else(|| own.map(PeerAddress::host));
    check_advertised(advertise, options.peer_address.as_ref())?;
    check_rack(options.rack.as_deref())?;
    let is_id_tentative = entry.is_some() && !file.as_ref().is_some_and(PeersFile::names_are_ids);
    check_site(options.site, wanted.filter(|_| !is_id_tentative))?;

    let mut peers = list::elements(&options.peers);
    if peers.is_empty() && !options.peers.is_empty() {
        return Err(Failure::config(
            "peers: the list is empty; write HOST:PORT, or leave it out for a single node",
        ));
    }
    peers.iter().try_for_each(check_peer)?;
    let of_file = file.iter().flat_map(PeersFile::addresses);
    peers.extend(of_file.filter(|it| Some(*it) != own).cloned());
    check_edge(options, &peers)?;

    let (bind, bind_source) = peer_bind(options, own, advertise, &peers);
    Ok(ClusterPlan {
        wanted,
        is_id_tentative,
        site: options.site.unwrap_or(Site::EVERYWHERE),
        peers,
        discovery: options.discovery.as_ref().map(discovery).transpose()?,
        bootstrap: options.bootstrap,
        is_edge: options.edge,
        is_invited_to_cluster: options.is_invited_to_cluster,
        bind,
        bind_source,
        advertise: advertise.map(str::to_owned),
        entry,
        rack: options.rack.clone(),
        directory: options.cluster_dir.clone(),
    })
}

pub(crate) fn discovery(url: &UrlText) -> Outcome<discovery::DiscoveryClient> {
    let wrong = |why: &str| Failure::config(format!("discovery '{url}': {why}"));
    redact::check_login(url.exposed()).map_err(wrong)?;
    let text = match url.exposed() {
        text if text.contains("://") => text.to_owned(),
        text => format!("http://{text}"),
    };
    let parsed = Url::parse(&text).map_err(|error| wrong(&error.to_string()))?;
    if parsed.scheme() != "http" {
        return Err(wrong("write http://HOST:PORT"));
    }
    discovery::DiscoveryClient::new(parsed, hark_client::plain_http())
        .while_doing("start the HTTP client")
}

/// Resolves `--id`, first as a name in the peers file and then as a number.
fn identity(
    options: &ServeOptions,
    file: Option<&PeersFile>,
) -> Outcome<(Option<NodeId>, Option<PeersEntry>)> {
    let is_listed = |name: &&str| file.is_some_and(|it| it.node(it.spelling(name)).is_some());
    let name = options.node_name.as_deref().filter(is_listed);
    // If `--id` is not given, `--node-name` selects the node's entry in the peers file. Otherwise the node would not
    // know its own address, and would wait for itself as a peer. This does not apply to an edge node, or to a node with
    // `--peer-address`.
    let name = name.filter(|_| options.peer_address.is_none() && !options.edge);
    let Some(text) = options.id.as_deref().or(name) else {
        return Ok((None, None));
    };

    let text = file.map_or(text, |file| file.spelling(text));
    if let (Some(file), Some(path)) = (file, &options.peers_file)
        && let Some((id, address)) = file.node(text)
    {
        let others = file.entries().filter(|(name, _)| *name != text);
        let others = Vec::from_iter(others.map(|(name, it)| (name.to_owned(), it.clone())));
        let twin = others.iter().find(|(_, other)| other == address);
        if let (Some((twin, _)), None) = (twin, &options.peer_address) {
            return Err(Failure::config(format!(
                "peers file {}: '{text}' and '{twin}' both have the address {address}; give each node its own",
                path.display()
            )));
        }

        let entry = PeersEntry {
            file: path.clone(),
            name: text.to_owned(),
            address: address.clone(),
            others,
        };
        return Ok((Some(id), Some(entry)));
    }

    let names = file.map_or_else(String::new, |file| {
        format!("; the names in the peers file are {}", file.names())
    });
    match text.parse() {
        Ok(id) => Ok((Some(id), None)),
        Err(error) => Err(Failure::config(format!("id '{text}': {error}{names}"))),
    }
}

/// Chooses the address of the peer port. `own` is the node's address in the peers file.
fn peer_bind(
    options: &ServeOptions,
    own: Option<&PeerAddress>,
    advertise: Option<&str>,
    peers: &[PeerAddress],
) -> (ListenAddress, BindSource) {
    if options.edge {
        let any_port = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        return (ListenAddress::Ip(any_port), BindSource::Default);
    }
    if let Some(given) = &options.peer_address {
        return (given.clone(), BindSource::PeerAddress);
    }
    if let Some(own) = own {
        return (listen_address(own), BindSource::PeersFile);
    }

    let port = options.peer_port.unwrap_or(PEER_PORT_DEFAULT);
    let advertised = advertise.and_then(|host| PeerAddress::new(host, port));
    let public = advertised.clone().filter(|it| !it.is_loopback());
    // A node with `--cluster-dir` listens on its advertised address even if it has no peers, because other nodes may
    // join it later.
    if let Some(public) = public.filter(|_| options.cluster_dir.is_some()) {
        let listed = Vec::from_iter(peers.iter().filter(|it| it.host() == public.host()));
        let own = match listed[..] {
            // If exactly one peer has the advertised host, that entry is this node, and gives the peer port. With
            // `--port`, several nodes may share this machine, so the entry may be another node.
            [only] if options.address.port.is_none() => only,
            _ => &public,
        };
        return (listen_address(own), BindSource::Advertise);
    }

    let loopback = advertised
        .filter(PeerAddress::is_loopback)
        .and_then(|it| it.literal())
        .unwrap_or_else(|| (Ipv4Addr::LOCALHOST, port).into());
    (ListenAddress::Ip(loopback), BindSource::Default)
}

/// Derives a listen address from an advertised one. A host name other than `localhost` binds all interfaces.
fn listen_address(advertised: &PeerAddress) -> ListenAddress {
    let ip = match advertised.literal() {
        Some(literal) => literal.ip(),
        None if advertised.is_loopback() => IpAddr::V4(Ipv4Addr::LOCALHOST),
        None => IpAddr::V4(Ipv4Addr::UNSPECIFIED),
    };
    ListenAddress::Ip(SocketAddr::new(ip, advertised.port()))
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

fn check_peer(peer: &PeerAddress) -> Outcome {
    let why = match peer.host() {
        path if path.ends_with(".json") => {
            format!("'{path}' is a file, not a host; write --peers-file {path}")
        }
        port if port.parse::<u16>().is_ok() => {
            format!("'{port}' is a port without a host; write localhost:{port}")
        }
        _ => return Ok(()),
    };
    Err(Failure::config(format!("peers: {why}")))
}

fn check_edge(options: &ServeOptions, peers: &[PeerAddress]) -> Outcome {
    let why = if !options.edge {
        return Ok(());
    } else if options.bootstrap {
        "an edge node founds no cluster; leave out --bootstrap"
    } else if options.discovery.is_some() {
        "an edge node does not use --discovery; name the hubs with --peers"
    } else if peers.is_empty() {
        "there are no peers; name the hubs that this node connects to, with --peers HOST:PORT"
    } else {
        return Ok(());
    };
    Err(Failure::config(format!("edge: {why}")))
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
        (Some(site), Some(id)) if !site.contains(id) => Err(Failure::config(format!(
            "id {id} is not in site {site}; leave out one of them"
        ))),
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
            let is_default = plan.bind_source == BindSource::Default;
            assert_eq!(is_default, advertise.is_none(), "{id}");
            assert_eq!(plan.advertise.as_deref(), advertise, "{id}");
            let peers: Vec<String> = plan.peers.iter().map(ToString::to_string).collect();
            assert_eq!(peers.join(" "), others, "{id}");
        }
    }

    #[test]
    fn a_protected_node_listens_where_it_advertises() {
        // `--advertise`, `--peers`, whether there is a `--cluster-dir`, and the address to listen on.
        let cases = [
            ("192.0.2.1", "192.0.2.1:1 b:2", true, "192.0.2.1:1"),
            ("[2001:db8::1]", "b:2", true, "[2001:db8::1]:7946"),
            ("a", "b:2", true, "0.0.0.0:7946"),
            ("a", "b:2", false, "127.0.0.1:7946"),
            ("a", "", true, "0.0.0.0:7946"),
            ("localhost", "b:2", true, "127.0.0.1:7946"),
            ("127.0.0.4", "b:2", false, "127.0.0.4:7946"),
        ];
        for (advertise, peers, is_protected, bind) in cases {
            let options = ServeOptions {
                advertise: Some(advertise.to_owned()),
                peers: list::words(peers).map(|it| it.parse().unwrap()).collect(),
                cluster_dir: is_protected.then(|| "keys".into()),
                ..ServeOptions::default()
            };
            assert_eq!(plan(&options).unwrap().bind.to_string(), bind, "{peers}");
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
        let cases: [(&str, Change); 7] = [
            ("list is empty", |o| o.peers = vec![" ".parse().unwrap()]),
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
