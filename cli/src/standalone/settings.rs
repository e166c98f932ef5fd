//! Combines redis.conf, its flags, and the flags that standalone mode shares with `predis server`.

use super::ports;
use crate::config::{Field, Flags, Name, Origin, Resolved, Sources, Variables, fields};
use anyhow::{Context, anyhow};
use predis_cli_common::{addresses::DATA_DIR_EXTENSION, failure::Failure};
use predis_io::TextFile;
use predis_node::config::{AccessConfig, StandaloneConfig, TenantPlacement};
use predis_redis_conf::{Arguments, Directive, Error, Parameter, RedisConf};
use predis_server::standalone::ConfigFile;
use predis_settings::{MAX_CLIENTS_LIMIT, Setting, find_directive, parse_memory_size};
use predis_types::Database;
use std::path::{Path, PathBuf};

/// The environment variable with the default of `protected-mode`. The container image sets it, as Redis's image changes that
/// default.
pub(crate) const PROTECTED_MODE_VARIABLE: &str = "PREDIS_PROTECTED_MODE";

/// The flags that take no value.
pub(super) const SWITCHES: [&str; 2] = ["insecure", "require-auth"];

/// The flag for the setting `listen`, whose own name would be mistaken for `bind`.
const CLUSTER_LISTEN: &str = "cluster-listen";

/// Every node of the usual three has the data, as with Sentinel.
const REPLICATION_FACTOR: u8 = 3;

/// Everything that a standalone node is configured with. All paths in `node` are absolute.
pub(super) struct Settings {
    /// The settings of the process.
    pub(super) conf: RedisConf,
    /// The absolute path of `dir`.
    pub(super) dir: PathBuf,
    /// The settings of the client port.
    pub(super) server: StandaloneConfig,
    /// The users and the renamed commands.
    pub(super) access: AccessConfig,
    /// The settings of the cluster node behind it.
    pub(super) node: Resolved,
}

/// Returns true if `--name` means something to `predis standalone`, even if only an error with an explanation.
pub(super) fn is_known(name: &str) -> bool {
    find_directive(name).is_some() || shared_setting(name).is_some()
}

/// Returns the settings of `predis server` that are also accepted here, as flags and as environment variables. The others either
/// have a directive in redis.conf or make no sense for one keyspace.
fn shared_names() -> impl Iterator<Item = &'static Name> {
    fields().iter().filter(|field| field.row.is_standalone_flag).flat_map(Field::names)
}

/// Returns the key of the node setting that a flag sets.
fn shared_setting(flag: &str) -> Option<&'static str> {
    if flag == CLUSTER_LISTEN {
        return Some("listen");
    }
    shared_names().find(|name| name.flag == flag).map(|name| name.key.as_str())
}

impl Settings {
    /// Reads and validates the configuration. It changes nothing on disk.
    pub(super) fn read(mut arguments: Arguments, stdin: &[u8]) -> Result<Settings, Failure> {
        let mut variables = Variables::of_process();
        let protected_mode = variables.0.remove(PROTECTED_MODE_VARIABLE);
        variables.0.retain(|variable, _| shared_names().any(|name| name.variable == *variable));
        let flags = take_shared_flags(&mut arguments.flags).map_err(Failure::usage)?;
        let node =
            Sources { config: None, bootstrap: false, flags, variables }.resolve().map_err(|problems| {
                Failure::usage(problems)
                    .map_message(|message| message.replace("--listen", "--cluster-listen"))
            })?;
        let conf = RedisConf::read(&arguments, stdin).map_err(invalid)?;
        let dir = std::path::absolute(&conf.dir).context("cannot determine the working directory");
        let dir = dir.map_err(Failure::failed)?;
        let aclfile = conf.aclfile.as_ref().map(|path| dir.join(path));
        let mut access = crate::server::access::read(aclfile.as_deref(), conf.channel_default())?;
        access.users = access.users.or(conf.users.clone());
        access.renames = conf.renames.clone();
        let mut settings = Settings { conf, dir, server: StandaloneConfig::default(), access, node };
        if let Some(value) = protected_mode {
            let set = settings.server.set("protected-mode", value.as_encoded_bytes());
            set.map_err(|reason| Failure::usage(anyhow!("{PROTECTED_MODE_VARIABLE}: {reason}")))?;
        }
        let parameters = settings.conf.parameters.clone();
        let errors: Vec<Error> =
            parameters.iter().filter_map(|parameter| settings.set(parameter).err()).collect();
        if !errors.is_empty() {
            return Err(invalid(errors));
        }
        settings.server.dbfilename = settings.conf.dbfilename.to_string_lossy().into_owned();
        settings.server.replicaof = settings.conf.replicaof.clone();
        settings.server.config_file = settings.config_file(&arguments);
        settings.reconcile_requirepass();
        settings.check_listeners().map_err(Failure::usage)?;
        settings.complete_node().map_err(Failure::usage)?;
        settings.publish_read_only();
        Ok(settings)
    }

