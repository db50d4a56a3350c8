//! Makes the moves that the leader has decided, if nothing has moved since and policies admit them.

use std::sync::Arc;

use super::{
    derive::parts_of,
    fault, refuse,
    template::{Template, digest},
};
use crate::{
    model::{
        command::Refusal,
        id::{Name, Revision, Uid},
        object::{Object, ObjectRef, OnDelete},
        time::Millis,
        workload::{
            ADOPTS, Action, CLUSTER, Cause, DIGEST, GROUP, MOVES_MAX, ONCE, REPLACES_LABEL, Steer,
            TEMPLATE_LABEL,
        },
    },
    store::{Applied, Store, txn::Staged},
};

/// A group, as its members are made.
struct Mould {
    group: Object,
    template: Option<Template>,
    place_path: Option<&'static str>,
    /// Whether the command that one member runs is still to be given out.
    is_once_open: bool,
}

fn moved(object: &Object, why: String) -> Refusal {
    Refusal::Precondition { index: 0, object: object.key.clone(), why }
}

impl Mould {
    fn template(&self) -> Result<&Template, Refusal> {
        self.template
            .as_ref()
            .ok_or_else(|| refuse(&self.group)(fault("/template", "there is none")))
    }

    /// Gives a member the template. It keeps its place, and labels that people have added.
    fn cast(&mut self, member: &mut Object, place: Option<&str>) -> Result<(), Refusal> {
        let (mut cfg, held) = (self.template()?.cfg.clone(), &member.cfg);
        if let Some(path) = self.place_path {
            cfg.put(path, place.map(Into::into).or_else(|| held.get(path).cloned()));
        }
        if let Some(id) = held.get(ADOPTS) {
            cfg.put(ADOPTS, Some(id.clone()));
        }
        if cfg.get(ONCE) != held.get(ONCE) && !std::mem::take(&mut self.is_once_open) {
            cfg.put(ONCE, None);
        }
        member.cfg = cfg;
        member.labels.extend(self.template()?.labels.clone());
        member.labels.insert(
            Name::constant(TEMPLATE_LABEL),
            self.group.cfg.text(DIGEST).unwrap_or_default().to_owned(),
        );
        Ok(())
    }
}

impl Store {
    pub(in crate::store) fn steer(
        &mut self,
        index: Revision,
        at: Millis,
        steer: &Steer,
    ) -> Result<Applied, Refusal> {
        if steer.moves.len() > MOVES_MAX {
            return Err(Refusal::Limit {
                what: "the number of moves".to_owned(),
                limit: MOVES_MAX as u64,
            });
        }
        let mut staged = Staged::new(self, index, at);
        let mut group = staged.unmoved(steer.uid, steer.revision)?;
        for (path, value) in &steer.decisions {
            group.cfg.put(path.as_str(), value.clone());
        }
        staged.derive(&mut group)?;
        staged.stage(Object { revision: index, ..group.clone() })?;
        if group.key.kind.as_str() == CLUSTER
            && let Some(parts) = parts_of(&group)
        {
            staged.check_cluster(&group).map_err(refuse(&group))?;
            staged.make_parts(group.uid, parts)?;
        }
        let (mut mould, mut disrupted) = (staged.mould(group), Vec::new());
        for one in &steer.moves {
            let member = staged.make(&mut mould, &one.action)?;
            if one.cause != Cause::Upkeep {
                disrupted.push((member, one));
            }
        }
        staged.check_quotas()?;
        staged.assign_programs(false)?;
        // A conflict between profiles is recorded at a new node, as when one registers itself.
        let profiles = staged.assign_profiles(&[], true)?;
        let touched = staged.touched;
        if !disrupted.is_empty() && !self.rules.is_empty() {
            let rules = self.rules.with_moves(&mould.group, disrupted, (index, at));
            self.rules =
                Arc::new(rules.map_err(|hold| {
                    moved(&mould.group, format!("is held by {}", hold.waits_for()))
                })?);
        }
        self.profiles = profiles;
        let changes = self.lay(touched);
        Ok(self.applied(index, changes))
    }
}

