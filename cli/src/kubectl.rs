//! Programs in pods, through `kubectl exec`.
//!
//! This process becomes `kubectl`, so that signals, terminal and exit code are
//! those of the program in the pod.

use std::collections::btree_map::{BTreeMap, Entry};
use std::ffi::OsString;
use std::io::{IsTerminal, Seek, Write};
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};
use std::sync::Mutex;

use anyhow::{Context, Result, bail};
use serde_json::Value;

use crate::arguments::PassNode;

/// How to reach the cluster.
#[derive(Debug)]
pub(crate) struct Cluster {
    kubectl: String,
    namespace: String,
    /// The namespace of objects that are named without one; the context's by default.
    objects: Option<String>,
    /// The results of [`Self::pod`], if they are remembered.
    found: Option<Mutex<BTreeMap<String, String>>>,
}

/// A container to run something in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Container {
    /// Pod.
    pub(crate) pod: String,
    /// Container of the pod.
    pub(crate) container: &'static str,
}

impl Cluster {
    pub(crate) fn new(kubectl: String, namespace: String) -> Self {
        Self { kubectl, namespace, objects: None, found: None }
    }

    /// A copy that looks up each of Weir's pods once, for a short task that runs many programs in them.
    pub(crate) fn remembering(&self) -> Self {
        let found = Some(Mutex::default());
        Self {
            kubectl: self.kubectl.clone(),
            namespace: self.namespace.clone(),
            objects: self.objects.clone(),
            found,
        }
    }

    /// For commands that name a user's object. There, `-n` is the object's namespace, and also Weir's if the
    /// controller is in it.
    pub(crate) fn for_objects(self, requested: Option<String>, default: String) -> Self {
        let elsewhere = requested.as_ref().is_some_and(|requested| {
            *requested != default
                && !matches!(self.find("deployment", requested, "kube-ovn-controller"), Ok(Some(_)))
        });
        Self { namespace: if elsewhere { default } else { self.namespace }, objects: requested, ..self }
    }

