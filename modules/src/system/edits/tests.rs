//! The edits as tables. The results are those of Ansible, except where a comment says otherwise.

use super::{part::Dialect, rewrite::EDITED_BYTES_MAX, *};

type Settings<'a> = &'a [(&'a str, &'a str)];
/// A file, the settings that differ from the usual ones, and the result.
type Case<'a> = (&'a [u8], Settings<'a>, &'a [u8]);

const USUAL: Settings<'static> = &[
    ("match", "^a="),
    ("line", "a=1"),
    ("marker", "# {mark} X"),
    ("block", "n"),
    ("section", "s"),
    ("key", "k"),
    ("value", "1"),
];

/// Returns the file after an edit, and after others have changed that and the edit is undone.
fn edit<P: Part>(
    old: &[u8],
    settings: Settings<'_>,
    others: fn(String) -> String,
) -> std::result::Result<[Vec<u8>; 2], String> {
    let all = values(USUAL.iter().chain(settings).map(|it| (it.0, Some(it.1.into()))));
    let dialect = if all.contains_key("dialect") { Dialect::Ansible } else { Dialect::Kraken };
    let (part, before) = (P::new("key", &all, dialect)?, Document::new(old));
    let (original, mut file) = (Original::of(&part, &before)?, before.clone());
    let content = part::text(&all, P::CONTENT).filter(|_| !all.contains_key("state"));
    let apply = |file: &mut Document| part.edit(file, content);
    apply(&mut file)?;
    let (new, mut changes) = (file.bytes(), Changes::default());
    apply(&mut file)?;
    assert_eq!(file.bytes(), new, "a second edit changes nothing");
    changes.note(content, &before, &file);
    // A tombstone has no dialect.
    let mut part = P::new("key", &all, Dialect::Kraken)?;
    part.remember(&changes);
    file =
        Document::new(&String::from_utf8(new.clone()).map_or(new.clone(), |it| others(it).into()));
    original.restore(&part, &changes, &mut file)?;
    if part.section(&before).is_some_and(|it| !it.1) {
        part.remove_section(&mut file);
    }
    original.restore_end(&mut file);
    Ok([new, file.bytes()])
}

