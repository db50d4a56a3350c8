//! The declarations of these kinds. They stand here, and not with their modules, as the store and
//! the leader go by their paths.

mod settings;

use std::time::Duration;

use super::{
    ADOPTS, APPLICATION, CHECK, CLUSTER, DIGEST, DIGEST_REVISION, EXTENSION, FLAVOUR, GROUP,
    GROUPS_MODULE, MACHINE, METRIC, METRICS_PROVIDER, ONCE, PLACEMENT, PRESENCE, PROVIDER, QUOTA,
    RECREATE, RESOURCE_ID, RESOURCE_IDS, SIZE_MAX, SOLO, TASK,
    resource::{KEPT, ON_REMOVAL, UNOBSERVED_JOBS},
};
use crate::model::{
    manifest::{
        Context, Extension, From, KindSpec, Manifest, MutationSpec, PathSpec, SeenBy, SetBy, To,
        Type::{self, Bool, Float, Text, Texts},
    },
    state::State,
    time::whole_ms,
};

/// How often providers, clusters and tasks are looked at.
pub const POLL: Duration = Duration::from_secs(2);
/// The digest of a task that runs otherwise than it is asked to.
pub const OTHER: &str = "other";
const COUNT: Type = Type::count();
const SPAN: Type = Type::Int { min: 0, max: 30 * 86_400_000 };

/// How late a listing may show a new machine unless its provider says otherwise, in milliseconds.
pub const SETTLE_MS: u64 = 10_000;
/// Likewise, how often machines are listed.
pub const LIST_MS: u64 = 10_000;

/// How often a metric is queried by default, in milliseconds.
pub const METRIC_INTERVAL_MS: u64 = 15_000;
/// How long the result of its query is valid by default, in milliseconds.
pub const METRIC_TTL_MS: u64 = 120_000;

/// After how long a provider's listing is sure to show a change, in milliseconds.
pub fn listing_lag_ms(provider: &State) -> u64 {
    provider.count("/settleMs").unwrap_or(SETTLE_MS)
        + provider.count("/listMs").unwrap_or(LIST_MS)
        + 2 * whole_ms(POLL)
}

fn up_to_size(min: i64) -> Type {
    Type::Int { min, max: SIZE_MAX.try_into().unwrap_or_default() }
}

fn input(path: &str, of: Type, doc: &str) -> PathSpec {
    PathSpec::input(path, of).doc(doc)
}

fn choice<const N: usize>(path: &str, of: [&str; N], doc: &str) -> PathSpec {
    input(path, Type::enum_of(of), doc)
}

fn decided(path: &str, of: Type, doc: &str) -> PathSpec {
    input(path, of, doc).set_by(SetBy::Module(GROUPS_MODULE.to_owned()))
}

fn counted(path: &str, of: Type, doc: &str) -> PathSpec {
    PathSpec::fact(path, of).doc(doc).seen_by(SeenBy::Control)
}

fn seen(path: &str, of: Type, doc: &str) -> PathSpec {
    PathSpec::fact(path, of).doc(doc).seen_by(SeenBy::Parent)
}

fn digest(by: SeenBy) -> PathSpec {
    decided(DIGEST, Text, "The digest of the desired state.").seen_by(by).flaps_max(u32::MAX)
}

fn check() -> PathSpec {
    seen(CHECK, Text, "PASS, or why it is unhealthy.")
}

fn presence<const N: usize>(of: [&str; N]) -> PathSpec {
    choice(PRESENCE, of, "Whether it exists.").seen_by(SeenBy::Parent).absent("ABSENT")
}

fn via() -> PathSpec {
    input("/via", Text, "The node that connects to it; a member by default.")
}

fn needs() -> Vec<PathSpec> {
    vec![
        input("/needs/cpu", Float, "The processors that are reserved for it."),
        input("/needs/memoryBytes", COUNT, "The memory that is reserved for it."),
    ]
}

fn placing() -> Vec<PathSpec> {
    vec![
        input("/constraints/labels", Texts, "Label constraints on its location."),
        input("/constraints/metrics", Texts, "Metric constraints on its location."),
        input("/metrics/*", Float, "The weight of a metric in a location's score."),
        input("/onMembers", Bool, "Whether it may run on quorum members."),
    ]
}

