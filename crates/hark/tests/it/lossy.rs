//! A TCP proxy that loses responses, so a request takes effect without the client learning of it.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;

/// Forwards connections to a node, and closes the connection instead of forwarding some receipts.
///
/// Other responses do not count, because a client on a busy machine gives up on optional requests.
#[derive(Debug)]
pub(crate) struct LossyProxy {
    pub(crate) url: String,
    state: Arc<State>,
}

#[derive(Debug)]
struct State {
    node: SocketAddr,
    /// Selects the receipts to lose by their number, from 1.
    loses: fn(u64) -> bool,
    receipts: AtomicU64,
}

impl LossyProxy {
    pub(crate) fn to(node: &str, loses: fn(u64) -> bool) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let state = Arc::new(State {
            node: node.parse().unwrap(),
            loses,
            receipts: AtomicU64::new(0),
        });
        let shared = Arc::clone(&state);
        // The threads are detached; each connection's threads exit when it closes.
        thread::spawn(move || {
            for client in listener.incoming() {
                let client = client.unwrap();
                let state = Arc::clone(&shared);
                thread::spawn(move || state.carry(&client));
            }
        });
        Self { url, state }
    }

    pub(crate) fn lost(&self) -> usize {
        let numbers = 1..=self.state.receipts.load(Ordering::SeqCst);
        numbers.filter(|it| (self.state.loses)(*it)).count()
    }
}

impl State {
    fn carry(&self, client: &TcpStream) {
        let Ok(node) = TcpStream::connect(self.node) else {
            return;
        };
        let awaits_receipt = AtomicBool::new(false);
        let note_request = |piece: &[u8]| {
            awaits_receipt.fetch_or(begins_publish(piece), Ordering::SeqCst);
            true
        };
        let passes = |_: &[u8]| !(awaits_receipt.swap(false, Ordering::SeqCst) && self.is_lost());
        thread::scope(|scope| {
            scope.spawn(|| copy(client, &node, note_request));
            copy(&node, client, passes);
        });
    }

    fn is_lost(&self) -> bool {
        (self.loses)(self.receipts.fetch_add(1, Ordering::SeqCst) + 1)
    }
}

fn begins_publish(piece: &[u8]) -> bool {
    let line = piece
        .split(|byte| *byte == b'\n')
        .next()
        .unwrap_or_default();
    line.starts_with(b"POST ") && String::from_utf8_lossy(line).contains("/batches")
}

/// Copies until either side closes or `passes` returns false, then shuts down both sockets.
fn copy(mut from: &TcpStream, mut to: &TcpStream, passes: impl Fn(&[u8]) -> bool) {
    let mut piece = vec![0; 1 << 16];
    while let Ok(length @ 1..) = from.read(&mut piece) {
        if !passes(&piece[..length]) || to.write_all(&piece[..length]).is_err() {
            break;
        }
    }
    drop((from.shutdown(Shutdown::Both), to.shutdown(Shutdown::Both)));
}
