//! Tests of the rendered files, the secrets in a folder, cost plans and compliance controls.

use crate::compliance::{self, Facts, Standard};
use crate::plan::Demand;
use crate::prices::{EXAMPLE, GB, Prices};
use crate::*;
use proptest::prelude::*;
use std::{cell::Cell, collections::BTreeSet, fs, os::unix::fs::PermissionsExt, time::Duration};

const KINDS: [Kind; 4] = [Kind::Docker, Kind::Kubernetes, Kind::Aws, Kind::Terraform];

/// Returns a spec that has `word` in every field that takes a user's text.
fn spec(customer: &str, kind: Kind, monitoring: Monitoring, word: &Word) -> Spec {
    let mut spec = Spec {
        monitoring,
        region: Some(word.clone()),
        datadog_site: Some(word.clone()),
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
            // An escaped quote neither begins nor ends a string.
            let joined: String = texts.map(|file| file.text.replace("\\\n", "").replace("\\\"", "") + "\n").collect();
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
        colocated.set_cache_memory(3 << 30);
        assert_eq!(colocated.blue.memory_mib, 3072);
    }
}

/// Numbers its secrets, which all contain "hush". A certificate lists its hosts.
#[derive(Default)]
struct NumberedMint(Cell<u32>);

impl Mint for NumberedMint {
    fn token(&self) -> Result<String, Error> {
        Ok(format!("hush-{}", self.0.replace(self.0.get() + 1)))
    }

    fn authority(&self) -> Result<Pair, Error> {
        Ok(Pair { certificate: format!("certificate {}", self.0.get()), key: self.token()? })
    }

    fn member(&self, _: &Pair, hosts: Vec<String>) -> Result<Pair, Error> {
        Ok(Pair {
            certificate: format!("certificate {} {}", self.0.get(), hosts.join(" ")),
            key: self.token()?,
        })
    }

    fn covers(&self, certificate: &str, hosts: &[String]) -> bool {
        hosts.iter().all(|host| certificate.split_whitespace().any(|name| name == host))
    }

    fn signing_key(&self) -> Result<String, Error> {
        self.token()
    }

    fn public_key(&self, signing_key: &str) -> Result<String, Error> {
        Ok(signing_key.trim().replace("hush", "public"))
    }
}

/// A folder in which deployments are written, but not started.
struct Fixture {
    _root: tempfile::TempDir,
    folder: Folder,
    mint: NumberedMint,
}

impl Fixture {
    fn new() -> Fixture {
        let root = tempfile::tempdir().unwrap();
        let folder = Folder::of(root.path(), &"acme-corp".parse().unwrap());
        Fixture { _root: root, folder, mint: NumberedMint::default() }
    }

    /// Returns the files that were written.
    fn deploy(&self, spec: &Spec, rotate: bool) -> BTreeSet<String> {
        let options = Options {
            no_start: true,
            rotate,
            overlap: Duration::ZERO,
            datadog_key: "hush-key".parse().ok(),
            helm_values: None,
            pace: RolloutPace::default(),
            mint: &self.mint,
            log: &|_| (),
        };
        Deployment::run(&self.folder, spec.clone(), options).unwrap().changed
    }

    fn read(&self, path: &str) -> String {
        self.folder.read(path).unwrap()
    }

    fn read_json(&self, path: &str) -> serde_json::Value {
        serde_json::from_str(&self.read(path)).unwrap()
    }

    fn remove_field(&self, path: &str, field: &str) {
        let mut json = self.read_json(path);
        json.as_object_mut().unwrap().remove(field).unwrap();
        fs::write(self.folder.path(path), json.to_string()).unwrap();
    }
}

fn docker_spec() -> Spec {
    Spec::new("acme-corp".parse().unwrap(), Kind::Docker)
}

fn rendered(spec: &Spec, path: &str) -> String {
    let files = render(spec, &Secrets::masked(spec).unwrap()).unwrap();
    files.into_iter().find(|file| file.path == path).unwrap().text
}

