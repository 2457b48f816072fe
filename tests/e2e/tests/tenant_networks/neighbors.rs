//! What one tenant tries against another that has the same CIDR, shares a network with it, or peers with it.

use std::net::Ipv4Addr;

use e2e::servers::shell;
use lab::vlan::Vlan;

use super::*;

fn cidr(number: u8) -> String {
    format!("10.200.{number}.0/24,fd00:10:200:{number}::/112")
}

fn policy(name: &str, ingress: Value) -> Value {
    json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": name},
        "spec": {"podSelector": {}, "ingress": ingress},
    })
}

fn from_namespace(name: &str) -> Value {
    json!({"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": name}}})
}

fn with_same_cidr(
    cluster: &Cluster,
    test: impl FnOnce(&Tenant<'_>, &Tenant<'_>) -> Result<()>,
) -> Result<()> {
    with_tenants(cluster, |alpha, beta| {
        for tenant in [alpha, beta] {
            tenant.apply(&network("main", json!({"cidr": cidr(0), "dns": false})))?;
            tenant.expect("main", "Ready", "True")?;
        }
        test(alpha, beta)
    })
}

/// Peers the tenants' networks, of which alpha's has an uplink, and starts a pod in each.
fn peered(alpha: &Tenant<'_>, beta: &Tenant<'_>) -> Result<[PodView; 2]> {
    alpha.apply(&network(
        "main",
        json!({"cidr": cidr(0), "dns": false, "natOutgoing": true, "peers": ["beta/main"]}),
    ))?;
    beta.apply(&network("main", json!({"cidr": cidr(1), "dns": false, "peers": ["alpha/main"]})))?;
    Ok([alpha.start("a", json!({}))?, beta.start("b", json!({}))?])
}

fn namespace(name: &str) -> String {
    let labels = json!({
        "ovn.kubernetes.io/isolation": "restricted", "pod-security.kubernetes.io/enforce": "baseline", "tenant-class": "standard",
    });
    json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name, "labels": labels}}).to_string()
}

#[apply(cluster_test)]
fn probes_reach_only_their_own_pod(cluster: &Cluster) -> Result<()> {
    let probed = |name: &str, annotations: Value, mut probe: Value| {
        let mut pod = pod(name, annotations);
        probe["periodSeconds"] = 1.into();
        pod["spec"]["nodeSelector"] = json!({"kubernetes.io/hostname": "n1"});
        pod["spec"]["containers"][0]["readinessProbe"] = probe;
        pod
    };
    let at = |ip: &str| json!({crds::keys::IP_ADDRESS: ip});
    let http = json!({"httpGet": {"port": 80}});
    with_same_cidr(cluster, |alpha, beta| {
        let mut down = probed("down", at("10.200.0.2"), json!({"tcpSocket": {"port": 80}}));
        down["spec"]["containers"][0]["command"] = json!(["httpd", "-f", "-p", "81"]);
        beta.apply(&down)?;
        beta.apply(&probed(
            "escaped",
            at("10.200.0.3"),
            json!({"httpGet": {"port": 80, "path": "/?a=%20"}}),
        ))?;
        beta.run("wait --for=jsonpath={.status.phase}=Running --timeout=1m pods --all", "")?;
        for name in ["one", "two"] {
            alpha.apply(&probed(name, json!({}), http.clone()))?;
        }
        alpha.run("wait --for=condition=Ready pods --all", "")?;
        let taken = ready_pod(&cluster.lab, "alpha", "one")?.address(true)?.to_string();
        beta.apply(&probed("copy", at(&taken), http.clone()))?;
        expect_warning(cluster, "beta", "copy", &format!("already probes {taken}"))?;
        alpha.run("delete pod one", "")?;
        ready_pod(&cluster.lab, "beta", "copy").map(drop)
    })
}

#[apply(cluster_test)]
fn costly_objects_and_routed_ranges_are_refused(cluster: &Cluster) -> Result<()> {
    with_same_cidr(cluster, |alpha, beta| {
        let ports = (10_000..12_000).map(|port| json!({"name": format!("p{port}"), "port": port}));
        let spec = json!({"sessionAffinity": "ClientIP", "selector": {"app": "media"}, "ports": Vec::from_iter(ports)});
        beta.apply(
            &json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "media"}, "spec": spec}),
        )?;
        expect_warning(cluster, "beta", "media", "--tenant-flow-budget")?;
        let peers = (0..5900).map(|index| {
            let mut peer = from_namespace("alpha");
            peer["podSelector"] =
                json!({"matchExpressions": [{"key": format!("k{index}"), "operator": "DoesNotExist"}]});
            peer
        });
        beta.run("create -f -", &policy("many", json!([{"from": Vec::from_iter(peers)}])).to_string())?;
        expect_warning(cluster, "beta", "many", "--tenant-flow-budget")?;
        alpha.start("late", json!({}))?;

        let subnet = json!({
            "apiVersion": "kubeovn.io/v1", "kind": "Subnet", "metadata": {"name": "routed"}, "spec": {"cidrBlock": cidr(9)},
        });
        let _routed = Manifest::apply(cluster, &subnet.to_string())?.ready()?;
        beta.store(
            "apply -f -",
            &network("copy", json!({"cidr": cidr(9), "role": "Secondary"})).to_string(),
        )?;
        beta.expect("copy", "Ready", "overlaps a subnet of the default VPC")?;
        beta.run("delete tnet copy", "").map(drop)
    })
}

