//! What `ovn-central` and the nodes tell each other about the encryption of tunnels.

use serde::{Deserialize, Serialize};

/// The signer of the nodes' CertificateSigningRequests.
pub const SIGNER: &str = "kubeovn.io/signer";
/// The ConfigMap whose data is a [`ClusterState`]. It exists only while IPsec is enabled.
pub const CONFIG_MAP: &str = "ovn-ipsec";
/// The Secret of the CA.
pub const SECRET: &str = "ovn-ipsec-ca";

/// What `ovn-central` publishes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClusterState {
    /// The trusted CAs in PEM format, beginning with the one that signs.
    pub cacert: String,
    /// [`Self::ON`] once OVN encrypts its tunnels, and otherwise empty.
    pub encryption: String,
    /// What the next step waits for, in words; empty if there is no next step.
    pub waiting: String,
}

impl ClusterState {
    /// See [`Self::encryption`].
    pub const ON: &str = "on";

    /// Whether nodes must drop unencrypted tunnel packets.
    pub fn is_on(&self) -> bool {
        self.encryption == Self::ON
    }
}

/// The value of a Node's annotation [`crate::keys::IPSEC`]. CAs are named by their fingerprints.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeState {
    /// The CAs that the node's IKE daemon has loaded.
    pub trusts: Vec<String>,
    /// The CA of the node's certificate; empty without a certificate.
    pub issuer: String,
    /// How many tunnels should be encrypted.
    pub tunnels: usize,
    /// How many of them have their security associations.
    pub established: usize,
    /// What is wrong; empty if nothing is.
    pub problem: String,
}

impl NodeState {
    /// Reads the annotation.
    pub fn parse(annotation: &str) -> Option<Self> {
        serde_json::from_str(annotation).ok()
    }
}

/// The largest pod MTU that a link carries in an encrypted Geneve or VXLAN tunnel, even with ESP inside UDP.
pub fn largest_mtu(link_mtu: u32, vxlan: bool, ipv6: bool) -> u32 {
    // UDP, the ESP header, and the IV and ICV of AES-GCM.
    let outside = if ipv6 { 40 } else { 20 } + 8 + 8 + 8 + 16;
    // The ESP trailer, UDP, the tunnel's header with OVN's Geneve option, and Ethernet.
    let inside = 2 + 8 + if vxlan { 8 } else { 16 } + 14;
    // ESP pads to four bytes.
    (link_mtu.saturating_sub(outside) / 4 * 4).saturating_sub(inside)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_vxlan_loses_room_on_a_usual_link() {
        assert_eq!([false, true].map(|ipv6| largest_mtu(1500, false, ipv6)), [1400, 1380]);
        assert_eq!([false, true].map(|ipv6| largest_mtu(1500, true, ipv6)), [1408, 1388]);
        assert_eq!([1450, 0].map(|link| largest_mtu(link, false, false)), [1348, 0]);
    }
}
