//! Logins of people and programs: keys, API tokens, OIDC and browser sessions.

use std::path::Path;

use anyhow::Result;
use kraken_identity::to_text;
use kraken_testkit::{
    browser::Browser,
    cluster::Shape,
    issuer::{CLIENT, Dialect, Issuer, SECRET},
    needs,
    shell::Shell,
};
use serde_json::json;

use super::{has_clients, required, user};
use crate::book::block;

const WHOAMI: &str = r#"curl -s -H "Authorization: Bearer $TOKEN" https://$HTTP/v1/whoami"#;
/// A member asks for the body once it has let the head of a request in.
const REVOKED_WHILE_IT_SENDS: &str = r#"mkfifo body; touch said
curl -sv -T - --expect100-timeout 60 -H "Authorization: Bearer $TOKEN" \
  https://$HTTP/v1/nodes/late < body &> said &
exec 3> body
until grep -q '100 Continue' said; do sleep 0.05; done
kraken user revoke corp:bob
echo '{}' >&3; exec 3>&-; wait; cat said"#;

#[tokio::test(flavor = "multi_thread")]
async fn rights_end_with_their_binding_and_tokens_with_their_maker() -> Result<()> {
    if !has_clients()? {
        return Ok(());
    }
    let (cluster, shell) = required(&Shape::of(3, 1)).await?;
    shell.run("kraken role set lead --verbs read,create,update,delete,freeze,retry,grant").await?;
    let ann = user(&shell, "ann", "lead").await?;
    shell.of("thief").fails("kraken login < ann.token", "token_spent").await?;
    ann.run("kraken set n1 services/web/state=STOP").await?;
    ann.fails(r#"kraken set n1 execs/e/apply='["id"]'"#, "run").await?;
    ann.fails("kraken binding set more user/ann --role admin", "user/ann").await?;
    ann.fails("kraken token create --for program --role admin", "user/ann").await?;
    let token = ann.run("kraken token create --for program --name ci --role viewer").await?;
    let program = shell.with("TOKEN", &token).with("KRAKEN_TOKEN", &token);
    program.says(WHOAMI, "token/ci").await?;
    program.fails("kraken freeze n1", "token/ci").await?;

    // The member that is asked joins what the others have noted.
    let elsewhere = shell.with("KRAKEN_SERVER", cluster.url("m3")?);
    elsewhere.says("kraken audit --by user/ann", "update node/n1").await?;
    elsewhere.says("kraken audit --by token/ci", "refused").await?;

    let watch = WHOAMI.replace("whoami", "watch -N > stream");
    tokio::try_join!(program.run(&watch), async {
        shell.soon("cat stream", "n1").await?;
        shell.run("kraken binding delete ann").await
    })?;
    assert_eq!(program.run("kraken get nodes -o name").await?.matches("n1").count(), 0);
    shell.run("kraken user revoke ann").await?;
    ann.fails("kraken whoami", "kraken login").await?;
    program.says(WHOAMI, "unauthenticated").await?;
    program.soon(&format!("{WHOAMI}?[1-30] -iZ"), "retry-after: 1").await?;
    cluster.pass()
}

async fn trusted(shell: &Shell) -> Result<Issuer> {
    let issuer = Issuer::start().await?;
    let options = format!("--url {} --client-id {CLIENT} --groups-claim groups", issuer.url);
    shell.run(&format!("kraken issuer set corp {options}")).await?;
    shell.run("kraken binding set ops group/corp:ops --role operator").await?;
    Ok(issuer)
}

#[tokio::test(flavor = "multi_thread")]
async fn id_tokens_count_only_as_their_issuer_has_signed_them_for_us() -> Result<()> {
    if !has_clients()? {
        return Ok(());
    }
    let (cluster, shell) = required(&Shape::of(1, 0)).await?;
    let issuer = trusted(&shell).await?;
    let (good, bob) = (issuer.token(&json!({}))?, issuer.token(&json!({ "sub": "bob" }))?);
    let (parts, other): (Vec<&str>, Vec<&str>) =
        (good.split('.').collect(), bob.split('.').collect());
    let signed_with = |alg: &str, signature: &str| {
        format!(
            "{}.{}.{signature}",
            to_text(json!({ "alg": alg }).to_string().as_bytes()),
            parts[1]
        )
    };
    for (token, expected) in [
        (good.clone(), "user/corp:ann"),
        (issuer.token(&json!({ "aud": "other" }))?, "audience is not known"),
        (issuer.token(&json!({ "aud": [CLIENT, "other"], "azp": "other" }))?, "another client"),
        (issuer.token(&json!({ "exp": 1 }))?, "Expired"),
        ([parts[0], other[1], parts[2]].join("."), "InvalidSignature"),
        (signed_with("none", ""), "not signed with RS256 or ES256"),
        (signed_with("HS256", parts[2]), "not signed with RS256 or ES256"),
    ] {
        shell.with("TOKEN", token).says(WHOAMI, expected).await?;
    }
    let ann = shell.of("ann");
    ann.says("KRAKEN_CA=$CURL_CA_BUNDLE kraken login --issuer corp", "enter WDJB").await?;
    ann.says("kraken can update node/m1", "ops").await?;

    issuer.change_key(1024)?;
    shell.with("TOKEN", issuer.token(&json!({}))?).soon(WHOAMI, "fewer than 2048 bits").await?;
    issuer.change_key(2048)?;
    shell.with("TOKEN", issuer.token(&json!({}))?).soon(WHOAMI, "user/corp:ann").await?;
    shell.with("TOKEN", good).says(WHOAMI, "no such key").await?;
    let unasked = "curl -s \"https://$HTTP/v1/login/oidc/corp/callback?code=c&state=s\"";
    shell.says(unasked, "did not start that login").await?;
    let bob = shell.with("TOKEN", issuer.token(&json!({ "sub": "bob" }))?);
    bob.says(REVOKED_WHILE_IT_SENDS, "401 Unauthorized").await?;

    let before = shell.with("TOKEN", issuer.token(&json!({}))?);
    shell.run("kraken issuer delete corp").await?;
    ann.fails("kraken whoami", "kraken login").await?;
    shell.run(&format!("kraken issuer set corp --url {} --client-id {CLIENT}", issuer.url)).await?;
    ann.fails("kraken whoami", "kraken login").await?;
    before.says(WHOAMI, "was revoked").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_issuer_is_trusted_as_its_page_says() -> Result<()> {
    if !has_clients()? {
        return Ok(());
    }
    let (cluster, shell) = required(&Shape::of(1, 0)).await?;
    let issuer = Issuer::start().await?;
    // Like a proxy that terminates TLS, the issuer's port does not answer Kraken's handshake.
    let login = format!("kraken login --server {}", issuer.url);
    let login = format!("kraken token create --for user --user bob | {login}");
    shell.fails(&login, "pass TCP through").await?;
    let typed = block("access", "issuer set corp")?.replace("https://id.example.org", &issuer.url);
    shell.says(&format!("cp $CURL_CA_BUNDLE ca.pem\n{typed}"), "user/corp:ann@example.org").await?;
    shell.says("kraken can update node/m1", "operators").await?;
    for (verified, expected) in [
        (json!("true"), "user/corp:ann@example.org"),
        (json!("false"), "is not verified"),
        (json!(false), "is not verified"),
        (json!(null), "--name-claim sub, or oid"),
    ] {
        let token = issuer.token(&json!({ "email_verified": verified }))?;
        shell.with("TOKEN", token).says(WHOAMI, expected).await?;
    }
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_recipe_for_each_provider_works_with_its_deviations() -> Result<()> {
    if !has_clients()? {
        return Ok(());
    }
    let (cluster, shell) = required(&Shape::of(1, 0)).await?;
    let admin = shell.with("CLIENT_ID", CLIENT).with("CLIENT_SECRET", SECRET);
    for (dialect, name, url, user) in [
        (Dialect::Keycloak, "keycloak", "https://id.example.org/realms/main", "ann@example.org"),
        (Dialect::Entra, "entra", "https://login.microsoftonline.com/$TENANT_ID/v2.0", "0a1b"),
        (Dialect::Google, "google", "https://accounts.google.com", "ann@example.org"),
    ] {
        let (issuer, ann) = (Issuer::imitate(dialect).await?, shell.of(name));
        let recipe = block("access", &format!("issuer set {name}"))?;
        assert!(recipe.contains(url), "{recipe}");
        let login = format!("KRAKEN_CA=$CURL_CA_BUNDLE kraken login --issuer {name}");
        if dialect == Dialect::Google {
            let set = format!("kraken issuer set {name} --url {} --client-id {CLIENT}", issuer.url);
            admin.run(&set).await?;
            ann.fails(&login, "--public-client-secret").await?;
        }
        admin.run(&recipe.replace(url, &issuer.url)).await?;
        ann.says(&login, &format!("user/{name}:{user}")).await?;
        ann.says("kraken can read node/m1", &format!("{name}-")).await?;
    }
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_browser_logs_in_by_link_or_issuer_and_every_member_knows_it() -> Result<()> {
    if !has_clients()? || !needs("chromium", Browser::program().is_some())? {
        return Ok(());
    }
    let (cluster, shell) = required(&Shape::of(3, 1)).await?;
    let (_issuer, browser) = (trusted(&shell).await?, Browser::start().await?);
    let page = browser.page().await?;
    let picture = |name| Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    let home = |member| anyhow::Ok(cluster.url(member)?.replace("http:", "https:"));
    // The chain is checked by curl and openssl.
    page.call("Security.setIgnoreCertificateErrors", json!({ "ignore": true })).await?;
    page.size((1_440, 900), false).await?;
    page.go(&home("m1")?).await?;
    page.shows("kraken login --browser").await?;
    page.picture(&picture("login.png")).await?;
    page.click_text("Log in with corp").await?;
    page.shows("Log out user/corp:ann").await?;
    page.call("Network.enable", json!({})).await?;
    page.call("Network.setBlockedURLs", json!({ "urls": ["*/v1/login"] })).await?;
    page.click("#logout").await?;
    page.shows("You are still logged in").await?;
    page.call("Network.setBlockedURLs", json!({ "urls": [] })).await?;
    page.click("#logout").await?;
    page.shows("kraken login --browser").await?;

    let link = user(&shell, "bob", "operator").await?.run("kraken login --browser").await?;
    page.go(&link).await?;
    page.shows("Log out user/bob").await?;
    shell.says(&format!("curl -s '{link}'"), "a link works once").await?;
    page.go(&home("m2")?).await?;
    page.until("it is live", "document.getElementById('connection').dataset.state === 'live'")
        .await?;
    page.picture(&picture("logged-in.png")).await?;
    assert_eq!(page.eval("document.cookie").await?, "");
    assert_eq!(
        page.eval("fetch('/v1/freeze', { method: 'POST' }).then(it => it.status)").await?,
        403
    );
    assert_eq!(page.eval("fetch('/cfg/nodes').then(it => it.status)").await?, 401);
    let api = "import(new URL('api.js', document.querySelector('script[type=module]').src))";
    page.eval(&format!("{api}.then(it => it.send('POST', '/v1/nodes/n1/retry')).then(() => 1)"))
        .await?;
    shell.run("kraken user revoke bob").await?;
    page.shows("kraken login --browser").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_viewer_sees_a_stopped_rollout_and_drift_on_the_page_but_cannot_undo() -> Result<()> {
    if !has_clients()? || !needs("chromium", Browser::program().is_some())? {
        return Ok(());
    }
    let (cluster, shell) = required(&Shape::of(1, 2)).await?;
    let policy = "{kind: policy, name: web, cfg: {selector: role=web, scope: all, canary: 1 10m}}";
    shell.run("kraken label 'n[1-2]' role=web").await?;
    shell.run(&format!("echo '{policy}' | kraken apply -f -")).await?;
    shell.run("kraken set 'n[1-2]' services/web/state=RUN services/web/command=/no/such").await?;
    shell.soon("kraken rollout status", "Stopped").await?;

    let browser = Browser::start().await?;
    let page = browser.page().await?;
    page.call("Security.setIgnoreCertificateErrors", json!({ "ignore": true })).await?;
    page.size((1_440, 900), false).await?;
    page.go(&user(&shell, "eve", "viewer").await?.run("kraken login --browser").await?).await?;
    page.click_text("Show the rollout").await?;
    page.shows("/services/web/command").await?;
    page.click_text("Undo…").await?;
    page.shows("Permission denied").await?;
    assert_eq!(page.eval("document.querySelector('dialog button.main').disabled").await?, true);
    page.click_text("Cancel").await?;
    page.click_text("Drift").await?;
    page.shows("you may not run commands there").await?;
    shell.says("kraken rollout status", "Stopped").await?;
    cluster.pass()
}
