//! The module `users`: the accounts of [`Users`], with their passwords and added groups.

use std::collections::BTreeMap;

use kraken_actors::module::{
    Kit, Resource,
    resource::{Actual, Instance, ResourceType, Result, Saved, Setting, Values},
};
use kraken_engine::model::manifest::Type;

use super::{
    Users,
    added_groups::{ADD_GROUPS, AddedGroups},
    password::{self, PASSWORD},
};
use crate::system::observe_alone;

pub(in crate::system) struct Logins {
    users: Users,
    groups: AddedGroups,
}

impl Logins {
    pub(in crate::system) fn new(kit: &Kit) -> Self {
        let users = Users::new(kit.data.clone(), Some(kit.reporter.clone()));
        Self { users, groups: AddedGroups(kit.data.clone()) }
    }

    pub(in crate::system) fn declaration() -> ResourceType {
        let password = Setting::text("The hash of its password, or ! or * for none; a template.");
        let groups = Setting::new(Type::Texts, "Groups that it joins. It stays in all others.");
        Users::declaration()
            .setting(PASSWORD, password.template().secret())
            .setting(ADD_GROUPS, groups.refers_to("userGroups").additive())
    }

    /// The part of [`recover`](Resource::recover) that [`Users`] does not do.
    async fn revoke(&self, user: &Instance) -> Result {
        let locked = if password::locks(user) { password::apply(user).await } else { Ok(()) };
        locked.and(self.groups.revoke(user).await)
    }
}

impl Resource for Logins {
    type Settings = Values;

    fn check(&self, user: &Instance) -> Result {
        password::check(user).and(AddedGroups::check(user)).and(self.users.check(user))
    }

    async fn observe(&self, user: &Instance) -> Result<Actual> {
        observe_alone(self, user).await
    }

    async fn observe_all(&self, all: &[Instance]) -> Result<Vec<Result<Actual>>> {
        let complete = |(user, actual): (&Instance, Result<Actual>)| {
            let mut actual = actual?;
            password::observe(user, &mut actual)?;
            self.groups.observe(user, &mut actual).map(|()| actual)
        };
        Ok(all.iter().zip(self.users.observe_all(all).await?).map(complete).collect())
    }

    async fn recover(&self, user: &Instance) -> Result {
        self.revoke(user).await.and(self.users.recover(user).await)
    }

    async fn apply(&self, user: &Instance) -> Result {
        let revoked = self.revoke(user).await;
        let changed = Box::pin(self.users.apply(user)).await.and(password::apply(user).await);
        revoked.and(changed)?;
        self.groups.apply(user).await
    }

    async fn preview(&self, differing: &[Instance]) -> BTreeMap<String, String> {
        self.users.preview(differing).await
    }

    async fn save(&self, user: &Instance) -> Result<Saved> {
        let mut saved = self.users.save(user).await?;
        saved.extend(password::save(user)?.map(|it| (PASSWORD.to_owned(), it)));
        if user.value(ADD_GROUPS).is_some() {
            saved.insert(ADD_GROUPS.to_owned(), self.groups.save(user)?);
        }
        Ok(saved)
    }

    async fn restore(&self, user: &Instance, saved: &Saved) -> Result {
        let revoked = match saved.get(ADD_GROUPS) {
            Some(groups) => self.groups.restore(user, groups).await,
            None => Ok(()),
        };
        let restored = Box::pin(self.users.restore(user, saved)).await;
        let password = password::restore(user, saved.get(PASSWORD).map(String::as_str)).await;
        revoked.and(restored).and(password)
    }
}
