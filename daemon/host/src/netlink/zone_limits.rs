//! The kernel datapath's limits on conntrack zones. The constants are from `linux/openvswitch.h`.

use libc::{CTRL_ATTR_FAMILY_ID, CTRL_ATTR_FAMILY_NAME, CTRL_CMD_GETFAMILY, GENL_ID_CTRL, NETLINK_GENERIC};
use netlink_packet_core::NLM_F_ACK;

use super::Result;
use super::blocking::BlockingSocket;
use super::netfilter::attribute;
use super::wire::put_attribute;

const FAMILY: &[u8] = b"ovs_ct_limit\0";
const VERSION: u8 = 1;
const SET: u8 = 1;
const DELETE: u8 = 2;
const ZONE_LIMIT: u16 = 1;
/// The length of an attribute has 16 bits.
const ZONES_PER_REQUEST: usize = 4096;

/// A blocking socket of one namespace.
#[derive(Debug)]
pub struct ZoneLimits {
    socket: BlockingSocket,
    family: u16,
}

impl ZoneLimits {
    /// Opens a socket in the calling thread's namespace.
    ///
    /// # Errors
    /// If the kernel lacks the datapath or its limits.
    pub fn open() -> Result<Self> {
        let socket = BlockingSocket::open("open a generic netlink socket", NETLINK_GENERIC)?;
        let mut request = vec![CTRL_CMD_GETFAMILY as u8, 1, 0, 0];
        put_attribute(&mut request, CTRL_ATTR_FAMILY_NAME as u16, FAMILY);

        let mut family = 0;
        socket.request(
            "find the conntrack limits",
            GENL_ID_CTRL as u16,
            NLM_F_ACK,
            &request,
            |_, answer| {
                let id = attribute(answer, CTRL_ATTR_FAMILY_ID as u16).and_then(|id| id.try_into().ok());
                family = id.map_or(0, u16::from_ne_bytes);
            },
        )?;
        Ok(Self { socket, family })
    }

    /// Gives each zone a limit, where 0 is none.
    ///
    /// # Errors
    /// If a netlink request fails.
    pub fn set(&self, limits: impl IntoIterator<Item = (u16, u32)>) -> Result<()> {
        self.send("set conntrack limits", SET, limits.into_iter().collect())
    }

    /// Removes the limits of these zones.
    ///
    /// # Errors
    /// If a netlink request fails.
    pub fn delete(&self, zones: impl IntoIterator<Item = u16>) -> Result<()> {
        self.send("delete conntrack limits", DELETE, zones.into_iter().map(|zone| (zone, 0)).collect())
    }

    fn send(&self, operation: &str, command: u8, limits: Vec<(u16, u32)>) -> Result<()> {
        for part in limits.chunks(ZONES_PER_REQUEST) {
            // Each `struct ovs_zone_limit` has a zone, a limit and a count.
            let fields = part.iter().flat_map(|(zone, limit)| [u32::from(*zone), *limit, 0]);
            // The generic header, and `struct ovs_header`.
            let mut request = vec![command, VERSION, 0, 0, 0, 0, 0, 0];
            put_attribute(&mut request, ZONE_LIMIT, &Vec::from_iter(fields.flat_map(u32::to_ne_bytes)));

            self.socket.request(operation, self.family, NLM_F_ACK, &request, |_, _| {})?;
        }
        Ok(())
    }
}
