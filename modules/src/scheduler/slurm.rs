//! Interprets the output of `scontrol show node`.

use std::fs;

use kraken_engine::model::batch::{ACTIVE, DOWN, DRAINED, HELD, POWERING_DOWN};

/// The reason of Kraken's own drains.
pub(super) const OUR_REASON: &str = "kraken: maintenance";
/// Ends the comment of a node that Kraken has drained, because the controller may replace the
/// reason. Slurm keeps both, so they survive reboots and changes of leader.
pub(super) const MARK: &str = "[drained by kraken]";
/// Begins a reason that has outlasted its drain. Without accounting, Slurm 24.11 keeps it after a
/// resume, and shows it in place of the cause when it next drains the node. It cannot be unset.
const OUTDATED: &str = "kraken: outdated: ";
/// The reasons that the controller itself gives to a node that lost power or did not wake.
const OUTAGES: [&str; 3] =
    ["Not responding", "Node unexpectedly rebooted", "ResumeTimeout reached"];
/// Those that it adds to the reason of a drained node during `scontrol reboot`.
const REBOOTS: [&str; 2] = ["reboot issued", "reboot timed out"];
/// Those that it gives to `scontrol reboot` without a reason, with and without `ASAP`.
const REBOOT_REQUESTS: [&str; 2] = ["Reboot ASAP", "reboot requested"];
/// How the reasons begin for which it rejects the registration of a node.
const REJECTIONS: [&str; 9] = [
    "Low RealMemory",
    "Low socket*core*thread count",
    "Low CPUs",
    "Low TmpDisk",
    "CoreSpec differ",
    "gres/",
    "Could not unpack gres data",
    "RestrictedCoresPerGPU",
    "Reported active features",
];
/// The flags of a node that Slurm's power saving does not expect to respond.
const POWER_SAVING: [&str; 4] = ["POWER", "POWERED_DOWN", "POWERING_DOWN", "POWERING_UP"];

/// What a scheduler says about a node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(super) struct Status {
    pub(super) state: &'static str,
    pub(super) is_busy: bool,
    /// It needs no resume, but gets no jobs until the controller has reached its daemon.
    pub(super) is_unreached: bool,
    pub(super) reason: String,
    /// Why it must not be resumed yet.
    pub(super) obstacle: Option<&'static str>,
    /// Its comment, without the mark.
    pub(super) comment: String,
    /// Whether it has the mark.
    pub(super) is_marked: bool,
    /// Whether it has the flag of a drain, which a registration does not clear.
    pub(super) has_drain: bool,
    /// Whether `scontrol reboot` is under way. Its end may clear any drain.
    pub(super) is_rebooting: bool,
    /// Whether it is in a wake-up or a reboot after which it is meant to serve. It has the mark
    /// meanwhile, so that it is resumed after a rejection or a timeout.
    pub(super) is_expected: bool,
    /// Whether the controller rejects its registration, and shows no other reason for its drain.
    pub(super) is_rejected: bool,
    /// What must replace the reason of a node in service, lest it be taken for that of a drain.
    pub(super) new_reason: Option<String>,
}

impl Status {
    /// Whether the node has no jobs and gets none.
    pub(super) fn is_drained(&self) -> bool {
        matches!(self.state, DRAINED | HELD) && !self.is_busy
    }

    /// Whether it gets no job even if its slurmd starts.
    pub(super) fn stays_drained(&self) -> bool {
        self.has_drain && !self.is_busy && !self.is_rebooting
    }

    /// Whether a drain would make it so, and would replace nobody's reason.
    pub(super) fn may_be_drained_at_boot(&self) -> bool {
        matches!(self.state, ACTIVE | DOWN) && !self.is_busy && !self.is_rebooting
    }
}

