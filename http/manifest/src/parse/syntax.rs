//! What is written between the values: tags, what a text without quotes means, and what is said
//! where a body cannot be read.

use std::borrow::Cow;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use granit_parser::{ErrorKind, Tag};
use kraken_engine::model::value::Value;

use super::{
    tree::{Node, Scalar},
    yaml::DEPTH_MAX,
};

/// Where the tags live that YAML itself defines.
const YAML: &str = "tag:yaml.org,2002:";

/// What a tag may stand before beside scalars.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    List,
    Map,
}

/// What a text without quotes and without a tag is.
pub(super) fn plain(text: &str) -> Node {
    match text {
        "" => Node::Empty,
        "~" | "null" | "Null" | "NULL" => Node::Null,
        _ => Node::Scalar(Scalar::plain(text)),
    }
}

/// What is wrong with the tag of a list or a mapping.
pub(super) fn check_tag(tag: &Tag, kind: Kind) -> Option<String> {
    let name = tag.suffix_in_namespace(YAML);
    match (name.as_deref(), kind) {
        (Some("seq"), Kind::List) | (Some("map"), Kind::Map) => None,
        _ if is_plain(tag) => None,
        _ => Some(unknown(tag)),
    }
}

/// Whether it is `!`, which only says that nothing is to be guessed.
fn is_plain(tag: &Tag) -> bool {
    matches!(tag.original().as_str(), "!" | "")
}

/// What a text with a tag is.
pub(super) fn tagged(tag: &Tag, text: &str) -> Result<Node, String> {
    let name = tag.suffix_in_namespace(YAML);
    let name = match name.as_deref() {
        Some(name) => name,
        None if is_plain(tag) => "str",
        None => return Err(unknown(tag)),
    };
    let scalar = match name {
        "str" | "timestamp" => return Ok(Node::Scalar(Scalar::text(text))),
        "binary" => {
            let letters: String = text.split_whitespace().collect();
            let text =
                STANDARD.decode(letters).ok().and_then(|bytes| String::from_utf8(bytes).ok());
            let text = text.ok_or("this !!binary value is not text; only strings can be stored")?;
            return Ok(Node::Scalar(Scalar::text(&text)));
        }
        "null" if matches!(plain(text), Node::Empty | Node::Null) => return Ok(Node::Null),
        _ => Scalar::plain(text),
    };
    match (name, &scalar.value) {
        ("bool", Value::Bool(_))
        | ("int", Value::Int(_))
        | ("float", Value::Int(_) | Value::Float(_)) => {}
        ("bool" | "int" | "float" | "null", _) => {
            return Err(format!("{text:?} does not match the tag {}", tag.original()));
        }
        _ => return Err(unknown(tag)),
    }
    Ok(Node::Scalar(scalar))
}

/// A scalar of Ansible's. Unless it is surely a string, it is left as typed, for YAML 1.1 to read.
pub(super) fn of_ansible(tag: Option<&Tag>, text: &str, is_plain: bool) -> Result<Node, String> {
    let is_typed = match &*tag.map_or_default(Tag::original) {
        "" => is_plain,
        "!!int" | "!!bool" | "!!null" => true,
        "!unsafe" | "!!str" => false,
        other => return Err(format!("the tag {other} is not supported")),
    };
    Ok(Node::Scalar(Scalar { value: text.into(), typed: is_typed.then(|| text.into()) }))
}

fn unknown(tag: &Tag) -> String {
    let tag = tag.original();
    let python = if tag.contains("python") { " (in Python: yaml.safe_dump)" } else { "" };
    format!("the tag {tag} is not supported; write the value itself{python}")
}

/// JSON with what YAML does not take as it is written otherwise: in JSON it may stand in texts.
pub(super) fn printable(json: &str) -> Cow<'_, str> {
    let is_foreign = |c: char| {
        let is_control = matches!(c, '\u{7f}'..='\u{9f}') && c != '\u{85}';
        is_control || matches!(c, '\u{feff}' | '\u{fffe}' | '\u{ffff}')
    };
    if !json.contains(is_foreign) {
        return json.into();
    }
    let written = |letter: char| {
        if is_foreign(letter) {
            format!("\\u{:04x}", u32::from(letter))
        } else {
            letter.to_string()
        }
    };
    json.chars().map(written).collect::<String>().into()
}

