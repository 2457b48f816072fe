//! Each check finds its objects, and passes once its remedy is applied.

use rstest::rstest;
use serde_json::{Value, json};

use super::gate::EDITION;
use super::snapshot::SOURCES;
use super::{Allow, CHECKS, Snapshot, find};
use crate::util::object::qualified;

/// A cluster that relies on no former default: a routed tenant, a VPC, and a NodePort with a policy.
const SOUND: &str = "
- {kind: ValidatingAdmissionPolicyBinding, metadata: {name: weir-restricted-namespaces}}
- {kind: ConfigMap, metadata: {name: kube-proxy, namespace: kube-system}, data: {config.conf: 'mode: iptables'}}
- {kind: ConfigMap, metadata: {name: vpc-dns-corefile, namespace: kube-system}, data: {Corefile: '. { kubernetes }'}}
- {kind: Vpc, metadata: {name: ovn-cluster, annotations: {ovn.kubernetes.io/vpc_namespaces: warn}}}
- {kind: Vpc, metadata: {name: red}, spec: {namespaces: [shop]}}
- {kind: Subnet, metadata: {name: ovn-default}, spec: {cidrBlock: 10.16.0.0/16}}
- {kind: Subnet, metadata: {name: join}, spec: {cidrBlock: 100.64.0.0/16}}
- {kind: Subnet, metadata: {name: red}, spec: {vpc: red, cidrBlock: 10.16.0.0/24}}
- kind: TenantNetworkClass
  metadata: {name: teams}
  spec:
    namespaceSelector: {matchLabels: {class: teams}}
    routed: {clients: {hostNetwork: true}, sharedServices: [shop/web], dns: {outsideNames: true}}
- {kind: Namespace, metadata: {name: kube-system, labels: {class: teams}}}
- {kind: Namespace, metadata: {name: shop}}
- {kind: Namespace, metadata: {name: other}}
- kind: Namespace
  metadata:
    name: team
    labels: {class: teams, ovn.kubernetes.io/isolation: restricted, pod-security.kubernetes.io/enforce: baseline}
- {kind: Service, metadata: {name: app, namespace: team}, spec: {type: NodePort}}
- {kind: Service, metadata: {name: own, namespace: team}, spec: {type: ExternalName, externalName: app.team.svc.cluster.local}}
- {kind: Service, metadata: {name: web, namespace: team}, spec: {type: ExternalName, externalName: web.shop.svc.cluster.local.}}
- {kind: Service, metadata: {name: web, namespace: shop}, spec: {type: NodePort, selector: {app: web}, externalTrafficPolicy: Local}}
- kind: Pod
  metadata: {name: web, namespace: shop, labels: {app: web}, annotations: {ovn.kubernetes.io/logical_switch: ovn-default}}
  spec: {containers: [{}]}
  status: {podIPs: [{ip: 10.16.0.2}]}
- {kind: IP, metadata: {name: web.shop}, spec: {namespace: shop, podName: web, subnet: ovn-default}}
- kind: NetworkPolicy
  metadata: {name: web, namespace: shop, uid: '1'}
  spec: {podSelector: {}, policyTypes: [Ingress], ingress: [{from: [{namespaceSelector: {}}]}]}
";

fn parse(yaml: &str) -> Vec<Value> {
    serde_saphyr::from_str(yaml).unwrap()
}

fn controller(arguments: &[&str]) -> Value {
    json!({"spec": {"template": {"spec": {"containers": [{"args": arguments}]}}}})
}

/// Merges each edit into the object of its name, or adds it.
fn edited(edits: &str) -> Vec<Value> {
    let mut objects = parse(SOUND);
    for edit in parse(&format!("[{edits}]")) {
        match objects.iter_mut().find(|object| qualified(object) == qualified(&edit)) {
            Some(object) => json_patch::merge(object, &edit),
            None => objects.push(edit),
        }
    }
    objects
}

fn found(cluster: &Snapshot) -> String {
    let lines =
        find(cluster).into_iter().map(|change| format!("{} {}", change.name, change.objects.join(" ")));
    lines.collect::<Vec<_>>().join("; ")
}

fn changes(edits: &str, arguments: &[&str]) -> String {
    found(&Snapshot::new(edited(edits), &controller(arguments), "kube-system"))
}

