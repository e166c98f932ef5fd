//! Series as paths in a box of 100 by 100, with the incidents that were found in them. A gap in the data stays one.

use crate::{signals::parts, usual_step, watch::State};
use serde_json::{Value, json};

/// Of all series of these kinds.
pub(super) fn of(state: &State, title: &str, kinds: &[&str], by_hour: bool) -> Value {
    let mut names: Vec<&String> =
        state.history.0.keys().filter(|name| kinds.contains(&parts(name).0)).collect();
    // Those of the latest incidents are among the six.
    if names.len() > 6 {
        names.sort_by_key(|name| {
            state.incidents.all.iter().position(|one| one.series.contains_key(*name)).unwrap_or(usize::MAX)
        });
    }
    let series: Vec<(&String, Vec<(f64, f64)>)> =
        names.into_iter().take(6).map(|name| (name, state.history.points(name, by_hour))).collect();
    let (all, to) = (|| series.iter().flat_map(|(_, points)| points), crate::now());
    let (from, top) =
        (all().map(|point| point.0).fold(to - 1.0, f64::min), all().map(|point| point.1).fold(0.0, f64::max));
    let x = |at: f64| (100.0 * (at - from) / (to - from)).max(0.0);
    let lines = series.iter().map(|(name, points)| {
        let (step, mut last) = (usual_step(points).unwrap_or(0.0), 0.0);
        let path = points.iter().map(|(at, value)| {
            let place = format!("{:.1} {:.1}", x(*at), 98.0 - 96.0 * value / top.max(1e-9));
            if at - std::mem::replace(&mut last, *at) > 3.0 * step {
                format!("M{place}h0")
            } else {
                format!("L{place}")
            }
        });
        json!({"name": parts(name).1, "now": state.signals.get(*name), "path": String::from_iter(path)})
    });
    let is_here = |one: &&crate::incidents::Incident| {
        one.series.keys().any(|name| kinds.contains(&parts(name).0))
            || kinds == ["nodes_up"] && one.cause <= crate::causes::Cause::NodeDown
    };
    let marks = state.incidents.all.iter().filter(is_here).map(|one| json!({"cause": one.cause, "x": x(one.began), "width": x(one.ended.unwrap_or(to)) - x(one.began)}));
    json!({"title": title, "from": from, "top": top, "lines": Value::from_iter(lines), "marks": Value::from_iter(marks)})
}
