//! Fuzzes the readers. What they translate is tested through `kraken import`.

use kraken_engine::model::{
    manifest::Manifest,
    resource::{ResourceType, extension},
};
use proptest::{collection::vec, prelude::*, sample::select};

use super::*;

/// For each format: how a file begins, and the pieces that follow, separated by `&`.
const GRAMMARS: [(Format, &str, &str); 3] = [
    (Format::Csv, "name,bmc password,ip,vars/a\nc0,hunter2\n", "c1&c2&,&,&\"&\n&;&/&é&33"),
    (
        Format::Xcat,
        "c0:\nobjtype=node\nbmcpassword=hunter2\n",
        "\ng:\nobjtype=group&\nmac=&\nnicips.&\nnictypes.a=vlan&\nnicdevices.a=&=&|&!&é&\"",
    ),
    (
        Format::Warewulf,
        "nodes: {c0: {profiles: [a], tags: {rootPassword: hunter2}}}\nnodeprofiles:\n a:",
        "\n b:&\n  profiles: [a, b, ~c]&\n  network devices:&\n   é:&\n    ipcidr: /&99& [{}]",
    ),
];

proptest! {
    #[test]
    fn no_input_panics_or_shows_a_password(
        (format, start, pieces) in select(&GRAMMARS[..]),
        choices in vec(any::<prop::sample::Index>(), 0..12),
    ) {
        let declared = ResourceType::new("files").explicit_state().batch().extension();
        let files = Manifest::new("file").extension(extension("files")).extension(declared);
        let catalog = Catalog::build(&[files]).unwrap();
        let pieces: Vec<&str> = pieces.split('&').collect();
        let rest: String = choices.iter().map(|it| *it.get(&pieces)).collect();
        let text = format!("{start}{rest}");
        let result = import(format, text.as_bytes(), &catalog, |_, _, _| Ok(()));
        assert!(!format!("{result:?}").contains("hunter2"));
        assert!(result.is_ok() || !rest.is_empty());
    }
}
