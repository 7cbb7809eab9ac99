//! The message types of the gRPC API, shared by the gRPC door and its clients.
//!
//! `generated/` is generated from `proto/` and committed, so that builds need no protobuf compiler. After changing a
//! `.proto` file, run `UPDATE_EXPECT=1 cargo test -p grpc-api`.

include!("generated/hark.v1.rs");

pub mod health {
    include!("generated/grpc.health.v1.rs");
}

pub mod reflection {
    include!("generated/grpc.reflection.v1.rs");
}

/// A `.proto` file, as served by reflection.
#[derive(Debug)]
pub struct SchemaFile {
    /// The path relative to `proto/`.
    pub name: &'static str,
    /// The fully qualified name of the service.
    pub service: &'static str,
    /// The fully qualified names of the service, its methods and the messages.
    pub symbols: &'static [&'static str],
    /// The encoded `FileDescriptorProto`.
    pub descriptor: &'static [u8],
}

/// All `.proto` files. None imports another.
pub const SCHEMA: &[SchemaFile] = &include!("generated/schema.rs");
