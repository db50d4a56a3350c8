//! Manifests and templates as people write them.

use super::*;

const MAP: &str = "{apiVersion: v1, kind: ConfigMap, metadata: {name: a}}";

fn read(text: &str) -> Result<Vec<Json>, String> {
    let mut objects = Objects::default();
    objects.add("f", text.as_bytes())?;
    objects.manifest().map(|_| objects.items)
}

fn template(spec: &str) -> String {
    format!(
        "tosca_definitions_version: x\ntopology_template:\n  inputs: {{v: {{default: 1.10}}}}\n  \
         node_templates:\n    a:\n      type: tosca.nodes.indigo.KubernetesObject\n      \
         properties: {{name: web, spec: {spec}}}"
    )
}

#[test]
fn helm_output_is_read_as_kubectl_reads_it_without_test_and_delete_hooks() {
    let hook = MAP.replace("name: a", "name: b, annotations: {helm.sh/hook: pre-delete}");
    let map = MAP.replace("}}", ", uid: x}, v: [no, 'no', 0644]}");
    let list = format!("{{kind: ConfigMapList, items: [{map}, {map}]}}");
    let objects =
        read(&format!("Pulled: r\nDigest: d\n---\n# empty\n---\n{hook}\n---\n{list}")).unwrap();
    assert_eq!(objects.len(), 1);
    assert_eq!(objects[0]["v"].to_string(), r#"[false,"no",420]"#);
    assert!(objects[0]["metadata"]["uid"].is_null());
}

#[test]
fn concat_puts_a_blank_only_after_a_key() {
    let spec = r#"{concat: ["apiVersion: v1\nkind: Pod\nimage: web:", {get_input: v},
        "\nmetadata:\n  name:", {get_property: [SELF, name]}]}"#;
    let pod = &read(&template(spec)).unwrap()[0];
    assert_eq!([text(&pod["image"]), text(&pod["metadata"]["name"])], ["web:1.10", "web"]);
}

#[test]
fn mistakes_name_file_line_and_cause() {
    for (text, expected) in [
        (format!("{MAP}\n---\nkind: Pod"), "f: line 3: apiVersion is missing"),
        (MAP.replace("name", "generateName"), "line 1: generateName"),
        (format!("{MAP}\n---\n{}", MAP.replace("}}", "}, a: 1}")), "also defined in f, line 1"),
        (MAP.replace("}}", &format!("}}, a: {}}}", "x".repeat(STRING_BYTES_MAX))), "limited"),
        ("# nothing".to_owned(), "no Kubernetes objects"),
        (template("{get_input: w}"), "line 7: the input w has no default"),
        (template("{get_property: [a, spec]}"), "cycle"),
        (template("{get_attribute: [a, b]}"), "supported functions"),
    ] {
        let why = read(&text).unwrap_err();
        assert!(why.contains(expected), "{why}");
    }
}

mod properties {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_damaged_template_gives_named_objects_or_an_error(
            at in 0..260_usize,
            noise in "[-:{}\\[\\],'\n a-z&*é]{0,6}",
        ) {
            let mut damaged = template(&format!("{{concat: ['{MAP} #', {{get_input: v}}]}}"));
            damaged.insert_str(at.min(damaged.len()), &noise);
            for object in read(&damaged).unwrap_or_default() {
                prop_assert!(!object["metadata"]["name"].is_null());
            }
        }
    }
}
