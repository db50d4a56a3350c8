//! The driver against a service that is picky, slow or a stranger, and its reading of what real
//! ones say.

use std::convert::Infallible;

use http_body_util::{BodyExt, Full};
use hyper::{
    Request, Response, body::Incoming, header::HeaderValue, server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::TokioIo;
use kraken_actors::module::harness::{Time, run};
use kraken_engine::model::id::Name;
use proptest::prelude::*;
use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, TcpStream},
};
use tokio_rustls::{
    TlsAcceptor,
    rustls::{ServerConfig, crypto::ring, pki_types::PrivatePkcs8KeyDer},
};

use super::*;

/// A service with one system, what it was asked, and how it behaves.
#[derive(Clone, Default)]
struct Fake {
    address: String,
    asked: Arc<Mutex<Vec<String>>>,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    power: &'static str,
    sessions: u32,
    has_no_sessions: bool,
    task_looks: u32,
    /// What a change of a setting is answered with, whatever it says.
    patch_status: Option<u16>,
}

impl Fake {
    async fn start() -> Self {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        let fake = Self { address, ..Self::default() };
        lock(&fake.state).power = "Off";
        let serving = fake.clone();
        actix::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let fake = serving.clone();
                let service = service_fn(move |request| {
                    let fake = fake.clone();
                    async move { Ok::<_, Infallible>(fake.answer(request).await) }
                });
                let served = http1::Builder::new().serve_connection(TokioIo::new(stream), service);
                actix::spawn(async { served.await.unwrap() });
            }
        });
        fake
    }

    async fn answer(&self, request: Request<Incoming>) -> Response<Full<bytes::Bytes>> {
        let (head, body) = request.into_parts();
        let body = body.collect().await.unwrap().to_bytes();
        let body: Value = serde_json::from_slice(&body).unwrap_or_default();
        let header = |name: &str| head.headers.get(name).and_then(|value| value.to_str().ok());
        lock(&self.asked).push(format!("{} {}", head.method, head.uri));
        let mut state = lock(&self.state);
        let token = format!("token {}", state.sessions);
        let may = header("x-auth-token") == Some(&token)
            || header("authorization") == Some("Basic YWRtaW46aHVudGVyIHR3bw==");
        let (status, answer) = match (head.method.as_str(), head.uri.path()) {
            ("GET", "/redfish/v1/") if state.has_no_sessions => {
                (200, json!({ "Systems": { "@odata.id": "/redfish/v1/Systems" } }))
            }
            ("GET", "/redfish/v1/") => (
                200,
                json!({
                    "Systems": { "@odata.id": "/redfish/v1/Systems" },
                    "Links": { "Sessions": { "@odata.id": "/redfish/v1/Sessions" } },
                }),
            ),
            ("POST", "/redfish/v1/Sessions") if body["Password"] == "hunter two" => {
                state.sessions += 1;
                (201, json!({}))
            }
            _ if !may => (401, json!({})),
            ("GET", "/redfish/v1/Systems") => {
                (200, json!({ "Members": [{ "@odata.id": "/redfish/v1/Systems/1" }] }))
            }
            ("GET", "/redfish/v1/Systems/1") => (200, system(state.power)),
            ("GET", "/redfish/v1/Info") => (
                200,
                json!({ "Parameters": [
                { "Name": "ResetType", "AllowableValues": ["ForceOn", "ForceOff"] },
            ] }),
            ),
            ("POST", "/reset") => {
                state.power = if body["ResetType"] == "ForceOn" { "On" } else { "Off" };
                (202, json!({}))
            }
            ("GET", "/redfish/v1/Tasks/7") => {
                state.task_looks += 1;
                let is_done = state.task_looks > 1;
                (200, json!({ "TaskState": if is_done { "Completed" } else { "Running" } }))
            }
            ("PATCH", _) if state.patch_status.is_some() => {
                (state.patch_status.unwrap(), json!({}))
            }
            // It names weak versions, and compares strong ones.
            ("PATCH", _) if header("if-match") != Some("\"7\"") => (412, json!({})),
            ("PATCH", _) => (204, json!({})),
            _ => (404, json!({})),
        };
        let mut response = Response::new(Full::new(answer.to_string().into()));
        *response.status_mut() = hyper::StatusCode::from_u16(status).unwrap();
        if status == 201 {
            let token = format!("token {}", state.sessions);
            response.headers_mut().insert("x-auth-token", HeaderValue::from_str(&token).unwrap());
        }
        if status == 202 {
            let task = HeaderValue::from_static("https://bmc/redfish/v1/Tasks/7");
            response.headers_mut().insert("location", task);
        }
        response
    }

    fn machine(&self, password: &str) -> Machine {
        let secret =
            Secret { name: "bmc-r1".into(), user: "admin".into(), password: password.into() };
        let node = Name::new("n1").unwrap();
        Machine {
            node,
            address: self.address.clone(),
            plug: "n1".into(),
            secret: Some(secret),
            timeout: None,
        }
    }
}

