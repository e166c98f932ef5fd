//! Text stays text in every template; secrets stay in their files; plans and controls follow their inputs.

use crate::compliance::{self, Facts, Standard};
use crate::plan::Demand;
use crate::prices::{EXAMPLE, GB, Prices};
use crate::*;
use proptest::prelude::*;
use std::{cell::Cell, os::unix::fs::PermissionsExt, time::Duration};

const KINDS: [Kind; 4] = [Kind::Docker, Kind::Kubernetes, Kind::Aws, Kind::Terraform];

/// With this word wherever a user's text goes.
fn spec(customer: &str, kind: Kind, monitoring: Monitoring, word: &Word) -> Spec {
    let mut spec = Spec {
        monitoring,
        region: Some(word.clone()),
        hosts: vec![word.clone()],
        ..Spec::new(customer.parse().unwrap(), kind)
    };
    spec.parameters =
        ["VpcId", "SubnetIds", "ClientCidr"].map(|name| (name.parse().unwrap(), word.clone())).into();
    (spec.blue.image, spec.blue.settings) = (word.clone(), [("log".parse().unwrap(), word.clone())].into());
    spec
}

#[test]
fn ids_are_refused_not_repaired() {
    for id in ["; rm -rf /", "../../etc", "a b", "Acme", "ab", "1ab", "acme\n", "äcme", &"a".repeat(51)] {
        assert!(
            id.parse::<CustomerId>().is_err() && serde_json::from_value::<CustomerId>(id.into()).is_err(),
            "{id}"
        );
    }
    assert!(["acme-corp", "ab-", &"a".repeat(50)].iter().all(|id| id.parse::<CustomerId>().is_ok()));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 100, rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn a_value_is_refused_or_stands_between_double_quotes(text in "qq[a-z:/@=,]{0,3}([ -~\n]|\\$\\(id\\))?zz", id in "qq[a-z0-9-]{1,48}") {
        let Ok(word) = text.parse::<Word>() else { return Ok(()) };
        prop_assert!(!text.contains(['"', '\'', '\\', '$', '`', '\n', ' ', '{', '<', '#', '!']), "{}", text);
        for (kind, monitoring) in KINDS.into_iter().flat_map(|kind| [(kind, Monitoring::Prometheus), (kind, Monitoring::Datadog)]) {
            let spec = spec(&id, kind, monitoring, &word);
            let files = render(&spec, &Secrets::masked(&spec).unwrap()).unwrap();
            prop_assert!(files.iter().all(|file| !file.path.contains("qq")));
            let texts = files.iter().filter(|file| ![".env", "ONBOARDING.md"].contains(&&*file.path));
            let joined: String = texts.map(|file| file.text.replace("\\\n", "") + "\n").collect();
            for line in joined.lines() {
                prop_assert!(line.split('"').step_by(2).all(|outside| !outside.contains("qq")), "{}", line);
            }
        }
    }
}

#[test]
fn a_colocated_deployment_tells_its_nodes_and_cannot_change_back() {
    for (kind, path) in
        [(Kind::Docker, "predis.toml"), (Kind::Kubernetes, "values.yaml"), (Kind::Aws, "cloudformation.yaml")]
    {
        let spread = spec("acme", kind, Monitoring::None, &"a".parse().unwrap());
        let mut colocated = Spec { placement: Placement::Colocated, ..spread.clone() };
        let mentions_placement = |spec: &Spec| {
            let files = render(spec, &Secrets::masked(spec).unwrap()).unwrap();
            files.iter().any(|file| file.path == path && file.text.contains("colocated"))
        };
        assert!(mentions_placement(&colocated) && !mentions_placement(&spread), "{path}");
        assert!(spread.check(Some(&colocated)).unwrap_err().to_string().contains("placement"));
        colocated.make_room_for(3 << 30);
        assert_eq!(colocated.blue.memory_mib, 3072);
    }
}

#[derive(Default)]
struct Numbered(Cell<u32>);

