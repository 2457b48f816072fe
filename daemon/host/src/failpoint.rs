//! Failpoints for crash tests, one after every change to the kernel or to OVS.
//!
//! In production [`done`] only reads an unset task-local. A test runs a call under [`dying`] to stop it permanently
//! after any step, as if the process were killed: no destructor rolls back. The failpoints are in
//! [`crate::netlink`] and the daemon's OVS client, so their callers need none.

use std::sync::Arc;

/// Called with the name of each completed step; returns `true` to simulate a crash there.
pub type FailpointHook = Arc<dyn Fn(&str) -> bool + Send + Sync>;

tokio::task_local! {
    static DEATH: FailpointHook;
}

/// Runs `work`, stopping it at the first step for which `death` returns `true`.
pub async fn dying<T>(death: FailpointHook, work: impl Future<Output = T>) -> T {
    DEATH.scope(death, work).await
}

/// Wraps `work` so that a spawned task inherits the current task's failpoint hook.
pub fn inherited<T>(work: impl Future<Output = T>) -> impl Future<Output = T> {
    let death = DEATH.try_with(Clone::clone).ok();
    async move {
        match death {
            Some(death) => DEATH.scope(death, work).await,
            None => work.await,
        }
    }
}

/// Marks a step as completed.
pub async fn done(step: &str) {
    if DEATH.try_with(|death| death(step)).unwrap_or(false) {
        std::future::pending::<()>().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Mutex;

    use futures::FutureExt;

    #[tokio::test]
    async fn nothing_runs_after_the_failpoint() {
        done("outside of a test").await;
        let seen = Arc::new(Mutex::new(Vec::new()));
        let log = seen.clone();
        let death: FailpointHook = Arc::new(move |step| {
            log.lock().unwrap().push(step.to_owned());
            step == "second"
        });
        let work = async {
            for step in ["first", "second", "third"] {
                done(step).await;
            }
        };
        assert!(dying(death, work).now_or_never().is_none(), "it never ends");
        assert_eq!(*seen.lock().unwrap(), ["first", "second"]);
    }
}
