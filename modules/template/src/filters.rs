//! Filters for booleans, node sets, IP addresses and shell words.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::IpNet;
use kraken_engine::model::nodeset;
use minijinja::{Environment, Error, ErrorKind, State, Value};

pub(crate) fn add_to(environment: &mut Environment<'_>) {
    environment.add_filter("bool", to_bool);
    environment.add_filter("fold", fold);
    environment.add_filter("expand", expand);
    environment.add_filter("ipadd", ip_add);
    environment.add_filter("network", |text: &str| Ok(network(text)?.network().to_string()));
    environment.add_filter("netmask", |text: &str| Ok(network(text)?.netmask().to_string()));
    environment.add_filter("broadcast", |text: &str| Ok(network(text)?.broadcast().to_string()));
    environment.add_filter("quote", |text: String| {
        Ok(shlex::try_quote(&text).map_err(invalid)?.into_owned())
    });
}

pub(crate) fn invalid(why: impl ToString) -> Error {
    Error::new(ErrorKind::InvalidOperation, why.to_string())
}

/// As MiniJinja's, except that the words for false are false.
fn to_bool(state: &State, value: &Value) -> Result<bool, Error> {
    let is_word = |word: &&str| value.as_str().is_some_and(|it| it.eq_ignore_ascii_case(word));
    Ok(minijinja::filters::bool(state, value)? && !["false", "no", "off", "0"].iter().any(is_word))
}

/// Takes names or nodes.
fn fold(items: Vec<Value>) -> Result<String, Error> {
    let name = |item: Value| {
        let name = if item.as_str().is_some() { item } else { item.get_attr("name")? };
        name.as_str().map(str::to_owned).ok_or_else(|| invalid("fold takes names or nodes"))
    };
    let names: Vec<String> = items.into_iter().map(name).collect::<Result<_, _>>()?;
    Ok(nodeset::fold(names.iter().map(String::as_str)))
}

fn expand(set: &str) -> Result<Vec<String>, Error> {
    Ok(nodeset::expand(set).map_err(invalid)?.into_iter().map(String::from).collect())
}

fn network(text: &str) -> Result<IpNet, Error> {
    text.parse().map_err(|_| invalid(format!("{text:?} is not a network such as 10.1.0.0/16")))
}

/// With a prefix length, the result must stay in the network.
fn ip_add(text: &str, offset: i32) -> Result<String, Error> {
    let network = network(text).ok();
    let address = network.map(|it| it.addr()).or_else(|| text.parse().ok());
    let sum: Option<IpAddr> =
        match address.ok_or_else(|| invalid(format!("{text:?} is not an IP address")))? {
            IpAddr::V4(ip) => {
                ip.to_bits().checked_add_signed(offset).map(|it| Ipv4Addr::from(it).into())
            }
            IpAddr::V6(ip) => {
                ip.to_bits().checked_add_signed(offset.into()).map(|it| Ipv6Addr::from(it).into())
            }
        };
    let sum = sum.filter(|sum| network.is_none_or(|it| it.contains(sum)));
    sum.map(|it| it.to_string())
        .ok_or_else(|| invalid(format!("{text} plus {offset} is out of range")))
}
