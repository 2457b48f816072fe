//! A lab with RKE2's names and the NetworkPolicies of its CIS profile, from the checks of `weir install` to uninstalling.

use anyhow::{Result, ensure};
use e2e::cluster::Cluster;
use e2e::document;
use e2e::lifecycle::with_lab;
use lab::checks::show::manifest;
use lab::checks::{example, service_links};
use lab::images::Binaries;
use lab::plan::{Family, SERVICE_DNS};
use lab::state::Lab;
use lab::{api, demo};
use serde_json::json;

use super::{add_helm, readme_example, run};

const DNS: &str = "rke2-coredns-rke2-coredns";

fn create(name: &str) -> Result<Lab> {
    let lab = demo::prepare_bare(name, 2, Family::Ipv4, Binaries::Build)?;
    add_helm(&lab)?;

    let mut dns =
        manifest("coredns.yaml", "@DNS_ADDRESSES@", SERVICE_DNS.0)?.replace("@DNS_ADDRESS@", SERVICE_DNS.0);
    for name in ["coredns", "kube-dns"] {
        let labelled = format!("name: {name}, namespace: kube-system, labels");
        ensure!(dns.contains(&labelled), "the manifest has no labelled object {name}");
        dns = dns.replace(&labelled, &labelled.replace(name, DNS));
    }
    api::apply(&lab, &dns)?;

    let policy = |namespace: &str, name: &str, selector, rule| {
        let spec = json!({"podSelector": selector, "policyTypes": ["Ingress"], "ingress": [rule]});
        let metadata = json!({"name": name, "namespace": namespace});
        let object = json!({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": metadata, "spec": spec});
        api::apply(&lab, &object.to_string())
    };
    for namespace in ["kube-system", "kube-public", "default"] {
        policy(namespace, "default-network-policy", json!({}), json!({"from": [{"podSelector": {}}]}))?;
    }
    let ports = json!({"ports": [{"protocol": "TCP", "port": 53}, {"protocol": "UDP", "port": 53}]});
    policy(
        "kube-system",
        "default-network-dns-policy",
        json!({"matchLabels": {"k8s-app": "kube-dns"}}),
        ports,
    )?;
    Ok(lab)
}

fn expect_refusals(cluster: &Cluster) -> Result<()> {
    let (n2, file) = (cluster.lab.node("n2")?, "/etc/cni/net.d/10-canal.conflist");
    cluster.sh(&n2, &format!("echo {{}} >{file}"))?;
    run(
        cluster,
        "! weir install 2>&1",
        Some(&format!("...\n  the file {file} on n2 belongs to another network plugin...\n")),
    )?;
    cluster.sh(&n2, &format!("rm {file}"))?;

    let absent = "! weir install --image localhost/absent --set image.pullPolicy=Never 2>&1";
    run(cluster, absent, Some("...\n...cannot get Weir's image...\n...\n"))?;
    run(
        cluster,
        "helm list --all-namespaces --short; kubectl get pods -A -l app=weir-check -o name",
        Some(""),
    )
}

#[test]
fn the_example_works_with_the_names_and_policies_of_rke2() -> Result<()> {
    with_lab("rke2", create, |cluster| {
        expect_refusals(cluster)?;

        run(
            cluster,
            "weir install --set 'image.pullSecrets={registry}'",
            Some("...\n  dnsPolicy: true\n...\n"),
        )?;
        run(cluster, "! weir install 2>&1", Some("weir: Weir is already installed...\n"))?;
        document::run(cluster, &readme_example()?)?;

        // The example's last command would also fail without DNS.
        let own_name = "kubectl -n team-a exec deploy/web -- sh -c 'for try in 1 2 3 4 5; do timeout 5 wget -qO- web && exit; done; exit 1'";
        run(cluster, own_name, Some("team-a\n"))?;

        // A service link has DNS servers of its own.
        example::apply(&cluster.lab, service_links::ADMINISTRATOR)?;
        service_links::start_tenants(&cluster.lab)?;
        run(cluster, &own_name.replace("team-a", "acme"), Some("acme\n"))?;

        let servers = "kubectl -n kube-system get pods -l ovn.kubernetes.io/service-link=dns";
        let secrets = format!("{servers} -o jsonpath='{{.items[*].spec.imagePullSecrets[*].name}}'");
        // The routed class and each of the two links have two.
        run(cluster, &secrets, Some(&["registry"; 6].join(" ")))?;

        run(cluster, "helm uninstall weir -n kube-system --timeout 10m", None)?;
        run(cluster, &format!("{servers} -o name"), Some(""))
    })
}
