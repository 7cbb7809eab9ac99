//! An HTTP server for tests, on a free port of loopback.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};

use crate::Client;

/// A request that has not been answered yet. Dropping it closes its connection.
pub(crate) struct Exchange {
    /// The request line, followed by the headers.
    pub head: Vec<String>,
    stream: TcpStream,
}

impl Exchange {
    /// Sends a response. Each line in `headers` must end with CRLF.
    pub(crate) fn respond(mut self, status: u16, headers: &str, body: &str) {
        let response = format!("HTTP/1.1 {status} X\r\nconnection: close\r\n{headers}\r\n{body}");
        // The client may have given up.
        let _ = self.stream.write_all(response.as_bytes());
    }

    fn read(stream: TcpStream) -> Option<Self> {
        let mut reader = BufReader::new(&stream);
        let lines = reader.by_ref().lines().map_while(Result::ok);
        let head = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
        let length = (head.iter()).find_map(|it| it.strip_prefix("content-length: ")?.parse().ok());
        reader.read_exact(&mut vec![0; length.unwrap_or(0)]).ok()?;
        (!head.is_empty()).then_some(Self { head, stream })
    }
}

/// Passes each request to `handle`, except the health probes that a client sends whenever a response takes a second.
pub(crate) fn serve(mut handle: impl FnMut(Exchange) + Send + 'static) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for exchange in listener.incoming().flatten().filter_map(Exchange::read) {
            if exchange.head[0].contains("/healthz ") {
                exchange.respond(200, "", "");
            } else {
                handle(exchange);
            }
        }
    });
    address
}

pub(crate) fn client_of(servers: impl ToString) -> Client {
    Client::new(&servers.to_string().into()).unwrap()
}
