//! The containers of a gateway's pods.

use crds::gateway::{CONFIG_DIRECTORY, observability};
use k8s_openapi::api::core::v1::{
    Capabilities, Container, ContainerPort, EnvVar, ExecAction, Lifecycle, LifecycleHandler, Probe,
    SecurityContext, VolumeMount,
};
use serde_json::{Value, json};

use crate::compile::build::generated;
use crate::model::watched::AGENT;

const CAPABILITIES: [&str; 2] = ["NET_ADMIN", "NET_RAW"];
/// zebra and bfdd do not start without SYS_ADMIN. The rest lets the agent run FRR as its own user; bgpd gets none of them.
const FRR_CAPABILITIES: [&str; 9] = [
    "NET_ADMIN",
    "NET_RAW",
    "SYS_ADMIN",
    "NET_BIND_SERVICE",
    "SETUID",
    "SETGID",
    "CHOWN",
    "DAC_OVERRIDE",
    "KILL",
];

/// The choices from which the init container, the agent and the observer are built.
#[derive(Default)]
pub(super) struct Containers {
    pub(super) image: String,
    pub(super) agent_name: &'static str,
    /// The name of the volume that has the configuration.
    pub(super) volume: &'static str,
    /// The environment variables that are `true` in every container.
    pub(super) variables: Vec<&'static str>,
    pub(super) forwards_ipv6: bool,
    pub(super) runs_frr: bool,
    /// Whether a terminating pod keeps forwarding until OVN has stopped using it.
    pub(super) drains: bool,
    /// The resources of the agent and the init container.
    pub(super) resources: Option<Value>,
    /// The observer runs only if this is set.
    pub(super) observer_resources: Option<Value>,
}

impl Containers {
    /// Sets the two lists of containers in a pod's spec.
    pub(super) fn write(&self, pod: &mut Value) {
        let mut containers = vec![with_resources(&self.agent(), self.resources.as_ref())];
        if let Some(resources) = &self.observer_resources {
            containers.push(with_resources(&self.observer(), Some(resources)));
        }

        pod["initContainers"] = json!([with_resources(&self.init(), self.resources.as_ref())]);
        pod["containers"] = containers.into();
    }

    fn init(&self) -> Container {
        let families = if self.forwards_ipv6 { "dual" } else { "ipv4" };
        let mut init = Container { env: self.env(), ..generated::forwarding(&self.image, families) };

        if self.observer_resources.is_some() {
            init.command.get_or_insert_default().push("--accounting".into());
        }
        init
    }

    fn agent(&self) -> Container {
        let capabilities: &[&str] = if self.runs_frr { &FRR_CAPABILITIES } else { &CAPABILITIES };
        let readiness = Probe {
            exec: Some(exec(&[AGENT, "ready"])),
            period_seconds: Some(2),
            timeout_seconds: Some(5),
            ..Probe::default()
        };
        let pause = LifecycleHandler { exec: Some(exec(&["sleep", "2"])), ..LifecycleHandler::default() };
        let lifecycle = Lifecycle { pre_stop: Some(pause), ..Lifecycle::default() };

        Container {
            security_context: Some(limited_to(capabilities)),
            readiness_probe: Some(readiness),
            lifecycle: self.drains.then_some(lifecycle),
            ..self.with_configuration(self.agent_name, &[AGENT])
        }
    }

    fn observer(&self) -> Container {
        let port = ContainerPort {
            name: Some("metrics".into()),
            container_port: observability::PORT.into(),
            protocol: Some("TCP".into()),
            ..ContainerPort::default()
        };
        let security =
            SecurityContext { read_only_root_filesystem: Some(true), ..limited_to(&["NET_ADMIN"]) };

        Container {
            ports: Some(vec![port]),
            security_context: Some(security),
            ..self.with_configuration("observability", &[AGENT, "observe"])
        }
    }

    /// A container that mounts the gateway's configuration.
    fn with_configuration(&self, name: &str, command: &[&str]) -> Container {
        let mount = VolumeMount {
            name: self.volume.into(),
            mount_path: CONFIG_DIRECTORY.into(),
            read_only: Some(true),
            ..VolumeMount::default()
        };

        Container {
            name: name.into(),
            image: Some(self.image.clone()),
            image_pull_policy: Some("IfNotPresent".into()),
            command: Some(strings(command)),
            env: self.env(),
            volume_mounts: Some(vec![mount]),
            ..Container::default()
        }
    }

    fn env(&self) -> Option<Vec<EnvVar>> {
        let variable =
            |name: &str| EnvVar { name: name.into(), value: Some("true".into()), value_from: None };
        (!self.variables.is_empty()).then(|| self.variables.iter().copied().map(variable).collect())
    }
}

/// Resources stay as the user wrote them. Their type would turn `cpu: 1` into a string, and so change the workload's hash.
fn with_resources(container: &Container, resources: Option<&Value>) -> Value {
    let mut container = json!(container);
    if let Some(resources) = resources {
        container["resources"] = resources.clone();
    }
    container
}

fn limited_to(capabilities: &[&str]) -> SecurityContext {
    SecurityContext {
        allow_privilege_escalation: Some(false),
        capabilities: Some(Capabilities { add: Some(strings(capabilities)), drop: Some(strings(&["ALL"])) }),
        ..SecurityContext::default()
    }
}

fn exec(command: &[&str]) -> ExecAction {
    ExecAction { command: Some(strings(command)) }
}

fn strings(words: &[&str]) -> Vec<String> {
    words.iter().copied().map(str::to_owned).collect()
}
