//! An image with Debian's Neutron and MariaDB.

use anyhow::Result;

use crate::state::{Lab, Node};
use crate::{debian, images};

const IMAGE: &str = "localhost/neutron:lab";
const PACKAGES: &[&str] = &["neutron-common", "openvswitch-common", "mariadb-server", "python3-pymysql"];

/// Imports `localhost/neutron:lab` into a node.
pub fn import(lab: &Lab, node: &Node) -> Result<()> {
    let cache = &lab.cache;
    let root = debian::root_with(cache, "neutron-root", "Neutron", PACKAGES)?;
    let archive = cache.get("image-neutron", &format!("{}.tar", debian::SUITE), |draft| {
        debian::write_image(cache, &root, IMAGE, draft, |_| Ok(()))
    })?;
    images::import_into(lab, node, &[archive])
}
