//! `predis ctl models train`: runs the trainer's search once, uploads the winner and prints the ranking.

use super::{LearnArgs, add};
use crate::{answer::Answer, members, session::Session, table, time::now_ms};
use predis_cli_common::failure::Failure;
use predis_learn::{NoReplay, Trained, train_now};
use predis_model::{
    comparison::Objective,
    document::{Draft, short, sign},
    search::{Kind, Ranking, Row},
};
use serde::Serialize;

/// The JSON output.
#[derive(Serialize)]
struct Submitted<'a> {
    model: &'a str,
    source: &'a str,
    replay: Option<&'a Ranking>,
    no_replay: Option<&'a NoReplay>,
}

pub(super) async fn run(session: &Session, args: &LearnArgs) -> Result<Answer, Failure> {
    let key = args.key.read()?;
    let nodes = members::members(session.target.clone()).find().await.map_err(Failure::failed)?;
    let Trained { model, draft, replay } = train_now(&nodes, &args.tenant).await.map_err(Failure::failed)?;
    let draft = Draft { made_at_ms: now_ms(), ..draft };
    let id = add(session, &args.tenant, sign(&draft, &model, &key).map_err(Failure::usage)?).await?;

    let comparison = match &replay {
        Ok(ranking) => render(ranking),
        Err(reason) => format!("merged the nodes' statistics without a replay: {reason}"),
    };
    let json = Submitted {
        model: &id,
        source: &draft.source,
        replay: replay.as_ref().ok(),
        no_replay: replay.as_ref().err(),
    };
    let text = format!("{comparison}\nmodel {} is a candidate", short(&id));
    Ok(Answer::new(text, serde_json::to_value(json).map_err(Failure::failed)?))
}

fn render(ranking: &Ranking) -> String {
    let cells = |row: &Row| {
        let note = match row.kind {
            Kind::Control => "what the nodes do now",
            Kind::BuiltIn => "not trained",
            Kind::Lru | Kind::Lfu | Kind::S3fifo => "only as a fallback policy",
            _ if row.is_winner && ranking.is_better => "submitted",
            _ if row.is_winner => "submitted, but not better than the control",
            _ => "",
        };
        let mut cells = vec![
            row.name.clone(),
            format!("{:.2}%", 100.0 * row.hit_ratio),
            format!("{:+.2} pp", 100.0 * row.gain),
        ];
        cells.extend(row.origin_ms.map(|ms| format!("{ms:.3} ms")));
        cells.extend(ranking.origin_time_change(row).map(|change| format!("{:+.1}%", 100.0 * change)));
        cells.push(note.to_owned());
        cells
    };
    let Ranking { nodes, reads, rows, objective, .. } = ranking;
    let head: &[&str] = match objective {
        Objective::Hits => &["CANDIDATE", "HIT RATIO", "GAIN", "NOTE"],
        Objective::OriginTime => &["CANDIDATE", "HIT RATIO", "GAIN", "ORIGIN TIME A READ", "CHANGE", "NOTE"],
    };
    let table = table::render(head, &rows.iter().map(cells).collect::<Vec<_>>());
    format!("{table}\n\nreplayed {reads} reads from {nodes} node{}", if *nodes == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_shows_the_winner_beside_the_control() {
        let row = |name: &str, kind, hit_ratio: f64| Row {
            name: name.to_owned(),
            kind,
            hit_ratio,
            gain: hit_ratio - 0.5,
            origin_ms: None,
            is_winner: kind == Kind::FreshCounts,
        };
        let rows = vec![
            row("fresh counts", Kind::FreshCounts, 0.5125),
            row("control", Kind::Control, 0.5),
            row("lru", Kind::Lru, 0.45),
        ];
        let expected = [
            "CANDIDATE     HIT RATIO  GAIN      NOTE",
            "fresh counts  51.25%     +1.25 pp  submitted",
            "control       50.00%     +0.00 pp  what the nodes do now",
            "lru           45.00%     -5.00 pp  only as a fallback policy",
            "",
            "replayed 8000 reads from 3 nodes",
        ];
        assert_eq!(
            render(&Ranking { nodes: 3, reads: 8_000, rows, objective: Objective::Hits, is_better: true }),
            expected.join("\n")
        );
    }
}
