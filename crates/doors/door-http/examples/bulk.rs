//! Measures NDJSON throughput: 1 KB messages over one connection, acknowledged once on disk.
//!
//! `cargo run --release -p door-http --example bulk -- 2000000000 8` (bytes, partitions). The client is a thread of the
//! same process that writes one prepared block repeatedly.

mod node;

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Instant;

use anyhow::Result;

const LINES_PER_BLOCK: usize = 1000;

#[tokio::main]
async fn main() -> Result<()> {
    let mut arguments = std::env::args().skip(1);
    let bytes: usize = arguments
        .next()
        .as_deref()
        .unwrap_or("1000000000")
        .parse()?;
    let partitions = arguments.next().as_deref().unwrap_or("8").parse()?;
    let data = tempfile::tempdir_in(".")?;
    let (_broker, address) = node::start(data.path(), partitions).await?;
    tokio::task::spawn_blocking(move || send(address, bytes)).await?
}

fn send(address: SocketAddr, bytes: usize) -> Result<()> {
    let line = format!("{{\"message\":\"{}\"}}\n", "x".repeat(1000));
    let block = line.repeat(LINES_PER_BLOCK);
    let blocks = (bytes / (1000 * LINES_PER_BLOCK)).max(1);
    let head = format!(
        "POST /topics/t/records HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\
         content-type: application/x-ndjson\r\ncontent-length: {}\r\n\r\n",
        blocks * block.len()
    );
    let mut stream = TcpStream::connect(address)?;
    let begun = Instant::now();
    stream.write_all(head.as_bytes())?;
    for _ in 0..blocks {
        stream.write_all(block.as_bytes())?;
    }
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    let took = begun.elapsed();
    let megabytes = (blocks * LINES_PER_BLOCK) as f64 / 1000.0;
    let mut stdout = std::io::stdout();
    writeln!(stdout, "{}", answer.lines().last().unwrap_or_default())?;
    writeln!(
        stdout,
        "{megabytes} MB in {took:?}: {:.0} MB/s",
        megabytes / took.as_secs_f64()
    )?;
    Ok(())
}
