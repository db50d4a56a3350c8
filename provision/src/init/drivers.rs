//! Loads the drivers of the image that the devices of this machine need.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Error, Result};

use super::busybox;
use crate::{
    image::drivers::{Driver, MODPROBE_CONFIG, TABLE},
    init::module_options::ModuleOptions,
};

/// How long the network card may take to appear.
const CARD_MAX: Duration = Duration::from_secs(30);
/// How often is looked for it.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);

/// The drivers of the image, and which of them are there already.
pub(super) struct Drivers {
    all: Vec<Driver>,
    loaded: BTreeSet<String>,
    options: ModuleOptions,
}

impl Drivers {
    pub(super) fn read(cmdline: &str) -> Result<Self> {
        let table = fs::read_to_string(Path::new("/").join(TABLE)).context(TABLE)?;
        let config = fs::read_to_string(Path::new("/").join(MODPROBE_CONFIG)).unwrap_or_default();
        Ok(Self {
            all: Driver::read_table(&table),
            loaded: BTreeSet::new(),
            options: ModuleOptions::parse(&config, cmdline),
        })
    }

    /// Loads what the machine's devices need until the card of this address is there, and what came
    /// with it; tells what the kernel calls the card.
    pub(super) fn card(&mut self, mac: &str) -> Result<String> {
        let deadline = Instant::now() + CARD_MAX;
        loop {
            let is_more = self.load_all();
            if let Some(card) = card(mac).filter(|_| !is_more) {
                return Ok(card);
            }
            if Instant::now() > deadline {
                return Err(Error::msg(format!("no driver in the image supports the card {mac}")));
            }
            if !is_more {
                thread::sleep(LOOK_INTERVAL);
            }
        }
    }

    /// Loads the drivers of all devices that are seen; tells whether there were any to load.
    pub(super) fn load_all(&mut self) -> bool {
        let mut devices = BTreeSet::new();
        find_devices(Path::new("/sys/devices"), &mut devices);
        let drives = |driver: &&Driver| devices.iter().any(|device| driver.drives(device));
        let needed = self.all.iter().filter(|driver| !self.loaded.contains(&driver.name));
        let needed: Vec<String> = needed
            .filter(drives)
            .map(|driver| driver.name.clone())
            .filter(|name| !self.options.is_blacklisted(name))
            .collect();
        for name in &needed {
            self.load(name);
        }
        !needed.is_empty()
    }

    /// Loads a driver after those that it needs.
    pub(super) fn load(&mut self, name: &str) {
        let Some(driver) = self.all.iter().find(|driver| driver.name == name).cloned() else {
            return;
        };
        if self.loaded.insert(driver.name.clone()) {
            for need in &driver.needs {
                self.load(need);
            }
            // One that does not fit the machine after all says so on the console.
            drop(busybox(&["insmod", &format!("/{}", driver.file()), &self.options.of(name)]));
        }
    }
}

/// What the devices below a folder are, as their drivers know them.
fn find_devices(folder: &Path, devices: &mut BTreeSet<String>) {
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            find_devices(&entry.path(), devices);
        } else if entry.file_name() == "modalias" {
            let device = fs::read_to_string(entry.path()).unwrap_or_default();
            devices.insert(device.trim().to_owned());
        }
    }
}

/// What the kernel calls the network card of this address.
fn card(mac: &str) -> Option<String> {
    let cards = fs::read_dir("/sys/class/net").into_iter().flatten().flatten();
    let address = |card: &PathBuf| fs::read_to_string(card.join("address")).unwrap_or_default();
    let mut cards = cards.map(|entry| entry.path());
    let card = cards.find(|card| address(card).trim() == mac)?;
    Some(card.file_name()?.to_str()?.to_owned())
}
