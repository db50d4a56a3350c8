//! What a Redfish service says and is told (DMTF DSP0266 and the schema ComputerSystem): functions
//! from JSON to values. What differs by vendor stands in one table.

use hyper::Method;
use serde_json::{Value, json};

use crate::power::driver::{Failure, Order, Reading};

/// Where every service begins.
pub(super) const ROOT: &str = "/redfish/v1/";
const RESET: &str = "/Actions/#ComputerSystem.Reset";
const RESET_TYPES: &str = "ResetType@Redfish.AllowableValues";

/// What some vendors' services need besides what the standard says.
const QUIRKS: [(&str, Quirk); 2] = [
    // Else it goes back to another mode: github.com/DMTF/Redfishtool/pull/106.
    ("supermicro", Quirk::NamesBootMode),
    // Refused elsewhere: github.com/DMTF/Redfish-Tacklebox/issues/111 and 144.
    ("ami", Quirk::BootsBySettings),
];

/// Systems that are no machines of their own: boards in one.
const BOARDS: [&str; 1] = ["HGX_Baseboard"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Quirk {
    /// The boot mode is to be repeated with the boot source.
    NamesBootMode,
    /// The boot source is set where `@Redfish.Settings` points.
    BootsBySettings,
}

/// What the root of a service tells.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Root {
    /// Where its systems are listed.
    pub(super) systems: String,
    /// Where its chassis are listed.
    pub(super) chassis: Option<String>,
    /// Where one logs in; some take the password with each request instead.
    pub(super) sessions: Option<String>,
    vendor: String,
}

impl Root {
    /// Reads the root, if it is one.
    pub(super) fn read(root: &Value) -> Option<Self> {
        let link = |path: &str| path_at(root, path);
        let oem = root.get("Oem").and_then(Value::as_object).and_then(|oem| oem.keys().next());
        let vendor = root.get("Vendor").and_then(Value::as_str).or(oem.map(String::as_str));
        Some(Self {
            systems: link("/Systems")?,
            chassis: link("/Chassis"),
            sessions: link("/Links/Sessions"),
            vendor: vendor.unwrap_or_default().to_lowercase(),
        })
    }

    fn has(&self, quirk: Quirk, system: &Value) -> bool {
        let maker = system.get("Manufacturer").and_then(Value::as_str).unwrap_or_default();
        let maker = maker.to_lowercase();
        let is_of = |vendor| self.vendor == vendor || maker.split(' ').next() == Some(vendor);
        QUIRKS.iter().any(|(vendor, its)| *its == quirk && is_of(*vendor))
    }
}

/// A path on the same service, as a link has it.
pub(super) fn path_at(from: &Value, pointer: &str) -> Option<String> {
    let path = from.pointer(pointer)?.get("@odata.id")?.as_str()?;
    path.starts_with('/').then(|| path.to_owned())
}

/// The paths of a list of links.
pub(super) fn paths_at(from: &Value, pointer: &str) -> Vec<String> {
    let links = from.pointer(pointer).and_then(Value::as_array).into_iter().flatten();
    links.filter_map(|link| path_at(link, "")).collect()
}

/// Whether the system at a path is a board in another system.
pub(super) fn is_board(path: &str) -> bool {
    BOARDS.iter().any(|board| path.contains(board))
}

/// The system that a machine is: the one whose path ends with `plug`, or the only one. The error
/// says what would be right.
pub(super) fn system(collection: &Value, plug: &str) -> Result<String, String> {
    let paths = paths_at(collection, "/Members");
    let id = |path: &str| path.trim_end_matches('/').rsplit('/').next().map(str::to_owned);
    if let Some(path) = paths.iter().find(|path| id(path).as_deref() == Some(plug)) {
        return Ok(path.clone());
    }
    let machines: Vec<&String> = paths.iter().filter(|path| !is_board(path)).collect();
    match machines.as_slice() {
        [] => Err("has no system".to_owned()),
        [only] => Ok((*only).clone()),
        many => {
            let ids: Vec<String> = many.iter().take(5).filter_map(|path| id(path)).collect();
            let more = if many.len() > ids.len() { ", .." } else { "" };
            let all = ids.join(", ");
            Err(format!("has {} systems: set power/plug to one of {all}{more}", many.len()))
        }
    }
}

