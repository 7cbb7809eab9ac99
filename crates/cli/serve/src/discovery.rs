//! `hark discovery`: a service through which new nodes find each other.
//!
//! A node registers when it starts without a cluster, and periodically once it is a member. The service stores the map
//! of nodes in a file, and pushes every change to all registered nodes. It does not monitor the nodes. Members keep
//! running, and can restart, without the service.
//!
//! **Losing the map does not create a second cluster.** A service that starts with an empty map cannot know whether a
//! cluster exists. Existing members register again within seconds. During that grace period the service marks its map
//! as incomplete, and new nodes wait.

mod node_map;
mod push;
mod registry;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use door_http::{HostName, Registry as _};
use futures_util::future::join_all;
use node::listen::{BoundPort, ListenAddress};
use serde_json::json;
use terminal::exit::{Failure, FailureContext as _, Outcome};
use terminal::list::{self, List};
use terminal::output::{Format, Out};
use terminal::stop::StopSignal;

use self::push::push;
use self::registry::FileRegistry;
use crate::exit_code::failure;
use crate::shorthands::HostAndPort;

/// Options of `hark discovery`.
#[derive(Debug, Args)]
pub struct DiscoveryArgs {
    #[command(flatten)]
    address: HostAndPort,
    /// Address to listen on; port 0 chooses a free port.
    #[arg(
        long,
        env = "HARK_DISCOVERY_LISTEN",
        value_name = "HOST:PORT",
        default_value = "127.0.0.1:7900"
    )]
    listen: ListenAddress,
    /// Host name that nodes use to reach the service; needed if it has a dot and is not an IP address. Can be repeated.
    #[arg(
        long,
        env = "HARK_DISCOVERY_ALLOW_HOST",
        value_name = "NAME",
        value_delimiter = ',',
        num_args = 1..
    )]
    allow_host: Vec<List<HostName>>,
    /// File that stores the list of nodes.
    #[arg(
        long,
        env = "HARK_DISCOVERY_FILE",
        value_name = "FILE",
        default_value = "hark-brokers.json"
    )]
    file: PathBuf,
}

pub fn run(args: &DiscoveryArgs, format: Format) -> Outcome {
    let listen = &args.address.apply(&args.listen)?;
    let hosts = list::elements(&args.allow_host);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .while_doing("start the runtime")?;

    runtime.block_on(async {
        let stop = StopSignal::new()?;
        let refused = |error: node::StartError| Failure::refused(error.to_string());
        let port = BoundPort::bind("listen", listen).await.map_err(refused)?;
        let local = port.local;
        let listeners = port.listen().map_err(failure)?;
        let registry = Arc::new(FileRegistry::open(args.file.clone())?);
        print_banner(args, listen, local, registry.map().brokers.len(), format)?;

        let http = hark_client::plain_http()
            .redirect(reqwest::redirect::Policy::none())
            .build()
            .while_doing("start the HTTP client")?;
        let pushing = tokio::spawn(push(registry.changes(), http));

        let own_name = listen.name().and_then(|name| name.parse().ok());
        let hosts = Vec::from_iter(hosts.into_iter().chain(own_name));
        let serve = |listener| {
            door_http::serve_discovery(listener, registry.clone(), &hosts, std::future::pending())
        };
        tokio::select! {
            _ = join_all(listeners.into_iter().map(serve)) => {}
            () = stop.received() => {}
        }

        pushing.abort();
        Ok(())
    })
}

/// Returns the command that starts a node with this service. A wildcard address is shown as the placeholder `HOST`.
pub fn start_command(listen: &ListenAddress, address: SocketAddr) -> String {
    let host = match (listen.name(), address.ip().is_unspecified()) {
        (Some(name), _) => format!("{name}:{}", address.port()),
        (None, true) => format!("HOST:{}", address.port()),
        (None, false) => address.to_string(),
    };
    format!("hark serve --discovery http://{host}")
}

fn print_banner(
    args: &DiscoveryArgs,
    listen: &ListenAddress,
    address: SocketAddr,
    brokers: usize,
    format: Format,
) -> Outcome {
    let text = format!(
        "Hark discovery on http://{address}, map in {} ({brokers} brokers)\n\nStart nodes with\n  {}",
        args.file.display(),
        start_command(listen, address)
    );
    let file = args.file.to_string_lossy();
    let answer = json!({"address": address.to_string(), "file": file, "brokers": brokers});
    Out::new(format)?.show_text(&answer, || text)
}
