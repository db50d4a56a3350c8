//! The module `boot`, for machines that Kraken has booted. It switches images without the firmware,
//! and reads back the interfaces and disks that were configured at boot. Elsewhere it is idle.

mod manifest;
mod validation;

use std::{cell::RefCell, fs, io, rc::Rc, time::Duration};

use actix::{Actor, Context, Handler, ResponseFuture};
use kraken_actors::module::{
    ConfigureError, Kit, Module, Mutate, MutateError, ObjectView, Poll, Reporter,
};
use kraken_engine::model::{
    boot::{DRIFT, ENDED, IMAGE},
    manifest::Manifest,
    path::Path,
    value::Value,
};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use self::manifest::{HOST_KEY, NEXT, PREFETCH_TIMEOUT, SWITCH};
pub(crate) use self::validation::check;
use crate::{
    base::RUN,
    devices,
    node::host,
    runtime::{NoConfig, tool},
    scheduler,
};
pub use crate::{
    devices::{configure_devices, save_devices},
    node::file::early::Sources,
    runtime::secrets::secret_names,
    system::{after_disks, before_init},
};

/// How long the result of a switch gets to reach the leader before the agent is stopped.
const REPORT_TIME: Duration = Duration::from_millis(500);
/// How long loading the next kernel may take.
const ARM_TIMEOUT: Duration = Duration::from_secs(90);

const MACHINE_FILE: &str = "/run/kraken-machine.json";

/// What the first process of a machine leaves for this module.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Machine {
    /// The command that runs Kraken; empty if Kraken has not booted the machine.
    pub kraken: Vec<String>,
    /// Whether systemd is PID 1.
    pub systemd: bool,
}

impl Machine {
    /// Saves it for this boot.
    pub fn save(&self) -> io::Result<()> {
        fs::write(MACHINE_FILE, serde_json::to_vec(self)?)
    }
}

pub(crate) struct Boot(Rc<Inner>);

struct Inner {
    machine: Machine,
    reporter: Reporter,
    /// What was prefetched last, and the value of [`NEXT`] for it.
    prefetched: RefCell<Option<(Target, &'static str)>>,
}

/// An image, and whether kexec is required for it.
type Target = (String, bool);

fn target(node: &ObjectView) -> Target {
    (node.cfg_text(IMAGE).unwrap_or_default().to_owned(), node.cfg_text(SWITCH) == Some("kexec"))
}

impl Module for Boot {
    type Config = NoConfig;

    fn manifest() -> Manifest {
        manifest::manifest()
    }

    fn build(_: NoConfig, kit: Kit) -> Result<Self, ConfigureError> {
        let machine =
            serde_json::from_slice(&fs::read(MACHINE_FILE).unwrap_or_default()).unwrap_or_default();
        Ok(Self(Rc::new(Inner { machine, reporter: kit.reporter, prefetched: RefCell::default() })))
    }
}

impl Actor for Boot {
    type Context = Context<Self>;
}

impl Handler<Poll> for Boot {
    type Result = ResponseFuture<()>;

    fn handle(&mut self, poll: Poll, _: &mut Context<Self>) -> Self::Result {
        let inner = self.0.clone();
        Box::pin(async move {
            if let Some(node) = poll.objects.first().filter(|_| !inner.machine.kraken.is_empty()) {
                inner.observe(node).await;
            }
        })
    }
}

impl Handler<Mutate> for Boot {
    type Result = ResponseFuture<Result<(), MutateError>>;

    fn handle(&mut self, ask: Mutate, _: &mut Context<Self>) -> Self::Result {
        let inner = self.0.clone();
        Box::pin(async move {
            let outcome = if ask.mutation.as_str() == "Prefetch" {
                ask.cancel.run_until_cancelled(inner.prefetch(&ask.object)).await
            } else {
                Some(inner.switch(&ask.object).await)
            };
            inner.observe(&ask.object).await;
            outcome.ok_or(MutateError::Cancelled)?.map_err(MutateError::Transient)
        })
    }
}

impl Inner {
    async fn init(&self, arguments: &[&str], limit: Duration) -> Result<String, String> {
        if !self.machine.systemd {
            return Err("the image was not added with --init systemd".to_owned());
        }
        let words: Vec<&str> = self
            .machine
            .kraken
            .iter()
            .map(String::as_str)
            .chain(["init"])
            .chain(arguments.iter().copied())
            .collect();
        Ok(tool::query_within(&words, limit).await?.trim().to_owned())
    }

