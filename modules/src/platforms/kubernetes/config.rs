//! The current context of a kubeconfig. Nothing in one can have a file read.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use hyper::Uri;
use kube_client::config::Cluster;
use serde_json::{Value as Json, json};
use tokio_rustls::rustls::pki_types::{CertificateDer, pem::PemObject as _};

use super::{exec::Plugin, yaml};

const FLATTEN: &str = "it names a file; use kraken kube register, or kubectl's --flatten";
const TOKEN: &str = "use the token of a service account, or a client certificate";
/// What is not supported, and what to do instead.
const REFUSED: [(&str, &str); 9] = [
    ("certificate-authority", FLATTEN),
    ("client-certificate", FLATTEN),
    ("client-key", FLATTEN),
    ("tokenFile", TOKEN),
    ("auth-provider", TOKEN),
    ("username", TOKEN),
    ("as", TOKEN),
    ("proxy-url", "give the cluster a via that reaches it"),
    ("insecure-skip-tls-verify", "give it certificate-authority-data"),
];

pub(super) struct Config {
    pub(super) client: kube_client::Config,
    pub(super) plugin: Option<Plugin>,
}

/// No error quotes the text.
pub(super) fn read(text: &str) -> Result<Config, String> {
    let all = yaml::read(text).ok_or("it is not a kubeconfig: not YAML")?;
    let named = |what: &str, name: &Json| {
        let list = all[format!("{what}s")].as_array().map_or(&[][..], Vec::as_slice);
        let found = list
            .iter()
            .find(|it| it["name"] == *name || list.len() == 1 && (name.is_null() || *name == ""));
        found
            .map(|it| &it[what])
            .ok_or_else(|| format!("it is not a kubeconfig: its current {what} is missing"))
    };
    let context = named("context", &all["current-context"])?;
    let (cluster, user) =
        (named("cluster", &context["cluster"])?, named("user", &context["user"])?);
    if let Some((key, remedy)) =
        REFUSED.iter().find(|(key, _)| is_set(&cluster[key]) || is_set(&user[key]))
    {
        return Err(format!("{key} is not supported: {remedy}"));
    }
    let text = |of: &Json, key: &str| {
        of[key].as_str().map(|it| it.trim().to_owned()).filter(|it| !it.is_empty())
    };
    let data = |of, key| text(of, key).map(|it| it.replace(char::is_whitespace, ""));
    let server = text(cluster, "server").ok_or("it names no server")?;
    let cluster = json!({
        "server": server.trim_end_matches('/'), "extensions": cluster["extensions"],
        "certificate-authority-data": data(cluster, "certificate-authority-data"),
        "tls-server-name": text(cluster, "tls-server-name"),
    });
    let plugin = user["exec"].is_object().then(|| Plugin(user["exec"].clone()));
    let (certificate, key) =
        data(user, "client-certificate-data").zip(data(user, "client-key-data")).unzip();
    let user = match &plugin {
        Some(plugin) => json!({ "exec": plugin.with_time_limit() }),
        None => {
            json!({
                "token": text(user, "token"),
                "client-certificate-data": certificate, "client-key-data": key,
            })
        }
    };
    let mut client = settings(cluster, user)?;
    client.default_namespace = text(context, "namespace").unwrap_or_else(|| "default".to_owned());
    Ok(Config { client, plugin })
}

/// The settings of kube-client for the checked sections of a cluster and a user. Its own loader
/// would fail on proxy variables that it does not understand, although they are not its to use.
fn settings(cluster: Json, user: Json) -> Result<kube_client::Config, &'static str> {
    let cluster: Cluster =
        serde_json::from_value(cluster).map_err(|_| "its extensions are not valid")?;
    let server = cluster.server.as_ref().and_then(|it| it.parse::<Uri>().ok());
    let server = server
        .filter(|it| it.scheme().is_some())
        .ok_or("its server must begin with https:// or http://")?;
    let mut settings = kube_client::Config::new(server);
    settings.auth_info =
        serde_json::from_value(user).map_err(|_| "its exec section is not valid")?;
    let authorities = |data: &String| {
        let pem =
            BASE64_STANDARD.decode(data).map_err(|_| "certificate-authority-data is not base64")?;
        let all = CertificateDer::pem_slice_iter(&pem).map(|it| it.map(|it| it.to_vec()));
        all.collect::<Result<Vec<_>, _>>().map_err(|_| "a certificate is not PEM")
    };
    // A machine may have no authorities of its own, and needs none without TLS.
    let none = (settings.cluster_url.scheme_str() == Some("http")).then(Vec::new);
    settings.root_cert =
        cluster.certificate_authority_data.as_ref().map(authorities).transpose()?.or(none);
    if let Some(exec) = settings.auth_info.exec.as_mut().filter(|it| it.provide_cluster_info) {
        exec.cluster = (&cluster).try_into().ok();
    }
    settings.tls_server_name = cluster.tls_server_name;
    Ok(settings)
}

/// `kubectl` reads YAML 1.1, which has many words for false.
pub(super) fn is_set(value: &Json) -> bool {
    let is = |word: &str| value.as_str().is_some_and(|text| text.eq_ignore_ascii_case(word));
    !value.is_null() && !["", "false", "no", "n", "off"].into_iter().any(is)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token(config: &Config) -> String {
        json!(config.client.auth_info)["token"].as_str().unwrap().to_owned()
    }

    #[test]
    fn a_kubeconfig_is_read_or_refused_without_being_quoted() {
        let text = "\u{feff}contexts: [{name: c, context: {cluster: a, user: u}}]\r\n\
    clusters: [{name: a, cluster: {server: 'https://a/k8s/'}}]\r\n\
    users: [{name: v, user: {as: root}}, {name: u, user: {token: hush}}]\r\n";
        let config = read(text).unwrap();
        assert_eq!(config.client.cluster_url, "https://a/k8s");
        assert_eq!(token(&config), "hush");
        for (right, wrong, expected) in [
            ("user: u", "user: v", "service account"),
            ("token:", "client-key:", "--flatten"),
            ("hush}", "hush", "not YAML"),
            ("https://a/k8s/", "a", "must begin with https://"),
            ("server:", "certificate-authority-data: hush!, server:", "not base64"),
            ("cluster: a", "cluster: b", "cluster is missing"),
        ] {
            let why = read(&text.replace(right, wrong)).err().unwrap();
            assert!(why.contains(expected) && !why.contains("hush"), "{why}");
        }
    }

    #[test]
    fn names_of_digits_are_names_and_false_sets_nothing() {
        let text = |skip: &str| {
            format!(
                "contexts: [{{context: {{namespace: 2024}}}}]\nusers: [{{user: {{token: 007}}}}]\n\
                 clusters: [{{cluster: {{server: 'https://a', insecure-skip-tls-verify: {skip}}}}}]"
            )
        };
        for unset in ["false", "False", "no", "off", "null", "''"] {
            let config = read(&text(unset)).unwrap();
            assert_eq!((&*config.client.default_namespace, &*token(&config)), ("2024", "007"));
        }
        for set in ["true", "yes", "1"] {
            assert!(read(&text(set)).is_err_and(|why| why.contains("not supported")), "{set}");
        }
    }
}
