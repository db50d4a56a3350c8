//! What a custom binary adds to the built-in modules.

use std::sync::Arc;

use kraken_actors::module::Factory;
use kraken_engine::{
    model::{
        inherit,
        manifest::{Manifest, Type},
        workload::provider::CLOUDS,
    },
    plan::catalog::yielding::without_displaced,
};

use crate::{
    base::DRIVER,
    power::{Driver, Power},
    providers::{Provider, machines::Machines},
    registry::{beside, builtin, on_request, workloads},
    runtime::tracker::Tracker,
    with_system,
};

/// The modules, power drivers and providers that a custom binary adds to Kraken.
#[derive(Default)]
pub struct Plugins {
    modules: Vec<Factory>,
    drivers: Vec<(&'static str, Arc<dyn Driver>)>,
    providers: Vec<(&'static str, Arc<dyn Provider>)>,
}

impl Plugins {
    /// Adds a module.
    pub fn module(mut self, factory: Factory) -> Self {
        self.modules.push(factory);
        self
    }

    /// Adds a power driver, which nodes select with `power/driver: NAME`.
    pub fn power_driver(mut self, name: &'static str, driver: impl Driver + 'static) -> Self {
        self.drivers.push((name, Arc::new(driver)));
        self
    }

    /// Adds a provider, which `provider` objects select with `module: NAME`. They must also set
    /// `command`, which the provider receives as its arguments.
    pub fn provider(mut self, name: &'static str, provider: impl Provider + 'static) -> Self {
        self.providers.push((name, Arc::new(provider)));
        self
    }

    /// All modules of a node, and the manifests that have no actor. `is_configured` says whether
    /// the node's configuration has a table for a module. Fails if a name is used twice.
    #[doc(hidden)]
    pub fn assemble(
        self,
        is_configured: impl Fn(&str) -> bool,
    ) -> Result<(Vec<Factory>, Vec<Manifest>), String> {
        let Self { modules, drivers, providers } = self;
        let (driver_names, mut provider_names) = (names(&drivers), names(&providers));
        // A plugin takes the place of the built-in cloud of its name.
        provider_names.retain(|name| !CLOUDS.contains(name));
        let mut ours = builtin();
        ours.extend(on_request().into_iter().filter(|it| is_configured(&it.manifest().module)));
        let power =
            move |config, kit| Power::with_drivers(config, kit, drivers.iter().cloned().collect());
        replace(&mut ours, Factory::built_by(power));
        let (mut base, mut factories) = beside(ours, modules);
        add_choices(&mut base, &[DRIVER], &driver_names)?;

        let machines = Factory::built_by(move |config, kit| {
            Tracker::new(Machines::with_providers(config, kit, providers.iter().cloned().collect()))
        });
        let mut manifest = machines.manifest().clone();
        add_choices(&mut manifest, &["/module", "/access/module"], &provider_names)?;
        let (mut workloads, groups) = workloads(&factories);
        replace(&mut workloads, machines.declaring(manifest));
        factories.extend(workloads);
        let others: Vec<_> = factories.iter().map(Factory::manifest).collect();
        let profiles = without_displaced(&[inherit::manifest()], &others);
        Ok((with_system(factories), [base].into_iter().chain(groups).chain(profiles).collect()))
    }
}

fn names<T>(plugins: &[(&'static str, T)]) -> Vec<&'static str> {
    plugins.iter().map(|(name, _)| *name).collect()
}

fn replace(factories: &mut [Factory], new: Factory) {
    if let Some(old) = factories.iter_mut().find(|it| it.manifest().module == new.manifest().module)
    {
        *old = new;
    }
}

/// Adds values to the enumerations at `paths`.
fn add_choices(manifest: &mut Manifest, paths: &[&str], names: &[&str]) -> Result<(), String> {
    let specs = manifest.extensions.iter_mut().flat_map(|extension| &mut extension.paths);
    for spec in specs.filter(|spec| paths.contains(&spec.path.as_str())) {
        let Type::Enum(choices) = &mut spec.value_type else { continue };
        for &name in names {
            if choices.iter().any(|choice| choice == name) {
                return Err(format!(
                    "{name} is already a value of {}; rename the plugin",
                    spec.path
                ));
            }
            choices.push(name.to_owned());
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plugin_cannot_take_a_name_that_is_in_use() {
        for (names, is_free) in
            [(["pdu", "ups"], true), (["pdu", "ipmi"], false), (["pdu", "pdu"], false)]
        {
            assert_eq!(add_choices(&mut crate::base(), &[DRIVER], &names).is_ok(), is_free);
        }
    }
}
