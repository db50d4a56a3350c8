//! The deployment for three machines in `examples/three_nodes`: its units as systemd reads them,
//! and its configuration files on machines with the addresses that stand in them.

use std::{
    collections::BTreeMap,
    fs,
    net::Ipv4Addr,
    os::unix::net::UnixDatagram,
    path::{Path, PathBuf},
    process::Command,
    sync::{Arc, Mutex},
    time::Instant,
};

use anyhow::{Context as _, Result, ensure};
use kraken_engine::model::mutex::lock;
use kraken_testkit::{
    PATIENCE,
    cli::Cli,
    cluster::{services, text},
    edge::Edge,
    is_root,
    job::Job,
    lab::Lab,
    lock::Lock,
    measured, needs,
    process::Sweep,
    shell::Shell,
    tool, wait_until,
};
use nix::sys::signal::Signal;
use tempfile::TempDir;

use crate::{
    KRAKEN,
    manifests::{CONVERGED_MAX, web},
};

const EXAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/three_nodes");
const INSTALLED: &str = "/usr/local/bin/kraken";
const MEMBERS: [&str; 3] = ["m1", "m2", "m3"];
/// The side of the network on which the tests are, and a fourth machine.
const GATEWAY: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 254);
const LEAF: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 11);

/// A unit's text.
fn unit(name: &str) -> Result<String> {
    let file = Path::new(EXAMPLE).join(format!("kraken-{name}.service"));
    fs::read_to_string(&file).with_context(|| file.display().to_string())
}

/// The value of a key that a unit gives once.
fn key<'a>(unit: &'a str, key: &str) -> Result<&'a str> {
    let line = unit.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('='));
    line.with_context(|| format!("the unit has no {key}"))
}

#[test]
fn units_pass_systemd_analyze() -> Result<()> {
    if !needs("systemd-analyze", tool::has("systemd-analyze"))? {
        return Ok(());
    }
    let folder = tempfile::tempdir()?;
    for name in ["server", "agent"] {
        // Only the program is elsewhere than where the unit expects it.
        let text = unit(name)?;
        ensure!(text.contains(INSTALLED), "{name} does not run {INSTALLED}");
        let file = folder.path().join(format!("kraken-{name}.service"));
        fs::write(&file, text.replace(INSTALLED, KRAKEN))?;
        let verify =
            Command::new("systemd-analyze").args(["verify", "--man=no"]).arg(&file).output()?;
        let said = String::from_utf8_lossy(&verify.stderr);
        assert!(verify.status.success() && said.is_empty(), "{name}: {said}");
    }
    for name in ["server", "agent"] {
        // A node that is stopped must leave what it keeps running, which the next one adopts.
        assert_eq!(key(&unit(name)?, "KillMode")?, "process", "{name}");
        // Services get their hard limit from it: systemd gives its own as much.
        assert_eq!(key(&unit(name)?, "LimitNOFILE")?, "65536:524288", "{name}");
    }
    Ok(())
}

/// The machines of the example, each with its unit.
struct Site {
    jobs: BTreeMap<String, Job>,
    notices: BTreeMap<String, Arc<Mutex<String>>>,
    lab: Lab,
    _sweep: Sweep,
    folder: TempDir,
    _lock: Lock,
}

/// Reads notifications as they come, as systemd does: a full queue would block their sender.
fn record(socket: UnixDatagram) -> Arc<Mutex<String>> {
    let notices = Arc::<Mutex<String>>::default();
    let (recorded, mut buffer) = (notices.clone(), [0; 256]);
    std::thread::spawn(move || {
        while let Ok(length) = socket.recv(&mut buffer) {
            lock(&recorded).push_str(&String::from_utf8_lossy(&buffer[..length]));
        }
    });
    notices
}

impl Site {
    fn build() -> Result<Self> {
        let lock = Lock::share()?;
        let folder = tempfile::Builder::new().prefix("kraken-site-").tempdir()?;
        let mut hosts = Vec::new();
        for member in MEMBERS {
            hosts.push((member, address(member)?));
        }
        hosts.push(("n1", LEAF));
        let lab = Lab::new(GATEWAY, &hosts)?;
        let mut site = Self {
            jobs: BTreeMap::new(),
            notices: BTreeMap::new(),
            lab,
            _sweep: Sweep::of(folder.path()),
            folder,
            _lock: lock,
        };
        for member in MEMBERS {
            site.install(member, "server", &format!("{EXAMPLE}/{member}.toml"))?;
        }
        site.install("n1", "agent", &format!("{EXAMPLE}/leaf.toml"))?;
        Ok(site)
    }