    /// Splits `[NAMESPACE/]NAME`.
    pub(crate) fn qualify<'a>(&self, text: &'a str) -> (String, &'a str) {
        if let Some((namespace, name)) = text.split_once('/') {
            return (namespace.to_owned(), name);
        }
        let of_context = || {
            let view = ["config", "view", "--minify", "--output=jsonpath={..namespace}"];
            let output = Command::new(&self.kubectl).args(view).output().ok()?;
            String::from_utf8(output.stdout).ok().filter(|namespace| !namespace.is_empty())
        };
        (self.objects.clone().or_else(of_context).unwrap_or_else(|| "default".to_owned()), text)
    }

    /// An object, if it exists. The namespace is ignored for cluster-scoped kinds.
    pub(crate) fn find(&self, kind: &str, namespace: &str, name: &str) -> Result<Option<Value>> {
        let namespace = format!("--namespace={namespace}");
        let text =
            self.pipe(&["get", kind, &namespace, "--ignore-not-found", "--output=json", "--", name], b"")?;
        Ok(if text.is_empty() { None } else { Some(serde_json::from_slice(&text)?) })
    }

    /// The objects that `kubectl get` lists with these arguments.
    pub(crate) fn list(&self, arguments: &[&str]) -> Result<Vec<Value>> {
        let list = self.pipe(&[&["get", "--output=json"], arguments].concat(), b"")?;
        Ok(serde_json::from_value(serde_json::from_slice::<Value>(&list)?["items"].take())?)
    }

    /// The warning events of an object. `scope` is `--all-namespaces` or a `--namespace` flag.
    pub(crate) fn warnings(&self, object: &Value, scope: &str) -> Result<Vec<Value>> {
        let uid = field(object, "/metadata/uid");
        self.list(&["events", scope, &format!("--field-selector=type=Warning,involvedObject.uid={uid}")])
    }

    /// The namespace that Weir runs in.
    pub(crate) fn namespace(&self) -> &str {
        &self.namespace
    }

    /// A kubectl command for that namespace.
    pub(crate) fn command(&self) -> Command {
        let mut command = Command::new(&self.kubectl);
        command.args(["--namespace", &self.namespace]);
        command
    }

    /// Runs kubectl and returns its standard output. Standard error is inherited.
    pub(crate) fn output(&self, arguments: &[&str]) -> Result<String> {
        let output = self
            .command()
            .args(arguments)
            .stderr(std::process::Stdio::inherit())
            .output()
            .with_context(|| format!("failed to run {}; set its path with --kubectl", self.kubectl))?;
        if !output.status.success() {
            bail!("{} {} failed: {}", self.kubectl, arguments.join(" "), output.status);
        }
        Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    }

    /// Runs kubectl with `input` on its standard input. A failure's message includes its standard error.
    pub(crate) fn pipe(&self, arguments: &[&str], input: &[u8]) -> Result<Vec<u8>> {
        // A file, because a pipe would block once kubectl waits for its output to be read.
        let mut stdin = tempfile::tempfile()?;
        stdin.write_all(input)?;
        stdin.rewind()?;
        let output = self.command().args(arguments).stdin(stdin).output();
        let output =
            output.with_context(|| format!("failed to run {}; set its path with --kubectl", self.kubectl))?;
        if !output.status.success() {
            let verb = arguments.first().unwrap_or(&"");
            bail!("kubectl {verb} failed: {}", String::from_utf8_lossy(&output.stderr).trim());
        }
        Ok(output.stdout)
    }

    /// Runs a program in a container and returns its standard output.
    pub(crate) fn run_in(&self, container: &Container, program: &[&str], input: &[u8]) -> Result<Vec<u8>> {
        let mut arguments = vec!["exec", &container.pod, "--container", container.container];
        if !input.is_empty() {
            arguments.push("--stdin");
        }
        arguments.push("--");
        arguments.extend(program);
        self.pipe(&arguments, input)
    }

    /// The pods with these labels.
    pub(crate) fn pods(&self, labels: &str) -> Result<Vec<Value>> {
        self.list(&["pods", "--selector", labels])
    }

    /// The first running pod that has these labels (and is on that node).
    pub(crate) fn pod(&self, labels: &str, node: Option<&str>) -> Result<String> {
        let Some(Ok(mut found)) = self.found.as_ref().map(Mutex::lock) else {
            return self.look_up(labels, node);
        };
        Ok(match found.entry(format!("{labels} {node:?}")) {
            Entry::Occupied(entry) => entry.get().clone(),
            Entry::Vacant(entry) => entry.insert(self.look_up(labels, node)?).clone(),
        })
    }

    fn look_up(&self, labels: &str, node: Option<&str>) -> Result<String> {
        let mut fields = "status.phase=Running".to_owned();
        if let Some(node) = node {
            fields.push_str(",spec.nodeName=");
            fields.push_str(node);
        }
        let names = self.output(&[
            "get",
            "pods",
            "--selector",
            labels,
            "--field-selector",
            &fields,
            "--output",
            "jsonpath={.items[*].metadata.name}",
        ])?;
        match (names.split_whitespace().next(), node) {
            (Some(name), _) => Ok(name.to_owned()),
            (None, Some(node)) => {
                bail!("no running pod with label {labels} on node {node} in namespace {}", self.namespace)
            }
            (None, None) => bail!("no running pod with label {labels} in namespace {}", self.namespace),
        }
    }

    /// The container that runs Open vSwitch on a node.
    pub(crate) fn ovs(&self, node: &str) -> Result<Container> {
        Ok(Container { pod: self.pod("app=ovs", Some(node))?, container: "openvswitch" })
    }

    /// Replaces this process with `kubectl exec`. Returns only on failure.
    pub(crate) fn exec(&self, container: &Container, program: &[OsString]) -> Result<ExitCode> {
        let mut command = self.command();
        command.arg("exec").args(flags());
        command.arg(&container.pod).args(["--container", container.container, "--"]).args(program);
        let error = command.exec();
        Err(error).with_context(|| format!("failed to run {}; set its path with --kubectl", self.kubectl))
    }
}

/// A string field of an object, or "".
pub(crate) fn field<'a>(object: &'a Value, pointer: &str) -> &'a str {
    object.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
}

/// The elements of an array, or none.
pub(crate) fn items(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

/// Allocates a terminal in the pod only for interactive use.
fn flags() -> &'static [&'static str] {
    match (std::io::stdin().is_terminal(), std::io::stdout().is_terminal()) {
        (true, true) => &["--stdin", "--tty"],
        // No input is expected, so leave the terminal's input to the shell.
        (true, false) => &[],
        (false, _) => &["--stdin"],
    }
}

pub(crate) fn program(name: &str, arguments: &[OsString]) -> Vec<OsString> {
    std::iter::once(OsString::from(name)).chain(arguments.iter().cloned()).collect()
}

/// Runs a program of Open vSwitch on a node.
pub(crate) fn switch(cluster: &Cluster, name: &str, pass: &PassNode) -> Result<ExitCode> {
    cluster.exec(&cluster.ovs(&pass.node)?, &program(name, &pass.arguments))
}