impl Staged<'_> {
    fn unmoved(&self, uid: Uid, revision: Revision) -> Result<Object, Refusal> {
        let object = self.current(uid).ok_or(Refusal::NoSuchUid(uid))?;
        if object.revision != revision {
            return Err(moved(
                object,
                format!("is at revision {}, not {revision}", object.revision),
            ));
        }
        Ok(object.clone())
    }

    fn mould(&self, group: Object) -> Mould {
        let template = self.template(&group).ok().flatten();
        let once = template.as_ref().and_then(|it| it.cfg.get(ONCE));
        let is_once_open = once.is_some()
            && once != group.cfg.get("/onceDone")
            && self.store.owned_by(group.uid).all(|it| it.deleting || it.cfg.get(ONCE) != once);
        Mould {
            place_path: template.as_ref().and_then(|it| it.place_path(&self.store.catalog)),
            group,
            template,
            is_once_open,
        }
    }

    /// Makes a member of a machine that says no more than what it adopts, and for which group.
    pub(super) fn enlist(&self, machine: &mut Object) -> Result<(), Refusal> {
        let owner = machine
            .owner
            .and_then(|uid| self.current(uid))
            .filter(|it| it.key.kind.as_str() == GROUP);
        let mould = owner
            .map(|group| self.mould(group.clone()))
            .filter(|it| it.template.as_ref().is_some_and(|it| it.kind == machine.key.kind));
        mould
            .ok_or_else(|| {
                refuse(machine)(fault("owner", "name a group of machines, or write provider"))
            })?
            .cast(machine, None)
    }

    fn new_member(&mut self, mould: &Mould, on_delete: OnDelete) -> Result<Object, Refusal> {
        let (group, mut draw) = (&mould.group, 0_u64);
        loop {
            let name = Name::new(format!(
                "{}-{:.5}",
                group.key.name,
                digest(&(group.uid, self.index, self.touched.len(), draw))
            ));
            let name = name.map_err(|why| refuse(group)(fault("name", why)))?;
            let key = ObjectRef {
                kind: mould.template()?.kind.clone(),
                namespace: group.key.namespace.clone(),
                name,
            };
            if self.uid_of(&key).is_none() {
                return Ok(Object { owner: Some(group.uid), on_delete, ..self.fresh(&key) });
            }
            draw += 1;
        }
    }

    /// Returns the member that it is about.
    fn make(&mut self, mould: &mut Mould, action: &Action) -> Result<Object, Refusal> {
        let (mut member, place) = match action {
            Action::Retire(uid, revision) | Action::Abandon(uid, revision) => {
                let member = self.unmoved(*uid, *revision)?;
                return self.delete(*uid, matches!(action, Action::Abandon(..))).map(|()| member);
            }
            Action::Update(uid, revision, place) => {
                (self.unmoved(*uid, *revision)?, place.as_deref())
            }
            Action::Raise { place, replaces } => {
                let mut member = self.new_member(mould, OnDelete::Cascade)?;
                member
                    .labels
                    .extend(replaces.map(|uid| (Name::constant(REPLACES_LABEL), uid.to_string())));
                (member, place.as_deref())
            }
            Action::Adopt(id) | Action::Destroy(id) => {
                let mut member = self.new_member(mould, OnDelete::Orphan)?;
                member.cfg.put(ADOPTS, Some(id.as_str().into()));
                (Object { deleting: matches!(action, Action::Destroy(_)), ..member }, None)
            }
        };
        let kind = self.kind(&member.key)?;
        let decisions = member.cfg.filtered(|path| kind.schema.is_decision(path));
        mould.cast(&mut member, place)?;
        let is_new = matches!(action, Action::Raise { .. });
        if let Some(site) = self.source_of(&member).filter(|it| is_new && it.deleting) {
            return Err(moved(site, "is being deleted".to_owned()));
        }
        // Declarations and quotas may have changed since the template was checked.
        Self::check_set(kind, &member.key, &member.cfg)?;

        decisions
            .iter()
            .for_each(|(path, value)| member.cfg.put(path.as_str(), Some(value.clone())));
        if matches!(action, Action::Destroy(_)) {
            member.cfg.put("/destroys", Some(true.into()));
        }
        self.derive(&mut member)?;
        self.check_workload(&member, 0).map_err(refuse(&member))?;
        self.stage(member.clone())?;
        if let Some(parts) = parts_of(&member) {
            self.make_parts(member.uid, parts)?;
        }
        Ok(member)
    }
}