    /// What a unit starts, on its machine, with the configuration file of the example. Of that only
    /// the folder is another one: the machines share this one's disk.
    fn install(&mut self, host: &str, verb: &str, config: &str) -> Result<()> {
        let folder = self.folder.path().join(host);
        fs::create_dir(&folder)?;
        let start = key(&unit(verb)?, "ExecStart")?.to_owned();
        let text = fs::read_to_string(config)?.replace("/etc/kraken", &folder.to_string_lossy());
        let config = folder.join("kraken.toml").display().to_string();
        fs::write(&config, text)?;
        let start = start.replace(INSTALLED, KRAKEN);
        let start = start.replace(&format!("/etc/kraken/{verb}.toml"), &config);
        let mut words = self.lab.host(host)?.prefix();
        words.extend(start.split(' ').map(str::to_owned));
        let more = ["--name", host, "--data", &folder.join("data").display().to_string()];
        words.extend(more.map(str::to_owned));
        words.push("--exit-with-parent".to_owned());
        let socket: PathBuf = folder.join("notify");
        let notice = UnixDatagram::bind(&socket)?;
        let job = Job::new(host, words.remove(0), &folder).args(words);
        let job = job.env("NOTIFY_SOCKET", socket).env("WATCHDOG_USEC", "2000000");
        self.notices.insert(host.to_owned(), record(notice));
        self.jobs.insert(host.to_owned(), job);
        Ok(())
    }

    /// Changes the configuration files as the manual says for a trusted network.
    fn trust_the_network(&self) -> Result<()> {
        for host in self.jobs.keys() {
            let file = self.folder.path().join(host).join("kraken.toml");
            let text = fs::read_to_string(&file)?.replace("\nlisten", "\ninsecure = true\nlisten");
            fs::write(file, text.replace("\ntoken_file", "\n#token_file"))?;
        }
        Ok(())
    }

    /// Waits until a unit tells systemd something.
    async fn told(&self, host: &str, notice: &str) -> Result<()> {
        let notices = self.notices.get(host).context("no such host")?;
        wait_until(&format!("{host} tells {notice}"), PATIENCE, async || {
            let told = lock(notices);
            ensure!(told.contains(notice), "it tells {told}");
            Ok(())
        })
        .await
        .with_context(|| self.jobs.get(host).map_or_default(Job::tail))
    }

    fn edge(members: &[&str]) -> Result<Edge> {
        let urls = members.iter().map(|member| url(member)).collect::<Result<Vec<String>>>()?;
        Edge::new(&urls)
    }

    /// Waits until one of these members says that it leads all of the quorum.
    async fn leader(&self, among: &[&str]) -> Result<String> {
        wait_until(&format!("one of {among:?} leads"), PATIENCE, async || {
            for member in among {
                let quorum = Self::edge(&[member])?.cluster().await?;
                let voters = quorum.members.iter().filter(|member| member.voter).count();
                if quorum.role == "LEADER" && voters == MEMBERS.len() {
                    return Ok((*member).to_owned());
                }
            }
            anyhow::bail!("nobody does")
        })
        .await
    }
}

/// The address that a member's configuration file gives it.
fn address(member: &str) -> Result<Ipv4Addr> {
    let (host, _) = listen(member)?
        .split_once(':')
        .map(|(h, p)| (h.to_owned(), p.to_owned()))
        .context("http.listen has no port")?;
    Ok(host.parse()?)
}

fn url(member: &str) -> Result<String> {
    Ok(format!("http://{}", listen(member)?))
}