/// Copies of the paths of the object through which another is reached.
fn inherited(from: &[PathSpec]) -> Vec<PathSpec> {
    let asked = from.iter().filter(|it| it.set_by == SetBy::User);
    let path = |it: &PathSpec| {
        if it.path == "/via" { it.path.clone() } else { format!("/access{}", it.path) }
    };
    asked
        .map(|it| {
            decided(
                &path(it),
                it.value_type.clone(),
                "Copied from the object that provides access.",
            )
        })
        .collect()
}

fn with(mut manifest: Manifest, kind: &str, paths: &[Vec<PathSpec>]) -> Manifest {
    let paths = [paths.concat(), settings::paths(kind)].concat();
    for spec in paths.iter().filter(|it| it.seen_by != SeenBy::Nobody) {
        if !manifest.discovers.contains(&spec.path) {
            manifest.discovers.push(spec.path.clone());
        }
    }
    let spec = KindSpec {
        name: kind.to_owned(),
        namespaced: ![PROVIDER, QUOTA].contains(&kind),
        singleton_lease_ms: (kind == SOLO).then_some(15_000),
    };
    manifest.extension(Extension { paths, ..Extension::new(EXTENSION).kind(kind) }).kind(spec)
}

fn remote(kind: &str, name: &str) -> MutationSpec {
    MutationSpec::new(name)
        .kind(kind)
        .context(Context::Parent)
        .timeout(Duration::from_mins(15))
        .cancellable()
}

fn taking(mutation: MutationSpec) -> MutationSpec {
    mutation.changes(DIGEST, From::Any, To::Cfg)
}

/// On the way the digest shows what differs, which is no reason to give up.
fn update(kind: &str) -> MutationSpec {
    MutationSpec { cancellable: false, ..taking(remote(kind, "Update")) }
}

fn steered() -> Vec<PathSpec> {
    vec![
        input("/graceMs", SPAN, "How long a replica may be unhealthy."),
        input("/steadyMs", SPAN, "How long a new replica must be healthy before the next step."),
        input("/triesMax", up_to_size(1), "Failed creations in a row, before it backs off."),
        input("/maxUnhealthy", Type::Share, "Healing pauses while more replicas have failed."),
        decided("/healing/sinceMs", COUNT, "When the current series of replacements began."),
        decided("/healing/failures", COUNT, "How many of those replacements have failed."),
        decided("/healing/atMs", COUNT, "When that number was last set."),
        digest(SeenBy::Nobody),
        decided(DIGEST_REVISION, COUNT, "The revision at which the digest changed."),
        decided("/tries/count", COUNT, "Failed creations in a row."),
        decided("/tries/atMs", COUNT, "When the last creation failed."),
        decided("/tries/error", Text, "Why."),
        decided("/tries/places", Texts, "Where creations have failed."),
        decided("/tries/generation", COUNT, "The last generation these failures apply to."),
    ]
}

fn group() -> Vec<PathSpec> {
    vec![
        input("/template/kind", Text, "The kind of its replicas."),
        input("/template/labels/*", Text, "A label of its members."),
        input("/flavours", Texts, "Flavours that override template/cfg, in order."),
        input("/size", up_to_size(0), "The desired number of replicas."),
        input("/sizeMin", up_to_size(0), "The minimum number of replicas."),
        input("/sizeMax", up_to_size(0), "The maximum number of replicas."),
        input("/schedule/*/window", Text, "When another size applies: Mon-Fri 08:00-18:00 UTC."),
        input("/schedule/*/size", up_to_size(0), "The size during that window."),
        input("/track/metric", Text, "The metric that the size follows."),
        input("/track/perMember", Float, "The amount of that metric per replica."),
        input("/spread", Texts, "Node labels across whose values replicas are spread."),
        choice("/replace", ["NEW_FIRST", "OLD_FIRST"], "The order of replacing a replica."),
        choice("/update", ["IN_PLACE", "REPLACE"], "How replicas get a new template."),
        input("/surge", up_to_size(1), "How many are replaced or updated at a time."),
        input("/suspend", Texts, "Suspended activities: raise, retire, heal, roll, scale."),
        input("/unreachableMs", SPAN, "How long a replica may be unreachable."),
        choice("/members", ["DELETE", "KEEP"], "What happens to replicas when it is deleted."),
        choice("/orphans", ["KEEP", "ADOPT", "DELETE"], "What happens to orphaned resources."),
        choice("/replaced", ["KEEP", "DELETE"], "Whether replaced machines are destroyed."),
        decided("/retained", Texts, "The machines that were replaced and not destroyed."),
        decided("/target", COUNT, "The current target size."),
        decided("/onceDone", Texts, "The command that one replica has run for the group."),
        counted("/counts/*", COUNT, "Replica counts (all, well, outdated, leaving) and orphans."),
    ]
}

