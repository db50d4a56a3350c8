//! `kraken up`: three members and a number of leaves as real processes on this machine, and virtual
//! machines where they are asked for, to learn with and to try things out. What it runs is what
//! runs on many machines; only the configuration files are its own.
//!
//! It keeps its children running, tells what happens to them, and takes everything down with it.

mod bridge;
pub(crate) mod child;
pub(crate) mod layout;
mod machines;
mod module;
mod stage;
mod takedown;

use std::{fs::Permissions, net::SocketAddr, os::unix::fs::PermissionsExt as _, path::PathBuf};

use anyhow::Context as _;
use futures_util::future::OptionFuture;
use kraken_os::private;
use tempfile::TempDir;
use tokio::sync::mpsc;
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use self::{
    bridge::Bridge,
    child::{Happened, Keeping, RESTART_AFTER},
    layout::{Layout, Node, Role, Wanted},
    machines::{MACHINES_MAX, Machines, UNKNOWN_MAX},
    stage::{Stage, State},
};
use crate::{
    daemon::Endings,
    exit::Failure,
    paths,
    terminal::{console::Console, table},
};

/// Most leaves of one machine.
const LEAVES_MAX: u64 = 1_000;
/// What no process here is.
const SIMULATED: &str = "power, boot and draining of the nodes are simulated (module sim)";
/// Happenings that wait to be told; at the bound the children's keepers wait.
const HAPPENED_MAX: usize = 256;

/// Start a fleet of three members and some leaves on this machine
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// How many leaves [default: 8, none beside machines, or as many as before]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(0..=LEAVES_MAX))]
    leaves: Option<u64>,
    /// How many virtual machines; they need QEMU, not root [default: none, or as many as before]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(0..=MACHINES_MAX))]
    machines: Option<u64>,
    /// Also start this many machines that no node describes, for `kraken discoveries`
    #[arg(long, value_name = "N", requires = "machines")]
    #[arg(value_parser = clap::value_parser!(u64).range(0..=UNKNOWN_MAX))]
    unknown: Option<u64>,
    /// Put them on a network of their own, on which members answer DHCP; needs root
    #[arg(long, requires = "machines")]
    bridge: bool,
    /// Boot them by UEFI, with its own loader
    #[arg(long, requires = "bridge")]
    uefi: bool,
    /// Where the kernel of machines is: a folder with boot/vmlinuz-* and lib/modules
    #[arg(long, value_name = "FOLDER", default_value = "/")]
    kernel: PathBuf,
    /// The desired state to apply [default: examples/first-run.yaml, or that of the previous run]
    #[arg(long, value_name = "FILE")]
    state: Option<PathBuf>,
    /// Run the module in this folder on all nodes, and reload it when its source is saved
    #[arg(long, value_name = "FOLDER")]
    module: Option<PathBuf>,
    /// Keep all data in this folder, and resume from it [default: a new temporary folder]
    #[arg(long, value_name = "FOLDER")]
    data: Option<PathBuf>,
    /// Where the first member serves HTTP; port 0: any free one [default: 127.0.0.1:3141]
    #[arg(long, value_name = "IP:PORT")]
    http: Option<SocketAddr>,
    /// Do not restart processes that die; print how to start them
    #[arg(long)]
    no_restart: bool,
}

/// The folder of everything, which goes with us where it is ours alone.
enum Home {
    Kept(PathBuf),
    Temporary(TempDir),
}

impl Home {
    fn open(data: Option<PathBuf>) -> Result<Self, Failure> {
        let Some(data) = data else {
            // Services may run as other users, each in a folder below it.
            let mode = Permissions::from_mode(private::TRAVERSABLE);
            let folder = tempfile::Builder::new().prefix("kraken-").permissions(mode).tempdir();
            return Ok(Self::Temporary(folder.context("cannot create a temporary folder")?));
        };
        let named = format!("cannot use the folder {}", data.display());
        private::create_folder_with(&data, private::TRAVERSABLE).with_context(|| named.clone())?;
        Ok(Self::Kept(data.canonicalize().context(named)?))
    }

