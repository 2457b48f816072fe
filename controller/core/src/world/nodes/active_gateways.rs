//! The gateway node that has each external router port, by external network.

use std::sync::Arc;

use sha2::{Digest, Sha256};

use crate::world::{ByName, ReadKey, World};

#[derive(Default)]
pub(in crate::world) struct ActiveGateways {
    /// The chassis of each port, by Subnet.
    networks: ByName<ByName<Arc<str>>>,
    /// The Subnet of each of those ports.
    ports: ByName<Arc<str>>,
}

impl ActiveGateways {
    /// Changes whenever a port in that Subnet comes, goes or moves.
    pub(in crate::world) fn digest(&self, subnet: &str) -> Option<Arc<str>> {
        let mut digest = Sha256::new();
        for (port, chassis) in self.networks.get(subnet)? {
            for text in [port, " ", chassis, "\n"] {
                digest.update(text);
            }
        }
        Some(digest.finalize().iter().take(8).map(|byte| format!("{byte:02x}")).collect::<String>().into())
    }

    /// Returns the port's Subnet.
    fn remove(&mut self, port: &str) -> Option<Arc<str>> {
        let subnet = self.ports.remove(port)?;
        let ports = self.networks.get_mut(&subnet)?;
        ports.remove(port);
        if ports.is_empty() {
            self.networks.remove(&subnet);
        }
        Some(subnet)
    }
}

impl World {
    /// Follows a change of a port's gateway rows or of its OvnEip.
    pub(in crate::world) fn project_active_gateway(&mut self, port: &Arc<str>) {
        let active = &mut self.active_gateways;
        self.changed.extend(active.remove(port).map(ReadKey::RouterGateways));

        if let Some(eip) = self.eips.views.get(port)
            && let Some(chassis) = self.sessions.active(port)
        {
            active.ports.insert(port.clone(), eip.subnet.clone());
            active.networks.entry(eip.subnet.clone()).or_default().insert(port.clone(), chassis.clone());
            self.changed.insert(ReadKey::RouterGateways(eip.subnet.clone()));
        }
    }
}
