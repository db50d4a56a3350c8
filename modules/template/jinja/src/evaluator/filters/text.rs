//! Filters for strings and paths.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use sha2::Digest as _;

use super::Table;
use crate::{
    arguments::{Arguments, Given},
    error::{Result, fail, unsupported},
    evaluator::{
        format::percent,
        methods::{self, dictionary, justify, lines, recase},
    },
    lexer::is_space,
    regex::Search,
    value::{TEXT_BYTES_MAX, Value, check_size},
};

pub(super) const FILTERS: Table = &[
    ("string", |_, it, _| it.text().map(Value::from)),
    ("safe", |_, it, _| Ok(Value::Markup(it.text()?.into()))),
    ("e escape", |_, it, _| {
        let entities =
            [('&', "&amp;"), ('<', "&lt;"), ('>', "&gt;"), ('\'', "&#39;"), ('"', "&#34;")];
        Ok(Value::Markup(
            entities.iter().fold(it.text()?, |text, it| text.replace(it.0, it.1)).into(),
        ))
    }),
    ("lower", |_, it, _| Ok(it.text()?.to_lowercase().into())),
    ("upper", |_, it, _| Ok(it.text()?.to_uppercase().into())),
    ("capitalize", |_, it, _| recase(&it.text()?, |_| false)),
    ("title", |_, it, _| recase(&it.text()?, |c| is_space(c) || "-({[<".contains(c))),
    ("trim", |_, it, arguments| methods::strip(&it.text()?, "strip", arguments)),
    ("split", |_, it, arguments| methods::split(it.as_str()?, arguments, false)),
    ("replace", |_, it, arguments| {
        let [old, new, most] = arguments.bind(["old", "new", "count"])?;
        methods::replace(
            &it.text()?,
            &old.required()?.text()?,
            &new.required()?.text()?,
            most.some(),
        )
    }),
    ("center", |_, it, arguments| {
        let [width] = arguments.bind(["width"])?;
        Ok(justify(&it.text()?, "center", width.count(80)?, ' '))
    }),
    ("format", |_, it, arguments| {
        let values = if arguments.named.is_empty() {
            Value::Tuple(arguments.positional.into())
        } else {
            dictionary(arguments)?.into()
        };
        percent(&it.text()?, &values).map(Value::from)
    }),
    ("indent", |_, it, arguments| indent(it.as_str()?, arguments)),
    ("comment", |_, it, arguments| comment(it.as_str()?, arguments)),
    ("quote", |_, it, _| {
        Ok(quote(&if matches!(it, Value::None) { String::new() } else { it.text()? }))
    }),
    ("urlencode", |_, it, _| {
        let is_kept = |it: u8| it.is_ascii_alphanumeric() || b"_.-~/".contains(&it);
        let byte = |it| if is_kept(it) { char::from(it).to_string() } else { format!("%{it:02X}") };
        Ok(it.as_str()?.bytes().map(byte).collect::<String>().into())
    }),
    ("urlsplit", |_, it, arguments| url_part(it.as_str()?, arguments.one("query")?.as_str()?)),
    ("b64encode", |_, it, arguments| {
        let text = arguments.none().and_then(|()| it.text())?;
        check_size(text.len(), TEXT_BYTES_MAX).map(|()| STANDARD.encode(text).into())
    }),
    ("b64decode", |_, it, arguments| {
        arguments.none()?;
        let bytes = STANDARD.decode(it.as_str()?.replace('\n', "")).ok();
        let text = bytes.and_then(|it| String::from_utf8(it).ok());
        text.map_or_else(|| fail("it is not the Base64 of a string"), |it| Ok(it.into()))
    }),
    ("hash checksum sha1", |_, it, arguments| {
        let [kind] = arguments.bind(["hashtype"])?;
        hash(&it.text()?, &kind.string("sha1")?)
    }),
    ("basename", |_, it, _| Ok(it.as_str()?.rsplit('/').next().unwrap_or_default().into())),
    ("dirname", |_, it, _| {
        let head = it.as_str()?.trim_end_matches(|c| c != '/');
        Ok(Some(head.trim_end_matches('/')).filter(|it| !it.is_empty()).unwrap_or(head).into())
    }),
    ("splitext", |_, it, _| {
        let path = it.as_str()?;
        let name = path.rsplit('/').next().unwrap_or_default().trim_start_matches('.');
        let (stem, end) =
            path.split_at(path.len() - name.rfind('.').map_or(0, |at| name.len() - at));
        Ok(Value::pair(stem.into(), end.into()))
    }),
    ("path_join", |_, it, _| {
        let (parts, mut path) =
            (if it.is_sequence() { it.items()? } else { vec![it] }, String::new());
        if parts.is_empty() {
            return fail("there is nothing to join");
        }
        for part in &parts {
            match part.as_str()? {
                part if part.starts_with('/') => part.clone_into(&mut path),
                part if path.is_empty() || path.ends_with('/') => path.push_str(part),
                part => path.extend(["/", part]),
            }
        }
        Ok(path.into())
    }),
    ("regex_replace", |_, it, arguments| {
        let names = ["pattern", "replacement", "ignorecase", "multiline", "count"];
        let [pattern, replacement, ignores_case, is_multiline, most] = arguments.bind(names)?;
        let (pattern, text) = (pattern.string("")?, it.text()?);
        let search =
            Search::new(&pattern, &text, [ignores_case.flag(false)?, is_multiline.flag(false)?])?;
        let most = Some(most.count(0)?).filter(|it| *it > 0).unwrap_or(usize::MAX);
        search.replace(&replacement.string("")?, most).map(Value::from)
    }),
    ("regex_search", |_, it, arguments| regex_search(&it.text()?, arguments)),
    ("regex_findall", |_, it, arguments| regex_findall(&it.text()?, arguments)),
    ("regex_escape", |_, it, arguments| {
        arguments.none()?;
        let escape = |c| "()[]{}?*+-|^$\\.&~# \t\n\r\x0b\x0c".contains(c).then_some('\\');
        Ok(it
            .text()?
            .chars()
            .flat_map(|c| escape(c).into_iter().chain([c]))
            .collect::<String>()
            .into())
    }),
];

