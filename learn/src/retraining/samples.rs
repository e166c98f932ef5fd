//! Fetches a tenant's traffic samples from the nodes, and runs the search on a thread of its own.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use predis_client::AdminChannel;
use predis_model::comparison::Objective;
use predis_model::sample::{ACCESS_KINDS, Access, Sample, Summary};
use predis_model::search::{EarlierModel, Outcome, Recording, Search, Window};
use predis_policy::{MissCost, Model, Settings};
use predis_proto::admin::{
    ModelSettings, SampledTraffic, TrafficSampleReply, TrafficSampleRequest, models_client::ModelsClient,
};
use tonic::Code;

use super::{AccessLogs, on_thread};
use crate::members::reply_to;
use crate::{LearnError, Throttle};

/// The maximum size of a reply. The largest sample can exceed gRPC's default of 4 MiB.
const MAX_REPLY_BYTES: usize = 16 << 20;

type Client = ModelsClient<AdminChannel>;

/// What the nodes report about their samples of one tenant.
pub(super) struct Survey {
    tenant: String,
    clients: BTreeMap<u64, Client>,
    pub(super) summaries: BTreeMap<u64, Summary>,
    /// The keys whose models the cluster accepts. Empty if it accepts any.
    pub(super) trusted_signers: Vec<String>,
    accepts_settings: bool,
    objective: Objective,
}

async fn request(client: Client, tenant: &str, summary_only: bool) -> Result<TrafficSampleReply, LearnError> {
    let request = TrafficSampleRequest { tenant: tenant.to_owned(), summary_only };
    reply_to(client.max_decoding_message_size(MAX_REPLY_BYTES).sample(request)).await
}

/// Returns the successful results, or the last error if there are only errors.
fn any_succeeded<T>(results: Vec<Result<T, LearnError>>) -> Result<Vec<T>, LearnError> {
    let mut values = Vec::new();
    let mut failure = LearnError::Unreachable("no node can be reached".to_owned());
    for result in results {
        match result {
            Ok(value) => values.push(value),
            Err(error) => failure = error,
        }
    }
    if values.is_empty() { Err(failure) } else { Ok(values) }
}

impl Survey {
    /// Asks the nodes for their summaries. Returns `None` if one of them runs a release without traffic samples.
    pub(super) async fn take(
        clients: impl Iterator<Item = (u64, Client)>,
        tenant: &str,
    ) -> Result<Option<Survey>, LearnError> {
        let clients: BTreeMap<u64, Client> = clients.collect();
        let mut calls = Vec::new();
        for (&node, client) in &clients {
            let call = request(client.clone(), tenant, true);
            calls.push(async move { call.await.map(|reply| (node, reply)) });
        }
        let results = join_all(calls).await;
        let is_older_release = |error: &LearnError| matches!(error, LearnError::Refused(status) if status.code() == Code::Unimplemented);
        if results.iter().any(|result| result.as_ref().is_err_and(is_older_release)) {
            return Ok(None);
        }
        let mut survey = Survey {
            tenant: tenant.to_owned(),
            clients,
            summaries: BTreeMap::new(),
            trusted_signers: Vec::new(),
            accepts_settings: true,
            objective: Objective::Hits,
        };
        for (node, reply) in any_succeeded(results)? {
            let TrafficSampleReply { accesses, total_accesses, accesses_since_drift, entries, .. } = reply;
            survey
                .summaries
                .insert(node, Summary { accesses, total_accesses, accesses_since_drift, entries });
            survey.accepts_settings &= reply.accepts_settings;
            if reply.weighs_costs {
                survey.objective = Objective::OriginTime;
            }
            survey.trusted_signers = reply.trusted_signers;
        }
        Ok(Some(survey))
    }

    /// Fetches the samples of the nodes in `windows`, and searches them. Returns `None` if they contain too few reads.
    /// `logs` comes with a connection on which the tenant's id can be looked up.
    pub(super) async fn search(
        self,
        windows: Vec<Window>,
        earlier: Vec<EarlierModel>,
        logs: Option<(AccessLogs, AdminChannel)>,
        throttle: Option<Throttle>,
        min_gain: f64,
    ) -> Result<Option<Outcome>, LearnError> {
        let mut fetches = Vec::new();
        for window in windows {
            fetches.push(self.fetch(window));
        }
        let recordings: BTreeMap<u64, Recording> =
            any_succeeded(join_all(fetches).await)?.into_iter().collect();
        let history = match logs {
            Some((logs, channel)) => logs.history(channel, &self.tenant, &self.summaries, &recordings).await,
            None => None,
        };
        let search = Search {
            recordings: recordings.into_values().collect(),
            history,
            earlier,
            accepts_settings: self.accepts_settings,
            objective: self.objective,
            min_gain,
        };
        let run = move || match throttle {
            Some(throttle) => throttle.run(|pause| search.run_paced(pause)),
            None => search.run(),
        };
        on_thread("model-search", run).await.map_err(LearnError::SearchFailed)
    }

