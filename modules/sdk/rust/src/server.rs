//! The module's end of the protocol: JSON-RPC 2.0, a message a line.

use std::{
    cell::RefCell,
    io::{self, Write as _},
    os::fd::AsFd as _,
    process::ExitCode,
    rc::Rc,
};

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncRead, AsyncWrite, AsyncWriteExt as _, BufReader},
    net::unix::pipe,
    sync::{mpsc, watch},
    task::{JoinSet, LocalSet},
};

use crate::{
    Agent, Error, Object, Seen, Simple, Task,
    task::{Item, as_sent},
};

/// Lines that wait to be written; at the bound the module waits.
const LINES_MAX: usize = 64;
/// Codes of errors: the other side says no; it does not know the method.
const REFUSED: i64 = 1;
const NO_METHOD: i64 = -32_601;

#[derive(Default, Deserialize)]
#[serde(default)]
struct Message {
    id: Option<u64>,
    method: Option<String>,
    params: Params,
    result: Value,
    error: Value,
}

/// Those of all methods.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Params {
    node: String,
    data: String,
    config: Value,
    objects: Vec<Object>,
    mutation: String,
    items: Vec<Item>,
    attempts: Vec<String>,
    watch: u64,
    gone: Vec<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
enum Answer {
    Protocol(u32),
    Seen(Vec<Option<Seen>>),
    #[serde(untagged)]
    Other(Value),
}

#[derive(Serialize)]
struct Response {
    jsonrpc: &'static str,
    id: u64,
    result: Answer,
}

struct Server<S> {
    agent: Agent,
    module: RefCell<Option<Rc<S>>>,
    attempts: RefCell<Vec<(String, watch::Sender<bool>)>>,
}

