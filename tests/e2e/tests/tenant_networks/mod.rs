//! `examples/tenant-networks/`: service accounts with the role `admin` in one namespace each create networks.

pub(crate) mod bandwidth;
mod neighbors;

use std::net::IpAddr;

use anyhow::{Context, Result, ensure};
use e2e::cluster::Cluster;
use e2e::databases::ko;
use e2e::load_balancer::{
    addresses, expect_client_address, expect_page, expect_refusals, expect_warning, ingress,
};
use e2e::manifest::Manifest;
use e2e::network::{reaches, seen_as};
use e2e::servers::{blocked, eventually, expect_refusal};
use e2e::sockets::Host;
use e2e::{apply, cluster_test};
use lab::checks::example::{self, ready_pod};
use lab::checks::probe::{self, PodView, Source};
use lab::run::capture_with_input;
use lab::{api, secondary};
use serde_json::{Value, json};

/// Makes the gateway remember another owner of the first two IPv6 EIPs, which the tenants' routers get.
const FORMER_OWNERS: &str = "for host in a b; do
    ip neigh replace 2001:db8:100::$host lladdr 02:00:00:00:00:01 nud reachable dev vlan100
done";

struct Tenant<'a> {
    cluster: &'a Cluster,
    name: &'static str,
    token: String,
}

impl<'a> Tenant<'a> {
    fn new(cluster: &'a Cluster, name: &'static str) -> Result<Self> {
        let run =
            |line: &str| cluster.kubectl(&[&["-n", name], &Vec::from_iter(line.split(' '))[..]].concat());
        run("create serviceaccount owner")?;
        run(&format!("create rolebinding owner --clusterrole=admin --serviceaccount={name}:owner"))?;
        let tenant = Self { cluster, name, token: run("create token owner")?.trim().into() };
        eventually("the role to apply", || tenant.run("auth can-i create tenant-networks", ""))?;
        Ok(tenant)
    }

    /// Runs kubectl with the service account's token alone.
    fn run(&self, line: &str, input: &str) -> Result<String> {
        let (lab, mut kubectl) = (&self.cluster.lab, api::kubectl_command(&self.cluster.lab));
        kubectl.args([
            "--kubeconfig=/dev/null",
            "--server",
            &lab.plan.api_url(),
            "--token",
            &self.token,
            "-n",
            self.name,
        ]);
        kubectl.arg("--certificate-authority").arg(lab.path("pki/ca.crt"));
        capture_with_input(kubectl.args(line.split(' ')), input.as_bytes())
    }

    fn refused(&self, line: &str, input: &str, words: &str) -> Result<()> {
        let refusal = expect_refusal(words, || self.run(&format!("{line} --dry-run=server"), input));
        refusal.map(drop).with_context(|| format!("as {}: {line} {input}", self.name))
    }

    /// Writes what the webhook may refuse, as the tenant can while no controller runs.
    fn store(&self, line: &str, input: &str) -> Result<()> {
        let mut kubectl = api::unchecked(|| api::kubectl_command(&self.cluster.lab));
        capture_with_input(kubectl.args(["-n", self.name]).args(line.split(' ')), input.as_bytes()).map(drop)
    }

    fn apply(&self, object: &Value) -> Result<()> {
        self.run("apply -f -", &object.to_string()).map(drop)
    }

    fn edit(&self, object: &str, spec: Value) -> Result<()> {
        self.run(&format!("patch {object} --type=merge -p {}", json!({ "spec": spec })), "").map(drop)
    }

    /// Waits until a network's condition has this status, or these words in its message.
    fn expect(&self, network: &str, kind: &str, words: &str) -> Result<Value> {
        eventually(&format!("{}/{network}: {kind} {words}", self.name), || {
            let object: Value = serde_json::from_str(&self.run(&format!("get tnet {network} -o json"), "")?)?;
            let mut conditions = object["status"]["conditions"].as_array().into_iter().flatten();
            let found = conditions.find(|it| it["type"] == kind).context("no condition")?;
            ensure!(found["status"] == words || api::text(found, "/message").contains(words), "{found}");
            Ok(object["status"].clone())
        })
    }

    /// Starts a pod that serves its name on port 80.
    fn start(&self, name: &str, annotations: Value) -> Result<PodView> {
        self.apply(&pod(name, annotations))?;
        ready_pod(&self.cluster.lab, self.name, name)
    }
}

fn network(name: &str, spec: Value) -> Value {
    json!({"apiVersion": "kubeovn.io/v1", "kind": "TenantNetwork", "metadata": {"name": name}, "spec": spec})
}

fn pod(name: &str, annotations: Value) -> Value {
    let command = ["sh", "-c", "cd /www; hostname >index.html; exec httpd -f"];
    json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "labels": {"app": name}, "annotations": annotations},
        "spec": {"terminationGracePeriodSeconds": 1, "containers": [{"name": "main", "image": lab::images::BUSYBOX, "command": command}]},
    })
}

