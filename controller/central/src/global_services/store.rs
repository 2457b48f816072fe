//! A watch that keeps the relevant part of each object.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use futures::TryStreamExt;
use kube::runtime::watcher::{self, Event, watcher};
use kube::{Api, Resource};
use serde::de::DeserializeOwned;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::model::Key;

const MAX_OBJECTS: usize = 100_000;
const RETRY: Duration = Duration::from_secs(3);

/// Notified when any store changes.
pub(super) type Changed = Arc<Notify>;
pub(super) type Objects<T> = BTreeMap<Key, Arc<T>>;

/// Why a store is not up to date. Without an error, its first list is under way.
#[derive(Clone, Default)]
pub(super) struct Outdated {
    pub(super) error: Option<String>,
}

struct Content<T> {
    objects: Arc<Objects<T>>,
    state: Result<(), Outdated>,
}

/// It stops when it is dropped.
pub(super) struct Store<T> {
    content: watch::Receiver<Content<T>>,
    _task: JoinSet<()>,
}

impl<T: PartialEq + Send + Sync + 'static> Store<T> {
    /// Watches the objects that a field selector matches.
    pub(super) fn watch<K>(api: Api<K>, fields: &str, project: fn(K) -> T, changed: &Changed) -> Self
    where
        K: Resource + Clone + Debug + DeserializeOwned + Send + Sync + 'static,
    {
        let (sender, content) =
            watch::channel(Content { objects: Arc::default(), state: Err(Outdated::default()) });
        let config = watcher::Config::default().fields(fields);
        let changed = changed.clone();

        let mut task = JoinSet::new();
        // A watch that resumes is silent, so only a new list shows that an error has passed.
        task.spawn(async move {
            while let Err(error) = follow(&api, &config, project, &sender, &changed).await {
                let error = Some(format!("{}: {error}", api.resource_url()));
                sender.send_modify(|content| content.state = Err(Outdated { error }));
                sleep(RETRY).await;
            }
        });
        Self { content, _task: task }
    }

    pub(super) fn objects(&self) -> Arc<Objects<T>> {
        self.content.borrow().objects.clone()
    }

    pub(super) fn get(&self, key: &Key) -> Option<Arc<T>> {
        self.content.borrow().objects.get(key).cloned()
    }

    pub(super) fn check(&self) -> Result<(), Outdated> {
        self.content.borrow().state.clone()
    }
}

async fn follow<K, T: PartialEq>(
    api: &Api<K>,
    config: &watcher::Config,
    project: fn(K) -> T,
    sender: &watch::Sender<Content<T>>,
    changed: &Notify,
) -> Result<()>
where
    K: Resource + Clone + Debug + DeserializeOwned + Send + 'static,
{
    let mut events = std::pin::pin!(watcher(api.clone(), config.clone()));
    let mut listed = Objects::new();

    while let Some(event) = events.try_next().await? {
        let is_new = sender.send_if_modified(|content| match event {
            Event::Init => false,
            Event::InitApply(object) => {
                listed.insert(Key::of(object.meta()), Arc::new(project(object)));
                false
            }
            Event::InitDone => {
                *content = Content { objects: Arc::new(std::mem::take(&mut listed)), state: Ok(()) };
                true
            }
            Event::Apply(object) => {
                let key = Key::of(object.meta());
                let value = Arc::new(project(object));
                Arc::make_mut(&mut content.objects).insert(key, value.clone()) != Some(value)
            }
            Event::Delete(object) => {
                Arc::make_mut(&mut content.objects).remove(&Key::of(object.meta())).is_some()
            }
        });
        if is_new {
            changed.notify_one();
        }

        let count = if listed.is_empty() && is_new { sender.borrow().objects.len() } else { listed.len() };
        ensure!(count <= MAX_OBJECTS, "there are more than {MAX_OBJECTS} objects");
    }
    bail!("the watch ended")
}
