//! Generates the code from `proto/`, and compares it with the committed one.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::fs;
use std::path::Path;

use prost::Message as _;
use protox::prost_reflect::prost_types::FileDescriptorProto;

const FILES: [&str; 3] = [
    "hark/v1/hark.proto",
    "grpc/health/v1/health.proto",
    "grpc/reflection/v1/reflection.proto",
];

#[test]
fn the_generated_code_is_current() {
    let generated = tempfile::tempdir().unwrap();
    let committed = Path::new("src/generated");
    generate(generated.path());
    for entry in fs::read_dir(generated.path()).unwrap().map(Result::unwrap) {
        let bytes = fs::read(entry.path()).unwrap();
        let path = committed.join(entry.file_name());
        if std::env::var_os("UPDATE_EXPECT").is_some() {
            fs::write(&path, &bytes).unwrap();
        }
        let advice = "is out of date: run `UPDATE_EXPECT=1 cargo test -p grpc-api`";
        assert!(
            fs::read(&path).unwrap() == bytes,
            "{} {advice}",
            path.display()
        );
    }
}

fn generate(to: &Path) {
    let files = protox::compile(FILES, ["../../../proto"]).unwrap();
    let entries: String = files.file.iter().map(|file| entry(file, to)).collect();
    let schema = format!("// This file is @generated.\n[\n{entries}]\n");
    fs::write(to.join("schema.rs"), schema).unwrap();
    let mut config = prost_build::Config::new();
    config.out_dir(to).bytes(["."]).compile_fds(files).unwrap();
}

/// Writes a file's descriptor into `to`, and returns the source code of its `SCHEMA` entry.
fn entry(file: &FileDescriptorProto, to: &Path) -> String {
    let name = file.name();
    let package = file.package();
    assert!(
        file.dependency.is_empty(),
        "{name}: reflection expects no import"
    );
    let [service] = &file.service[..] else {
        panic!("{name}: reflection expects one service");
    };
    let mut file = file.clone();
    // Keep only source locations with comments, which `grpcurl describe` shows.
    let locations = &mut file.source_code_info.as_mut().unwrap().location;
    locations.retain(|location| location.leading_comments.is_some());
    fs::write(to.join(format!("{package}.bin")), file.encode_to_vec()).unwrap();

    let own = format!("{package}.{}", service.name());
    let methods = service
        .method
        .iter()
        .map(|it| format!("{own}.{}", it.name()));
    let messages = file
        .message_type
        .iter()
        .map(|it| format!("{package}.{}", it.name()));
    let symbols = [own.clone()].into_iter().chain(methods).chain(messages);
    let symbols: String = symbols.map(|it| format!("            {it:?},\n")).collect();
    format!(
        "    SchemaFile {{\n        name: {name:?},\n        service: {own:?},\n        symbols: &[\n{symbols}        ],\n        \
         descriptor: include_bytes!(\"{package}.bin\"),\n    }},\n"
    )
}
