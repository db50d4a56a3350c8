//! The dialect of templates and its limits.

use minijinja::{
    AutoEscape, Environment, Error, ErrorKind, UndefinedBehavior, syntax::SyntaxConfig,
};

/// Most instructions that one rendering executes.
const TEMPLATE_STEPS_MAX: u64 = 5_000_000;
/// How deep macros and loops may nest.
const RECURSION_MAX: usize = 100;

pub(crate) fn environment<'a>() -> Environment<'a> {
    let mut environment = Environment::new();
    // White space is treated as Ansible treats it, so that its templates give the same files.
    let syntax = SyntaxConfig::builder().trim_blocks(true).keep_trailing_newline(true).build();
    environment.set_syntax(syntax.unwrap_or_default());
    environment.set_undefined_behavior(UndefinedBehavior::Strict);
    environment.set_auto_escape_callback(|_| AutoEscape::None);
    environment.set_unknown_method_callback(minijinja_contrib::pycompat::unknown_method_callback);
    environment.set_fuel(Some(TEMPLATE_STEPS_MAX));
    environment.set_recursion_limit(RECURSION_MAX);
    environment.set_debug(true);
    environment.remove_global("debug");
    crate::filters::add_to(&mut environment);
    environment
}

/// Formats an error as `line N: cause`.
pub(crate) fn describe(error: &Error, source: &str) -> String {
    let line = error.line().unwrap_or(1);
    if error.kind() == ErrorKind::OutOfFuel {
        return format!("line {line}: over {TEMPLATE_STEPS_MAX} instructions; shorten its loops");
    }
    match error.detail().or_else(|| source.get(error.range()?)) {
        Some(detail) => format!("line {line}: {}: {detail:.200}", error.kind()),
        None => format!("line {line}: {}", error.kind()),
    }
}

/// Compiles a template in this process, and returns the global names that it uses. One that only
/// Ansible's dialect accepts has none.
pub(crate) fn variables(source: &str) -> Result<Vec<String>, String> {
    let environment = environment();
    match environment.template_from_str(source) {
        Ok(template) => Ok(template.undeclared_variables(false).into_iter().collect()),
        Err(_) if kraken_jinja::check(source).is_ok() => Ok(Vec::new()),
        Err(error) => Err(describe(&error, source)),
    }
}
