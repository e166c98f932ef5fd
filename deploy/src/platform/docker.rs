//! Runs a deployment on this machine with Docker Compose.

use super::Platform;
use crate::{
    error::Error,
    finish::CALL_TIMEOUT,
    folder::Folder,
    gpu,
    render::docker::{
        CONSOLE_FOLDER, CONTAINER_ADDRESSES, HOST_ADDRESSES, Node, PublishedPort, ServicePorts, nodes,
        published_ports,
    },
    secrets::Secrets,
    services::{self, Required},
    spec::{Monitoring, Spec},
    tool::Tool,
};
use predis_client::{Tls, connect_admin};
use predis_types::{Secret, TokenDigest};
use serde_json::Value;
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    io::ErrorKind,
    net::{Ipv4Addr, TcpListener},
    path::PathBuf,
    time::{Duration, Instant},
};

/// How long a service may take to pass its check. A new trainer waits up to 30 s for the lease of the previous one, and
/// Prometheus scrapes every 15 s.
const SERVICE_TIMEOUT: Duration = Duration::from_secs(90);

/// The pause between checks of a service.
const SERVICE_RETRY_PAUSE: Duration = Duration::from_millis(500);

pub(crate) struct Docker<'f> {
    folder: &'f Folder,
    /// The argument that selects the containers and volumes of this deployment.
    filter: String,
    /// Whether Compose is run as `docker compose`, and not as `docker-compose`.
    is_plugin: bool,
}

fn node_names(spec: &Spec, group: &str) -> Vec<String> {
    nodes(spec, group).into_iter().map(|node| node.name).collect()
}

