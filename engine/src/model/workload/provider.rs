//! The properties of providers by which the store checks and derives objects.
//!
//! All members must apply the log alike, so a change of this table needs a new feature level. A
//! provider without a row has the default properties, and can be added without one.

/// How the machines of a provider behave.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Properties {
    /// The provider's name in messages.
    pub title: &'static str,
    /// Whether its machines live on one host, which `via` names and which cannot change. Their size
    /// is an amount of memory, and listings are never stale.
    pub is_bound_to_host: bool,
    /// Whether each machine boots from the fleet, and so gets a node.
    pub boots_nodes: bool,
    /// Whether machines can have `params`.
    pub takes_params: bool,
}

const DEFAULT: Properties = Properties {
    title: "the provider",
    is_bound_to_host: false,
    boots_nodes: false,
    takes_params: true,
};

const DECLARED: [(&str, Properties); 1] = [(
    "qemu",
    Properties { title: "QEMU", is_bound_to_host: true, boots_nodes: true, takes_params: false },
)];

impl Properties {
    /// The properties for a value of a provider's `module`.
    pub fn of(module: Option<&str>) -> Self {
        DECLARED.iter().find(|(name, _)| Some(*name) == module).map_or(DEFAULT, |(_, it)| *it)
    }

    /// The titles of the providers that are bound to a host.
    pub fn bound_titles() -> String {
        let bound = DECLARED.iter().filter(|(_, it)| it.is_bound_to_host);
        bound.map(|(_, it)| it.title).collect::<Vec<_>>().join(" or ")
    }
}

/// The provider that creates Kubernetes clusters: Infrastructure Manager.
pub const OF_CLUSTERS: &str = "im";
/// The providers that come with a program of their own.
pub const CLOUDS: [&str; 5] = ["ec2", "openstack", "gce", "digitalocean", OF_CLUSTERS];
