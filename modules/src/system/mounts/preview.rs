//! What a plan says about a mount besides its differences.

use std::path::Path;

use kraken_actors::module::resource::{Instance, Result, would_fail};

use super::{
    Mount, MountPoints, bound_units::BoundUnits, entry, fstab, is_renamed, is_tag, mount_point,
    mounted, options, probe, table,
};
use crate::runtime::tool;

/// Says so if the device of a mount is a path or a tag that the node does not have.
pub(super) async fn missing_device(point: &Instance) -> Option<(String, String)> {
    let device = point.text("device").filter(|_| point.is_present)?;
    let is_missing = if is_tag(device) {
        tool::query(&["findfs", device]).await.is_err()
    } else {
        // A share of CIFS begins with two slashes.
        let is_path = device.starts_with('/') && !device.starts_with("//");
        is_path && !probe(device, Path::exists).await.ok()?
    };
    is_missing.then(|| (point.name.clone(), would_fail(format!("{device} does not exist"))))
}

impl MountPoints {
    /// Names the units that are stopped, restarted or started together with a change of a mount.
    pub(super) async fn side_effects(&self, point: &Instance) -> Option<(String, String)> {
        let effects = self.effects_on_units(point).await;
        let text = effects.map_or_else(would_fail, |it| it.join("; "));
        (!text.is_empty()).then(|| (point.name.clone(), text))
    }

    async fn effects_on_units(&self, point: &Instance) -> Result<Vec<String>> {
        let path = &*mount_point(point).await?;
        let (mut bound, mut is_unmounted) = (BoundUnits::default(), false);
        if let Some(mount) = mounted(path).await?
            && (!point.is_present || self.needs_replacing(point, &mount).await == Some(true))
        {
            (bound, is_unmounted) = (BoundUnits::of(path).await?, true);
        }
        let mut effects = bound.describe(point.is_present);
        if point.is_present {
            let mut started = self.stopped(path).startable(point, is_unmounted).await?;
            started.retain(|it| bound.names().all(|name| name != it));
            effects.extend(
                (!started.is_empty()).then(|| format!("it also starts {}", started.join(", "))),
            );
        }
        Ok(effects)
    }

    /// Whether a remount cannot turn a mount into the wanted one.
    async fn needs_replacing(&self, point: &Instance, mount: &Mount) -> Option<bool> {
        let path = &*mount_point(point).await.ok()?;
        let listed = fstab::find(&table().ok()?, path);
        let wanted = &entry(point, listed.as_ref(), Some(mount)).ok()?;
        let has_fixed_option = point.text("options").is_some()
            && options::needs_new_mount(mount, &wanted.options).is_some();
        let is_renamed = listed.is_some_and(|it| is_renamed(mount, &it, wanted));
        Some(has_fixed_option || is_renamed || !self.is_same(path, mount, wanted).await.ok()?)
    }
}
