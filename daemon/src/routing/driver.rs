//! Reads the host's gateway state and applies the difference to the desired one.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde::Serialize;

use super::inputs::Inputs;
use super::rules;
use super::state::{HostChanges, HostState, Observed};
use crate::host::firewall::{
    Backend, Family, Learned, Result, Tools, diff, legacy_tables_in_use, parse_rules, parse_save, render,
};
use crate::host::netlink::Netlink;

/// The result of one reconcile pass.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Report {
    /// What was written.
    pub changes: HostChanges,
    /// What could not be reconciled, with remedies.
    pub problems: Vec<String>,
    /// A failure may be transient. Otherwise the problems need an operator, and the next pass can wait for a change
    /// or the resync.
    pub retry: bool,
    /// Chains that this host's iptables prints in a different notation, to be logged once.
    pub learned: Vec<String>,
}

impl Report {
    fn failed(&mut self, error: &dyn std::error::Error) {
        self.problems.push(error.to_string());
        self.retry = true;
    }
}

/// Reconciles one host's gateway state.
#[derive(Debug)]
pub struct Gateway {
    tools: Tools,
    netlink: Option<Netlink>,
    backend: Backend,
    learned: BTreeMap<Family, Learned>,
    /// Managed rules have been removed from the unused iptables backend.
    other_cleaned: bool,
    legacy_in_use: bool,
    proxy_sets: BTreeSet<String>,
    /// The external egress routing tables that this daemon has written.
    tables: BTreeSet<u32>,
    /// The pods whose traffic leaves through a gateway pod or the router's NAT.
    pub(crate) rerouted: BTreeSet<ipnet::IpNet>,
    pub(crate) exclusions: super::Exclusions,
    /// Another plugin has the pod network, so only `natOutgoing` and the closed ports need rules.
    pub(crate) secondary: bool,
    /// The pod ranges of the plugin from which the cluster is switching.
    pub(crate) previous_pods: Vec<ipnet::IpNet>,
    /// The pods that may connect to the databases.
    pub(crate) database_clients: BTreeSet<ipnet::IpNet>,
}

const BOTH: [Family; 2] = [Family::V4, Family::V6];

impl Gateway {
    /// Detects the host's iptables backend. Without `netlink`, routes are left alone.
    ///
    /// # Errors
    /// If the iptables programs cannot be run.
    pub async fn new(tools: Tools, netlink: Option<Netlink>) -> Result<Self> {
        let legacy_in_use = legacy_tables_in_use(Path::new("/proc/net"));
        let backend = Backend::detect(&tools, &BOTH, legacy_in_use).await?;
        let mut gateway = Self::with_backend(tools, netlink, backend);
        gateway.legacy_in_use = legacy_in_use;
        gateway.proxy_sets = gateway.read_sets().await?.1;
        Ok(gateway)
    }

    /// Like [`Self::new`], with a given backend.
    pub fn with_backend(tools: Tools, netlink: Option<Netlink>, backend: Backend) -> Self {
        Self {
            tools,
            netlink,
            backend,
            learned: BTreeMap::new(),
            other_cleaned: false,
            legacy_in_use: true,
            proxy_sets: BTreeSet::new(),
            tables: BTreeSet::new(),
            rerouted: BTreeSet::new(),
            exclusions: Default::default(),
            secondary: false,
            previous_pods: Vec::new(),
            database_clients: BTreeSet::new(),
        }
    }

    fn wanted(&self, inputs: &Inputs, observed: &Observed) -> HostState {
        let mut wanted = HostState::wanted(inputs, &self.rerouted);
        wanted.routes = self.exclusions.apply(wanted.routes, &observed.routes);
        if self.secondary {
            wanted.ipv4 = inputs.ipv4.then(|| rules::secondary(inputs, Family::V4));
            wanted.ipv6 = inputs.ipv6.then(|| rules::secondary(inputs, Family::V6));
        }
        super::previous_plugin::pass_on(&mut wanted, &self.previous_pods);
        super::database_clients::admit(&mut wanted, &self.database_clients);
        // Rules cannot be written without their ipsets.
        if observed.sets_unread { wanted.without_firewall() } else { wanted }
    }

    /// The iptables backend in use.
    pub(crate) fn backend(&self) -> Backend {
        self.backend
    }

    /// The kube-proxy IPVS sets seen in the last pass, for the next [`Inputs`].
    pub(crate) fn proxy_sets(&self) -> &BTreeSet<String> {
        &self.proxy_sets
    }

    /// What a pass would do, without doing it.
    ///
    /// # Errors
    /// If the host cannot be read.
    pub async fn pending(&mut self, inputs: &Inputs) -> Result<HostChanges> {
        let observed = self.observe(inputs).await?;
        match observed.unread.first() {
            Some(error) => Err(error.clone()),
            None => Ok(self.wanted(inputs, &observed).changes(&observed, &self.learned)),
        }
    }

