//! A [`Resource`] behind an interface without generics.

use std::{collections::BTreeMap, time::Duration};

use futures_util::future::LocalBoxFuture;

use super::Observation;
use crate::module::resource::{Instance, Refresh, Resource, Saved};

type Call<'a, T = ()> = LocalBoxFuture<'a, Result<T, String>>;

/// A change of one instance other than `apply`.
#[derive(Clone, Copy)]
pub(super) enum Action<'a> {
    Restore(&'a Saved),
    Leave { was_created: bool },
    Refresh(Refresh),
    RefreshStopped,
    Recover,
}

pub(super) trait Driver {
    fn check(&self, instance: &Instance) -> Result<(), String>;
    fn observe<'a>(&'a self, all: &'a [Instance]) -> Call<'a, Vec<Observation>>;
    fn apply<'a>(&'a self, all: &'a [Instance]) -> Call<'a, Vec<Result<(), String>>>;
    fn preview<'a>(&'a self, all: &'a [Instance]) -> Call<'a, BTreeMap<String, String>>;
    fn save<'a>(&'a self, instance: &'a Instance) -> Call<'a, Saved>;
    fn act<'a>(&'a self, instance: &'a Instance, action: Action<'a>) -> Call<'a>;
}

fn typed<R: Resource>(all: &[Instance]) -> Result<Vec<Instance<R::Settings>>, String> {
    all.iter().map(Instance::typed).collect()
}

fn text(error: Box<dyn std::error::Error>) -> String {
    error.to_string()
}

/// Ends calls that hang, which would keep their instances busy for good.
pub(super) struct Timed<R> {
    pub(super) resource: R,
    /// For each instance of a call.
    pub(super) timeout: Duration,
}

impl<R> Timed<R> {
    fn call<'a, T>(
        &self,
        instances: usize,
        work: impl Future<Output = Result<T, String>> + 'a,
    ) -> Call<'a, T> {
        let limit = self.timeout.saturating_mul(instances.try_into().unwrap_or(u32::MAX));
        Box::pin(async move {
            let late = |_| format!("the module has not answered within {limit:?}");
            tokio::time::timeout(limit, work).await.map_err(late)?
        })
    }
}

impl<R: Resource> Driver for Timed<R> {
    fn check(&self, instance: &Instance) -> Result<(), String> {
        self.resource.check(&instance.typed()?).map_err(text)
    }

    fn observe<'a>(&'a self, all: &'a [Instance]) -> Call<'a, Vec<Observation>> {
        self.call(all.len(), async {
            let seen = self.resource.observe_all(&typed::<R>(all)?).await.map_err(text)?;
            Ok(seen.into_iter().map(|it| it.map_err(text)?.untyped()).collect())
        })
    }

    fn apply<'a>(&'a self, all: &'a [Instance]) -> Call<'a, Vec<Result<(), String>>> {
        self.call(all.len(), async {
            Ok(self
                .resource
                .apply_all(&typed::<R>(all)?)
                .await
                .into_iter()
                .map(|it| it.map_err(text))
                .collect())
        })
    }

    fn preview<'a>(&'a self, all: &'a [Instance]) -> Call<'a, BTreeMap<String, String>> {
        self.call(1, async { Ok(self.resource.preview(&typed::<R>(all)?).await) })
    }

    fn save<'a>(&'a self, instance: &'a Instance) -> Call<'a, Saved> {
        self.call(1, async { self.resource.save(&instance.typed()?).await.map_err(text) })
    }

    fn act<'a>(&'a self, instance: &'a Instance, action: Action<'a>) -> Call<'a> {
        self.call(1, async move {
            let instance = &instance.typed()?;
            let result = match action {
                Action::Restore(saved) => self.resource.restore(instance, saved).await,
                Action::Leave { was_created } => self.resource.leave(instance, was_created).await,
                Action::Refresh(how) => self.resource.refresh(instance, how).await,
                Action::RefreshStopped => self.resource.refresh_stopped(instance).await,
                Action::Recover => self.resource.recover(instance).await,
            };
            result.map_err(text)
        })
    }
}
