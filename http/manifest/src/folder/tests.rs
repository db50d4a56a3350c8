//! Folders on disk, read as the server would read their bundle.

use std::fs;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use kraken_engine::model::blob::{BlobRef, CONTENT_BYTES_MAX};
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
    let bundle = Bundle::of(&find_manifests(folder.path())?, false)?;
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
}

#[test]
fn only_the_sources_that_do_not_fit_become_blobs() {
    let blobs = |sizes: &[usize]| {
        let names: Vec<String> = (0..sizes.len()).map(|it| format!("data/{it}")).collect();
        let bytes = vec![b'x'; 5 << 20];
        let files = names.iter().zip(sizes).map(|(name, size)| (name.as_str(), &bytes[..*size]));
        let cfg =
            read(&files.chain([("a/n.yaml", NODE)]).collect::<Vec<_>>()).unwrap().remove(0).cfg;
        BlobRef::all(&cfg).count()
    };
    assert_eq!(blobs(&[4 << 20, 1 << 20, 0]), 0);
    assert_eq!(blobs(&[(4 << 20) + 1, 1 << 20, 0]), 1);
    assert_eq!(blobs(&[4 << 20, 3 << 20, 512 << 10]), 2);
    assert_eq!(blobs(&[1 << 20; 33]), 33);
}

#[test]
fn a_source_has_a_size_limit() {
    let folder = tempfile::tempdir().unwrap();
    fs::create_dir(folder.path().join("a")).unwrap();
    fs::write(folder.path().join("a/n.yaml"), NODE).unwrap();
    let (data, files) =
        (fs::File::create(folder.path().join("data")).unwrap(), folder.path().join("a"));
    let bundle = |bytes| {
        data.set_len(bytes).unwrap();
        Bundle::of(&find_manifests(&files).unwrap(), false)
    };
    assert_eq!(bundle(CONTENT_BYTES_MAX).unwrap().blobs().count(), 1);
    let error = bundle(CONTENT_BYTES_MAX + 1).unwrap_err();
    assert!(error.contains("n.yaml, line 3") && error.contains("over 268435456 bytes"), "{error}");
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