#[test]
fn a_cluster_that_relies_on_nothing_passes() {
    assert_eq!(changes("", &[]), "");
}

#[rstest]
#[case::misspelt_class(
    "{kind: Namespace, metadata: {name: team, labels: {class: team}}}, \
     {kind: Service, metadata: {name: web, namespace: team}, spec: {type: ClusterIP}}",
    "unassigned-namespaces Namespace/team",
    "{kind: Subnet, metadata: {name: ovn-default}, spec: {namespaceSelectors: [{matchLabels: {class: team}}]}}"
)]
#[case::class_without_restriction(
    "{kind: Namespace, metadata: {name: other, labels: {class: teams}}}",
    "unrestricted-tenants Namespace/other",
    "{kind: Namespace, metadata: {name: other, labels: {ovn.kubernetes.io/isolation: privileged}}}"
)]
#[case::pod_security(
    "{kind: Namespace, metadata: {name: team, labels: {pod-security.kubernetes.io/enforce: privileged}}}",
    "pod-security Namespace/team",
    "{kind: Namespace, metadata: {name: team, labels: {pod-security.kubernetes.io/enforce: restricted}}}"
)]
#[case::nat_outgoing(
    "{kind: TenantNetworkClass, metadata: {name: teams}, spec: {routed: {natOutgoing: true}}}",
    "private-destinations TenantNetworkClass/teams",
    "{kind: TenantNetworkClass, metadata: {name: teams}, spec: {routed: {privateCIDRs: []}}}"
)]
#[case::load_balancer_addresses(
    "{kind: Service, metadata: {name: web, namespace: shop}, status: {loadBalancer: {ingress: [{ip: 192.0.2.9}]}}}",
    "load-balancer-addresses Service/shop/web",
    "{kind: TenantNetworkClass, metadata: {name: teams}, status: {usedBlocks: 1}}"
)]
#[case::tenant_ranges(
    "{kind: TenantNetwork, metadata: {name: main, namespace: team}, spec: {cidr: 10.1.0.0/24, role: secondary}}",
    "tenant-ranges TenantNetwork/team/main",
    "{kind: TenantNetworkClass, metadata: {name: teams}, spec: {exclusiveCIDRs: true}}"
)]
#[case::foreign_pod(
    "{kind: IP, metadata: {name: guest.other}, spec: {namespace: other, podName: guest, subnet: red}}",
    "vpc-namespaces Namespace/other",
    "{kind: Vpc, metadata: {name: red}, spec: {namespaces: [shop, other]}}"
)]
#[case::foreign_namespace_without_pods(
    "{kind: Subnet, metadata: {name: red}, spec: {namespaces: [other]}}",
    "vpc-namespaces Namespace/other",
    "{kind: Vpc, metadata: {name: ovn-cluster}, spec: {access: {vpcNamespaces: Enforce}}}"
)]
#[case::dormant_policy(
    "{kind: AdminNetworkPolicy, metadata: {name: deny}}",
    "dormant-policies AdminNetworkPolicy/deny",
    "{kind: AdminNetworkPolicy, metadata: {name: deny, annotations: {ovn.kubernetes.io/audit: 'true'}}}"
)]
#[case::over_the_budget(
    "{kind: Event, metadata: {name: e}, involvedObject: {kind: NetworkPolicy, namespace: shop, name: web, uid: '1'}}",
    "refused-policies NetworkPolicy/shop/web",
    "{kind: NetworkPolicy, metadata: {name: web, namespace: shop, uid: '2'}}"
)]
#[case::dscp(
    "{kind: Vpc, metadata: {name: red}, spec: {policyRoutes: [{match: ip.dscp == 46}]}}",
    "dscp-matches Vpc/red",
    "{kind: Vpc, metadata: {name: red}, spec: {policyRoutes: [{match: udp}]}}"
)]
#[case::twin(
    "{kind: Pod, metadata: {name: twin, namespace: other, annotations: {ovn.kubernetes.io/logical_switch: red}}, \
      status: {podIPs: [{ip: 10.16.0.2}]}}",
    "equal-addresses NetworkPolicy/shop/web",
    "{kind: Pod, metadata: {name: twin, namespace: other}, status: {podIPs: [{ip: 10.16.0.3}]}}"
)]
#[case::next_hop(
    "{kind: Vpc, metadata: {name: ovn-cluster}, spec: {staticRoutes: [{cidr: 10.9.0.0/16, nextHopIP: 10.16.0.2/32}]}}",
    "port-security Pod/shop/web",
    "{kind: Pod, metadata: {name: web, namespace: shop}, spec: {containers: [{securityContext: {privileged: true}}]}}"
)]
#[case::north_gateway(
    "{kind: Pod, metadata: {name: client, namespace: other, annotations: {ovn.kubernetes.io/north_gateway: 10.16.0.2}}}",
    "port-security Pod/shop/web",
    "{kind: Pod, metadata: {name: web, namespace: shop, annotations: {ovn.kubernetes.io/port_security: 'false'}}}"
)]
#[case::egress_ip(
    "{kind: EgressIP, metadata: {name: e}, spec: {namespaceSelector: {}}}, \
     {kind: Pod, metadata: {name: web, namespace: shop, annotations: {ovn.kubernetes.io/north_gateway: 10.16.0.9}}}",
    "egress-annotations Pod/shop/web; client-addresses NetworkPolicy/shop/web",
    "{kind: EgressIP, metadata: {name: e}, spec: {podSelector: {matchLabels: {app: db}}}}"
)]
#[case::unserved_eip(
    "{kind: Pod, metadata: {name: web, namespace: shop, annotations: {ovn.kubernetes.io/eip: 192.0.2.9}}}",
    "unserved-eips Pod/shop/web",
    "{kind: IP, metadata: {name: web.shop, labels: {ovn.kubernetes.io/rerouted: nat}}}"
)]
#[case::host_firewall(
    "{kind: HostFirewall, metadata: {name: nodes}}",
    "host-firewalls HostFirewall/nodes",
    "{kind: HostFirewall, metadata: {name: nodes}, spec: {audit: true}}"
)]
#[case::private_node_port(
    "{kind: Subnet, metadata: {name: ovn-default}, spec: {private: true}}",
    "private-subnets Service/shop/web",
    "{kind: Service, metadata: {name: web, namespace: shop}, spec: {type: ClusterIP}}"
)]
#[case::underlay(
    "{kind: Subnet, metadata: {name: ovn-default}, spec: {vlan: office}}",
    "underlay-policies NetworkPolicy/shop/web",
    "{kind: NetworkPolicy, metadata: {name: web, namespace: shop}, spec: {policyTypes: [Egress]}}"
)]
#[case::join_addresses(
    "{kind: NetworkPolicy, metadata: {name: web, namespace: shop}, spec: {ingress: [{from: [{ipBlock: {cidr: 100.64.0.0/24}}]}]}}",
    "client-addresses NetworkPolicy/shop/web",
    "{kind: Service, metadata: {name: web, namespace: shop}, spec: {externalTrafficPolicy: Cluster}}"
)]
#[case::source_ranges(
    "{kind: Service, metadata: {name: web, namespace: shop}, spec: {clusterIPs: [10.96.0.9, 'fd00::9'], loadBalancerSourceRanges: [192.0.2.0/24]}}",
    "source-range-families Service/shop/web",
    "{kind: Service, metadata: {name: web, namespace: shop}, spec: {loadBalancerSourceRanges: [192.0.2.0/24, '::/0']}}"
)]
#[case::ipvs(
    "{kind: ConfigMap, metadata: {name: kube-proxy, namespace: kube-system}, data: {config.conf: 'mode: ipvs'}}",
    "ipvs-clients Service/team/app",
    "{kind: Service, metadata: {name: app, namespace: team}, spec: {type: ClusterIP}}"
)]
#[case::closed_link(
    "{kind: Vpc, metadata: {name: red}, spec: {serviceLink: {dns: {}}}}",
    "outside-names Vpc/red",
    "{kind: Vpc, metadata: {name: red}, spec: {enableExternal: true}}"
)]
#[case::vpc_dns(
    "{kind: VpcDns, metadata: {name: red}}",
    "vpc-dns VpcDns/red",
    "{kind: ConfigMap, metadata: {name: vpc-dns-corefile, namespace: kube-system}, data: {Corefile: 'kubernetes { namespaces a }'}}"
)]
#[case::alias(
    "{kind: Service, metadata: {name: own, namespace: team}, spec: {externalName: db.example.org}}",
    "external-names Service/team/own",
    "{kind: TenantNetworkClass, metadata: {name: teams}, spec: {externalNameDomains: [example.org]}}"
)]
fn a_change_names_its_objects_until_they_are_corrected(
    #[case] reliance: &str,
    #[case] expected: &str,
    #[case] remedy: &str,
) {
    assert_eq!(changes(reliance, &[]), expected);
    assert_eq!(changes(&format!("{reliance}, {remedy}"), &[]), "");
}

