//! Runs Weir's controller as a standby in a temporary pod, to learn what it would change.

use anyhow::{Context, Result, anyhow};
use serde_json::{Value, json};

use super::chain::{self, Chain};
use super::checks::compare_schemas;
use super::database::{self, DATABASES};
use super::installation::{AGENT, CONTROLLER, Installation};
use super::order::{self, Releases};
use super::plan::Plan;
use crate::cluster::Api;
use crate::cluster::wait::Progress;
use crate::util::object::{container, describe, items, pod_spec, volume, words};

pub(super) const POD: &str = "weir-migrate-preview";
const CONTAINER: &str = "kube-ovn-controller";
/// The container that reads the node's CNI configuration.
const READER: &str = "cni-configuration";

#[derive(Debug, Default)]
pub(super) struct Preview {
    /// The output of `weir plan`.
    pub(super) northbound: Vec<String>,
    /// Columns of the running databases that Weir's OVN does not have.
    pub(super) unknown_columns: Vec<String>,
    /// The CNI configuration on the first database node.
    pub(super) chain: Chain,
    pub(super) releases: Releases,
}

/// Also proves that the image can be pulled, accepts the flags and can connect to the database.
pub(super) fn run(api: &Api, found: &Installation, plan: &Plan) -> Result<Preview> {
    let mut pod = pod(plan.new_object(CONTROLLER)?, found, api.timeout.as_secs());
    add_reader(&mut pod["spec"], plan)?;
    api.delete_and_wait(&["pod", POD])?;
    let preview = api.apply(&[pod]).and_then(|()| query(api, found, plan));
    let deleted = api.delete_and_wait(&["pod", POD]).with_context(|| format!("failed to delete pod {POD}"));
    preview.and_then(|preview| deleted.map(|()| preview))
}

/// The controller's pod with Kube-OVN's permissions, on a free port, and without the labels that Services
/// and anti-affinity rules select. It stays JSON, so that the trial has every field that the user has set.
pub(super) fn pod(controller: &Value, found: &Installation, timeout: u64) -> Value {
    let mut spec = pod_spec(controller).clone();
    spec["serviceAccountName"] = pod_spec(&found.controller)["serviceAccountName"].clone();
    spec["automountServiceAccountToken"] = true.into();
    spec["restartPolicy"] = "Never".into();
    // Ends the pod if this command is killed.
    spec["activeDeadlineSeconds"] = (2 * timeout).into();
    // A node that is known to work, since the pod tolerates the taints of one that does not.
    spec["nodeName"] = found.member_nodes().first().cloned().into();
    let main = &mut spec["containers"][0];
    main["args"] = [items(&main["args"]), &[json!("--standby"), json!("--pprof-port=0")]].concat().into();
    if let Some(main) = main.as_object_mut() {
        // Without requests, the kubelet admits it even to a full node.
        main.retain(|key, _| {
            !["ports", "readinessProbe", "livenessProbe", "resources"].contains(&key.as_str())
        });
    }
    if let Some(spec) = spec.as_object_mut() {
        spec.remove("affinity");
    }
    json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": POD}, "spec": spec})
}

fn add_reader(spec: &mut Value, plan: &Plan) -> Result<()> {
    const DIRECTORY: &str = "/etc/cni/net.d";
    let volume = volume(plan.new_object(AGENT)?, DIRECTORY).context("the agent has no CNI directory")?;
    let main = &spec["containers"][0];
    let reader = json!({
        "name": READER,
        "image": main["image"],
        "imagePullPolicy": main["imagePullPolicy"],
        "command": ["sh", "-c", "trap exit TERM; sleep infinity & wait"],
        "securityContext": {"runAsUser": 0, "seLinuxOptions": {"type": "spc_t"}},
        "volumeMounts": [{"name": volume["name"], "mountPath": DIRECTORY, "readOnly": true}],
    });
    spec["containers"] = json!([main, reader]);
    spec["volumes"] = [items(&spec["volumes"]), std::slice::from_ref(volume)].concat().into();
    Ok(())
}

fn query(api: &Api, found: &Installation, plan: &Plan) -> Result<Preview> {
    let weir = |command| -> Result<Value> {
        let program = ["/kube-ovn/weir", command, "--json", "--socket=/run/kube-ovn/controller.sock"];
        Ok(serde_json::from_slice(&api.exec(POD, CONTAINER, &program)?)?)
    };
    let has_ended = |container: &Value| container["state"]["terminated"].is_object();
    let started = api.wait("Weir's controller to load the cluster", || {
        let pod = api.cluster.export(&["pod", POD])?.pop().unwrap_or_default();
        match pod["status"]["phase"].as_str() {
            _ if items(&pod["status"]["containerStatuses"]).iter().any(has_ended) => {
                return Ok(Progress::Done(false));
            }
            Some("Running") => {}
            Some("Failed" | "Succeeded") => return Ok(Progress::Done(false)),
            _ => return Ok(Progress::pending(describe(&pod))),
        }
        let status = weir("status")?;
        let loaded = status["ready"] == true && status["core"]["ready"] == true;
        Ok(if loaded { Progress::Done(true) } else { Progress::pending(status["unready"].to_string()) })
    })?;
    if !started {
        let log = api.run(&["logs", POD, "--container", CONTAINER, "--tail=5"])?;
        return Err(anyhow!(
            "Weir's controller exited; its flags are in controller.extraArgs: {}",
            String::from_utf8_lossy(&log).trim()
        ));
    }
    let mut preview = Preview { northbound: serde_json::from_value(weir("plan")?)?, ..Preview::default() };

    if plan.values["networking"]["secondary"] != true {
        let read = ["sh", "-c", r#"[ ! -e "$0" ] || cat "$0""#, &chain::file(plan)?];
        preview.chain = Chain::parse(&api.exec(POD, READER, &read)?)?;
    }

    preview.releases = Releases {
        old: order::release(api, found.database_pod()?, "ovn-central")?,
        new: order::release(api, POD, CONTAINER)?,
    };

    // Deletions first.
    preview.northbound.sort_by_key(|row| (!row.starts_with("delete"), row.starts_with("add")));

    // The flags are parsed up to `--version`, which then exits.
    let agent: Vec<_> = words(container(plan.new_object(AGENT)?)).chain(["--version"]).collect();
    api.exec(POD, CONTAINER, &agent).context("Weir's node agent rejects its flags; set agent.extraArgs")?;

    for database in DATABASES {
        let file = format!("/usr/share/ovn/ovn-{}.ovsschema", database.short);
        let new = serde_json::from_slice(&api.exec(POD, CONTAINER, &["cat", &file])?)?;
        let running = database::schema(api, found.database_pod()?, database)?;
        let unknown = compare_schemas(
            &running,
            &new,
            plan.member_nodes.len() > 1 || plan.values["ovn"]["alwaysRaft"] == true,
        );
        preview.unknown_columns.extend(unknown.map_err(|problem| anyhow!(problem))?);
    }
    Ok(preview)
}
