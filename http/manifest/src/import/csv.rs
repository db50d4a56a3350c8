//! Reads a table of nodes, as spreadsheets save it.

use kraken_engine::model::id::Name;

use super::{
    fields::{self, Fields, is_confidential},
    site::Site,
    translation::{CONFIDENTIAL, Translation},
};

/// The columns, each with its headings in lower case and without punctuation.
const COLUMNS: [(&str, &[&str]); 14] = [
    ("name", &["name", "node", "nodename", "host", "hostname"]),
    (
        "/ipv4/ifaces/eth0/eth/mac",
        &["mac", "macaddress", "hwaddr", "adminmac", "bootmac", "pxemac"],
    ),
    ("ip", &["ip", "ipaddress", "ipaddr", "adminip"]),
    ("/ipv4/ifaces/eth0/ip/subnet", &["netmask", "mask", "subnetmask", "prefix"]),
    ("/boot/gateway", &["gateway"]),
    (
        "/power/address",
        &["bmc", "bmcip", "bmcaddress", "bmcipaddress", "ipmi", "ipmiip", "ipmiaddress"],
    ),
    ("user", &["bmcuser", "bmcusername", "ipmiuser", "ipmiusername"]),
    ("password", &["bmcpassword", "ipmipassword"]),
    ("image", &["image"]),
    ("/labels/role", &["role"]),
    ("/labels/rack", &["rack"]),
    ("/labels/chassis", &["chassis"]),
    ("/labels/pdu", &["pdu"]),
    ("/vars/comment", &["comment", "notes"]),
];

fn column(heading: &str) -> String {
    let plain = heading.to_lowercase().replace(|c: char| !c.is_alphanumeric(), "");
    match COLUMNS.iter().find(|(_, headings)| headings.contains(&&*plain)) {
        Some((name, _)) => (*name).to_owned(),
        // A path, but not a heading such as S/N.
        None if heading.contains('/') && !heading.starts_with(char::is_uppercase) => {
            format!("/{}", heading.trim_start_matches('/'))
        }
        None => heading.to_owned(),
    }
}

/// The rows that are not empty, with their lines.
fn rows(text: &str, delimiter: u8) -> impl Iterator<Item = (u64, Vec<String>)> {
    let mut reader = ::csv::ReaderBuilder::new();
    let reader =
        reader.has_headers(false).flexible(true).delimiter(delimiter).from_reader(text.as_bytes());
    // A flexible reader of a string has no errors.
    let rows = reader.into_records().flatten().filter_map(|row| {
        let start = row.position()?;
        let blank =
            text.bytes().skip(start.byte().try_into().ok()?).take_while(|it| *it == b'\n').count();
        Some((
            start.line() + blank as u64,
            row.iter().map(|cell| cell.trim().to_owned()).collect::<Vec<_>>(),
        ))
    });
    rows.filter(|(_, cells)| cells.iter().any(|cell| !cell.is_empty()))
}

pub(super) fn read(text: &str, site: &mut Site<'_>) -> Result<(), String> {
    // A title or Excel's `sep=` may stand above the headings.
    let header = |delimiter: &u8| {
        let (line, cells) = rows(text, *delimiter)
            .take(10)
            .find(|(_, cells)| cells.iter().any(|it| column(it) == "name"))?;
        Some((cells, line, *delimiter))
    };
    let found = b"|\t;,".iter().filter_map(header).max_by_key(|it| it.0.len());
    let (headings, first, delimiter) =
        found.ok_or("line 1: no column has the heading name; begin with name,mac,ip")?;
    let columns: Vec<String> = headings.iter().map(|it| column(it)).collect();
    for (line, cells) in rows(text, delimiter).filter(|(line, _)| *line > first) {
        let mut fields = Fields::new();
        for (index, cell) in cells.iter().enumerate().filter(|(_, cell)| !cell.is_empty()) {
            let fault = |why| format!("line {line}, column {}: {why}", index + 1);
            let name = columns
                .get(index)
                .ok_or_else(|| fault("there are more cells than headings; quote the value"))?;
            let name = if name.is_empty() { &format!("column {}", index + 1) } else { name };
            if fields.contains_key(name) {
                return Err(fault("an earlier column has the same meaning; rename one"));
            }
            if cell
                .lines()
                .skip(1)
                .any(|it| it.split(char::from(delimiter)).count() >= columns.len().max(3))
            {
                return Err(fault("the cell contains further rows; close its quote"));
            }
            fields::insert(&mut fields, name, cell, line);
        }
        let name = fields
            .remove("name")
            .ok_or_else(|| format!("line {line}: the name is empty; fill it in"))?;
        let node = translate(site.begin(fields));
        if let Some((field, why)) = node.skipped.iter().find(|(_, why)| why != CONFIDENTIAL) {
            let heading =
                headings.iter().find(|it| column(it) == field.name).unwrap_or(&field.name);
            return Err(format!("line {line}, column {heading}: {why}"));
        }
        site.add_node((&name.text, line), &[], node)?;
    }
    Ok(())
}

fn translate(mut it: Translation<'_>) -> Translation<'_> {
    (it.image, it.login) = (it.take("image"), ["user", "password"].map(|name| it.take(name)));
    if let Some(address) = it.take("ip") {
        it.set_address("eth0", &address.text, &address);
    }
    for (label, field) in it.take_all("/labels/") {
        match Name::new(&label) {
            _ if is_confidential(&label) => it.skip(&field, CONFIDENTIAL),
            Ok(_) => it.labels.extend([(label, field.text)]),
            Err(error) => it.skip(&field, error),
        }
    }
    for (_, field) in it.take_all("/") {
        it.set(&field.name, &field.text, &field);
    }
    it
}
