//! Roles, which say what may be done, and bindings, which say by whom.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

use super::ITEMS_MAX;
use crate::model::{id::Name, path::Pattern, selector::Selector};

/// Something that a role allows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Verb {
    /// See objects.
    Read,
    /// Create objects.
    Create,
    /// Change objects.
    Update,
    /// Delete objects.
    Delete,
    /// Freeze and thaw.
    Freeze,
    /// Have objects tried again.
    Retry,
    /// Write paths that say what runs, and as whom.
    Run,
    /// Name secrets in paths.
    Use,
    /// Set and delete secrets.
    Seal,
    /// Change modules, members and images, revoke nodes, take backups.
    Manage,
    /// Make roles, bindings and tokens.
    Grant,
    /// Read the audit, and who may do what.
    Audit,
    /// Plan any write, without making it.
    Plan,
}

/// The roles that every cluster has.
pub const BUILT_IN: [(&str, &[Verb]); 4] = [
    ("admin", &Verb::ALL),
    ("auditor", &[Verb::Read, Verb::Audit]),
    (
        "operator",
        &[Verb::Read, Verb::Create, Verb::Update, Verb::Delete, Verb::Freeze, Verb::Retry],
    ),
    ("viewer", &[Verb::Read]),
];

/// Verbs, and to what they apply. What is left out is not narrowed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Rule {
    /// What may be done.
    pub verbs: Vec<Verb>,
    /// To objects of these kinds.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub kinds: Vec<Name>,
    /// Whose labels match.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub selector: Option<Selector>,
    /// At and below these paths.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub paths: Vec<Pattern>,
    /// But not at and below these.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub except: Vec<Pattern>,
    /// To these secrets; a name may end with `*`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub secrets: Vec<String>,
}

/// What those may do to whom it is bound.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Role {
    /// What one of them allows is allowed.
    pub rules: Vec<Rule>,
}

/// Gives a role to subjects.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Binding {
    /// The role.
    pub role: Name,
    /// `user/NAME`, `group/NAME`, `local/NAME` or `token/NAME`.
    pub subjects: Vec<String>,
    /// Only for the objects of this namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace: Option<Name>,
}

impl Verb {
    /// Those of an admin, who may plan without [`Plan`](Self::Plan).
    pub const ALL: [Self; 12] = [
        Self::Read,
        Self::Create,
        Self::Update,
        Self::Delete,
        Self::Freeze,
        Self::Retry,
        Self::Run,
        Self::Use,
        Self::Seal,
        Self::Manage,
        Self::Grant,
        Self::Audit,
    ];

    /// Those that a role may have.
    pub fn known() -> impl Iterator<Item = Self> {
        Self::ALL.into_iter().chain([Self::Plan])
    }

    /// Whether it is done to secrets.
    pub fn is_of_secrets(self) -> bool {
        matches!(self, Self::Use | Self::Seal)
    }

    /// Whether it is done to the cluster as a whole.
    pub fn is_of_cluster(self) -> bool {
        matches!(self, Self::Manage | Self::Grant | Self::Audit | Self::Plan)
    }
}

impl fmt::Display for Verb {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&format!("{self:?}").to_lowercase())
    }
}

impl FromStr for Verb {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Self::known().find(|verb| verb.to_string() == text).ok_or_else(|| {
            let known: Vec<String> = Self::known().map(|verb| verb.to_string()).collect();
            format!("the verbs are {}", known.join(", "))
        })
    }
}

impl Rule {
    /// Refuses a rule that looks narrower than it would be.
    fn check(&self) -> Result<(), String> {
        let Self { verbs, kinds, selector, paths, except, secrets } = self;
        if verbs.is_empty() {
            return Err("it has no verb".to_owned());
        }
        let lengths = [verbs.len(), kinds.len(), paths.len(), except.len(), secrets.len()];
        if lengths.into_iter().any(|length| length > ITEMS_MAX) {
            return Err(format!("a list has at most {ITEMS_MAX} items"));
        }
        let is_name = |text: &&String| {
            Name::new(text.strip_suffix('*').unwrap_or(text)).is_ok() || *text == "*"
        };
        if let Some(wrong) = secrets.iter().find(|text| !is_name(text)) {
            return Err(format!("{wrong:?} is not a secret name or a prefix that ends with *"));
        }
        if verbs.contains(&Verb::Plan) && !verbs.contains(&Verb::Read) {
            return Err("plan needs read in the same rule, as a plan shows any object".to_owned());
        }
        for verb in verbs {
            let is_of_objects = !verb.is_of_secrets() && !verb.is_of_cluster();
            let is_of_paths = matches!(verb, Verb::Create | Verb::Update | Verb::Run);
            let narrowings = [
                ("kinds or a selector", kinds.is_empty() && selector.is_none() || is_of_objects),
                ("paths", paths.is_empty() && except.is_empty() || is_of_paths),
                ("secrets", secrets.is_empty() || verb.is_of_secrets()),
            ];
            if let Some((by, _)) = narrowings.into_iter().find(|(_, fits)| !fits) {
                return Err(format!(
                    "{verb} cannot be narrowed by {by}; give it a rule of its own"
                ));
            }
        }
        Ok(())
    }
}

impl Role {
    /// One of [`BUILT_IN`].
    pub fn built_in(name: &str) -> Option<Self> {
        let (_, verbs) = BUILT_IN.iter().find(|(known, _)| *known == name)?;
        Some(Self { rules: vec![Rule { verbs: verbs.to_vec(), ..Rule::default() }] })
    }

    /// Says what is wrong with it.
    pub fn check(&self) -> Result<(), String> {
        if self.rules.is_empty() || self.rules.len() > ITEMS_MAX {
            return Err(format!("a role has 1 to {ITEMS_MAX} rules"));
        }
        let mut rules = self.rules.iter().zip(1..);
        rules.try_for_each(|(rule, at)| rule.check().map_err(|why| format!("rule {at}: {why}")))
    }
}

impl Binding {
    /// Says what is wrong with it.
    pub fn check(&self) -> Result<(), String> {
        if self.subjects.is_empty() || self.subjects.len() > ITEMS_MAX {
            return Err(format!("a binding has 1 to {ITEMS_MAX} subjects"));
        }
        let fits = |subject: &str| {
            let Some((kind, name)) = subject.split_once('/') else { return false };
            ["user", "group", "local", "token"].contains(&kind) && (1..=512).contains(&name.len())
        };
        self.subjects.iter().find(|subject| !fits(subject)).map_or(Ok(()), |wrong| {
            Err(format!(
                "{wrong:?} is not a subject; write user/NAME, group/NAME, local/NAME or token/NAME"
            ))
        })
    }
}
