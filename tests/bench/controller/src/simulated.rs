//! Simulated chassis: sessions that monitor the southbound database as ovn-controller does, and compute nothing.

use std::path::Path;

use anyhow::{Result, ensure};
use ovsdb::framer::Framer;
use serde_json::{Map, Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

/// In the default VPC, every chassis needs all rows of these tables.
const TABLES: [&str; 10] = [
    "Address_Set",
    "Chassis",
    "Datapath_Binding",
    "Encap",
    "Load_Balancer",
    "Logical_DP_Group",
    "Logical_Flow",
    "Multicast_Group",
    "Port_Binding",
    "Port_Group",
];

pub(crate) struct Simulated {
    stream: UnixStream,
    framer: Framer,
}

impl Simulated {
    /// Starts a monitor, and waits for the reply. With `download`, that has all existing rows.
    pub(crate) async fn connect(socket: &Path, name: &str, download: bool) -> Result<Self> {
        let select = json!({ "initial": download });
        let mut tables: Map<String, Value> =
            TABLES.into_iter().map(|table| (table.into(), json!([{ "select": select }]))).collect();
        // With a condition of its own, a session shares no serialized updates with others.
        tables.insert("Chassis_Private".into(), json!([{ "where": [["name", "==", name]] }]));
        let params = json!(["OVN_Southbound", name, tables, ovsdb::Uuid::nil().to_string()]);
        let request = json!({ "id": 0, "method": "monitor_cond_since", "params": params });
        let mut session =
            Self { stream: UnixStream::connect(socket).await?, framer: Framer::new(usize::MAX) };
        session.stream.write_all(request.to_string().as_bytes()).await?;
        session.receive(r#""error":null"#).await?;
        Ok(session)
    }

    /// Reads up to a message that contains `text`.
    pub(crate) async fn receive(&mut self, text: &str) -> Result<()> {
        loop {
            while let Some(message) = self.framer.next_message()? {
                if memchr::memmem::find(&message, text.as_bytes()).is_some() {
                    return Ok(());
                }
            }
            ensure!(self.stream.read_buf(self.framer.buffer()).await? > 0, "the server closed the session");
        }
    }
}
