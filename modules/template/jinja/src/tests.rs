//! The limits, and random input. `tests/cases.rs` compares results with those of Ansible.

use std::{rc::Rc, thread};

use proptest::prelude::*;

use crate::{
    Data, Scope,
    error::Result,
    evaluator::{EVALUATION_DEPTH_MAX, STEPS_MAX, TEMPLATE_DEPTH},
    parser::NESTING_MAX,
    value::{ITEMS_MAX, TEXT_BYTES_MAX, sharing::VALUE_DEPTH_MAX},
};

/// The stack of a thread in Rust and in Tokio, in bytes.
const STACK_BYTES: usize = 2 << 20;

/// Each variable `vN` reads the one before it, and each file is its own name.
struct Chain;

impl Scope for Chain {
    fn variable(&self, name: &str) -> Option<Data> {
        let number: usize = name.strip_prefix('v')?.parse().ok()?;
        let source = number.checked_sub(1).map(|it| format!("{{{{ v{it} }}}}"));
        Some(source.map_or(Data::Int(0), Data::Template))
    }

    fn file(&self, name: &str) -> Option<String> {
        Some(match name {
            "include" | "extends" => format!("{{% {name} '{name}' %}}"),
            "import" => "{% import 'import' as it %}".to_owned(),
            "lookup" => "{{ lookup('template', 'lookup') }}".to_owned(),
            // The parser is at its deepest while the evaluator is.
            _ => format!(
                "{{{{ 0 and {} }}}}{{{{ lookup('template', '') }}}}",
                nest("{1:", "1", "}", NESTING_MAX / 4 - 2)
            ),
        })
    }
}

fn nest(start: &str, middle: &str, end: &str, depth: usize) -> String {
    [&start.repeat(depth), middle, &end.repeat(depth)].concat()
}

fn render(source: &str) -> Result<String> {
    thread::scope(|threads| {
        let work = || crate::render(source, &(Rc::new(Chain) as Rc<dyn Scope>));
        let thread = thread::Builder::new().stack_size(STACK_BYTES).spawn_scoped(threads, work);
        thread.unwrap().join().unwrap()
    })
}

#[track_caller]
fn assert_fails(source: &str, cause: &str) {
    let error = render(source).map(|it| it.len()).expect_err(source).to_string();
    assert!(error.contains(cause), "{source:.200}: {error}");
}

#[test]
fn syntax_is_nested_up_to_a_limit() {
    let negated = |depth| format!("{{{{ {}1 }}}}", "not ".repeat(depth));
    assert!(render(&negated(NESTING_MAX / 2 - 2)).is_ok());
    assert_fails(&negated(NESTING_MAX / 2 - 1), "nested too deeply");
    let expressions = [
        ("(", ")"),
        ("[", "]"),
        ("{1:", "}"),
        ("dict(a=", ")"),
        ("1|d(", ")"),
        ("v0[", "]"),
        ("-", ""),
        ("", "+1"),
        ("", "|int"),
        ("", " if 1"),
        ("0 if 0 else ", ""),
    ];
    let statements = [
        ("{% if 1 %}", "{% endif %}"),
        ("{% for a in [1] %}", "{% endfor %}"),
        ("{% filter trim %}", "{% endfilter %}"),
        ("{% macro m() %}", "{% endmacro %}{{ m() }}"),
    ];
    for depth in (5..=NESTING_MAX).step_by(5).chain([10_000]) {
        let printed = expressions.map(|it| format!("{{{{ {} }}}}", nest(it.0, "1", it.1, depth)));
        for source in printed.into_iter().chain(statements.map(|it| nest(it.0, "a", it.1, depth))) {
            let result = render(&source);
            assert!(depth < NESTING_MAX || result.is_err(), "{source:.200}");
        }
    }
}

#[test]
fn variables_are_nested_up_to_a_limit() {
    let longest = (EVALUATION_DEPTH_MAX - 1) / (TEMPLATE_DEPTH + 1);
    assert_eq!(render(&format!("{{{{ v{longest} }}}}")).unwrap(), "0");
    assert_fails(&format!("{{{{ v{} }}}}", longest + 1), "nested too deeply");
}

