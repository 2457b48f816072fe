//! Answers the daemons' CertificateSigningRequests. Every member tries, and the first write wins.

use anyhow::{Context, Result, anyhow, ensure};
use crds::keys;
use futures::TryStreamExt;
use k8s_openapi::api::certificates::v1::CertificateSigningRequest as Request;
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::api::{Api, ListParams, Patch, PatchParams};
use kube::runtime::{WatchStreamExt, watcher};
use kube::{Client, ResourceExt};
use rcgen::{CertificateSigningRequestParams, DnType, DnValue, PublicKey};
use serde_json::json;
use tracing::{info, warn};

use crate::process::output;
use crate::settings::{Database, Paths};

pub(crate) struct Signer<'a> {
    /// The `signerName` of its requests.
    pub(crate) name: &'static str,
    pub(crate) client: &'a Client,
    pub(crate) namespace: &'a str,
    pub(crate) paths: &'a Paths,
}

/// Returns a certificate chain for a chassis, a key and the requested lifetime in seconds.
pub(crate) trait Issue: AsyncFn(&str, &PublicKey, Option<i32>) -> Result<String> {}

impl<F: AsyncFn(&str, &PublicKey, Option<i32>) -> Result<String>> Issue for F {}

/// Whether another member wrote first.
pub(crate) fn is_conflict(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(kube::Error::Api(status)) if status.code == 409)
}

impl Signer<'_> {
    /// Runs until an error. The next run sees the unanswered requests again.
    pub(crate) async fn run(&self, issue: &impl Issue) -> Result<()> {
        let config = watcher::Config::default().fields(&format!("spec.signerName={}", self.name));
        let requests = watcher(Api::<Request>::all(self.client.clone()), config).applied_objects();
        let mut requests = std::pin::pin!(requests);
        while let Some(request) = requests.try_next().await? {
            let status = request.status.clone().unwrap_or_default();
            let open = status.certificate.is_none()
                && status.conditions.iter().flatten().all(|it| it.type_ == "Approved");
            if open
                && let Err(error) = self.answer(&request, status.conditions.is_some(), issue).await
                && !is_conflict(&error)
            {
                return Err(error);
            }
        }
        Ok(())
    }

    /// Approves a request and, when the watch shows that, signs it. Someone else's approval replaces no check.
    async fn answer(&self, request: &Request, approved: bool, issue: &impl Issue) -> Result<()> {
        let (api, name, params) =
            (Api::<Request>::all(self.client.clone()), request.name_any(), PatchParams::default());
        let patch = |status| {
            Patch::Merge(
                json!({"metadata": {"resourceVersion": request.resource_version()}, "status": status}),
            )
        };
        let verdict = |kind: &str, message: String| {
            patch(
                json!({"conditions": [{"type": kind, "status": "True", "reason": "ChassisChecked", "message": message}]}),
            )
        };
        match (self.review(request).await?, approved) {
            (Ok((chassis, parsed)), true) => {
                let chain = issue(&chassis, &parsed.public_key, request.spec.expiration_seconds).await?;
                let chain = k8s_openapi::ByteString(chain.into());
                api.patch_status(&name, &params, &patch(json!({"certificate": chain}))).await?;
                info!("issued a certificate of {} for chassis {chassis}", self.name);
            }
            (Ok((chassis, _)), false) => {
                api.patch_approval(
                    &name,
                    &params,
                    &verdict("Approved", format!("the node has chassis {chassis}")),
                )
                .await?;
            }
            (Err(refusal), false) => {
                drop(api.patch_approval(&name, &params, &verdict("Denied", format!("{refusal:#}"))).await?)
            }
            (Err(refusal), true) => warn!("not signing the approved request {name}: {refusal:#}"),
        }
        Ok(())
    }

    /// The outer error is temporary, and the inner one a reason to deny the request.
    async fn review(&self, request: &Request) -> Result<Result<(String, CertificateSigningRequestParams)>> {
        let Some(node) = self.node_of(request).await? else {
            return Ok(Err(anyhow!("only a running pod of kube-ovn-cni may request a certificate")));
        };
        let (chassis, parsed) = match parse(&request.spec.request.0) {
            Ok(parsed) => parsed,
            invalid => return Ok(invalid),
        };
        let (database, name) =
            (format!("--db={}", self.paths.socket(Database::Sb)), format!("name=\"{chassis}\""));
        let find = [
            &database,
            "--no-leader-only",
            "--timeout=10",
            "--bare",
            "--columns=hostname",
            "find",
            "Chassis",
            &name,
        ];
        let host = output("ovn-sbctl", &find).await?;
        // Other nodes' claims matter only for a new chassis.
        let field_selector = (!host.trim().is_empty()).then(|| format!("metadata.name={node}"));
        let nodes = Api::<Node>::all(self.client.clone())
            .list_metadata(&ListParams { field_selector, ..ListParams::default() })
            .await?;
        let claimants = nodes.iter().filter(|node| node.annotations().get(keys::CHASSIS) == Some(&chassis));
        let claimants: Vec<_> = claimants.map(ResourceExt::name_any).collect();
        Ok(check_owner(&node, &claimants, host.trim()).map(|()| (chassis, parsed)))
    }

    /// The node of the daemon's pod whose token created the request.
    async fn node_of(&self, request: &Request) -> Result<Option<String>> {
        let claim =
            |key| request.spec.extra.as_ref()?.get(&format!("authentication.kubernetes.io/{key}"))?.first();
        let account = format!("system:serviceaccount:{}:kube-ovn-cni", self.namespace);
        let Some(name) = claim("pod-name").filter(|_| request.spec.username == Some(account)) else {
            return Ok(None);
        };
        let pod = Api::<Pod>::namespaced(self.client.clone(), self.namespace).get_opt(name).await?;
        Ok(pod
            .filter(|pod| pod.metadata.uid.as_ref() == claim("pod-uid"))
            .and_then(|pod| pod.spec?.node_name))
    }
}

