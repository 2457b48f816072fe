//! Obtains and renews ovn-controller's certificate, which is named after the node's chassis.
//!
//! The files are in OVN's run directory, so the key reaches neither the API server nor a disk that might be cloned.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use crds::keys;
use k8s_openapi::api::certificates::v1::{
    CertificateSigningRequest as Request, CertificateSigningRequestSpec,
};
use kube::api::{Api, ObjectMeta, PostParams};
use kube::{Client, ResourceExt};
use rcgen::{CertificateParams, DnType, KeyPair};
use runtime::serve::Expiry;
use tokio::time::{Instant, sleep, timeout};

use super::daemons::ovn_folder;
use crate::host::install::replace;
use crate::node::context::NodeContext;

const RENEWAL: Duration = Duration::from_hours(24);
/// How long a request may stay unanswered.
const PATIENCE: Duration = Duration::from_secs(600);
const RETRY: Duration = Duration::from_secs(15);
/// Keeps a warning's event from expiring.
const REMINDER: Duration = Duration::from_secs(1800);

/// The key with its certificate, and the CA.
fn files() -> [PathBuf; 2] {
    ["chassis.pem", "chassis-ca.pem"].map(|name| ovn_folder().join(name))
}

pub(crate) fn expiry(enabled: bool) -> Expiry {
    Expiry::of(if enabled { files().to_vec() } else { Vec::new() })
}

/// The node's chassis, once its annotation and OVS agree. After a reinstall the annotation is outdated at first,
/// and a connection keeps the name that it began with.
pub(in crate::node) fn chassis(context: &NodeContext) -> Option<String> {
    let node = context.cluster.nodes.object(&context.node.as_str().into())?;
    let name = node.annotation(keys::CHASSIS)?;
    (context.ovs.view().root_external_id("system-id") == Some(name)).then(|| name.to_owned())
}

/// Requests a certificate at startup, every day, and when the chassis changes.
pub(crate) async fn run(context: NodeContext, client: Client) {
    let NodeContext { cluster, ovs, .. } = &context;
    let chassis = || chassis(&context);
    let maintain = async |name: Option<&str>| {
        let mut due = Instant::now();
        loop {
            let mut pause = REMINDER;
            if let Some(name) = name.filter(|_| due <= Instant::now()) {
                match renew(&client, name).await {
                    Ok(()) => due = Instant::now() + RENEWAL,
                    Err(error) => {
                        context.warn(
                            "CertificateRequestFailed",
                            format!("failed to get a certificate: {error:#}"),
                        );
                        pause = RETRY;
                    }
                }
            }
            expiry(true)
                .warnings()
                .into_iter()
                .for_each(|message| context.warn("CertificateExpiring", message));
            sleep(pause).await;
        }
    };
    let (mut nodes, mut views) = (cluster.nodes.subscribe(), ovs.subscribe());
    loop {
        let name = chassis();
        let changed = async {
            while chassis() == name {
                tokio::select! {
                    Ok(()) = nodes.changed() => {}
                    Ok(()) = views.changed() => {}
                    else => std::future::pending().await,
                }
            }
        };
        tokio::select! {
            () = maintain(name.as_deref()) => {}
            () = changed => {}
        }
    }
}

async fn renew(client: &Client, chassis: &str) -> Result<()> {
    const END: &str = "-----END CERTIFICATE-----\n";
    let key = KeyPair::generate()?;
    let order = Order {
        prefix: "ovn-chassis-",
        signer: keys::CHASSIS_SIGNER,
        usages: &["digital signature", "client auth"],
        seconds: None,
    };
    let chain = request(client, &order, chassis, &key).await?;
    let (own, authority) = chain.split_once(END).context("the answer has no certificate")?;
    let [own_file, authority_file] = files();
    replace(&authority_file, authority.as_bytes(), 0o644)?;
    replace(&own_file, [own, END, &key.serialize_pem()].concat().as_bytes(), 0o600)?;
    tracing::info!(chassis, "installed a new certificate");
    Ok(())
}

/// The kind of certificate to request.
pub(in crate::node) struct Order {
    /// The start of the request's name.
    pub(in crate::node) prefix: &'static str,
    pub(in crate::node) signer: &'static str,
    pub(in crate::node) usages: &'static [&'static str],
    /// The lifetime, unless the signer chooses it.
    pub(in crate::node) seconds: Option<i32>,
}

/// Has ovn-central certify a key. Returns the certificate, followed by its CA.
pub(in crate::node) async fn request(
    client: &Client,
    order: &Order,
    chassis: &str,
    key: &KeyPair,
) -> Result<String> {
    let mut parameters = CertificateParams::default();
    parameters.distinguished_name.push(DnType::CommonName, chassis);
    let spec = CertificateSigningRequestSpec {
        request: k8s_openapi::ByteString(parameters.serialize_request(key)?.pem()?.into()),
        signer_name: order.signer.into(),
        usages: Some(order.usages.iter().map(ToString::to_string).collect()),
        expiration_seconds: order.seconds,
        ..Default::default()
    };
    let metadata = ObjectMeta { generate_name: Some(order.prefix.into()), ..ObjectMeta::default() };
    let api = Api::<Request>::all(client.clone());
    let name =
        api.create(&PostParams::default(), &Request { metadata, spec, status: None }).await?.name_any();
    let chain = timeout(PATIENCE, answer(&api, &name)).await;
    chain.with_context(|| format!("ovn-central has not signed the request {name}"))?
}

async fn answer(api: &Api<Request>, name: &str) -> Result<String> {
    let begun = Instant::now();
    loop {
        sleep((begun.elapsed() / 8).clamp(Duration::from_millis(250), RETRY)).await;
        let status = api.get(name).await?.status.unwrap_or_default();
        if let Some(chain) = status.certificate {
            return Ok(String::from_utf8(chain.0)?);
        }
        if let Some(denial) = status.conditions.into_iter().flatten().find(|it| it.type_ != "Approved") {
            bail!("the request was denied: {}", denial.message.unwrap_or_default());
        }
    }
}
