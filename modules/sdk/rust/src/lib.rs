//! Write a module for Kraken: implement [`Simple`], and hand the type to [`serve`].
//!
//! This crate knows only the protocol, and nothing of Kraken's inside. So it builds quickly, and a
//! program built with it runs under every later release. It follows semantic versioning.

mod agent;
mod error;
mod object;
mod server;
mod task;

use serde::de::DeserializeOwned;
pub use serde_json::{Value, json};

pub use self::{
    agent::{Agent, Watch},
    error::Error,
    object::{Object, Seen},
    server::{serve, serve_on},
    task::Task,
};

/// A module. The type is its configuration: when that changes, a new value is read.
#[expect(
    async_fn_in_trait,
    reason = "a module runs on one thread, so its futures need not be Send"
)]
pub trait Simple: DeserializeOwned + 'static {
    /// Runs once, before all else. It undoes what a crash may have left, and spawns what goes on.
    async fn start(&self, _agent: &Agent) -> Result<(), Error> {
        Ok(())
    }

    /// Refuses a configuration. The one before then stays.
    fn check(&self) -> Result<(), Error> {
        Ok(())
    }

    /// Looks at an object.
    async fn discover(&self, object: &Object, agent: &Agent) -> Result<Seen, Error>;

    /// Carries out a mutation. The agent has the object looked at afterwards.
    async fn mutate(&self, task: &Task) -> Result<(), Error> {
        Err(Error::permanent(format!("{} is not implemented", task.mutation())))
    }

    /// Looks at several objects, for a gateway that tells of all at once.
    async fn discover_all(&self, objects: &[Object], agent: &Agent) -> Vec<Result<Seen, Error>> {
        let mut seen = Vec::with_capacity(objects.len());
        for object in objects {
            seen.push(self.discover(object, agent).await);
        }
        seen
    }

    /// Carries out a batch of one mutation.
    async fn mutate_all(&self, tasks: &[Task]) -> Vec<Result<(), Error>> {
        let mut ended = Vec::with_capacity(tasks.len());
        for task in tasks {
            let outcome =
                if task.is_cancelled() { Err(Error::cancelled()) } else { self.mutate(task).await };
            // Its deadline may pass while the others are carried out.
            if ended.len() + 1 < tasks.len() {
                task.end(&outcome).await;
            }
            ended.push(outcome);
        }
        ended
    }

    /// Runs before the module is ended in good order. It has three seconds.
    async fn stop(&self) {}
}
