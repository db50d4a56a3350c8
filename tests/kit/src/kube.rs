//! Two clusters of Kubernetes on one etcd: API servers and controller managers. A script that marks
//! pods ready stands for the kubelet.

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
};

use anyhow::Result;

use crate::{cluster::TestCluster, job::Job, needs, ports};

/// What both servers take from their admin.
pub const TOKEN: &str = "token-of-the-test";
const KEYS: &str = r#"
openssl req -x509 -newkey rsa:2048 -nodes -keyout kube.key -out kube.crt -subj /CN=kube \
  -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE
echo "$TOKEN,admin,1,system:masters" > tokens.csv
cat > kubelet <<'END'
pods=api/v1/namespaces/default/pods
for pod in $(./$1-http $pods | jq -r .items[].metadata.name); do
  ./$1-http $pods/$pod/status -o /dev/null -X PATCH -d '{"status": {"phase": "Running",
    "conditions": [{"type": "Ready", "status": "True"}]}}'
done
END
"#;
/// A kubeconfig, and `kubectl` and `curl` for it.
const CLIENTS: &str = r#"
cat > $NAME.yaml <<END
current-context: c
contexts: [{name: c, context: {cluster: c, user: c}}]
clusters: [{name: c, cluster: {server: "$URL", certificate-authority-data: $(base64 -w0 kube.crt)}}]
users: [{name: c, user: {token: $TOKEN}}]
END
echo "$KUBECTL --kubeconfig $NAME.yaml --cache-dir cache \"\$@\"" > $NAME
echo "curl -fsS --cacert kube.crt -H 'Authorization: Bearer $TOKEN' \
  -H 'Content-Type: application/merge-patch+json' $URL/\"\$@\"" > $NAME-http
chmod +x $NAME $NAME-http kubelet
"#;

/// The clusters `east` and `west`.
pub struct Kube(Vec<Job>);

/// The folder of `kube-apiserver`, `kube-controller-manager`, `kubectl` and `prometheus`.
pub fn programs() -> Result<Option<PathBuf>> {
    let folder = std::env::var_os("KRAKEN_KUBE").map(PathBuf::from);
    needs("KRAKEN_KUBE, a folder with Kubernetes and Prometheus", folder.is_some())?;
    Ok(folder)
}

fn start(name: &str, program: PathBuf, folder: &Path, options: &str) -> Result<Job> {
    let options = options
        .split_whitespace()
        .map(|it| format!("--{}", it.replace('@', &format!("{}/", folder.display()))));
    let mut job = Job::new(name, program, folder).args(options);
    job.start()?;
    Ok(job)
}

fn of_server(name: &str, at: SocketAddr, etcd: SocketAddr) -> String {
    format!(
        "etcd-servers=http://{etcd} etcd-prefix=/{name} bind-address=127.0.0.1 secure-port={} \
    advertise-address=127.0.0.1 endpoint-reconciler-type=none token-auth-file=@tokens.csv \
    tls-cert-file=@kube.crt tls-private-key-file=@kube.key service-account-issuer=test \
    service-account-key-file=@kube.key service-account-signing-key-file=@kube.key \
    service-cluster-ip-range=10.0.0.0/24 disable-admission-plugins=ServiceAccount",
        at.port()
    )
}

impl Kube {
    /// Starts both, and writes `NAME.yaml`, `NAME` and `NAME-http` into the folder of the fleet.
    pub async fn start(programs: &Path, cluster: &TestCluster) -> Result<Self> {
        let (folder, shell) = (
            cluster.folder(),
            cluster.shell()?.with("TOKEN", TOKEN).with("KUBECTL", programs.join("kubectl")),
        );
        shell.run(KEYS).await?;
        let (etcd, peer) = (ports::free()?, ports::free()?);
        let options = format!(
            "data-dir=@etcd listen-client-urls=http://{etcd} \
    advertise-client-urls=http://{etcd} listen-peer-urls=http://{peer}"
        );
        let mut jobs = vec![start("etcd", "etcd".into(), folder, &options)?];
        for name in ["east", "west"] {
            let at = ports::free()?;
            shell.with("NAME", name).with("URL", format!("https://{at}")).run(CLIENTS).await?;
            jobs.push(start(
                name,
                programs.join("kube-apiserver"),
                folder,
                &of_server(name, at, etcd),
            )?);
            shell
                .soon(&format!("./{name}-http readyz"), "ok")
                .await
                .map_err(|why| why.context(jobs.last().map_or_default(Job::tail)))?;
            let options = format!(
                "kubeconfig=@{name}.yaml secure-port=0 leader-elect=false \
    controllers=deployment,replicaset,garbagecollector,namespace,pvc-protection,\
    clusterrole-aggregation kube-api-qps=10000 kube-api-burst=10000"
            );
            jobs.push(start(
                &format!("{name}-manager"),
                programs.join("kube-controller-manager"),
                folder,
                &options,
            )?);
        }
        Ok(Self(jobs))
    }

    /// Its API server.
    pub fn east(&mut self) -> &mut Job {
        &mut self.0[1]
    }
}
