//! The fleet as verbs see it: which servers to ask, what an object says of itself, and what went
//! wrong in words, with what to do about it.

use std::{env::VarError, path::Path, time::Duration};

use kraken_client::{Client, ListQuery, Settings, TargetsQuery, Trouble};
use kraken_engine::model::upgrade::VERSION_PATH;
use kraken_engine::model::{id::Name, manifest::NODE_KIND, span::SpanContext};
use kraken_types::{
    problem::REPEAT,
    view::{List, ObjectView},
};
use nix::unistd::{Uid, User};
use serde_json::Value as Json;

use super::{
    addresses::{unreachable_hint, with_default_port},
    contexts::{self, Place},
    logins,
    members::Members,
    nodes::Nodes,
};
use crate::{
    config::AGENT_SOCKET,
    exit::{Exit, Failure},
    terminal::age,
};

/// Where HTTP is served unless something else is said.
pub(crate) const SERVER: &str = "http://127.0.0.1:3141";

/// How long who follows goes on trying while no server answers: they are started again in less.
const PATIENCE: Duration = Duration::from_secs(30);

/// The data folder of an installed agent.
const AGENT_DATA: &str = "/var/lib/kraken/agent";

/// The variable that names the servers.
const VARIABLE: &str = "KRAKEN_SERVER";
/// The variable that names a context.
const CONTEXT_VARIABLE: &str = "KRAKEN_CONTEXT";
/// The place of what all verbs have in their help, below what each has of its own.
const LAST: usize = 100;

/// Which servers to ask.
#[derive(Debug, clap::Args)]
pub(crate) struct Servers {
    /// Members to connect to, separated by commas [env: KRAKEN_SERVER] [default:
    /// http://127.0.0.1:3141]
    // Read by hand: a variable that is set would count as typed, and stand in each usage line.
    #[arg(
        long = "server",
        global = true,
        value_name = "URL",
        value_delimiter = ',',
        display_order = LAST
    )]
    servers: Option<Vec<String>>,
    /// The context to use, unless servers are named [env: KRAKEN_CONTEXT]
    #[arg(
        long,
        global = true,
        value_name = "NAME",
        display_order = LAST,
        add = contexts::completer()
    )]
    context: Option<Name>,
    /// The timeout of a request, such as 500ms or 30s [default: 30s]
    #[arg(
        long,
        global = true,
        value_name = "TIME",
        display_order = LAST,
        value_parser = age::read_some
    )]
    request_timeout: Option<Duration>,
}

impl Servers {
    /// Those of a command line that is still being typed.
    pub(crate) fn typed(servers: Option<&str>, context: Option<&str>) -> Self {
        Self {
            servers: servers.map(|urls| vec![urls.to_owned()]),
            context: context.and_then(|name| Name::new(name).ok()),
            request_timeout: None,
        }
    }

    /// A client of them.
    pub(crate) fn connect(&self) -> Result<Client, Failure> {
        let (author, caller) = (author(), caller());
        let mut settings = Settings { author, caller, ..Settings::default() };
        if let Some(timeout) = self.request_timeout {
            settings.timeout = timeout;
            // Who does not wait long for one server does not wait longer for all of them.
            settings.patience = settings.patience.min(timeout);
        }
        self.client(settings)
    }

    /// A client that asks each of them once, for so long.
    pub(crate) fn hasty(&self, timeout: Duration) -> Result<Client, Failure> {
        let patience = Duration::ZERO;
        self.client(Settings { connect_timeout: timeout, timeout, patience, ..<_>::default() })
    }

    fn client(&self, settings: Settings) -> Result<Client, Failure> {
        for name in [VARIABLE, CONTEXT_VARIABLE] {
            if let Err(VarError::NotUnicode(_)) = std::env::var(name) {
                return Err(Failure::usage(format!("{name} is not UTF-8; set it again")));
            }
        }
        let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
        let servers = self.named(&variable, &Place::of_process())?;
        logins::client(with_default_port(servers), settings)
    }