fn kubernetes_inputs() -> Vec<PathSpec> {
    vec![
        input("/manifest", Texts, "Its Kubernetes objects, each as JSON.").code(),
        input("/leave", Texts, "Fields that others may change, as spec.replicas."),
        input("/adopt", Bool, "Whether it adopts existing objects.").code(),
    ]
}

/// The kinds that only the leader acts on.
pub fn groups() -> Manifest {
    let application = vec![
        input("/constraints/resources", Texts, "Custom resources that its cluster must serve."),
        choice("/migration", ["MAKE_FIRST", "BREAK_FIRST", "OFF"], "Its migration strategy."),
        input("/stickiness", Float, "The weight in favour of its current location."),
        input("/rescheduleMs", SPAN, "How long it stays before it moves to a better location."),
        input("/lostMs", SPAN, "How long its location may be unreachable."),
        decided("/placed/why", Text, "The scores when its location was chosen."),
        decided("/placed/by", Text, "The digest of the constraints and weights then."),
        counted("/state", Type::enum_of(["PENDING", "READY", "UNWELL", "UNKNOWN"]), "Its health."),
        counted("/place", Text, "Its location."),
    ];
    let quota = vec![
        input("/kinds/*", COUNT, "The maximum number of objects of a kind."),
        input("/providers/*", COUNT, "The maximum number of machines at a provider."),
        input("/nodes", Text, "The nodes on which its tasks are placed, by label."),
        input("/clusters", Text, "The clusters on which its applications are placed."),
        input("/user", Text, "The user that its tasks must run as."),
    ];
    let manifest =
        Manifest::new(GROUPS_MODULE).doc("Keeps groups at size, and places applications.");
    let manifest = with(manifest, GROUP, &[group(), steered(), placing()]);
    let manifest = with(
        manifest,
        APPLICATION,
        &[application, kubernetes_inputs(), needs(), steered(), placing()],
    );
    with(with(manifest, FLAVOUR, &[vec![digest(SeenBy::Nobody)]]), QUOTA, &[quota])
}

/// Tasks, with the paths that say what a process is.
pub fn tasks(process: &[PathSpec]) -> Manifest {
    let up = "/state in {RUN, INIT}";
    let fact = |path, of, doc| PathSpec::fact(path, of).doc(doc);
    let own = vec![
        input("/host", Text, "Its node; chosen by the scheduler by default."),
        choice("/state", ["RUN", "STOP", "INIT", "DONE", "FAILED"], "RUN by default.")
            .seen_by(SeenBy::Itself)
            .absent("STOP")
            .flaps_max(u32::MAX),
        input("/health/exec", Texts, "Health check: a command that must exit with status 0.")
            .code(),
        input("/health/tcp", Text, "Health check: a host:port that must accept connections.")
            .code(),
        input("/health/http", Text, "Health check: a URL that must return a status below 400.")
            .code(),
        digest(SeenBy::Itself).known_while(up),
        check().seen_by(SeenBy::Itself).known_while("/state = RUN"),
        fact("/pid", COUNT, "The id of its process.").known_while(up),
        fact("/sinceMs", COUNT, "When it was started, since the Unix epoch.").known_while(up),
        fact("/restarts", COUNT, "How often it restarted after exiting."),
        fact("/held", Bool, "Whether it exited and is not restarted."),
        fact("/exit", Text, "How its last process exited."),
        fact("/error", Text, "Why it is FAILED.").known_while("/state = FAILED"),
    ];
    let slow = vec![
        input("/drain/exec", Texts, "A command that runs before it is stopped.").code(),
        input(ONCE, Texts, "A command that runs once, when it is ready.").code(),
    ];
    let mut manifest =
        Manifest::new("tasks").doc("Keeps the processes of tasks running.").poll(POLL);
    // The next host of a solo waits for all that the last one may still be doing.
    for (kind, seconds, more) in [(TASK, 600, slow), (SOLO, 20, Vec::new())] {
        let step = |name| {
            MutationSpec::new(name).kind(kind).timeout(Duration::from_secs(seconds)).cancellable()
        };
        let start = step("Start").changes(
            "/state",
            From::one_of(["STOP", "INIT", "DONE", "FAILED"]),
            "RUN",
        );
        manifest = with(manifest, kind, &[own.clone(), process.to_vec(), needs(), placing(), more])
            .mutation(taking(start).via(DIGEST, OTHER).excludes("/held = true"))
            .mutation(taking(step("Update")).via(DIGEST, OTHER).requires("/state = RUN"))
            .mutation(step("Stop").changes(
                "/state",
                From::one_of(["RUN", "INIT", "DONE", "FAILED"]),
                "STOP",
            ))
            .mutation(step("Look").changes("/state", From::Unknown, "STOP"));
    }
    manifest
}

