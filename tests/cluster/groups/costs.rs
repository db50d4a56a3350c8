//! No machine is destroyed by surprise, bought again and again, or forgotten.

use super::*;

const ONE: &str = "size: 1, template: {kind: machine, cfg: {provider: east}}";
const COUNT: &str = r#"echo "<$(ls east | wc -l)>""#;

#[tokio::test(flavor = "multi_thread")]
async fn a_group_with_a_protected_machine_is_not_deleted() -> Result<()> {
    with(1, 0, async |fleet, shell| {
        fleet.provider("east").await?;
        fleet.web(ONE).await?;
        let label =
            format!("kraken label machine/default/{}", fleet.find("machine", ".[0].name").await?);
        let delete = "kraken delete -k group default/web";
        shell.says(&format!("{label} protect=true; ! {delete} 2>&1"), "remove that label").await?;
        shell
            .says(&format!("{label} protect-; {delete}; {WAIT} --for deleted; {COUNT}"), "<0>")
            .await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_smaller_size_says_that_it_destroys_machines() -> Result<()> {
    with(1, 0, async |fleet, shell| {
        fleet.provider("east").await?;
        fleet.web(ONE).await?;
        shell
            .says(&format!("{SET} size=0 --plan 2>&1"), "this destroys 1 of its 1 machines")
            .await?;
        assert!(!shell.run(&format!("{SET} size=2 2>&1")).await?.contains("destroys"));
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_provider_with_machines_keeps_its_region() -> Result<()> {
    with(1, 0, async |fleet, shell| {
        fleet.provider("east").await?;
        shell.run("kraken set provider/east options/region=a").await?;
        fleet.web(ONE).await?;
        shell.says("! kraken set provider/east options/region=b 2>&1", "a second provider").await?;
        shell.run("kraken set provider/east options/keyName=b").await.map(drop)
    })
    .await
}
