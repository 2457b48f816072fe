//! The kubelet's probes and hooks for pods in custom VPCs.

use anyhow::{Result, ensure};
use e2e::cluster::Cluster;
use e2e::network::{Made, shell_pod};
use e2e::servers::{eventually, policy};
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use lab::api;
use serde_json::{Value, json};

fn is_timeout(message: &str) -> bool {
    message.contains("deadline exceeded") || message.contains("Client.Timeout")
}

#[apply(cluster_test)]
fn probes_reach_the_right_pod_in_vpcs_with_the_same_addresses(cluster: &Cluster) -> Result<()> {
    let (lab, family) = (&cluster.lab, cluster.lab.plan.family);
    let mut made = Made::new(cluster);
    let namespace = Namespace::create(cluster, "probes")?;
    for (vpc, subnet) in
        [("probe-vpc-1", "probe-red"), ("probe-vpc-2", "probe-blue"), ("probe-vpc-3", "probe-green")]
    {
        made.vpc(vpc, json!({}))?;
        made.subnet(
            subnet,
            json!({"vpc": vpc, "cidrBlock": family.join("10.140.0.0/24", "fd00:10:140::/64")}),
        )?;
    }
    policy(&namespace, "probed", json!({"policyTypes": ["Ingress", "Egress"]}))?;

    // Each pod serves the files `all` and its own name. Its server is a sidecar, so that it is up for the hook.
    let pod = |name: &str, subnet: &str, host: u8, mut readiness: Value| {
        let address = family.join(&format!("10.140.0.{host}"), &format!("fd00:10:140::{host}"));
        let annotations =
            json!({"ovn.kubernetes.io/logical_switch": subnet, "ovn.kubernetes.io/ip_address": address});
        let mut pod = shell_pod(&namespace, name, "n2", &annotations);
        pod["metadata"]["labels"] = json!({"app": "probed"});
        let (mut server, main) = (pod["spec"]["containers"][0].clone(), &mut pod["spec"]["containers"][0]);
        main["lifecycle"] = json!({"postStart": {"httpGet": {"port": 8080, "path": format!("/{name}")}}});
        server["name"] = json!("server");
        server["restartPolicy"] = json!("Always");
        server["command"] = json!(["sh", "-c", format!("cd /www; touch all {name}; exec httpd -f -p 8080")]);
        server["ports"] = json!([{"name": "http", "containerPort": 8080}]);
        let started = json!({"port": "http", "path": format!("/{name}")});
        server["startupProbe"] = json!({"httpGet": started, "periodSeconds": 1, "failureThreshold": 60});
        readiness["periodSeconds"] = json!(1);
        server["readinessProbe"] = readiness;
        pod["spec"]["initContainers"] = json!([server]);
        pod
    };
    let get = |path: &str| json!({"httpGet": {"port": "http", "path": path}});
    namespace.apply(&[
        pod("red", "probe-red", 10, get("/red")),
        pod("blue", "probe-blue", 10, get("/blue")),
        pod("equal-red", "probe-red", 11, get("/all")),
        pod("open", "probe-red", 12, json!({"tcpSocket": {"port": "http"}})),
        pod("closed", "probe-blue", 12, json!({"tcpSocket": {"port": 8081}})),
    ])?;

    let ready = |expected: &[&str]| {
        eventually(&format!("exactly {expected:?} to be ready"), || {
            let pods = namespace.pods()?;
            let ready = pods.iter().filter(|pod| api::condition(pod, "Ready") == "True");
            let names: Vec<_> = ready.map(|pod| api::text(pod, "/metadata/name")).collect();
            ensure!(names == expected, "{names:?} are");
            Ok(())
        })
    };
    let messages = |pod: &str, reason: &str| -> Result<Vec<String>> {
        let selector = format!("fieldSelector=involvedObject.name={pod},reason={reason}");
        let events = api::list(lab, &format!("/api/v1/namespaces/probes/events?{selector}"))?;
        Ok(events.iter().map(|event| api::text(event, "/message").to_owned()).collect())
    };
    let has_event = |pod: &str, reason: &str, text: &str| -> Result<bool> {
        Ok(messages(pod, reason)?.iter().any(|message| message.contains(text)))
    };
    ready(&["blue", "equal-red", "open", "red"])?;
    // An Ingress controller on the host network runs as root too, and may dial another tenant's pod at this address.
    let url = if family == lab::plan::Family::Ipv6 { "[fd00:10:140::10]" } else { "10.140.0.10" };
    let script = format!("curl -sg --noproxy '*' -m 2 -w '%{{http_code}}' {url}:8080/red || true");
    let status = cluster.sh(&lab.node("n2")?, &script)?;
    ensure!(status.trim() == "000", "a process on the node got {status:?} through the probe proxy");

    // These are newer than the pods whose addresses they have. The probe of `hook` is the hook of `open`.
    namespace.apply(&[
        pod("equal-blue", "probe-blue", 11, get("/all")),
        pod("hook", "probe-green", 12, get("/open")),
    ])?;
    ready(&["blue", "equal-blue", "equal-red", "open", "red"])?;
    for (pod, reason, text) in [
        ("closed", "Unhealthy", "8081: connect: connection refused"),
        ("hook", "ProbeConflict", "cannot start"),
        ("equal-blue", "ProbeConflict", ":8080"),
    ] {
        eventually(&format!("{reason} of {pod}"), || {
            ensure!(has_event(pod, reason, text)?, "no event says {text:?}");
            Ok(())
        })?;
    }
    ensure!(!has_event("red", "ProbeConflict", "")? && !has_event("blue", "FailedPostStartHook", "")?);

    for (pod, file) in [("equal-blue", "/www/all"), ("blue", "/www/blue")] {
        cluster.kubectl(&["-n", "probes", "exec", pod, "-c", "server", "--", "rm", file])?;
    }
    ready(&["equal-blue", "equal-red", "open", "red"])?;
    ensure!(!has_event("equal-red", "ProbeConflict", "")?);
    // Any pod's probe can time out on a busy lab. No other failure is allowed, such as the 404 of `equal-blue`.
    let mut failures = messages("equal-red", "Unhealthy")?;
    failures.retain(|message| message.contains("Readiness") && !is_timeout(message));
    ensure!(failures.is_empty(), "{failures:?}");
    cluster.kubectl(&["-n", "probes", "exec", "equal-red", "-c", "server", "--", "rm", "/www/all"])?;
    ready(&["open", "red"])?;
    namespace.delete_pods(true)
}
