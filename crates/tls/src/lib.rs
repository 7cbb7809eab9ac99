//! TLS between clients and nodes, in versions 1.2 and 1.3. Nodes among themselves use `peer`.

mod certificate;
mod client;
mod files;
mod server;
mod verifier;

use std::sync::Arc;

use rustls::crypto::CryptoProvider;

pub use certificate::Subject;
pub use client::{Trust, client_config, explain};
pub use files::{Identity, TlsError};
pub use server::{ServerFiles, ServerTls};

fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}
