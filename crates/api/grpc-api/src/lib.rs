//! The messages of the gRPC interface, for the door and for clients.
//!
//! `generated/` is made from `proto/`, and committed so that a build needs no compiler for those files. After changing one,
//! run `UPDATE_EXPECT=1 cargo test -p grpc-api`.

include!("generated/hark.v1.rs");

/// The standard health protocol.
pub mod health {
    include!("generated/grpc.health.v1.rs");
}

/// The standard reflection protocol.
pub mod reflection {
    include!("generated/grpc.reflection.v1.rs");
}

/// A `.proto` file, as reflection gives it out.
#[derive(Debug)]
pub struct SchemaFile {
    /// Its path below `proto/`.
    pub name: &'static str,
    /// The full name of its service.
    pub service: &'static str,
    /// The full names of its services, methods and messages.
    pub symbols: &'static [&'static str],
    /// Its `FileDescriptorProto`.
    pub descriptor: &'static [u8],
}

/// All files. None imports another.
pub const SCHEMA: &[SchemaFile] = &include!("generated/schema.rs");