    /// Returns the path of the RDB file.
    pub(super) fn rdb_path(&self) -> PathBuf {
        self.dir.join(&self.conf.dbfilename)
    }

    /// Returns the names in `dir` of Redis's append-only file: a directory since Redis 7, and one file before.
    pub(super) fn redis_aof_names(&self) -> [&str; 2] {
        [("appenddirname", "appendonlydir"), ("appendfilename", "appendonly.aof")]
            .map(|(name, default)| self.conf.ignored.get(name).map_or(default, String::as_str))
    }

    /// Returns the value of `appendonly`, if the node was given one.
    pub(super) fn append_only(&self) -> Option<bool> {
        self.conf.parameter("appendonly").map(|parameter| parameter.value.eq_ignore_ascii_case(b"yes"))
    }

    /// Returns true if the node saves no keys unless a client asks for it.
    pub(super) fn is_without_persistence(&self) -> bool {
        self.server.settings.save.is_empty() && self.append_only() != Some(true)
    }

    /// Returns the path in a parameter such as `tls-cert-file`, if it is set.
    pub(super) fn path(&self, name: &str) -> Option<PathBuf> {
        let text = self.conf.parameter(name)?.directive.text().ok().filter(|text| !text.is_empty())?;
        Some(self.dir.join(text))
    }

    /// Returns the value of `requirepass`, if it is set.
    pub(super) fn password(&self) -> Option<&[u8]> {
        self.conf
            .parameter("requirepass")
            .map(|parameter| &parameter.value[..])
            .filter(|value| !value.is_empty())
    }

    /// Logs what was ignored, and what leaves the data unprotected.
    pub(super) fn log_notices(&self) {
        let data_dir = self.node.file.data_dir.display();
        tracing::info!(version = env!("CARGO_PKG_VERSION"), %data_dir, "starting Predis in standalone mode");
        if !self.conf.ignored.is_empty() {
            let names: Vec<&str> = self.conf.ignored.keys().map(String::as_str).collect();
            tracing::info!("ignoring tuning directives that do not apply to Predis: {}", names.join(", "));
        }
        for warning in &self.conf.warnings {
            tracing::warn!("{warning}");
        }
        let file = &self.node.file;
        if self.password().is_none()
            && !self.closes_default_user()
            && !self.server.settings.protected_mode
            && !file.require_auth
        {
            tracing::warn!(
                "protected mode is off and there is no password: anyone who can connect can read and write all data; \
                 set requirepass"
            );
        }
        if ports::is_exposed(file) && file.insecure && !(file.has_tls() && file.require_auth) {
            tracing::warn!(
                "--insecure: the internal ports are open to the network, and requirepass does not protect them"
            );
        }
    }

