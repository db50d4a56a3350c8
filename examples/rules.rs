//! The resource type `rules`. Each instance is a file in the module's folder: replace that with
//! what you manage.

use std::{fs, io::ErrorKind, os::unix::fs::PermissionsExt as _, path::PathBuf};

use kraken::module::{
    Factory, Resource,
    resource::{Actual, Instance, ResourceType, Result, Setting},
    serde::{Deserialize, Serialize},
    tokio::process::Command,
};

struct Rules(PathBuf);

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(crate = "kraken::module::serde")]
struct Fields {
    text: Option<String>,
    mode: Option<String>,
}

impl Resource for Rules {
    type Settings = Fields;

    async fn observe(&self, instance: &Instance<Fields>) -> Result<Actual<Fields>> {
        let path = self.0.join(&instance.identity);
        let text = match fs::read_to_string(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Actual::absent()),
            text => text?,
        };
        let mode = format!("{:04o}", fs::metadata(path)?.permissions().mode() & 0o777);
        Ok(Actual::present(Fields { text: Some(text), mode: Some(mode) }))
    }

    async fn apply(&self, instance: &Instance<Fields>) -> Result {
        let (path, Fields { text, mode }) = (self.0.join(&instance.identity), &instance.settings);
        if let Some(check) = instance.text("check")
            && !Command::new("sh").args(["-c", check]).kill_on_drop(true).status().await?.success()
        {
            return Err("its check has failed".into());
        }
        if !instance.is_present {
            return Ok(fs::remove_file(path)?);
        }
        if text.is_some() || !path.exists() {
            fs::write(&path, text.as_deref().unwrap_or_default())?;
        }
        let Some(mode) = mode else { return Ok(()) };
        Ok(fs::set_permissions(path, fs::Permissions::from_mode(u32::from_str_radix(mode, 8)?))?)
    }
}

/// The module, for `kraken::run`.
pub fn factory() -> Factory {
    let declaration = ResourceType::new("rules")
        .setting("file", Setting::text("Its name; the key by default.").identity().pattern(r"\w+"))
        .setting("text", Setting::text("Its content.").template())
        .setting("mode", Setting::text("Its permissions.").pattern("0[0-7]{3}"))
        .setting("check", Setting::text("A command that must allow a change.").parameter());
    Factory::resource(declaration.manifest(), |(), kit| Rules(kit.data.clone()))
}

fn main() -> std::process::ExitCode {
    kraken::run([factory()])
}

#[cfg(test)]
mod tests {
    use kraken::module::{
        resource::conformance,
        serde_json::{from_value, json},
        testing::{Time, harness},
    };

    #[test]
    fn it_passes_the_conformance_suite() {
        let samples = from_value(json!({
            "name": "sample",
            "samples": [
                { "file": "a", "text": "one", "mode": "0600" },
                { "file": "a", "text": "two", "mode": "0640" },
            ],
            "show": "cd $DATA && stat -c %a a && cat a",
        }))
        .unwrap();
        let suite = conformance::check(super::factory(), json!(null), &samples, |_| {});
        assert_eq!(harness::run(Time::Real, suite), Ok(()));
    }
}