    async fn fetch(&self, Window { node, accesses }: Window) -> Result<(u64, Recording), LearnError> {
        let reply = request(self.clients[&node].clone(), &self.tenant, false).await?;
        let sample = decode(&reply.traffic.unwrap_or_default()).ok_or_else(|| {
            LearnError::SearchFailed(format!("the traffic sample of node {node} is malformed"))
        })?;
        Ok((node, Recording { sample, window: accesses }))
    }
}

fn decode(traffic: &SampledTraffic) -> Option<Sample> {
    let SampledTraffic {
        budget_bytes,
        table,
        settings,
        key_hashes,
        kinds,
        sizes_bytes,
        times_s,
        ttls_s,
        miss_costs,
        miss_cost_traits,
        is_protected,
    } = traffic;
    if [kinds, sizes_bytes, times_s, ttls_s].iter().any(|list| list.len() != key_hashes.len()) {
        return None;
    }
    let access = |at: usize| {
        Some(Access {
            hash: key_hashes[at],
            kind: *ACCESS_KINDS.get(kinds[at] as usize)?,
            cost: sizes_bytes[at],
            miss_cost: match (miss_costs.get(at), miss_cost_traits.get(at)) {
                (Some(level), Some(traits)) => MissCost::from_bytes([*level, *traits]),
                (level, _) => level.copied().map_or(MissCost::UNKNOWN, MissCost::from_level),
            },
            is_protected: is_protected.get(at).is_some_and(|is_protected| *is_protected),
            at_s: times_s[at],
            ttl_s: ttls_s[at].try_into().ok()?,
        })
    };
    let snapshot = match *settings {
        None => None,
        Some(ModelSettings { weight, fade_percent, is_frozen, cost_exponent_percent }) => {
            let settings = Settings {
                weight,
                fade_percent: fade_percent.try_into().ok()?,
                is_frozen,
                cost_exponent_percent: cost_exponent_percent.try_into().ok()?,
            };
            Some(Model::from_bytes(table).filter(|_| settings.is_valid())?.with_settings(settings))
        }
    };
    Some(Sample {
        budget: *budget_bytes,
        snapshot,
        accesses: (0..key_hashes.len()).map(access).collect::<Option<_>>()?,
    })
}

#[cfg(test)]
mod tests {
    use predis_policy::AccessKind;

    use super::*;

    fn traffic() -> SampledTraffic {
        SampledTraffic {
            budget_bytes: 900,
            table: Model::start().to_bytes().into(),
            settings: Some(ModelSettings {
                weight: 70,
                fade_percent: 8,
                is_frozen: false,
                cost_exponent_percent: 50,
            }),
            key_hashes: vec![5, 5],
            kinds: vec![1, 3],
            sizes_bytes: vec![0, 40],
            times_s: vec![0, 2],
            ttls_s: vec![0, 60],
            miss_costs: vec![0, 80].into(),
            miss_cost_traits: vec![0].into(),
            is_protected: vec![true],
        }
    }

    #[test]
    fn a_sample_is_decoded_as_the_admin_api_describes_it() {
        let sample = decode(&traffic()).unwrap();
        let expected = [
            Access {
                hash: 5,
                kind: AccessKind::Missed,
                cost: 0,
                miss_cost: MissCost::UNKNOWN,
                is_protected: true,
                at_s: 0,
                ttl_s: 0,
            },
            Access {
                hash: 5,
                kind: AccessKind::Inserted,
                cost: 40,
                miss_cost: MissCost::from_micros(8_192),
                is_protected: false,
                at_s: 2,
                ttl_s: 60,
            },
        ];
        assert_eq!((sample.budget, sample.accesses), (900, expected.to_vec()));
        assert_eq!(
            sample.snapshot.unwrap().settings(),
            Settings { weight: 70, fade_percent: 8, is_frozen: false, cost_exponent_percent: 50 }
        );
        assert!(decode(&SampledTraffic::default()).unwrap().accesses.is_empty());
    }

    #[test]
    fn a_malformed_sample_is_rejected() {
        for malformed in [
            SampledTraffic { times_s: vec![0], ..traffic() },
            SampledTraffic { kinds: vec![1, 5], ..traffic() },
            SampledTraffic { ttls_s: vec![0, 1 << 16], ..traffic() },
            SampledTraffic { table: vec![1, 2].into(), ..traffic() },
            SampledTraffic { settings: Some(ModelSettings::default()), ..traffic() },
        ] {
            assert!(decode(&malformed).is_none());
        }
    }
}