#[test]
fn the_running_flags_decide_what_changes() {
    let edits = "{kind: ClusterNetworkPolicy, metadata: {name: deny}}, {kind: Pod, metadata: {name: web, namespace: shop}, \
        spec: {initContainers: [{securityContext: {capabilities: {add: [CAP_NET_ADMIN]}}}]}}";

    assert_eq!(changes(edits, &["--enable-anp=false"]), "dormant-policies ClusterNetworkPolicy/deny");
    assert_eq!(changes(edits, &["--enable-anp=true"]), "");
    assert_eq!(changes(edits, &["--enable-anp", "--enable-port-security"]), "exempt-pods Pod/shop/web");
}

#[test]
fn only_a_migration_installs_missing_admission_policies() {
    let objects = parse(SOUND).into_iter().filter(|it| it["kind"] != "ValidatingAdmissionPolicyBinding");
    let cluster = Snapshot::new(objects, &controller(&[]), "kube-system");

    assert_eq!(found(&cluster), "admission-policies Namespace/team");
    assert_eq!(found(&cluster.of_kube_ovn()), "");
}

#[test]
fn what_kube_ovn_stored_is_read() {
    let stored = include_str!("../../../controller/tests/stored/kube-ovn-1.16.2/objects.json");
    let objects: Vec<Value> = serde_json::from_str(stored).unwrap();

    // The migration's end-to-end tests accept this.
    let cluster = Snapshot::new(objects, &controller(&[]), "kube-system").of_kube_ovn();
    assert_eq!(found(&cluster), "underlay-policies NetworkPolicy/bench/deny");
}

