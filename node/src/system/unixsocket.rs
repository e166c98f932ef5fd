//! The Unix socket, for programs of the node's own user on its machine.

use crate::io::{Incoming, Listener, Peer, SharedListener};
use predis_raft::Pending;
use rustix::fs::{Mode, fchmod};
use std::{
    fs, io,
    net::{Ipv4Addr, SocketAddr},
    os::unix::{fs::FileTypeExt, net::UnixStream},
    path::{Path, PathBuf},
};
use tokio::net::{UnixListener, UnixSocket};

struct Accepting(UnixListener, PathBuf);

/// Listens at a path, in place of a socket that nobody listens on any more.
///
/// # Errors
/// When something else is there, or the path cannot be made.
pub fn listen_locally(path: &Path) -> io::Result<SharedListener> {
    let is_socket = fs::symlink_metadata(path).is_ok_and(|there| there.file_type().is_socket());
    if is_socket
        && UnixStream::connect(path).is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
    {
        fs::remove_file(path)?;
    }
    let socket = UnixSocket::new_stream()?;
    // The file takes the socket's mode, so there is no moment in which it is open to others.
    fchmod(&socket, Mode::RUSR | Mode::WUSR)?;
    socket.bind(path)?;
    Ok(SharedListener::new(Box::new(Accepting(socket.listen(super::BACKLOG)?, path.to_owned()))))
}

impl Listener for Accepting {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        Err(io::ErrorKind::AddrNotAvailable.into())
    }

    fn accept(&mut self) -> Pending<'_, io::Result<Incoming>> {
        Box::pin(async {
            let stream = Box::new(self.0.accept().await?.0);
            Ok(Incoming { stream, addr: (Ipv4Addr::LOCALHOST, 0).into(), peer: Peer::Local })
        })
    }
}

impl Drop for Accepting {
    fn drop(&mut self) {
        // One that is left is replaced at the next start.
        let _ = fs::remove_file(&self.1);
    }
}
