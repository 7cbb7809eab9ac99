//! One node as a real process.

use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::time::{Duration, Instant};

use http_api::StatusAnswer;
use reqwest::{Client, Method, RequestBuilder};
use serde_json::Value;
use terminal::exit::{Failure, Outcome, While as _};
use tokio::time::sleep;

use crate::{Process, Program, Signal};

/// How long a node may take to start or to end, and a cluster to form.
pub(crate) const DEADLINE: Duration = Duration::from_secs(60);
/// The longest wait for one answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// Between two checks. Short, because start times are measured with it.
const POLL_EVERY: Duration = Duration::from_millis(2);

/// A `hark serve` that keeps its directory and its addresses over restarts; killed when dropped.
#[derive(Debug)]
pub struct Node {
    /// What is started.
    pub program: Program,
    /// Its data directory.
    pub data: PathBuf,
    /// Where clients reach it.
    pub http: SocketAddr,
    /// Where other nodes reach it.
    pub peer: SocketAddr,
    /// The file for what it prints, see [`Process::start`].
    pub output: Option<PathBuf>,
    options: Vec<String>,
    process: Option<Process>,
    client: Client,
}

impl Node {
    /// A node that does not run yet.
    pub fn new(program: Program, data: &Path, http: SocketAddr, peer: SocketAddr) -> Outcome<Self> {
        let client = hark_client::plain_http().timeout(ANSWER_TIMEOUT).build();
        Ok(Self {
            program,
            data: data.to_owned(),
            http,
            peer,
            output: None,
            options: Vec::new(),
            process: None,
            client: client.while_doing("start the HTTP client")?,
        })
    }

    /// Adds options for its next starts.
    pub fn options<S: Into<String>>(&mut self, options: impl IntoIterator<Item = S>) {
        self.options.extend(options.into_iter().map(Into::into));
    }

    /// Gives it an id, and the peer addresses of its cluster, separated by commas.
    pub fn join(&mut self, id: usize, peers: &str) {
        self.options(["--id", &format!("0d{id}"), "--peers", peers]);
    }

    /// The command that starts it.
    pub fn command(&self) -> Command {
        let mut serve = self.program.command();
        serve
            .arg("serve")
            .arg("--data")
            .arg(&self.data)
            .args(["--http", &self.http.to_string()])
            .args(["--peer-address", &self.peer.to_string()])
            .args(&self.options);
        serve
    }

    /// Where clients reach it.
    pub fn url(&self) -> String {
        format!("http://{}", self.http)
    }

    /// Its process, unless it was not started, or was ended from here.
    pub fn process(&self) -> Outcome<&Process> {
        let process = self.process.as_ref();
        process.ok_or_else(|| Failure::failed("the node does not run"))
    }

    /// How its process has ended by itself, if it has.
    pub fn exit_status(&mut self) -> Option<ExitStatus> {
        self.process.as_mut()?.0.try_wait().ok()?
    }

    /// Starts the process and does not wait for it.
    pub fn start(&mut self) -> Outcome {
        if self.process.is_some() {
            return Err(Failure::failed("the node runs already"));
        }
        self.process = Some(Process::start(&mut self.command(), self.output.as_deref())?);
        Ok(())
    }

    /// Waits until it serves.
    pub async fn ready(&mut self) -> Outcome {
        self.process()?;
        let started = Instant::now();
        loop {
            // A node that may open few files needs all its connections for its clients.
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
            sleep(POLL_EVERY).await;
        }
    }

    /// Starts the process and waits until it serves.
    pub async fn up(&mut self) -> Outcome {
        self.start()?;
        self.ready().await
    }

    /// Starts a process that is expected to be refused; see [`Self::ends`].
    pub async fn refused(&mut self) -> Outcome<(i32, String)> {
        self.start()?;
        self.ends().await
    }

    /// Waits until the process ends by itself: its exit code and all that it printed.
    pub async fn ends(&mut self) -> Outcome<(i32, String)> {
        self.process()?;
        let started = Instant::now();
        while started.elapsed() < DEADLINE {
            if let Some(status) = self.exit_status() {
                self.process = None;
                return Ok((status.code().unwrap_or(-1), self.printed()));
            }
            sleep(POLL_EVERY).await;
        }
        Err(self.failure("did not end"))
    }

    /// Ends it at once, as a crash would.
    pub fn kill(&mut self) {
        self.process = None;
    }

    /// Shuts it down cleanly, and waits for that.
    pub async fn stop(&mut self) -> Outcome {
        self.signal(Signal::TERM)?;
        match self.ends().await? {
            (0, _) => Ok(()),
            (code, _) => Err(self.failure(&format!("stopped with {code}"))),
        }
    }

    /// Sends a signal to its process.
    pub fn signal(&self, signal: Signal) -> Outcome {
        self.process()?.signal(signal)
    }

    /// `GET /status`.
    pub async fn status(&self) -> Outcome<StatusAnswer> {
        let text = send(self.request(Method::GET, "/status")).await?;
        serde_json::from_str(&text).while_doing("read the node's status")
    }

    /// A request without a body; the answer, which must be a success.
    pub async fn get(&self, target: &str) -> Outcome<Value> {
        self.ask(Method::GET, target, None).await
    }

    /// A request with a body of JSON, or none; the answer, which must be a success.
    pub async fn post(&self, target: &str, body: Option<Value>) -> Outcome<Value> {
        self.ask(Method::POST, target, body).await
    }

    /// Any request; the answer, which must be a success.
    pub async fn ask(&self, method: Method, target: &str, body: Option<Value>) -> Outcome<Value> {
        let mut request = self.request(method, target);
        if let Some(body) = body {
            request = request.json(&body);
        }
        // Health has no JSON.
        Ok(serde_json::from_str(&send(request).await?).unwrap_or(Value::Null))
    }

    /// What it has printed to its output file, over all its starts.
    pub fn printed(&self) -> String {
        let text = self.output.as_ref().map(std::fs::read_to_string);
        text.and_then(Result::ok).unwrap_or_default()
    }

    fn request(&self, method: Method, target: &str) -> RequestBuilder {
        self.client.request(method, self.url() + target)
    }

    fn failure(&self, what: &str) -> Failure {
        Failure::failed(format!("the node {what}\n{}", self.printed()).trim_end())
    }
}

async fn send(request: RequestBuilder) -> Outcome<String> {
    let answer = request.send().await.while_doing("ask the node")?;
    let (status, url) = (answer.status(), answer.url().clone());
    let text = answer.text().await.while_doing("read the node's answer")?;
    match status.is_success() {
        true => Ok(text),
        false => Err(Failure::failed(format!("{url}: {status} {text}"))),
    }
}

/// Loopback addresses that are free for TCP and UDP.
pub fn free_addresses(count: usize) -> Outcome<Vec<SocketAddr>> {
    let mut taken = Vec::new();
    while taken.len() < count {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).while_doing("find a port")?;
        let address = listener.local_addr().while_doing("find a port")?;
        // All are held until all are found.
        if let Ok(socket) = UdpSocket::bind(address) {
            taken.push((address, listener, socket));
        }
    }
    Ok(taken.into_iter().map(|(address, ..)| address).collect())
}
