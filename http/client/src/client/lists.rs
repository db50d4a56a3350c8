//! Lists of objects, which arrive in pages.

use kraken_types::view::{List, ObjectView};

use super::{
    Client, Error,
    typed::{ListQuery, path, within},
    url::query,
};

impl Client {
    /// Nodes.
    pub async fn get_nodes(&self, wanted: &ListQuery) -> Result<List<ObjectView>, Error> {
        self.get_objects("node", wanted).await
    }

    /// Objects of a kind, all pages of them. The revision is that of the first page.
    pub async fn get_objects(
        &self,
        kind: &str,
        wanted: &ListQuery,
    ) -> Result<List<ObjectView>, Error> {
        self.get_fields(kind, wanted, None).await
    }

    /// The same with only some fields, such as `status,dsc/link`. A member of the first release
    /// returns all of them.
    pub async fn get_fields(
        &self,
        kind: &str,
        wanted: &ListQuery,
        fields: Option<&str>,
    ) -> Result<List<ObjectView>, Error> {
        let (mut all, fields) = match self.page(kind, wanted, fields, None).await {
            Err(error) if fields.is_some() && error.code() == Some("bad_query") => {
                (self.page(kind, wanted, None, None).await?, None)
            }
            first => (first?, fields),
        };
        while let Some(next) = all.r#continue.take() {
            let page = self.page(kind, wanted, fields, Some(next)).await?;
            all.items.extend(page.items);
            all.r#continue = page.r#continue;
        }
        Ok(all)
    }

    /// The first of them.
    pub async fn get_first(
        &self,
        kind: &str,
        wanted: &ListQuery,
    ) -> Result<Option<ObjectView>, Error> {
        let wanted = ListQuery { limit: Some(1), ..wanted.clone() };
        Ok(self.page(kind, &wanted, None, None).await?.items.pop())
    }

    async fn page(
        &self,
        kind: &str,
        wanted: &ListQuery,
        fields: Option<&str>,
        next: Option<String>,
    ) -> Result<List<ObjectView>, Error> {
        let query = query(&[
            ("selector", wanted.selector.clone()),
            ("names", wanted.names.clone()),
            ("view", wanted.view.clone()),
            ("fields", fields.map(str::to_owned)),
            ("consistency", wanted.consistency.clone()),
            ("limit", wanted.limit.map(|limit| limit.to_string())),
            ("continue", next),
        ]);
        let base = match &wanted.namespace {
            Some(namespace) => within(namespace, kind),
            None => path(kind, None),
        };
        self.raw_get(&format!("{base}{query}")).await?.json()
    }
}