    /// The servers that are meant: those that are named, else those of the context that is,
    /// with the members that its login has learned.
    fn named(
        &self,
        variable: &impl Fn(&str) -> Option<String>,
        place: &Place,
    ) -> Result<Vec<String>, Failure> {
        if let Some(servers) = &self.servers {
            return urls(servers, "--server");
        }
        match (variable(VARIABLE), &self.context) {
            (None, _) => {}
            (Some(typed), None) => return urls(&[typed], VARIABLE),
            // Either could be the fleet that was meant, and the other one may not be touched.
            (Some(_), Some(context)) => {
                let words = format!("--context {context} and {VARIABLE} both select a fleet");
                let hint = format!("leave one of them out: unset {VARIABLE}");
                return Err(Failure::usage(words).hint(hint));
            }
        }
        let contexts = place.read()?;
        let context = match (&self.context, variable(CONTEXT_VARIABLE), &contexts.current) {
            (Some(typed), _, _) => typed.clone(),
            (None, Some(name), _) => name
                .parse()
                .map_err(|error| Failure::usage(format!("{CONTEXT_VARIABLE}: {error}")))?,
            (None, None, Some(current)) => current.clone(),
            (None, None, None) => return Ok(vec![SERVER.to_owned()]),
        };
        let servers = contexts.servers(&context, place)?;
        let login = logins::find_by_any(&servers);
        Ok(login.map_or_default(|it| Members::of(&it)).complete(servers))
    }
}

/// Addresses as people list them: with commas, perhaps spaces round them, and one too many at the
/// end. They are from a flag or a variable, which is named where there are none.
pub(crate) fn urls(typed: &[String], from: &str) -> Result<Vec<String>, Failure> {
    let urls = typed.iter().flat_map(|urls| urls.split(',')).map(str::trim);
    let urls: Vec<String> = urls.filter(|url| !url.is_empty()).map(str::to_owned).collect();
    if urls.is_empty() {
        return Err(Failure::usage(format!("{from} names no server; write http://host:port")));
    }
    Ok(urls)
}

/// A client that goes on when no server answers for a while: for who follows and has had an answer.
pub(crate) fn patient(client: &Client) -> Result<Client, Failure> {
    let settings = Settings { unreachable_patience: PATIENCE, ..client.settings().clone() };
    Ok(client.like(&client.servers(), settings)?)
}

/// Who asks, for the record: the user at this machine.
pub(crate) fn author() -> Option<String> {
    let user = User::from_uid(Uid::current()).ok().flatten().map(|user| user.name);
    user.filter(|name| name.bytes().all(|byte| byte.is_ascii_graphic()))
}

/// The span that this command is part of, as whoever started it says in the way that Trace Context
/// is told to processes. No attention is paid to what cannot be read.
fn caller() -> Option<SpanContext> {
    std::env::var("TRACEPARENT").ok()?.parse().ok()
}

/// What to do where an address is not that of a member.
const ADDRESS: &str = "members serve HTTP at http://127.0.0.1:3141 unless configured otherwise; \
                       name another server with --server or KRAKEN_SERVER";

/// What to do when the server's certificate is not trusted.
const UNTRUSTED: &str = "run kraken login, or set KRAKEN_CA to the CA that signed the server's \
    certificate: the cluster's (kraken ca show), or that of http.certificate or of a proxy\n\
    if you are logged in to another cluster, run kraken logout";

/// What to do where nobody knows what became of a write.
const UNKNOWN: &str = "it may or may not have been applied; before you repeat it, check the \
    leader and the history:\nkraken cluster status, kraken history, kraken get";

/// What it means that no server gave an answer, by why they did not.
fn unanswered(failures: &[kraken_client::Failure], after: Duration) -> Failure {
    let are = |trouble| failures.iter().all(|failure| failure.trouble == trouble);
    let any = |trouble| failures.iter().find(|failure| failure.trouble == trouble);
    let said: Vec<String> = failures.iter().map(ToString::to_string).collect();
    let said = said.join("; ");
    if are(Trouble::Unreachable) {
        let servers: Vec<&str> = failures.iter().map(|f| f.server.as_str()).collect();
        let is_default = servers == [SERVER];
        let folder = logins::folder().ok().filter(|_| is_default);
        let known = folder.map_or_default(|folder| logins::servers_in(&folder));
        let has_agent = is_default && Path::new(AGENT_DATA).join(AGENT_SOCKET).exists();
        return Failure::failed(format!("no server answers at {}", servers.join(", ")))
            .hint(unreachable_hint(&known, has_agent));
    }
    if any(Trouble::Foreign)
        .is_some_and(|failure| failure.why.starts_with(kraken_client::UNTRUSTED))
    {
        return Failure::failed(said).hint(UNTRUSTED);
    }
    if any(Trouble::Foreign).is_some() {
        return Failure::failed(said).hint(ADDRESS);
    }
    if any(Trouble::Slow).is_some() {
        return Failure::new(Exit::TimedOut, said).hint(
            "check whether the server is stopped or busy, use another one with --server, or wait \
             longer with --request-timeout; a write may still have been applied: check kraken \
             history before you repeat it",
        );
    }
    Failure::failed(format!("no server answered within {after:.1?}: {said}")).hint(ADDRESS)
}

