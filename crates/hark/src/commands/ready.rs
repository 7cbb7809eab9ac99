//! `hark ready`: whether one node serves, for health checks and for scripts that restart nodes.

use std::time::Duration;

use clap::Args;
use clap::builder::BoolishValueParser;
use hark_client::{Access, CallError, Client, Request};
use http_api::HealthAnswer;
use node::{ListenAddress, ProcessPorts};
use terminal::access::AccessOptions;
use terminal::context::{SERVER_DEFAULT, SERVER_DEFAULT_WITH_TLS, Settings, block_on};
use terminal::exit::{Exit, Failure, Outcome};
use terminal::output::{Format, Out};
use terminal::units::Span;
use tokio::time::{Instant, sleep};

const ANSWER_MAX: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(100);

/// Options of `hark ready`.
#[derive(Debug, Args)]
pub(crate) struct ReadyArgs {
    /// Also require that the node's copies are in sync, so that the next node may be restarted.
    #[arg(long, env = "HARK_READY_IN_SYNC", value_parser = BoolishValueParser::new())]
    in_sync: bool,
    /// Ask again until the node is ready, for at most this time.
    #[arg(long, short, env = "HARK_READY_TIMEOUT", value_name = "DURATION")]
    timeout: Option<Span>,
    /// Ask the node that listens on this address, unless --server names another [default: that of
    /// `hark serve` with the same settings].
    #[arg(long, env = "HARK_HTTP", value_name = "HOST:PORT")]
    http: Option<ListenAddress>,
    /// Ask the node with this process id, whatever its port and certificate are (Linux; as its user
    /// or as root).
    #[arg(long, env = "HARK_READY_PID", value_name = "PID")]
    pid: Option<u32>,
}

/// The node to ask.
enum Target {
    Server(Client),
    /// The node of the settings, by its URLs without and with TLS.
    Own([String; 2]),
    Process(u32),
}

/// Asks, and answers with the exit code. `http` is the address in the settings file.
pub(crate) fn run(args: &ReadyArgs, settings: &Settings, http: Option<&ListenAddress>) -> Outcome {
    // Servers that are named for all commands may be other nodes.
    let own = args.http.as_ref().or(http);
    let defaults = [SERVER_DEFAULT, SERVER_DEFAULT_WITH_TLS];
    let target = match (args.pid, &settings.server_on_command_line, own) {
        (Some(pid), ..) => Target::Process(pid),
        (None, None, Some(own)) => Target::Own([false, true].map(|it| own.local_url(it))),
        (None, None, None) if defaults.contains(&settings.server.exposed()) => {
            Target::Own(defaults.map(str::to_owned))
        }
        _ => Target::Server(Client::with_access(
            &settings.server,
            without_login(&settings.access),
        )?),
    };
    let mut out = Out::new(settings.format)?;
    block_on(Box::pin(async {
        let answer = wait(&target, args).await?;
        match (out.format, &*answer.status) {
            (Format::Json, _) => out.json(&answer)?,
            (Format::Table, "ok") => out.line("ready")?,
            (Format::Table, health) => out.line(&format!("ready, but {health}"))?,
        }
        out.flush()
    }))
}

/// The question needs no login, and a token file may not exist before the node has started.
fn without_login(options: &AccessOptions) -> Access {
    Access {
        authorities: options.ca.clone(),
        ..Access::default()
    }
}

async fn wait(target: &Target, args: &ReadyArgs) -> Outcome<HealthAnswer> {
    let begun = Instant::now();
    loop {
        let answer = match target {
            Target::Server(client) => ask(client, args.in_sync).await,
            Target::Own(urls) => ask_own(urls, args.in_sync).await?,
            Target::Process(pid) => ask_process(*pid, args.in_sync).await?,
        };
        let error = match answer {
            Ok(answer) => return Ok(answer),
            Err(error) => error,
        };
        match args.timeout {
            Some(most) if error.is_retryable() && begun.elapsed() < most.0 => sleep(PAUSE).await,
            Some(most) if error.is_retryable() => {
                let why = format!("not ready after {most}: {error}");
                return Err(Failure::new(Exit::Timeout, why));
            }
            _ => return Err(error.into()),
        }
    }
}

/// Fails if the process is no node; the inner result is the node's answer.
async fn ask_process(pid: u32, in_sync: bool) -> Outcome<Result<HealthAnswer, CallError>> {
    let ports = ProcessPorts::of(pid).map_err(|error| {
        let why = format!("cannot find the ports of process {pid}: {error}");
        Failure::new(Exit::NotFound, why)
    })?;
    let Some(&address) = ports.clients.first() else {
        let why = format!("process {pid} does not listen for clients yet");
        return Ok(Err(CallError::Unreachable(why.into())));
    };
    ask_own(
        &[false, true].map(|it| node::local_url(address, it)),
        in_sync,
    )
    .await
}

/// Asks without TLS, and with it if the node requires that.
async fn ask_own(
    [plain, secure]: &[String; 2],
    in_sync: bool,
) -> Outcome<Result<HealthAnswer, CallError>> {
    let client = |url: &str| {
        // A certificate seldom names the address on which its node listens, and the request holds no secret.
        let access = Access {
            accepts_any_certificate: true,
            ..Access::default()
        };
        Client::with_access(&url.into(), access)
    };
    Ok(match ask(&client(plain)?, in_sync).await {
        Err(error) if error.code() == Some(model::ErrorCode::TlsRequired) => {
            ask(&client(secure)?, in_sync).await
        }
        answer => answer,
    })
}

async fn ask(client: &Client, in_sync: bool) -> Result<HealthAnswer, CallError> {
    let request = || Request::get(&["readyz"]).with_timeout(ANSWER_MAX);
    let asked = request().query_opt("in_sync", in_sync.then_some(true));
    match client.ask(&asked).await {
        // An earlier release can only say that it is ready.
        Err(error) if error.code() == Some(model::ErrorCode::InvalidQuery) => {
            client.ask(&request()).await
        }
        answer => answer,
    }
}