/// Runs a test after the administrator's part, then deletes the namespaces and checks that nothing of them is left.
fn with_tenants(cluster: &Cluster, test: impl FnOnce(&Tenant<'_>, &Tenant<'_>) -> Result<()>) -> Result<()> {
    let (lab, _attachments) = (&cluster.lab, secondary::enable(&cluster.lab)?);
    cluster.kubectl(&["label", "nodes", "--all", "--overwrite", "ovn.kubernetes.io/external-gw=true"])?;
    let files = ["tenants/0-network.yaml", "tenants/1-dns.yaml", "tenant-networks/administrator.yaml"];
    let texts =
        files.map(|file| example::read(file, lab.plan.family)).into_iter().collect::<Result<Vec<_>>>()?;
    let _administrator = Manifest::apply(cluster, &texts.join("---\n"))?;
    let tested = test(&Tenant::new(cluster, "alpha")?, &Tenant::new(cluster, "beta")?);
    cluster.kubectl(&["label", "nodes", "--all", "ovn.kubernetes.io/external-gw-"])?;
    tested?;
    lab::termination::delete_namespaces(lab, &["alpha", "beta"])?;
    eventually("the tenants' objects and rows to go", || {
        let kinds = "vpcs,subnets,ips,vips,oeip,osnat,slr,vpc-dns,deployments,pods,services";
        let objects = cluster.kubectl(&["get", kinds, "-A", "-o", "name"])?;
        let rows =
            cluster.in_central(&["ovsdb-client", "dump", "unix:/run/ovn/ovnnb_db.sock", "OVN_Northbound"])?;
        let words = ["alpha", "beta", "/service-", "10.200.0.", "192.0.2.20"];
        let left = Vec::from_iter(
            objects.lines().chain(rows.lines()).filter(|it| words.iter().any(|word| it.contains(word))),
        );
        ensure!(left.is_empty(), "{left:#?}");
        let used =
            cluster.kubectl(&["get", "subnet", "tenants-external", "-o", "jsonpath={.status.v4usingIPs}"])?;
        ensure!(used == "0", "{used} external addresses are in use");
        Ok(())
    })
}

#[apply(cluster_test)]
fn two_tenants_serve_themselves_and_cannot_touch_each_other(cluster: &Cluster) -> Result<()> {
    with_tenants(cluster, |alpha, beta| {
        let (lab, manifest) =
            (&cluster.lab, example::read("tenant-networks/tenant.yaml", cluster.lab.plan.family)?);
        Source::Gateway.shell(lab, FORMER_OWNERS)?;
        [alpha, beta].iter().try_for_each(|tenant| tenant.run("apply -f -", &manifest).map(drop))?;
        let status = serves(alpha)?;
        serves(beta)?;

        // Reach. The address is one that beta's own network does not use.
        let private = alpha.start("private", json!({crds::keys::IP_ADDRESS: "10.200.0.200"}))?;
        let (intruder, ip) = (ready_pod(lab, "beta", "web")?.source(), private.address(true)?);
        ensure!(!reaches(cluster, &intruder, ip)?, "beta reaches {ip} of alpha");
        blocked(cluster, &intruder, &probe::cluster_ips(lab, "alpha", "web")?, 80)?;
        let answer = intruder.shell(lab, "nslookup web.alpha.svc.cluster.local. 2>&1 || true")?;
        ensure!(answer.contains("NXDOMAIN"), "beta looks up alpha's Service: {answer}");

        // Join.
        beta.apply(&pod("guest", json!({crds::keys::LOGICAL_SWITCH: status["subnet"]})))?;
        expect_warning(cluster, "beta", "guest", "namespace beta is not in spec.namespaces of Vpc t-alpha")?;
        beta.apply(&network("guest", json!({"join": "alpha/main", "role": "Secondary"})))?;
        beta.expect("guest", "Ready", "no TenantNetwork alpha/main has namespace beta in its sharedWith")?;
        beta.edit("tnet/main", json!({"peers": ["alpha/main"]}))?;
        beta.expect("main", "Peered", "no TenantNetwork alpha/main of the same class has beta/main")?;

        // Exhaust.
        beta.refused("create service loadbalancer more --tcp=80", "", "has used the 2 external addresses")?;
        beta.store("create service loadbalancer more --tcp=80", "")?;
        expect_warning(cluster, "beta", "more", "has used the 2 external addresses")?;
        ensure!(ingress(cluster, "beta", "more")?.is_empty(), "the quota of addresses is exceeded");
        for (name, words) in [("second", "True"), ("third", "has used the 2 networks")] {
            let network = network(name, json!({"cidr": "10.201.0.0/24", "role": "Secondary"}));
            beta.store("apply -f -", &network.to_string())?;
            beta.expect(name, "Ready", words)?;
        }
        let ips = addresses(cluster, "alpha", "web")?;
        beta.edit("service/web", json!({"loadBalancerIP": ips[0]}))?;
        expect_warning(cluster, "beta", "web", "is in use")?;

        // Delete.
        let [vpc, subnet] =
            ["vpc", "subnet"].map(|kind| format!("{kind} {}", api::text(&status, &format!("/{kind}"))));
        for object in [&vpc, &subnet, "-n alpha tnet main", "tenant-network-class standard", "vips --all"] {
            beta.refused(&format!("delete {object}"), "", "Forbidden")?;
        }
        beta.refused("label namespace beta ovn.kubernetes.io/isolation-", "", "Forbidden")?;
        beta.refused(
            "apply -f -",
            &network("both", json!({"cidr": "10.202.0.0/24", "join": "a/b"})).to_string(),
            "cidr",
        )?;
        expect_page(cluster, &Source::Outside, &ips, &ready_pod(lab, "alpha", "web")?.name)?;
        tools(alpha, &private, ips[0])
    })
}

