//! Chooses where AWS credentials come from, by the destination's settings and the variables that AWS's own tools read.

use super::{
    AwsCredentials,
    container::Agent,
    profile::{DEFAULT_PROFILE, Profile},
    regional_url,
    temporary::{CONTAINER_AGENT, Issuer, Role, Sts},
};
use crate::{
    config::{AwsSource, CloudWatchConfig},
    exporter::{error::ExportError, transport::Http},
};
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

const DEFAULT_METADATA_URL: &str = "http://169.254.169.254";
const DEFAULT_SESSION_NAME: &str = "predis-ops";

/// The environment variables that concern AWS. It is passed in, so that tests never see those of the process.
#[derive(Default)]
pub(in crate::exporter) struct Environment(pub(super) BTreeMap<String, String>);

impl Environment {
    pub(in crate::exporter) fn of_process() -> Environment {
        let all = std::env::vars_os()
            .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
        Environment(all.filter(|(name, _)| name.starts_with("AWS_") || name == "HOME").collect())
    }

    /// An empty variable counts as unset.
    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(|value| value.trim()).filter(|value| !value.is_empty())
    }

    pub(super) fn require(&self, name: &str) -> Result<String, ExportError> {
        let missing = || ExportError::Settings(format!("the environment variable {name} is not set"));
        self.get(name).map(str::to_owned).ok_or_else(missing)
    }

    /// Returns those of the shared config and credentials files that exist.
    fn shared_files(&self) -> Vec<PathBuf> {
        let path = |variable: &str, in_home: &str| {
            self.get(variable).map(PathBuf::from).or_else(|| Some(Path::new(self.get("HOME")?).join(in_home)))
        };
        let paths =
            [path("AWS_CONFIG_FILE", ".aws/config"), path("AWS_SHARED_CREDENTIALS_FILE", ".aws/credentials")];
        paths.into_iter().flatten().filter(|path| path.exists()).collect()
    }
}

pub(super) enum Source {
    Keys(Keys),
    Temporary(Box<Issuer>),
}

/// Credentials that are at hand without a request.
pub(super) enum Keys {
    Fixed(AwsCredentials),
    /// The files are read every time, so that the keys can be rotated.
    Profile(Profile),
}

impl Keys {
    pub(super) fn read(&self) -> Result<AwsCredentials, ExportError> {
        match self {
            Keys::Fixed(credentials) => Ok(credentials.clone()),
            Keys::Profile(profile) => profile.keys(),
        }
    }
}

impl Source {
    pub(super) fn choose(
        config: &CloudWatchConfig,
        environment: &Environment,
        ca_file: Option<&Path>,
    ) -> Result<Source, ExportError> {
        let setup = Setup { config, environment, ca_file };
        let kind = setup.kind()?;
        if kind != AwsSource::InstanceRole && config.metadata_url.is_some() {
            return Err(ExportError::Settings(
                "metadata_url needs credentials = \"instance-role\"".to_owned(),
            ));
        }
        match kind {
            AwsSource::Environment => setup.environment_keys(),
            AwsSource::Profile => setup.profile(),
            AwsSource::WebIdentity => setup.web_identity(),
            AwsSource::Container => setup.container(),
            AwsSource::InstanceRole => setup.instance_role(),
        }
    }
}

/// Everything that the choice of a source depends on.
struct Setup<'a> {
    config: &'a CloudWatchConfig,
    environment: &'a Environment,
    ca_file: Option<&'a Path>,
}

