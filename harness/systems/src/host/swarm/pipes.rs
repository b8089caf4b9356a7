//! Forwards the standard input and output of a worker on a swarm over a network connection, so that
//! the controller can talk to it as to a local child process.

use std::io;
use std::os::fd::OwnedFd;

use fencepost_nemesis::Reason;
use fencepost_nemesis::far::Wire;
use tokio::io::{AsyncWriteExt, copy, sink, split};
use tokio::process::{ChildStdin, ChildStdout};

/// Creates a pipe whose ends have the types of a child's stdin and stdout.
pub(crate) fn pipe() -> io::Result<(ChildStdin, ChildStdout)> {
    let (read, write) = io::pipe()?;
    Ok((
        ChildStdin::from_std(OwnedFd::from(write).into())?,
        ChildStdout::from_std(OwnedFd::from(read).into())?,
    ))
}

/// Copies data in both directions, until each has reached its end.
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
            // Drain the input. Closing with unread data would reset the connection, and lose a dead
            // worker's last lines.
            Err(e) if e.kind() == io::ErrorKind::BrokenPipe => copy(&mut comes, &mut sink()).await,
            ended => ended,
        }
    };
    let (out, back) = tokio::join!(out, back);
    Ok(back.and(out)?)
}