/// The chassis that a request names. Of the rest, only the key is used.
fn parse(pem: &[u8]) -> Result<(String, CertificateSigningRequestParams)> {
    let parsed =
        CertificateSigningRequestParams::from_pem(str::from_utf8(pem)?).context("invalid request")?;
    let Some(DnValue::Utf8String(name)) = parsed.params.distinguished_name.get(&DnType::CommonName) else {
        anyhow::bail!("the request has no common name in UTF-8");
    };
    // ovsdb-server cuts a name off at " id:".
    let plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
    ensure!(
        plain && (1..=64).contains(&name.len()),
        "a system ID must have 1 to 64 letters, digits, '-', '.' or '_'"
    );
    Ok((name.clone(), parsed))
}

/// A node can write any chassis into its annotation, but cannot change the `host` of a registered one.
fn check_owner(node: &str, claimants: &[String], host: &str) -> Result<()> {
    ensure!(claimants.iter().any(|it| it == node), "node {node} has announced another chassis");
    ensure!(host.is_empty() || host == node, "the chassis belongs to {host}");
    ensure!(host == node || claimants.len() == 1, "the nodes {} have the same chassis", claimants.join(", "));
    Ok(())
}

#[cfg(test)]
mod tests {
    use rstest::rstest;

    use super::*;

    #[rstest]
    #[case::new("n1", "", true)]
    #[case::renewal_despite_a_false_claim("n1 n2", "n1", true)]
    #[case::not_announced("n2", "", false)]
    #[case::of_another_node("n1 n2", "n2", false)]
    #[case::of_a_host_that_is_no_node("n1", "gateway", false)]
    #[case::disputed("n1 n2", "", false)]
    fn a_node_gets_only_its_own_chassis(#[case] claimants: &str, #[case] host: &str, #[case] granted: bool) {
        let claimants: Vec<_> = claimants.split(' ').map(String::from).collect();
        assert_eq!(check_owner("n1", &claimants, host).is_ok(), granted);
    }

    #[test]
    fn a_name_cannot_stand_for_another() {
        let accepted = ["0a-1", "other id:0a-1", "other\0", "a\"", ""].map(|name| {
            let mut parameters = rcgen::CertificateParams::default();
            parameters.distinguished_name.push(DnType::CommonName, name);
            let request = parameters.serialize_request(&rcgen::KeyPair::generate().unwrap()).unwrap();
            parse(request.pem().unwrap().as_bytes()).is_ok()
        });
        assert_eq!(accepted, [true, false, false, false, false]);
    }
}
