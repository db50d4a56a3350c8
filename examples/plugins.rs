//! A `kraken` with a tracker, a power driver and a provider. Files stand in for the hardware.

use std::{fs, io, path::PathBuf, process::ExitCode, time::Duration};

use kraken::module::{
    Backend, Kit, Module, Mutate, MutateError, ObjectView, Plugins, Tracked, Tracker,
    manifest::{Extension, From, Manifest, MutationSpec, PathSpec, To, Type},
    power::{self, BoxFuture, Driver, Machine, Order, Reading},
    provider::{Account, Change, Creation, Failure, Provider, Reply, Resource},
    report,
};

/// Shows the string at `/display` on a node's front panel.
struct Display(Kit);

impl Backend for Display {
    type Config = ();
    type State = ();

    fn manifest() -> Manifest {
        Manifest::new("display")
            .extension(Extension::new("display").path(PathSpec::new("/display", Type::Text)))
            .discovers("/display")
            .mutation(MutationSpec::new("Show").changes("/display", From::Any, To::Cfg))
            .poll(Duration::from_secs(5))
    }

    fn new((): (), kit: Kit) -> Self {
        Self(kit)
    }

    async fn look(&self, node: &Tracked<()>) {
        let look = self.0.reporter.look();
        let text = fs::read_to_string(self.0.data.join("panel")).unwrap_or_default();
        report(&look, node.view().uid, [("/display", Some(text.into()))]).await;
    }

    async fn mutate(&self, node: &Tracked<()>, request: &Mutate) -> Result<(), MutateError> {
        let text = request.object.cfg_text("/display").unwrap_or_default();
        fs::write(self.0.data.join("panel"), text).map_err(MutateError::transient)?;
        self.look(node).await;
        Ok(())
    }
}

/// A power switch: each outlet is a file in the directory that `power/address` names.
struct Outlets;

fn outlet(machine: &Machine) -> PathBuf {
    PathBuf::from(&machine.address).join(format!("{}.outlet", machine.node))
}

impl Driver for Outlets {
    fn read<'a>(&'a self, machine: &'a Machine) -> BoxFuture<'a, Result<Reading, power::Failure>> {
        Box::pin(async move {
            let state = fs::read_to_string(outlet(machine));
            let state = state.map_err(|error| power::Failure::Silent(error.to_string()))?;
            Ok(if state.trim() == "on" { Reading::On } else { Reading::Off })
        })
    }

    fn order<'a>(
        &'a self,
        machine: &'a Machine,
        order: Order,
    ) -> BoxFuture<'a, Result<(), power::Failure>> {
        Box::pin(async move {
            let state = match order {
                Order::On => "on",
                Order::Off => "off",
                Order::BootFromNetwork => return Ok(()),
                _ => return Err(power::Failure::Permanent(format!("an outlet has no {order:?}"))),
            };
            fs::write(outlet(machine), state)
                .map_err(|error| power::Failure::Failed(error.to_string()))
        })
    }
}

/// A cloud: each machine is a file that contains its tag, in the directory that `command` names.
struct Cloud;

fn directory(account: &Account) -> PathBuf {
    account.command.iter().collect()
}

fn write_tag(account: &Account, id: &str, machine: &ObjectView) -> io::Result<()> {
    fs::write(directory(account).join(id), machine.cfg_text("/tag").unwrap_or_default())
}

impl Provider for Cloud {
    fn list<'a>(&'a self, account: &'a Account) -> Reply<'a, Vec<Resource>> {
        let resource = |entry: io::Result<fs::DirEntry>| {
            let entry = entry?;
            let id = entry.file_name().display().to_string();
            Ok(Resource { id, tag: fs::read_to_string(entry.path())?, ..Resource::default() })
        };
        Box::pin(async move { fs::read_dir(directory(account))?.map(resource).collect() })
    }

    fn create<'a>(
        &'a self,
        account: &'a Account,
        machine: &'a ObjectView,
        request: Creation,
    ) -> Reply<'a, ()> {
        Box::pin(async move { Ok(write_tag(account, &request.token.to_string(), machine)?) })
    }

    fn change<'a>(
        &'a self,
        account: &'a Account,
        machine: &'a ObjectView,
        id: &'a str,
        change: Change,
    ) -> Reply<'a, ()> {
        Box::pin(async move {
            match change {
                Change::Tag => Ok(write_tag(account, id, machine)?),
                Change::Destroy => Ok(fs::remove_file(directory(account).join(id))?),
                Change::Update => Err(Failure::Refused("its machines have no params".to_owned())),
            }
        })
    }
}

fn main() -> ExitCode {
    let plugins = Plugins::default()
        .module(Tracker::<Display>::factory())
        .power_driver("outlets", Outlets)
        .provider("cloud", Cloud);
    kraken::run_with(plugins)
}
