//! The integration tests of `fencepost`. They form one binary, because each binary is slow to link.
#![allow(clippy::unwrap_used)]

mod architecture;
mod bad_input;
mod ci;
mod common;
mod described_systems;
mod docker;
mod docker_host;
mod elsewhere;
mod explain;
mod formats;
mod heal;
mod intake;
mod kits;
mod local;
mod local_host;
mod mangled;
mod measure;
mod member_replace;
mod own_files;
mod patterns;
mod reexec;
mod released;
mod schedules;
mod selftest;
mod servers;
mod settings;
mod setup;
mod swarm;
mod systems;
mod test_command;
mod test_gate;
mod tidy;
mod tutorial;
mod worker_check;
mod workers;
