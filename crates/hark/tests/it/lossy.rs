//! A TCP proxy that loses responses, so a request takes effect without the client learning of it.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

/// Forwards connections to a node, and closes the connection instead of forwarding every `period`th response.
#[derive(Debug)]
pub(crate) struct LossyProxy {
    pub(crate) url: String,
    state: Arc<State>,
}

#[derive(Debug)]
struct State {
    node: SocketAddr,
    period: u64,
    answers: AtomicU64,
}

impl LossyProxy {
    pub(crate) fn to(node: &str, period: u64) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let state = Arc::new(State {
            node: node.parse().unwrap(),
            period,
            answers: AtomicU64::new(0),
        });
        let shared = Arc::clone(&state);
        // The threads are detached; each connection's threads exit when it closes.
        thread::spawn(move || {
            for client in listener.incoming() {
                let (client, state) = (client.unwrap(), Arc::clone(&shared));
                thread::spawn(move || state.carry(&client));
            }
        });
        Self { url, state }
    }

    pub(crate) fn lost(&self) -> u64 {
        self.state.answers.load(Ordering::SeqCst) / self.state.period
    }
}

impl State {
    fn carry(&self, client: &TcpStream) {
        let Ok(node) = TcpStream::connect(self.node) else {
            return;
        };
        thread::scope(|scope| {
            scope.spawn(|| copy(client, &node, || true));
            copy(&node, client, || !self.is_lost());
        });
    }

    fn is_lost(&self) -> bool {
        let answer = self.answers.fetch_add(1, Ordering::SeqCst) + 1;
        answer.is_multiple_of(self.period)
    }
}

/// Copies until either side closes or `is_retryable` returns false, then shuts down both sockets.
fn copy(mut from: &TcpStream, mut to: &TcpStream, is_retryable: impl Fn() -> bool) {
    let mut piece = vec![0; 1 << 16];
    while let Ok(length @ 1..) = from.read(&mut piece) {
        if !is_retryable() || to.write_all(&piece[..length]).is_err() {
            break;
        }
    }
    drop((from.shutdown(Shutdown::Both), to.shutdown(Shutdown::Both)));
}
