//! `hark ready`: checks one node's readiness, for health checks and rolling restarts.

use std::time::Duration;

use clap::Args;
use clap::builder::BoolishValueParser;
use hark_client::{Access, CallError, Client, Request};
use http_api::HealthAnswer;
use node::ListenAddress;
use serve::ListeningPorts;
use terminal::context::{SERVER_DEFAULT, SERVER_DEFAULT_WITH_TLS, block_on};
use terminal::exit::{Failure, Outcome};
use terminal::output::Out;
use terminal::units::Span;
use tokio::time::{Instant, sleep};
use user_input::access::AccessOptions;
use user_input::settings::Settings;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug, Args)]
pub(crate) struct ReadyArgs {
    /// Also require the node's replicas to be in sync, so that the next node can be restarted safely.
    #[arg(long, env = "HARK_READY_IN_SYNC", value_parser = BoolishValueParser::new())]
    in_sync: bool,
    /// Retry until the node is ready, for at most this long.
    #[arg(long, short, env = "HARK_READY_TIMEOUT", value_name = "DURATION")]
    timeout: Option<Span>,
    /// Check the node that listens on this address, unless --server is given [default: the address of `hark serve` with
    /// the same settings].
    #[arg(long, env = "HARK_HTTP", value_name = "HOST:PORT")]
    http: Option<ListenAddress>,
    /// Check the node with this process id, whatever its port and certificate (Linux only; run as the node's user or as
    /// root).
    #[arg(long, env = "HARK_READY_PID", value_name = "PID")]
    pid: Option<u32>,
}

enum ProbeTarget {
    Server(Client),
    /// The local node from the settings: its plaintext URL and its TLS URL.
    Own([String; 2]),
    Process(u32),
}

/// Runs the check. `http` is the listen address from the settings file.
pub(crate) fn run(args: &ReadyArgs, settings: &Settings, http: Option<&ListenAddress>) -> Outcome {
    // A server from the environment or the settings file may be another node, so the local address takes precedence.
    let own = args.http.as_ref().or(http);
    let defaults = [SERVER_DEFAULT, SERVER_DEFAULT_WITH_TLS];
    let target = match (args.pid, &settings.server_on_command_line, own) {
        (Some(pid), ..) => ProbeTarget::Process(pid),
        (None, None, Some(own)) => ProbeTarget::Own([false, true].map(|it| own.local_url(it))),
        (None, None, None) if defaults.contains(&settings.server.exposed()) => {
            ProbeTarget::Own(defaults.map(str::to_owned))
        }
        _ => ProbeTarget::Server(Client::with_access(
            &settings.server,
            without_login(&settings.access),
        )?),
    };
    let mut out = Out::new(settings.format)?;
    block_on(Box::pin(async {
        let answer = wait(&target, args).await?;
        out.show_text(&answer, || match &*answer.status {
            "ok" => "ready".to_owned(),
            health => format!("ready, but {health}"),
        })
    }))
}

/// Drops the credentials: `/readyz` needs no login, and the token file may not exist until the node has started.
fn without_login(options: &AccessOptions) -> Access {
    Access {
        authorities: options.ca.clone(),
        ..Access::default()
    }
}

async fn wait(target: &ProbeTarget, args: &ReadyArgs) -> Outcome<HealthAnswer> {
    let begun = Instant::now();
    loop {
        let answer = match target {
            ProbeTarget::Server(client) => probe(client, args.in_sync).await,
            ProbeTarget::Own(urls) => probe_local(urls, args.in_sync).await?,
            ProbeTarget::Process(pid) => probe_process(*pid, args.in_sync).await?,
        };
        let error = match answer {
            Ok(answer) => return Ok(answer),
            Err(error) => error,
        };
        match args.timeout {
            Some(most) if error.is_retryable() && begun.elapsed() < most.0 => {
                sleep(RETRY_INTERVAL).await;
            }
            Some(most) if error.is_retryable() => {
                let why = format!("not ready after {most}: {error}");
                return Err(Failure::timeout(why));
            }
            _ => return Err(error.into()),
        }
    }
}

/// Probes the node with this process id. The outer error means that the process cannot be inspected.
async fn probe_process(pid: u32, in_sync: bool) -> Outcome<Result<HealthAnswer, CallError>> {
    let ports = ListeningPorts::of(pid).map_err(|error| {
        let why = format!("cannot find the ports of process {pid}: {error}");
        Failure::not_found(why)
    })?;
    let mut first_error = None;
    for address in ports.clients {
        let urls = [false, true].map(|it| node::local_url(address, it));
        match probe_local(&urls, in_sync).await? {
            // An error without a code may come from a Kafka or MQTT port, which closes the connection without an HTTP
            // response. So try the next port.
            Err(error) if error.code().is_none() => first_error = first_error.or(Some(error)),
            answer => return Ok(answer),
        }
    }
    Ok(Err(first_error.unwrap_or_else(|| {
        let why = format!("process {pid} does not listen for clients yet");
        CallError::Unreachable(why.into())
    })))
}

/// Probes the local node in plaintext, then over TLS if the node requires it.
async fn probe_local(
    [plain, secure]: &[String; 2],
    in_sync: bool,
) -> Outcome<Result<HealthAnswer, CallError>> {
    let client = |url: &str| {
        // Accept any certificate: a certificate rarely covers the listen address, and the request contains no secret.
        let access = Access {
            accepts_any_certificate: true,
            ..Access::default()
        };
        Client::with_access(&url.into(), access)
    };
    Ok(match probe(&client(plain)?, in_sync).await {
        Err(error) if error.code() == Some(model::ErrorCode::TlsRequired) => {
            probe(&client(secure)?, in_sync).await
        }
        answer => answer,
    })
}

async fn probe(client: &Client, in_sync: bool) -> Result<HealthAnswer, CallError> {
    let request = || Request::get(&["readyz"]).with_timeout(REQUEST_TIMEOUT);
    let asked = request().query_opt("in_sync", in_sync.then_some(true));
    match client.ask(&asked).await {
        // Earlier releases reject the parameter `in_sync`, so retry without it.
        Err(error) if error.code() == Some(model::ErrorCode::InvalidQuery) => {
            client.ask(&request()).await
        }
        answer => answer,
    }
}