/// Serves a module on standard input and output, until the agent ends it. What the module prints
/// goes to its log.
pub fn serve<S: Simple>() -> ExitCode {
    let on_pipes = async {
        let by_hand =
            |_| io::Error::other("an agent runs this program; try it with kraken module test");
        let input = pipe::Receiver::from_owned_fd(io::stdin().as_fd().try_clone_to_owned()?)
            .map_err(by_hand)?;
        let output = pipe::Sender::from_owned_fd(io::stdout().as_fd().try_clone_to_owned()?)
            .map_err(by_hand)?;
        rustix::stdio::dup2_stdout(io::stderr())?;
        rustix::stdio::dup2_stdin(std::fs::File::open("/dev/null")?)?;
        serve_on::<S>(input, output).await
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let Err(error) = runtime.and_then(|runtime| LocalSet::new().block_on(&runtime, on_pipes))
    else {
        return ExitCode::SUCCESS;
    };
    drop(writeln!(io::stderr(), "{error}"));
    ExitCode::FAILURE
}

/// The same on any streams, within a `LocalSet`. A panic in the module ends it with an error.
pub async fn serve_on<S: Simple>(
    input: impl AsyncRead + Unpin,
    mut output: impl AsyncWrite + Unpin + 'static,
) -> io::Result<()> {
    let ((lines, mut queue), mut requests) = (mpsc::channel::<Vec<u8>>(LINES_MAX), JoinSet::new());
    requests.spawn_local(async move {
        while let Some(line) = queue.recv().await {
            drop(output.write_all(&line).await);
        }
    });
    let server = Rc::new(Server::<S> {
        agent: Agent::new(lines),
        module: RefCell::default(),
        attempts: RefCell::default(),
    });
    let mut input = BufReader::with_capacity(64 << 10, input).lines();
    loop {
        tokio::select! {
            line = input.next_line() => match line? {
                Some(line) => server.take(serde_json::from_str(&line)?, &mut requests),
                None => return Ok(()),
            },
            Some(ended) = requests.join_next() => ended?,
            ended = server.agent.next_end() => ended?,
        }
    }
}

impl<S> Drop for Server<S> {
    fn drop(&mut self) {
        self.agent.state.tasks.borrow_mut().abort_all();
    }
}

impl<S: Simple> Server<S> {
    fn take(self: &Rc<Self>, message: Message, requests: &mut JoinSet<()>) {
        let (Message { id, method, mut params, result, error }, state) =
            (message, &self.agent.state);
        match (id, method.as_deref()) {
            (Some(id), None) => {
                let answer = match error["message"].as_str() {
                    Some(why) if error["code"] == REFUSED => Err(Error::permanent(why)),
                    Some(why) => Err(Error::transient(why)),
                    None => Ok(result),
                };
                drop(state.waiting.borrow_mut().remove(&id).map(|waits| waits.send(answer)));
            }
            (None, Some("cancel")) => {
                for (_, cancelled) in
                    self.attempts.borrow().iter().filter(|(it, _)| params.attempts.contains(it))
                {
                    cancelled.send_replace(true);
                }
            }
            (None, Some("watched")) => {
                let Some(watch) = state.watches.borrow().get(&params.watch).cloned() else {
                    return;
                };
                watch.send_modify(|objects| {
                    params.gone.iter().for_each(|uid| drop(objects.remove(uid)));
                    objects.extend(params.objects.into_iter().map(|it| (it.uid.clone(), it)));
                });
            }
            (None, _) => {}
            (Some(id), Some(method)) => {
                // Here, as the next line may cancel them.
                let tasks = self.tasks(&mut params);
                requests.spawn_local(self.clone().answer(id, method.to_owned(), params, tasks));
            }
        }
    }

    fn tasks(&self, params: &mut Params) -> Vec<Task> {
        let mut attempts = self.attempts.borrow_mut();
        attempts.retain(|(_, cancelled)| !cancelled.is_closed());
        let task = |item: Item| {
            let (cancel, cancelled) = watch::channel(false);
            attempts.push((item.attempt.clone(), cancel));
            Task { mutation: params.mutation.clone(), item, cancelled, agent: self.agent.clone() }
        };
        params.items.drain(..).map(task).collect()
    }

    async fn answer(self: Rc<Self>, id: u64, method: String, params: Params, tasks: Vec<Task>) {
        let error = match self.carry_out(&method, params, &tasks).await {
            Ok(Some(result)) => {
                return self.agent.send(&Response { jsonrpc: "2.0", id, result }).await;
            }
            Ok(None) => {
                json!({ "code": NO_METHOD, "message": format!("there is no method {method}") })
            }
            Err(error) => json!({ "code": REFUSED, "message": error.to_string() }),
        };
        self.agent.send(&json!({ "jsonrpc": "2.0", "id": id, "error": error })).await;
    }

    async fn carry_out(
        &self,
        method: &str,
        params: Params,
        tasks: &[Task],
    ) -> Result<Option<Answer>, Error> {
        if ["initialize", "configure"].contains(&method) {
            // A type without fields is read of nothing.
            let module = S::deserialize(params.config)
                .or_else(|why| S::deserialize(Value::Null).or(Err(why)))?;
            module.check()?;
            self.module.replace(Some(Rc::new(module)));
        }
        let module =
            self.module.borrow().clone().ok_or_else(|| Error::permanent("not initialized"))?;
        Ok(Some(match method {
            "initialize" => {
                self.agent.state.place.get_or_init(|| (params.node, params.data));
                module.start(&self.agent).await?;
                Answer::Protocol(1)
            }
            "discover" => {
                let seen = module.discover_all(&params.objects, &self.agent).await;
                for (object, seen) in params.objects.iter().zip(&seen) {
                    let Err(error) = seen else { continue };
                    self.agent.log(&format!("cannot poll {}: {error}", object.name)).await;
                }
                Answer::Seen(seen.into_iter().map(Result::ok).collect())
            }
            "mutate" => {
                let ended: Vec<Value> =
                    module.mutate_all(tasks).await.iter().map(as_sent).collect();
                Answer::Other(json!({ "ended": ended }))
            }
            "shutdown" => {
                module.stop().await;
                Answer::Other(json!({}))
            }
            "configure" | "ping" => Answer::Other(json!({})),
            _ => return Ok(None),
        }))
    }
}
