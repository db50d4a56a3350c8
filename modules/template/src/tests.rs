//! Templates against a fixed context.

use kraken_engine::model::{
    id::Name,
    path::Path,
    state::State,
    template::{Hardware, NodeEntry},
    value::Value,
};

use crate::{Job, check};

fn job(source: &str) -> Job {
    let mut cfg = State::new();
    cfg.put("/files/f/template", Some(source.into()));
    cfg.put("/files/f/context", Some(["".into(), "rack=r1".into()].into_iter().collect()));
    cfg.put("/vars/ntp/server", Some("10.1.0.1".into()));
    cfg.put("/vars/raw", Some("{{ 1 + 1 }} <&>".into()));
    let fact = (&Path::constant("/host/cpu/count"), &Value::Int(8));
    Job::new(&Name::constant("c001"), &cfg, "f", [fact].into_iter()).unwrap()
}

fn render(source: &str) -> Result<String, String> {
    let node = |n: u8| NodeEntry {
        name: Name::constant(&format!("c00{n}")),
        labels: [(Name::constant("odd"), (n % 2).to_string())].into(),
        addresses: vec![format!("10.0.0.{n}")],
        interfaces: [("ib0".to_owned(), format!("10.3.0.{n}"))].into(),
        hardware: (n < 3).then(|| Hardware {
            cpus: 64,
            memory_mib: 1024,
            gpus: vec!["10de:20b0".into(); n.into()],
        }),
    };
    job(source).render(&(1..=3).map(node).collect())
}

#[test]
fn a_mistake_in_an_expression_is_never_false_or_empty() {
    let evaluator =
        crate::job::expressions::Evaluator::new(&job("{{ vars }} {{ facts }} {{ node }}"));
    let item = serde_json::json!([{"name": "a", "on": true}, {"name": "b", "on": false}]);
    let evaluate =
        |source: &str| evaluator.value(&source.into(), Some(&item), false).map(|it| it.to_string());
    for (source, expected) in [
        ("{{ item | selectattr('on') | map(attribute='name') | list }}", r#"["a"]"#),
        ("{{ item | selectattr('of', 'defined') | list }}", "[]"),
        ("{{ vars.ntp.server | ipadd(1) }}:{{ range(facts.cpu.count) | last }}", r#""10.1.0.2:7""#),
        ("{{ vars.nope | default('Yes') | bool and '12' | int > 11 }}", "true"),
        ("{{ 'x' if vars.nope is defined }}y", r#""y""#),
    ] {
        assert_eq!(evaluate(source).as_deref(), Ok(expected), "{source}");
    }
    for (source, cause) in [
        ("{{ item | selectattr('of') | list }}", "undefined"),
        ("{{ item | rejectattr('of', 'eq', 1) | list }}", "undefined"),
        ("/{{ item | map(attribute='of') | join }}", "undefined"),
        ("{{ vars.nope is true }}", "undefined"),
        ("{{ none | list }}", "list"),
        ("{{ '12.1' >= 99 }}", "cannot compare"),
        ("{{ 'ture' | bool }}", "ture is neither true nor false"),
    ] {
        let result = evaluate(source);
        assert!(result.as_ref().is_err_and(|it| it.contains(cause)), "{source}: {result:?}");
    }
}

#[test]
fn templates_read_their_context() {
    for (source, expected) in [
        ("{{ node.name }} in {{ node.labels.rack }}\n", "c001 in r1\n"),
        ("{{ vars.ntp.server }} {{ facts.cpu.count * 2 }}", "10.1.0.1 16"),
        ("{{ node.cfg.vars.ntp.server }}", "10.1.0.1"),
        ("{{ nodes()[1].interfaces.ib0 }}", "10.3.0.2"),
        ("{{ nodes()[0].hardware.cpus }} {{ nodes()[1].hardware.gpus | length }}", "64 2"),
        ("{{ nodes()[1].hardware.gpus | select('startingwith', '10de:') | list | length }}", "2"),
        ("{{ nodes() | selectattr('hardware', 'defined') | fold }}", "c[001-002]"),
        ("hardware: {{ nodes()[0] | length }}", "hardware: 5"),
        ("{{ vars.raw }}", "{{ 1 + 1 }} <&>"),
        ("{{ vars.missing | default(3) }}", "3"),
        ("{% for k, v in vars.ntp.items() %}\n{{ k }}\n{% endfor %}\n", "server\n"),
        ("{% for n in nodes('odd=1') %}{{ n.address }} {% endfor %}", "10.0.0.1 10.0.0.3 "),
        ("{{ nodes() | fold }} {{ 'a[1-2]' | expand | join(',') }}", "c[001-003] a1,a2"),
        ("{{ '10.0.0.255' | ipadd(2) }} {{ 'fd00::1' | ipadd(15) }}", "10.0.1.1 fd00::10"),
        (
            "{% set n = '10.1.2.3/22' %}{{ n|network }} {{ n|netmask }} {{ n|broadcast }}",
            "10.1.0.0 255.255.252.0 10.1.3.255",
        ),
        ("{{ 'a $b' | quote }} {{ 'a\"' | tojson }}", "'a $b' \"a\\\"\""),
        ("{{ secret('db') }}", "(secret db)"),
        ("a\r\nb\r\n", "a\r\nb\r\n"),
    ] {
        assert_eq!(render(source).as_deref(), Ok(expected), "{source}");
    }
}

#[test]
fn mistakes_and_excesses_are_errors() {
    for (source, expected) in [
        ("\n{{ vars.typo }}", "line 2: undefined value"),
        ("{{ vars.typo | quote }}", "undefined"),
        ("{{ nodes(vars.typo) }}", "undefined"),
        ("{{ '10.0.0.0/24' | ipadd(256) }}", "out of range"),
        ("{{ secret(vars.raw) }}", "literally"),
        ("{% macro m() %}{{ m() }}{% endmacro %}{{ m() }}", "recursion"),
        (
            "{% for a in range(9999) %}{% for b in range(9999) %}{% endfor %}{% endfor %}",
            "over 5000000 instructions",
        ),
        ("{{ 'x' * 4194305 }}", "limited to 4194304 bytes"),
    ] {
        let error = render(source).unwrap_err();
        assert!(error.contains(expected), "{source}: {error}");
    }
    assert!(render("{{ 'x' * 4194304 }}").is_ok());
    assert!(check("a\n\n{% if %}").unwrap_err().starts_with("line 3: syntax error"));
}

#[test]
fn an_error_does_not_quote_a_secret() {
    let mut job = job("{{ secret('db') | ipadd(1) }}");
    job.secrets = Some([("db".to_owned(), "hunter2".to_owned())].into());
    assert!(!job.render(&[].into()).unwrap_err().contains("hunter2"));
}

#[test]
fn only_templates_that_ignore_their_node_are_shared() {
    assert!(
        job("{% for node in nodes() %}{{ node.name }}{{ vars.raw }}{% endfor %}")
            .is_shared()
            .unwrap()
    );
    for own in ["node.name", "facts.os", "secret('a')"] {
        assert!(!job(&format!("{{{{ nodes() }}}}{{{{ {own} }}}}")).is_shared().unwrap());
    }
}
