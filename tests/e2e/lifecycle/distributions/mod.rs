//! The manual's first commands, word for word, on the clusters that newcomers have.

mod k3s;
mod kind;
mod rke2;
mod start;

use anyhow::{Context, Result, ensure};
use e2e::cluster::Cluster;
use e2e::document::{self, Step};

fn read(page: &str) -> Result<String> {
    Ok(std::fs::read_to_string(lab::workspace_folder().join(page))?)
}

/// The steps of the getting-started page for all clusters, and those with this tag.
fn getting_started(tag: &str) -> Result<Vec<Step>> {
    let mut steps = document::steps(&read("docs/start/getting-started.md")?)?;
    ensure!(steps.iter().any(|step| step.host == tag), "the page has no step for {tag}");

    steps.retain(|step| [tag, "admin"].contains(&step.host.as_str()));
    ensure!(steps.len() >= 9, "only {} steps in the page", steps.len());
    Ok(steps.into_iter().map(|step| Step { host: "admin".into(), ..step }).collect())
}

/// The commands of the README's example. The last one must fail.
pub(crate) fn readme_example() -> Result<Step> {
    let readme = read("README.md")?;
    let (_, section) = readme.split_once("## Example").context("the README has no example")?;
    let (_, block) = section.split_once("```sh\n").context("the example has no commands")?;
    let (commands, _) = block.split_once("\n```").context("unterminated code block")?;

    let (succeeding, last) = commands.rsplit_once('\n').context("only one command")?;
    let script = format!("{succeeding}\nif {last}\nthen exit 1; fi");
    Ok(Step { host: "admin".into(), script, printed: Some("...\nteam-a\n".into()), ..Step::default() })
}

/// Runs a script in the clone, with the lab's kubectl and weir.
pub(crate) fn run(cluster: &Cluster, script: &str, printed: Option<&str>) -> Result<()> {
    let step =
        Step { host: "admin".into(), script: script.into(), printed: printed.map(Into::into), line: 0 };
    document::run(cluster, &step)
}

/// Gives the lab's shell the Helm that a user would have.
pub(crate) fn add_helm(lab: &lab::state::Lab) -> Result<()> {
    let link = lab.path("bin/helm");
    lab::cache::remove(&link)?;
    Ok(std::os::unix::fs::symlink(lab::programs::helm(&lab.cache)?, link)?)
}
