//! Generates `proto/generated/` from the `.proto` files, which hold the small part of etcd's API
//! that Fencepost uses. Run it after you edit one of them:
//!
//!     cargo run --manifest-path workloads/proto/generator/Cargo.toml

use std::error::Error;
use std::fs;
use std::path::Path;

const SOURCES: [&str; 2] = ["etcd.proto", "lock.proto"];

fn main() -> Result<(), Box<dyn Error>> {
    let proto = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let generated = proto.join("generated");

    tonic_prost_build::configure()
        .build_server(false)
        .out_dir(&generated)
        .compile_fds(protox::compile(SOURCES, [&proto])?)?;

    // A test compares this checksum with the sources, and so needs no protocol compiler.
    let mut checksum = crc32fast::Hasher::new();
    for source in SOURCES {
        checksum.update(&fs::read(proto.join(source))?);
    }
    fs::write(
        generated.join("sources.crc32"),
        format!("{:08x}\n", checksum.finalize()),
    )?;

    Ok(())
}