    fn next(&self, node: &ObjectView) -> Option<&'static str> {
        // Without a desired `runState`, nothing would wait for the new image to come up.
        let can_switch = self.machine.systemd
            && node.cfg_text(SWITCH) != Some("power")
            && node.cfg_text(RUN) == Some("SYNC");
        let prefetched = self.prefetched.borrow().clone().filter(|(it, _)| *it == target(node));
        can_switch.then(|| prefetched.map_or("NONE", |(_, next)| next))
    }

    async fn observe(&self, node: &ObjectView) {
        let look = self.reporter.look();
        let is_current = node.cfg(IMAGE) == node.dsc.get(IMAGE) && self.next(node) != Some("READY");
        let is_obsolete = self.prefetched.borrow_mut().take_if(|_| is_current).is_some();
        if is_obsolete && let Err(why) = self.init(&["discard"], ARM_TIMEOUT).await {
            self.reporter.log(&why);
        }
        let key = fs::read_to_string("/etc/ssh/ssh_host_ed25519_key.pub").ok();
        let values = [
            (NEXT, self.next(node).map(Value::from)),
            (DRIFT, crate::runtime::tracker::list(devices::drift(&node.cfg))),
            (HOST_KEY, key.map(|key| key.trim().into())),
        ];
        look.saw(node.uid, values.map(|(path, value)| (Path::constant(path), value))).await;
    }

    /// Leaves the image to a power cycle. Returns the message for it.
    fn give_up(&self, node: &ObjectView, why: &str) -> String {
        self.prefetched.replace(Some((target(node), "UNSUPPORTED")));
        format!("{} needs a power cycle: {why}", target(node).0)
    }

    async fn prefetch(&self, node: &ObjectView) -> Result<(), String> {
        let (image, kexec) = target(node);
        self.prefetched.replace(Some((target(node), "NONE")));
        let options: &[&str] = if kexec { &["--kexec"] } else { &[] };
        let obstacle = self
            .init(&[&["prefetch"], options, &["--", &image]].concat(), PREFETCH_TIMEOUT)
            .await?;
        if !obstacle.is_empty() {
            return Err(self.give_up(node, &obstacle));
        }
        self.prefetched.replace(Some((target(node), "READY")));
        Ok(())
    }

    async fn switch(&self, node: &ObjectView) -> Result<(), String> {
        if self.next(node) != Some("READY") {
            return Err("the image has not been prefetched".to_owned());
        }
        scheduler::check_drained(node).await?;
        let command =
            self.init(&["arm"], ARM_TIMEOUT).await.map_err(|why| self.give_up(node, &why))?;
        let (image, how) =
            (target(node).0, if command == "kexec" { "kexec" } else { "restarting user space" });
        self.reporter.event(node.uid, format!("switching to {image} by {how}")).await;
        // The parent now reports `INIT`, and resets the machine unless a new agent attaches.
        let values = [(ENDED, host::boot_id()), (IMAGE, image)];
        self.reporter
            .look()
            .saw(node.uid, values.map(|(path, it)| (Path::constant(path), Some(it.into()))))
            .await;
        let (reporter, uid) = (self.reporter.clone(), node.uid);
        actix::spawn(async move {
            sleep(REPORT_TIME).await;
            let target = format!("{command}.target");
            if let Err(why) = tool::run(&[
                "systemctl",
                "start",
                "--no-block",
                "--job-mode=replace-irreversibly",
                &target,
            ])
            .await
            {
                reporter.event(uid, why).await;
            }
        });
        Ok(())
    }
}
