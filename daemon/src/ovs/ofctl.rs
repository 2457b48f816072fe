//! Runs `ovs-ofctl` on `br-int`.

use std::path::Path;

use anyhow::Result;

use super::BR_INT;
use crate::host::firewall::Tools;

/// `folder` has OVS's sockets.
pub(crate) async fn ofctl(
    folder: &Path,
    command: &str,
    argument: &str,
    input: Option<&str>,
) -> Result<String> {
    let bridge = format!("unix:{}/{BR_INT}.mgmt", folder.display());
    let words =
        ["--timeout=5", "--protocols=OpenFlow15", "--no-names", "--no-stats", command, &bridge, argument];
    Ok(Tools::system().run("ovs-ofctl", &words, input).await?)
}
