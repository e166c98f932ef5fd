//! The Unix socket, for local programs that run as the same user as the node.

use crate::{DescriptorSlot, Incoming, Listener, Pending, SharedListener};
use rustix::fs::{Mode, fchmod};
use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags, sendmsg};
use std::{
    fs,
    io::{self, IoSlice},
    mem::MaybeUninit,
    net::{Ipv4Addr, SocketAddr},
    os::fd::{AsFd, OwnedFd},
    os::unix::{fs::FileTypeExt, net::UnixStream},
    path::{Path, PathBuf},
    pin::Pin,
    task::{Context, Poll, ready},
};
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::{UnixListener, UnixSocket};

struct UnixAcceptor(UnixListener, PathBuf);

/// Listens on a Unix socket at `path`, replacing a stale socket file if there is one.
///
/// # Errors
/// Fails if another file or a live socket is at that path, or if the socket cannot be created.
pub fn listen_locally(path: &Path) -> io::Result<SharedListener> {
    let is_socket = fs::symlink_metadata(path).is_ok_and(|metadata| metadata.file_type().is_socket());
    if is_socket
        && UnixStream::connect(path).is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
    {
        fs::remove_file(path)?;
    }
    let socket = UnixSocket::new_stream()?;
    // Set the mode before `bind` creates the socket file, so that other users never have access to it.
    fchmod(&socket, Mode::RUSR | Mode::WUSR)?;
    socket.bind(path)?;
    Ok(SharedListener::new(Box::new(UnixAcceptor(socket.listen(super::BACKLOG)?, path.to_owned()))))
}

impl Listener for UnixAcceptor {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        Err(io::ErrorKind::AddrNotAvailable.into())
    }

    fn accept(&mut self) -> Pending<'_, io::Result<Incoming>> {
        Box::pin(async {
            let descriptors = DescriptorSlot::default();
            let stream =
                Box::new(LocalStream { socket: self.0.accept().await?.0, descriptors: descriptors.clone() });
            Ok(Incoming {
                descriptors: Some(descriptors),
                ..Incoming::plain(stream, (Ipv4Addr::LOCALHOST, 0).into())
            })
        })
    }
}

impl Drop for UnixAcceptor {
    fn drop(&mut self) {
        // If this fails, the next start replaces the stale file.
        let _ = fs::remove_file(&self.1);
    }
}

/// A connection that can pass file descriptors to its peer.
struct LocalStream {
    socket: tokio::net::UnixStream,
    descriptors: DescriptorSlot,
}

impl LocalStream {
    /// Writes some of `buffers`, and sends `descriptor` with their first byte.
    fn poll_send(
        &self,
        cx: &mut Context<'_>,
        buffers: &[IoSlice<'_>],
        descriptor: &OwnedFd,
    ) -> Poll<io::Result<usize>> {
        let descriptors = [descriptor.as_fd()];
        let send = || {
            let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
            let mut control = SendAncillaryBuffer::new(&mut space);
            control.push(SendAncillaryMessage::ScmRights(&descriptors));
            Ok(sendmsg(&self.socket, buffers, &mut control, SendFlags::NOSIGNAL)?)
        };
        loop {
            ready!(self.socket.poll_write_ready(cx))?;
            match self.socket.try_io(Interest::WRITABLE, send) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                sent => return Poll::Ready(sent),
            }
        }
    }
}

impl AsyncRead for LocalStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_read(cx, buffer)
    }
}

impl AsyncWrite for LocalStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &[u8]) -> Poll<io::Result<usize>> {
        if self.descriptors.is_occupied() {
            return self.poll_write_vectored(cx, &[IoSlice::new(buffer)]);
        }
        Pin::new(&mut self.socket).poll_write(cx, buffer)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffers: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let Some(descriptor) = self.descriptors.take() else {
            return Pin::new(&mut self.socket).poll_write_vectored(cx, buffers);
        };
        let sent = self.poll_send(cx, buffers, &descriptor);
        // A descriptor is sent only together with at least one byte.
        if !matches!(sent, Poll::Ready(Ok(1..))) {
            self.descriptors.attach(descriptor);
        }
        sent
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}
