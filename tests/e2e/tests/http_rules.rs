//! `examples/http-rules.yaml` with the real Traefik, and the probes of Istio's ambient mode.

use anyhow::{Result, ensure};
use e2e::cluster::Cluster;
use e2e::manifest::Manifest;
use e2e::servers::{PORT, blocked, eventually, policy, shell, start};
use e2e::settings::{Changed, set_argument};
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use lab::checks::example::{self, ready_pod};
use lab::checks::probe::{self, PodView, url};
use lab::run::capture_with_input;
use lab::{api, software};
use serde_json::json;

const EXAMPLE: &str = "example-http";
const PROBE_SOURCES: [&str; 2] = ["169.254.7.127", "fd16:9254:7127:1337:ffff:ffff:ffff:ffff"];

/// The app would serve most of these.
const REFUSED: [(&str, &str); 9] = [
    ("GET", "/admin/"),
    ("GET", "/cgi-bin/order"),
    ("POST", "/public/"),
    ("GET", "/public/../admin/"),
    ("GET", "/public/%2e%2e/admin/"),
    ("GET", "/public/..%2fadmin/"),
    ("GET", "/public/%252e%252e/admin/"),
    ("GET", "/public//../../admin/"),
    ("GET", "/admin/?/public"),
];

/// The body and the status code of the reply.
fn request(cluster: &Cluster, client: &PodView, method: &str, url: &str) -> Result<String> {
    shell(
        cluster,
        client,
        &format!("curl -gsS -m 3 --noproxy '*' --path-as-is -w '%{{http_code}}' -X {method} '{url}'"),
    )
}

fn check_example(cluster: &Cluster) -> Result<()> {
    let lab = &cluster.lab;
    let text = example::read("http-rules.yaml", lab.plan.family)?;
    let _example = Manifest::apply(cluster, &text)?;
    let client = ready_pod(lab, EXAMPLE, "client")?;
    let proxy = probe::cluster_ips(lab, EXAMPLE, "orders")?;

    for ip in &proxy {
        for (method, path, expected) in
            [("GET", "/public/", "public\n200"), ("POST", "/cgi-bin/order", "ordered\n200")]
        {
            eventually(&format!("{method} {path} to pass"), || {
                let reply = request(cluster, &client, method, &url(*ip, 80, path))?;
                ensure!(reply == expected, "{reply}");
                Ok(())
            })?;
        }
        // The app's own errors are in HTML.
        for (method, path) in REFUSED {
            let reply = request(cluster, &client, method, &url(*ip, 80, path))?;
            ensure!(
                ["404 page not found\n404", "400"].contains(&&*reply),
                "{method} {path} reached the app: {reply}"
            );
        }
    }

    blocked(cluster, &client.source(), &ready_pod(lab, EXAMPLE, "orders")?.addresses, PORT)?;
    blocked(cluster, &client.source(), &probe::cluster_ips(lab, EXAMPLE, "orders-backend")?, 80)?;
    cluster.kubectl(&["-n", EXAMPLE, "label", "pod", &client.name, "role-"])?;
    blocked(cluster, &client.source(), &proxy, 80)
}

#[apply(cluster_test)]
fn only_listed_requests_reach_the_app(cluster: &Cluster) -> Result<()> {
    let lab = &cluster.lab;
    software::import_image(lab, "docker.io/library/traefik:v3.7.1", &software::traefik(&lab.cache)?)?;
    let definitions = software::gateway_definitions(&lab.cache)?;
    api::apply(lab, &definitions)?;
    cluster.kubectl(&["wait", "--for=condition=Established", "crds", "--all"])?;

    let outcome = check_example(cluster);
    capture_with_input(api::kubectl_command(lab).args(["delete", "-f", "-"]), definitions.as_bytes())?;
    outcome
}

/// For each family, whether a node reaches a pod with the source that Istio's node agent gives to probes.
fn probes_pass(cluster: &Cluster, node: &str, pod: &PodView) -> Result<Vec<bool>> {
    let mut passed = Vec::new();
    for ((ip, source), iptables) in pod.addresses.iter().zip(PROBE_SOURCES).zip(["iptables", "ip6tables"]) {
        let rule = format!("POSTROUTING -p tcp -d {ip} -j SNAT --to-source {source}");
        let script = format!(
            "{iptables} -t nat -A {rule}; curl -gs -m 2 --noproxy '*' {}; {iptables} -t nat -D {rule}",
            url(*ip, PORT, "/cgi-bin/client")
        );
        passed.push(cluster.sh(&cluster.lab.node(node)?, &script)?.contains(source));
    }
    Ok(passed)
}

#[apply(cluster_test)]
fn probes_of_a_mesh_pass_only_from_the_own_node(cluster: &Cluster) -> Result<()> {
    let subnet = json!({
        "apiVersion": crds::API_VERSION, "kind": "Subnet", "metadata": { "name": "mesh" },
        "spec": { "cidrBlock": "10.239.0.0/24,fd00:10:239::/112", "gatewayType": "centralized", "gatewayNode": "n1" },
    });
    let _subnet = Manifest::apply(cluster, &subnet.to_string())?.ready()?;
    let namespace = Namespace::create(cluster, "mesh")?;
    let in_subnet = json!({ crds::keys::LOGICAL_SWITCH: "mesh" });
    let [web, neighbor] = start(
        &namespace,
        [("web", "n2", in_subnet), ("neighbor", "n2", json!({ crds::keys::PORT_SECURITY: "false" }))],
    )?;
    policy(&namespace, "web", json!({ "policyTypes": ["Ingress", "Egress"] }))?;
    cluster.settle_flows()?;
    assert_eq!(probes_pass(cluster, "n2", &web)?, [false, false]);

    let _flag = Changed::arguments(cluster, ("deployment", "kube-ovn-controller"), |arguments| {
        set_argument(arguments, "probe-source-ips", &PROBE_SOURCES.join(","));
    })?;
    eventually("the probes to pass", || {
        ensure!(probes_pass(cluster, "n2", &web)? == [true, true], "they fail");
        Ok(())
    })?;

    let [source, _] = PROBE_SOURCES;
    let target = url(web.addresses[0], PORT, "/");
    let forge = format!(
        "ip address add {source}/32 dev lo; ! curl -s -m 2 --noproxy '*' --interface {source} {target}"
    );
    shell(cluster, &neighbor, &forge)?;
    let half_open = shell(cluster, &web, "ss -Htn state syn-recv")?;
    ensure!(half_open.trim().is_empty(), "a pod's forged probe arrived: {half_open}");

    assert_eq!(probes_pass(cluster, "n1", &web)?, [false, false]);
    Ok(())
}