    fn path(&self) -> &std::path::Path {
        match self {
            Self::Kept(path) => path,
            Self::Temporary(folder) => folder.path(),
        }
    }

    /// Removes what is ours alone.
    fn close(self) -> Result<(), Failure> {
        match self {
            Self::Kept(_) => Ok(()),
            Self::Temporary(folder) => {
                Ok(folder.close().context("cannot remove the temporary folder")?)
            }
        }
    }
}

impl Args {
    /// Runs until told to end.
    pub(crate) async fn run(self, console: &Console) -> Result<(), Failure> {
        let state = self.state()?;
        let module = match &self.module {
            Some(folder) => Some(module::Draft::open(folder).await?),
            None => None,
        };
        if self.bridge {
            bridge::check_rights()?;
        }
        let home = Home::open(self.data.clone())?;
        let is_new = !Layout::is_kept_in(home.path());
        let _lock = crate::daemon::lock(home.path())?;
        let count = |count: Option<u64>| count.and_then(|count| usize::try_from(count).ok());
        let (leaves, machines) = (count(self.leaves), count(self.machines));
        let (http, bridge, uefi) = (self.http, self.bridge, self.uefi);
        let wanted = Wanted { leaves, machines, http, bridge, uefi };
        let before = Layout::machines_in(home.path())?;
        let layout = Layout::resolve(home.path(), &wanted)?;
        let plan = || Machines::plan(home.path(), &layout, before, &self);
        let hardware = (layout.machines > 0).then(plan).transpose()?;
        // Until the end of all that is on it.
        let _bridge = layout.bridge.then(|| Bridge::make(layout::MEMBERS)).transpose()?;
        let nodes = layout.nodes(home.path());
        layout.write_configs(&nodes, home.path())?;
        let leaves = leaf_names(&nodes);
        let state = state.or_else(|| is_new.then(|| stage::first_run(&leaves)).flatten());
        let machines = machines::names(layout.machines);
        let stage = Stage { servers: layout.servers(), leaves, machines, state, hardware, module };
        let ended = Processes::start(nodes.clone(), !self.no_restart, console)?.run(&stage).await;
        let cleared = takedown::clear(&nodes, ended.is_err(), console).await;
        // Last, as members would switch them on again.
        let switched_off = machines::end(home.path()).await;
        ended.and(cleared).and(switched_off)?;
        home.close()?;
        console.note("all processes have exited");
        Ok(())
    }

    fn state(&self) -> Result<Option<State>, Failure> {
        let read = |file: &PathBuf| {
            Ok(State { file: file.display().to_string(), text: paths::text(file)? })
        };
        self.state.as_ref().map(read).transpose()
    }
}

fn leaf_names(nodes: &[Node]) -> Vec<String> {
    let leaves = nodes.iter().filter(|node| node.role == Role::Leaf);
    leaves.map(|node| node.name.clone()).collect()
}

/// The processes of all nodes, and who watches over them.
struct Processes {
    nodes: Vec<Node>,
    pids: Vec<Option<u32>>,
    keeping: Keeping,
    happened: mpsc::Receiver<Happened>,
    keepers: TaskTracker,
    console: Console,
}

impl Processes {
    fn start(nodes: Vec<Node>, restarts: bool, console: &Console) -> Result<Self, Failure> {
        let program = std::env::current_exe().context("cannot find this program")?;
        let (tx, happened) = mpsc::channel(HAPPENED_MAX);
        let (end, end_now) = (CancellationToken::new(), CancellationToken::new());
        let keeping = Keeping { program, restarts, end, end_now, happened: tx };
        let keepers = TaskTracker::new();
        for (place, node) in nodes.iter().enumerate() {
            keepers.spawn(keeping.clone().keep(place, node.clone()));
        }
        keepers.close();
        let pids = vec![None; nodes.len()];
        Ok(Self { nodes, pids, keeping, happened, keepers, console: console.clone() })
    }