    fn set(&mut self, Parameter { directive, value }: &Parameter) -> Result<(), Error> {
        let file = &mut self.node.file;
        match directive.name.as_str() {
            // These two belong to the node, which also derives them from the limits of the container.
            "maxmemory" => {
                let text = directive.text()?;
                let bytes = parse_memory_size(text).ok_or_else(|| {
                    directive.error(format_args!("must be a size such as 100mb, got {text:?}"))
                })?;
                file.memory = (bytes > 0).then(|| bytes.to_string());
            }
            "maxclients" => {
                let text = directive.text()?;
                let count: u32 = (text.parse().ok().filter(|count| *count > 0)).ok_or_else(|| {
                    directive.error(format_args!("must be a positive number, got {text:?}"))
                })?;
                // Redis accepts a larger number, so it must not keep the server from starting.
                if count > MAX_CLIENTS_LIMIT {
                    let warning =
                        directive.error(format_args!("lowered to the maximum of {MAX_CLIENTS_LIMIT}"));
                    self.conf.warnings.push(warning.to_string());
                }
                file.max_clients = count.min(MAX_CLIENTS_LIMIT);
            }
            // Many files ask for more databases than their applications use.
            "databases" if directive.text()?.parse().is_ok_and(|count: usize| count > Database::COUNT) => {
                let count = Database::COUNT;
                let warning = directive
                    .error(format_args!("Predis has {count} databases; SELECT fails for higher numbers"));
                self.conf.warnings.push(warning.to_string());
                self.server
                    .set("databases", count.to_string().as_bytes())
                    .map_err(|reason| directive.error(reason))?;
            }
            name => self.server.set(name, value).map_err(|reason| directive.error(reason))?,
        }
        Ok(())
    }

    /// Describes the file that CONFIG REWRITE updates. A pipe is no such file, and a symbolic link is followed so that it stays.
    fn config_file(&self, arguments: &Arguments) -> Option<ConfigFile> {
        let path = arguments.file.as_ref()?.canonicalize().ok().filter(|path| path.is_file())?;
        let directives = self.conf.parameters.iter().map(|parameter| &parameter.directive);
        let overriding = directives
            .filter(|directive| !matches!(directive.origin, predis_redis_conf::Origin::File { .. }));
        Some(ConfigFile {
            file: TextFile::at(&path),
            overridden: overriding
                .filter_map(|directive| Some(find_directive(&directive.name)?.name))
                .collect(),
            holds_users: self.conf.aclfile.is_none() && !self.conf.has_users_elsewhere,
        })
    }

    /// Drops `requirepass` if the configured default user has other passwords, as Redis does. Unlike there, a default user without
    /// a password does not open the server.
    fn reconcile_requirepass(&mut self) {
        let password = &mut self.server.settings.password;
        let Some((users, digest)) = self.access.users.as_ref().zip(password.as_ref().map(|own| own.digest()))
        else {
            return;
        };
        if users.replaces_password(&digest.to_string()) {
            *password = None;
            self.conf
                .warnings
                .push("requirepass has no effect: the ACL rules of the default user replace it".to_owned());
        }
    }

    /// Returns true if the configured users let no client in without credentials.
    fn closes_default_user(&self) -> bool {
        let default = self.access.users.as_ref().and_then(|list| list.users.get("default"));
        default.is_some_and(|default| !(default.is_enabled && default.nopass))
    }

    fn check_listeners(&self) -> anyhow::Result<()> {
        let listen = &self.server.settings;
        let has_tcp = !listen.bind.is_empty() && (listen.port != 0 || listen.tls_port != 0);
        anyhow::ensure!(
            has_tcp || self.conf.unixsocket.is_some(),
            "the server would not listen anywhere: set bind with port or tls-port, or set unixsocket"
        );
        Ok(())
    }

    /// Fills in the node settings that follow from redis.conf or from standalone mode itself.
    fn complete_node(&mut self) -> anyhow::Result<()> {
        let is_default = |key: &str| self.node.setting(key).origin == Origin::Default;
        let mut file = self.node.file.clone();
        // Instances that share a `dir` differ in `dbfilename`.
        file.data_dir = self.rdb_path().with_extension(DATA_DIR_EXTENSION);
        file.unixsocket = self.conf.unixsocket.as_ref().map(|path| self.dir.join(path));
        if let Some(path) = &mut file.append_log_dir {
            *path = self.dir.join(&*path);
            anyhow::ensure!(
                !self.redis_aof_names().iter().any(|name| path.starts_with(self.dir.join(name))),
                "--append-log-dir: {} is for Redis's append-only file; choose another directory",
                path.display()
            );
        }
        file.placement = TenantPlacement::Colocated.to_string();
        file.policy = "noeviction".to_owned();
        // With more partitions, balancing the empty ones would move the keyspace's primary whenever a node joins or dies.
        file.partitions = 1;
        if is_default("copies") {
            file.copies = REPLICATION_FACTOR;
        }
        if is_default("log_format") && self.conf.logs_json {
            file.log_format = "json".to_owned();
        }
        if is_default("name") {
            let listen = &self.server.settings;
            let port = if listen.port == 0 { listen.tls_port } else { listen.port };
            file.name = Some(default_name(file.advertise.as_deref(), port, &file.data_dir));
        }
        // The process is about to change its working directory.
        for path in
            [&mut file.tls_authority, &mut file.tls_certificate, &mut file.tls_key].into_iter().flatten()
        {
            *path = std::path::absolute(&path)?;
        }
        self.node.file = file;
        ports::choose_hosts(&mut self.node)
    }