    /// Brings the host to the state that follows from `inputs`, writing only what differs.
    ///
    /// # Errors
    /// If the host cannot be read. Write failures go into [`Report::problems`] and do not stop the pass.
    pub async fn reconcile(&mut self, inputs: &Inputs) -> Result<Report> {
        let observed = self.observe(inputs).await?;
        Ok(self.apply(&observed, inputs).await)
    }

    /// The write half of [`reconcile`](Self::reconcile). Gather `inputs` after [observing](Self::observe), so that
    /// they include the pod of every rule that a concurrent ADD created.
    pub async fn apply(&mut self, observed: &Observed, inputs: &Inputs) -> Report {
        let wanted = self.wanted(inputs, observed);
        let changes = wanted.changes(observed, &self.learned);
        let mut report = Report::default();
        for error in &observed.unread {
            report.failed(error);
        }
        report.problems.extend(changes.sets.conflicts.iter().map(ToString::to_string));
        report.problems.extend(changes.route_conflicts.iter().map(|net| {
            format!(
                "another link has a route to {net}; remedy: remove that route or change the Subnet's CIDR"
            )
        }));

        self.restore_sets(&changes.sets.before, &mut report).await;
        for family in inputs.families() {
            self.restore_rules(&wanted, family, &changes, &mut report).await;
        }
        self.restore_sets(&changes.sets.after, &mut report).await;
        report.problems.extend(wanted.policies.problems.iter().cloned());
        if let Some(netlink) = self.netlink.clone() {
            self.route_policies(&netlink, &wanted, &changes, &mut report).await;
            for route in &changes.routes_set {
                if let Err(error) = netlink.replace_route(&route.to_netlink()).await {
                    report.failed(&error);
                }
            }
            for route in &changes.delete {
                if let Err(error) = netlink.delete_route(route).await {
                    report.failed(&error);
                }
            }
        }
        if !self.other_cleaned {
            match self.clean_other().await {
                Ok(()) => self.other_cleaned = true,
                Err(error) => report.failed(&error),
            }
        }
        report.changes = changes;
        report
    }

    async fn remove_firewall(&self) -> Result<()> {
        self.clean(self.backend).await?;
        if self.backend != Backend::Legacy || self.legacy_in_use {
            self.clean(self.backend.other()).await?;
        }
        Ok(())
    }

    async fn remove_sets(&self) -> Result<()> {
        let ours = self.read_sets().await?.0.ours;
        let script: String = ours.keys().map(|name| format!("destroy {name}\n")).collect();
        if !script.is_empty() {
            self.tools.run("ipset", &["restore"], Some(&script)).await?;
        }
        Ok(())
    }

    /// Removes all managed rules, chains and ipsets from both backends, and the policy routing rules.
    ///
    /// # Errors
    /// If a program fails; call it again.
    pub async fn remove(&mut self) -> Result<()> {
        self.remove_firewall().await?;
        if let Some(netlink) = self.netlink.clone() {
            let mut report = Report::default();
            let observed = self.observe(&Inputs::default()).await?;
            let nothing = HostState::default();
            let changes = nothing.changes(&observed, &BTreeMap::new());
            self.route_policies(&netlink, &nothing, &changes, &mut report).await;
            if let Some(problem) = report.problems.pop() {
                return Err(crate::host::firewall::Error::Failed {
                    program: "netlink".into(),
                    message: problem,
                });
            }
        }
        self.remove_sets().await
    }

    /// Adds routes before the rules that use them, and deletes in the opposite order.
    async fn route_policies(
        &mut self,
        netlink: &Netlink,
        wanted: &HostState,
        changes: &HostChanges,
        report: &mut Report,
    ) {
        for route in &changes.policy_routes {
            if let Err(error) = netlink.replace_route(&route.to_netlink()).await {
                report.problems.push(format!(
                    "table {}: failed to use external egress gateway {}: {error}; remedy: set the \
                     Subnet's spec.externalEgressGateway to an IP in a network that this node is \
                     connected to",
                    route.table, route.gateway
                ));
                report.retry = true;
            }
        }
        self.tables.extend(wanted.policies.routes.iter().map(|route| route.table));
        for rule in &changes.policy_rules {
            if let Err(error) = netlink.add_rule(&rule.to_netlink()).await {
                report.failed(&error);
            }
        }
        for rule in &changes.delete_rules {
            if let Err(error) = netlink.delete_rule(rule).await {
                report.failed(&error);
            }
        }
        for route in &changes.delete_policy_routes {
            if let Err(error) = netlink.delete_route(route).await {
                report.failed(&error);
            }
        }
    }