fn quote(text: &str) -> Value {
    let is_safe = |c: char| c.is_ascii_alphanumeric() || "_@%+=:,./-".contains(c);
    if !text.is_empty() && text.chars().all(is_safe) {
        return text.into();
    }
    format!("'{}'", text.replace('\'', "'\"'\"'")).into()
}

/// A part of a URL that has a scheme and a host, and neither a user nor an IPv6 address.
fn url_part(url: &str, name: &str) -> Result<Value> {
    let is_plain = url.bytes().all(|it| it.is_ascii_graphic() && !b"@[]".contains(&it));
    let found = url.split_once("://").filter(|it| {
        is_plain && !it.0.is_empty() && it.0.bytes().all(|it| it.is_ascii_lowercase())
    });
    let Some((scheme, rest)) = found else { return unsupported("urlsplit for such a URL") };
    let (rest, fragment) = rest.split_once('#').unwrap_or((rest, ""));
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (location, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let (host, port) = location.split_once(':').unwrap_or((location, ""));
    let number = port.parse::<u16>().ok().filter(|_| !port.starts_with('+'));
    if host.is_empty() || host.contains('%') || number.is_none() && !port.is_empty() {
        return unsupported("urlsplit for such a host or port");
    }
    Ok(match name {
        "scheme" => scheme.into(),
        "netloc" => location.into(),
        "hostname" => host.to_lowercase().into(),
        "port" => number.map_or(Value::None, |it| Value::Int(it.into())),
        "path" => path.into(),
        "query" => query.into(),
        "fragment" => fragment.into(),
        _ => return unsupported(format!("the part {name} of a URL")),
    })
}

fn hash(text: &str, kind: &str) -> Result<Value> {
    let bytes = match kind {
        "sha1" => sha1::Sha1::digest(text).to_vec(),
        "sha256" => sha2::Sha256::digest(text).to_vec(),
        "sha512" => sha2::Sha512::digest(text).to_vec(),
        _ => return unsupported(format!("the hash {kind}")),
    };
    Ok(base16ct::lower::encode_string(&bytes).into())
}

fn indent(text: &str, arguments: Arguments) -> Result<Value> {
    let [width, first, blank] = arguments.bind(["width", "first", "blank"])?;
    let margin = width.string("    ").or_else(|_| width.count(4).map(|it| " ".repeat(it)))?;
    let (first, blank) = (first.flag(false)?, blank.flag(false)?);
    let mut all = lines(&format!("{text}\n"));
    check_size(all.len() * margin.len(), TEXT_BYTES_MAX)?;
    for (index, line) in all.iter_mut().enumerate() {
        if if index == 0 { first } else { blank || !line.is_empty() } {
            line.insert_str(0, &margin);
        }
    }
    methods::join("\n", &all)
}

/// The lines of a comment: its opening, the lines above the text, the text, those below, its end.
fn comment(text: &str, mut arguments: Arguments) -> Result<Value> {
    let names =
        ["decoration", "beginning", "end", "prefix", "postfix", "prefix_count", "postfix_count"];
    let [mark, opening, end, above, below, above_count, below_count] =
        names.map(|it| arguments.take(it));
    let [style] = arguments.bind(["style"])?;
    let defaults = match &*style.string("plain")? {
        "plain" => ["", "# ", ""],
        "erlang" => ["", "% ", ""],
        "c" => ["", "// ", ""],
        "cblock" => ["/*", " * ", " */"],
        "xml" => ["<!--", " - ", "-->"],
        other => return fail(format!("there is no comment style {other}")),
    };
    let mark = mark.string(defaults[1])?;
    let bare = mark.trim_end_matches(is_space);
    let unless_empty = |given: Given, default| {
        given.string(default).map(|it| Some(it).filter(|it| !it.is_empty()))
    };
    let mut all = Vec::from_iter(unless_empty(opening, defaults[0])?);
    if let Some(line) = unless_empty(above, bare)? {
        all.extend(vec![
            if line == "\n" { String::new() } else { line };
            above_count.count(1)?.min(1_000)
        ]);
    }
    check_size(text.matches('\n').count() * mark.len(), TEXT_BYTES_MAX)?;
    let marked = [&*mark, &text.replace('\n', &format!("\n{mark}"))].concat();
    all.push(marked.replace(&format!("{mark}\n"), &format!("{bare}\n")));
    all.extend(vec![below.string(bare)?; below_count.count(1)?.min(1_000)]);
    all.extend(unless_empty(end, defaults[2])?);
    methods::join("\n", &all)
}

fn regex_search(text: &str, mut arguments: Arguments) -> Result<Value> {
    let flags =
        [arguments.take("ignorecase").flag(false)?, arguments.take("multiline").flag(false)?];
    let all = arguments.rest()?;
    let Some((pattern, groups)) = all.split_first() else { return fail("the pattern is missing") };
    let search = Search::new(pattern.as_str()?, text, flags)?;
    let Some(found) = search.first() else { return Ok(Value::None) };
    let group = |name: &str| Ok(search.group(&found, name)?.map_or(Value::None, Value::from));
    let written = |it: &Value| {
        let name = it.as_str()?.strip_prefix('\\').unwrap_or_default();
        group(name.strip_prefix("g<").and_then(|it| it.strip_suffix('>')).unwrap_or(name))
    };
    if groups.is_empty() { group("0") } else { groups.iter().map(written).collect() }
}

fn regex_findall(text: &str, arguments: Arguments) -> Result<Value> {
    let [pattern, is_multiline, ignores_case] =
        arguments.bind(["regex", "multiline", "ignorecase"])?;
    let pattern = pattern.required()?;
    let search = Search::new(
        pattern.as_str()?,
        text,
        [ignores_case.flag(false)?, is_multiline.flag(false)?],
    )?;
    let groups = search.all()?.into_iter().map(|found| {
        let group = |index| Value::from(found.get(index).map_or("", |it| &text[it.range()]));
        match found.len() {
            count @ (1 | 2) => group(count - 1),
            count => Value::Tuple((1..count).map(group).collect()),
        }
    });
    Ok(groups.collect())
}
