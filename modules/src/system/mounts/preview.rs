//! What a plan says about a mount besides its differences.

use std::path::Path;

use kraken_actors::module::resource::Instance;

use super::{BoundUnits, MountPoints, entry, fstab, is_tag, mount_point, mounted, probe, table};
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
    is_missing.then(|| (point.name.clone(), format!("it fails until {device} exists")))
}

impl MountPoints {
    /// Names the units that systemd stops when a mount is removed or replaced.
    pub(super) async fn bound_units(&self, point: &Instance) -> Option<(String, String)> {
        let path = &*mount_point(point).await.ok()?;
        let mount = mounted(path).await.ok()??;
        if point.is_present {
            let listed = fstab::find(&table().ok()?, path);
            let wanted = entry(point, listed.as_ref(), Some(&mount)).ok()?;
            if self.is_same(path, &mount, &wanted).await.ok()? {
                return None;
            }
        }
        let units =
            Some(BoundUnits::of(path).await.names.join(", ")).filter(|it| !it.is_empty())?;
        let text = if point.is_present {
            format!("replacing it restarts {units}")
        } else {
            format!("unmounting stops {units}, and no undo starts that")
        };
        Some((point.name.clone(), text))
    }
}
