//! Each way to a new cluster closes its databases.

use super::*;

fn with_helm(cluster: &Cluster) -> Result<()> {
    helm(cluster, "install", "").map(drop)
}

/// As Argo CD does.
fn from_a_rendered_chart(cluster: &Cluster) -> Result<()> {
    let mut helm = install::helm_command(&cluster.lab)?;
    helm.args(["template", RELEASE, "--no-hooks", "--kube-version=1.34.0"])
        .arg(workspace_folder().join("deploy/chart"));
    apply(
        cluster,
        &capture(helm.arg("--values").arg(install::values_file(&cluster.lab, &Options::default())?))?,
    )
}

fn from_manifests(cluster: &Cluster) -> Result<()> {
    apply_current(cluster, &[])
}

fn with_weir_install(cluster: &Cluster) -> Result<()> {
    let values = install::values_file(&cluster.lab, &Options::default())?;
    let helm = lab::programs::helm(&cluster.lab.cache)?;
    weir(cluster, &format!("install --force --helm {} --values {}", helm.display(), values.display()))
        .map(drop)
}

#[test]
fn an_outside_client_is_refused_after_each() -> Result<()> {
    type Way = fn(&Cluster) -> Result<()>;
    let ways: [(&str, Way); 4] = [
        ("helm template", from_a_rendered_chart),
        ("weir manifests", from_manifests),
        ("helm install", with_helm),
        ("weir install", with_weir_install),
    ];

    let create = |name: &str| demo::prepare_bare(name, 2, Family::Dual, Binaries::Build);
    with_lab("ways", create, |cluster| {
        for (name, way) in ways {
            install::label_members(&cluster.lab, &Options::default())?;
            step(name, || way(cluster))?;
            install::WORKLOADS
                .iter()
                .try_for_each(|(kind, name)| install::wait_rollout(&cluster.lab, kind, name))?;
            assert_closed(cluster).context(name)?;

            weir(cluster, "uninstall --yes --purge")?;
            helm(cluster, "uninstall", "--ignore-not-found --no-hooks")?;
        }
        Ok(())
    })
}