#[test]
fn secrets_are_private_and_a_second_run_writes_only_what_differs() {
    for kind in &KINDS[..3] {
        let fixture = Fixture::new();
        let spec = spec("acme-corp", *kind, Monitoring::Datadog, &"a/b".parse().unwrap());
        for path in fixture.deploy(&spec, false) {
            let mode = fixture.folder.path(&path).metadata().unwrap().permissions().mode() & 0o777;
            // The customer may put credentials into the console's files.
            let may_hold_secrets = path == "secret.json" || path.starts_with("console/");
            assert_eq!(mode == 0o600, may_hold_secrets || fixture.read(&path).contains("hush"), "{path}");
        }
        assert_eq!(fixture.deploy(&spec, false), [].into());
        let rotated = fixture.deploy(&spec, true);
        assert!(["auth_tokens.json", "certs/server.key", ".env"].iter().all(|path| rotated.contains(*path)));
        assert!(
            ["authority/ca.key", "trainer/signing.key", "tokens/app.token"]
                .iter()
                .all(|path| !rotated.contains(*path))
        );
        assert!(
            !fixture.deploy(&spec, true).contains("auth_tokens.json"),
            "the cluster lacks the last tokens"
        );
    }
}

#[test]
fn each_rotation_of_a_terraform_deployment_renews_its_secret() {
    let fixture = Fixture::new();
    let spec = Spec::new("acme-corp".parse().unwrap(), Kind::Terraform);
    fixture.deploy(&spec, false);
    for _ in 0..2 {
        let old = fixture.read_json("secret.json");
        fixture.deploy(&spec, true);
        let new = fixture.read_json("secret.json");
        assert_ne!(new["certs"]["server.key"], old["certs"]["server.key"]);
        assert_eq!(new["tokens"]["admin"]["previous"], old["tokens"]["admin"]["token"]);
        assert_eq!(new["tokens"]["admin"]["overlap_s"], 0);
        assert_eq!(new["tokens"]["app"]["token"], fixture.read("tokens/app.token").trim());
        assert_eq!(fixture.deploy(&spec, false), [].into());
    }
}

#[test]
fn the_consoles_files_reach_cloud_machines_in_the_secret() {
    let fixture = Fixture::new();
    let spec = Spec::new("acme-corp".parse().unwrap(), Kind::Terraform);
    fixture.deploy(&spec, false);
    for (name, text) in [("ops.toml", "export = []\n"), ("newrelic.key", "key\n"), (".ops.toml.swp", "")] {
        fs::write(fixture.folder.path("console").join(name), text).unwrap();
    }
    assert_eq!(fixture.deploy(&spec, false), ["secret.json".to_owned()].into());
    let expected = serde_json::json!({"ops.toml": "export = []", "newrelic.key": "key"});
    assert_eq!(fixture.read_json("secret.json")["console"], expected);
}

#[test]
fn a_folder_of_release_0_1_gets_a_trainer_and_a_certificate_with_the_node_names() {
    let fixture = Fixture::new();
    fixture.deploy(&docker_spec(), false);
    fixture.remove_field("deployment.json", "trainer");
    fixture.remove_field("auth_tokens.json", "trainer");
    fixture.folder.remove("trainer").unwrap();
    fs::write(fixture.folder.path("certs/server.crt"), "certificate").unwrap();

    let changed = fixture.deploy(&fixture.folder.spec().unwrap().unwrap(), false);
    assert!(!changed.contains("tokens/app.token") && !changed.contains("authority/ca.crt"));
    assert!(fixture.read("certs/server.crt").contains("blue-1 blue-2 blue-3 green-1 green-2 green-3"));
    assert!(fixture.read("docker-compose.yml").contains("\n  trainer:"));
    let trainer = &fixture.read_json("auth_tokens.json")["trainer"];
    assert_eq!(trainer["token"], fixture.read("tokens/trainer/trainer.token").trim());
    assert_eq!(
        trainer["model_signer"],
        fixture.mint.public_key(&fixture.read("trainer/signing.key")).unwrap()
    );
    assert_eq!(trainer["is_new"], true);
    assert_eq!(fixture.deploy(&docker_spec(), false), [].into());
}

#[test]
fn a_new_node_is_certified_mapped_and_scraped() {
    let fixture = Fixture::new();
    fixture.deploy(&docker_spec(), false);
    fixture.deploy(&Spec { nodes: 4, ..docker_spec() }, false);
    let map = |path| fixture.read(path).parse::<predis_client::AddressMap>().unwrap();
    assert!(fixture.read("certs/server.crt").contains("green-4"));
    assert_eq!(map("addresses/host.txt").get("blue-4:7379"), Some("127.0.0.1:7204"));
    assert_eq!(map("addresses/containers.txt").get("127.0.0.1:7054"), Some("green-4:6379"));
    assert_eq!(fixture.read_json("monitoring/targets.json")[0]["targets"][3], "blue-4:9090");
}

