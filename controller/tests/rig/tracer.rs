//! ovn-trace as a daemon, which reads the southbound database once for any number of packets.

use std::collections::BTreeSet;
use std::io::{BufReader, Write};
use std::os::unix::net::UnixStream;
use std::process::Stdio;

use ovsdb::testing::real::Root;
use serde_json::{Value, json};

use super::ovn::Ovn;

pub struct Tracer {
    stream: BufReader<UnixStream>,
    _folder: tempfile::TempDir,
}

impl Tracer {
    /// A tracer for the first packets of up to a thousand connections.
    pub fn start(ovn: &Ovn<'_>) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let socket = folder.path().join("trace.ctl");
        let mut command = Root::from_env().unwrap().command("usr/bin/ovn-trace", folder.path()).unwrap();
        command.arg(format!("--db={}", ovn.southbound())).arg(format!("--unixctl={}", socket.display()));
        // Each conntrack lookup takes the next state.
        command.args(["--detach", "--no-friendly-names"]).args(vec!["--ct=new"; 10_000]);
        assert!(command.stdout(Stdio::null()).stderr(Stdio::null()).status().unwrap().success());
        Self { stream: BufReader::new(UnixStream::connect(socket).unwrap()), _folder: folder }
    }

    /// The ports that a packet leaves by.
    pub fn outputs(&mut self, switch: &str, packet: &str) -> BTreeSet<String> {
        let answer = self.call("trace", json!(["--minimal", switch, packet])).unwrap();
        let trace = answer["result"].as_str().unwrap_or_default();
        assert!(trace.starts_with('#'), "{packet}: {answer}");
        // The router floods an ARP request or a neighbor solicitation for an address that no port has.
        let trace = trace.split("arp {").next().unwrap().split("nd_ns {").next().unwrap();
        trace.split("output(\"").skip(1).map(|rest| rest.split('"').next().unwrap().to_owned()).collect()
    }

    fn call(&mut self, method: &str, params: Value) -> Option<Value> {
        let request = json!({ "id": 0, "method": method, "params": params }).to_string();
        self.stream.get_mut().write_all(request.as_bytes()).ok()?;
        serde_json::Deserializer::from_reader(&mut self.stream).into_iter().next()?.ok()
    }
}

impl Drop for Tracer {
    fn drop(&mut self) {
        self.call("exit", json!([]));
    }
}
