//! The layout of `--help`: commands grouped by task, and examples.

use std::fmt::Write as _;

use clap::{Command, builder::StyledStr};

/// Each heading with its commands. A test checks that every command has one.
const GROUPS: [(&str, &str); 10] = [
    ("Get started", "up setup sim import"),
    ("Inspect the fleet", "get describe why drift wait top events logs graph"),
    ("Change the desired state", "apply plan validate schema render set edit label delete"),
    ("Roll out and roll back", "rollout freeze thaw retry history diff rollback resource"),
    ("Operate machines", "run restart reboot console image discoveries accept"),
    ("Run applications", "app kube adopt"),
    ("Run the cluster", "server agent cluster upgrade doctor debug bench"),
    (
        "Manage access",
        "login logout whoami can security token node user role binding issuer secret ca audit",
    ),
    ("Extend Kraken", "module extension"),
    ("Configure this command", "context completions man"),
];

/// What follows `kraken` in the examples, each shown by the command that it begins with. A test
/// parses them all.
const EXAMPLES: &str = "\
up --leaves 4
setup server
setup server --join 10.77.0.1
setup agent --join 10.77.0.1,10.77.0.2,10.77.0.3
setup server --restore monday.backup
setup uninstall
sim --nodes 1000 --faults fail=1
import warewulf /etc/warewulf/nodes.conf
import csv nodes.csv
get nodes -l rack=r1
get groups -n shop
get group/default/web -o yaml
describe n1
describe group web
why n1
why application/shop/front
drift -l role=web --exit-code
wait 'n[1-64]' --timeout 10m
wait group web --for deleted
top -l rack=r1
events n1 --follow
logs n1 web --follow
graph n1 -o svg
apply -f site --plan
apply -f site --note ticket-42
apply -f site --set-name site --prune
plan -f site --exit-code
validate site
schema -f site
render n1 files/motd
set 'n[1-4]' services/web/state=STOP
set -l role=compute image=compute-2 --plan
set group web size=3
edit policy/web
label 'n[1-32]' rack=r1 spare-
delete group web -n shop
delete -f site/old.yaml --plan
rollout status --wait
rollout resume web
freeze -l rack=r1
thaw -l rack=r1
retry n1
history n1 --blame
diff 40 42
rollback 40 'n[1-4]' --plan
resource saved n1 files/sshd
resource restore n1 files/sshd 1
run -l role=compute -- uptime
restart 'n[1-4]' web
reboot -l rack=r1 --plan
console n1
image add compute docker://registry.example.org/rocky:9 --init systemd
image exec compute -- dnf -y update
discoveries --sort port
accept '52-54-*' --as 'n[101-140]' --plan
app create shop -f manifests
kube register -k kubeconfig.yaml
adopt web --resource i-0123456789abcdef0
server --config /etc/kraken/server.toml
agent --config /etc/kraken/agent.toml
agent status
agent pause
cluster status
cluster snapshot save monday.backup
upgrade ./kraken --plan
upgrade ./kraken -l rack=r1
doctor
debug bundle
bench converge --nodes 100
login --issuer work
can update node/n1
security status
token create --for leaf --nodes 'n[1-64]'
node revoke n7
user revoke ann
role set restarter --verbs read,update --paths /services
binding set admins user/ann --role admin
issuer list
secret set munge
ca show
audit --by user/ann
module new thermostat --lang python
module new rules --resource --lang python
module test thermostat
extension new rack
context set lab https://m1.lab:3141,https://m2.lab:3141
completions bash
man /usr/local/share/man/man1";

const EXAMPLES_OF_ALL: [&str; 4] =
    ["up", "apply -f site --plan", "get nodes -l rack=r1", "why group web"];

/// Adds the groups and the examples.
pub(super) fn decorate(command: Command) -> Command {
    let template = template(&command);
    let command = command.mut_subcommands(|command| {
        let is_own = |line: &&str| line.split(' ').next() == Some(command.get_name());
        let own: Vec<&str> = EXAMPLES.lines().filter(is_own).collect();
        if own.is_empty() { command } else { command.after_help(examples(&own)) }
    });
    let more = "Run `kraken COMMAND --help` for the options and examples of a command.";
    command.help_template(template).after_help(format!("{}\n\n{more}", examples(&EXAMPLES_OF_ALL)))
}

fn examples(lines: &[&str]) -> String {
    lines.iter().fold("Examples:".to_owned(), |text, line| format!("{text}\n  kraken {line}"))
}

/// clap has one heading for all commands, so the list is laid out here.
fn template(command: &Command) -> StyledStr {
    let (heading, literal) =
        (command.get_styles().get_header(), command.get_styles().get_literal());
    let mut text = StyledStr::from("{about-with-newline}\n{usage-heading} {usage}\n");
    for (title, names) in GROUPS {
        _ = writeln!(text, "\n{heading}{title}:{heading:#}");
        for below in names.split(' ').filter_map(|name| command.find_subcommand(name)) {
            let about = below.get_about().map_or_default(ToString::to_string);
            _ = writeln!(text, "  {literal}{:<13}{literal:#}{about}", below.get_name());
        }
    }
    _ = write!(text, "\n{heading}Options:{heading:#}\n{{options}}{{after-help}}");
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::args::Cli;

    #[test]
    fn every_command_has_one_group_and_one_line() {
        let command = Cli::described();
        let visible = || command.get_subcommands().filter(|it| !it.is_hide_set());
        let mut names: Vec<&str> = visible().map(Command::get_name).collect();
        let mut grouped: Vec<&str> = GROUPS.iter().flat_map(|it| it.1.split(' ')).collect();
        names.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(names, grouped);
        for below in visible() {
            let about = below.get_about().unwrap().to_string();
            assert!(about.len() <= 85, "{about}");
        }
    }

    #[test]
    fn every_example_is_a_command_line() {
        for line in EXAMPLES.lines().chain(EXAMPLES_OF_ALL) {
            let words = line.split(' ').map(|word| word.trim_matches('\'').to_owned());
            let read = Cli::read(["kraken".to_owned()].into_iter().chain(words));
            assert!(read.is_ok(), "{line}: {}", read.unwrap_err());
        }
    }
}
