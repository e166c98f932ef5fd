//! Containers on this machine, by compose.

use super::Platform;
use crate::{
    error::Error,
    folder::Folder,
    render::first_port,
    spec::{Monitoring, Spec},
    tool::Tool,
};

pub(crate) struct Docker<'f> {
    folder: &'f Folder,
    /// Selects what belongs to its project.
    filter: String,
    /// Whether compose is a subcommand of docker.
    is_plugin: bool,
}

fn services(spec: &Spec, group: &str) -> Vec<String> {
    (1..=spec.nodes).map(|number| format!("{group}-{number}")).collect()
}

impl Docker<'_> {
    pub(crate) fn find<'f>(folder: &'f Folder, spec: &Spec) -> Result<Docker<'f>, Error> {
        let filter = format!("--filter label=com.docker.compose.project={}", spec.name());
        let homes = Tool::new(
            folder,
            "docker",
            &format!("ps --all {filter} --format {{{{`com.docker.compose.project.working_dir`|.Label}}}}"),
        )
        .run()
        .map_err(|error| error.hint("start Docker, or pass --no-start to only write the files"))?;
        // Compose would take a namesake's containers for this folder's, and make them anew, empty.
        let here = folder.path("").canonicalize().ok();
        if let Some(other) = homes.lines().find(|home| std::fs::canonicalize(home).ok() != here) {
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
        match self.is_plugin {
            true => self.docker(&format!("compose {line}")),
            false => Tool::new(self.folder, "docker-compose", line).run(),
        }
    }
}

impl Platform for Docker<'_> {
    fn start(&self, spec: &Spec, group: &str) -> Result<(), Error> {
        let release = spec.green.as_ref().filter(|_| group == "green").unwrap_or(&spec.blue);
        let docker = |verb: &str| self.docker(&format!("{verb} {}", release.image));
        // A name without a registry or an owner is a local build: it is not looked for in public.
        let there = docker("image inspect").or_else(|error| {
            if release.image.to_string().contains('/') { docker("pull") } else { Err(error) }
        });
        there.map_err(|error| {
            error.hint(format_args!(
                "build the image from the Predis source tree: docker build -t {} .",
                release.image
            ))
        })?;
        let nodes = services(spec, group);
        nodes.iter().try_for_each(|node| self.folder.lend(&format!("data/{node}")))?;
        let hint = match release.gpu {
            true => {
                "--gpu requires NVIDIA's driver and container toolkit: nvidia-smi and nvidia-ctk must work"
            }
            false => "a second deployment on this machine requires --port-offset",
        };
        self.compose(&format!("up --detach --no-recreate {}", nodes.join(" ")))
            .map(drop)
            .map_err(|error| error.hint(hint))
    }

    fn replace(&self, number: u32) -> Result<(), Error> {
        self.compose(&format!("up --detach blue-{number}")).map(drop)
    }

    fn discard(&self, number: u32) -> Result<(), Error> {
        self.compose(&format!("rm --stop --force green-{number}"))?;
        self.folder.remove(&format!("data/green-{number}"))
    }

    fn complete(&self, spec: &Spec) -> Result<(), Error> {
        // Not by `docker kill`, after which Docker would not start a node again that ends.
        services(spec, "blue")
            .iter()
            .try_for_each(|node| self.compose(&format!("exec -T {node} predis reload 1")).map(drop))?;
        self.compose("up --detach --no-recreate --remove-orphans blue-1")?;
        let image = &spec.blue.image;
        let running =
            self.docker(&format!("inspect --format {{{{.Image}}}} {}", self.compose("ps -q blue-1")?))?;
        if running != self.docker(&format!("image inspect --format {{{{.Id}}}} {image}"))? {
            return Err(Error::Failed(format!(
                "the nodes run an earlier build of {image}: give the new build its own tag and pass \
                 it as --image"
            )));
        }
        self.folder.lend("data/console")?;
        self.compose("up --detach console")?;
        let watchers: &[&str] = match spec.monitoring {
            Monitoring::Prometheus => &["prometheus", "grafana"],
            Monitoring::Datadog => &["datadog"],
            Monitoring::None => &[],
        };
        watchers.iter().try_for_each(|service| {
            let hint = format!(
                "the cluster is running, but {service} did not start: run this command again, \
                    or pass --monitoring none"
            );
            self.compose(&format!("up --detach {service}")).map(drop).map_err(|error| error.hint(hint))
        })
    }

    fn predis(&self, spec: &Spec, line: &str) -> Result<Tool, Error> {
        let program = std::env::current_exe()
            .map_err(|error| Error::Failed(format!("cannot locate the predis executable: {error}")))?;
        let port = first_port(spec, "blue", 1) + 200;
        Ok(Tool::new(
            self.folder,
            program,
            &format!("{line} --addr 127.0.0.1:{port} --tls-authority certs/ca.crt"),
        ))
    }

    fn ports(&self, spec: &Spec) -> (u32, u32) {
        (first_port(spec, "blue", 1) + 100, first_port(spec, "blue", 1) + 300)
    }

    fn log(&self, group: &str) -> Result<String, Error> {
        self.compose(&format!("logs --no-color --tail 3 {group}-1"))
    }

    fn remove(&self) -> Result<(), Error> {
        self.compose("down --volumes --remove-orphans --timeout 1")?;
        // Compose leaves the volumes that its file does not name.
        self.docker(&format!("volume ls --quiet {}", self.filter))?
            .lines()
            .try_for_each(|volume| self.docker(&format!("volume rm {volume}")).map(drop))
    }
}
