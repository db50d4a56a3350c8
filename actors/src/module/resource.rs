//! Resource types: named things on a node, such as users or firewall rules.
//!
//! Declare a [`ResourceType`], implement [`Resource`], and pass both to
//! [`Factory::resource`](super::Factory::resource). The runtime adds ordering, templates, previews,
//! observe mode, saved originals and undo.

mod actor;
#[doc(hidden)]
pub mod batcher;
mod comparison;
pub mod conformance;
mod instance;
pub mod ledger;
pub mod refreshes;
pub mod reserve;
pub mod roster;
mod runtime;
mod templates;

use std::collections::BTreeMap;

pub use kraken_engine::model::resource::{OnLeave, Place, Refresh, ResourceType, Setting};
use kraken_engine::model::{resource::inspection::WOULD_FAIL, value::Value};
use serde::{Serialize, de::DeserializeOwned};

pub use self::{
    comparison::unified_diff,
    instance::{Actual, Instance},
    runtime::Runtime,
};

/// The error of an observation that goes on in the background. Whoever gets it asks again.
pub const STILL_RUNNING: &str = "its check is still running; ask again";

/// The remark of a [preview](Resource::preview) for a change that cannot succeed on the machine as
/// it is. A plan then fails, unless another of its changes may remove the cause.
pub fn would_fail(because: impl std::fmt::Display) -> String {
    format!("{WOULD_FAIL}{because}")
}

/// Settings by key, for a type that has no struct for them.
pub type Values = BTreeMap<String, Value>;
/// What [`Resource::save`] keeps, by the key of the setting that it belongs to, or by `state`.
pub type Saved = BTreeMap<String, String>;
/// The result of a method of [`Resource`]. A failed change is retried with backoff.
pub type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

/// Observes and changes the instances of one resource type.
///
/// All methods run on the module's thread. Instances change in parallel only while these await.
#[expect(async_fn_in_trait, reason = "a module runs on one thread")]
pub trait Resource: Sized + 'static {
    /// The settings of an instance. One that is not declared has its default, so make optional
    /// settings an `Option`.
    type Settings: Serialize + DeserializeOwned + Default + Clone;

    /// Returns the actual settings, and changes nothing. An error means unknown, never absent.
    async fn observe(&self, instance: &Instance<Self::Settings>) -> Result<Actual<Self::Settings>>;

    /// Makes the declared settings true and leaves the others, or removes the instance.
    async fn apply(&self, instance: &Instance<Self::Settings>) -> Result;

    /// Refuses settings that can never work. Nothing else is called for such an instance.
    fn check(&self, _instance: &Instance<Self::Settings>) -> Result {
        Ok(())
    }

    /// Observes many instances, and returns the results in their order.
    async fn observe_all(
        &self,
        instances: &[Instance<Self::Settings>],
    ) -> Result<Vec<Result<Actual<Self::Settings>>>> {
        let mut all = Vec::new();
        for instance in instances {
            all.push(self.observe(instance).await);
        }
        Ok(all)
    }

    /// Changes a [batch](ResourceType::batch()), and returns the results in its order.
    async fn apply_all(&self, instances: &[Instance<Self::Settings>]) -> Vec<Result> {
        let mut all = Vec::new();
        for instance in instances {
            all.push(self.apply(instance).await);
        }
        all
    }

    /// Says what else changing these instances would do, or why it [`would_fail`]. Plans show
    /// the remarks, which are returned by key. The instances are as a change would get them. It
    /// changes nothing, and has a few seconds.
    async fn preview(&self, _differing: &[Instance<Self::Settings>]) -> BTreeMap<String, String> {
        BTreeMap::new()
    }

    /// Returns what [`restore`](Self::restore) needs besides the observed settings.
    async fn save(&self, _instance: &Instance<Self::Settings>) -> Result<Saved> {
        Ok(Saved::new())
    }

    /// Goes back. `instance` has the earlier state and settings, and `saved` what belongs to them.
    async fn restore(&self, instance: &Instance<Self::Settings>, _saved: &Saved) -> Result {
        self.apply(instance).await
    }

    /// Cleans up after an instance that leaves with `REMOVE`. It is to be absent.
    async fn leave(&self, instance: &Instance<Self::Settings>, was_created: bool) -> Result {
        if was_created && self.observe(instance).await?.exists {
            self.apply(instance).await?;
            if self.observe(instance).await?.exists {
                return Err("it is still there after its removal".into());
            }
        }
        Ok(())
    }

    /// Restarts or reloads an instance. The type must declare [`ResourceType::refresh()`].
    async fn refresh(&self, _instance: &Instance<Self::Settings>, _how: Refresh) -> Result {
        Err("the type declares refresh, but does not implement it".into())
    }

    /// Is called in place of [`refresh`](Self::refresh) for an instance that did not run.
    async fn refresh_stopped(&self, _instance: &Instance<Self::Settings>) -> Result {
        Ok(())
    }

    /// Does only the [urgent](Actual::urgent) part of a change, while the rest waits for other
    /// resources. The type must declare [`ResourceType::recover()`].
    async fn recover(&self, _instance: &Instance<Self::Settings>) -> Result {
        Err("the type declares recover, but does not implement it".into())
    }
}
