//! DNS resolution on dedicated threads.
//!
//! The system resolver blocks for up to 30 seconds when no name server responds. That must not tie up the blocking
//! pool, which does disk I/O, so each lookup gets its own thread. Concurrent lookups of one name share a thread.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, ToSocketAddrs as _};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use parking_lot::Mutex;
use sorted::SortedMap;
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, watch};
use tokio::time::timeout;

const THREADS_MAX: usize = 64;
const CACHED_NAMES_MAX: usize = 4096;
/// The time that `connect` waits for a lookup before it falls back to cached addresses.
const CACHED_LOOKUP_TIMEOUT: Duration = Duration::from_millis(500);

static RESOLVER: LazyLock<Resolver> =
    LazyLock::new(|| Resolver::new(THREADS_MAX, resolve_with_system));

type LookupResult = Result<Vec<SocketAddr>, String>;
/// The result of a lookup; `None` while it is pending.
type PendingLookup = watch::Receiver<Option<LookupResult>>;
type ResolveFn = fn(&str) -> io::Result<Vec<SocketAddr>>;

/// Resolves `host:port` to at least one address.
///
/// There is no timeout. Dropping the future does not cancel the lookup, which other callers may share.
pub async fn look_up(host_and_port: &str) -> io::Result<Vec<SocketAddr>> {
    if let Ok(address) = host_and_port.parse() {
        return Ok(vec![address]);
    }
    RESOLVER.look_up(host_and_port).await
}

/// Connects to `host:port`. Falls back to the last known addresses if the lookup fails or is slow.
pub(crate) async fn connect(host_and_port: &str) -> io::Result<TcpStream> {
    if let Ok(address) = host_and_port.parse::<SocketAddr>() {
        return TcpStream::connect(address).await;
    }
    let addresses = RESOLVER.look_up_or_cached(host_and_port).await?;
    TcpStream::connect(addresses.as_slice()).await
}

struct Resolver {
    resolve: ResolveFn,
    threads: Arc<Semaphore>,
    cache: Arc<Mutex<LookupCache>>,
}

#[derive(Default)]
struct LookupCache {
    pending: SortedMap<String, PendingLookup>,
    last: SortedMap<String, Vec<SocketAddr>>,
}

impl Resolver {
    fn new(threads: usize, resolve: ResolveFn) -> Self {
        Self {
            resolve,
            threads: Arc::new(Semaphore::new(threads)),
            cache: Arc::default(),
        }
    }

    async fn look_up(&self, name: &str) -> io::Result<Vec<SocketAddr>> {
        let mut pending = self.pending(name);
        let answer = match pending.wait_for(Option::is_some).await {
            Ok(answer) => answer.clone(),
            Err(_) => None,
        };
        let answer = answer.unwrap_or_else(|| Err("no thread for the look-up".to_owned()));
        answer.map_err(io::Error::other)
    }

    async fn look_up_or_cached(&self, name: &str) -> io::Result<Vec<SocketAddr>> {
        let last = self.cache.lock().last.get(name).cloned();
        let Some(last) = last else {
            return self.look_up(name).await;
        };
        match timeout(CACHED_LOOKUP_TIMEOUT, self.look_up(name)).await {
            Ok(Ok(found)) => Ok(found),
            Ok(Err(_)) | Err(_) => Ok(last),
        }
    }

    fn pending(&self, name: &str) -> PendingLookup {
        let mut cache = self.cache.lock();
        if let Some(pending) = cache.pending.get(name) {
            return pending.clone();
        }
        let (answer, pending) = watch::channel(None);
        cache.pending.insert(name.to_owned(), pending.clone());
        drop(cache);

        let threads = Arc::clone(&self.threads);
        let cache = Arc::clone(&self.cache);
        let resolve = self.resolve;
        let name = name.to_owned();
        tasks::spawn(async move {
            // The semaphore is never closed.
            let permit = threads.acquire_owned().await;

            let thread = std::thread::Builder::new().name("names".to_owned());
            let key = name.clone();
            let thread_cache = Arc::clone(&cache);
            let started = thread.spawn(move || {
                let found = resolve(&name).map_err(|error| error.to_string());
                thread_cache.lock().answered(&name, &found);
                answer.send_replace(Some(found));
                drop(permit);
            });
            if started.is_err() {
                cache.lock().pending.remove(&key);
            }
        });

        pending
    }
}

