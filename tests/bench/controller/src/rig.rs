//! A lab's control plane without kubelets, OVN, and the controller under test.

use std::ops::Range;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use cni_bench::Times;
use futures::{StreamExt, TryStreamExt, stream};
use lab::pki::{self, Authority, Subject};
use lab::plan::{API_PORT, Family, HOST_CONTROL, Net, SERVICE_CIDR};
use lab::state::Lab;
use lab::{control, life};
use test_support::procfs;
use tokio::time::sleep;

use crate::api::Api;
use crate::audit::Audit;
use crate::objects::{self, Manifest, Pod};
use crate::observer::{Mark, Observer};
use crate::ovn::Ovn;
use crate::process::{Running, cpu_seconds, reset_peak_memory};
use crate::sample::{Sample, Step};

const LAB: &str = control::BENCH;
/// The gateway of the default subnet.
pub(crate) const GATEWAY: &str = "10.16.0.1";
/// The controller's user in the audit log.
const USER: &str = "controller";
/// The load generator's concurrent requests.
const CLIENTS: usize = 16;
/// How long one object may take after the one before it.
const PATIENCE: Duration = Duration::from_secs(600);
/// A controller is idle once it uses under 5% of a core for this long.
const IDLE: Duration = Duration::from_millis(1500);
const IDLE_PATIENCE: Duration = Duration::from_secs(300);
/// Gives the controller empty folders for its sockets and logs.
const PRIVATE_FOLDERS: &str =
    r#"for d in /run /var/log; do mount -t tmpfs none $d && mkdir $d/kube-ovn || exit; done; exec "$@""#;

/// When an object was requested, and when it was done.
pub type Span = (Instant, Instant);

/// A controller's command line, without the flags that the rig adds.
pub struct Program {
    /// The executable and its arguments.
    pub command: Vec<String>,
    /// Whether it is the null writer.
    pub null: bool,
}

/// The cluster under test.
pub struct Rig {
    controller: Option<Running>,
    null: bool,
    pub(crate) lab: Lab,
    pub(crate) api: Api,
    pub(crate) ovn: Ovn,
    pub(crate) observer: Observer,
    audit: Audit,
    apps: usize,
    pods: usize,
    loaded: bool,
    /// The measurements so far.
    pub samples: Vec<Sample>,
}

/// Runs `scenario` on a new cluster in which `program` has set up the nodes and one pod for each of `apps`
/// apps. With `raft`, the northbound database has three members.
pub fn run(
    program: &Program,
    apps: usize,
    raft: bool,
    scenario: impl AsyncFnOnce(&mut Rig) -> Result<()> + Send,
) -> Result<Vec<Sample>> {
    let cache = lab::cache::Cache::open()?;
    let programs = lab::programs::ensure(&cache)?;
    life::down(LAB)?;
    let result = life::up(LAB, 0, Family::Ipv4, &programs, &cache).and_then(|lab| {
        // In the control plane's network namespace, the controller can reach nothing but the lab.
        let inside = || {
            lab::netns::enter(&lab.plan.netns("cp"))?;
            tokio::runtime::Runtime::new()?.block_on(async {
                let mut rig = Rig::new(lab.clone(), apps, raft).await?;
                rig.start(program)?;
                rig.create_pods(0..apps).await?;
                rig.settle().await?;
                scenario(&mut rig).await?;
                Ok(rig.samples)
            })
        };
        std::thread::scope(|scope| scope.spawn(inside).join())
            .map_err(|_| anyhow!("the scenario panicked"))?
    });
    life::down(LAB)?;
    result
}

fn pod_marks(pod: Pod) -> Vec<Mark> {
    vec![Mark::Routed(pod.port()), Mark::IpObject(pod.port()), Mark::Port(pod.port())]
}

