//! One try of a readiness probe. Why a try failed is told in words: it becomes the error of a start
//! that takes too long.

use std::{collections::BTreeMap, path::PathBuf, time::Duration};

use kraken_actors::module::secrets::Secrets;
use kraken_engine::model::state::State;
use kraken_outbound::{Client, Options, root_cause};
use tokio::{net::TcpStream, time::timeout};

use super::{
    record::RUN_VARIABLE,
    spec::{Launch, Probe},
};
use crate::runtime::{
    command, secrets,
    shim::call::{Beside, Call},
};

/// Longest time of one try.
const TRY_MAX: Duration = Duration::from_secs(10);

/// The run that is probed: commands are run as it is.
pub(super) struct Subject<'a> {
    /// How it was started.
    pub(super) launch: &'a Launch,
    /// Its variables that hold secrets.
    pub(super) secrets: &'a BTreeMap<String, String>,
    /// All secrets of its node, which are masked in output.
    pub(super) node_secrets: &'a Secrets,
    /// The desired state of its node.
    pub(super) cfg: &'a State,
    /// Its mark.
    pub(super) run: String,
    /// The file that puts a process into its control group, if it has one.
    pub(super) group: Option<PathBuf>,
    /// The command that calls the shim.
    pub(super) shim: &'a [String],
}

/// Tries once; `Ok` if the service is ready. Cancel-safe.
pub(super) async fn attempt(
    probe: &Probe,
    subject: &Subject<'_>,
    left: Duration,
) -> Result<(), String> {
    let limit = TRY_MAX.min(left.max(Duration::from_millis(1)));
    match probe {
        Probe::Exec(words) => exec(words, subject, limit).await,
        other => connect(other, limit).await,
    }
}

/// Tries a TCP or HTTP probe once. Other probes have nothing to connect to.
pub(crate) async fn connect(probe: &Probe, limit: Duration) -> Result<(), String> {
    let tried = match probe {
        Probe::Alive | Probe::Exec(_) => return Ok(()),
        Probe::Tcp(address) => timeout(limit, tcp(address)).await,
        Probe::Http(uri) => timeout(limit, http(uri)).await,
    };
    tried.unwrap_or_else(|_| Err(format!("no answer within {limit:?}")))
}

pub(super) async fn exec(
    words: &[String],
    subject: &Subject<'_>,
    limit: Duration,
) -> Result<(), String> {
    let launch = subject.launch;
    let mut env = launch.env.clone();
    env.extend(subject.secrets.clone());
    env.insert(RUN_VARIABLE.to_owned(), subject.run.clone());
    let beside =
        Beside { user: launch.user.clone(), group: subject.group.clone(), check: Vec::new() };
    let call =
        Call { env, folder: launch.folder.clone(), beside: Some(beside), ..Call::new(words) };
    let mut finished = command::run(&call, Some(subject.shim), limit).await;
    if finished.as_ref().is_ok_and(|it| it.status.success()) {
        return Ok(());
    }
    if let Ok(command::Finished { output, .. }) | Err(command::Error::TimedOut { output, .. }) =
        &mut finished
    {
        secrets::mask_output(output, subject.node_secrets, subject.cfg).await;
    }
    let finished = finished.map_err(|error| error.to_string())?;
    let output = command::after_colon(&finished.output);
    Err(format!("{:?}: {}{output}", call.program, finished.status))
}

async fn tcp(address: &str) -> Result<(), String> {
    TcpStream::connect(address).await.map(drop).map_err(|error| format!("{address}: {error}"))
}

async fn http(uri: &hyper::Uri) -> Result<(), String> {
    let mut request = hyper::Request::default();
    *request.uri_mut() = uri.clone();
    match Client::new(Options::direct(TRY_MAX)).send(request).await {
        Ok(response) if response.status().as_u16() < 400 => Ok(()),
        Ok(response) => Err(format!("{uri} answered {}", response.status())),
        Err(error) => Err(format!("{uri}: {}", root_cause(&error))),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpListener,
    };

    use super::*;

    fn launch() -> Launch {
        Launch {
            program: "/bin/sh".into(),
            name: "sh".to_owned(),
            args: Vec::new(),
            env: BTreeMap::from([("PATH".to_owned(), "/usr/bin:/bin".to_owned())]),
            folder: "/".into(),
            user: None,
        }
    }

    async fn check(probe: &Probe) -> Result<(), String> {
        check_within(probe, Duration::from_secs(10)).await
    }

    async fn check_within(probe: &Probe, limit: Duration) -> Result<(), String> {
        let (launch, shim) = (launch(), crate::runtime::shim::tests::command());
        let run = "/nowhere/1".to_owned();
        let subject = Subject {
            launch: &launch,
            secrets: &BTreeMap::new(),
            node_secrets: &Secrets::default(),
            cfg: &State::new(),
            run,
            group: None,
            shim: &shim,
        };
        attempt(probe, &subject, limit).await
    }

    fn words(words: &[&str]) -> Probe {
        Probe::Exec(words.iter().map(|word| (*word).to_owned()).collect())
    }

    #[tokio::test]
    async fn a_command_is_ready_by_its_exit_code() {
        assert_eq!(check(&words(&["true"])).await, Ok(()));
        let error = check(&words(&["sh", "-c", "echo not yet; exit 1"])).await.unwrap_err();
        assert!(error.contains("not yet"), "{error}");
        assert!(check(&words(&["no-such-program"])).await.is_err());
    }

    #[tokio::test]
    async fn a_port_is_ready_when_somebody_listens() {
        // A listener that is closed may live on in a process that another test has just forked.
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let probe = Probe::Tcp(socket.local_addr().unwrap().to_string());
        assert!(check(&probe).await.unwrap_err().contains("refused"));
        let _listener = socket.listen(1).unwrap();
        assert_eq!(check(&probe).await, Ok(()));
    }

    #[tokio::test]
    async fn a_url_is_ready_by_its_status() {
        for (status, ready) in [("200 OK", true), ("302 Found", true), ("503 Busy", false)] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = listener.local_addr().unwrap();
            let server = tokio::spawn(async move {
                let (mut stream, _) = listener.accept().await.unwrap();
                let mut request = [0; 1_024];
                let count = stream.read(&mut request).await.unwrap();
                assert!(request[..count].starts_with(b"GET /healthz HTTP/1.1"));
                let reply = format!("HTTP/1.1 {status}\r\ncontent-length: 0\r\n\r\n");
                stream.write_all(reply.as_bytes()).await.unwrap();
            });
            let probe = Probe::Http(format!("http://{address}/healthz").parse().unwrap());
            let answer = check(&probe).await;
            assert_eq!(answer.is_ok(), ready, "{status}: {answer:?}");
            server.await.unwrap();
        }
    }

    #[tokio::test]
    async fn a_peer_that_never_answers_does_not_hold_the_try() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let uri = format!("http://{}/", listener.local_addr().unwrap()).parse().unwrap();
        let answer = check_within(&Probe::Http(uri), Duration::from_millis(100)).await;
        assert_eq!(answer, Err("no answer within 100ms".to_owned()));
    }
}
