//! The top-level modules of a crate must not depend on each other in a cycle.

use std::collections::BTreeMap;

use petgraph::{Graph, algo::has_path_connecting};

use crate::{
    find::{Finding, hold},
    paths::paths_from,
    tree::{RustFile, Tree},
};

/// The paths that follow `prefix` outside of tests, each with its line.
fn paths_after(file: &RustFile, prefix: &str) -> Vec<(String, usize)> {
    let starts = file.source.find(prefix).filter(|&index| !file.in_test(index));
    starts
        .flat_map(|index| paths_from(&file.source, index + prefix.split(' ').count(), ""))
        .collect()
}

fn first(path: &str) -> &str {
    path.split([':', '/', '.']).next().unwrap_or_default()
}

/// Every use of one top-level module by another that is part of a cycle.
fn cycles(root: &RustFile, files: &[RustFile]) -> Vec<Finding> {
    let exports = paths_after(root, "use self : :");
    let (mut graph, mut nodes) = (Graph::new(), BTreeMap::new());
    for file in files.iter().filter(|file| file.path != root.path) {
        let Some(own) = file.path.strip_prefix(root.path.trim_end_matches("lib.rs")) else {
            continue;
        };
        let to_root = vec!["super : :"; own.split('/').count()].join(" ");
        for (path, line) in [paths_after(file, "crate : :"), paths_after(file, &to_root)].concat() {
            let export =
                exports.iter().find(|(it, _)| it.ends_with(&format!("::{}", first(&path))));
            let used = first(export.map_or(&path, |(export, _)| export));
            let [from, to] = [first(own), used]
                .map(|name| *nodes.entry(name.to_owned()).or_insert_with(|| graph.add_node(())));
            if from != to {
                let advice =
                    format!("{used} depends on this module; move the shared code below both");
                graph.add_edge(from, to, Finding::new(&file.path, line, advice));
            }
        }
    }
    let edges = graph.raw_edges().iter();
    let cyclic =
        edges.filter(|edge| has_path_connecting(&graph, edge.target(), edge.source(), None));
    cyclic.map(|edge| edge.weight.clone()).collect()
}

#[test]
fn top_level_modules_form_no_cycle() -> anyhow::Result<()> {
    let files = Tree::load()?.rust_files()?;
    let roots = files.iter().filter(|file| file.path.ends_with("src/lib.rs"));
    hold(roots.flat_map(|root| cycles(root, &files)));
    Ok(())
}

#[test]
fn a_cycle_is_found_however_it_is_imported() -> anyhow::Result<()> {
    let root = RustFile::read("src/lib.rs", "pub use self::a::A;")?;
    for (text, count) in [
        ("use crate::{c, a::A};", 2),
        ("use crate::A;", 2),
        ("use super::super::a;", 2),
        ("use super::a;", 0),
        ("#[cfg(test)] use crate::a;", 0),
    ] {
        let files =
            [RustFile::read("src/a.rs", "use crate::b;")?, RustFile::read("src/b/x.rs", text)?];
        assert_eq!(cycles(&root, &files).len(), count, "{text}");
    }
    Ok(())
}