impl Rig {
    async fn new(lab: Lab, apps: usize, raft: bool) -> Result<Self> {
        // They would evict the pods of nodes without kubelets.
        for component in ["kube-controller-manager", "kube-scheduler"] {
            control::stop_component(&lab, component)?;
        }
        let folder = lab.path("pki");
        pki::certify(
            &folder,
            Authority::Cluster,
            &folder,
            USER,
            &Subject::client(USER, Some("system:masters")),
        )?;
        pki::kubeconfig(&folder.join("controller.kubeconfig"), &lab.plan.api_url(), "ca.crt", USER)?;
        let crds = lab::workspace_folder().join("deploy/chart/definitions").display().to_string();
        lab::api::kubectl(&lab, ["create", "-f", &crds])?;
        lab::api::kubectl(&lab, ["wait", "--for=condition=Established", "--timeout=2m", "-f", &crds])?;

        let api = Api::connect(&lab.kubeconfig()).await?;
        let ovn = Ovn::start(raft).await?;
        let observer = Observer::start(&api, ovn.endpoints());
        let audit = Audit::open(lab.path("log/audit.json"), USER)?;
        let samples = Vec::new();
        let rig = Self {
            controller: None,
            null: false,
            lab,
            api,
            ovn,
            observer,
            audit,
            apps,
            pods: 0,
            loaded: false,
            samples,
        };
        let [namespaces, accounts] = objects::namespaces(apps);
        for manifests in [(0..objects::NODES).map(objects::node).collect(), namespaces, accounts] {
            rig.post(manifests.into_iter().map(|manifest| vec![manifest])).await?;
        }
        Ok(rig)
    }

    /// Starts a controller, with the flags and environment of Kube-OVN's manifest.
    pub fn start(&mut self, program: &Program) -> Result<()> {
        self.stop()?;
        let kubeconfig = self.lab.path("pki/controller.kubeconfig");
        let mut command = Command::new("unshare");
        command.args(["--mount", "sh", "-c", PRIVATE_FOLDERS, "sh"]).args(&program.command).args([
            &format!("--kubeconfig={}", kubeconfig.display()),
            &format!("--ovn-nb-addr={}", self.ovn.relay),
        ]);
        if !program.null {
            command.args([
                &format!("--ovn-sb-addr={}", self.ovn.southbound.endpoint()),
                &format!("--service-cluster-ip-range={}", SERVICE_CIDR.0),
                "--default-cidr=10.16.0.0/16",
                &format!("--default-gateway={GATEWAY}"),
                "--node-switch-cidr=100.64.0.0/16",
                "--enable-lb=true",
                "--enable-np=true",
                "--enable-external-vpc=false",
            ]);
        }
        command.env_clear().envs(std::env::vars_os().filter(|(name, _)| name == "PATH"));
        command.env("KUBECONFIG", kubeconfig).env("KUBERNETES_SERVICE_PORT", API_PORT.to_string());
        command
            .env("KUBERNETES_SERVICE_HOST", self.lab.plan.primary(Net::Management, HOST_CONTROL).to_string());
        command.envs([("POD_NAME", "kube-ovn-controller-0"), ("ENABLE_SSL", "false")]);
        command.envs(["POD_NAMESPACE", "KUBE_NAMESPACE"].map(|name| (name, "kube-system")));
        command.envs(["NODE_NAME", "KUBE_NODE_NAME"].map(|name| (name, objects::node_name(0))));
        command.envs(["POD_IP", "POD_IPS"].map(|name| (name, "127.0.0.1")));
        self.controller = Some(Running::start(&mut command, &self.lab.path("log/controller.log"))?);
        self.null = program.null;
        Ok(())
    }

    /// Stops the controller, if one runs.
    pub fn stop(&mut self) -> Result<()> {
        self.controller.take().map_or(Ok(()), Running::stop)
    }

    /// Creates pods by number, and waits for each one's port, IP object and `routed` annotation.
    pub async fn create_pods(&mut self, numbers: Range<usize>) -> Result<Vec<Span>> {
        let pods: Vec<_> = numbers.map(|number| Pod::new(number, self.apps)).collect();
        self.pods += pods.len();
        let sent = self.post(pods.iter().map(|pod| vec![pod.manifest()])).await?;
        self.wait(sent, pods.into_iter().map(pod_marks), true).await
    }

