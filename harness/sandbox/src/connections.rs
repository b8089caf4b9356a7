//! Shows where a traced program tries to connect, so that a refusal can be explained.

use std::net::{IpAddr, SocketAddr};
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;
use std::{fmt, io};

use nix::errno::Errno;
use procfs::net::TcpState;
use procfs::process::Process;

use crate::threads::{SystemCall, read_memory};

/// Something that a program has tried to reach.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Destination {
    Address(SocketAddr),
    /// A host name that it has looked up.
    Name(String),
    Socket(PathBuf),
}

impl fmt::Display for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Destination::Address(address) => address.fmt(f),
            Destination::Name(name) => name.fmt(f),
            Destination::Socket(path) => path.display().fmt(f),
        }
    }
}

/// Makes each `connect` of this process and its descendants stop for the tracer. It is safe to call
/// between fork and exec.
pub(crate) fn report_to_tracer() -> io::Result<()> {
    let instruction = |code: u32, k: u32, if_unequal: u8| libc::sock_filter {
        code: code as u16,
        jt: 0,
        jf: if_unequal,
        k,
    };
    let mut filter = [
        // The number of the call is the first word of the filter's input.
        instruction(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 0, 0),
        instruction(libc::BPF_JMP | libc::BPF_JEQ, libc::SYS_connect as u32, 1),
        instruction(libc::BPF_RET, libc::SECCOMP_RET_TRACE, 0),
        instruction(libc::BPF_RET, libc::SECCOMP_RET_ALLOW, 0),
    ];
    let program = libc::sock_fprog {
        len: filter.len() as u16,
        filter: filter.as_mut_ptr(),
    };

    // SAFETY: the program outlives the call. The flag keeps the processor from slowing down.
    let result = unsafe {
        libc::syscall(
            libc::SYS_seccomp,
            libc::SECCOMP_SET_MODE_FILTER,
            libc::SECCOMP_FILTER_FLAG_SPEC_ALLOW,
            &raw const program,
        )
    };
    Ok(Errno::result(result).map(drop)?)
}

/// The destination of the `connect` at which `thread` has stopped.
pub(crate) fn destination(thread: i32) -> Option<Destination> {
    let [_, address, length, ..] = SystemCall::of(thread)?.arguments;
    let mut bytes = vec![0; (length as usize).min(size_of::<libc::sockaddr_storage>())];
    read_memory(thread, address, &mut bytes)?;

    let (family, rest) = bytes.split_first_chunk()?;
    let ip = match i32::from(u16::from_ne_bytes(*family)) {
        libc::AF_INET => IpAddr::from(*rest.get(2..)?.first_chunk::<4>()?),
        libc::AF_INET6 => IpAddr::from(*rest.get(6..)?.first_chunk::<16>()?),
        libc::AF_UNIX => {
            let path = rest.split(|byte| *byte == 0).next()?;
            return Some(Destination::Socket(
                std::ffi::OsStr::from_bytes(path).into(),
            ));
        }
        _ => return None,
    };
    let port = u16::from_be_bytes(*rest.first_chunk()?);
    Some(Destination::Address((ip.to_canonical(), port).into()))
}

/// Whether something listens on this port in the network of `thread`.
pub(crate) fn has_listener(thread: i32, port: u16) -> bool {
    Process::new(thread).is_ok_and(|process| {
        let mut sockets = [process.tcp(), process.tcp6()]
            .into_iter()
            .flatten()
            .flatten();
        sockets
            .any(|socket| socket.state == TcpState::Listen && socket.local_address.port() == port)
    })
}
