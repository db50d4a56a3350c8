//! The script of one machine for iPXE. Pure: Cfg in, text out.

use kraken_engine::model::{
    boot::{NODE_VARIABLE, check_argument},
    id::Name,
};
use kraken_types::address::Mac;

use super::record::System;
use crate::image::object::Image;

/// How long a server may send nothing before the next is asked, in milliseconds.
const SILENCE_MS: u32 = 15_000;
/// The longest command line that a kernel for x86-64 or arm64 keeps, in bytes.
const ARGUMENTS_BYTES_MAX: usize = 2_047;
/// What iPXE knows of the network, so that the initrd needs no DHCP.
const NETWORK: &str =
    "kraken.ip=${netX/ip} kraken.netmask=${netX/netmask} kraken.gateway=${netX/gateway}";
/// Without it a kernel that has panicked waits for ever.
const PANIC: &str = "panic=10";

/// The scripts for one machine.
pub struct Script<'a> {
    /// The machine's MAC address.
    pub mac: Mac,
    /// The members and the relay that it may ask.
    pub servers: &'a Servers,
}

impl Script<'_> {
    /// Boots the system of a node; else why it cannot be.
    pub fn node(&self, node: &Name, system: &System, image: &Image) -> Result<String, String> {
        let mut words = vec!["initrd=token initrd=initrd".to_owned(), PANIC.to_owned()];
        for argument in &system.args {
            check_argument(argument)?;
            words.push(argument.replace(NODE_VARIABLE, node.as_str()));
        }
        let (spec, parents) = (&system.spec, self.servers.parents.join(","));
        check_argument(spec)?;
        words.push(format!("kraken.node={node} kraken.spec={spec} kraken.parents={parents}"));
        words.extend(image.root.iter().map(|root| format!("kraken.root={}", root.digest)));
        words.extend(self.servers.relay.iter().map(|relay| format!("kraken.relay={relay}")));
        let token = fetch("initrd", "token", &self.servers.members, &format!("{}/token", self.mac));
        self.boot((&system.image, image), &token, &words.join(" "))
    }

    /// Boots the initrd of an image alone, which reports what the machine is and joins nothing.
    pub fn scout(&self, name: &Name, image: &Image) -> Result<String, String> {
        self.boot((name, image), "", &format!("initrd=initrd {PANIC} console=tty0 console=ttyS0"))
    }

    fn boot(
        &self,
        (name, image): (&Name, &Image),
        more: &str,
        words: &str,
    ) -> Result<String, String> {
        let Servers { members, relay, .. } = self.servers;
        let (mac, servers) = (self.mac, members.join(","));
        let words = format!(
            "{words} kraken.image={name} kraken.servers={servers} kraken.mac={mac} {NETWORK}"
        );
        // The addresses are a little longer than the variables that stand for them.
        if words.len() + "255.255.255.255".len() > ARGUMENTS_BYTES_MAX {
            return Err(format!(
                "kernel arguments are limited to {ARGUMENTS_BYTES_MAX} bytes: shorten boot/args"
            ));
        }
        let mirrors = || relay.iter().chain(members);
        let kernel =
            fetch("kernel", "kernel", mirrors(), &format!("files/{}", image.kernel.digest));
        let initrd =
            fetch("initrd", "initrd", mirrors(), &format!("files/{}", image.initrd.digest));
        let again = self.again();
        Ok(format!(
            "#!ipxe\nimgfree\n{kernel}{initrd}{more}boot kernel {words} ||\n:again\n{again}"
        ))
    }

    /// Says why the machine cannot boot, and asks again.
    pub fn wait(&self, why: &str) -> String {
        let is_plain = |c: &char| c.is_ascii_alphanumeric() || " ,.:/-_=".contains(*c);
        format!(
            "#!ipxe\necho Kraken: {}\n{}",
            why.chars().filter(is_plain).collect::<String>(),
            self.again()
        )
    }

    fn again(&self) -> String {
        let chain = |member| {
            format!(
                "chain --replace --autofree --timeout {SILENCE_MS} http://{member}/boot/{}",
                self.mac
            )
        };
        let chains: Vec<String> = self.servers.members.iter().map(chain).collect();
        format!("sleep 5\n{} || reboot\n", chains.join(" || "))
    }
}

/// Leaves a machine to the next device of its boot order. After a success UEFI may open its menu.
pub fn pass(node: &Name) -> String {
    format!("#!ipxe\necho {node} has no /image: on to the next device\nexit 1\n")
}

/// The line that loads a file from the first server that has it.
fn fetch<'a>(
    verb: &str,
    name: &str,
    servers: impl IntoIterator<Item = &'a String>,
    path: &str,
) -> String {
    let from =
        |server| format!("{verb} --name {name} --timeout {SILENCE_MS} http://{server}/boot/{path}");
    let tries: Vec<String> = servers.into_iter().map(from).collect();
    format!("{} || goto again\n", tries.join(" || "))
}

/// Addresses as one machine reaches them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Servers {
    /// Where members serve machines, the one that was asked first.
    pub members: Vec<String>,
    /// Where its relay serves files.
    pub relay: Option<String>,
    /// Where agents attach.
    pub parents: Vec<String>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use kraken_types::blob::{Blob, Digest};

    fn script(args: &[&str]) -> Result<String, String> {
        let blob = |digit: &str| Blob { digest: Digest::new(&digit.repeat(64)).unwrap(), bytes: 1 };
        let image = Image { kernel: blob("a"), initrd: blob("b"), root: Some(blob("c")) };
        let servers = Servers {
            members: vec!["m1:5".to_owned(), "m2:5".to_owned()],
            relay: Some("r1:5".to_owned()),
            parents: vec!["m1:4".to_owned()],
        };
        let args = args.iter().map(ToString::to_string).collect();
        let system = System { image: Name::constant("demo-1"), args, spec: "7".to_owned() };
        Script { mac: Mac([2, 0, 0, 0, 0, 1]), servers: &servers }.node(
            &Name::constant("q1"),
            &system,
            &image,
        )
    }

    #[test]
    fn files_come_from_the_relay_or_any_member_and_the_token_from_members_alone() {
        let script = script(&["hostname=${node.name}", "quiet"]).unwrap();
        let asked = |begin: &str| {
            let line = script.lines().find(|line| line.starts_with(begin)).unwrap();
            line.split("http://").skip(1).map(|rest| &rest[..2]).collect::<Vec<_>>()
        };
        assert_eq!(asked("kernel"), ["r1", "m1", "m2"]);
        assert_eq!(asked("initrd --name initrd"), ["r1", "m1", "m2"]);
        assert_eq!(asked("initrd --name token"), ["m1", "m2"]);
        assert_eq!(asked("chain"), ["m1", "m2"]);
        let words =
            " hostname=q1 quiet kraken.node=q1 kraken.spec=7 kraken.parents=m1:4 kraken.root=cc";
        assert!(script.contains(words), "{script}");
    }

    #[test]
    fn nothing_of_cfg_becomes_a_command_or_is_cut_off() {
        let long = format!("x={}", "y".repeat(ARGUMENTS_BYTES_MAX));
        for argument in ["x=1\nshell", "x=1 || shell", "x=${root-path}", "x=\"", &long] {
            assert!(script(&[argument]).is_err(), "{argument}");
        }
        let waits =
            Script { mac: Mac([0; 6]), servers: &Servers::default() }.wait("a\nshell && ${b}");
        assert!(waits.starts_with("#!ipxe\necho Kraken: ashell  b\nsleep"), "{waits}");
    }
}