impl Mint for Numbered {
    fn token(&self) -> Result<String, Error> {
        Ok(format!("hush-{}", self.0.replace(self.0.get() + 1)))
    }

    fn authority(&self) -> Result<Pair, Error> {
        Ok(Pair { certificate: format!("certificate {}", self.0.get()), key: self.token()? })
    }

    fn member(&self, _: &Pair, _: Vec<String>) -> Result<Pair, Error> {
        self.authority()
    }
}

#[test]
fn secrets_are_closed_and_a_second_run_writes_only_what_differs() {
    for kind in &KINDS[..3] {
        let (root, mint) = (tempfile::tempdir().unwrap(), Numbered::default());
        let spec = spec("acme-corp", *kind, Monitoring::Datadog, &"a/b".parse().unwrap());
        let folder = Folder::of(root.path(), &spec.customer);
        let run = |rotate| {
            let (datadog_key, pace) = ("hush-key".parse().ok(), Default::default());
            let options = Options {
                no_start: true,
                rotate,
                overlap: Duration::ZERO,
                datadog_key,
                pace,
                mint: &mint,
                say: &|_| (),
            };
            Deployment::run(&folder, spec.clone(), options).unwrap().changed
        };
        for path in run(false) {
            let is_closed = folder.path(&path).metadata().unwrap().permissions().mode() & 0o777 == 0o600;
            assert_eq!(
                is_closed,
                folder.read(&path).unwrap().contains("hush") || path == "secret.json",
                "{path}"
            );
        }
        assert_eq!(run(false), [].into());
        let rotated = run(true);
        assert!(["auth_tokens.json", "certs/server.key", ".env"].iter().all(|path| rotated.contains(*path)));
        assert!(!rotated.contains("authority/ca.key") && !rotated.contains("tokens/app.token"));
        assert!(!run(true).contains("auth_tokens.json"), "the cluster has not got the last tokens yet");
    }
}

#[test]
fn a_plan_meets_its_demand_and_says_what_latency_costs() {
    let regions = ["us-east-1", "eu-west-1"].map(str::to_owned).to_vec();
    let demand = Demand {
        bytes: 500.0 * GB,
        rate: 1e3,
        writes: 0.1,
        value_bytes: 500.0,
        regions,
        max_latency_ms: Some(30.0),
        copies: 2,
        cloud: Some("aws".to_owned()),
    };
    let (plan, costs) = demand.plan(&Prices::parse(EXAMPLE).unwrap()).unwrap();
    let sites: Vec<_> = plan.sites.iter().map(|site| (site.role, &*site.region, site.nodes)).collect();
    assert_eq!(sites, [("home", "us-east-1", 22), ("copy", "eu-west-1", 42), ("witness", "us-east-2", 1)]);
    let (near, _) = demand
        .plan(&Prices::parse(&format!("\u{feff}{EXAMPLE}eu-west-1.us-east-1 = 20\r\n")).unwrap())
        .unwrap();
    assert_eq!((near.sites.len(), costs[0].1), (1, plan.month - near.month));
    assert!(Prices::parse(&EXAMPLE.replace("0.75", "nan")).is_err());
}

#[test]
fn a_control_without_evidence_never_passes_and_evidence_stays_text() {
    let mut facts = Facts::default();
    facts.status.nodes.push(predis_proto::admin::Node {
        status: "up".to_owned(),
        seats: 1,
        region: "<script>".to_owned(),
        ..Default::default()
    });
    for standard in [Standard::Gdpr, Standard::Hipaa, Standard::Soc2, Standard::PciDss] {
        assert!(
            compliance::check(standard, &facts)
                .iter()
                .all(|one| one.result != "pass" && !one.remedy.is_empty())
        );
    }
    let findings = compliance::check(Standard::Gdpr, &facts);
    let page = compliance::page(
        &serde_json::json!({"standard": "", "cluster": "", "at": "", "summary": "", "findings": findings}),
    )
    .unwrap();
    assert!(page.contains("&lt;script&gt;") && !page.contains("<script"));
}