impl From<kraken_client::Error> for Failure {
    fn from(error: kraken_client::Error) -> Self {
        match &error {
            kraken_client::Error::Exhausted { failures, after } if error.code().is_none() => {
                return unanswered(failures, *after);
            }
            kraken_client::Error::BadAnswer { server, why } => {
                let words = format!("the server at {server} is not Kraken, or runs ");
                return Self::failed(format!("{words}another release: {why}")).hint(ADDRESS);
            }
            kraken_client::Error::Exhausted { .. }
            | kraken_client::Error::BadServer { .. }
            | kraken_client::Error::Problem { .. }
            | kraken_client::Error::Unsendable(_) => {}
        }
        let code = error.code().unwrap_or_default().to_owned();
        // Each command has an id of its own, which cannot be typed.
        let failure = match error.to_string() {
            words if words.contains(REPEAT) => Self::failed(words.replace(REPEAT, "")),
            _ => Self::from(anyhow::Error::new(error)),
        };
        let exit = match code.as_str() {
            "precondition_failed"
            | "base_moved"
            | "exists"
            | "deleting"
            | "has_guest"
            | "in_use"
            | "built_in"
            | "not_frozen"
            | "cluster_refused"
            | "stale_term"
            | "forbidden"
            | "security_refused"
            | "foreign_origin" => Exit::Refused,
            "timeout" => Exit::TimedOut,
            _ => Exit::Failed,
        };
        let failure = failure.exiting(exit);
        match code.as_str() {
            "unavailable" => failure.hint("list the voters and the leader: kraken cluster status"),
            "timeout" => failure.hint(UNKNOWN),
            "forbidden" => failure.hint("see which roles you have: kraken whoami"),
            "no_such_object" => {
                let words = failure.words().unwrap_or_default();
                let kind = words.strip_prefix("there is no ").and_then(|of| of.split(' ').next());
                let kind = typed(kind.unwrap_or(NODE_KIND));
                failure.hint(format!("list them: kraken get {kind}"))
            }
            "not_frozen" => failure.hint("list the freezes: kraken freeze --list"),
            _ => failure,
        }
    }
}

impl Nodes {
    /// As what to list.
    pub(crate) fn listed(nodes: Option<&Self>) -> ListQuery {
        ListQuery { names: nodes.map(ToString::to_string), ..ListQuery::default() }
    }

    /// As the targets of an operation.
    pub(crate) fn targets(&self) -> TargetsQuery {
        match self {
            Self::Names(_) => TargetsQuery::Names(self.to_string()),
            Self::Selector(selector) => TargetsQuery::Selector(selector.to_string()),
        }
    }

    /// Fails where some of what was asked for by name was not found.
    pub(crate) fn require(&self, kind: &str, found: &List<ObjectView>) -> Result<(), Failure> {
        let there = found.items.iter().map(|object| object.name.as_str());
        let missing: Vec<&str> = self.missing(there).iter().map(|name| name.as_str()).collect();
        if missing.is_empty() {
            return Ok(());
        }
        let missing = kraken_engine::model::nodeset::fold(missing);
        Err(Failure::failed(format!("there is no {kind} {missing}"))
            .hint(format!("list them: kraken get {}", typed(kind))))
    }
}

/// A kind as people write it: the plural of `node` is known.
pub(crate) fn kind(typed: &str) -> &str {
    if typed == "nodes" { "node" } else { typed }
}

