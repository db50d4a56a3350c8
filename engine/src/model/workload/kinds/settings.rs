//! The paths of workloads for clouds, cluster creation, hooks and the clients of Krake.

use super::{SPAN, choice, counted, inherited, input, seen};
use crate::model::{
    manifest::{
        PathSpec,
        Type::{self, Bool, Float, Text, Texts},
    },
    workload::{
        ADDRESSES, APPLICATION, CLUSTER, JOIN_PARENTS, LISTED_WITH, MACHINE, METRIC,
        METRICS_PROVIDER, PLACEMENT, PROVIDER, SERVES, SKIP_DRAIN, STARTS_ON, TOSCA, hooks,
    },
};

fn hook_settings() -> Vec<PathSpec> {
    vec![
        input(hooks::URL, Text, "The URL at which its containers reach krake.listen.").code(),
        input(hooks::COMPLETE, Bool, "Whether it may delete itself when its work is done."),
        choice(hooks::SHUTDOWN, ["GIVE_UP", "DELETE"], "What happens if it does not shut down."),
        input(hooks::GRACE_MS, SPAN, "How long it has to confirm a request to shut down."),
        input(hooks::TRIES, Type::Int { min: 1, max: 100 }, "How often that request is sent."),
        input(hooks::CERTIFICATE, Bool, "Whether containers get cert.pem and key.pem."),
    ]
}

fn skip_drain() -> PathSpec {
    input(SKIP_DRAIN, Text, "The digest of a template that may destroy busy servers.")
}

fn machine() -> Vec<PathSpec> {
    let check = |path, of, what| input(path, of, &format!("Health check: {what}.")).code();
    vec![
        input("/userData", Text, "User data for cloud-init."),
        input(JOIN_PARENTS, Texts, "The members or relays through which it joins as a node."),
        input("/join/url", Text, "Where it downloads the program, if its image has none."),
        input("/join/sha256", Text, "The checksum of that download."),
        input(TOSCA, Text, "The template of an infrastructure."),
        input("/diskGiB", Type::Int { min: 1, max: 1 << 16 }, "The size of its boot disk."),
        check("/health/exec", Texts, "a command that must exit with status 0"),
        check("/health/tcp", Text, "a host:port that must accept connections"),
        check("/health/http", Text, "a URL that must return a status below 400"),
        seen(LISTED_WITH, Text, "A digest of the endpoint and secret that last listed it."),
        skip_drain(),
    ]
}

fn cluster() -> Vec<PathSpec> {
    vec![
        input(TOSCA, Text, "The TOSCA template from which it is created.").code(),
        input("/provider", Text, "The provider that creates it; scheduled by default."),
        input("/constraints/labels", Texts, "What the labels of that provider must meet."),
        input("/constraints/metrics", Texts, "What the metrics of that provider must meet."),
        skip_drain(),
    ]
}

fn provider() -> Vec<PathSpec> {
    vec![
        input("/metrics/*", Float, "The weight of a metric in its score."),
        input(SERVES, Text, "The only namespace whose clusters it creates; all by default."),
    ]
}

/// The paths of one kind.
pub(super) fn paths(kind: &str) -> Vec<PathSpec> {
    let annotations =
        vec![input("/annotations/*", Text, "Data of a client; the engine ignores it.")];
    let options = vec![
        input("/options/*", Text, "A setting of its cloud, such as the region."),
        input("/lookup", Bool, "Whether its script has the operation get."),
    ];
    let sources = vec![
        input("/command", Texts, "A command that prints the result of a query.").code(),
        input("/values/*", Float, "The fixed result of the query with this name."),
    ];
    let addresses = "Its exposed Services, each as a name and an address.";
    match kind {
        APPLICATION => {
            let first = input(STARTS_ON, Text, "Its first place: a node, or NAMESPACE/CLUSTER.");
            [hook_settings(), annotations, vec![first, counted(ADDRESSES, Texts, addresses)]]
                .concat()
        }
        PLACEMENT => {
            let confirmed = input(hooks::CONFIRMED, Bool, "Whether it has confirmed its shutdown.");
            [hook_settings(), vec![confirmed, seen(ADDRESSES, Texts, addresses)]].concat()
        }
        CLUSTER => [cluster(), annotations].concat(),
        PROVIDER => [options, provider(), annotations].concat(),
        MACHINE => [machine(), inherited(&options)].concat(),
        METRICS_PROVIDER => [sources, annotations].concat(),
        METRIC => [inherited(&sources), annotations].concat(),
        _ => Vec::new(),
    }
}