#[test]
fn endless_recursion_fails() {
    for source in [
        "{% macro m() %}{{ m() }}{% endmacro %}{{ m() }}",
        "{% macro m(a=m()) %}{% endmacro %}{{ m() }}",
        "{% include 'include' %}",
        "{% extends 'extends' %}",
        "{% import 'import' as it %}",
        "{{ lookup('template', 'lookup') }}",
        "{{ lookup('template', '') }}",
        "{% set a = [] %}{{ a.append([a]) }}{{ a[0][0].append(a[0]) }}",
    ] {
        assert_fails(source, "nested too deeply");
    }
}

#[test]
fn values_are_nested_up_to_a_limit() {
    let grow = |step, times| {
        format!(
            "{{% set o = namespace(a=[]) %}}{{% for _ in range({times}) %}}{step}{{% endfor %}}"
        )
    };
    let outwards = "{% set o.a = [o.a] %}";
    let inwards = "{{ o.a.append([]) }}{% set o.a = o.a[0] %}";
    for step in [outwards, inwards] {
        assert!(render(&grow(step, VALUE_DEPTH_MAX - 1)).is_ok());
        assert_fails(&grow(step, VALUE_DEPTH_MAX), "nested too deeply");
    }
    assert_fails(&grow("{% set o.a = [o.a, o.a] %}", 60), "limited");
    assert_fails(&grow("{% set o.a = namespace(a=o.a) %}", 1), "namespace");
}

#[test]
fn steps_are_limited() {
    // Each number of a range is a step, and so are the call and its argument.
    let ranges = |last| {
        "{% set _ = range(999998) %}".repeat(STEPS_MAX / 1_000_000 - 1)
            + &format!("{{% set _ = range({last}) %}}")
    };
    assert!(render(&ranges(999_998)).is_ok());
    assert_fails(&ranges(999_999), "steps");
    assert_fails(&(ranges(999_900) + "{% for _ in 'a' * 100 %}{% endfor %}"), "steps");
}

#[test]
fn sizes_are_limited() {
    let kibibytes = format!(
        "{{% set a = 'a' * 1024 %}}{{% set b = ([a] * {}) | join %}}",
        TEXT_BYTES_MAX >> 10
    );
    assert!(render(&format!("{{{{ range({ITEMS_MAX}) | length }}}}")).is_ok());
    assert_fails(&format!("{{{{ range({ITEMS_MAX} + 1) | length }}}}"), "limited");
    assert_eq!(render(&format!("{kibibytes}{{{{ b }}}}")).unwrap().len(), TEXT_BYTES_MAX);
    for larger in [
        "b }}a{{ ''",
        "b ~ 'a'",
        "[b, b] | join",
        "[b] | string",
        "[b] | to_json",
        "a | replace('a', a * 5)",
        "[1] * 2 ** 40",
        "'%99999999s' % 1",
        "a | center(2 ** 40)",
        "a | product(a, 'ab')",
        "a | regex_replace('', a * 5)",
    ] {
        assert_fails(&format!("{kibibytes}{{{{ {larger} }}}}"), "limited");
    }
}

mod properties {
    use super::*;

    const TAGS: &str = "{{ }} {% %} {# #} {%- -%} +%} {{- -}} \n \r #jinja2: raw endraw if elif \
        else endif for in endfor set endset macro endmacro call endcall block endblock include é \
        \\ ' \"";
    const CODE: &str = "( ) [ ] { } , : . = | ~ + - * ** / // % < == is not and or v1 a 0 1 -1 1.5 \
        0x 1e 9223372036854775807 'é' '' '%s' '{}' '\\x' '(' none true [1,'a'] {'a':[]} |int |map \
        |sort |to_yaml |indent |round |regex_replace |wordwrap .format .split .pop range(3)";

    fn sequences(lists: &[&'static str]) -> impl Strategy<Value = Vec<&'static str>> + use<> {
        let tokens: Vec<_> = lists.iter().flat_map(|it| it.split(' ')).collect();
        prop::collection::vec(prop::sample::select(tokens), 0..40)
    }

    proptest! {
        #[test]
        fn no_sequence_of_tokens_panics(
            tags in sequences(&[TAGS, CODE]),
            code in sequences(&[CODE]),
        ) {
            let scope: Rc<dyn Scope> = Rc::new(Chain);
            // Short pieces are more often valid.
            for size in [2, 3, 5, 40] {
                for piece in tags.windows(size.min(tags.len()).max(1)) {
                    drop(crate::render(&piece.concat(), &scope));
                    drop(crate::uses(&format!("{{% {} %}}", piece.join(" "))));
                }
                for piece in code.windows(size) {
                    drop(crate::expression(&piece.join(" "), &scope));
                }
            }
        }
    }
}