pub(super) fn parse(output: &str) -> Result<Status, String> {
    let field = |name| output.lines().find_map(|line| line.trim_start().strip_prefix(name));
    let flags = field("State=").and_then(|rest| rest.split(' ').next());
    let flags = flags.ok_or_else(|| format!("scontrol shows no state: {:.200}", output.trim()))?;
    // Before 21.08, a flag could be a suffix such as `*`.
    let has = |wanted: &[&str]| {
        flags
            .split('+')
            .any(|it| wanted.contains(&it.trim_end_matches(|c: char| !c.is_alphabetic())))
    };
    let reason = field("Reason=").unwrap_or_default().trim();
    // Without its author and time.
    let text = reason.rsplit_once(" [").map_or(reason, |(text, _)| text);
    let comment =
        field("Comment=").map(str::trim_end).filter(|it| *it != "(null)").unwrap_or_default();
    let unmarked = comment.strip_suffix(MARK).map(str::trim_end);
    let is_drained = has(&["DRAIN", "DRAINED", "DRAINING", "FAIL", "FAILING"]);
    let is_rebooting = has(&["REBOOT_REQUESTED", "REBOOT_ISSUED"]);
    let is_late = !is_rebooting && is_late_reboot(text, unmarked.is_some());
    let mut status = Status {
        state: match (is_drained, has(&["DOWN"])) {
            (_, true) if is_late => DOWN,
            (true, _) if is_ours(text, unmarked.is_some()) => DRAINED,
            (true, _) if is_outdated(text) && unmarked.is_some() && !is_rebooting => DRAINED,
            (false, true) if text.split(" : ").all(is_outage) => DOWN,
            // As after `scontrol reboot` into a bad image. A resume fails while this lasts.
            (false, true) if has(&["INVALID_REG"]) && is_rejection(text) => DOWN,
            (false, false) => ACTIVE,
            _ => HELD,
        },
        is_busy: has(&["COMPLETING"]) || !has(&["IDLE", "DOWN", "DRAINED", "UNKNOWN"]),
        is_unreached: false,
        reason: reason.to_owned(),
        obstacle: if has(&["INVALID_REG"]) {
            Some("Slurm rejects the node's registration")
        } else if has(&["DOWN"]) && has(&["POWERED_DOWN"]) && !is_drained {
            // Slurm would give it a job, wait for a boot that never comes, and fail the job.
            Some("Slurm counts the node as powered down until slurmd is restarted")
        } else {
            // A resume would cancel it.
            is_rebooting.then_some("Slurm is rebooting the node")
        },
        comment: unmarked.unwrap_or(comment).to_owned(),
        is_marked: unmarked.is_some(),
        has_drain: is_drained,
        is_rebooting,
        is_expected: has(&["POWERING_UP"]) && !is_drained
            || is_rebooting && field("NextState=").is_some_and(|it| it.trim() == "RESUME")
            || is_late && unmarked.is_some(),
        is_rejected: has(&["INVALID_REG"])
            && is_drained
            && !is_rebooting
            && (is_ours(text, true) || is_outdated(text)),
        new_reason: (!is_drained && !has(&["DOWN"]) && !is_rebooting && !text.is_empty())
            .then(|| format!("{OUTDATED}{}", text.replace(" : ", ", ")))
            .filter(|_| !text.split(" : ").all(is_outage)),
    };
    // A resume of a node that was down leaves it so until the controller's next ping succeeds.
    let is_silent = has(&["NOT_RESPONDING"]) || flags.contains('*');
    if status.state == ACTIVE && has(&["POWERING_DOWN"]) {
        // It gets no job until it is woken, and Slurm wakes no drained node.
        (status.state, status.reason) = (HELD, POWERING_DOWN.to_owned());
    } else if status.state == ACTIVE && has(&["POWERING_UP"]) {
        // Slurm may yet reject it.
        status.reason = "Slurm is waking it, and waits for slurmd".into();
        (status.state, status.is_unreached) = (DOWN, true);
    } else if status.state == ACTIVE && is_silent && has(&["IDLE"]) && !has(&POWER_SAVING) {
        status.reason = "the controller cannot reach slurmd".into();
        (status.state, status.is_unreached) = (DOWN, true);
    }
    Ok(status)
}

/// Whether a part of a reason is the controller's own for an outage, or says nothing.
fn is_outage(part: &str) -> bool {
    OUTAGES.contains(&part) || part.starts_with(OUTDATED)
}

fn is_rejection(reason: &str) -> bool {
    REJECTIONS.iter().any(|it| reason.starts_with(it))
}

/// Whether the controller has drained a node without giving its reason.
fn is_outdated(reason: &str) -> bool {
    reason.starts_with(OUTDATED) && reason.split(" : ").all(is_outage)
}

/// Whether the reason of a drain is Kraken's, or the controller's in its place. Since 23.02, the
/// controller appends its own to an earlier one, and replaces that when it rejects the node.
fn is_ours(reason: &str, is_marked: bool) -> bool {
    let mut parts = reason.split(" : ");
    parts.next().is_some_and(|it| it == OUR_REASON || is_marked && is_rejection(it))
        && parts.all(|it| it == OUR_REASON || OUTAGES.contains(&it) || REBOOTS.contains(&it))
}