/// Whether a system has power.
pub(super) fn reading(system: &Value) -> Option<Reading> {
    match system.get("PowerState")?.as_str()? {
        "On" | "Paused" => Some(Reading::On),
        "Off" => Some(Reading::Off),
        "PoweringOn" => Some(Reading::PoweringOn),
        "PoweringOff" => Some(Reading::PoweringOff),
        _ => None,
    }
}

/// Where the ways to reset a system are listed, if that is not in the system itself.
pub(super) fn reset_info(system: &Value) -> Option<String> {
    let reset = system.pointer(RESET)?;
    if reset.get(RESET_TYPES).is_some() {
        return None;
    }
    let path = reset.get("@Redfish.ActionInfo")?.as_str()?;
    path.starts_with('/').then(|| path.to_owned())
}

/// The ways to reset that the system lists, or that `info` does; empty if nobody tells.
fn reset_types<'a>(system: &'a Value, info: Option<&'a Value>) -> Vec<&'a str> {
    let listed = system.pointer(RESET).and_then(|reset| reset.get(RESET_TYPES));
    let parameters = info.and_then(|info| info.get("Parameters")?.as_array());
    let ours = |p: &&Value| p.get("Name").and_then(Value::as_str) == Some("ResetType");
    let told = parameters.and_then(|all| all.iter().find(ours)?.get("AllowableValues"));
    let types = listed.or(told).and_then(Value::as_array).into_iter().flatten();
    types.filter_map(Value::as_str).collect()
}

/// A request that carries an order out.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Change {
    /// POST for an action, PATCH for a setting.
    pub(super) method: Method,
    /// Where it goes.
    pub(super) path: String,
    /// What it says.
    pub(super) body: Value,
    /// Where it goes if it is rejected there.
    pub(super) fallback: Option<String>,
}

/// How a system is given an order. The error says why it cannot be.
pub(super) fn change(
    order: Order,
    root: &Root,
    (path, system): (&str, &Value),
    info: Option<&Value>,
) -> Result<Change, String> {
    let patch = |path: &str, body| Change {
        method: Method::PATCH,
        path: path.to_owned(),
        body,
        fallback: None,
    };
    let types: &[&str] = match order {
        Order::On => &["On", "ForceOn"],
        Order::Off => &["ForceOff"],
        // What presses the button asks a system that runs to end.
        Order::Shutdown if reading(system) == Some(Reading::On) => {
            &["GracefulShutdown", "PushPowerButton"]
        }
        Order::Shutdown => &["GracefulShutdown"],
        Order::Cycle => &["PowerCycle", "ForceRestart"],
        Order::Reset => &["ForceRestart", "PowerCycle"],
        Order::BootFromNetwork => {
            let settings = path_at(system, "/@Redfish.Settings/SettingsObject");
            // iDRAC 10 takes it only in the settings object, and earlier ones only in the system.
            return Ok(match settings {
                Some(settings) if root.has(Quirk::BootsBySettings, system) => {
                    patch(&settings, boot(root, system))
                }
                fallback => Change { fallback, ..patch(path, boot(root, system)) },
            });
        }
        Order::Light(is_on) => {
            let body = if system.get("LocationIndicatorActive").is_some() {
                json!({ "LocationIndicatorActive": is_on })
            } else if system.get("IndicatorLED").is_some() {
                json!({ "IndicatorLED": if is_on { "Lit" } else { "Off" } })
            } else {
                return Err("has no identify LED".to_owned());
            };
            return Ok(patch(path, body));
        }
    };
    let target = system.pointer(RESET).and_then(|reset| reset.get("target")?.as_str());
    let target = target.filter(|target| target.starts_with('/')).ok_or("cannot be switched")?;
    let listed = reset_types(system, info);
    let found = types.iter().find(|sort| listed.is_empty() || listed.contains(sort));
    let sort = found
        .ok_or_else(|| format!("does not support {}, only {}", types[0], listed.join(", ")))?;
    let body = json!({ "ResetType": sort });
    Ok(Change { method: Method::POST, path: target.to_owned(), body, fallback: None })
}