fn system(power: &str) -> Value {
    json!({
        "@odata.etag": "W/\"7\"",
        "PowerState": power,
        "IndicatorLED": "Off",
        "Actions": { "#ComputerSystem.Reset": {
            "target": "/reset", "@Redfish.ActionInfo": "/redfish/v1/Info",
        } },
    })
}

fn driver() -> (tempfile::TempDir, Redfish) {
    let folder = tempfile::tempdir().unwrap();
    let redfish = Redfish::new(folder.path());
    (folder, redfish)
}

#[test]
fn a_machine_is_switched_in_one_session_as_its_service_lists_it() {
    run(Time::Real, async {
        let (fake, (_folder, redfish)) = (Fake::start().await, driver());
        let machine = fake.machine("hunter two");
        assert_eq!(redfish.read(&machine).await, Ok(Reading::Off));
        redfish.order(&machine, Order::On).await.unwrap();
        assert_eq!(redfish.read(&machine).await, Ok(Reading::On));
        redfish.order(&machine, Order::Light(true)).await.unwrap();
        redfish.order(&machine, Order::BootFromNetwork).await.unwrap();
        let cycle = redfish.order(&machine, Order::Cycle).await.unwrap_err().to_string();
        assert!(cycle.ends_with("does not support PowerCycle, only ForceOn, ForceOff"), "{cycle}");
        let State { sessions, task_looks, .. } = *lock(&fake.state);
        assert_eq!((sessions, task_looks), (1, 2));

        // A session ends there, by its timeout.
        lock(&fake.state).sessions = 8;
        lock(&fake.asked).clear();
        assert_eq!(redfish.read(&machine).await, Ok(Reading::On));
        let asked = lock(&fake.asked).join(", ");
        let system = "GET /redfish/v1/Systems/1";
        assert_eq!(asked, format!("{system}, POST /redfish/v1/Sessions, {system}"));
    });
}

#[test]
fn no_other_system_is_switched_and_what_is_forbidden_or_busy_locks_nobody_out() {
    run(Time::Real, async {
        let (fake, (_folder, redfish)) = (Fake::start().await, driver());
        let machine = fake.machine("hunter two");
        let pulled = Machine { plug: "2".into(), ..machine.clone() };
        let error = redfish.order(&pulled, Order::On).await.unwrap_err().to_string();
        assert!(error.contains("has no system 2"), "{error}");
        lock(&fake.state).patch_status = Some(403);
        assert!(matches!(
            redfish.order(&machine, Order::Light(true)).await,
            Err(Failure::Failed(_))
        ));
        lock(&fake.state).patch_status = Some(503);
        assert!(matches!(redfish.order(&machine, Order::Light(true)).await, Err(Failure::Busy(_))));
        assert_eq!(redfish.read(&machine).await, Ok(Reading::Off));
        assert_eq!(lock(&fake.state).sessions, 1);
    });
}

#[test]
fn a_wrong_password_is_told_by_the_name_of_its_secret() {
    for has_no_sessions in [false, true] {
        run(Time::Real, async {
            let (fake, (_folder, redfish)) = (Fake::start().await, driver());
            lock(&fake.state).has_no_sessions = has_no_sessions;
            let refused = redfish.read(&fake.machine("hunter three")).await.unwrap_err();
            let at = fake.address.strip_prefix("http://").unwrap();
            let expected = format!("BMC {at} refuses secret bmc-r1");
            assert_eq!(refused, Failure::Refused(expected));
            assert_eq!(redfish.read(&fake.machine("hunter two")).await, Ok(Reading::Off));
        });
    }
}

/// Speaks TLS in front of a service, with a certificate that is made for it.
fn acceptor() -> TlsAcceptor {
    let made = rcgen::generate_simple_self_signed(vec!["bmc".to_owned()]).unwrap();
    let key = PrivatePkcs8KeyDer::from(made.signing_key.serialize_der());
    #[expect(deprecated, reason = "what the driver speaks")]
    let provider = Arc::new(ring::default_provider());
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![made.cert.der().clone()], key.into());
    TlsAcceptor::from(Arc::new(config.unwrap()))
}

#[test]
fn a_service_is_known_again_by_its_certificate() {
    run(Time::Real, async {
        let (fake, (folder, redfish)) = (Fake::start().await, driver());
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let front = Arc::new(Mutex::new(acceptor()));
        let (behind, its) = (fake.address.replace("http://", ""), front.clone());
        actix::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let accepted = lock(&its).accept(stream);
                // A client that does not like the certificate hangs up.
                let Ok(mut stream) = accepted.await else { continue };
                let mut service = TcpStream::connect(&behind).await.unwrap();
                actix::spawn(async move { copy_bidirectional(&mut stream, &mut service).await });
            }
        });
        let machine = Machine { address: address.clone(), ..fake.machine("hunter two") };
        assert_eq!(redfish.read(&machine).await, Ok(Reading::Off));
        assert_eq!(Redfish::new(folder.path()).read(&machine).await, Ok(Reading::Off));

        *lock(&front) = acceptor();
        let stranger = Redfish::new(folder.path()).read(&machine).await.unwrap_err();
        let pins = folder.path().join("certificates");
        let expected = format!(
            "the certificate of BMC {address} has changed since it was first seen: if that is \
             expected, remove its line from {}",
            pins.display()
        );
        assert_eq!(stranger, Failure::Refused(expected));
        std::fs::remove_file(pins).unwrap();
        assert_eq!(Redfish::new(folder.path()).read(&machine).await, Ok(Reading::Off));
    });
}