    /// Deletes pods, and waits until their ports and IP objects are gone.
    pub async fn delete_pods(&mut self, numbers: Range<usize>) -> Result<Vec<Span>> {
        let pods: Vec<_> = numbers.map(|number| Pod::new(number, self.apps)).collect();
        self.pods -= pods.len();
        let options = serde_json::json!({ "gracePeriodSeconds": 0 });
        let sent = self.send("DELETE", pods.iter().map(|pod| vec![(pod.path(), options.clone())])).await?;
        self.wait(sent, pods.into_iter().map(pod_marks), false).await
    }

    /// Gives each app a Service, and waits for the VIPs.
    pub async fn create_services(&mut self) -> Result<Vec<Span>> {
        let mut services = Vec::new();
        for object in self.api.list(crate::api::IPS).await? {
            if let Some(pod) = Pod::parse(lab::api::text(&object, "/spec/podName"), self.apps) {
                services.push((pod.app, objects::service(pod, lab::api::text(&object, "/spec/v4IpAddress"))));
            }
        }
        let (apps, manifests): (Vec<_>, Vec<_>) = services.into_iter().unzip();
        let sent = self.post(manifests).await?;
        let vip = |app| vec![Mark::Vip(format!("{}:80", objects::service_ip(app)))];
        self.wait(sent, apps.into_iter().map(vip), true).await
    }

    /// Gives each app a NetworkPolicy, and waits for the ACLs.
    pub async fn create_policies(&mut self) -> Result<Vec<Span>> {
        self.loaded = true;
        let sent = self.post((0..self.apps).map(|app| vec![objects::policy(app)])).await?;
        let group = |app| crds::names::policy_group(&objects::namespace_of(app), &objects::app_name(app));
        self.wait(sent, (0..self.apps).map(|app| vec![Mark::Policy(group(app))]), true).await
    }

    /// Kills the northbound database's leader, creates a pod, and then restarts the server.
    pub async fn change_leader(&mut self, pod: usize) -> Result<Vec<Span>> {
        let cluster = self.ovn.cluster()?;
        let leader = cluster.wait_leader()?;
        // The observer's own reconnection must not count.
        let mut followers = cluster.endpoints();
        followers.remove(leader);
        self.observer.session.set_endpoints(followers);
        sleep(Duration::from_millis(500)).await;
        cluster.member_mut(leader).kill();
        let spans = self.create_pods(pod..pod + 1).await?;
        let cluster = self.ovn.cluster()?;
        cluster.member_mut(leader).resume()?;
        cluster.wait_connected(leader)?;
        Ok(spans)
    }

    pub(crate) async fn post(&self, groups: impl IntoIterator<Item = Vec<Manifest>>) -> Result<Vec<Instant>> {
        self.send("POST", groups).await
    }

    /// Sends groups of requests concurrently, and returns when each group began.
    async fn send(
        &self,
        method: &str,
        groups: impl IntoIterator<Item = Vec<Manifest>>,
    ) -> Result<Vec<Instant>> {
        let send = async |(index, group): (usize, Vec<Manifest>)| {
            let began = Instant::now();
            for (path, body) in group {
                self.api.write(method, &path, body.to_string()).await?;
            }
            anyhow::Ok((index, began))
        };
        let requests = stream::iter(groups).enumerate().map(send).buffer_unordered(CLIENTS);
        let mut sent: Vec<_> = requests.try_collect().await?;
        sent.sort();
        Ok(sent.into_iter().map(|(_, began)| began).collect())
    }

