//! A blocking socket for the netlink families whose messages start with a header of four bytes.

use netlink_packet_core::NLM_F_REQUEST;
use rtnetlink::sys::Socket;

use super::wire::{DONE, ERROR, messages, put_message};
use super::{Error, Result};

#[derive(Debug)]
pub(super) struct BlockingSocket(Socket);

impl BlockingSocket {
    /// Opens a socket in the calling thread's namespace.
    pub(super) fn open(operation: &str, protocol: libc::c_int) -> Result<Self> {
        let socket = Socket::new(protocol).and_then(|socket| socket.bind_auto().map(|_| socket));
        socket.map(Self).map_err(|source| Error::io(operation, source))
    }

    /// Sends one request; `each` gets the first byte of the header, and the attributes, of each answer.
    pub(super) fn request(
        &self,
        operation: &str,
        kind: u16,
        flags: u16,
        body: &[u8],
        mut each: impl FnMut(u8, &[u8]),
    ) -> Result<()> {
        let failed = |source| Error::io(operation, source);
        let mut request = Vec::new();
        put_message(&mut request, kind, NLM_F_REQUEST | flags, body);
        self.0.send(&request, 0).map_err(failed)?;

        let mut buffer = vec![0; 1 << 16];
        loop {
            let length = self.0.recv(&mut buffer, 0).map_err(failed)?;
            for message in messages(&buffer[..length]) {
                match (message.kind, message.errno(), message.body) {
                    (DONE, ..) | (ERROR, None | Some(0), _) => return Ok(()),
                    (ERROR, Some(errno), _) => return Err(failed(std::io::Error::from_raw_os_error(errno))),
                    (_, _, [family, _, _, _, attributes @ ..]) => each(*family, attributes),
                    _ => {}
                }
            }
        }
    }
}
