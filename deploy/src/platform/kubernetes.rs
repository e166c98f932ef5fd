//! Pods in a namespace of the customer's own, by the chart.

use super::Platform;
use crate::{
    error::Error,
    folder::Folder,
    spec::{Spec, Word},
    tool::Tool,
};
use serde_json::json;

pub(crate) struct Kubernetes<'f> {
    folder: &'f Folder,
    namespace: String,
    context: Word,
}

impl<'f> Kubernetes<'f> {
    /// Notes kubectl's context the first time, so that no later run goes to another cluster.
    pub(crate) fn find(folder: &'f Folder, spec: &mut Spec) -> Result<Kubernetes<'f>, Error> {
        let current = || {
            let name = Tool::new(folder, "kubectl", "config current-context").run()?;
            name.trim()
                .parse()
                .map_err(|rule| Error::Refused(format!("the name of kubectl's context {rule}")))
        };
        let context: Word = spec.context.clone().map_or_else(current, Ok)?;
        spec.context = Some(context.clone());
        Ok(Kubernetes { folder, namespace: spec.name(), context })
    }

    fn kubectl(&self, line: &str) -> Tool {
        Tool::new(
            self.folder,
            "kubectl",
            &format!("--context {} --namespace {} {line}", self.context, self.namespace),
        )
    }

    fn apply(&self) -> Result<(), Error> {
        let Kubernetes { folder, namespace, context } = self;
        let metadata =
            json!({"name": namespace, "labels": {"pod-security.kubernetes.io/enforce": "restricted"}});
        self.kubectl("apply --server-side --filename -")
            .fed(&json!({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata}).to_string())?;
        self.kubectl("apply --server-side --filename secret.json").run()?;
        let line = format!(
            "upgrade --install predis ./chart --values values.yaml --kube-context {context} --namespace {namespace}"
        );
        Tool::new(folder, "helm", &line).run().map(drop).map_err(|error| {
            error.hint("if an earlier helm run was interrupted, clear it with helm rollback")
        })
    }

    fn roll(&self, group: &str) -> Result<(), Error> {
        self.apply()?;
        // Green pods start together; blue ones may drain one after the other.
        let limit = if group == "green" { "5m" } else { "2h" };
        let rolled =
            self.kubectl(&format!("rollout status statefulset/predis-{group} --timeout {limit}")).run();
        rolled.map(drop).map_err(|error| {
            error.hint(format_args!("see kubectl describe pods --namespace {}", self.namespace))
        })
    }
}

impl Platform for Kubernetes<'_> {
    fn start(&self, _: &Spec, group: &str) -> Result<(), Error> {
        self.roll(group)
    }

    fn replace(&self, number: u32) -> Result<(), Error> {
        if number == 1 { self.roll("blue") } else { Ok(()) }
    }

    fn discard(&self, number: u32) -> Result<(), Error> {
        let replicas = self
            .kubectl("get statefulset/predis-green --ignore-not-found --output jsonpath={.spec.replicas}")
            .run()?;
        if replicas.trim().parse().is_ok_and(|replicas: u32| replicas >= number) {
            self.kubectl(&format!("scale statefulset/predis-green --replicas {}", number - 1)).run()?;
        }
        self.kubectl(&format!(
            "delete --ignore-not-found pod/predis-green-{number} pvc/data-predis-green-{number}"
        ))
        .run()
        .map(drop)
    }

    fn complete(&self, _: &Spec) -> Result<(), Error> {
        self.roll("blue")
    }

    fn predis(&self, _: &Spec, line: &str) -> Result<Tool, Error> {
        Ok(self.kubectl(&format!("exec --stdin predis-blue-1 -- predis {line} --addr 127.0.0.1:7379")))
    }

    fn ports(&self, _: &Spec) -> (u32, u32) {
        (6380, 9090)
    }

    fn log(&self, group: &str) -> Result<String, Error> {
        self.kubectl(&format!("logs predis-{group}-1 --tail 3")).run()
    }

    fn remove(&self) -> Result<(), Error> {
        self.kubectl(&format!("delete namespace {} --ignore-not-found", self.namespace)).run().map(drop)
    }
}