    pub(crate) async fn wait(
        &mut self,
        sent: Vec<Instant>,
        marks: impl Iterator<Item = Vec<Mark>>,
        present: bool,
    ) -> Result<Vec<Span>> {
        let controller = self.controller.as_mut().context("no controller runs")?;
        let mut spans = Vec::new();
        for (sent, marks) in sent.into_iter().zip(marks) {
            let began = Instant::now();
            loop {
                if let Some(done) = self.observer.seen()?.reached(&marks, present) {
                    spans.push((sent, done));
                    break;
                }
                controller.check().context("the controller exited")?;
                ensure!(
                    began.elapsed() < PATIENCE,
                    "timed out waiting for {marks:?}:\n{}",
                    controller.log_tail()
                );
                sleep(Duration::from_millis(20)).await;
            }
        }
        Ok(spans)
    }

    /// Waits until the controller is idle and northd has caught up. Returns whether the controller stayed
    /// busy instead.
    pub async fn settle(&mut self) -> Result<bool> {
        let busy = self.wait_idle().await?;
        self.ovn.sync()?;
        Ok(busy)
    }

    /// The same for the controller alone.
    pub(crate) async fn wait_idle(&mut self) -> Result<bool> {
        let began = Instant::now();
        loop {
            let before = cpu_seconds(self.controller_pid())?;
            sleep(IDLE).await;
            let busy = cpu_seconds(self.controller_pid())? - before >= 0.05 * IDLE.as_secs_f64();
            if !busy || began.elapsed() > IDLE_PATIENCE {
                return Ok(busy);
            }
        }
    }

    pub(crate) fn controller_pid(&self) -> Option<u32> {
        self.controller.as_ref().map(Running::pid)
    }

    fn memory(&self, field: &str) -> Result<f64> {
        self.controller_pid().map_or(Ok(0.0), |pid| Ok(procfs::status(pid, field)? as f64))
    }

    /// The CPU time of the controller, of northd, and of the API server with etcd.
    fn cpu(&self) -> Result<[f64; 3]> {
        let api = ["kube-apiserver", "etcd"].map(|name| control::record(&self.lab, name));
        let api = api.into_iter().flatten().map(|process| process.pid.unsigned_abs());
        Ok([cpu_seconds(self.controller_pid())?, cpu_seconds([self.ovn.northd.pid()])?, cpu_seconds(api)?])
    }

    /// Does `work` and adds its measurements to [`Rig::samples`].
    pub async fn measure(
        &mut self,
        step: Step,
        work: impl AsyncFnOnce(&mut Self) -> Result<Vec<Span>>,
    ) -> Result<()> {
        let flows = self.ovn.logical_flows().await?;
        self.audit.take()?;
        self.controller_pid().map(reset_peak_memory).transpose()?;
        let (pods_before, loaded, acl_changes) = (self.pods, self.loaded, self.observer.seen()?.acl_changes);
        let (cpu, transactions) = (self.cpu()?, self.ovn.transactions());

        let spans = work(self).await?;
        let still_busy = self.settle().await?;

        let [controller, northd, api] = self.cpu()?;
        let first = spans.iter().map(|span| span.0).min().context("nothing was measured")?;
        let last = spans.iter().map(|span| span.1).max().unwrap_or(first);
        let times = Times::new(spans.iter().map(|(sent, done)| *done - *sent).collect());
        let acl_changes = self.observer.seen()?.acl_changes - acl_changes;
        let sample = Sample {
            step,
            loaded,
            objects: spans.len(),
            pods_before,
            null: self.null,
            seconds: (last - first).as_secs_f64(),
            p50_ms: times.at(50).as_secs_f64() * 1000.0,
            p99_ms: times.at(99).as_secs_f64() * 1000.0,
            controller_cpu_s: controller - cpu[0],
            northd_cpu_s: northd - cpu[1],
            api_cpu_s: api - cpu[2],
            peak_kib: self.memory("VmHWM")?,
            resident_kib: self.memory("VmRSS")?,
            transactions: self.ovn.transactions() - transactions,
            api_writes: self.audit.take()?,
            acl_changes,
            logical_flows: self.ovn.logical_flows().await? - flows,
            still_busy,
        };
        lab::progress::say(crate::report::summary(&sample));
        self.samples.push(sample);
        Ok(())
    }
}