impl Setup<'_> {
    /// An instance role is never chosen unless it is configured, so no metadata address is contacted by default.
    fn kind(&self) -> Result<AwsSource, ExportError> {
        let names_profile = self.config.credentials_file.is_some() || self.config.profile.is_some();
        let is_set = |variable| self.environment.get(variable).is_some();
        match self.config.credentials {
            None | Some(AwsSource::Profile) if names_profile => Ok(AwsSource::Profile),
            Some(_) if names_profile => Err(ExportError::Settings(
                "credentials_file and profile need credentials = \"profile\"".to_owned(),
            )),
            Some(kind) => Ok(kind),
            None if is_set("AWS_ACCESS_KEY_ID") => Ok(AwsSource::Environment),
            None if is_set("AWS_WEB_IDENTITY_TOKEN_FILE") => Ok(AwsSource::WebIdentity),
            None if is_set("AWS_PROFILE") || !self.environment.shared_files().is_empty() => {
                Ok(AwsSource::Profile)
            }
            None if Agent::is_announced(self.environment) => Ok(AwsSource::Container),
            None => Err(ExportError::Settings(
                "no AWS credentials were found: set credentials_file, profile, AWS_ACCESS_KEY_ID or \
                 AWS_WEB_IDENTITY_TOKEN_FILE, or on EC2 credentials = \"instance-role\""
                    .to_owned(),
            )),
        }
    }

    fn environment_keys(&self) -> Result<Source, ExportError> {
        Ok(Source::Keys(Keys::Fixed(AwsCredentials {
            access_key_id: self.environment.require("AWS_ACCESS_KEY_ID")?,
            secret_access_key: self.environment.require("AWS_SECRET_ACCESS_KEY")?,
            session_token: self.environment.get("AWS_SESSION_TOKEN").map(str::to_owned),
        })))
    }

    fn web_identity(&self) -> Result<Source, ExportError> {
        let role = Role {
            arn: self.environment.require("AWS_ROLE_ARN")?,
            session_name: self
                .environment
                .get("AWS_ROLE_SESSION_NAME")
                .unwrap_or(DEFAULT_SESSION_NAME)
                .to_owned(),
        };
        let token_file = self.environment.require("AWS_WEB_IDENTITY_TOKEN_FILE")?.into();
        Ok(Source::Temporary(Box::new(Issuer::WebIdentity { sts: self.sts()?, role, token_file })))
    }

    fn container(&self) -> Result<Source, ExportError> {
        let agent = Agent::new(self.environment, self.ca_file)
            .map_err(|cause| ExportError::AwsService { service: CONTAINER_AGENT, cause: Box::new(cause) })?;
        Ok(Source::Temporary(Box::new(Issuer::Container(agent))))
    }

    fn instance_role(&self) -> Result<Source, ExportError> {
        if self
            .environment
            .get("AWS_EC2_METADATA_DISABLED")
            .is_some_and(|value| value.eq_ignore_ascii_case("true"))
        {
            return Err(ExportError::Settings(
                "AWS_EC2_METADATA_DISABLED forbids an instance role".to_owned(),
            ));
        }
        let url =
            self.config.metadata_url.as_deref().or(self.environment.get("AWS_EC2_METADATA_SERVICE_ENDPOINT"));
        let metadata = Http::link_local(url.unwrap_or(DEFAULT_METADATA_URL))?;
        Ok(Source::Temporary(Box::new(Issuer::InstanceRole { metadata })))
    }

    fn profile(&self) -> Result<Source, ExportError> {
        let profile = self.selected_profile()?;
        let settings = profile.settings()?;
        let setting = |name: &str| settings.get(name).cloned();
        let Some(arn) = setting("role_arn") else {
            let unsupported = ["sso_session", "sso_start_url", "credential_process"];
            return match unsupported.into_iter().find(|name| settings.contains_key(*name)) {
                Some(name) if !settings.contains_key("aws_access_key_id") => {
                    Err(profile.error(&format!("a profile with {name} is not supported")))
                }
                _ => Ok(Source::Keys(Keys::Profile(profile))),
            };
        };
        let session_name = setting("role_session_name").unwrap_or_else(|| DEFAULT_SESSION_NAME.to_owned());
        let role = Role { arn, session_name };
        let sts = self.sts()?;
        let issuer = if let Some(token_file) = setting("web_identity_token_file") {
            Issuer::WebIdentity { sts, role, token_file: token_file.into() }
        } else if let Some(name) = setting("source_profile") {
            let caller = Profile { name: Some(name), ..profile };
            Issuer::AssumedRole { sts, role, caller, external_id: setting("external_id") }
        } else {
            return Err(
                profile.error("a profile with role_arn needs source_profile or web_identity_token_file")
            );
        };
        Ok(Source::Temporary(Box::new(issuer)))
    }

    fn selected_profile(&self) -> Result<Profile, ExportError> {
        if let Some(file) = &self.config.credentials_file {
            return Ok(Profile { files: vec![file.clone()], name: self.config.profile.clone() });
        }
        let name =
            self.config.profile.as_deref().or(self.environment.get("AWS_PROFILE")).unwrap_or(DEFAULT_PROFILE);
        let files = self.environment.shared_files();
        if files.is_empty() {
            return Err(ExportError::Settings(format!(
                "there is no profile {name}: neither ~/.aws/credentials nor ~/.aws/config exists, nor a file that \
                 AWS_SHARED_CREDENTIALS_FILE or AWS_CONFIG_FILE names"
            )));
        }
        Ok(Profile { files, name: Some(name.to_owned()) })
    }

    fn sts(&self) -> Result<Sts, ExportError> {
        let region = &self.config.region;
        let url = self.config.sts_url.as_deref().or(self.environment.get("AWS_ENDPOINT_URL_STS"));
        Sts::new(url.unwrap_or(&regional_url("sts", region)), region, self.ca_file)
    }
}