#[apply(cluster_test)]
fn an_owner_removes_a_guest_with_its_addresses(cluster: &Cluster) -> Result<()> {
    with_tenants(cluster, |alpha, beta| {
        let quota = json!({"spec": {"quota": {"addresses": 2}}}).to_string();
        cluster.kubectl(&["patch", "tenant-network-class", "standard", "--type=merge", "-p", &quota])?;
        alpha.apply(&network("main", json!({"cidr": cidr(0), "dns": false, "sharedWith": ["beta"]})))?;
        beta.apply(&network("main", json!({"join": "alpha/main"})))?;
        let web = alpha.start("web", json!({}))?;
        let guest = beta.start("guest", json!({}))?.source();
        alpha.edit("tnet/main", json!({"sharedWith": []}))?;
        alpha.start("more", json!({}))?;
        blocked(cluster, &guest, &web.addresses, 80)?;

        alpha.run("delete pod more", "")?;
        alpha.edit("tnet/main", json!({"sharedWith": ["beta"]}))?;
        expect_page(cluster, &guest, &web.addresses, "web")?;
        alpha.run("delete tnet main", "")?;
        blocked(cluster, &guest, &web.addresses, 80)?;
        alpha.run("delete pod web", "")?;
        eventually("the Vpc to go while the guest's pod runs", || {
            let vpcs = cluster.kubectl(&["get", "vpcs", "-o", "name"])?;
            ensure!(!vpcs.contains("t-alpha"), "{vpcs}");
            Ok(())
        })
    })
}

#[apply(cluster_test)]
fn a_recreated_namespace_inherits_no_peering(cluster: &Cluster) -> Result<()> {
    with_tenants(cluster, |alpha, beta| {
        let [a, b] = peered(alpha, beta)?;
        expect_page(cluster, &b.source(), &a.addresses, "a")?;
        cluster.kubectl(&["delete", "namespace", "beta", "--timeout=2m"])?;
        capture_with_input(
            api::kubectl_command(&cluster.lab).args(["create", "-f", "-"]),
            namespace("beta").as_bytes(),
        )?;
        let [_, stranger] = peered(alpha, &Tenant::new(cluster, "beta")?)?;
        expect_warning(cluster, "alpha", "main", "namespace beta was recreated")?;
        blocked(cluster, &stranger.source(), &a.addresses, 80)?;
        alpha.edit("tnet/main", json!({"peers": []}))?;
        alpha.expect("main", "Peered", "True")?;
        alpha.edit("tnet/main", json!({"peers": ["beta/main"]}))?;
        expect_page(cluster, &stranger.source(), &a.addresses, "a")
    })
}

#[apply(cluster_test)]
fn a_peer_does_not_pass_as_another_networks_dns_server(cluster: &Cluster) -> Result<()> {
    with_tenants(cluster, |alpha, beta| {
        let [a, b] = peered(alpha, beta)?;
        let clients = [b.source(), beta.start("c", json!({}))?.source()];
        let _gamma = Manifest::apply(cluster, &namespace("gamma"))?;
        let gamma = Tenant::new(cluster, "gamma")?;
        gamma.apply(&network("main", json!({"cidr": cidr(1)})))?;
        gamma.expect("main", "Ready", "True")?;
        alpha.apply(&policy("rule", json!([{"from": [from_namespace("kube-system")]}])))?;
        cluster.settle_flows()?;
        clients.iter().try_for_each(|client| blocked(cluster, client, &a.addresses, 80))?;
        alpha.apply(&policy("rule", json!([{"from": [from_namespace("beta")]}])))?;
        clients.iter().try_for_each(|client| expect_page(cluster, client, &a.addresses, "a"))
    })
}

