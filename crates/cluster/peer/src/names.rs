//! DNS resolution on dedicated threads.
//!
//! The system resolver blocks for up to 30 seconds when no name server responds. That must not tie up the blocking
//! pool, which does disk I/O, so each lookup gets its own thread. Concurrent lookups of one name share a thread.

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, watch};
use tokio::time::timeout;

/// The limit on concurrent lookups.
const THREADS_MAX: usize = 64;
/// The limit on names whose last addresses are cached.
const REMEMBERED_MAX: usize = 4096;
/// The time that `connect` waits for a lookup before it falls back to cached addresses.
const PATIENCE_WITH_KNOWN: Duration = Duration::from_millis(500);

static NAMES: LazyLock<Names> = LazyLock::new(|| Names::new(THREADS_MAX, ask_system));

type Found = Result<Vec<SocketAddr>, String>;
/// The result of a lookup; `None` while it is pending.
type Asked = watch::Receiver<Option<Found>>;
type Ask = fn(&str) -> io::Result<Vec<SocketAddr>>;

/// Resolves `host:port` to at least one address.
///
/// There is no timeout. Dropping the future does not cancel the lookup, which other callers may share.
pub async fn look_up(host_and_port: &str) -> io::Result<Vec<SocketAddr>> {
    if let Ok(address) = host_and_port.parse() {
        return Ok(vec![address]);
    }
    NAMES.look_up(host_and_port).await
}

/// Connects to `host:port`. Falls back to the last known addresses if the lookup fails or is slow.
pub(crate) async fn connect(host_and_port: &str) -> io::Result<TcpStream> {
    if let Ok(address) = host_and_port.parse::<SocketAddr>() {
        return TcpStream::connect(address).await;
    }
    let addresses = NAMES.now_or_last(host_and_port).await?;
    TcpStream::connect(addresses.as_slice()).await
}

struct Names {
    ask: Ask,
    threads: Arc<Semaphore>,
    known: Arc<Mutex<Known>>,
}

#[derive(Default)]
struct Known {
    asked: BTreeMap<String, Asked>,
    last: BTreeMap<String, Vec<SocketAddr>>,
}

impl Names {
    fn new(threads: usize, ask: Ask) -> Self {
        Self {
            ask,
            threads: Arc::new(Semaphore::new(threads)),
            known: Arc::default(),
        }
    }

    async fn look_up(&self, name: &str) -> io::Result<Vec<SocketAddr>> {
        let mut asked = self.asked(name);
        let answer = match asked.wait_for(Option::is_some).await {
            Ok(answer) => answer.clone(),
            Err(_) => None,
        };
        let answer = answer.unwrap_or_else(|| Err("no thread for the look-up".to_owned()));
        answer.map_err(io::Error::other)
    }

    async fn now_or_last(&self, name: &str) -> io::Result<Vec<SocketAddr>> {
        let last = self.known.lock().last.get(name).cloned();
        let Some(last) = last else {
            return self.look_up(name).await;
        };
        match timeout(PATIENCE_WITH_KNOWN, self.look_up(name)).await {
            Ok(Ok(found)) => Ok(found),
            Ok(Err(_)) | Err(_) => Ok(last),
        }
    }

    /// Joins the pending lookup of `name`, or starts one.
    fn asked(&self, name: &str) -> Asked {
        let mut known = self.known.lock();
        if let Some(asked) = known.asked.get(name) {
            return asked.clone();
        }
        let (answer, asked) = watch::channel(None);
        known.asked.insert(name.to_owned(), asked.clone());
        drop(known);
        let (threads, known) = (Arc::clone(&self.threads), Arc::clone(&self.known));
        let (ask, name) = (self.ask, name.to_owned());
        tokio::spawn(async move {
            // The semaphore is never closed.
            let permit = threads.acquire_owned().await;
            let thread = std::thread::Builder::new().name("names".to_owned());
            let (key, of_thread) = (name.clone(), Arc::clone(&known));
            let started = thread.spawn(move || {
                let found = ask(&name).map_err(|error| error.to_string());
                of_thread.lock().answered(&name, &found);
                answer.send_replace(Some(found));
                drop(permit);
            });
            if started.is_err() {
                known.lock().asked.remove(&key);
            }
        });
        asked
    }
}

impl Known {
    fn answered(&mut self, name: &str, found: &Found) {
        self.asked.remove(name);
        if let Ok(found) = found
            && (self.last.len() < REMEMBERED_MAX || self.last.contains_key(name))
        {
            self.last.insert(name.to_owned(), found.clone());
        }
    }
}

fn ask_system(name: &str) -> io::Result<Vec<SocketAddr>> {
    let found: Vec<SocketAddr> = name.to_socket_addrs()?.collect();
    if found.is_empty() {
        return Err(io::Error::other("the name has no address"));
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

    use super::*;

    /// Makes lookups of names that start with `hangs` block.
    static HANGS: AtomicBool = AtomicBool::new(false);
    static CALLS: AtomicUsize = AtomicUsize::new(0);

    fn ask(name: &str) -> io::Result<Vec<SocketAddr>> {
        CALLS.fetch_add(1, Ordering::Relaxed);
        while name.starts_with("hangs") && HANGS.load(Ordering::Relaxed) {
            std::thread::park_timeout(Duration::from_millis(5));
        }
        match name {
            "unknown:1" => Err(io::Error::other("nobody knows it")),
            _ => Ok(vec![([10, 0, 0, 1], 1).into()]),
        }
    }

    #[tokio::test]
    async fn names_that_hang_take_few_threads_and_are_asked_once() {
        let names = Names::new(2, ask);
        let address = names.look_up("quick:1").await.unwrap();
        assert_eq!(address, ["10.0.0.1:1".parse().unwrap()]);
        let error = names.look_up("unknown:1").await.unwrap_err();
        assert_eq!(error.to_string(), "nobody knows it");

        HANGS.store(true, Ordering::Relaxed);
        let soon = Duration::from_millis(20);
        for name in ["hangs:1", "hangs:1", "hangs:2", "quick:1"] {
            let answer = timeout(soon, names.look_up(name)).await;
            assert!(
                answer.is_err(),
                "{name}: there are two threads, and both hang"
            );
        }
        let last = names.now_or_last("quick:1").await.unwrap();
        assert_eq!(last, address, "what it was last");
        assert_eq!(CALLS.load(Ordering::Relaxed), 4, "each name once");
        HANGS.store(false, Ordering::Relaxed);
        assert_eq!(names.look_up("hangs:2").await.unwrap(), address);
        assert_eq!(names.look_up("quick:1").await.unwrap(), address);
    }

    #[tokio::test]
    async fn numbers_are_not_looked_up() {
        let found = look_up("[::1]:7").await.unwrap();
        assert_eq!(found, ["[::1]:7".parse().unwrap()]);
        assert!(!look_up("localhost:7").await.unwrap().is_empty());
    }
}
