//! `hark discovery`: keeps the map of brokers for nodes that start.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use door_http::{HostName, Registry as _};
use serde_json::json;
use terminal::exit::{Exit, Failure, Outcome, While as _};
use terminal::output::{Format, Out};
use terminal::stop::StopSignal;
use tokio::net::TcpListener;

use super::serve::http_address;
use crate::config::Settings;
use crate::discovery::{FileRegistry, push};

/// Options of `hark discovery`.
#[derive(Debug, Args)]
pub(crate) struct DiscoveryArgs {
    /// Address to listen on; port 0 chooses a free port.
    #[arg(
        long,
        env = "HARK_DISCOVERY_LISTEN",
        value_name = "ADDR",
        default_value = "127.0.0.1:7900",
        value_parser = http_address
    )]
    pub listen: SocketAddr,
    /// Host name by which nodes call the service, if it has a dot and is not an IP address; can be repeated.
    #[arg(
        long,
        env = "HARK_DISCOVERY_ALLOW_HOST",
        value_name = "NAME",
        value_delimiter = ','
    )]
    pub allow_host: Vec<HostName>,
    /// File for the map of nodes.
    #[arg(
        long,
        env = "HARK_DISCOVERY_FILE",
        value_name = "FILE",
        default_value = "hark-brokers.json"
    )]
    pub file: PathBuf,
}

/// Serves until it is told to stop.
pub(crate) fn run(args: DiscoveryArgs, settings: &Settings) -> Outcome {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .while_doing("start the runtime")?;
    runtime.block_on(live(args, settings.format))
}

async fn live(args: DiscoveryArgs, format: Format) -> Outcome {
    let stop = StopSignal::new()?;
    let listener = TcpListener::bind(args.listen).await.map_err(|error| {
        let why = format!("cannot listen on --listen {}: {error}", args.listen);
        Failure::new(Exit::Refused, why)
    })?;
    let registry = Arc::new(FileRegistry::open(args.file.clone())?);
    let address = listener.local_addr()?;
    say(&args, address, &registry, format)?;
    let http = reqwest::Client::builder()
        .no_proxy()
        .redirect(reqwest::redirect::Policy::none())
        .build()
        .while_doing("start the HTTP client")?;
    let pushing = tokio::spawn(push(registry.changes(), http));
    door_http::serve_discovery(listener, registry, &args.allow_host, stop.received()).await;
    pushing.abort();
    Ok(())
}

/// The command that starts a node. That the service listens on every address does not say where others find it.
fn start(address: SocketAddr) -> String {
    let host = match address.ip().is_unspecified() {
        true => format!("HOST:{}", address.port()),
        false => address.to_string(),
    };
    format!("hark serve --discovery http://{host}")
}

fn say(
    args: &DiscoveryArgs,
    address: SocketAddr,
    registry: &FileRegistry,
    format: Format,
) -> Outcome {
    let mut out = Out::new(format)?;
    let brokers = registry.map().brokers.len();
    match format {
        Format::Json => out.json(&json!({
            "address": address.to_string(),
            "file": args.file,
            "brokers": brokers,
        }))?,
        Format::Table => out.line(&format!(
            "Hark discovery on http://{address}, map in {} ({brokers} brokers)\n\n\
             Start nodes with\n  {}",
            args.file.display(),
            start(address)
        ))?,
    }
    out.flush()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::printed::assert_works;

    #[test]
    fn the_command_that_is_printed_leads_here() {
        let cases = [
            ("0.0.0.0:7900", "HOST:7900"),
            ("[::]:7900", "HOST:7900"),
            ("10.0.0.1:7900", "10.0.0.1:7900"),
        ];
        for (address, expected) in cases {
            let line = start(address.parse().unwrap());
            assert!(line.ends_with(&format!("http://{expected}")), "{line}");
            assert_works(&line);
        }
    }
}
