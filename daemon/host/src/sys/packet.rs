//! Raw Ethernet frames out of one device, and ARP or neighbor solicitations into one.

use std::io;
use std::os::fd::AsRawFd;

use socket2::{Domain, Protocol, SockFilter, Socket, Type};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// A socket that sends frames out of the devices of the namespace it was
/// opened in. It receives nothing.
#[derive(Debug)]
pub struct PacketSocket(Socket);

impl PacketSocket {
    /// Opens a socket in the calling thread's namespace.
    ///
    /// # Errors
    /// As the `socket` system call (needs CAP_NET_RAW).
    pub fn open() -> io::Result<Self> {
        // Protocol 0: nothing is queued on the socket.
        Ok(Self(Socket::new(Domain::PACKET, Type::RAW, Some(Protocol::from(0)))?))
    }

    /// Sends one complete Ethernet frame out of device `index`.
    ///
    /// # Errors
    /// As `sendto`; `EINVAL` for a frame without a whole header.
    pub fn send(&self, index: u32, frame: &[u8]) -> io::Result<()> {
        let (Some(destination), Some(&[high, low])) = (frame.get(..6), frame.get(12..14)) else {
            return Err(io::Error::from_raw_os_error(libc::EINVAL));
        };
        // SAFETY: `sockaddr_ll` is plain old data; all-zero is a valid value.
        let mut address: libc::sockaddr_ll = unsafe { std::mem::zeroed() };
        address.sll_family = libc::AF_PACKET as u16;
        address.sll_protocol = u16::from_be_bytes([high, low]).to_be();
        address.sll_ifindex = i32::try_from(index).map_err(|_| io::Error::from_raw_os_error(libc::EINVAL))?;
        address.sll_halen = 6;
        address.sll_addr[..6].copy_from_slice(destination);
        // SAFETY: frame and address outlive the call, and their lengths are given.
        let sent = unsafe {
            libc::sendto(
                self.0.as_raw_fd(),
                frame.as_ptr().cast(),
                frame.len(),
                libc::MSG_DONTWAIT,
                std::ptr::from_ref(&address).cast(),
                size_of::<libc::sockaddr_ll>() as libc::socklen_t,
            )
        };
        if sent < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
    }
}

/// A socket that sends frames out of one device and receives the ARP messages
/// that come in by it. Never blocks.
#[derive(Debug)]
pub struct ArpSocket {
    socket: Socket,
    sender: PacketSocket,
    index: u32,
}

impl AsRawFd for ArpSocket {
    fn as_raw_fd(&self) -> std::os::fd::RawFd {
        self.socket.as_raw_fd()
    }
}

impl ArpSocket {
    /// Opens a socket for device `index` of the calling thread's namespace.
    ///
    /// # Errors
    /// As the `socket` and `bind` system calls (needs CAP_NET_RAW).
    pub fn open(index: u32) -> io::Result<Self> {
        Self::bind(index, libc::ETH_P_ARP, &[])
    }

    /// Opens one for the ARP requests, or the neighbor solicitations, that the device itself could answer.
    ///
    /// # Errors
    /// As [`Self::open`].
    pub fn for_requests(index: u32, ipv6: bool) -> io::Result<Self> {
        Self::for_type(index, ipv6, if ipv6 { 135 } else { 1 })
    }

    /// Opens one for the ARP replies, or the neighbor advertisements, that the device itself receives.
    ///
    /// # Errors
    /// As [`Self::open`].
    pub fn for_replies(index: u32, ipv6: bool) -> io::Result<Self> {
        Self::for_type(index, ipv6, if ipv6 { 136 } else { 2 })
    }