    /// Gives CONFIG GET the values that only this process knows.
    fn publish_read_only(&mut self) {
        let conf = &self.conf;
        let shown = |path: Option<&PathBuf>| path.map(|path| path.display().to_string()).unwrap_or_default();
        let process = [
            ("daemonize", if conf.daemonize { "yes" } else { "no" }.to_owned()),
            ("dbfilename", shown(Some(&conf.dbfilename))),
            ("dir", shown(Some(&self.dir))),
            ("logfile", shown(conf.logfile.as_ref())),
            ("pidfile", shown(conf.pidfile.as_ref())),
            ("unixsocket", shown(conf.unixsocket.as_ref())),
            ("unixsocketperm", format!("{:o}", conf.unixsocketperm.unwrap_or(0))),
        ];
        let is_parameter = |name: &str| find_directive(name).is_some_and(Setting::is_server_parameter);
        let tuning = conf.ignored.iter().filter(|(name, _)| !is_parameter(name));
        self.server.read_only.extend(process.map(|(name, value)| (name.to_owned(), value)));
        self.server.read_only.extend(tuning.map(|(name, value)| (name.clone(), value.clone())));
    }
}

fn invalid(errors: Vec<Error>) -> Failure {
    Failure::usage(anyhow!(errors.iter().map(Error::to_string).collect::<Vec<_>>().join("\n")))
}

/// Removes the flags that are node settings, and returns them.
fn take_shared_flags(directives: &mut Vec<Directive>) -> Result<Flags, Error> {
    let mut flags = Flags::default();
    for directive in std::mem::take(directives) {
        let Some(key) = shared_setting(&directive.name) else {
            directives.push(directive);
            continue;
        };
        let value = match key {
            _ if directive.args.is_empty() && SWITCHES.contains(&directive.name.as_str()) => {
                "true".to_owned()
            }
            "join" => {
                let seeds = match directive.words()?[..] {
                    // This is how `replicaof` takes an address.
                    [host, port] if port.parse::<u16>().is_ok() => format!("{host}:{port}"),
                    ref seeds => seeds.join(","),
                };
                flags.0.get(key).map_or_else(|| seeds.clone(), |earlier| format!("{earlier},{seeds}"))
            }
            _ => directive.text()?.to_owned(),
        };
        flags.0.insert(key, value);
    }
    Ok(flags)
}

