//! What the API server makes of typos and of unusual spelling, without kubectl's strict validation.

use anyhow::{Context, Result, bail, ensure};
use e2e::cluster::Cluster;
use e2e::servers::expect_refusal;
use e2e::{apply, cluster_test};

/// A kind, a spec, and words of the refusal.
const REFUSED: &str = "\
HostFirewall | {Audit: true} | unknown field
HostFirewall | {nodeSelector: {rack: a}} | known fields are matchExpressions, matchLabels
HostFirewall | {ingress: [{From: [10.0.0.0/8]}]} | spec.ingress[0]
HostFirewall | {ingress: [{ports: [{port: 53, proto: UDP}]}]} | unknown field
HostFirewall | {ingress: [{from: [office]}]} | must be an address
HostFirewall | {close: [telnet]} | must be one of: SSH, Kubernetes, Weir
TenantNetworkClass | {allowedCIDRs: [10.0.0.0/8], namespaceSelector: {team: a}} | unknown field
TenantNetworkClass | {allowedCIDRs: [10.0.0.0/8], quota: {network: 1}} | unknown field
TenantNetworkClass | {allowedCIDRs: [ten]} | must be a CIDR
TenantNetwork | {join: main} | must be NAMESPACE/NAME
BgpConf | {routeFilter: {import: []}} | unknown field
BgpConf | {routeFilters: {imports: []}} | known fields are export, import
EvpnConf | {vni: 1, access: {vpc: [red]}} | known fields are vpcs
VpcEgressGateway | {externalSubnet: a, selectors: [{namespaceselector: {matchLabels: {a: b}}}]} | unknown field
VpcNatGateway | {bfd: {enable: true}} | unknown field
SecurityGroup | {ingressRules: [{localAdress: 10.0.0.1}]} | unknown field
Subnet | {cidrBlock: 10.199.7.0/24, privat: true} | unknown field
Subnet | {cidrBlock: 10.199.7.0/24, namespaceSelectors: [{team: a}]} | known fields are matchExpressions, matchLabels
Subnet | {cidrBlock: 10.199.7.0/24, acls: [{direction: to-lport, action: drop, priority: 1, match: ip.dscp == 4}]} | every DSCP
Vpc | {namespace: [a]} | unknown field
Vpc | {staticRoutes: [{cidr: 10.0.0.0/8, nextHop: 10.1.0.1}]} | spec.staticRoutes[0]
Vpc | {bfdPort: {enabled: true, ip: 10.255.255.255}} | bfdPort has no effect
Vip | {subnet: ovn-default, namespaces: a} | unknown field
TenantNetwork | {cidr: 10.1.0.0/24, natoutgoing: true} | unknown field
TenantNetworkClass | {routed: {cidrs: [10.198.0.0/16], bandwidth: {egress: 0}}} | greater than or equal to 1
TenantNetworkClass | {routed: {cidrs: [10.198.0.0/16]}, serviceLink: {natOutgoing: true}} | has no effect
VpcEgressGateway | {externalSubnet: a, policies: [{subnets: [a]}], observability: {conntrack: {log: {event: []}}}} | unknown field
IPPool | {subnet: a, loadBalancer: {namespace: [a]}} | unknown field
IPPool | {subnet: a, loadBalancer: {modes: [arp]}} | must be one of: layer2, bgp, router";

/// A kind and a spec.
const ACCEPTED: &str = "\
HostFirewall | {audit: null, close: [ssh], ingress: [{from: [' 10.0.0.1-10.0.0.9,'], ports: [{port: 53, protocol: udp}]}]}
TenantNetworkClass | {allowedCIDRs: ['10.0.0.0/8, '], namespaceSelector: {matchExpressions: [{key: a, operator: exists}]}}
BgpConf | {localASN: 1, peerASN: 2, neighbours: [192.0.2.1/32], holdTime: 30, routeFilters: {import: []}}
Vpc | {namespaces: [a], bfdPort: {enabled: false}}
Vip | {subnet: ovn-default, namespace: a}
VpcEgressGateway | {externalSubnet: a, policies: [{subnets: [a]}], observability: {conntrack: {log: {events: [start]}}}}
Subnet | {cidrBlock: '10.199.7.0/24,', acls: [{direction: To-Lport, action: DROP, priority: 1, match: ip}]}";

fn dry_run(cluster: &Cluster, kind: &str, name: &str, spec: &str) -> Result<String> {
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(
        &file,
        format!("apiVersion: kubeovn.io/v1\nkind: {kind}\nmetadata: {{name: {name}}}\nspec: {spec}"),
    )?;
    cluster.kubectl(&["create", "--validate=false", "--dry-run=server", "-f", &file.path().to_string_lossy()])
}

fn expect_plain_refusal(words: &str, request: impl Fn() -> Result<String>) -> Result<()> {
    let message = expect_refusal(words, request)?;
    ensure!(!message.contains('^'), "the message has a regular expression: {message}");
    Ok(())
}

#[apply(cluster_test)]
fn typos_are_refused_in_plain_words(cluster: &Cluster) -> Result<()> {
    for case in REFUSED.lines() {
        let [kind, spec, words] = Vec::from_iter(case.split(" | "))[..] else { bail!("malformed: {case}") };
        expect_plain_refusal(words, || dry_run(cluster, kind, "input", spec)).context(case)?;
    }
    expect_plain_refusal("must not start with a digit", || dry_run(cluster, "Subnet", "1st", "{}"))
}

#[apply(cluster_test)]
fn case_spaces_and_commas_are_accepted(cluster: &Cluster) -> Result<()> {
    for case in ACCEPTED.lines() {
        let Some((kind, spec)) = case.split_once(" | ") else { bail!("malformed: {case}") };
        dry_run(cluster, kind, "input", spec)?;
    }
    Ok(())
}