/// A kind as it is asked for in the plural.
pub(crate) fn typed(kind: &str) -> &str {
    if kind == "node" { "nodes" } else { kind }
}

/// An object as `kind/name` or `kind/namespace/name`.
pub(crate) fn reference(object: &ObjectView) -> String {
    format!("{}/{}", object.kind, called(object))
}

/// The name of an object as people write it: `name` or `namespace/name`.
pub(crate) fn called(object: &ObjectView) -> String {
    match &object.namespace {
        Some(namespace) => format!("{namespace}/{}", object.name),
        None => object.name.clone(),
    }
}

/// What the link of a node was last heard to be; empty where nothing was.
pub(crate) fn link(object: &ObjectView) -> &str {
    let link = object.dsc.as_ref().and_then(|dsc| dsc.get("link"));
    link.and_then(Json::as_str).unwrap_or_default()
}

/// The version of Kraken that a node has last reported; empty if it has reported none.
pub(crate) fn version(object: &ObjectView) -> &str {
    let version = object.dsc.as_ref().and_then(|dsc| dsc.pointer(VERSION_PATH));
    version.and_then(Json::as_str).unwrap_or_default()
}

/// Whether a node is attached to a member.
pub(crate) fn is_attached(object: &ObjectView) -> bool {
    link(object) == "UP"
}

/// Whether an object is where it is asked to be, and its decider speaks for its last change.
pub(crate) fn is_converged(object: &ObjectView) -> bool {
    object
        .status
        .as_ref()
        .is_some_and(|status| status.phase == "Converged" && status.revision >= object.revision)
}

#[cfg(test)]
mod tests {
    use kraken_http::problem::Problem;
    use kraken_types::problem::ProblemBody;

    use super::*;
    use crate::remote::contexts::{Context, Contexts};

    fn body(code: &'static str, status: u16) -> ProblemBody {
        ProblemBody {
            code: code.into(),
            status,
            title: String::new(),
            detail: "so it is".to_owned(),
            faults: Vec::new(),
        }
    }

    fn problem(code: &'static str, status: u16) -> Failure {
        let problem = body(code, status);
        kraken_client::Error::Problem { server: "http://s".to_owned(), problem: Box::new(problem) }
            .into()
    }

    #[test]
    fn problems_have_their_exit_codes_and_hints() {
        for (code, status, exit) in [
            ("base_moved", 412, Exit::Refused),
            ("cluster_refused", 409, Exit::Refused),
            ("timeout", 504, Exit::TimedOut),
            ("invalid", 422, Exit::Failed),
            ("no_such_object", 404, Exit::Failed),
            ("unavailable", 503, Exit::Failed),
        ] {
            let failure = problem(code, status);
            assert_eq!(failure.exit(), exit, "{code}");
            assert!(failure.words().unwrap().starts_with("so it is"), "{code}");
        }
    }