impl LookupCache {
    fn answered(&mut self, name: &str, found: &LookupResult) {
        self.pending.remove(name);
        if let Ok(found) = found
            && (self.last.len() < CACHED_NAMES_MAX || self.last.contains_key(name))
        {
            self.last.insert(name.to_owned(), found.clone());
        }
    }
}

fn resolve_with_system(name: &str) -> io::Result<Vec<SocketAddr>> {
    let found = name.to_socket_addrs().map(Vec::from_iter);
    let found = found.or_else(|error| loopback_for(name).map(|it| vec![it]).ok_or(error))?;
    if found.is_empty() {
        return Err(io::Error::other("the name has no address"));
    }
    Ok(found)
}

/// Resolves `localhost:PORT` to the loopback address (RFC 6761, section 6.3). The system resolver cannot do that if
/// `/etc/hosts` is missing.
fn loopback_for(name: &str) -> Option<SocketAddr> {
    let (host, port) = name.rsplit_once(':')?;
    let address = (Ipv4Addr::LOCALHOST, port.parse().ok()?);
    host.eq_ignore_ascii_case("localhost")
        .then(|| address.into())
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

    use super::*;

    /// Makes lookups of names that start with `hangs` block.
    static HANGS: AtomicBool = AtomicBool::new(false);
    static CALLS: AtomicUsize = AtomicUsize::new(0);

    fn resolve(name: &str) -> io::Result<Vec<SocketAddr>> {
        CALLS.fetch_add(1, Ordering::Relaxed);
        while name.starts_with("hangs") && HANGS.load(Ordering::Relaxed) {
            std::thread::park_timeout(Duration::from_millis(5));
        }
        match name {
            "unknown:1" => Err(io::Error::other("unknown")),
            _ => Ok(vec![([10, 0, 0, 1], 1).into()]),
        }
    }

    #[tokio::test]
    async fn hanging_lookups_are_shared_and_use_bounded_threads() {
        let names = Resolver::new(2, resolve);
        let address = names.look_up("quick:1").await.unwrap();
        assert_eq!(address, ["10.0.0.1:1".parse().unwrap()]);
        let error = names.look_up("unknown:1").await.unwrap_err();
        assert_eq!(error.to_string(), "unknown");

        HANGS.store(true, Ordering::Relaxed);
        let soon = Duration::from_millis(20);
        for name in ["hangs:1", "hangs:1", "hangs:2", "quick:1"] {
            let answer = timeout(soon, names.look_up(name)).await;
            assert!(
                answer.is_err(),
                "{name}: there are two threads, and both hang"
            );
        }
        let last = names.look_up_or_cached("quick:1").await.unwrap();
        assert_eq!(last, address, "the cached address");
        let calls = || CALLS.load(Ordering::Relaxed);
        test_support::eventually("both threads run", Duration::from_secs(60), || calls() >= 4);
        assert_eq!(calls(), 4, "each name once");
        HANGS.store(false, Ordering::Relaxed);
        assert_eq!(names.look_up("hangs:2").await.unwrap(), address);
        assert_eq!(names.look_up("quick:1").await.unwrap(), address);
    }

    #[tokio::test]
    async fn ip_addresses_need_no_lookup() {
        let found = look_up("[::1]:7").await.unwrap();
        assert_eq!(found, ["[::1]:7".parse().unwrap()]);
    }

    #[tokio::test]
    async fn localhost_needs_no_hosts_file() {
        assert!(!look_up("localhost:7").await.unwrap().is_empty());
        assert_eq!(loopback_for("LocalHost:7"), "127.0.0.1:7".parse().ok());
        assert_eq!(loopback_for("localhost.example:7"), None);
    }
}
