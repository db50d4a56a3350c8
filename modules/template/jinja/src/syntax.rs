//! The delimiters and white space rules of a template, which its `#jinja2:` header can change.

use crate::error::{Result, fail, unsupported};

const HEADER: &str = "#jinja2:";

/// Where a template stands.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    File,
    /// In a variable or an argument, where a backslash within `{{ }}` is no escape.
    Value,
}

#[derive(Clone)]
pub(crate) struct Syntax {
    /// Each with its start and its end.
    pub(crate) variable: [String; 2],
    pub(crate) block: [String; 2],
    pub(crate) comment: [String; 2],
    pub(crate) trim_blocks: bool,
    pub(crate) lstrip_blocks: bool,
    pub(crate) keep_trailing_newline: bool,
    pub(crate) newline: String,
    pub(crate) origin: Origin,
    /// The number of the first line after the header.
    pub(crate) first_line: usize,
}

/// Whether Ansible evaluates a string at all.
pub(crate) fn is_template(source: &str) -> bool {
    source.starts_with(HEADER) || ["{{", "{%", "{#"].iter().any(|it| source.contains(it))
}

impl Syntax {
    pub(crate) fn new(origin: Origin) -> Self {
        Self {
            variable: ["{{", "}}"].map(str::to_owned),
            block: ["{%", "%}"].map(str::to_owned),
            comment: ["{#", "#}"].map(str::to_owned),
            trim_blocks: true,
            lstrip_blocks: false,
            keep_trailing_newline: false,
            newline: "\n".to_owned(),
            origin,
            first_line: 1,
        }
    }

    /// The syntax of a template, and its source without the header.
    pub(crate) fn of(source: &str, origin: Origin) -> Result<(Self, &str)> {
        let mut syntax = Self::new(origin);
        let Some(rest) = source.strip_prefix(HEADER) else { return Ok((syntax, source)) };
        let Some((header, body)) = rest.split_once('\n') else {
            return fail("the #jinja2: header needs a line of its own");
        };
        for option in header.split(',') {
            let (key, value) = option.split_once(':').unwrap_or((option, ""));
            syntax.set(key.trim(), value.trim()).map_err(|it| it.at(1))?;
        }
        let [variable, block, comment] =
            [&syntax.variable, &syntax.block, &syntax.comment].map(|it| &it[0]);
        if variable == block || variable == comment || block == comment {
            return fail("the delimiters in the #jinja2: header must differ");
        }
        if !["\n", "\r\n", "\r"].contains(&&*syntax.newline) {
            return fail("newline_sequence in the #jinja2: header must be a line break");
        }
        syntax.first_line = 2;
        Ok((syntax, body))
    }

    fn set(&mut self, key: &str, value: &str) -> Result<()> {
        let flag = || match value {
            "True" => Ok(true),
            "False" => Ok(false),
            _ => fail(format!("{key} in the #jinja2: header must be True or False")),
        };
        let text = || {
            let inner =
                ['"', '\''].iter().find_map(|it| value.strip_prefix(*it)?.strip_suffix(*it));
            match inner.map(|it| it.replace("\\r", "\r").replace("\\n", "\n")) {
                Some(text) if !text.is_empty() && !text.contains(['\\', '"', '\'']) => Ok(text),
                _ => fail(format!("{key} in the #jinja2: header must be a string in quotes")),
            }
        };
        match key {
            "trim_blocks" => self.trim_blocks = flag()?,
            "lstrip_blocks" => self.lstrip_blocks = flag()?,
            "keep_trailing_newline" => self.keep_trailing_newline = flag()?,
            "newline_sequence" => self.newline = text()?,
            "variable_start_string" => self.variable[0] = text()?,
            "variable_end_string" => self.variable[1] = text()?,
            "block_start_string" => self.block[0] = text()?,
            "block_end_string" => self.block[1] = text()?,
            "comment_start_string" => self.comment[0] = text()?,
            "comment_end_string" => self.comment[1] = text()?,
            _ => return unsupported(format!("{key:?} in the #jinja2: header")),
        }
        Ok(())
    }
}
