//! The driver against a daemon that knows some plugs, hangs, or hangs up.

use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::future::join_all;
use kraken_actors::module::harness::{Time, run};
use kraken_engine::model::id::Name;
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    net::TcpListener,
};

use super::*;

/// A daemon that knows the plugs b1 to b60, and what was said to it.
#[derive(Clone, Default)]
struct Fake {
    address: String,
    said: Arc<Mutex<Vec<String>>>,
    on: Arc<Mutex<Vec<String>>>,
    hangs: Arc<AtomicBool>,
}

impl Fake {
    async fn start() -> Self {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let fake = Self { address, ..Self::default() };
        let serving = fake.clone();
        actix::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                actix::spawn(serving.clone().serve(stream));
            }
        });
        fake
    }

    async fn serve(self, stream: TcpStream) {
        let (read, mut write) = stream.into_split();
        let mut lines = BufReader::new(read).lines();
        write.write_all(b"001 2.3.27\r\npowerman> ").await.unwrap();
        while let Ok(Some(line)) = lines.next_line().await {
            if self.hangs.load(Ordering::SeqCst) {
                continue;
            }
            let answer = self.answer(&line);
            write.write_all(format!("{answer}\r\npowerman> ").as_bytes()).await.unwrap();
        }
    }

    fn answer(&self, line: &str) -> String {
        lock(&self.said).push(line.to_owned());
        let Some((word, plugs)) = line.split_once(' ') else {
            return "105 Hostrange expansion ON".to_owned();
        };
        let plugs: Vec<&str> = plugs.split(',').collect();
        let known = |plug: &str| {
            plug.strip_prefix('b').is_some_and(|n| n.parse().is_ok_and(|n: u8| n <= 60))
        };
        if plugs.iter().any(|plug| !known(plug)) {
            return "209 No such nodes: some".to_owned();
        }
        let mut on = lock(&self.on);
        match word {
            "status" => {
                let state = |plug: &&str| if on.iter().any(|on| on == plug) { "on" } else { "off" };
                let states = plugs.iter().map(|plug| format!("303 {plug}: {}\r\n", state(plug)));
                states.collect::<String>() + "103 Query complete"
            }
            "on" if plugs.contains(&"b13") => "210 Command completed with errors".to_owned(),
            "on" => {
                on.extend(plugs.into_iter().map(str::to_owned));
                "102 Command completed successfully".to_owned()
            }
            _ => "213 Command cannot be handled by power control device(s)".to_owned(),
        }
    }

    fn machine(&self, plug: &str) -> Machine {
        let node = Name::new("n1").unwrap();
        Machine {
            node,
            address: self.address.clone(),
            plug: plug.to_owned(),
            secret: None,
            timeout: None,
        }
    }
}

#[test]
fn many_plugs_are_switched_by_few_lines_and_one_that_fails_harms_no_other() {
    run(Time::Real, async {
        let (fake, powerman) = (Fake::start().await, Powerman::default());
        let plugs: Vec<String> = (1..=61).map(|n| format!("b{n}")).collect();
        let machines: Vec<Machine> = plugs.iter().map(|plug| fake.machine(plug)).collect();
        let orders = machines.iter().map(|machine| powerman.order(machine, Order::On));
        let outcomes = join_all(orders).await;
        for (plug, outcome) in plugs.iter().zip(&outcomes) {
            match (plug.as_str(), outcome) {
                ("b13", Err(Failure::Failed(words))) => {
                    assert!(words.ends_with("Command completed with errors"), "{words}");
                }
                ("b61", Err(Failure::Failed(words))) => {
                    assert!(words.ends_with("no plug b61: set power/plug"), "{words}");
                }
                (_, outcome) => assert_eq!(*outcome, Ok(()), "{plug}"),
            }
        }
        lock(&fake.said).clear();
        let states = join_all(machines[..60].iter().map(|machine| powerman.read(machine))).await;
        let on = states.iter().filter(|state| **state == Ok(Reading::On)).count();
        let lines = lock(&fake.said).len();
        assert_eq!((on, lines), (59, 2), "one line greets, one asks after all");
    });
}

#[test]
fn what_a_plug_cannot_do_is_told_and_booting_is_no_matter_of_its() {
    run(Time::Real, async {
        let (fake, powerman) = (Fake::start().await, Powerman::default());
        let b1 = fake.machine("b1");
        assert_eq!(powerman.order(&b1, Order::BootFromNetwork).await, Ok(()));
        for order in [Order::Shutdown, Order::Reset] {
            let outcome = powerman.order(&b1, order).await;
            assert!(matches!(outcome, Err(Failure::Permanent(_))), "{outcome:?}");
        }
        let odd = powerman.read(&fake.machine("b1\r\noff b2")).await;
        assert!(matches!(odd, Err(Failure::Failed(_))), "{odd:?}");
    });
}

#[test]
fn a_daemon_that_hangs_is_silent_and_comes_back() {
    run(Time::Paused, async {
        let (fake, powerman) = (Fake::start().await, Powerman::default());
        fake.hangs.store(true, Ordering::SeqCst);
        let silent = powerman.read(&fake.machine("b1")).await;
        assert!(matches!(silent, Err(Failure::Silent(_))), "{silent:?}");
    });
    run(Time::Real, async {
        let fake = Fake::start().await;
        assert_eq!(Powerman::default().read(&fake.machine("b1")).await, Ok(Reading::Off));
    });
}

#[test]
fn a_line_waits_for_the_timeout_of_its_machine() {
    run(Time::Real, async {
        let (fake, powerman) = (Fake::start().await, Powerman::default());
        fake.hangs.store(true, Ordering::SeqCst);
        let machine = Machine { timeout: Some(Duration::from_secs(1)), ..fake.machine("b1") };
        let outcome = timeout(GREETING_TIMEOUT, powerman.order(&machine, Order::On)).await;
        assert!(matches!(outcome, Ok(Err(Failure::Silent(_)))), "{outcome:?}");
    });
}