/// What stands in a text that belongs to no file like this and is easily overlooked.
pub(crate) fn foreign(text: &str) -> Option<&'static str> {
    let is_wide = |c: char| c.is_whitespace() && !c.is_ascii();
    let is_unseen = |c: char| matches!(c, '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}');
    if text.contains(is_wide) {
        Some("it contains a no-break space; replace it with a plain space")
    } else if text.contains(is_unseen) {
        Some("it contains a zero-width character; remove it")
    } else if text.trim_start().starts_with("```") {
        Some("the line ``` is not part of the file: leave it out")
    } else if text.trim_start().starts_with("//") || text.trim_start().starts_with("/*") {
        Some("a comment begins with #")
    } else {
        None
    }
}

/// Why a body cannot be read on, and what to do.
#[expect(clippy::too_many_lines, reason = "a flat table")]
pub(super) fn cause(kind: &ErrorKind) -> String {
    use ErrorKind as E;
    let why = match kind {
        E::RecursionLimitExceeded => {
            return format!("it is nested deeper than {DEPTH_MAX} levels");
        }
        E::UnexpectedCharacter { character } => {
            return if character.is_control() {
                format!(
                    "the control character {character:?} is not allowed; write it in \"..\" as \
                     \\x.."
                )
            } else {
                format!("a string that begins with {character} goes in quotes")
            };
        }
        E::UnclosedFlowCollection { open } => return format!("{open} is not closed"),
        E::MismatchedFlowCollectionEnd { open, close } => {
            return format!("{open} is closed by {close}");
        }
        E::TabNotAllowed
        | E::TabInBlockIndentation
        | E::TabInIndentation
        | E::TabAtBlockScalarStart
        | E::TabInPlainScalar => "the line is indented with a tab; indent with spaces",
        E::UnexpectedEofFlowSequence
        | E::UnexpectedEofFlowMapping
        | E::UnexpectedEofImplicitFlowMapping => "it ends before a bracket is closed",
        E::UnexpectedEofBlockSequence | E::UnexpectedEofBlockMapping | E::UnexpectedEof => {
            "it ends too early"
        }
        E::MisplacedFlowCollectionEnd => "a closing bracket has no opening bracket",
        E::ExpectedFlowMappingSeparator
        | E::ExpectedFlowSequenceSeparator
        | E::InvalidColonPlacement
        | E::BlockEntryInFlowCollection => "a comma or the closing bracket is missing before this",
        E::UnclosedQuotedScalar
        | E::InvalidQuotedScalarIndent
        | E::DocumentIndicatorInQuotedScalar => "a quoted string is not closed before this",
        E::InvalidTrailingSingleQuotedScalar | E::InvalidTrailingDoubleQuotedScalar => {
            "something follows the closing quote; put all of the text in quotes"
        }
        E::UnknownQuotedScalarEscape
        | E::InvalidQuotedScalarHexEscape
        | E::InvalidLowSurrogateHexEscape
        | E::InvalidLowSurrogate
        | E::MissingLowSurrogate
        | E::UnpairedLowSurrogate
        | E::InvalidUnicodeEscape => {
            "a backslash in \"..\" begins a special character; write \\\\, or use '..'"
        }
        E::UnknownAnchor | E::MissingAnchorOrAliasName => {
            "* and & begin an alias and its name, and there is none of this name above; a string \
             that begins with either goes in quotes"
        }
        E::MappingValueNotAllowed | E::InvalidMappingValueWhitespace | E::MappingKeyNotAllowed => {
            "unexpected colon; check the indentation, and put a string that contains `: ` in quotes"
        }
        E::SimpleKeyExpected | E::InvalidSimpleKey | E::ExpectedBlockMappingKey => {
            "expected a key with a colon; check the indentation of this line and those above"
        }
        E::ExpectedBlockSequenceEntry
        | E::BlockSequenceEntryNotAllowed
        | E::InvalidBlockEntryWhitespace => {
            "put each list item on its own line, indented like the others: `- item`"
        }
        E::InvalidIndentation | E::InvalidBlockScalarIndent | E::InvalidFlowScalarIndent => {
            "this line is indented differently from those above"
        }
        E::ExpectedDocumentStart | E::InvalidDocumentEnd | E::BomInsideDocument => {
            "something follows the end of the document; separate documents with ---"
        }
        E::InvalidBlockScalarHeader | E::ZeroBlockScalarIndent => {
            "after | or > the string begins on the next line"
        }
        E::UndeclaredTagHandle
        | E::ExpectedTagBang
        | E::InvalidGlobalTagCharacter
        | E::InvalidTagTerminator
        | E::MissingTagUri
        | E::UnclosedVerbatimTag => "! begins a tag; a string that begins with it goes in quotes",
        E::CommentNotSeparated | E::CommentInterceptedScalar => {
            "a comment begins after a space, and not within a string"
        }
        _ => "this is neither YAML nor JSON; check the quotes, brackets and indentation",
    };
    why.to_owned()
}