    /// Whether the host has no managed chain, rule or ipset in either backend.
    ///
    /// # Errors
    /// If the host cannot be read.
    pub async fn is_clean(&self) -> Result<bool> {
        if !self.read_sets().await?.0.ours.is_empty() {
            return Ok(false);
        }
        for backend in [Backend::Nft, Backend::Legacy] {
            if backend == Backend::Legacy && !self.legacy_in_use {
                continue;
            }
            for family in BOTH {
                let Ok(saved) = self.tools.run(&backend.program(family, "save"), &[], None).await else {
                    continue;
                };
                if !diff(&rules::unwanted(family), &parse_rules(&saved), &Learned::default()).is_empty() {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    /// Reads the host's state for the families in `inputs`. Firewall read failures go into [`Observed::unread`], so
    /// that one family's missing tools do not block the other.
    ///
    /// # Errors
    /// If the host's routes cannot be read.
    pub(crate) async fn observe(&mut self, inputs: &Inputs) -> Result<Observed> {
        let mut observed = Observed { known_tables: self.tables.clone(), ..Observed::default() };
        match self.read_sets().await {
            Ok((sets, proxy_sets)) => (observed.sets, self.proxy_sets) = (sets, proxy_sets),
            Err(error) => {
                observed.sets_unread = true;
                observed.unread.push(error);
            }
        }
        for family in inputs.families() {
            match self.tools.run(&self.backend.program(family, "save"), &[], None).await {
                Ok(saved) => drop(observed.rules.insert(family, parse_rules(&saved))),
                Err(error) => observed.unread.push(error),
            }
        }
        let failed = |error: crate::host::netlink::Error| crate::host::firewall::Error::Failed {
            program: "netlink".into(),
            message: error.to_string(),
        };
        if let Some(netlink) = &self.netlink {
            observed.routes = netlink.routes().await.map_err(failed)?;
            observed.policy_rules = netlink.rules().await.map_err(failed)?;
        }
        Ok(observed)
    }

    async fn read_sets(&self) -> Result<(crate::host::firewall::SavedSets, BTreeSet<String>)> {
        let sets = parse_save(&self.tools.run("ipset", &["save"], None).await?);
        sets.count();
        let proxy = sets.others.iter().filter(|name| name.starts_with("KUBE-")).cloned().collect();
        Ok((sets, proxy))
    }

    async fn restore_sets(&self, script: &str, report: &mut Report) {
        if script.is_empty() {
            return;
        }
        if let Err(error) = self.tools.run("ipset", &["restore"], Some(script)).await {
            report.failed(&error);
        }
    }

    async fn restore_rules(
        &mut self,
        wanted: &HostState,
        family: Family,
        changes: &HostChanges,
        report: &mut Report,
    ) {
        let (changes, Some(wanted)) = (changes.rules(family), wanted.rules(family)) else { return };
        // One batch per table, so that a rejected table does not block the others.
        let mut written = Vec::new();
        for change in changes {
            match self.restore(self.backend, family, &render(std::slice::from_ref(change))).await {
                Ok(()) => written.push(change.clone()),
                Err(error) => report.failed(&error),
            }
        }
        if written.iter().all(|change| change.chains.is_empty()) {
            return;
        }
        match self.tools.run(&self.backend.program(family, "save"), &[], None).await {
            Ok(saved) => {
                let learned = self.learned.entry(family).or_default();
                report.learned.extend(learned.learn(wanted, &parse_rules(&saved), &written));
            }
            Err(error) => report.failed(&error),
        }
    }

    /// Runs `iptables-restore`, waiting up to 30 s for the xtables lock.
    async fn restore(&self, backend: Backend, family: Family, batch: &str) -> Result<()> {
        let program = backend.program(family, "restore");
        self.tools.run(&program, &["--noflush", "-w", "30"], Some(batch)).await.map(drop)
    }

    /// Removes managed rules from the unused backend, where leftovers of an earlier daemon would apply twice.
    async fn clean_other(&self) -> Result<()> {
        if self.backend == Backend::Nft && !self.legacy_in_use {
            return Ok(());
        }
        self.clean(self.backend.other()).await
    }

    async fn clean(&self, backend: Backend) -> Result<()> {
        for family in BOTH {
            let saved = match self.tools.run(&backend.program(family, "save"), &[], None).await {
                Ok(saved) => parse_rules(&saved),
                // A host without this backend or without IPv6 has nothing to clean.
                Err(_) if backend != self.backend || family == Family::V6 => continue,
                Err(error) => return Err(error),
            };
            let changes = diff(&rules::unwanted(family), &saved, &Learned::default());
            if !changes.is_empty() {
                self.restore(backend, family, &render(&changes)).await?;
            }
        }
        Ok(())
    }
}
