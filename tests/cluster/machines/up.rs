//! A `kraken up` with virtual machines, and what a test asks of it.

use std::{
    fs,
    io::{self, Read as _},
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};
use kraken_http::view::ObjectView;
use kraken_testkit::{
    cli::Cli,
    cluster::text,
    edge::Edge,
    job::Job,
    lock::Lock,
    needs,
    process::{Process, Sweep},
    shell::Shell,
    wait_calmly,
};
use nix::sys::signal::Signal;
use tempfile::TempDir;

use crate::KRAKEN;

/// How long a machine may take from power to a service that runs, on a host that does other things.
pub(super) const BOOT_MAX: Duration = Duration::from_mins(8);
const END_MAX: Duration = Duration::from_mins(2);
/// Where `.ci/run` unpacks a kernel.
const KERNEL: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/target/kernel");
/// What the checks need besides a kernel.
const FILES: [&str; 4] = [
    "/usr/bin/qemu-system-x86_64",
    "/usr/lib/ipxe/qemu/pxe-virtio.rom",
    "/usr/bin/mksquashfs",
    BUSYBOX,
];
const BUSYBOX: &str = "/bin/busybox";
/// What the services of the machine call, in a root file system that has nothing else.
const TOOLS: [&str; 9] = ["cat", "echo", "grep", "sed", "sh", "sleep", "test", "touch", "tr"];

/// The folder with a kernel that can be read, and its drivers.
pub(crate) fn kernel() -> Option<PathBuf> {
    let is_kernel = |file: &fs::DirEntry| {
        let is_kernel = file.file_name().to_string_lossy().starts_with("vmlinuz-");
        is_kernel && fs::File::open(file.path()).is_ok()
    };
    let has_kernel = |root: &PathBuf| {
        let mut files = fs::read_dir(root.join("boot")).into_iter().flatten().flatten();
        files.any(|file| is_kernel(&file))
    };
    [KERNEL, "/"].map(PathBuf::from).into_iter().find(has_kernel)
}

pub(super) struct Up {
    pub(super) job: Job,
    pub(super) edge: Edge,
    pub(super) cli: Cli,
    pub(super) shell: Shell,
    _sweep: Sweep,
    place: TempDir,
    _lock: Lock,
}

impl Up {
    /// Starts it with these options; nothing where this host lacks something.
    pub(super) async fn start(options: &[&str]) -> Result<Option<Self>> {
        let has_parts = kernel().is_some() && FILES.iter().all(|file| Path::new(file).exists());
        if !needs("QEMU, its loaders, busybox-static, squashfs-tools and a kernel", has_parts)? {
            return Ok(None);
        }
        let lock = Lock::take()?;
        let place = tempfile::Builder::new().prefix("kraken-machines-").tempdir()?;
        let sweep = Sweep::of(place.path());
        let job = Job::new("up", KRAKEN, place.path()).args(["up"]).args(options);
        let mut job = job
            .args(["--http", "127.0.0.1:0", "--kernel"])
            .args(kernel())
            .args(["--data"])
            .args([place.path().join("home")]);
        job.start()?;
        let members = wait_calmly("members have addresses", END_MAX, async || {
            let layout = fs::read_to_string(place.path().join("home/up.toml"))?;
            let addresses = layout.lines().filter_map(|line| line.strip_prefix("http = "));
            let urls: Vec<String> =
                addresses.map(|at| format!("http://{}", at.trim_matches('"'))).collect();
            ensure!(urls.len() == 3, "{}", job.tail());
            Ok(urls)
        })
        .await?;
        let (edge, cli) = (Edge::new(&members)?, Cli::new(KRAKEN, &members));
        let shell = Shell::new(KRAKEN.as_ref(), place.path())?;
        let shell = shell.with("KRAKEN_SERVER", members.join(","));
        Ok(Some(Self { job, edge, cli, shell, _sweep: sweep, place, _lock: lock }))
    }

    /// The process of a member, by a part of its command line.
    pub(super) fn process(&self, part: &str) -> Result<Process> {
        let mut all = Process::within(self.place.path()).into_iter();
        all.find(|process| process.command().contains(part)).with_context(|| format!("no {part}"))
    }

    /// The QEMU of a machine.
    pub(super) fn qemu(&self, machine: &str) -> Result<Process> {
        let pid = fs::read_to_string(self.place.path().join(format!("home/qemu/{machine}/pid")))?;
        Process::of(pid.trim().parse()?).context("there is no QEMU")
    }

    /// Waits until a node is so; a failure shows its console and its events.
    pub(super) async fn until(
        &self,
        name: &str,
        is_so: impl Fn(&ObjectView) -> bool,
    ) -> Result<ObjectView> {
        let what = format!("{name} is so");
        let node = wait_calmly(&what, BOOT_MAX, async || {
            if let Err(ended) = self.job.process() {
                return Ok(Err(ended));
            }
            let node = self.edge.node(name).await?;
            ensure!(is_so(&node), "{:?}", node.status);
            Ok(Ok(node))
        });
        let error = match node.await {
            Ok(node) => return node,
            Err(error) => error,
        };
        let console = self.cli.try_run(&["console", name]).await?.out;
        let events = self.cli.try_run(&["events", name]).await?.out;
        Err(error.context(format!("{console}\n{events}\n{}", self.job.tail())))
    }

    /// Waits until a node has converged, with a value at a path.
    pub(super) async fn converged(
        &self,
        name: &str,
        path: &str,
        value: &str,
    ) -> Result<ObjectView> {
        self.until(name, |node| is_converged(node) && text(node, path) == value).await
    }

    /// Makes the image `demo-2`, with a root file system that has a shell and the file `ours`.
    pub(super) async fn add_image(&self) -> Result<()> {
        let root = self.place.path().join("root");
        fs::create_dir_all(root.join("bin"))?;
        fs::copy(BUSYBOX, root.join("bin/busybox"))?;
        for tool in TOOLS {
            symlink("busybox", root.join("bin").join(tool))?;
        }
        // What does not shrink, for several chunks.
        let mut noise = fs::File::open("/dev/urandom")?.take(9 << 20);
        io::copy(&mut noise, &mut fs::File::create(root.join("ours"))?)?;
        let add = self.cli.job(
            "add",
            self.place.path(),
            &["image", "add", "demo", "--driver=8021q", "--kernel"],
        );
        let mut add = add.args(kernel()).args([root]);
        add.start()?;
        let added = add.end_within(BOOT_MAX).await?;
        ensure!(added.success() && add.output().starts_with("demo-2 is added"), "{}", add.tail());
        Ok(())
    }

    /// Ends it by a signal, after which neither a process nor a bridge is left.
    pub(super) async fn end(mut self, signal: Signal) -> Result<()> {
        let machine = self.qemu("q1")?;
        self.job.signal(signal)?;
        let status = self.job.end_within(END_MAX).await?;
        ensure!(status.success() || signal == Signal::SIGKILL, "{status}: {}", self.job.tail());
        wait_calmly("all is gone", END_MAX, async || {
            let left: Vec<_> =
                Process::within(self.place.path()).iter().map(Process::command).collect();
            ensure!(left.is_empty() && !machine.is_alive(), "{left:?}");
            ensure!(!Path::new("/sys/class/net/kraken-up").exists(), "the bridge is there");
            Ok(())
        })
        .await
    }
}

pub(super) fn is_converged(node: &ObjectView) -> bool {
    let status = node.status.as_ref();
    status.is_some_and(|status| status.phase == "Converged" && status.revision >= node.revision)
}