/// Returns a name that differs between the nodes of a cluster, even if they all use one port on different machines.
fn default_name(advertise: Option<&str>, port: u16, data_dir: &Path) -> String {
    let host = advertise.unwrap_or("predis").trim_matches(['[', ']']);
    let host: String =
        host.chars().take(48).map(|c| if c.is_ascii_alphanumeric() || c == '.' { c } else { '-' }).collect();
    if port != 0 {
        return format!("{host}-{port}");
    }
    // Nodes that listen only on Unix sockets differ in their directories.
    let digest = predis_types::TokenDigest::of(data_dir.as_os_str().as_encoded_bytes()).to_string();
    format!("{host}-{}", &digest[..8])
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::ffi::OsString;

    fn read(line: &str) -> Result<Settings, String> {
        let args: Vec<OsString> = line.split_whitespace().map(Into::into).collect();
        Settings::read(Arguments::parse(&args, &SWITCHES).unwrap(), b"")
            .map_err(|failure| failure.to_string())
    }

    #[test]
    fn no_shared_setting_hides_a_directive() {
        for name in shared_names() {
            assert!(
                find_directive(&name.flag).is_none_or(|row| row.conf == Some(predis_settings::Conf::Process))
            );
        }
    }

    #[test]
    fn the_data_directory_is_named_after_the_rdb_file() {
        let data_dir = |line| read(line).unwrap().node.file.data_dir;
        assert_eq!(data_dir("--dir /a"), Path::new("/a/dump.predis"));
        assert_eq!(data_dir("--dir /a --dbfilename dump-6380.rdb"), Path::new("/a/dump-6380.predis"));
    }

    #[test]
    fn the_log_directory_is_relative_to_dir_and_is_not_that_of_redis() {
        let log_dir = |line| read(line).unwrap().node.file.append_log_dir;
        assert_eq!(log_dir("--dir /a --appendonly yes --appenddirname b"), None);
        assert_eq!(log_dir("--dir /a --append-log-dir b"), Some(PathBuf::from("/a/b")));
        assert_eq!(log_dir("--dir /a --append-log-dir /b"), Some(PathBuf::from("/b")));
        assert!(read("--append-log-dir appendonlydir").err().unwrap().contains("choose another"));
    }

    #[test]
    fn join_takes_lists_and_the_form_of_replicaof() {
        let seeds = read("--join a 1 --insecure --join b:2 c:3,d:4").unwrap().node.file.join;
        assert_eq!(seeds.unwrap(), ["a:1", "b:2", "c:3", "d:4"]);
    }

    #[test]
    fn bind_and_a_password_leave_the_internal_ports_on_loopback() {
        let file = read("--bind 0.0.0.0 --protected-mode no --requirepass x --insecure").unwrap().node.file;
        assert_eq!([file.listen, file.grpc, file.metrics], ["127.0.0.1:0"; 3]);
        assert!(!file.require_auth);
    }

    #[test]
    fn internal_ports_beyond_loopback_need_tls_and_authentication() {
        let tls = "--tls-ca a --tls-certificate b --tls-key c";
        for flag in [
            "--advertise 192.0.2.1",
            "--grpc 192.0.2.1:1",
            "--metrics 192.0.2.1:1",
            "--cluster-listen 192.0.2.1:1",
        ] {
            for missing in ["--requirepass x", "--require-auth", tls] {
                let error = read(&format!("{flag} {missing}")).err().unwrap();
                assert!(
                    error.contains("--insecure") && error.contains(flag.split(' ').next().unwrap()),
                    "{error}"
                );
            }
            assert!(read(&format!("{flag} --insecure")).is_ok());
            assert!(read(&format!("{flag} {tls} --require-auth")).is_ok());
        }
        let file =
            read("--advertise cache_1.example.org --insecure --metrics 127.0.0.1:9").unwrap().node.file;
        assert_eq!([file.listen, file.grpc, file.metrics], ["0.0.0.0:0", "0.0.0.0:0", "127.0.0.1:9"]);
        assert_eq!(file.name.unwrap(), "cache-1.example.org-6379");
    }

    #[test]
    fn maxclients_is_lowered_to_its_maximum_with_a_warning() {
        for (line, is_lowered) in [("--maxclients 1000000", false), ("--maxclients 1000001", true)] {
            let settings = read(line).unwrap();
            assert_eq!(settings.node.file.max_clients, MAX_CLIENTS_LIMIT);
            assert_eq!(
                settings.conf.warnings.iter().any(|warning| warning.contains("maxclients")),
                is_lowered
            );
        }
    }

    #[test]
    fn every_invalid_value_is_reported() {
        let error =
            read("--port 70000 --maxmemory 1.5gb --maxclients 0 --maxmemory-policy none").err().unwrap();
        let flags: Vec<&str> = error.lines().map(|line| line.split(": ").nth(1).unwrap()).collect();
        assert_eq!(flags, ["--port", "--maxmemory", "--maxclients", "--maxmemory-policy"]);
        assert!(read("--port 0").err().unwrap().contains("would not listen anywhere"));
    }
}
