//! 2,000 complete tenants: what one more costs northd, and what their coming and going costs another tenant.

use std::net::TcpListener;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use cni_bench::Times;
use crds::keys;
use serde_json::{Value, json};
use test_support::procfs;

use super::tenants::{add_external_network, idle_northd};
use super::{Contender, Figures, median};
use crate::chassis::{Chassis, Plugged};
use crate::objects::{self, APPS_PER_NAMESPACE, Manifest, NODES, Pod, custom};
use crate::observer::Mark;
use crate::probe::{first_connection, last_connection, listen};
use crate::rig::{self, Rig};
use crate::usage::Components;

/// The port that each tenant's policy admits.
const PORT: u16 = 8080;
/// How many single tenants are added and removed.
const SINGLES: usize = 5;
/// The revocations of one phase, unless it has lasted too long.
const SAMPLES: u64 = 300;
const LONGEST_PHASE: Duration = Duration::from_secs(200);
const PATIENCE: Duration = Duration::from_secs(300);

/// The kind of network that a class gives its tenants.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Class {
    /// A TenantNetwork with a service link, and NAT on its router.
    Networks,
    Routed,
}

/// A restricted namespace with a pod and a policy.
#[derive(Clone, Copy)]
struct Tenant {
    number: usize,
    class: Class,
}

impl Tenant {
    /// The pod that its policy selects.
    fn server(self) -> Pod {
        let app = (self.number + 1) * APPS_PER_NAMESPACE;
        Pod { number: app, app }
    }

    /// A pod that its policy admits.
    fn client(self) -> Pod {
        let app = self.server().app + 1;
        Pod { number: app, app }
    }

    fn pod(self, pod: Pod) -> Manifest {
        let (path, mut pod) = pod.manifest();
        pod["spec"]["nodeName"] = objects::node_name(self.number % NODES).into();
        (path, pod)
    }

    fn manifests(self) -> Vec<Manifest> {
        let namespace = objects::namespace_of(self.server().app);
        let labels =
            json!({ keys::ISOLATION_LABEL: "restricted", "pod-security.kubernetes.io/enforce": "baseline" });
        let mut all = vec![
            ("/api/v1/namespaces".into(), json!({ "metadata": { "name": namespace, "labels": labels } })),
            (
                format!("/api/v1/namespaces/{namespace}/serviceaccounts"),
                json!({ "metadata": { "name": "default" } }),
            ),
        ];

        if self.class == Class::Networks {
            // No kubelet would start a DNS server.
            let spec = json!({ "cidr": "10.200.0.0/24", "natOutgoing": true, "dns": false });
            let path = format!("/apis/{}/namespaces/{namespace}/tenant-networks", crds::API_VERSION);
            all.push((path, custom("TenantNetwork", "main", &spec).1));
        }
        all.extend([objects::policy(self.server().app), self.pod(self.server())]);
        all
    }

    /// Deletes its objects as the namespace controller would.
    async fn delete(self, rig: &Rig) -> Result<()> {
        let at_once = json!({ "gracePeriodSeconds": 0 }).to_string();
        for (collection, object) in self.manifests().into_iter().rev() {
            let path = format!("{collection}/{}", lab::api::text(&object, "/metadata/name"));
            rig.api.write("DELETE", &path, at_once.clone()).await?;
        }

        let name = objects::namespace_of(self.server().app);
        let finalized = json!({ "metadata": { "name": name }, "spec": {} }).to_string();
        rig.api.write("PUT", &format!("/api/v1/namespaces/{name}/finalize"), finalized).await
    }
}

async fn add_class(rig: &mut Rig, class: Class) -> Result<()> {
    let shared = ["default/kubernetes"];
    let spec = match class {
        Class::Networks => {
            add_external_network(rig, 1..4).await?;
            json!({ "allowedCIDRs": ["10.200.0.0/16"], "externalSubnet": "wan", "serviceLink": { "sharedServices": shared } })
        }
        Class::Routed => {
            rig.post([routed_dns()]).await?;
            json!({ "routed": { "cidrs": ["10.128.0.0/9"], "sharedServices": shared, "natOutgoing": true } })
        }
    };
    rig.post([vec![custom("TenantNetworkClass", "standard", &spec)]]).await.map(drop)
}

/// The cluster's DNS Service, and a ready endpoint of the tenants' server, for which their pods wait.
fn routed_dns() -> Vec<Manifest> {
    let service = json!({
        "metadata": { "name": "kube-dns", "labels": { "k8s-app": "kube-dns" } },
        "spec": { "clusterIP": "10.96.0.10", "ports": [{ "port": 53, "protocol": "UDP" }] },
    });
    let slice = json!({
        "metadata": { "name": crds::routed::DNS, "labels": { "kubernetes.io/service-name": crds::routed::DNS } },
        "addressType": "IPv4", "endpoints": [{ "addresses": ["10.16.255.9"] }],
    });
    vec![
        ("/api/v1/namespaces/kube-system/services".into(), service),
        ("/apis/discovery.k8s.io/v1/namespaces/kube-system/endpointslices".into(), slice),
    ]
}

/// The times of one revocation, from its request.
struct Revocation {
    /// Until the API server has answered.
    stored: Duration,
    /// Until the last accepted connection.
    enforced: Duration,
}

/// The tenant whose policy is edited. Its pods are on the real chassis.
struct Witness {
    client: Plugged,
    server: Plugged,
    listener: TcpListener,
}

impl Witness {
    async fn admit(&self, rig: &Rig, port: u16) -> Result<()> {
        let (collection, mut policy): (_, Value) = objects::policy(self.server.pod.app);
        policy["spec"]["ingress"][0]["ports"][0]["port"] = port.into();
        let path = format!("{collection}/{}", objects::app_name(self.server.pod.app));
        rig.api.write("PATCH", &path, policy.to_string()).await
    }

