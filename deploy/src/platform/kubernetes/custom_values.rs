//! Stores and validates the customer's own Helm values, which every run applies together with the generated ones.

use crate::{error::Error, folder::Folder, tool::Tool};

/// The file's path in the deployment's folder.
pub(crate) const PATH: &str = "custom-values.yaml";

/// Passes both files to Helm. The generated values come last, so they take precedence.
pub(super) const FLAGS: &str = "--values custom-values.yaml --values values.yaml";

/// Renders the chart without a cluster. Helm would otherwise assume a Kubernetes version that the chart may reject.
fn template(folder: &Folder, flags: &str) -> Tool {
    Tool::new(folder, "helm", &format!("template predis ./chart --kube-version 1.27.0 {flags}"))
}

/// Returns the manifests that the folder's values result in.
pub(super) fn manifests(folder: &Folder, namespace: &str) -> Result<String, Error> {
    template(folder, &format!("{FLAGS} --namespace {namespace}")).run()
}

/// Validates the custom values, and stores `given` as the new ones. Returns the file's path if it has changed.
///
/// With `no_start`, nothing is validated, because Helm need not be installed.
///
/// # Errors
/// Fails if the values are invalid. The stored ones are then unchanged.
pub(crate) fn store(folder: &Folder, given: Option<&str>, no_start: bool) -> Result<Option<String>, Error> {
    if !no_start {
        match given {
            Some(values) => validate(folder, values, "--values")?,
            None => validate(folder, &folder.read(PATH)?, &folder.path(PATH).display().to_string())?,
        }
    }
    let is_changed = given.map_or(Ok(false), |values| folder.write_text(PATH, values))?;
    Ok(is_changed.then(|| PATH.to_owned()))
}

/// Checks `values` against the chart's schema and the generated values. Errors name them as `source`.
fn validate(folder: &Folder, values: &str, source: &str) -> Result<(), Error> {
    // A missing Helm or a broken chart must not be blamed on the values.
    template(folder, "--values values.yaml").run()?;
    let render = |flags| {
        template(folder, flags).run_with_input(values).map_err(|error| {
            let reference = folder.path("chart/values.yaml");
            let error = error.to_string();
            // Helm lists the schema violations after two lines of introduction.
            let reason = error.split_once("predis:; - ").map_or(&*error, |(_, list)| list);
            Error::Refused(format!("{source}: {reason}; {} describes all values", reference.display()))
        })
    };
    // The order of the two files matters only if they give one value different contents.
    if render("--values - --values values.yaml")? != render("--values values.yaml --values -")? {
        return Err(Error::Refused(format!(
            "{source}: a value that is in {} cannot be overridden: change it with a flag, such as --image, \
             --nodes, --cache-memory, --monitoring or --trainer",
            folder.path("values.yaml").display()
        )));
    }
    Ok(())
}
