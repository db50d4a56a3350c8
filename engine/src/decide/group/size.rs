//! The size in force: an open window goes before a metric, and a metric before what was written.

use super::Group;
use crate::{
    decide::scheduler::{Metric, Places},
    model::time::{Millis, Moment},
};

/// How long a metric must ask for fewer before the group shrinks, in milliseconds.
const SHRINK_AFTER_MS: u64 = 300_000;

/// The size, and why where it may change with time.
pub(super) fn target(
    group: &Group,
    places: &Places,
    below: &mut Option<(Millis, usize)>,
    now: Moment,
) -> (usize, Option<String>) {
    let Group { spec, object, .. } = group;
    let bounded = |size: usize| size.clamp(spec.bounds.0, spec.bounds.1);
    if spec.is_fixed() {
        return (bounded(spec.size), None);
    }
    let held = object.cfg.count("/target").and_then(|it| it.try_into().ok()).unwrap_or(spec.size);
    let was_below = below.take();
    let (size, why) = match (spec.open_window(now.ahead.day(now.steady)), &spec.track) {
        _ if spec.suspends("scale") => (held, "suspend: scale is set".to_owned()),
        (Some((name, size)), _) => (size, format!("sized by the window {name}")),
        (None, None) => (spec.size, "no window is open".to_owned()),
        (None, Some((metric, each))) => {
            match places.metric(object.key.namespace.as_ref(), metric).and_then(Metric::sum) {
                None => (held, format!("the metric {metric} is unknown, so the size stays")),
                Some(value) => {
                    #[expect(
                        clippy::cast_possible_truncation,
                        clippy::cast_sign_loss,
                        reason = "it saturates"
                    )]
                    let wanted = bounded((value / each).ceil() as usize);
                    let (since, most) = was_below
                        .map_or((now.steady, wanted), |(since, most)| (since, most.max(wanted)));
                    *below = (wanted < held).then_some((since, most));
                    if wanted < held && now.steady < since.after_ms(SHRINK_AFTER_MS) {
                        (held, format!("it shrinks to {most} if {metric} stays low for 5 min"))
                    } else {
                        below.take_if(|_| most >= held);
                        (most, format!("sized by {metric} = {value}"))
                    }
                }
            }
        }
    };
    (bounded(size), Some(why))
}
