//! Reads Weir's writes from the API server's audit log.

use std::fs::File;
use std::io::{BufRead, BufReader, Seek, SeekFrom};

use anyhow::Result;
use lab::state::Lab;
use serde_json::Value;

/// A position in the audit log.
pub struct Mark(u64);

/// A write in the audit log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Write {
    /// The user, for instance `system:serviceaccount:kube-system:ovn`.
    pub user: String,
    /// `create`, `update`, `patch`, `delete`.
    pub verb: String,
    /// `resource/subresource namespace/name`.
    pub target: String,
    /// HTTP status.
    pub code: u64,
}

/// The service accounts of the controller and the daemon.
pub const WEIR_USERS: [&str; 2] =
    ["system:serviceaccount:kube-system:ovn", "system:serviceaccount:kube-system:kube-ovn-cni"];

/// The current end of the log.
pub fn mark(lab: &Lab) -> Result<Mark> {
    Ok(Mark(std::fs::metadata(lab.path("log/audit.json"))?.len()))
}

/// Weir's writes since `mark`, except Lease renewals and the one patch that gives a new controller its toleration.
pub fn weir_writes_since(lab: &Lab, mark: &Mark) -> Result<Vec<Write>> {
    let mut file = File::open(lab.path("log/audit.json"))?;
    file.seek(SeekFrom::Start(mark.0))?;
    let mut writes: Vec<Write> = Vec::new();
    for line in BufReader::new(file).lines() {
        // The last line may be half written.
        let Ok(entry) = serde_json::from_str::<Value>(&line?) else { continue };
        let text =
            |pointer: &str| entry.pointer(pointer).and_then(Value::as_str).unwrap_or_default().to_owned();
        let write = Write {
            user: text("/user/username"),
            verb: text("/verb"),
            target: format!(
                "{}/{} {}/{}",
                text("/objectRef/resource"),
                text("/objectRef/subresource"),
                text("/objectRef/namespace"),
                text("/objectRef/name")
            ),
            code: entry.pointer("/responseStatus/code").and_then(Value::as_u64).unwrap_or_default(),
        };
        let writes_something = matches!(write.verb.as_str(), "create" | "update" | "patch" | "delete");
        let lease = text("/objectRef/resource") == "leases";
        if writes_something && !lease && WEIR_USERS.contains(&write.user.as_str()) {
            writes.push(write);
        }
    }
    let own = format!("pods/ {}/kube-ovn-controller-", crate::cluster::SYSTEM);
    if let Some(at) = writes.iter().position(|write| write.verb == "patch" && write.target.starts_with(&own))
    {
        writes.remove(at);
    }
    Ok(writes)
}
