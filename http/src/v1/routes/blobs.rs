//! Warns of a write that names the content of a file which was not uploaded.

use std::collections::BTreeSet;

use kraken_engine::model::{
    blob::BlobRef,
    command::{Op, Txn},
};

use crate::{api::images::blob_of, problem::Problem, request::call::Call, wire::offload::offload};

/// The warning, if this member lacks such a blob. Those that it has count as just uploaded, so that
/// they are not removed before the write is committed.
pub(super) async fn missing(call: &Call, txn: &Txn) -> Result<Option<String>, Problem> {
    let written = txn.ops.iter().filter_map(|op| match op {
        Op::Put { cfg, .. } | Op::Merge { set: cfg, .. } => Some(cfg),
        _ => None,
    });
    let named: BTreeSet<BlobRef> = written.flat_map(BlobRef::all).collect();
    if named.is_empty() {
        return Ok(None);
    }
    let (blobs, member) = (call.shared.api.images.blobs.clone(), call.shared.api.node.clone());
    offload(move || {
        let mut lacking =
            named.iter().filter_map(blob_of).filter(|it| !blobs.renew(it).unwrap_or_default());
        let first = lacking.next()?.digest;
        let more = Some(lacking.count()).filter(|it| *it > 0).map(|it| format!(" and {it} more"));
        Some(format!(
            "{member} does not have the blob {first}{}; unless another member has it, nodes keep \
             their old files until `kraken apply` uploads the source",
            more.unwrap_or_default()
        ))
    })
    .await
}