/// Providers and their machines.
pub fn machines() -> Manifest {
    let modules = ["command", "qemu"].into_iter().chain(super::provider::CLOUDS);
    let access = vec![
        input(
            "/module",
            Type::Enum(modules.map(str::to_owned).collect()),
            "The module that creates its machines.",
        ),
        input("/command", Texts, "The script of the module command.").code(),
        input("/secret", Text, "The secret that the script is given."),
        input("/settleMs", SPAN, "How long a new machine may take to be listed."),
        input("/listMs", SPAN, "How often its machines are listed."),
        input("/missingMs", SPAN, "How long listings must omit a machine until it counts as gone."),
        choice("/duplicates", ["KEEP", "DELETE"], "Whether a duplicate that served is destroyed."),
        via(),
    ];
    let provider = vec![
        input("/zones", Texts, "The zones over which groups spread their machines."),
        digest(SeenBy::Parent),
        check(),
        seen("/resources/*", Texts, "Some of the resources that have a tag: the tag, and the id."),
    ];
    let machine = vec![
        input("/provider", Text, "Its provider."),
        input("/image", Text, "The image that it boots."),
        input("/size", Text, "Its size, as the provider names it."),
        input("/zone", Text, "Its location."),
        input("/params/*", Text, "A parameter that can be changed while it runs."),
        input(ADOPTS, Text, "The id of an existing resource to adopt as this machine."),
        input(RECREATE, Text, "The id of its missing resource, to allow creating another."),
        decided("/tag", Text, "The tag that identifies its resource."),
        decided("/destroys", Bool, "Whether it represents an orphan to be destroyed."),
        decided("/keepsDrift", Bool, "Whether its group has suspended healing."),
        presence(["ABSENT", "PRESENT", "UNSURE", "UNTAGGED", "DOUBLE"]).flaps_max(u32::MAX),
        digest(SeenBy::Parent).known_while("/presence = PRESENT"),
        check(),
        seen(RESOURCE_ID, Text, "Its id at the provider."),
        seen(RESOURCE_IDS, Texts, "The resources that it has had, the oldest first."),
        seen("/address", Text, "Its network address."),
    ];
    let step = |name, from: From, to: &str| remote(MACHINE, name).changes(PRESENCE, from, to);
    let manifest = Manifest::new("machines").doc("Creates machines through providers.").poll(POLL);
    with(with(manifest, MACHINE, &[machine, inherited(&access)]), PROVIDER, &[access, provider])
        .mutation(taking(remote(PROVIDER, "List")))
        .mutation(step("Look", From::Unknown, "ABSENT"))
        .mutation(
            step("Create", From::one_of(["ABSENT", "UNSURE"]), "PRESENT")
                .via(PRESENCE, "UNSURE")
                .via(PRESENCE, "ABSENT"),
        )
        .mutation(step("Adopt", "UNTAGGED".into(), "PRESENT"))
        .mutation(step("Trim", "DOUBLE".into(), "PRESENT"))
        .mutation(step(
            "Destroy",
            From::one_of(["PRESENT", "UNSURE", "UNTAGGED", "DOUBLE"]),
            "ABSENT",
        ))
        .mutation(update(MACHINE).requires("/presence = PRESENT").excludes("/keepsDrift = true"))
}

