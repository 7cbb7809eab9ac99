//! One node as a real process.

use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::time::{Duration, Instant};

use http_api::StatusAnswer;
use reqwest::{Client, Method, RequestBuilder};
use serde_json::Value;
use terminal::exit::{Failure, FailureContext as _, Outcome};
use tokio::time::sleep;

use crate::{Process, Program, Signal};

/// Timeout for a node to start or exit, and for a cluster to form.
pub(crate) const DEADLINE: Duration = Duration::from_secs(60);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The default of [`Node::poll_interval`]. It is short, because startup times are measured by polling.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// A `hark serve` process that keeps its directory and addresses across restarts. It is killed when dropped.
#[derive(Debug)]
pub struct Node {
    pub program: Program,
    pub data: PathBuf,
    pub http: SocketAddr,
    pub peer: SocketAddr,
    /// The file for standard output and error; see [`Process::start`].
    pub output: Option<PathBuf>,
    /// The value of `--failure-timeout`, or `None` for the default. It is added to the timeout of each request to the
    /// node.
    pub failure_timeout: Option<Duration>,
    /// The pause between two checks of the node's state.
    pub poll_interval: Duration,
    options: Vec<String>,
    process: Option<Process>,
    client: Client,
}

impl Node {
    pub fn new(program: Program, data: &Path, http: SocketAddr, peer: SocketAddr) -> Outcome<Self> {
        let client = hark_client::plain_http().build();
        Ok(Self {
            program,
            data: data.to_owned(),
            http,
            peer,
            output: None,
            failure_timeout: None,
            poll_interval: POLL_INTERVAL,
            options: Vec::new(),
            process: None,
            client: client.while_doing("start the HTTP client")?,
        })
    }

    /// Adds options of `hark serve`, which apply to all later starts of the node.
    pub fn options<S: Into<String>>(&mut self, options: impl IntoIterator<Item = S>) {
        self.options.extend(options.into_iter().map(Into::into));
    }

    pub fn join(&mut self, id: usize, peers: &str) {
        self.options(["--id", &format!("0d{id}"), "--peers", peers]);
    }

    pub fn command(&self) -> Command {
        let mut serve = self.program.serve(&self.data, self.http, self.peer);
        serve.args(&self.options);
        if let Some(timeout) = self.failure_timeout {
            // Use the environment variable, because the program may be an earlier release, which would refuse the
            // option.
            serve.env("HARK_FAILURE_TIMEOUT", format!("{}ms", timeout.as_millis()));
        }
        serve
    }

    pub fn url(&self) -> String {
        format!("http://{}", self.http)
    }

    /// Returns the process. Fails if the node was never started, or was stopped through this handle.
    pub fn process(&self) -> Outcome<&Process> {
        let process = self.process.as_ref();
        process.ok_or_else(|| Failure::failed("the node does not run"))
    }

    pub fn exit_status(&mut self) -> Option<ExitStatus> {
        self.process.as_mut()?.0.try_wait().ok()?
    }

    pub fn start(&mut self) -> Outcome {
        if self.process.is_some() {
            return Err(Failure::failed("the node runs already"));
        }
        self.process = Some(Process::start(&mut self.command(), self.output.as_deref())?);
        Ok(())
    }

    pub async fn ready(&mut self) -> Outcome {
        self.process()?;
        let started = Instant::now();
        loop {
            // Close the connection after the request, because a node with a low limit on open files needs every
            // connection slot for the test's clients.
            let request = self.request(Method::GET, "/readyz");
            if send(request.header("connection", "close")).await.is_ok() {
                return Ok(());
            }
            if let Some(status) = self.exit_status() {
                return Err(self.failure(&format!("ended with {status}")));
            }
            if started.elapsed() > DEADLINE {
                return Err(self.failure("did not become ready"));
            }
            sleep(self.poll_interval).await;
        }
    }

    pub async fn up(&mut self) -> Outcome {
        self.start()?;
        self.ready().await
    }

    /// Starts a process that is expected to fail, and returns its exit code and output.
    pub async fn refused(&mut self) -> Outcome<(i32, String)> {
        self.start()?;
        self.ends().await
    }

    /// Waits for the process to exit, and returns its exit code and output.
    pub async fn ends(&mut self) -> Outcome<(i32, String)> {
        self.process()?;
        let started = Instant::now();
        while started.elapsed() < DEADLINE {
            if let Some(status) = self.exit_status() {
                self.process = None;
                return Ok((status.code().unwrap_or(-1), self.printed()));
            }
            sleep(self.poll_interval).await;
        }
        Err(self.failure("did not end"))
    }

    pub fn kill(&mut self) {
        self.process = None;
    }

    /// Sends SIGTERM, and waits for exit code 0.
    pub async fn stop(&mut self) -> Outcome {
        self.signal(Signal::TERM)?;
        match self.ends().await? {
            (0, _) => Ok(()),
            (code, _) => Err(self.failure(&format!("stopped with {code}"))),
        }
    }

    pub fn signal(&self, signal: Signal) -> Outcome {
        self.process()?.signal(signal)
    }

    pub async fn status(&self) -> Outcome<StatusAnswer> {
        let text = send(self.request(Method::GET, "/status")).await?;
        serde_json::from_str(&text).while_doing("read the node's status")
    }

    pub async fn get(&self, target: &str) -> Outcome<Value> {
        self.ask(Method::GET, target, None).await
    }

    pub async fn post(&self, target: &str, body: Option<Value>) -> Outcome<Value> {
        self.ask(Method::POST, target, body).await
    }

    /// Sends a request, and returns the JSON response. Fails on an error status.
    pub async fn ask(&self, method: Method, target: &str, body: Option<Value>) -> Outcome<Value> {
        let mut request = self.request(method, target);
        if let Some(body) = body {
            request = request.json(&body);
        }
        // The health endpoints do not return JSON.
        Ok(serde_json::from_str(&send(request).await?).unwrap_or(Value::Null))
    }

    /// Returns the node's output from all its starts.
    pub fn printed(&self) -> String {
        let text = self.output.as_ref().map(std::fs::read_to_string);
        text.and_then(Result::ok).unwrap_or_default()
    }

    fn request(&self, method: Method, target: &str) -> RequestBuilder {
        let request = self.client.request(method, self.url() + target);
        request.timeout(REQUEST_TIMEOUT + self.failure_timeout.unwrap_or_default())
    }

    fn failure(&self, what: &str) -> Failure {
        Failure::failed(format!("the node {what}\n{}", self.printed()).trim_end())
    }
}

async fn send(request: RequestBuilder) -> Outcome<String> {
    let answer = request.send().await.while_doing("ask the node")?;
    let status = answer.status();
    let url = answer.url().clone();
    let text = answer.text().await.while_doing("read the node's answer")?;
    if status.is_success() {
        Ok(text)
    } else {
        Err(Failure::failed(format!("{url}: {status} {text}")))
    }
}

/// Returns loopback addresses that are free for both TCP and UDP.
pub fn free_addresses(count: usize) -> Outcome<Vec<SocketAddr>> {
    let mut taken = Vec::new();
    while taken.len() < count {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).while_doing("find a port")?;
        let address = listener.local_addr().while_doing("find a port")?;
        // Keep the sockets open until all ports are found, so that none repeats.
        if let Ok(socket) = UdpSocket::bind(address) {
            taken.push((address, listener, socket));
        }
    }
    Ok(taken.into_iter().map(|(address, ..)| address).collect())
}
