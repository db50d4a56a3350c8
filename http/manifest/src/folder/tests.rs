//! Folders on disk, read as the server would read their bundle.

use std::fs;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::json;

use super::{Bundle, find_manifests};
use crate::{
    document::{self, Defaults, Document},
    error::ReadError,
};

fn read(files: &[(&str, &[u8])]) -> Result<Vec<Document>, String> {
    let folder = tempfile::tempdir().unwrap();
    for (name, bytes) in files {
        let path = folder.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, bytes).unwrap();
    }
    let mut bundle = Bundle::default();
    find_manifests(folder.path())?.iter().try_for_each(|file| bundle.add(file))?;
    document::read(bundle.text.as_bytes(), &Defaults::default()).map_err(|error| match error {
        ReadError::BadBody(faults) => bundle.describe(&faults),
        other => other.to_string(),
    })
}

const NODE: &[u8] = b"kind: node\nname: n1\ncfg: {files: {f: {source: ../data}}}";

#[test]
fn a_source_arrives_byte_for_byte() {
    let text: String =
        ('\u{1}'..'\u{300}').chain("\u{feff}\u{2028}\u{ffff}😀\r\n---\n".chars()).collect();
    for bytes in [text.as_bytes(), b"", b"\xff\0", b"\xef\xbb\xbfa", &vec![b'x'; 4 << 20]] {
        let cfg = read(&[("a/n.yaml", NODE), ("data", bytes)]).unwrap().remove(0).cfg;
        let binary = || STANDARD.decode(cfg.texts("/files/f/base64").collect::<String>()).unwrap();
        assert!(cfg.text("/files/f/content").map_or_else(binary, Vec::from) == bytes);
    }
    let error = read(&[("a/n.yaml", NODE), ("data", &vec![0; (4 << 20) + 1])]).unwrap_err();
    assert!(error.contains("n.yaml, line 3") && error.contains("over 4194304 bytes"), "{error}");
}

#[test]
fn sources_and_hidden_files_are_not_manifests() {
    let files: [(&str, &[u8]); 4] =
        [("a/n.yaml", NODE), ("data/x/y.yaml", b"["), (".git/z.yml", b"["), ("README.md", b"[")];
    let cfg = read(&files).unwrap().remove(0).cfg;
    assert!(cfg.iter().any(|(_, value)| value.as_str() == Some("f/x/y.yaml")));
    assert!(read(&files[2..]).unwrap_err().contains("has no manifests"));
}

#[test]
fn a_fault_names_its_own_file_and_line() {
    for first in [
        &b"kind: node\r\nname: a\r\n"[..],
        b"%YAML 1.2\n---\n{kind: node, name: a}\n...\n",
        b"\n",
        b"# x",
        b"[]",
    ] {
        let error = read(&[("a.yaml", first), ("b.yaml", b"\xef\xbb\xbf---\nkind: node\nnmae: b")])
            .unwrap_err();
        assert!(error.contains("b.yaml, line 3, column 1, nmae"), "{error}");
    }
}

#[test]
fn variables_keep_their_digits_and_a_bare_resource_is_present() {
    let text =
        b"{kind: node, name: n, cfg: {vars: {a: 0644, b: [1.10], c: 7}, packages: {jq: {}}}}";
    let mut document = read(&[("n.yaml", text)]).unwrap().remove(0);
    document.add_implied(None);
    let vars = json!({"a": "0644", "b": ["1.10"], "c": 7});
    let expected = json!({"vars": vars, "packages": {"jq": {"state": "PRESENT"}}});
    assert_eq!(kraken_types::json::nest(document.cfg.iter()), expected);
}
