//! Access to a lab's API server.
//!
//! Reads use `curl`, which starts in 10 ms where kubectl takes 200 ms, so that polling leaves the CPU to the
//! cluster. Everything else uses kubectl.

use std::process::Command;

use anyhow::{Context, Result, bail};
use serde_json::Value;

use crate::run::{capture, capture_with_input, command};
use crate::state::Lab;

fn curl(lab: &Lab) -> Command {
    let pki = lab.path("pki");
    let mut curl =
        command("curl", ["--silent", "--show-error", "--max-time", "10", "--noproxy", "*", "--globoff"]);
    curl.arg("--cacert").arg(pki.join("ca.crt"));
    curl.arg("--cert").arg(pki.join("admin.crt")).arg("--key").arg(pki.join("admin.key"));
    // The API server indents its answers for curl's own user agent.
    curl.args(["--user-agent", "lab"]);
    curl
}

/// The body of a GET. Fails unless the status is 2xx.
pub fn get_text(lab: &Lab, path: &str) -> Result<String> {
    let mut curl = curl(lab);
    curl.args(["--write-out", "\n%{http_code}"]).arg(format!("{}{path}", lab.plan.api_url()));
    let output = capture(&mut curl)?;
    let (body, status) = output.rsplit_once('\n').context("no status from curl")?;
    if !status.starts_with('2') {
        bail!("GET {path}: status {status}: {}", body.trim());
    }
    Ok(body.to_owned())
}

/// A write that costs far less CPU time than kubectl. `PATCH` applies the body server-side.
pub fn write(lab: &Lab, method: &str, path: &str, body: &Value) -> Result<()> {
    let format = if method == "PATCH" { "apply-patch+yaml" } else { "json" };
    let mut curl = curl(lab);
    curl.args([
        "--max-time",
        "60",
        "--write-out",
        "\n%{http_code}",
        "--data-binary",
        "@-",
        "--request",
        method,
    ]);
    curl.args(["--header", &format!("Content-Type: application/{format}")]);
    curl.arg(format!("{}{path}", lab.plan.api_url()));
    let output = capture_with_input(&mut curl, body.to_string().as_bytes())?;
    let (answer, status) = output.rsplit_once('\n').context("no status from curl")?;
    if !status.starts_with('2') {
        bail!("{method} {path}: status {status}: {answer:.500}");
    }
    Ok(())
}

/// A GET of JSON.
pub fn get(lab: &Lab, path: &str) -> Result<Value> {
    serde_json::from_str(&get_text(lab, path)?).with_context(|| format!("GET {path}: not JSON"))
}

/// The items of a list; an absent kind (its CRD is not there yet) is an error.
pub fn list(lab: &Lab, path: &str) -> Result<Vec<Value>> {
    Ok(get(lab, path)?.get("items").and_then(Value::as_array).cloned().unwrap_or_default())
}

/// The items of several lists, read over one connection. An absent kind has none.
pub fn lists(lab: &Lab, paths: &[String]) -> Result<Vec<Vec<Value>>> {
    if paths.is_empty() {
        return Ok(Vec::new());
    }
    let urls = paths.iter().map(|path| format!("{}{path}", lab.plan.api_url()));
    let output = capture(curl(lab).args(["--write-out", "\t%{http_code}\r"]).args(urls))?;
    let items = |(answer, path): (&str, _)| match answer.rsplit_once('\t') {
        Some((_, "404")) => Ok(Vec::new()),
        Some((body, "200")) => match serde_json::from_str::<Value>(body)?["items"].take() {
            Value::Array(items) => Ok(items),
            _ => bail!("GET {path}: not a list"),
        },
        _ => bail!("GET {path}: {answer}"),
    };
    output.split('\r').zip(paths).map(items).collect()
}

/// The field manager of [`apply`]. In a test it is the test's name, so that an object shows who left it.
pub fn field_manager() -> String {
    std::env::var("NEXTEST_TEST_NAME").unwrap_or_else(|_| "lab".into())
}

/// A kubectl command with administrator credentials.
pub fn kubectl_command(lab: &Lab) -> Command {
    let mut kubectl = command(&lab.kube_program("kubectl").to_string_lossy(), [""; 0]);
    kubectl.env("KUBECONFIG", lab.kubeconfig());
    // Cache discovery per lab, so that a new cluster at the same address does not see stale kinds.
    kubectl.env("KUBECACHEDIR", lab.path("run/kubectl-cache"));
    kubectl.env("KUBE_OVN_NS", crate::install::namespace(lab));
    // Plugins (`kubectl ko`, see install) and the kubectl that they call.
    let mut folders = vec![lab.path("bin"), lab.kube.clone()];
    folders.extend(std::env::var_os("PATH").iter().flat_map(std::env::split_paths));
    if let Ok(path) = std::env::join_paths(folders) {
        kubectl.env("PATH", path);
    }
    kubectl
}

/// Runs kubectl and returns its output.
pub fn kubectl<'a>(lab: &Lab, args: impl IntoIterator<Item = &'a str>) -> Result<String> {
    capture(kubectl_command(lab).args(args))
}

/// Applies manifests server-side, which avoids the annotation size limit and keeps other managers' fields.
pub fn apply(lab: &Lab, manifests: &str) -> Result<()> {
    let mut kubectl = kubectl_command(lab);
    kubectl.args([
        "apply",
        "--server-side",
        "--force-conflicts",
        "--field-manager",
        &field_manager(),
        "-f",
        "-",
    ]);
    capture_with_input(&mut kubectl, manifests.as_bytes()).map(drop)
}

/// Runs a command in a pod's first container and returns what it printed.
pub fn exec(lab: &Lab, namespace: &str, pod: &str, args: &[&str]) -> Result<String> {
    let mut kubectl = kubectl_command(lab);
    kubectl.args(["exec", "-n", namespace, pod, "--"]).args(args);
    capture(&mut kubectl)
}

/// The string at a JSON pointer; empty if absent.
pub fn text<'a>(value: &'a Value, pointer: &str) -> &'a str {
    value.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
}

/// The status (`True`, `False`, `Unknown`, or empty) of a condition.
pub fn condition<'a>(object: &'a Value, kind: &str) -> &'a str {
    let conditions = object.pointer("/status/conditions").and_then(Value::as_array);
    let found = conditions.into_iter().flatten().find(|condition| text(condition, "/type") == kind);
    found.map_or("", |condition| text(condition, "/status"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conditions_and_texts_may_be_absent() {
        let pod = serde_json::json!({"status": {"conditions": [{"type": "Ready", "status": "True"}]}});
        assert_eq!(condition(&pod, "Ready"), "True");
        assert_eq!(condition(&pod, "Other"), "");
        assert_eq!(text(&pod, "/metadata/name"), "");
    }
}