#[test]
fn the_trainer_is_monitored_only_if_there_is_one() {
    let fixture = Fixture::new();
    for trainer in [true, false] {
        fixture.deploy(&Spec { trainer, monitoring: Monitoring::Prometheus, ..docker_spec() }, false);
        let scraped = fixture.read("monitoring/prometheus.yml");
        assert!(scraped.contains("console:9090"));
        assert_eq!(scraped.contains("trainer:9090"), trainer);
        let alerts = fixture.read("monitoring/alerts.yml");
        assert_eq!(alerts.contains("PredisTrainerDown"), trainer);
        let all_alerts = include_str!("../../ops/monitoring/alerts.yml").matches("- alert:").count();
        assert_eq!(alerts.matches("- alert:").count(), all_alerts - usize::from(!trainer));
    }
}

#[test]
fn the_customers_ops_toml_survives_the_next_run() {
    let fixture = Fixture::new();
    fixture.deploy(&docker_spec(), false);
    fs::write(fixture.folder.path(OPS_TOML), "tags = {}").unwrap();
    fixture.deploy(&docker_spec(), true);
    assert_eq!(fixture.read(OPS_TOML), "tags = {}");
}

#[test]
fn every_published_port_is_checked_beforehand() {
    let spec = Spec { green: Some(docker_spec().blue), port_offset: 7, ..docker_spec() };
    let compose = rendered(&spec, "docker-compose.yml");
    let mappings = compose.split("127.0.0.1:").skip(1).filter_map(|rest| rest.split_once(':'));
    let published: BTreeSet<u32> = mappings.filter_map(|(port, _)| port.parse().ok()).collect();
    assert_eq!(published.len(), 6 * 4 + 3);
    assert_eq!(published, render::docker::published_ports(&spec).iter().map(|port| port.number).collect());
}

#[test]
fn the_compose_file_follows_the_cache_memory_and_the_trainer_option() {
    let mut spec = Spec { trainer: false, ..docker_spec() };
    spec.set_cache_memory(150 << 30);
    let compose = rendered(&spec, "docker-compose.yml");
    assert!(compose.contains("stop_grace_period: 2168s") && !compose.contains("trainer"), "{compose}");
}

fn with_appendonly(mut spec: Spec, is_on: bool) -> Spec {
    spec.append_log.request(LogSettings { appendonly: Some(is_on), appendfsync: None });
    spec
}

#[test]
fn disks_grow_for_the_log_and_do_not_shrink_again() {
    for (kind, path, small, large) in [
        (Kind::Kubernetes, "values.yaml", "volumeSize: 17Gi", "volumeSize: 49Gi"),
        (Kind::Aws, "cloudformation.yaml", "VolumeSize: 47}", "VolumeSize: 79}"),
    ] {
        let mut spec = spec("acme", kind, Monitoring::None, &"a/b".parse().unwrap());
        spec.blue.memory_mib = 8 << 10;
        for (is_on, size) in [(false, small), (true, large), (false, large)] {
            spec = with_appendonly(spec, is_on);
            assert!(rendered(&spec, path).contains(size), "{size}");
        }
    }
}

#[test]
fn only_a_stack_that_uses_the_log_polls_for_its_settings() {
    let spec = spec("acme", Kind::Aws, Monitoring::None, &"a/b".parse().unwrap());
    assert!(!rendered(&spec, "cloudformation.yaml").contains("append-log"));
    let template = rendered(&with_appendonly(spec, true), "cloudformation.yaml");
    for part in ["parameter/predis/acme-predis/append-log", "install_loop predis-append-log"] {
        assert!(template.contains(part), "{part}");
    }
}

#[test]
fn an_earlier_folder_remembers_a_request_for_the_log_without_a_rollout() {
    let fixture = Fixture::new();
    let stored = || fixture.folder.spec().unwrap().unwrap();
    fixture.deploy(&docker_spec(), false);
    fixture.folder.mark_started().unwrap();
    assert!(!fixture.read("deployment.json").contains("append_log") && stored().append_log.is_unused());

    let changed = fixture.deploy(&with_appendonly(stored(), true), false);
    assert_eq!(changed, BTreeSet::from(["deployment.json".to_owned()]));
    assert!(fixture.deploy(&stored(), false).is_empty());
    assert_eq!(stored(), with_appendonly(docker_spec(), true));
}

