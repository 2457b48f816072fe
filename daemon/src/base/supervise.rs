//! Supervision of the daemon's tasks.
//!
//! A panic ends only its task, so a dead loop would leave a node that passes its probes but is no longer reconciled.
//! The main task therefore waits on [`Tasks::fault`] and exits; the restarted daemon reconciles everything.

use std::collections::HashMap;

use anyhow::Context;
use tokio::task::{Id, JoinSet};

/// A set of named tasks, aborted on drop.
#[derive(Debug, Default)]
pub(crate) struct Tasks {
    set: JoinSet<()>,
    names: HashMap<Id, (&'static str, bool)>,
}

impl Tasks {
    /// Spawns a task that must run until shutdown.
    pub(crate) fn keep(&mut self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        self.add(name, true, task);
    }

    /// Spawns a task that is allowed to finish.
    pub(crate) fn once(&mut self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        self.add(name, false, task);
    }

    fn add(&mut self, name: &'static str, lasts: bool, task: impl Future<Output = ()> + Send + 'static) {
        let id = self.set.spawn(task).id();
        self.names.insert(id, (name, lasts));
    }

    /// Waits until a task panics or finishes unexpectedly.
    pub(crate) async fn fault(&mut self) -> anyhow::Error {
        while let Some(ended) = self.set.join_next_with_id().await {
            let id = match &ended {
                Ok((id, ())) => *id,
                Err(error) => error.id(),
            };
            let (name, lasts) = self.names.remove(&id).unwrap_or(("a task", true));
            match ended {
                Err(error) => return anyhow::anyhow!("{name} failed: {error}"),
                Ok(_) if lasts => return anyhow::anyhow!("{name} exited unexpectedly"),
                Ok(_) => {}
            }
        }
        std::future::pending().await
    }

    /// Waits for all tasks to finish. Panics have already been logged.
    pub(crate) async fn end(&mut self) {
        while self.set.join_next().await.is_some() {}
    }
}

/// Waits for a shutdown request or for the failure of a server or task.
///
/// # Errors
/// The failure.
pub(crate) async fn until_end(
    asked: impl Future<Output = ()>,
    servers: &mut JoinSet<std::io::Result<()>>,
    tasks: &mut Tasks,
    last: &mut Tasks,
) -> anyhow::Result<()> {
    tokio::select! {
        () = asked => Ok(()),
        Some(ended) = servers.join_next() => {
            ended.context("a server exited")?.context("a server exited")?;
            anyhow::bail!("a server exited")
        }
        fault = tasks.fault() => Err(fault),
        fault = last.fault() => Err(fault),
    }
}

/// Runs a loop (`work`) and its trigger (`trigger`) as one task, so that a panic in either ends both. Returns when the
/// loop does.
pub(crate) async fn beside(trigger: impl Future<Output = ()>, work: impl Future<Output = ()>) {
    let trigger = async {
        trigger.await;
        std::future::pending().await
    };
    tokio::select! {
        () = trigger => {}
        () = work => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::{pending, ready};

    use futures::FutureExt;

    #[tokio::test]
    async fn only_panics_and_unexpected_exits_are_faults() {
        let mut tasks = Tasks::default();
        tasks.keep("the host's loop", pending());
        tasks.once("a look", ready(()));
        tokio::task::yield_now().await;
        assert!(tasks.fault().now_or_never().is_none(), "all is well");
        tasks.once("the pods' loop", async { panic!("no such pod") });
        let fault = tasks.fault().await.to_string();
        assert!(fault.starts_with("the pods' loop failed") && fault.contains("no such pod"), "{fault}");
        tasks.keep("the underlay's loop", ready(()));
        assert_eq!(tasks.fault().await.to_string(), "the underlay's loop exited unexpectedly");
    }

    #[tokio::test]
    async fn a_panic_in_a_companion_task_is_a_fault() {
        let mut tasks = Tasks::default();
        tasks.keep("the host's loop", beside(async { panic!("a test") }, pending()));
        assert!(tasks.fault().await.to_string().starts_with("the host's loop failed"));
        beside(pending(), ready(())).await;
        assert!(beside(ready(()), pending()).now_or_never().is_none(), "the loop goes on");
    }

    #[tokio::test]
    async fn a_task_that_panics_ends_the_process_with_an_error() {
        let (mut servers, mut tasks, mut last) = (JoinSet::new(), Tasks::default(), Tasks::default());
        servers.spawn(pending());
        last.keep("the loop of the port in an external network", pending());
        until_end(ready(()), &mut servers, &mut tasks, &mut last).await.unwrap();
        tasks.keep("the host's loop", async { panic!("a test") });
        let error = until_end(pending(), &mut servers, &mut tasks, &mut last).await.unwrap_err();
        assert!(error.to_string().starts_with("the host's loop failed"), "{error}");
        servers.spawn(async { panic!("a test") });
        let error = until_end(pending(), &mut servers, &mut tasks, &mut last).await.unwrap_err();
        assert_eq!(error.to_string(), "a server exited");
    }
}