/// Whether a reason says only that `scontrol reboot` has timed out. That of a marked node may
/// begin with the reason for the reboot, unless that is Kraken's drain.
fn is_late_reboot(reason: &str, is_marked: bool) -> bool {
    let own = usize::from(is_marked && !reason.starts_with(OUR_REASON));
    let is_known =
        |it: &str| REBOOT_REQUESTS.contains(&it) || REBOOTS.contains(&it) || is_outage(it);
    reason.split(" : ").skip(own).all(is_known) && reason.contains(REBOOTS[1])
}

/// Whether the node in the output of `scontrol` has this host name, with or without a domain.
pub(super) fn describes_host(output: &str, host: &str) -> bool {
    let name = output.split_whitespace().find_map(|word| word.strip_prefix("NodeHostName="));
    name.is_some_and(|name| name.split('.').next() == host.split('.').next())
}

/// Whether a job step runs on this machine.
pub(super) fn runs_job_steps() -> bool {
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    processes
        .flat_map(|it| fs::read(it.path().join("cmdline")))
        .any(|title| title.starts_with(b"slurmstepd: ["))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_our_own_drains_and_outages_can_be_resumed() {
        for (flags, reason, state, is_busy) in [
            ("IDLE", "", ACTIVE, false),
            ("IDLE+COMPLETING", "", ACTIVE, true),
            ("SOMETHING_NEW", "", ACTIVE, true),
            ("MIXED+DRAIN", OUR_REASON, DRAINED, true),
            ("DOWN*+DRAIN", "kraken: maintenance : Not responding", DRAINED, false),
            ("IDLE+DRAIN", "kraken: maintenance, bad DIMM", HELD, false),
            ("IDLE+DRAIN", "Not responding", HELD, false),
            ("IDLE+DRAIN+INVALID_REG", "Low RealMemory", HELD, false),
            ("DOWN+NOT_RESPONDING", "Not responding", DOWN, false),
            ("DOWN", "Node unexpectedly rebooted", DOWN, false),
            ("DOWN+POWERED_DOWN", "ResumeTimeout reached", DOWN, false),
            ("DOWN+DRAIN", "Reboot ASAP : reboot issued : reboot timed out", DOWN, false),
            ("DOWN+DRAIN+REBOOT_ISSUED", "Reboot ASAP : reboot issued", HELD, false),
            ("DOWN", "reboot requested : reboot issued : reboot timed out", DOWN, false),
            ("DOWN", "new BIOS : reboot issued : reboot timed out", HELD, false),
            ("DOWN", "bad fan : Node unexpectedly rebooted", HELD, false),
            ("DOWN", "kraken: outdated: bad fan : Not responding", DOWN, false),
            ("DOWN", "kraken: outdated: bad fan : Slurmd could not connect IO", HELD, false),
            ("IDLE+DRAIN", "kraken: outdated: kraken: maintenance", HELD, false),
        ] {
            let output =
                format!("NodeName=c1\n   State={flags} Weight=1\n   Reason={reason} [root@2026]\n");
            let status = parse(&output).unwrap();
            assert_eq!((status.state, status.is_busy), (state, is_busy), "{output}");
        }
        assert!(parse("Node c1 not found").is_err());
    }

    #[test]
    fn a_drain_stays_ours_when_the_controller_changes_its_reason() {
        let gpu = "gres/gpu count reported lower than configured (0 < 4)";
        for (flags, reason, state, can_resume) in [
            ("IDLE+DRAIN+INVALID_REG", gpu, DRAINED, false),
            ("IDLE+DRAIN", gpu, DRAINED, true),
            ("IDLE+DRAIN+INVALID_REG", "kraken: outdated: bad DIMM", DRAINED, false),
            ("DOWN+DRAIN", "Low CPUs, Low TmpDisk : Not responding", DRAINED, true),
            ("DOWN+DRAIN+REBOOT_ISSUED", "kraken: maintenance : reboot issued", DRAINED, false),
            ("IDLE+DRAIN", "kraken: maintenance : reboot issued", DRAINED, true),
            ("DOWN+DRAIN", "kraken: maintenance : reboot issued : reboot complete", HELD, true),
            ("DOWN+DRAIN", "bios : reboot issued : reboot timed out", DOWN, true),
            ("IDLE+DRAIN", "bad DIMM", HELD, true),
            ("IDLE+DRAIN", "Prolog error", HELD, true),
            ("IDLE+POWERING_DOWN", "", HELD, true),
            ("IDLE+POWERED_DOWN", "", ACTIVE, true),
            ("DOWN+POWERED_DOWN", "ResumeTimeout reached", DOWN, false),
        ] {
            let output = format!("State={flags}\n Reason={reason} [a@2]\n Comment=rack 4 {MARK}\n");
            let status = parse(&output).unwrap();
            assert_eq!((status.state, status.obstacle.is_none()), (state, can_resume), "{output}");
            assert_eq!((&*status.comment, status.is_marked), ("rack 4", true));
        }
    }

    #[test]
    fn only_a_reason_that_has_outlasted_its_drain_is_replaced() {
        for (flags, reason, new) in [
            ("IDLE", "fan : Not responding", Some("kraken: outdated: fan, Not responding")),
            ("MIXED", OUR_REASON, Some("kraken: outdated: kraken: maintenance")),
            ("IDLE", "kraken: outdated: fan", None),
            ("IDLE+NOT_RESPONDING", "Not responding", None),
            ("MIXED+REBOOT_REQUESTED", "new BIOS", None),
            ("IDLE+DRAIN", "fan", None),
            ("DOWN", "fan", None),
        ] {
            let status = parse(&format!("State={flags}\n Reason={reason} [root@2026]\n")).unwrap();
            assert_eq!(status.new_reason.as_deref(), new, "{flags} {reason}");
        }
        assert_eq!(parse("State=IDLE").unwrap().new_reason, None);
    }

    #[test]
    fn an_idle_node_is_down_until_the_controller_reaches_it() {
        for (flags, state, is_unreached) in [
            ("IDLE+NOT_RESPONDING", DOWN, true),
            ("IDLE*", DOWN, true),
            ("IDLE+DRAIN+NOT_RESPONDING", HELD, false),
            ("IDLE+CLOUD+NOT_RESPONDING+POWERING_UP", DOWN, true),
            ("IDLE+NOT_RESPONDING+POWERED_DOWN", ACTIVE, false),
            ("UNKNOWN+NOT_RESPONDING", ACTIVE, false),
            ("ALLOCATED+NOT_RESPONDING", ACTIVE, false),
        ] {
            let status = parse(&format!("State={flags} Weight=1")).unwrap();
            assert_eq!((status.state, status.is_unreached), (state, is_unreached), "{flags}");
        }
    }

    #[test]
    fn slurmd_starts_on_an_unprepared_node_only_under_a_drain_that_lasts() {
        for (flags, reason, stays_drained, may_be_drained) in [
            ("IDLE", "", false, true),
            ("DOWN+NOT_RESPONDING", "Not responding", false, true),
            ("DOWN", "bad fan", false, false),
            ("IDLE+DRAIN", "bad fan", true, false),
            ("DOWN+DRAIN", OUR_REASON, true, false),
            ("DOWN+DRAIN+REBOOT_ISSUED", "Reboot ASAP : reboot issued", false, false),
            ("ALLOCATED+POWERING_UP", "", false, false),
            ("ALLOCATED+DRAIN+POWERING_UP", OUR_REASON, false, false),
        ] {
            let status = parse(&format!("State={flags}\n Reason={reason} [root@2026]\n")).unwrap();
            let found = (status.stays_drained(), status.may_be_drained_at_boot());
            assert_eq!(found, (stays_drained, may_be_drained), "{flags}");
        }
    }

    #[test]
    fn an_answer_about_another_host_is_recognised() {
        let output = "NodeName=q1\n   NodeAddr=10.1.0.1 NodeHostName=c1.lab Version=22.05.8\n";
        let hosts = ["c1", "c1.example", "c10", "q1"];
        assert_eq!(hosts.map(|host| describes_host(output, host)), [true, true, false, false]);
    }

    proptest::proptest! {
        #[test]
        fn no_other_reason_is_taken_for_ours(
            reason in "\\PC*",
            flags in "(DOWN|IDLE\\+DRAIN)[*~#]?",
        ) {
            assert_eq!(parse(&format!("State={flags}\nReason={reason}")).unwrap().state, HELD);
        }
    }
}