impl Docker<'_> {
    pub(crate) fn find<'f>(folder: &'f Folder, spec: &Spec) -> Result<Docker<'f>, Error> {
        let filter = format!("--filter label=com.docker.compose.project={}", spec.name());
        let working_dirs = Tool::new(
            folder,
            "docker",
            &format!("ps --all {filter} --format {{{{`com.docker.compose.project.working_dir`|.Label}}}}"),
        )
        .run()
        .map_err(|error| error.hint("start Docker, or pass --no-start to only write the files"))?;
        // Compose would take over the containers of another folder with the same project name, and recreate them empty.
        let here = folder.path("").canonicalize().ok();
        if let Some(other) = working_dirs.lines().find(|dir| fs::canonicalize(dir).ok() != here) {
            return Err(Error::Failed(format!(
                "{} is already deployed from {other}: pass that folder's parent as --out, or choose \
                 another customer id",
                spec.customer
            )));
        }
        Ok(Docker { folder, filter, is_plugin: Tool::new(folder, "docker", "compose version").run().is_ok() })
    }

    fn docker(&self, line: &str) -> Result<String, Error> {
        Tool::new(self.folder, "docker", line).run()
    }

    fn compose(&self, line: &str) -> Result<String, Error> {
        if self.is_plugin {
            self.docker(&format!("compose {line}"))
        } else {
            Tool::new(self.folder, "docker-compose", line).run()
        }
    }

    /// Returns the ids of a service's containers that pass a filter of `docker ps`.
    fn containers(&self, service: &str, selection: &str) -> Result<String, Error> {
        let label = format!("--filter label=com.docker.compose.service={service}");
        self.docker(&format!("ps --quiet {selection} {} {label}", self.filter))
    }

    /// It asks Docker itself, because `docker-compose logs` can print nothing for a container that keeps restarting.
    fn last_log_lines(&self, service: &str) -> Result<String, Error> {
        let container = self.containers(service, "--latest")?;
        Tool::new(self.folder, "docker", &format!("logs --tail 3 {container}")).run_with_stderr()
    }

    /// Returns the ports of the containers that are running or restarting. `docker ps` shows none between two restarts.
    fn own_ports(&self) -> Result<BTreeSet<u32>, Error> {
        let containers = self.docker(&format!("ps --quiet {}", self.filter))?;
        if containers.trim().is_empty() {
            return Ok(BTreeSet::new());
        }
        let format = "{{.HostConfig.PortBindings|json}}";
        Ok(parse_host_ports(&self.docker(&format!("inspect --format {format} {containers}"))?))
    }

    /// Fails if the nodes run another build than the one that their image's tag now names.
    fn check_image_is_current(&self, spec: &Spec) -> Result<(), Error> {
        let image = &spec.blue.image;
        let container = self.containers("blue-1", "--latest")?;
        let running = self.docker(&format!("inspect --format {{{{.Image}}}} {container}"))?;
        if running == self.docker(&format!("image inspect --format {{{{.Id}}}} {image}"))? {
            return Ok(());
        }
        Err(Error::Failed(format!(
            "the nodes run an earlier build of {image}: give the new build its own tag and pass it as --image"
        )))
    }

    /// Fails if this machine's GPUs are too few or too small for the nodes.
    fn check_gpus(&self, spec: &Spec) -> Result<(), Error> {
        if spec.groups().all(|(_, release)| release.gpu_options.is_none()) {
            return Ok(());
        }
        // Docker may have GPUs although nvidia-smi is not on the PATH. If it has none, starting the nodes reports that.
        let listing = Tool::new(self.folder, "nvidia-smi", gpu::NVIDIA_SMI_QUERY).run();
        listing.map_or(Ok(()), |listing| gpu::check_machine(spec, &listing))
    }

    /// Starts a service that reads `config_files` only at startup. Compose does not notice changes to mounted files, so the
    /// digest of those that the container was started with is kept, and the container is recreated when it differs.
    fn start_service(&self, service: &str, config_files: &[PathBuf]) -> Result<(), Error> {
        let mut digests = String::new();
        for file in config_files {
            let path = self.folder.path("").join(file);
            let contents = fs::read(&path).map_err(|error| Error::at(&path, error))?;
            digests += &format!("{} {}\n", TokenDigest::of(&contents), file.display());
        }
        let digest = TokenDigest::of(digests.as_bytes()).to_string();
        let marker = format!("data/{service}.sha256");
        let is_current = self.folder.read(&marker).is_ok_and(|applied| applied == digest);
        self.compose(&format!("up --detach {} {service}", if is_current { "" } else { "--force-recreate" }))?;
        self.folder.write_text(&marker, &digest).map(drop)
    }

    fn start_monitoring(&self, spec: &Spec) -> Result<(), Error> {
        let start = |service: &str, config_files: &[&str]| {
            let config_files: Vec<PathBuf> = config_files.iter().map(PathBuf::from).collect();
            self.start_service(service, &config_files).map_err(|error| {
                error.hint(format_args!(
                    "the cluster is running, but {service} did not start: run this command again, or pass \
                     --monitoring none"
                ))
            })
        };
        match spec.monitoring {
            Monitoring::Prometheus => {
                start("prometheus", &["monitoring/prometheus.yml", "monitoring/alerts.yml"])?;
                // Grafana notices a changed dashboard by itself.
                start("grafana", &["grafana/datasources/prometheus.yml"])
            }
            Monitoring::Datadog => start("datadog", &["monitoring/openmetrics.yaml"]),
            Monitoring::None => Ok(()),
        }
    }

    /// Fails if a service's container has exited, as it does at once with an invalid configuration.
    fn check_is_running(&self, service: &str) -> Result<(), Error> {
        if self.containers(service, "--filter status=running")?.trim().is_empty() {
            return Err(Error::Failed(format!("{service}: its container has exited")));
        }
        Ok(())
    }

    /// Repeats a service's check until it passes. An error includes the end of the service's log.
    async fn await_service(
        &self,
        service: &str,
        check: impl AsyncFn() -> Result<String, Error>,
    ) -> Result<String, Error> {
        let began = Instant::now();
        let outcome = loop {
            let outcome = check().await;
            if let Err(exited) = self.check_is_running(service) {
                break Err(exited);
            }
            if outcome.is_ok() || began.elapsed() > SERVICE_TIMEOUT {
                break outcome;
            }
            tokio::time::sleep(SERVICE_RETRY_PAUSE).await;
        };
        outcome.map_err(|error| {
            let log = self.last_log_lines(service).unwrap_or_default();
            error
                .hint(format_args!("the nodes are running; last log lines of {service}:\n{}", log.trim_end()))
        })
    }

    async fn check_services(&self, spec: &Spec, secrets: &Secrets) -> Result<Vec<String>, Error> {
        let ports = ServicePorts::of(spec);
        let node_count = spec.nodes as usize;
        let console = format!("127.0.0.1:{}", ports.console);
        let monitor = &secrets.tokens.of("monitor")?.token;
        let check_console = async || services::check_console(&console, monitor, node_count).await;
        let mut checks = vec![self.await_service("console", check_console).await?];
        if spec.trainer {
            let ca = self.folder.path("certs/ca.crt");
            let tls = Tls::read(&ca, None).map_err(|error| Error::at(&ca, error))?;
            let addr = format!("127.0.0.1:{}", Node::new(spec, "blue", 1).grpc_port);
            // With the trainer's own token, the check fails if that token does not work.
            let token = Secret::new(&secrets.tokens.of("trainer")?.token);
            let check_trainer = async || {
                let admin = connect_admin(&addr, Some(&tls), Some(&token), CALL_TIMEOUT).await;
                services::check_trainer(&admin.map_err(|error| Error::Failed(format!("trainer: {error}")))?)
                    .await
            };
            checks.push(self.await_service("trainer", check_trainer).await?);
        }
        if spec.monitoring == Monitoring::Prometheus {
            let prometheus = format!("127.0.0.1:{}", ports.prometheus);
            let help = self.docker(&format!("run --rm --network none {} ops --help", spec.blue.image))?;
            let required = if help.contains("--metrics") { Required::All } else { Required::Nodes };
            let check_prometheus =
                async || services::check_prometheus(&prometheus, node_count, required).await;
            checks.push(self.await_service("prometheus", check_prometheus).await?);
            let grafana = format!("127.0.0.1:{}", ports.grafana);
            let check_grafana = async || services::check_grafana(&grafana, &secrets.grafana_password).await;
            checks.push(self.await_service("grafana", check_grafana).await?);
        }
        Ok(checks)
    }
}