    fn for_type(index: u32, ipv6: bool, kind: u32) -> io::Result<Self> {
        // The next header and the ICMPv6 type, or the ARP operation.
        let (protocol, bytes): (_, &[(u32, u32)]) =
            if ipv6 { (libc::ETH_P_IPV6, &[(20, 58), (54, kind)]) } else { (libc::ETH_P_ARP, &[(21, kind)]) };
        let op = |code: u32, skip: (u8, u8), value| SockFilter::new(code as u16, skip.0, skip.1, value);
        let (jump, accept) = (libc::BPF_JMP | libc::BPF_JEQ, |length| op(libc::BPF_RET, (0, 0), length));
        // Frames of other VLANs have this packet type too.
        let packet_type = (libc::SKF_AD_OFF + libc::SKF_AD_PKTTYPE) as u32;
        let mut filter = vec![
            op(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, (0, 0), packet_type),
            op(jump, (0, 1), libc::PACKET_OTHERHOST.into()),
            accept(0),
        ];
        for (offset, value) in bytes {
            filter.extend([
                op(libc::BPF_LD | libc::BPF_B | libc::BPF_ABS, (0, 0), *offset),
                op(jump, (1, 0), *value),
                accept(0),
            ]);
        }
        filter.push(accept(u32::MAX));
        Self::bind(index, protocol, &filter)
    }

    /// Opens one for the ARP or IPv6 frames of any VLAN that answer the host with the address `mac`.
    ///
    /// # Errors
    /// As [`Self::open`].
    pub fn for_answers(index: u32, ipv6: bool, mac: [u8; 6]) -> io::Result<Self> {
        let [_, _, end @ ..] = mac;
        let load =
            |offset| SockFilter::new((libc::BPF_LD | libc::BPF_W | libc::BPF_ABS) as u16, 0, 0, offset);
        let skip_if_equal = |count| {
            SockFilter::new((libc::BPF_JMP | libc::BPF_JEQ) as u16, count, 0, u32::from_be_bytes(end))
        };
        let accept = |length| SockFilter::new(libc::BPF_RET as u16, 0, 0, length);
        // Compares the end of the Ethernet destination, and that of ARP's target.
        let filter = [load(2), skip_if_equal(3), load(34), skip_if_equal(1), accept(0), accept(u32::MAX)];
        Self::bind(index, if ipv6 { libc::ETH_P_IPV6 } else { libc::ETH_P_ARP }, &filter)
    }

    fn bind(index: u32, protocol: libc::c_int, filter: &[SockFilter]) -> io::Result<Self> {
        // Protocol 0: nothing arrives before the device is chosen.
        let socket = Socket::new(Domain::PACKET, Type::RAW, Some(Protocol::from(0)))?;
        socket.set_nonblocking(true)?;
        if !filter.is_empty() {
            socket.attach_filter(filter)?;
        }
        // SAFETY: `sockaddr_ll` is plain old data; all-zero is a valid value.
        let mut address: libc::sockaddr_ll = unsafe { std::mem::zeroed() };
        address.sll_family = libc::AF_PACKET as u16;
        address.sll_protocol = (protocol as u16).to_be();
        address.sll_ifindex = i32::try_from(index).map_err(|_| io::Error::from_raw_os_error(libc::EINVAL))?;
        // SAFETY: the address outlives the call, and its length is given.
        let bound = unsafe {
            libc::bind(
                socket.as_raw_fd(),
                std::ptr::from_ref(&address).cast(),
                size_of::<libc::sockaddr_ll>() as libc::socklen_t,
            )
        };
        if bound < 0 {
            return Err(io::Error::last_os_error());
        }
        Ok(Self { socket, sender: PacketSocket::open()?, index })
    }

    /// Registers the socket with the current tokio runtime.
    ///
    /// # Errors
    /// If the runtime cannot watch the socket.
    pub fn watched(self) -> io::Result<AsyncFd<Self>> {
        // SAFETY: the descriptor is the socket's own, open as long as the value
        // lives, and always the same.
        unsafe { AsyncFd::register_with_interest(self, Interest::READABLE) }.map_err(io::Error::from)
    }

    /// Sends one complete Ethernet frame.
    ///
    /// # Errors
    /// As [`PacketSocket::send`].
    pub fn send(&self, frame: &[u8]) -> io::Result<()> {
        self.sender.send(self.index, frame)
    }

    /// The next frame.
    ///
    /// # Errors
    /// `WouldBlock` when there is none.
    pub fn receive(&self) -> io::Result<Vec<u8>> {
        let mut frame = vec![0; 128];
        let length = io::Read::read(&mut &self.socket, &mut frame)?;
        frame.truncate(length);
        Ok(frame)
    }
}