#[test]
fn each_change_is_accepted_by_its_own_name() {
    let edits =
        "{kind: HostFirewall, metadata: {name: nodes}}, {kind: AdminNetworkPolicy, metadata: {name: deny}}";
    let changes = find(&Snapshot::new(edited(edits), &controller(&[]), "kube-system"));
    let allow = |names: &[&str]| Allow { names: names.iter().map(ToString::to_string).collect() };

    let partly = allow(&["host-firewalls"]);
    let refusal = partly.ensure_accepted(&changes).unwrap_err().to_string();
    assert!(refusal.contains("--allow dormant-policies,host-firewalls"), "{refusal}");
    assert!(refusal.contains("'hooks.allow={dormant-policies,host-firewalls}'"), "{refusal}");
    assert!(partly.describe(&changes).contains("host-firewalls (allowed): "));
    allow(&["dormant-policies", "host-firewalls"]).ensure_accepted(&changes).unwrap();
}

#[test]
fn the_manual_and_the_chart_know_what_the_checks_need() {
    let manual = include_str!("../../../docs/operations/upgrade.md");
    let nothing = Snapshot::new([], &Value::Null, "kube-system");
    for change in CHECKS.iter().map(|check| check(&nothing)) {
        assert!(manual.contains(&format!("| `{}` |", change.name)), "{}", change.name);
    }

    let hook = include_str!("../../../deploy/chart/templates/hook-upgrade.yaml");
    assert!(SOURCES.iter().all(|source| hook.contains(source.plural) && hook.contains(source.group)));

    let objects = crate::manifests::objects(&json!({"ovn": {"members": ["192.0.2.1"]}}), "net").unwrap();
    let object = |id| crate::util::object::find(&objects, id).unwrap();
    assert_eq!(object("Deployment/kube-ovn-controller")["metadata"]["annotations"][EDITION.0], EDITION.1);
    assert_eq!(
        object("DaemonSet/ovs-ovn")["spec"]["template"]["metadata"]["annotations"][EDITION.0],
        EDITION.1
    );
}