    #[test]
    fn of_a_write_whose_outcome_is_not_known_it_is_told_where_to_look() {
        let detail = Problem::Timeout("the quorum did not answer".to_owned()).to_string();
        let problem = ProblemBody { detail, ..body("timeout", 504) };
        let (server, problem) = ("http://s".to_owned(), Box::new(problem));
        let failure = Failure::from(kraken_client::Error::Problem { server, problem });
        assert_eq!(failure.exit(), Exit::TimedOut);
        insta::assert_snapshot!(failure.words().unwrap(), @r"
        the quorum did not answer
          it may or may not have been applied; before you repeat it, check the leader and the history:
          kraken cluster status, kraken history, kraken get
        ");
    }

    #[test]
    fn what_is_missing_is_looked_for_among_its_kind() {
        for (detail, hint) in [
            ("there is no node n9", "kraken get nodes"),
            ("there is no rack default/r9", "kraken get rack"),
        ] {
            let problem = ProblemBody { detail: detail.to_owned(), ..body("no_such_object", 404) };
            let (server, problem) = ("http://s".to_owned(), Box::new(problem));
            let words =
                Failure::from(kraken_client::Error::Problem { server, problem }).words().unwrap();
            assert_eq!(words, format!("{detail}\n  list them: {hint}"));
        }
    }

    #[test]
    fn without_a_server_the_way_to_start_one_is_told() {
        let failed = |trouble| {
            let (server, why) = ("http://s".to_owned(), "so it is".to_owned());
            let failures = vec![kraken_client::Failure { server, trouble, problem: None, why }];
            Failure::from(kraken_client::Error::Exhausted { failures, after: Duration::ZERO })
        };
        let starts = "no server answers at http://s\n  start one with `kraken up`";
        for (trouble, exit, starts) in [
            (Trouble::Unreachable, Exit::Failed, starts),
            (Trouble::Foreign, Exit::Failed, "http://s: so it is\n  members serve HTTP at"),
            (Trouble::Slow, Exit::TimedOut, "http://s: so it is\n  check whether the server is"),
            (Trouble::Cut, Exit::Failed, "no server answered within 0.0ns: http://s: so it is\n"),
        ] {
            let failure = failed(trouble);
            assert!(failure.words().unwrap().starts_with(starts), "{failure:?}");
            assert_eq!(failure.exit(), exit, "{trouble:?}");
        }
    }

    #[test]
    fn servers_win_over_contexts_and_what_is_typed_over_the_environment() {
        let folder = tempfile::tempdir().unwrap();
        let place = Place::at(folder.path().join("contexts.toml"));
        let name = |text: &str| Name::new(text).unwrap();
        let context = |url: &str| Context { servers: vec![url.to_owned()] };
        let contexts = [("a", "http://a"), ("b", "http://b"), ("c", "http://c")];
        let contexts = contexts.map(|(of, url)| (name(of), context(url))).into();
        place.write(&Contexts { current: Some(name("a")), contexts }).unwrap();
        for (typed, server, context, expected) in [
            ((Some("http://t"), Some("c")), Some("http://v"), Some("b"), Ok("http://t")),
            ((None, None), Some("http://v"), Some("b"), Ok("http://v")),
            ((None, Some("c")), None, Some("b"), Ok("http://c")),
            ((None, None), None, Some("b"), Ok("http://b")),
            ((None, None), None, None, Ok("http://a")),
            ((None, Some("c")), Some("http://v"), None, Err("both select a fleet")),
            ((None, Some("d")), None, None, Err("there is no context d in ")),
            ((None, None), None, Some("?"), Err("KRAKEN_CONTEXT: ")),
        ] {
            let servers = Servers {
                servers: typed.0.map(|url| vec![url.to_owned()]),
                context: typed.1.map(name),
                request_timeout: None,
            };
            let variable = |of: &str| {
                let value = if of == VARIABLE { server } else { context };
                value.map(str::to_owned)
            };
            match (servers.named(&variable, &place), expected) {
                (Ok(servers), Ok(expected)) => assert_eq!(servers, [expected]),
                (Err(failure), Err(part)) => {
                    assert!(failure.words().unwrap().contains(part), "{failure:?}");
                    assert_eq!(failure.exit(), Exit::Usage);
                }
                (named, expected) => panic!("{named:?}, not {expected:?}"),
            }
        }
        for (typed, expected) in [
            ("http://a:1, http://b:2 ,", Ok(vec!["http://a:1", "http://b:2"])),
            ("\thttp://a:1\n", Ok(vec!["http://a:1"])),
            (" , ", Err("KRAKEN_SERVER names no server; write http://host:port")),
        ] {
            let named = urls(&[typed.to_owned()], VARIABLE);
            let named = named.map_err(|failure| failure.words().unwrap());
            assert_eq!(
                named,
                expected
                    .map(|urls| urls.iter().map(ToString::to_string).collect())
                    .map_err(str::to_owned)
            );
        }
        let nowhere = Place::at(folder.path().join("none.toml"));
        let servers = Servers { servers: None, context: None, request_timeout: None };
        assert_eq!(servers.named(&|_| None, &nowhere).unwrap(), [SERVER]);
    }

    #[test]
    fn what_was_named_must_be_there() {
        let found = List { revision: 1, items: Vec::new(), r#continue: None };
        let nodes: Nodes = "n[1-3]".parse().unwrap();
        let words = nodes.require("node", &found).unwrap_err().words().unwrap();
        assert_eq!(words, "there is no node n[1-3]\n  list them: kraken get nodes");
        assert!("@rack".parse::<Nodes>().unwrap().require("node", &found).is_ok());
    }
}
