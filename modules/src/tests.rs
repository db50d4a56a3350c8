//! Tests of all built-in modules together.

mod page;
mod plans;
mod upgrade;

use kraken_actors::module::Factory;
use kraken_engine::{
    model::manifest::Manifest,
    plan::{
        catalog::Catalog,
        check::{Source, check},
    },
};

use super::*;

#[test]
fn nothing_is_found_in_the_manifests_together() {
    proved(builtin());
    proved([builtin(), on_request()].concat());
}

fn proved(factories: Vec<Factory>) {
    let mut sources: Vec<Source> = vec![base().into()];
    sources.extend(factories.iter().map(|factory| Source::from(factory.manifest().clone())));
    let found: Vec<String> = check(&sources).iter().map(ToString::to_string).collect();
    assert_eq!(found, [""; 0]);
}

#[test]
fn what_a_module_would_refuse_is_refused_before() {
    let name = |text: &str| Name::new(text).unwrap();
    let check = |path: &str, text: &str| {
        let path = Path::new(path).unwrap();
        super::check(&name(NODE_KIND), &path, &text.into()).err().unwrap_or_default()
    };
    for (path, text, expected) in [
        ("/files/motd/mode", "0644", ""),
        ("/files/motd/mode", "9999", "\"9999\" is not three or four octal digits"),
        ("/files/motd/mode", "u=rw", "\"u=rw\" is not three or four octal digits"),
        ("/files/motd/mode", "", "\"\" is not three or four octal digits"),
        ("/files/motd/path", "etc/~motd", ""),
        ("/files/motd/path", "~/motd", "~ is not expanded here"),
        ("/files/motd/path", "~root/motd", "~ is not expanded here"),
        ("/files/motd/path", "a/../b", "path \"a/../b\" must not contain `..`"),
        ("/files/motd/path", "${node.name}/x", ""),
        ("/files/motd/path", "${node.nmae}", "unknown variable \"${node.nmae}\""),
        ("/services/web/ready/tcp", "127.0.0.1:80", ""),
        ("/services/web/ready/tcp", "127.0.0.1", "write host:port"),
        ("/services/web/ready/http", "localhost", "write http://host:port/path"),
        ("/services/web/command", "${service.data}/run", ""),
        ("/services/web/command", "${service.date}/run", "unknown variable"),
        ("/services/web/env/A", "${node.nmae}", "unknown variable"),
        ("/services/web/env/A", "${HOME}", ""),
        ("/execs/disk/folder", "${exec.nmae}", "unknown variable"),
        ("/files/motd/content", "~/..", ""),
        ("/boot/args/console", "ttyS0,115200", ""),
        ("/boot/args/x", "1 init=/bin/sh", "a kernel argument cannot contain spaces"),
        ("/boot/args/x", "${node.name}", ""),
        ("/boot/args/x", "${ip}", "unknown variable"),
        ("/boot/gateway", "10.1.0", "write an address"),
        ("/image", "~/..", ""),
    ] {
        let found = check(path, text);
        assert!(found.contains(expected) && found.is_empty() == expected.is_empty(), "{found}");
    }
    let mode = Path::new("/files/motd/mode").unwrap();
    assert_eq!(super::check(&name("rack"), &mode, &"9999".into()), Ok(()));
}

#[test]
fn all_manifests_compile_together() {
    let mut factories = builtin();
    factories.extend(on_request());
    let mut manifests: Vec<Manifest> = vec![base()];
    manifests.extend(factories.iter().map(|factory| factory.manifest().clone()));
    if let Err(problems) = Catalog::build(&manifests) {
        panic!("{problems:?}");
    }
}