    /// Opens the port and closes it after a pause.
    async fn revoke(&self, rig: &Rig, pause: Duration) -> Result<Revocation> {
        let target = (self.server.ip, PORT).into();
        self.admit(rig, PORT).await?;
        let opened = first_connection(&self.client, target, self.listener.try_clone()?, PATIENCE).await?;
        ensure!(opened.is_some(), "the policy admits no connection");
        tokio::time::sleep(pause).await;

        let began = Instant::now();
        let last = last_connection(&self.client, target, self.listener.try_clone()?, PATIENCE);
        self.admit(rig, PORT + 1).await?;
        let stored = began.elapsed();
        let last = last.await?.context("the policy still admits connections")?;
        Ok(Revocation { stored, enforced: last.saturating_duration_since(began) })
    }

    async fn revocations(&self, rig: &Rig) -> Result<Vec<Revocation>> {
        let (began, mut times) = (Instant::now(), Vec::new());
        for sample in (0..SAMPLES).take_while(|_| began.elapsed() < LONGEST_PHASE) {
            // Without a pause, each revocation would find OVN just done with its other work.
            times.push(self.revoke(rig, Duration::from_millis(sample * 77 % 200)).await?);
        }
        Ok(times)
    }
}

struct Stage<'a> {
    class: Class,
    /// What the figures are of, such as "2,000 routed tenants".
    label: String,
    /// The numbers of the tenants that exist, apart from the witness.
    tenants: std::ops::Range<usize>,
    figures: &'a mut Figures,
}

impl Stage<'_> {
    fn newest(&mut self) -> Tenant {
        self.tenants.end += 1;
        Tenant { number: self.tenants.end - 1, class: self.class }
    }

    fn oldest(&mut self) -> Tenant {
        self.tenants.start += 1;
        Tenant { number: self.tenants.start - 1, class: self.class }
    }

    fn add(&mut self, what: &str, value: f64) {
        self.figures.add(&format!("{}: {what}", self.label), value);
    }

    async fn time_northd(&mut self, rig: &mut Rig) -> Result<()> {
        let (mut added, mut removed) = (Vec::new(), Vec::new());
        for _ in 0..SINGLES {
            let before = idle_northd(rig).await?;
            let tenant = self.newest();
            let sent = rig.post([tenant.manifests()]).await?;
            rig.wait(sent, [vec![Mark::Routed(tenant.server().port())]].into_iter(), true).await?;
            rig.wait_idle().await?;
            let between = idle_northd(rig).await?;
            added.push((between - before) * 1000.0);

            self.oldest().delete(rig).await?;
            rig.wait_idle().await?;
            removed.push((idle_northd(rig).await? - between) * 1000.0);
        }

        self.add("northd's ms for one more", median(added));
        self.add("northd's ms for one less", median(removed));
        self.add("northd's MiB", procfs::status(rig.ovn.northd.pid(), "VmRSS")? as f64 / 1024.0);
        Ok(())
    }

    /// Each second, a tenant comes or goes.
    async fn churn(&mut self, rig: &Rig) -> Result<Vec<Revocation>> {
        let mut ticks = tokio::time::interval(Duration::from_secs(1));
        loop {
            ticks.tick().await;
            rig.post([self.newest().manifests()]).await?;
            ticks.tick().await;
            self.oldest().delete(rig).await?;
        }
    }

    async fn time_revocations(&mut self, rig: &Rig, witness: &Witness) -> Result<()> {
        let quiet = witness.revocations(rig).await?;
        let busy = tokio::select! {
            failure = self.churn(rig) => failure?,
            times = witness.revocations(rig) => times?,
        };

        for (phase, times) in [("quiet", quiet), ("while one comes or goes each second", busy)] {
            let enforced = Times::new(times.iter().map(|it| it.enforced).collect());
            let stored = Times::new(times.iter().map(|it| it.stored).collect());
            let figures = [
                ("a revocation, p50", enforced.at(50)),
                ("a revocation, p99", enforced.at(99)),
                ("its API request, p99", stored.at(99)),
            ];
            for (what, time) in figures {
                self.add(&format!("ms of {what}, {phase}"), time.as_secs_f64() * 1000.0);
            }
        }
        Ok(())
    }
}

pub(super) fn run(contenders: &[Contender], class: Class, count: usize, figures: &mut Figures) -> Result<()> {
    let kind = if class == Class::Routed { "routed tenants" } else { "TenantNetworks" };
    let label = format!("{} {kind}", crate::report::number(count as f64));
    let mut stage = Stage { class, label, tenants: 1..count, figures };

    rig::run(&contenders[0].program, 1, false, async |rig| {
        rig.ovn.stop_northd();
        add_class(rig, class).await?;
        let tenants = (0..count).map(|number| Tenant { number, class });
        let sent = rig.post(tenants.clone().map(Tenant::manifests)).await?;
        rig.wait(sent, tenants.map(|it| vec![Mark::Routed(it.server().port())]), true).await?;
        let own = Tenant { number: 0, class };
        rig.post([vec![own.pod(own.client())]]).await?;

        for contender in contenders {
            contender.take_over(rig).await?;
            let chassis = Chassis::start_of(rig, contender)?;
            let server = chassis.plug(rig, own.server()).await?;
            let witness = Witness {
                client: chassis.plug(rig, own.client()).await?,
                listener: listen(&server, PORT)?,
                server,
            };
            Components::of(rig, &chassis)?.rest().await?;

            stage.time_northd(rig).await?;
            stage.time_revocations(rig, &witness).await?;
        }
        Ok(())
    })
    .map(drop)
}