/// Returns the host's ports in the port bindings of containers, which are one JSON value on each line.
fn parse_host_ports(lines: &str) -> BTreeSet<u32> {
    let containers =
        lines.lines().filter_map(|line| serde_json::from_str::<BTreeMap<String, Vec<Value>>>(line).ok());
    let bindings = containers.flat_map(BTreeMap::into_values).flatten();
    bindings.filter_map(|binding| binding["HostPort"].as_str()?.parse().ok()).collect()
}

/// Returns true if another program listens on a port of the loopback interface.
fn is_in_use(port: u32) -> bool {
    let bind = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port));
    u16::try_from(port).is_ok_and(|port| bind(port).is_err_and(|error| error.kind() == ErrorKind::AddrInUse))
}

impl Platform for Docker<'_> {
    fn preflight(&self, spec: &Spec) -> Result<(), Error> {
        self.check_gpus(spec)?;
        let own = self.own_ports()?;
        let taken: Vec<String> = published_ports(spec)
            .into_iter()
            .filter(|port| !own.contains(&port.number) && is_in_use(port.number))
            .map(|PublishedPort { number, service }| format!("{number} ({service})"))
            .collect();
        let ports = match taken.as_slice() {
            [] => return Ok(()),
            [port] => format!("port {port} is"),
            ports => format!("ports {} are", ports.join(", ")),
        };
        let alternative =
            if self.folder.is_started() { "" } else { ", or move all ports with --port-offset" };
        Err(Error::Failed(format!(
            "{ports} already in use on 127.0.0.1, so nothing was started or changed: stop the program that listens \
             there{alternative}"
        )))
    }

    fn start(&self, spec: &Spec, group: &str) -> Result<(), Error> {
        let release = spec.release_of(group);
        let image = &release.image;
        // A name without a registry or an owner is a local build. A public image of that name could be anyone's.
        let found = self.docker(&format!("image inspect {image}")).or_else(|error| {
            if image.to_string().contains('/') { self.docker(&format!("pull {image}")) } else { Err(error) }
        });
        found.map_err(|error| {
            error.hint(format_args!("build the image from the Predis source tree: docker build -t {image} ."))
        })?;
        gpu::check_image(release, || self.docker(&format!("run --rm --network none {image} server --help")))?;
        let nodes = node_names(spec, group);
        for node in &nodes {
            self.folder.create_container_dir(&format!("data/{node}"))?;
        }
        if release.gpu_options.is_some() {
            // Docker would create these folders for root. Blue needs them too, because it is recreated with green's release.
            for node in nodes.iter().chain(&node_names(spec, "blue")) {
                self.folder.create_container_dir(&format!("sockets/{node}"))?;
            }
        }
        match self.compose(&format!("up --detach --no-recreate {}", nodes.join(" "))) {
            Err(error) if release.gpu => Err(error.hint(
                "--gpu requires NVIDIA's driver and container toolkit: nvidia-smi and nvidia-ctk must work",
            )),
            started => started.map(drop),
        }
    }

    fn replace(&self, number: u32) -> Result<(), Error> {
        self.compose(&format!("up --detach blue-{number}")).map(drop)
    }

    fn discard(&self, number: u32) -> Result<(), Error> {
        self.compose(&format!("rm --stop --force green-{number}"))?;
        self.folder.remove(&format!("sockets/green-{number}"))?;
        self.folder.remove(&format!("data/green-{number}"))
    }

    fn complete(&self, spec: &Spec) -> Result<(), Error> {
        // `docker kill` could send the signal too, but Docker would then no longer restart the node when it exits.
        for node in node_names(spec, "blue") {
            self.compose(&format!("exec -T {node} predis reload 1"))?;
        }
        self.compose("up --detach --no-recreate --remove-orphans blue-1")?;
        self.check_image_is_current(spec)?;

        self.folder.create_container_dir("data/console")?;
        let mut console_files = self.folder.share_with_containers(CONSOLE_FOLDER)?;
        console_files.push(CONTAINER_ADDRESSES.into());
        self.start_service("console", &console_files)?;
        if spec.trainer {
            // The token is among these files because the trainer of release 0.1 reads it only once.
            let mut trainer_files = self.folder.share_with_containers("trainer")?;
            trainer_files.push("tokens/trainer/trainer.token".into());
            self.start_service("trainer", &trainer_files)?;
        }
        self.start_monitoring(spec)
    }

    fn verify(&self, spec: &Spec, secrets: &Secrets) -> Result<Vec<String>, Error> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime =
            runtime.map_err(|error| Error::Failed(format!("cannot start the async runtime: {error}")))?;
        runtime.block_on(self.check_services(spec, secrets))
    }

    fn predis(&self, spec: &Spec, line: &str) -> Result<Tool, Error> {
        let program = std::env::current_exe()
            .map_err(|error| Error::Failed(format!("cannot locate the predis executable: {error}")))?;
        let port = Node::new(spec, "blue", 1).grpc_port;
        let line = format!("{line} --addr 127.0.0.1:{port} --tls-ca certs/ca.crt");
        Ok(Tool::new(self.folder, program, &line).env("PREDIS_ADDRESS_MAP", HOST_ADDRESSES))
    }

    fn ports(&self, spec: &Spec) -> (u32, u32) {
        let node = Node::new(spec, "blue", 1);
        (node.proxy_port, node.metrics_port)
    }

    fn log(&self, group: &str) -> Result<String, Error> {
        self.last_log_lines(&format!("{group}-1"))
    }

    fn remove(&self) -> Result<(), Error> {
        self.compose("down --volumes --remove-orphans --timeout 1")?;
        // Compose leaves the volumes that its file no longer names.
        for volume in self.docker(&format!("volume ls --quiet {}", self.filter))?.lines() {
            self.docker(&format!("volume rm {volume}"))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_published_ports_are_parsed() {
        let lines = [
            r#"{"8889/tcp":[{"HostIp":"127.0.0.1","HostPort":"8889"}]}"#,
            r#"{"6379/tcp":[{"HostPort":"7001"}],"6380/tcp":[{"HostPort":"7101"}]}"#,
            "{}",
            "null",
        ];
        assert_eq!(parse_host_ports(&lines.join("\n")), [7001, 7101, 8889].into());
    }

    #[test]
    fn a_port_with_a_listener_is_in_use() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        assert!(is_in_use(listener.local_addr().unwrap().port().into()));
        assert!(!is_in_use(0));
    }
}
