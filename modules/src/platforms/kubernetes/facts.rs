//! What a cluster offers. What its account may not read is not known.

use kraken_engine::model::{
    value::{Finite, LIST_ITEMS_MAX, Value},
    workload::resource::{items, text},
};

use super::api::{Api, Error, JSON, METADATA_LIST, unless};

/// `500m`, `16Gi`, `1e3`.
fn quantity(text: &str) -> Option<f64> {
    let with = |suffixes: &[&str], base: f64, first: i32| {
        suffixes.iter().zip(first..).find_map(|(suffix, power)| {
            Some(text.strip_suffix(suffix)?.parse::<f64>().ok()? * base.powi(power))
        })
    };
    with(&["n", "u", "m", "", "k", "M", "G", "T", "P", "E"], 1e3, -3)
        .or_else(|| with(&["Ki", "Mi", "Gi", "Ti", "Pi", "Ei"], 1_024.0, 1))
}

pub(super) async fn of(api: &Api) -> Result<[(&'static str, Option<Value>); 3], Error> {
    let (mut sums, mut names) = ([0.0; 2], Vec::new());
    let (mut all, mut ready) = (0, 0);
    let nodes = api.each("/api/v1/nodes", JSON, |node| {
        let mut conditions = items(&node["status"]["conditions"]);
        let is_ready = !conditions.any(|it| it["type"] == "Ready" && it["status"] != "True");
        (all, ready) = (all + 1, ready + usize::from(is_ready));
        let is_usable = is_ready && node["spec"]["unschedulable"] != true;
        for (sum, key) in sums.iter_mut().zip(["cpu", "memory"]).filter(|_| is_usable) {
            *sum += quantity(text(&node["status"]["allocatable"][key])).unwrap_or_default();
        }
    });
    let nodes = unless(&[403], nodes.await)?;
    if all > 0 && ready == 0 {
        return Err(format!("0 of its {all} nodes are ready").into());
    }
    let kinds =
        api.each("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", METADATA_LIST, |it| {
            names.push(Value::from(text(&it["metadata"]["name"])));
        });
    let kinds = unless(&[403], kinds.await)?;
    let [cpu, memory] = sums.map(|sum| nodes.and(Finite::new(sum)).map(Value::Float));
    Ok([
        ("/capacity/cpu", cpu),
        ("/capacity/memoryBytes", memory),
        ("/resources", kinds.map(|()| names.into_iter().take(LIST_ITEMS_MAX).collect())),
    ])
}

#[cfg(test)]
mod tests {
    #[test]
    fn quantities_have_decimal_and_binary_suffixes() {
        let read = ["500m", "2", "1e3", "3k", "2Ki", "1Gi", "much"].map(super::quantity);
        assert_eq!(
            read,
            [
                Some(0.5),
                Some(2.0),
                Some(1e3),
                Some(3e3),
                Some(2_048.0),
                Some(1_073_741_824.0),
                None
            ]
        );
    }
}
