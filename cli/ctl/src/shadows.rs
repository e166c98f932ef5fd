//! `predis ctl models shadows` and `status`: each node's shadow cache results and the models that it uses.

use super::{answer::Answer, members, session::Session, table};
use predis_cli_common::failure::Failure;
use predis_model::document::short;
use predis_proto::admin::{JudgeModelsRequest, Judgement, models_client::ModelsClient};
use serde_json::{Value, json};

/// Shows the shadow cache results of the contacted node.
pub(crate) async fn scores(session: &Session) -> Result<Answer, Failure> {
    let judged = ModelsClient::new(session.channel.clone()).judge(JudgeModelsRequest {}).await;
    let judged = judged.map_err(|status| session.failure(&status))?.into_inner();
    let text = if judged.judgements.is_empty() {
        format!(
            "node {} has no shadow caches: no tenant has both a memory budget and a policy that may evict any key",
            judged.node_id
        )
    } else {
        shadows(&judged.judgements)
    };
    let judgements: Vec<Value> = judged.judgements.iter().map(judgement).collect();
    Ok(Answer::new(text, json!({ "node_id": judged.node_id, "tenants": judgements })))
}

/// Shows which models each node uses.
pub(crate) async fn status(session: &Session) -> Result<Answer, Failure> {
    let nodes = members::members(session.target.clone()).find().await.map_err(Failure::failed)?;
    let (mut rows, mut silent, mut json) = (Vec::new(), String::new(), Vec::new());
    for (node, reply) in
        nodes.call_all(|mut node| async move { node.judge(JudgeModelsRequest {}).await }).await
    {
        let in_force = reply.map(|reply| reply.in_force).unwrap_or_else(|error| {
            silent += &format!("\nnode {node}: {error}");
            json.push(json!({ "node_id": node, "error": error.to_string() }));
            Vec::new()
        });
        for of in in_force {
            let ids = [&of.production, &of.trial, &of.candidate]
                .map(|id| Some(id.as_str()).filter(|id| !id.is_empty()));
            let [production, trial, candidate] = ids;
            json.push(json!({
                "node_id": node, "tenant": of.tenant, "policy": of.policy, "production": production, "trial": trial,
                "share": of.share, "candidate": candidate,
            }));
            let [production, trial, candidate] = ids.map(|id| id.map_or("-", short).to_owned());
            let share = format!("{}%", f64::from(of.share) / 100.0);
            rows.push(vec![node.to_string(), of.tenant, of.policy, production, trial, share, candidate]);
        }
    }
    let head = ["NODE", "TENANT", "ACTIVE POLICY", "PRODUCTION", "EXPERIMENT", "KEYS", "CANDIDATE"];
    Ok(Answer::new(table::render(&head, &rows) + &silent, json!({ "nodes": json })))
}

fn shadows(judgements: &[Judgement]) -> String {
    let head = ["TENANT", "POLICY", "HIT RATIO", "GAIN", "RECENT GAIN", "READS"];
    let rows = judgements.iter().flat_map(|of| {
        let own = vec![
            of.tenant.clone(),
            if of.stand_in.is_empty() {
                "actual".to_owned()
            } else {
                format!("actual (fallback: {})", of.stand_in)
            },
            format!("{:.4}", of.hit_ratio),
            "-".to_owned(),
            "-".to_owned(),
            "-".to_owned(),
        ];
        let scores = of.scores.iter().map(|score| {
            vec![
                of.tenant.clone(),
                score.name.clone(),
                format!("{:.4}", (of.hit_ratio + score.gain).clamp(0.0, 1.0)),
                format!("{:+.4}", score.gain),
                format!("{:+.4}", score.recent_gain),
                score.requests.to_string(),
            ]
        });
        [own].into_iter().chain(scores)
    });
    table::render(&head, &rows.collect::<Vec<_>>())
}

fn judgement(of: &Judgement) -> Value {
    let score = |score: &predis_proto::admin::ShadowScore| {
        json!({
            "policy": score.name, "hit_ratio": (of.hit_ratio + score.gain).clamp(0.0, 1.0), "gain": score.gain,
            "recent_gain": score.recent_gain, "requests": score.requests, "hits": score.hits,
        })
    };
    json!({
        "tenant": of.tenant, "hit_ratio": of.hit_ratio, "share_of_keys": of.share, "drifts": of.drifts,
        "entries": of.entries,
        "stand_in": Some(&of.stand_in).filter(|name| !name.is_empty()),
        "candidate": Some(&of.candidate).filter(|id| !id.is_empty()),
        "shadows": of.scores.iter().map(score).collect::<Vec<_>>(),
    })
}
