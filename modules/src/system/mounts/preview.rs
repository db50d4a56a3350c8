//! What a plan says about a mount besides its differences.

use std::path::Path;

use kraken_actors::module::resource::Instance;

use super::{is_tag, probe};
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