fn boot(root: &Root, system: &Value) -> Value {
    let mut boot =
        json!({ "BootSourceOverrideEnabled": "Once", "BootSourceOverrideTarget": "Pxe" });
    let mode = system.pointer("/Boot/BootSourceOverrideMode");
    if let (true, Some(mode)) = (root.has(Quirk::NamesBootMode, system), mode) {
        boot["BootSourceOverrideMode"] = mode.clone();
    }
    json!({ "Boot": boot })
}

/// The versions to name in `If-Match`, one after the other while the service finds none that it
/// takes: as it gave it, without the mark of a weak one, any, and none.
pub(super) fn versions(etag: Option<&str>) -> Vec<Option<String>> {
    let Some(etag) = etag else { return vec![None, Some("*".to_owned())] };
    let strong = etag.strip_prefix("W/").map(str::to_owned);
    let all = [Some(etag.to_owned()), strong, Some("*".to_owned())];
    all.into_iter().flatten().map(Some).chain([None]).collect()
}

/// How a task stands that the service was given.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Task {
    /// It goes on.
    Running,
    /// It is done, or nobody says otherwise.
    Done,
    /// It has failed, as it says.
    Failed(String),
}

/// Reads a task.
pub(super) fn task(status: u16, body: &Value) -> Task {
    match body.get("TaskState").and_then(Value::as_str) {
        Some("Exception" | "Cancelled" | "Killed" | "Interrupted") => Task::Failed(words(body)),
        Some("Completed") if body["TaskStatus"] == "Critical" => Task::Failed(words(body)),
        Some("Completed") => Task::Done,
        Some(_) => Task::Running,
        None if status == 202 => Task::Running,
        // The monitor of a finished task may be gone, or closed to this user.
        None if status >= 400 && !matches!(status, 403..=405 | 410) => Task::Failed(words(body)),
        None => Task::Done,
    }
}

/// What a service says of an error, in a few words.
pub(super) fn words(body: &Value) -> String {
    let extended = body.pointer("/error/@Message.ExtendedInfo").or_else(|| body.get("Messages"));
    let first = extended.and_then(|all| all.get(0)?.get("Message")?.as_str());
    let plain = || body.pointer("/error/message").and_then(Value::as_str);
    // iLO gives only an id, and a message that points to it.
    let id = || extended?.get(0)?.get("MessageId")?.as_str();
    first.or_else(id).or_else(plain).unwrap_or("it gave no reason").chars().take(200).collect()
}

/// The kind of failure that an error response to an order stands for.
pub(super) fn rejection(order: Order, status: u16, body: &Value) -> fn(String) -> Failure {
    let text = body.to_string().to_lowercase().replace(' ', "");
    let says = |phrases: &[&str]| phrases.iter().any(|phrase| text.contains(phrase));
    let is_busy = says(&["sys518", "notready", "busy", "resourceinuse", "temporarilyunavailable"]);
    match status {
        _ if is_busy => Failure::Busy,
        409 => Failure::Busy,
        405 | 501 => Failure::Permanent,
        400 if says(&["notsupported", "valuenotinlist", "notwritable"]) => Failure::Permanent,
        // An internal error or a gateway timeout may come after the order was carried out.
        500.. if !order.is_repeatable() => Failure::Silent,
        400 if !order.is_repeatable() => Failure::Busy,
        _ => Failure::Failed,
    }
}

/// Whether a login was refused for its user and password. Some say so by 400.
pub(super) fn is_refusal(status: u16, body: &Value) -> bool {
    let says = || body.to_string().to_lowercase().contains("unauthorized");
    matches!(status, 401 | 403) || status == 400 && says()
}
