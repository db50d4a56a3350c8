//! What the modules of the machines declare.

use std::time::Duration;

use kraken_engine::{
    model::{
        batch::{self, ACTIVE, BUSY, CONTACT, DOWN, DRAIN_STATE, DRAINED, DRIVER, HELD, STATE},
        inherit,
        link::LINK_PATH,
        manifest::{Context, Extension, From, Manifest, MutationSpec, PathSpec, Retry, To, Type},
        resource::{ResourceType, SITE_EXTENSION, Setting},
    },
    store::policy,
};

pub(super) const IMAGE: &str = "/image";
pub(super) const FIRMWARE: &str = "/firmware";
pub(super) const POWER: &str = "/powered";

fn step(name: &str) -> MutationSpec {
    let retry = Retry { attempts_max: 3, ..Retry::default() };
    MutationSpec::new(name).context(Context::Parent).retry(retry).timeout(Duration::from_secs(15))
}

/// With `cycles_power`, a machine gets another image only when it is powered on.
fn images(cycles_power: bool) -> Manifest {
    let image = PathSpec::new(IMAGE, Type::Text);
    let paths = Extension::new("image")
        .path(image.known_while("/powered = ON"))
        .path(PathSpec::fact(POWER, Type::enum_of(["ON", "OFF"])))
        .path(PathSpec::new(FIRMWARE, Type::Text))
        .path(PathSpec::input("/note", Type::Text))
        .path(PathSpec::fact(LINK_PATH, Type::enum_of(["UP", "DOWN"])));
    let switch = step("Switch").changes(IMAGE, From::Any, To::Cfg);
    let steps = if cycles_power {
        let off = step("PowerOff").changes(POWER, "ON", "OFF").disruptive();
        vec![off, switch.changes(POWER, "OFF", "ON")]
    } else {
        vec![switch.disruptive()]
    };
    let flash = step("Flash").changes(FIRMWARE, From::Any, To::Cfg).disruptive();
    steps
        .into_iter()
        .fold(Manifest::new("image"), Manifest::mutation)
        .extension(paths)
        .discovers(FIRMWARE)
        .mutation(flash)
        .discovers(IMAGE)
        .discovers(LINK_PATH)
        .discovers(POWER)
}

fn scheduler() -> Manifest {
    let paths = Extension::new(SITE_EXTENSION)
        .path(PathSpec::input(DRIVER, Type::enum_of(["slurm", "none"])))
        .path(PathSpec::fact(STATE, Type::enum_of([ACTIVE, DRAINED, HELD, DOWN])))
        .path(PathSpec::fact(CONTACT, Type::enum_of(["OK", "LOST"])))
        .path(PathSpec::new(DRAIN_STATE, Type::enum_of([ACTIVE, DRAINED])))
        .path(PathSpec::fact(BUSY, Type::enum_of(["BUSY", "FREE"])));
    [STATE, CONTACT, BUSY, DRAIN_STATE]
        .into_iter()
        .fold(Manifest::new(batch::MODULE).extension(paths), Manifest::discovers)
        .mutation(step("Drain").changes(STATE, From::Any, DRAINED).disruptive())
        .mutation(step("Resume").changes(STATE, From::one_of([DRAINED, DOWN]), ACTIVE))
}

pub(super) fn manifests(cycles_power: bool) -> Vec<Manifest> {
    let things = ResourceType::new("things").setting("version", Setting::text("What runs."));
    vec![
        inherit::manifest(),
        policy::manifest(),
        images(cycles_power),
        scheduler(),
        things.manifest(),
    ]
}
