//! Forwards the standard input and output of a worker on a swarm over a network connection, so that
//! the controller can talk to it as to a local child process.

use std::io;
use std::os::fd::OwnedFd;

use fencepost_nemesis::Reason;
use fencepost_nemesis::far::Wire;
use tokio::io::{AsyncWriteExt, copy, sink, split};
use tokio::process::{ChildStdin, ChildStdout};

/// Both ends of a new pipe, as if a child were between them.
pub(crate) fn pipe() -> io::Result<(ChildStdin, ChildStdout)> {
    let (read, write) = io::pipe()?;
    Ok((
        ChildStdin::from_std(OwnedFd::from(write).into())?,
        ChildStdout::from_std(OwnedFd::from(read).into())?,
    ))
}

/// Copies both ways, each to its own end.
pub(crate) async fn carry(
    wire: Wire,
    mut from: ChildStdout,
    mut to: ChildStdin,
) -> Result<(), Reason> {
    let (mut comes, mut goes) = split(wire.into_stream());
    let out = async move {
        copy(&mut from, &mut goes).await?;
        goes.shutdown().await
    };
    let back = async move {
        match copy(&mut comes, &mut to).await {
            // Closed with something unread, the connection would be reset, and a dead worker's last
            // lines lost.
            Err(e) if e.kind() == io::ErrorKind::BrokenPipe => copy(&mut comes, &mut sink()).await,
            ended => ended,
        }
    };
    let (out, back) = tokio::join!(out, back);
    Ok(back.and(out)?)
}