#[test]
fn a_machine_is_found_by_its_plug_or_because_it_is_the_only_one() {
    let systems = |ids: &[&str]| {
        let path = |id: &&str| json!({ "@odata.id": format!("/redfish/v1/Systems/{id}") });
        json!({ "Members": ids.iter().map(path).collect::<Vec<_>>() })
    };
    for (ids, plug, expected) in [
        (&["437XR1138R2"][..], "n1", Ok("/redfish/v1/Systems/437XR1138R2")),
        (&["1", "2"], "2", Ok("/redfish/v1/Systems/2")),
        (&["HGX_Baseboard_0", "System_0"], "n1", Ok("/redfish/v1/Systems/System_0")),
        (&["1", "2"], "n1", Err("has 2 systems: set power/plug to one of 1, 2")),
        (&[], "n1", Err("has no system")),
    ] {
        let found = service::system(&systems(ids), plug);
        assert_eq!(found, expected.map(str::to_owned).map_err(str::to_owned), "{ids:?}");
    }
}

#[test]
fn what_vendors_do_differently_is_heeded() {
    let settings = json!({ "SettingsObject": { "@odata.id": "/redfish/v1/Systems/1/SD" } });
    let boot = json!({ "BootSourceOverrideMode": "UEFI" });
    let system = json!({ "Boot": boot, "@Redfish.Settings": settings });
    let systems = json!({ "@odata.id": "/redfish/v1/Systems" });
    for (vendor, path, mode) in [
        (json!({ "Vendor": "Contoso" }), "/s", None),
        (json!({ "Vendor": "Supermicro" }), "/s", Some("UEFI")),
        (json!({ "Oem": { "Ami": {} } }), "/redfish/v1/Systems/1/SD", None),
    ] {
        let mut root = vendor;
        root["Systems"] = systems.clone();
        let root = Root::read(&root).unwrap();
        let change = service::change(Order::BootFromNetwork, &root, ("/s", &system), None).unwrap();
        let told = change.body.pointer("/Boot/BootSourceOverrideMode").and_then(Value::as_str);
        assert_eq!((change.path.as_str(), told), (path, mode));
    }
}

#[test]
fn an_error_response_is_classified_by_its_status_and_message() {
    let text = String::new;
    for (order, status, message, expected) in [
        (Order::Reset, 500, "IDRAC.2.8.SYS518", Failure::Busy(text())),
        (Order::Reset, 500, "Base.1.8.InternalError", Failure::Silent(text())),
        (Order::Shutdown, 500, "Base.1.8.InternalError", Failure::Failed(text())),
        (Order::Shutdown, 400, "InvalidOperationForSystemState", Failure::Failed(text())),
        (Order::Shutdown, 400, "ActionParameterNotSupported", Failure::Permanent(text())),
    ] {
        let body = json!({ "error": { "code": message } });
        assert_eq!(service::rejection(order, status, &body)(text()), expected, "{message}");
    }
    assert!(matches!(service::task(400, &Value::Null), Task::Failed(_)));
    assert_eq!(service::task(404, &Value::Null), Task::Done);
}

mod properties {
    use super::*;

    fn json() -> impl Strategy<Value = Value> {
        let names = prop::sample::select(vec![
            "Members",
            "@odata.id",
            "Actions",
            "#ComputerSystem.Reset",
            "target",
            "error",
            "Boot",
            "PowerState",
            "Systems",
            "Links",
            "Sessions",
            "@Redfish.ActionInfo",
            "Parameters",
        ]);
        let leaf = prop_oneof![
            Just(Value::Null),
            any::<i64>().prop_map(Value::from),
            "[/A-Za-z]{0,6}".prop_map(Value::from),
        ];
        leaf.prop_recursive(4, 24, 4, move |inner| {
            let object = prop::collection::hash_map(names.clone(), inner.clone(), 0..4);
            prop_oneof![
                prop::collection::vec(inner, 0..3).prop_map(Value::from),
                object.prop_map(|map| {
                    Value::Object(map.into_iter().map(|(k, v)| (k.to_owned(), v)).collect())
                }),
            ]
        })
    }

    proptest! {
        #[test]
        fn no_answer_leads_off_the_service(body in json(), status: u16) {
            let root = Root::read(&json!({ "Systems": { "@odata.id": "/s" } })).unwrap();
            for order in [Order::On, Order::Shutdown, Order::BootFromNetwork, Order::Light(true)] {
                if let Ok(change) = service::change(order, &root, ("/s", &body), Some(&body)) {
                    prop_assert!(change.path.starts_with('/'));
                }
            }
            if let Ok(path) = service::system(&body, "n1") {
                prop_assert!(path.starts_with('/'));
            }
            let _read = (Root::read(&body), service::reading(&body), service::task(status, &body));
        }
    }
}