/// Returns a spec with 683 MiB of host memory and 8 GiB of GPU memory on each node.
fn gpu_spec(kind: Kind) -> Spec {
    let mut spec = spec("acme-corp", kind, Monitoring::None, &"a/b".parse().unwrap());
    spec.blue.gpu = true;
    spec.blue.gpu_options = Some(GpuOptions { memory_mib: Some(8 << 10), ids: Vec::new() });
    spec
}

#[test]
fn device_memory_adds_to_the_capacity_on_every_platform() {
    for (kind, path) in [
        (Kind::Docker, "docker-compose.yml"),
        (Kind::Kubernetes, "values.yaml"),
        (Kind::Aws, "cloudformation.yaml"),
    ] {
        // Each format spells a setting in its own way.
        let text = rendered(&gpu_spec(kind), path).to_lowercase().replace("predis_", " ").replace('=', ": ");
        for setting in [
            r#" memory: "8875mb""#,
            r#" host_memory: "683mb""#,
            r#" device_memory: "8192mb""#,
            r#" unixsocket: "/run/predis/predis.sock""#,
        ] {
            assert!(text.contains(setting), "{path}: {setting}");
        }
        assert!(rendered(&gpu_spec(kind), "ONBOARDING.md").contains(r#"Client("/run/predis/predis.sock""#));
    }
}

#[test]
fn the_memory_setting_of_a_gpu_deployment_is_the_host_share() {
    let mut spec = gpu_spec(Kind::Docker);
    spec.blue.settings.insert("memory".parse().unwrap(), "2gb".parse().unwrap());
    let compose = rendered(&spec, "docker-compose.yml");
    for line in [r#"PREDIS_HOST_MEMORY: "2048mb""#, r#"PREDIS_MEMORY: "10240mb""#, "mem_limit: 5120m"] {
        assert!(compose.contains(line), "{line}");
    }
}

#[test]
fn a_consumer_gets_the_gpu_the_socket_and_the_namespaces_of_its_node() {
    let spec = gpu_spec(Kind::Docker);
    for path in ["docker-compose.yml", "consumers.yml"] {
        let text = rendered(&spec, path);
        let (_, rest) = text.split_once("\n  blue-2:").unwrap();
        let (service, _) = rest.split_once("\n  blue-3:").unwrap();
        for part in [r#"device_ids: ["1"]"#, "./sockets/blue-2:/run/predis", "acme-corp-predis-blue-2"] {
            assert!(service.contains(part), "{path}: {part}");
        }
    }
}

#[test]
fn a_gpu_deployment_of_release_0_1_keeps_its_settings() {
    let fixture = Fixture::new();
    fixture.deploy(&docker_spec(), false);
    let stored = fixture.read("deployment.json").replace(r#""gpu": false"#, r#""gpu": true"#);
    assert!(!stored.contains("gpu_options"));
    fs::write(fixture.folder.path("deployment.json"), stored).unwrap();
    fixture.folder.mark_started().unwrap();

    fixture.deploy(&fixture.folder.spec().unwrap().unwrap(), false);
    let compose = fixture.read("docker-compose.yml");
    for line in
        [r#"PREDIS_MEMORY: "683mb""#, r#"PREDIS_DEVICE_MEMORY: "683mb""#, "count: 1", "mem_limit: 1365m"]
    {
        assert!(compose.contains(line), "{line}");
    }
    assert!(!compose.contains("HOST_MEMORY") && !compose.contains("sockets"));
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
fn the_report_mentions_the_log_even_if_no_keys_are_saved() {
    let mentions_log = |appendonly: &str| {
        let setting = |name: &str, value: &str| predis_proto::admin::Setting {
            name: name.to_owned(),
            value: value.to_owned(),
            ..Default::default()
        };
        let settings = vec![setting("appendonly", appendonly), setting("save", "no")];
        let findings = compliance::check(Standard::Gdpr, &Facts { settings, ..Facts::default() });
        findings.iter().any(|finding| finding.evidence.contains("append-only log"))
    };
    assert!(mentions_log("yes") && !mentions_log("no"));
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