/// Checks the example's network, and returns its status.
fn serves(tenant: &Tenant<'_>) -> Result<Value> {
    let (cluster, name) = (tenant.cluster, tenant.name);
    let (web, status) = (ready_pod(&cluster.lab, name, "web")?, tenant.expect("main", "Ready", "True")?);
    ensure!(web.address(true)?.to_string().starts_with("10.200.0."), "{:?}", web.addresses);
    let ips = addresses(cluster, name, "web")?;
    ensure!(ips.len() == web.addresses.len(), "{ips:?} lacks a family");
    [Source::Outside, web.source()]
        .iter()
        .try_for_each(|from| expect_page(cluster, from, &ips, &web.name))?;
    expect_client_address(cluster, &ips)?;
    expect_refusals(&Host::lab(cluster, "out")?, &ips, 81)?;
    for ip in &ips {
        let seen = seen_as(cluster, &web.source(), ip.is_ipv4())?.to_string();
        ensure!(
            api::text(&status, "/externalIPs").split(',').any(|own| own == seen),
            "{name} is seen as {seen}"
        );
    }
    let page = eventually("the Service's name to work", || {
        probe::fetch(&cluster.lab, &web.source(), "http://web/")
    })?;
    ensure!(page.trim() == web.name, "got {page:?}");
    Ok(status)
}

fn tools(tenant: &Tenant<'_>, client: &PodView, ip: IpAddr) -> Result<()> {
    let expect = |line: &str, words: &[&str]| {
        eventually(line, || {
            let text = ko(tenant.cluster, line)?;
            ensure!(words.iter().all(|word| text.contains(word)), "{text}");
            Ok(())
        })
    };
    let trace = format!("trace alpha/{} {ip} --brief", client.name);
    expect(&trace, &["delivered to Pod alpha/web-", "TenantNetwork alpha/main", "Service alpha/web"])?;
    expect("explain tnet alpha/main", &["TenantNetwork alpha/main: ok", "10.200.0.0/24", "t-alpha-main-"])?;
    expect("explain service beta/more", &["Service beta/more: namespace beta has used"])?;
    tenant.edit("service/web", json!({"loadBalancerSourceRanges": ["192.0.2.0/24"]}))?;
    expect(
        &trace,
        &["dropped by Service alpha/web: loadBalancerSourceRanges does not include 10.200.0.200"],
    )?;
    blocked(tenant.cluster, &Source::Outside, &[ip], 80)?;
    let web = ready_pod(&tenant.cluster.lab, "alpha", "web")?;
    expect_page(tenant.cluster, &Source::Vlan(lab::vlan::Vlan::V100), &[ip], &web.name)?;
    ko(tenant.cluster, "verify").map(drop)
}

#[apply(cluster_test)]
fn peering_and_sharing_last_while_both_agree(cluster: &Cluster) -> Result<()> {
    with_tenants(cluster, |alpha, beta| {
        for (tenant, number, other) in [(alpha, 1, "beta/main"), (beta, 2, "alpha/main")] {
            let cidr = format!("10.200.{number}.0/24,fd00:10:200:{number}::/112");
            tenant.apply(&network("main", json!({"cidr": cidr, "dns": false, "peers": [other]})))?;
        }
        let [a, b] = [alpha.start("a", json!({}))?, beta.start("b", json!({}))?];
        expect_page(cluster, &b.source(), &a.addresses, "a")?;
        alpha.edit("tnet/main", json!({"peers": []}))?;
        blocked(cluster, &b.source(), &a.addresses, 80)?;

        alpha.apply(&network(
            "storage",
            json!({"cidr": "10.201.0.0/24", "role": "Secondary", "sharedWith": ["beta"]}),
        ))?;
        beta.apply(&network("storage", json!({"join": "alpha/storage", "role": "Secondary"})))?;
        beta.expect("storage", "Ready", "True")?;
        let attached = |host: u8| json!({crds::keys::NETWORKS: "alpha/storage", "storage.alpha.ovn.kubernetes.io/ip_address": format!("10.201.0.{host}")});
        alpha.start("server", attached(10))?;
        let (guest, server) = (beta.start("guest", attached(11))?.source(), ["10.201.0.10".parse()?]);
        expect_page(cluster, &guest, &server, "server")?;
        alpha.edit("tnet/storage", json!({"sharedWith": []}))?;
        blocked(cluster, &guest, &server, 80)?;
        expect_warning(cluster, "beta", "guest", "this pod is disconnected")
    })
}
