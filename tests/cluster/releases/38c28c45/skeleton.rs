//! The module `skeleton`, which controls a switch on each node. A file stands in for the switch:
//! replace it with your hardware or service. `cargo doc --open -p kraken` shows the reference.

use std::{fs, io::ErrorKind, sync::Arc, time::Duration};

use kraken::module::{
    ConfigureError, Factory, Kit, Module, Mutate, MutateError, ObjectView, Path, Poll,
    actix::{Actor, Context, Handler, ResponseFuture},
    manifest::{Extension, Manifest, MutationSpec, PathSpec, Type},
};

/// The module actor. Kraken restarts it after a failure.
struct Skeleton(Kit);

impl Module for Skeleton {
    /// The table `[modules.skeleton]` of the configuration; `()` if there are no settings.
    type Config = ();

    /// The paths and mutations from which the engine plans.
    fn manifest() -> Manifest {
        let switch = PathSpec::new("/skeleton", Type::enum_of(["OFF", "ON"]));
        Manifest::new("skeleton")
            .extension(Extension::new("skeleton").path(switch))
            .discovers("/skeleton")
            .mutation(MutationSpec::new("SwitchOn").changes("/skeleton", "OFF", "ON"))
            .mutation(MutationSpec::new("SwitchOff").changes("/skeleton", "ON", "OFF"))
            // Without polls, a change by hand would go unnoticed.
            .poll(Duration::from_secs(5))
    }

    fn build((): (), kit: Kit) -> Result<Self, ConfigureError> {
        Ok(Self(kit))
    }
}

/// Reads the switches of these nodes and reports their state.
async fn look(kit: Kit, nodes: Vec<Arc<ObjectView>>) {
    for node in nodes {
        // Take the timestamp before reading, so that a concurrent change counts as newer.
        let look = kit.reporter.look();
        let seen = match fs::read_to_string(kit.data.join(node.key.name.as_str())) {
            Ok(text) => Some(if text.trim() == "ON" { "ON" } else { "OFF" }),
            Err(error) if error.kind() == ErrorKind::NotFound => Some("OFF"),
            // Any other error means unknown.
            Err(_) => None,
        };
        look.saw(node.uid, Path::new("/skeleton").map(|path| (path, seen.map(Into::into)))).await;
    }
}

impl Actor for Skeleton {
    type Context = Context<Self>;
}

impl Handler<Mutate> for Skeleton {
    type Result = ResponseFuture<Result<(), MutateError>>;

    /// Executes one mutation. Repeating it must be harmless.
    fn handle(&mut self, ask: Mutate, _: &mut Context<Self>) -> Self::Result {
        let switch = self.0.data.join(ask.object.key.name.as_str());
        let done = match ask.mutation.as_str() {
            "SwitchOn" => fs::write(switch, "ON").map_err(MutateError::transient),
            "SwitchOff" => fs::write(switch, "OFF").map_err(MutateError::transient),
            other => Err(MutateError::permanent(format!("there is no mutation {other}"))),
        };
        let look = look(self.0.clone(), vec![ask.object]);
        Box::pin(async {
            look.await;
            done
        })
    }
}

impl Handler<Poll> for Skeleton {
    type Result = ResponseFuture<()>;

    fn handle(&mut self, poll: Poll, _: &mut Context<Self>) -> Self::Result {
        Box::pin(look(self.0.clone(), poll.objects))
    }
}

/// The module, for `kraken::run`.
pub fn factory() -> Factory {
    Skeleton::factory()
}

fn main() -> std::process::ExitCode {
    kraken::run([factory()])
}

#[cfg(test)]
mod tests {
    use kraken::module::testing::{
        conformance::{self, Case},
        fake,
        harness::{self, Harness, Time},
    };

    use super::*;

    #[test]
    fn what_is_switched_is_seen() {
        harness::run(Time::Paused, async {
            let node = fake::node("n1");
            let mut module = Harness::start(Skeleton::factory(), ().into()).await.unwrap();
            for (mutation, expected) in [("SwitchOn", "ON"), ("SwitchOff", "OFF")] {
                module.mutate(mutation, &[], &node).await.unwrap();
                assert_eq!(module.seen(&node, "/skeleton"), Some(&expected.into()));
            }
        });
    }

    #[test]
    fn a_switch_that_cannot_be_read_is_unknown() {
        harness::run(Time::Paused, async {
            let nodes = [fake::node("n1")];
            let mut module = Harness::start(factory(), ().into()).await.unwrap();
            fs::create_dir(module.data().join("n1")).unwrap();
            module.poll(&nodes).await;
            assert_eq!(module.seen(&nodes[0], "/skeleton"), None);
        });
    }

    #[test]
    fn it_does_what_every_module_must_do() {
        harness::run(Time::Paused, async {
            for mutation in ["SwitchOn", "SwitchOff"] {
                let case = Case::new(Skeleton::factory(), fake::node("n1"), mutation);
                assert_eq!(conformance::check(&case).await, []);
            }
        });
    }
}
