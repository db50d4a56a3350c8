//! `kraken edit`: what people ask of an object, in their editor. What a changed text would do is
//! shown before it is written, and it is written only if nobody has written meanwhile.

mod editor;
mod text;

use kraken_client::{Client, Error, WriteQuery};
use kraken_engine::model::{
    manifest::{Manifest, SetBy},
    path::Pattern,
};
use kraken_types::{json, view::ObjectView};
use serde_json::Value as Json;

use self::{
    editor::{Editor, Sheet},
    text::{Editable, Text},
};
use super::{plan, set::report, side_effects};
use crate::{
    cli::{
        complete,
        selection::{Scope, Word},
    },
    exit::{Exit, Failure},
    remote::objects,
    terminal::{console::Console, risk::Answer},
};

/// How often a text is opened again because of what is wrong with it.
const ROUNDS_MAX: usize = 100;

/// Edit the desired state of an object in an editor
///
/// It uses VISUAL, EDITOR or vi, shows the plan and asks for confirmation. The change is refused if
/// somebody else has changed the object meanwhile. If it is not written, your text is kept in a
/// file whose path is printed.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The object: n1, KIND NAME or KIND/NAME
    #[arg(value_name = "OBJECT", required_unless_present = "selector", add = complete::which())]
    words: Vec<Word>,
    #[command(flatten)]
    scope: Scope,
    /// Write without asking
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    removal: side_effects::Removal,
    /// A note for the history
    #[arg(long, value_name = "TEXT")]
    note: Option<String>,
}

/// The editing of one object.
struct Edit {
    kind: String,
    name: String,
    yes: bool,
    note: Option<String>,
}

/// What becomes of a text that was read from the editor.
enum Next {
    /// It is done, with what is told of it.
    Done(String),
    /// It is opened again.
    Again(String),
}

impl Args {
    /// Edits.
    pub(crate) async fn run(self, client: &Client, console: &Console) -> Result<(), Failure> {
        let (kind, name) = self.scope.object(client, &self.words).await?;
        let client = &client.removing(self.removal.remove);
        Edit { kind, name, yes: self.yes, note: self.note }.run(client, console).await
    }
}

impl Edit {
    async fn run(self, client: &Client, console: &Console) -> Result<(), Failure> {
        let kind = self.kind.as_str();
        let asked_for = client.get_tagged(kind, &self.name);
        let (object, tag) = objects::about(client, (kind, &self.name), asked_for).await?;
        let text = Text::of(&object, asked(client, &object).await?)?;
        let how = WriteQuery { if_match: tag, note: self.note.clone(), ..WriteQuery::default() };
        let mut sheet = Sheet::new(&text.whole())?;
        let mut editor = Editor::of_process()?;
        let told = self.edited((client, console), text, &how, (&mut sheet, &mut editor)).await;
        match told {
            Ok(told) => console.print(told),
            Err(failure) => Err(sheet.keep_for(failure)),
        }
    }

    /// Opens the text until it is written or given up.
    async fn edited(
        &self,
        (client, console): (&Client, &Console),
        mut text: Text,
        how: &WriteQuery,
        (sheet, editor): (&mut Sheet, &mut Editor),
    ) -> Result<String, Failure> {
        let mut wrong = None::<String>;
        for _ in 0..ROUNDS_MAX {
            sheet.write(&text.whole())?;
            editor.open(sheet).await?;
            let edited = sheet.read()?;
            match (text.take(&edited), wrong) {
                (false, Some(wrong)) => return Err(Failure::failed(wrong)),
                (false, None) => return Ok("nothing was changed".to_owned()),
                (true, _) if text.is_empty() => {
                    return Ok("the text is empty; nothing was changed".to_owned());
                }
                (true, _) => {}
            }
            match self.tried((client, console), &text, how, editor).await? {
                Next::Done(told) => return Ok(told),
                Next::Again(said) => {
                    text.explain(&said);
                    wrong = (!said.is_empty()).then_some(said);
                }
            }
        }
        let words = format!("it was opened {ROUNDS_MAX} times, and is ");
        Err(match wrong {
            Some(wrong) => Failure::failed(format!("{words}still wrong: {wrong}")),
            None => Failure::failed(format!("{words}not confirmed")),
        })
    }

    /// Plans a text, asks, and writes it.
    async fn tried(
        &self,
        (client, console): (&Client, &Console),
        text: &Text,
        how: &WriteQuery,
        editor: &mut Editor,
    ) -> Result<Next, Failure> {
        let (kind, body) = (self.kind.as_str(), text.body().to_owned());
        let planned = match client.plan_put(kind, &self.name, body.clone(), how).await {
            Ok(plans) => plans.whole().await,
            Err(error) => Err(error),
        };
        let planned = match planned {
            Err(error) => return self.opens_again(error).map(Next::Again),
            Ok(planned) => planned,
        };
        if planned.objects.is_empty() {
            return Ok(Next::Done(
                "the desired state is the same as before; nothing was changed".into(),
            ));
        }
        console.print(plan::told(&planned))?;
        if !self.yes && editor.confirm(console).await? == Answer::EditAgain {
            return Ok(Next::Again(String::new()));
        }
        match client.put_text(kind, &self.name, body, how).await {
            Ok(written) => Ok(Next::Done(report(&written))),
            Err(error) => self.opens_again(error).map(Next::Again),
        }
    }

    /// What is wrong with a text, where that can be mended in it.
    fn opens_again(&self, error: Error) -> Result<String, Failure> {
        let code = error.code().unwrap_or_default().to_owned();
        let is_changed = matches!(code.as_str(), "precondition_failed" | "base_moved" | "deleting");
        let failure = Failure::from(error);
        match code.as_str() {
            "bad_body" | "invalid" => Ok(failure.words().unwrap_or_default()),
            _ if is_changed => {
                let words =
                    format!("{} has changed since it was opened; nothing was written", self.name);
                Err(Failure::new(Exit::Refused, words))
            }
            _ => Err(failure),
        }
    }
}

/// What people ask of an object: without what modules have decided.
async fn asked(client: &Client, object: &ObjectView) -> Result<Editable, Failure> {
    let decided = decided(&client.get_manifests().await?, &object.kind);
    // Paths cannot hold all that variables can, so the other sections are left as they are.
    let has_decided =
        |top: &str| decided.iter().any(|it| it.as_str().split('/').nth(1) == Some(top));
    let sections = object.cfg.iter().filter_map(Json::as_object).flatten();
    let (mixed, mut kept): (serde_json::Map<_, _>, serde_json::Map<_, _>) =
        sections.map(|(top, it)| (top.clone(), it.clone())).partition(|it| has_decided(&it.0));
    let flat = json::flatten(&mixed.into()).map_err(|fault| Failure::failed(fault.to_string()))?;
    let is_decided = |path| decided.iter().any(|pattern| pattern.matches(path).is_some());
    if let Json::Object(own) = json::nest(flat.set.iter().filter(|(path, _)| !is_decided(path))) {
        kept.extend(own);
    }
    Ok(Editable::of(object, kept.into()))
}

/// The paths of a kind that are not people's to set.
fn decided(manifests: &[Manifest], kind: &str) -> Vec<Pattern> {
    let extensions = manifests.iter().flat_map(|manifest| &manifest.extensions);
    let paths = extensions.filter(|extension| extension.kind == kind).flat_map(|e| &e.paths);
    let decided = paths.filter(|path| path.set_by != SetBy::User);
    decided.filter_map(|path| Pattern::new(&path.path).ok()).collect()
}