    /// Brings the fleet to its state, then watches over it until told to end. An error is one that
    /// was met on the way, or that the end was forced.
    async fn run(mut self, stage: &Stage) -> Result<(), Failure> {
        let mut endings = Endings::listen(false)?;
        let console = self.console.clone();
        let staged = {
            let mut staging = Box::pin(stage.run(&console));
            loop {
                tokio::select! {
                    staged = &mut staging => break staged.map(|()| None),
                    Some(happened) = self.happened.recv() => self.tell(happened),
                    why = endings.next() => break Ok(Some(why)),
                }
            }
        };
        let why = match staged {
            Ok(Some(why)) => Ok(why),
            Ok(None) => self.stay(stage, &mut endings).await,
            Err(failure) => Err(failure),
        };
        self.end(why, &mut endings).await
    }

    async fn stay(
        &mut self,
        stage: &Stage,
        endings: &mut Endings,
    ) -> Result<&'static str, Failure> {
        self.console.print(self.table())?;
        if !stage.leaves.is_empty() {
            self.console.note(SIMULATED);
        }
        self.console.note(self.old_sockets());
        self.console.note(stage.next_commands());
        let (client, console) = (stage.client()?, self.console.clone());
        let mut following = Box::pin(OptionFuture::from(
            stage.module.as_ref().map(|it| it.follow(&client, &console)),
        ));
        loop {
            tokio::select! {
                _ = &mut following, if stage.module.is_some() => {}
                Some(happened) = self.happened.recv() => self.tell(happened),
                why = endings.next() => return Ok(why),
            }
        }
    }

    /// Ends all processes in good order; at once where one is told to end a second time.
    async fn end(
        &mut self,
        why: Result<&'static str, Failure>,
        endings: &mut Endings,
    ) -> Result<(), Failure> {
        match &why {
            Ok(why) => self.console.note(format!("{why}: stopping all processes")),
            Err(_) => self.console.note("stopping all processes"),
        }
        self.keeping.end.cancel();
        let mut forced = None;
        loop {
            tokio::select! {
                () = self.keepers.wait() => break,
                Some(_) = self.happened.recv() => {}
                why = endings.next(), if forced.is_none() => {
                    forced = Some(format!("{why} again: all processes were killed"));
                    self.keeping.end_now.cancel();
                }
            }
        }
        why?;
        forced.map_or(Ok(()), |words| Err(Failure::failed(words)))
    }

    /// Tells what happened to a child.
    fn tell(&mut self, happened: Happened) {
        match happened {
            Happened::Started { node, pid } => {
                let before = self.pids.get_mut(node).and_then(|before| before.replace(pid));
                if let (Some(_), Some(node)) = (before, self.nodes.get(node)) {
                    self.console.note(format!("{} runs again, pid {pid}", node.name));
                }
            }
            Happened::Died { node, how } => {
                let Some(node) = self.nodes.get(node) else { return };
                let next = if self.keeping.restarts {
                    format!("it is started again in {} s", RESTART_AFTER.as_secs())
                } else {
                    format!("start it with: {}", self.command(node))
                };
                self.console.note(format!("{} {how}; {next}", node.name));
            }
        }
    }

    fn command(&self, node: &Node) -> String {
        let (program, config) = (self.keeping.program.display(), node.config());
        format!("{program} {} --config {}", node.role.verb(), config.display())
    }

    /// Where the dashboard of the system that came before finds its events.
    fn old_sockets(&self) -> String {
        let at = |node: &Node| Some(format!("{} ws://{}/ws", node.name, node.old?));
        let all: Vec<String> = self.nodes.iter().filter_map(at).collect();
        format!("WebSocket of the legacy API (docs/old.md): {}", all.join(", "))
    }

    fn table(&self) -> String {
        let mut rows = table::table(["ROLE", "NODE", "PID", "ADDRESS", "FOLDER"]);
        for (node, pid) in self.nodes.iter().zip(&self.pids) {
            let pid = pid.map_or_default(|pid| pid.to_string());
            let folder = node.folder.display().to_string();
            let role = node.role.as_str();
            rows.row([role, &node.name, &pid, &node.address(), &folder].map(table::text));
        }
        rows.render(self.console.look())
    }
}