fn hold<P: Part>(cases: &[Case<'_>]) {
    for (old, settings, new) in cases {
        let found = edit::<P>(old, settings, |it| it).unwrap();
        let shown = |it: &[u8]| it.escape_ascii().to_string();
        assert_eq!(found.map(|it| shown(&it)), [shown(new), shown(old)], "{settings:?}");
    }
}

#[test]
fn lines_are_edited_and_restored() {
    hold::<Line>(&[
        (b"", &[], b"a=1\n"),
        (b"x", &[], b"x\na=1\n"),
        (b"x\ny\nx\nz\n", &[("insertAfter", "^x")], b"x\ny\nx\na=1\nz\n"),
        (b"x\ny\nx\nz\n", &[("insertBefore", "^x")], b"x\ny\na=1\nx\nz\n"),
        (b"x\n", &[("insertBefore", "BOF")], b"a=1\nx\n"),
        (b"x\n", &[("insertAfter", "BOF")], b"a=1\nx\n"),
        (b"y\n", &[("insertBefore", "^x")], b"y\na=1\n"),
        (b"a=0\nx\na=2", &[("state", "ABSENT")], b"x\n"),
        (b"\xFF\na=0\xFE\n", &[], b"\xFF\na=1\n"),
        (b"x\na=0\n", &[("insertBefore", "^x")], b"x\na=1\n"),
        (b"a=0\nx\na=2", &[], b"a=0\nx\na=1\n"),
        (b"b\nx\n", &[("line", "b")], b"b\nx\n"),
        (b"b\na=\n", &[("line", "b"), ("state", "ABSENT")], b"b\n"),
        // Line endings stay, and no lines are joined.
        (b"x\r\na=0\r\ny\r\n", &[], b"x\r\na=1\r\ny\r\n"),
        (b"x\r\n", &[], b"x\r\na=1\r\n"),
        (b"a=1\r\n", &[], b"a=1\r\n"),
        (b"a=1", &[], b"a=1"),
        (b"x", &[("insertAfter", "^x")], b"x\na=1\n"),
    ]);
}

#[test]
fn blocks_are_edited_and_restored() {
    hold::<Block>(&[
        (b"", &[], b"# BEGIN X\nn\n# END X\n"),
        (b"x", &[], b"x\n# BEGIN X\nn\n# END X\n"),
        (b"x\n# BEGIN X\no\n# END X\ny", &[], b"x\n# BEGIN X\nn\n# END X\ny"),
        (b"x\ny\nx\nz\n", &[("insertAfter", "^x")], b"x\ny\nx\n# BEGIN X\nn\n# END X\nz\n"),
        (b"x\ny\nx\nz\n", &[("insertBefore", "^x")], b"x\ny\n# BEGIN X\nn\n# END X\nx\nz\n"),
        (b"x\n", &[("insertBefore", "BOF")], b"# BEGIN X\nn\n# END X\nx\n"),
        (b"x\n# BEGIN X\no\n# END X\ny\n", &[("block", "")], b"x\ny\n"),
        (b"x\n# BEGIN X\no\n# END X\ny\n", &[("state", "ABSENT")], b"x\ny\n"),
        (b"x\n", &[("block", "a\n\nb\n\n")], b"x\n# BEGIN X\na\n\nb\n\n# END X\n"),
        (b"y\n", &[("insertBefore", "^x")], b"y\n# BEGIN X\nn\n# END X\n"),
        // Line endings stay, and BOF means the same in both settings.
        (b"x\n# BEGIN X\no\n# END X", &[], b"x\n# BEGIN X\nn\n# END X"),
        (b"x\r\n", &[], b"x\r\n# BEGIN X\r\nn\r\n# END X\r\n"),
        (b"x\n", &[("insertAfter", "BOF")], b"# BEGIN X\nn\n# END X\nx\n"),
    ]);
}

#[test]
fn an_ini_key_that_would_keep_another_value_is_refused() {
    for (old, cause) in [
        ("[s]\nk = 1\n[t]\n[s]\nk=2\n", "line 5 sets k in a repeated section"),
        ("[s]\nk = 0\n  two\n", "k goes on in line 3"),
        ("[s]\nk = 0\n\n  two>=2\n", "k goes on in line 4"),
        ("[s]\nk =\n  two==2\n", "k goes on in line 3"),
        ("[s]\nk = a \\\nb=c\n", "k goes on in line 3"),
    ] {
        for settings in [&[][..], &[("state", "ABSENT")]] {
            let error = edit::<IniKey>(old.as_bytes(), settings, |it| it).unwrap_err();
            assert!(error.contains(cause), "{error}");
        }
    }
}

#[test]
fn ini_keys_are_edited_and_restored() {
    hold::<IniKey>(&[
        (b"x=1", &[], b"x=1\n[s]\nk = 1\n"),
        (b"[s]\nk=1\n", &[], b"[s]\nk = 1\n"),
        (b"[s]\n  k  =  0 \n", &[], b"[s]\nk = 1\n"),
        (b"[s]\n#k=0\nk=2\nk=3\n", &[], b"[s]\nk = 1\n"),
        (b"[s]\n; k = 0\n", &[], b"[s]\nk = 1\n"),
        (b"[s]\n#k=1\n", &[], b"[s]\nk = 1\n"),
        (b"[s]\nk=2\nk=1\n", &[], b"[s]\nk = 1\n"),
        (b"[s]\nk=1\nk=2\n", &[], b"[s]\nk = 1\n"),
        (b"[s]\na=1\n\n# c\n\n[t]\nk=0\n", &[], b"[s]\na=1\nk = 1\n\n# c\n\n[t]\nk=0\n"),
        (b"[s]\nk\n", &[], b"[s]\nk = 1\n"),
        (b"[s]\nkk=2\nK=2\nk x\n", &[], b"[s]\nkk=2\nK=2\nk x\nk = 1\n"),
        (b"[ s ] ; c\na=1", &[], b"[ s ] ; c\na=1\nk = 1\n"),
        (b"[s]\na=1\n[t]\n[s]\nk=1\n", &[], b"[s]\na=1\nk = 1\n[t]\n[s]\nk=1\n"),
        (b"[s]\nk = 0\n  a=1\n", &[("separator", "=")], b"[s]\nk=1\n  a=1\n"),
        (b"# c\n[t]\nk=0\n", &[("section", "")], b"k = 1\n# c\n[t]\nk=0\n"),
        (b"a=1\n\n[t]\n", &[("section", "")], b"a=1\nk = 1\n\n[t]\n"),
        (b"[s]\n#k=0\nk=2\nk=3\n", &[("state", "ABSENT")], b"[s]\n#k=0\n"),
        (b"[s]\nk=0\n", &[("value", "")], b"[s]\nk = \n"),
        (b"[s]\nk: 0\n", &[], b"[s]\nk: 0\nk = 1\n"),
        (b"[s]\nk=1 ; c\n", &[], b"[s]\nk = 1\n"),
        (b"[s]\n# k is a key\n", &[], b"[s]\nk = 1\n# k is a key\n"),
        (b"[s]\n# k\nk=0\n", &[], b"[s]\n# k\nk = 1\n"),
        (b"[s]\nk=0\n#k=1\n", &[], b"[s]\nk = 1\n"),
        (b"[s]\n  # k=0\nj=1\n", &[], b"[s]\nk = 1\nj=1\n"),
        (b"[s]\na=1\n# THE END\n", &[], b"[s]\na=1\nk = 1\n# THE END\n"),
        (b"[s]\n## k=0\n", &[], b"[s]\nk = 1\n## k=0\n"),
        (b"  [s]\nk=0\n [t]\nk=3\n", &[], b"  [s]\nk=0\n [t]\nk=3\n[s]\nk = 1\n"),
        (b"[s]\n  k=1\n", &[], b"[s]\nk = 1\n"),
        (b"[s]\n#k=0\n#k=2\n", &[], b"[s]\nk = 1\n"),
        (b"[s]\nk=1\n#k=2\n", &[], b"[s]\nk = 1\n"),
        (b"[s]\na=1\n[t\nk=2\n", &[], b"[s]\na=1\nk = 1\n[t\nk=2\n"),
        (b"[s]\n# BEGIN X\na=1\n# END X\n", &[], b"[s]\n# BEGIN X\na=1\n# END X\nk = 1\n"),
        (b"[s]\n  k = 0\n  flag\n", &[], b"[s]\n  k = 1\n  flag\n"),
        // Line endings and the byte order mark stay, and no blank line is added.
        (b"", &[], b"[s]\nk = 1\n"),
        (b"", &[("section", "")], b"k = 1\n"),
        (b"[s]\r\nk=0\r\n", &[], b"[s]\r\nk = 1\r\n"),
        (b"\xEF\xBB\xBF[s]\nk=0\n", &[], b"\xEF\xBB\xBF[s]\nk = 1\n"),
    ]);
}

#[test]
fn ansibles_dialect_gives_its_bytes() {
    const ANSIBLE: (&str, &str) = ("dialect", "ansible");
    hold::<Line>(&[
        (b"a=1", &[ANSIBLE], b"a=1\n"),
        (b"x\r\na=1\r\ny\r\n", &[ANSIBLE], b"x\r\na=1\ny\r\n"),
        (b"x\r\ny", &[ANSIBLE], b"x\r\ny\na=1\n"),
        (b"a=0\r\n", &[ANSIBLE, ("match", "^a=.$")], b"a=0\r\na=1\n"),
        (b"a=1\r\n", &[ANSIBLE, ("match", "^a=.$")], b"a=1\n"),
        (b"x\ny\n", &[ANSIBLE, ("insertBefore", "")], b"x\ny\na=1\n"),
        (b"x\nEOF\n", &[ANSIBLE, ("insertBefore", "EOF")], b"x\na=1\nEOF\n"),
    ]);
    hold::<Block>(&[
        (b"x\r\n", &[ANSIBLE], b"x\r\n# BEGIN X\nn\n# END X\n"),
        (b"", &[ANSIBLE, ("block", "n\r\n")], b"# BEGIN X\nn\r\n# END X\n"),
        (b"x\n", &[ANSIBLE, ("insertAfter", "BOF")], b"x\n# BEGIN X\nn\n# END X\n"),
    ]);
    hold::<IniKey>(&[
        (b"[s]\nk = 1\nx", &[ANSIBLE], b"[s]\nk = 1\nx\n"),
        (b"[s]\n  k = 0\n  flag\n", &[ANSIBLE], b"[s]\nk = 1\n  flag\n"),
    ]);
}

#[test]
fn an_undo_keeps_the_edits_of_others() {
    let absent = &[("state", "ABSENT")];
    let undone = |result: std::result::Result<[Vec<u8>; 2], String>| {
        String::from_utf8(result.unwrap()[1].clone()).unwrap()
    };
    let around = |it| format!("top\n{it}end\n");
    for (found, expected) in [
        (edit::<Line>(b"x\na=0\ny\n", &[], around), "top\nx\na=0\ny\nend\n"),
        (edit::<Line>(b"x\na=0\na=2\ny\n", absent, around), "top\nx\na=0\na=2\ny\nend\n"),
        (edit::<Line>(b"x\n", &[], |it| format!("a=7\n{it}")), "a=7\nx\n"),
        (edit::<Line>(b"a=5\na=0\n", &[], |it| it.replace('5', "6")), "a=6\na=0\n"),
        (edit::<Line>(b"#b\nx\n#b\n", &[("match", "^#b")], around), "top\n#b\nx\n#b\nend\n"),
        (edit::<Block>(b"x\n", &[], around), "top\nx\nend\n"),
        (edit::<IniKey>(b"x\n", &[], |it| it + "j=2\n"), "x\n[s]\nj=2\n"),
        (edit::<IniKey>(b"[s]\nk=0\n", absent, |_| "[t]\n".into()), "[t]\n[s]\nk=0\n"),
    ] {
        assert_eq!(undone(found), expected);
    }
}

#[test]
fn broken_markers_and_further_lines_are_errors() {
    for old in
        ["# BEGIN X\nx\n", "# END X\n", "# END X\n# BEGIN X\n", "# BEGIN X\n# BEGIN X\n# END X\n"]
    {
        for settings in [&[][..], &[("state", "ABSENT")]] {
            assert!(edit::<Block>(old.as_bytes(), settings, |it| it).is_err(), "{old}");
        }
    }
    assert!(edit::<Block>(b"", &[("block", "# END X")], |it| it).is_err());
    assert!(edit::<Line>(b"", &[("line", "a\nb")], |it| it).is_err());
    assert!(edit::<IniKey>(b"", &[("value", "a\n[b]")], |it| it).is_err());
}

#[test]
fn a_file_is_edited_up_to_the_limit_and_keeps_its_attributes() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("file");
    std::fs::write(&path, "old").unwrap();
    let flags = rustix::fs::XattrFlags::empty();
    let has_attribute = rustix::fs::setxattr(&path, "user.a", b"b", flags).is_ok();
    let stage =
        |length| Rewrite::stage(&path, (Some(b"old".into()), vec![b'x'; length]), 0, folder.path());
    assert!(stage(EDITED_BYTES_MAX + 1).is_err());
    stage(EDITED_BYTES_MAX).unwrap().commit().unwrap();
    assert!(stage(1).unwrap().commit().is_err(), "it has changed since it was read");
    assert_eq!(rewrite::read(&path).unwrap().1.unwrap().len(), EDITED_BYTES_MAX);
    assert_eq!(rustix::fs::getxattr(&path, "user.a", &mut [0; 1][..]).is_ok(), has_attribute);
    std::fs::write(&path, vec![b'x'; EDITED_BYTES_MAX + 1]).unwrap();
    assert!(rewrite::read(&path).is_err());
}