/// Clusters, and what is placed on them or on nodes.
pub fn kubernetes() -> Manifest {
    let access = vec![input("/secret", Text, "The secret that holds its kubeconfig."), via()];
    let cluster = vec![
        input("/metrics/*", Float, "The weight of a metric in its score."),
        input("/drain", Bool, "Whether applications must move off it."),
        digest(SeenBy::Parent),
        check(),
        seen("/capacity/cpu", Float, "The processors that its nodes offer."),
        seen("/capacity/memoryBytes", Float, "The memory that they offer."),
        seen("/resources", Texts, "The custom resources that it serves."),
        seen(
            KEPT,
            Texts,
            "Objects that were kept instead of deleted: application, object, reason.",
        ),
    ];
    let placement = vec![
        input("/node", Text, "The node of its tasks."),
        input("/cluster", Text, "The cluster of its manifest."),
        presence(["ABSENT", "PARTIAL", "PRESENT", "DRIFTED"]),
        digest(SeenBy::Parent).known_while("/presence = PRESENT"),
        check(),
        seen("/error", Text, "What has drifted, and who has changed it."),
        seen(ON_REMOVAL, Texts, "Whether each object would be deleted or kept if it were removed."),
        seen(UNOBSERVED_JOBS, Texts, "Jobs that were removed before their result was observed."),
    ];
    let step = |name, from: From, to: &str| remote(PLACEMENT, name).changes(PRESENCE, from, to);
    let manifest = Manifest::new("kubernetes")
        .doc("Deploys applications, and repairs their drift.")
        .poll(POLL);
    with(
        with(manifest, PLACEMENT, &[placement, kubernetes_inputs(), needs(), inherited(&access)]),
        CLUSTER,
        &[access, cluster],
    )
    .mutation(taking(remote(CLUSTER, "Connect")))
    .mutation(step("Look", From::Unknown, "ABSENT"))
    .mutation(
        taking(step("Deploy", From::one_of(["ABSENT", "PARTIAL"]), "PRESENT"))
            .via(PRESENCE, "PARTIAL"),
    )
    .mutation(taking(step("Repair", "DRIFTED".into(), "PRESENT")).timeout(Duration::from_mins(1)))
    .mutation(update(PLACEMENT).requires("/presence = PRESENT"))
    .mutation(step("Undeploy", From::one_of(["PARTIAL", "PRESENT", "DRIFTED"]), "ABSENT"))
}

/// Metrics, and where they come from.
pub fn metrics() -> Manifest {
    let access = vec![
        input("/url", Text, "The URL of its Prometheus server."),
        input("/secret", Text, "The secret that holds a bearer token."),
        via(),
    ];
    let metric = vec![
        input("/value", Float, "Its default value."),
        input("/values/*", Float, "Its value at a node or a cluster."),
        input("/min", Float, "The value that scores 0."),
        input("/max", Float, "The value that scores 1; it may be the lower."),
        input("/provider", Text, "The metricsProvider to query."),
        input("/query", Text, "The query; PromQL for Prometheus."),
        input("/by", Text, "The label of a series that names its location."),
        input("/intervalMs", SPAN, "How often it is queried."),
        input("/ttlMs", SPAN, "How long a result stays valid."),
        digest(SeenBy::Parent),
        seen("/samples", Texts, "The last result: each value with its location."),
        seen("/dropped", Texts, "The locations for which the result was NaN or infinite."),
        seen("/fetchedMs", COUNT, "When it was fetched, since the Unix epoch."),
    ];
    let manifest =
        Manifest::new("metrics").doc("Fetches metrics from Prometheus or a command.").poll(POLL);
    with(with(manifest, METRIC, &[metric, inherited(&access)]), METRICS_PROVIDER, &[access])
        .mutation(taking(remote(METRIC, "Fetch")))
}