#[apply(cluster_test)]
fn an_uplink_leads_neither_to_a_peer_nor_into_a_deleted_network(cluster: &Cluster) -> Result<()> {
    with_tenants(cluster, |alpha, beta| {
        let pods = peered(alpha, beta)?;
        let status = alpha.expect("main", "Ready", "True")?;
        let routers = Vec::from_iter(api::text(&status, "/externalIPs").split(','));
        let host = Source::Vlan(Vlan::V100);
        for router in &routers {
            eventually("the router to answer", || {
                host.shell(&cluster.lab, &format!("ping -c1 -W1 {router}"))
            })?;
        }
        let receives_nothing = |pod: &PodView| {
            cluster.settle_flows()?;
            for (ip, router) in pod.addresses.iter().zip(&routers) {
                let script =
                    format!("ip route add {ip} via {router}; ping -c3 -i0.2 -W1 {ip}; ip route del {ip}");
                host.shell(&cluster.lab, &script)?;
            }
            let script = "awk '/^Icmp: [0-9]/ { n += $10 } /Icmp6InEchos/ { n += $2 } END { print n }' /proc/net/snmp*";
            let echoes = shell(cluster, pod, script)?;
            ensure!(echoes.trim() == "0", "{} received {echoes} pings", pod.name);
            Ok(())
        };
        pods.iter().try_for_each(receives_nothing)?;
        alpha.run("delete tnet main", "")?;
        receives_nothing(&pods[0])
    })
}

#[apply(cluster_test)]
fn a_block_list_adds_to_other_policies(cluster: &Cluster) -> Result<()> {
    let all_but = |pod: &PodView, count: u32| {
        let v4 = (1..count).map(|index| format!("{}/32", Ipv4Addr::from(0xc000_0000 + index * 7919)));
        let v6 = (1..count).map(|index| format!("2001:db8::{index:x}/128"));
        anyhow::Ok(json!([{"ports": [{"port": 80}], "from": [
            {"ipBlock": {"cidr": "0.0.0.0/0", "except": Vec::from_iter(v4.chain([format!("{}/32", pod.address(true)?)]))}},
            {"ipBlock": {"cidr": "::/0", "except": Vec::from_iter(v6.chain([format!("{}/128", pod.address(false)?)]))}},
        ]}]))
    };
    // The default holds about 950 addresses.
    let _values = e2e::settings::Values::set(cluster, &["controller.tenantFlowBudget=80000"])?;

    with_same_cidr(cluster, |alpha, _| {
        let web = alpha.start("web", json!({}))?;
        let [first, second] = [alpha.start("first", json!({}))?, alpha.start("second", json!({}))?];
        let admits = |pod: &PodView| expect_page(cluster, &pod.source(), &web.addresses, "web");
        alpha.apply(&policy("deny", json!([])))?;
        for (listed, other) in [(&second, &first), (&first, &second)] {
            alpha.apply(&policy("list", all_but(listed, 1000)?))?;
            cluster.settle_flows()?;
            admits(other)?;
            blocked(cluster, &listed.source(), &web.addresses, 80)?;
        }
        let trace = ko(cluster, &format!("trace alpha/first {} tcp 80 --brief", web.address(true)?))?;
        ensure!(trace.contains("dropped by NetworkPolicy alpha/list"), "{trace}");
        alpha.apply(&policy("shorter", all_but(&second, 100)?))?;
        cluster.settle_flows()?;
        admits(&first)?;
        admits(&second)?;
        alpha.run("delete networkpolicy list", "")?;
        cluster.settle_flows()?;
        admits(&first)?;
        blocked(cluster, &second.source(), &web.addresses, 80)
    })
}

#[apply(cluster_test)]
fn an_egress_block_list_excepts_only_from_its_own_block(cluster: &Cluster) -> Result<()> {
    with_same_cidr(cluster, |alpha, _| {
        let web = alpha.start("web", json!({}))?.address(true)?;
        let client = alpha.start("client", json!({}))?.source();
        alpha.run("create service clusterip web --tcp=80", "")?;
        let targets = [web, probe::cluster_ips(&cluster.lab, "alpha", "web")?[0]];
        let host = format!("{web}/32");
        for (listed, other_peer, allowed) in [
            (&[][..], None, true),
            (&["10.200.0.0/25", &host], None, false),
            (&[&*host], None, false),
            (&[&*host], Some(json!({"podSelector": {}})), true),
            (&["10.200.0.0/25"], Some(json!({"ipBlock": {"cidr": host}})), true),
        ] {
            let except = (0..100)
                .map(|index| format!("172.16.{index}.1/32"))
                .chain(listed.iter().map(ToString::to_string));
            let block = json!({"ipBlock": {"cidr": "0.0.0.0/0", "except": Vec::from_iter(except)}});
            let mut egress = policy("list", json!([{}]));
            egress["spec"]["egress"] = json!([{"to": Vec::from_iter([block].into_iter().chain(other_peer))}]);
            alpha.apply(&egress)?;
            cluster.settle_flows()?;
            if allowed {
                expect_page(cluster, &client, &targets, "web")?
            } else {
                blocked(cluster, &client, &targets, 80)?
            }
        }
        Ok(())
    })
}
