//! `hark discovery`: runs the service from which starting nodes learn their peers' addresses.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::Args;
use door_http::HostName;
use node::ListenAddress;
use serde_json::json;
use terminal::context::Settings;
use terminal::exit::Outcome;
use terminal::output::{Format, Out};

#[derive(Debug, Args)]
pub(crate) struct DiscoveryArgs {
    /// Address to listen on; port 0 chooses a free port.
    #[arg(
        long,
        env = "HARK_DISCOVERY_LISTEN",
        value_name = "HOST:PORT",
        default_value = "127.0.0.1:7900"
    )]
    pub listen: ListenAddress,
    /// Host name that nodes use to reach the service; needed if it has a dot and is not an IP address. Can be repeated.
    #[arg(
        long,
        env = "HARK_DISCOVERY_ALLOW_HOST",
        value_name = "NAME",
        value_delimiter = ','
    )]
    pub allow_host: Vec<HostName>,
    /// File that stores the list of nodes.
    #[arg(
        long,
        env = "HARK_DISCOVERY_FILE",
        value_name = "FILE",
        default_value = "hark-brokers.json"
    )]
    pub file: PathBuf,
}

/// Serves until the process is signalled to stop.
pub(crate) fn run(args: DiscoveryArgs, settings: &Settings) -> Outcome {
    let ready = |address, brokers| print_banner(&args, address, brokers, settings.format);
    node::discovery::serve(&args.listen, &args.file, &args.allow_host, &ready)
}

/// Returns the command that starts a node with this service. A wildcard listen address becomes the placeholder `HOST`.
fn start(listen: &ListenAddress, address: SocketAddr) -> String {
    let host = match (listen.name(), address.ip().is_unspecified()) {
        (Some(name), _) => format!("{name}:{}", address.port()),
        (None, true) => format!("HOST:{}", address.port()),
        (None, false) => address.to_string(),
    };
    format!("hark serve --discovery http://{host}")
}

fn print_banner(
    args: &DiscoveryArgs,
    address: SocketAddr,
    brokers: usize,
    format: Format,
) -> Outcome {
    let mut out = Out::new(format)?;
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
            start(&args.listen, address)
        ))?,
    }
    out.flush()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::printed::assert_works;

    #[test]
    fn the_printed_command_has_the_address_of_the_service() {
        let cases = [
            ("0.0.0.0:7900", "HOST:7900"),
            ("[::]:7900", "HOST:7900"),
            ("10.0.0.1:7900", "10.0.0.1:7900"),
        ];
        for (address, expected) in cases {
            let line = start(&address.parse().unwrap(), address.parse().unwrap());
            assert!(line.ends_with(&format!("http://{expected}")), "{line}");
            assert_works(&line);
        }
    }
}