fn listen(member: &str) -> Result<String> {
    let file = Path::new(EXAMPLE).join(format!("{member}.toml"));
    let table: toml::Table = fs::read_to_string(&file)?.parse()?;
    let listen = table.get("http").and_then(|http| http.get("advertise")?.as_str());
    Ok(listen.with_context(|| format!("{} has no http.advertise", file.display()))?.to_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn three_machines_form_a_quorum_that_outlives_a_pulled_cable() -> Result<()> {
    if !needs("root, to make network namespaces", is_root())? {
        return Ok(());
    }
    let mut site = Site::build()?;
    site.trust_the_network()?;
    // In the order in which it must not matter: the founder last.
    for host in ["n1", "m3", "m2", "m1"] {
        site.jobs.get_mut(host).context("no such host")?.start()?;
    }
    for host in ["m1", "m2", "m3", "n1"] {
        site.told(host, "READY=1").await?;
        site.told(host, "WATCHDOG=1").await?;
    }
    Site::edge(&["m1"])?.client().cluster_init().await?;
    let leader = site.leader(&MEMBERS).await?;
    let edge = Site::edge(&MEMBERS)?;
    wait_until("the leaf is attached", PATIENCE, async || {
        let link = text(&edge.node("n1").await?, "/link");
        ensure!(link == "UP", "its link is {link:?}");
        Ok(())
    })
    .await?;
    edge.apply(&web("n1")).await?;
    let web = wait_until("the leaf keeps what is asked for", CONVERGED_MAX, async || {
        let mut services = services(&edge.nodes().await?)?;
        services.remove(&("n1".to_owned(), "web".to_owned())).context("it does not")
    })
    .await?;

    let others: Vec<&str> = MEMBERS.into_iter().filter(|member| *member != leader).collect();
    let since = Instant::now();
    site.lab.unplug(&leader)?;
    let rest = Site::edge(&others)?;
    rest.apply(&web_of_others()).await?;
    measured("first write after the leader's cable was pulled", since.elapsed());
    assert!(others.contains(&site.leader(&others).await?.as_str()));
    assert!(web.is_alive());
    site.lab.plug_back(&leader)?;
    let back = Site::edge(&[&leader])?;
    let written = rest.cluster().await?.revision;
    wait_until("the cut off member has caught up", PATIENCE, async || {
        let quorum = back.cluster().await?;
        ensure!(quorum.revision >= written && quorum.role == "FOLLOWER", "{quorum:?}");
        Ok(())
    })
    .await?;

    // What a person does from one of the machines.
    let prefix = site.lab.host("n1")?.prefix();
    let prefix: Vec<&str> = prefix.iter().map(String::as_str).collect();
    let servers = MEMBERS.map(url).into_iter().collect::<Result<Vec<String>>>()?;
    let status = Cli::new(KRAKEN, &servers).through(&prefix).run(&["cluster", "status"]).await?;
    assert!(MEMBERS.iter().all(|member| status.contains(member)), "{status}");

    for host in ["n1", "m3", "m2", "m1"] {
        let job = site.jobs.get_mut(host).context("no such host")?;
        job.signal(Signal::SIGTERM)?;
        let status = job.end_within(PATIENCE).await?;
        assert!(status.success(), "{host} ended with {status}; {}", job.tail());
        site.told(host, "STOPPING=1").await?;
    }
    assert!(web.is_alive(), "the service went with its agent");
    Ok(())
}

/// Something to write.
fn web_of_others() -> String {
    web("n[2-3]")
}

#[tokio::test(flavor = "multi_thread")]
async fn machines_join_by_token_and_answer_strangers_only_with_tls() -> Result<()> {
    if !needs("root and curl", is_root() && tool::has("curl"))? {
        return Ok(());
    }
    let mut site = Site::build()?;
    let shell = Shell::new(KRAKEN.as_ref(), site.folder.path())?;
    let root = shell.with("ON_M1", site.lab.host("m1")?.prefix().join(" "));
    site.jobs.get_mut("m1").context("no such host")?.start()?;
    site.told("m1", "READY=1").await?;
    root.run("$ON_M1 kraken cluster init").await?;
    root.soon(
        "$ON_M1 kraken token create --for member --nodes m2,m3 | tee m2/token m3/token",
        "kj1.",
    )
    .await?;
    root.run("$ON_M1 kraken token create --for leaf --nodes n1,n2 --labels rack=r1 > n1/token")
        .await?;
    let stranger =
        "timeout 5 kraken agent --name n2 --data stranger -s agent.parents=10.77.0.1:3144 || true";
    root.soon(stranger, "token_needed").await?;
    for host in ["n1", "m3", "m2"] {
        site.jobs.get_mut(host).context("no such host")?.start()?;
    }
    root.soon("$ON_M1 kraken security status", "4 Active plain: none").await?;
    shell.says(&format!("curl -s {}/v1/nodes", url("m1")?), "tls_required").await?;
    root.soon("$ON_M1 kraken cluster status -o json | grep -c '\"voter\": true'", "3").await?;
    root.says("$ON_M1 kraken security status", "mode: required").await?;
    root.run("$ON_M1 kraken binding set admins user/ann --role admin").await?;
    root.run("$ON_M1 kraken token create --for user --user ann > ann.token").await?;

    let ann = shell.of("ann");
    ann.run("kraken login --server https://10.77.0.1:3141 < ann.token").await?;
    site.jobs.get_mut("m1").context("no such host")?.kill9()?;
    let ann = ann.with("KRAKEN_SERVER", "https://10.77.0.2:3141");
    ann.soon(r#"kraken set n1 execs/e/{state=DONE,apply='["id"]'}; kraken wait n1"#, "").await
}
