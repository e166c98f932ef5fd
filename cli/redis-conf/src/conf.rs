//! Interprets a list of directives: the settings of the process, the parameters of the server, and what has no effect.

use crate::arguments::Arguments;
use crate::directive::{Directive, Error, Origin};
use crate::reader;
use predis_acl::{Renames, UserList};
use predis_settings::{Conf, Harmless, RedisPrimary, Setting, Type, find_directive};
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

/// A parameter for the server, in the form that CONFIG SET takes.
#[derive(Clone)]
pub struct Parameter {
    /// The directive that set it, for its name and for errors.
    pub directive: Directive,
    /// The value. Several arguments are joined by spaces.
    pub value: Vec<u8>,
}

/// A configuration. Relative paths start from [`RedisConf::dir`], as in Redis.
pub struct RedisConf {
    /// The working directory, relative to the one in which the process started.
    pub dir: PathBuf,
    /// The name of the RDB file in `dir`.
    pub dbfilename: PathBuf,
    /// Whether to run in the background.
    pub daemonize: bool,
    /// Whether to notify systemd, if it started the process.
    pub notifies_systemd: bool,
    /// The file for the process ID.
    pub pidfile: Option<PathBuf>,
    /// The log file; `None` for standard output.
    pub logfile: Option<PathBuf>,
    /// Whether Valkey's `log-format json` is set.
    pub logs_json: bool,
    /// The path of the Unix socket.
    pub unixsocket: Option<PathBuf>,
    /// The mode of the Unix socket; `None` for the default.
    pub unixsocketperm: Option<u32>,
    /// The Redis to follow.
    pub replicaof: Option<RedisPrimary>,
    /// The path of the ACL file.
    pub aclfile: Option<PathBuf>,
    /// The users of the `user` directives, if there are any.
    pub users: Option<UserList>,
    /// Whether a `user` directive is anywhere but in the main configuration file.
    pub has_users_elsewhere: bool,
    /// The renamed and disabled commands.
    pub renames: Renames,
    /// The server's parameters, in the order in which they are to be set.
    pub parameters: Vec<Parameter>,
    /// The directives that have no effect, with their values. Passwords are replaced by the empty string.
    pub ignored: BTreeMap<String, String>,
    /// Messages about directives whose effect an operator would miss.
    pub warnings: Vec<String>,
}

impl RedisConf {
    /// Reads a configuration. `stdin` is the text of standard input, or empty.
    ///
    /// # Errors
    /// Returns the first unreadable file or malformed line, or else every directive that is invalid, unknown or rejected.
    pub fn read(arguments: &Arguments, stdin: &[u8]) -> Result<RedisConf, Vec<Error>> {
        let directives = reader::read(arguments, stdin).map_err(|error| vec![error])?;
        let mut conf = RedisConf {
            dir: PathBuf::from("."),
            dbfilename: PathBuf::from("dump.rdb"),
            daemonize: false,
            notifies_systemd: false,
            pidfile: None,
            logfile: None,
            logs_json: false,
            unixsocket: None,
            unixsocketperm: None,
            replicaof: None,
            aclfile: None,
            users: None,
            has_users_elsewhere: false,
            renames: Renames::default(),
            parameters: Vec::new(),
            ignored: BTreeMap::new(),
            warnings: Vec::new(),
        };
        let mut errors = Vec::new();
        for (position, directive) in directives.iter().enumerate() {
            errors.extend(conf.apply(directive, &directives[position + 1..]).err());
        }
        // As in Redis, users are loaded after everything else.
        for user in directives.iter().filter(|directive| directive.name == "user") {
            errors.extend(conf.add_user(user).err());
            conf.has_users_elsewhere |=
                !matches!(&user.origin, Origin::File { path, .. } if Some(path) == arguments.file.as_ref());
        }
        if errors.is_empty() { Ok(conf) } else { Err(errors) }
    }

    /// Returns the last value of a parameter.
    pub fn parameter(&self, name: &str) -> Option<&Parameter> {
        self.parameters.iter().rfind(|parameter| parameter.directive.name == name)
    }

    /// Applies a directive as its row in the registry says. `later` has the directives that follow it.
    fn apply(&mut self, directive: &Directive, later: &[Directive]) -> Result<(), Error> {
        let setting = find_directive(&directive.name).ok_or_else(|| unknown(directive))?;
        if setting.is_server_parameter() {
            self.add_parameter(directive, setting)?;
        }
        match setting.conf {
            Some(Conf::Process) => self.apply_to_process(directive),
            Some(Conf::Tuning) => self.ignore(directive, setting),
            Some(Conf::Warning(unless, reason)) if !is_harmless(directive, unless, later)? => {
                self.warnings.push(directive.error(format_args!("has no effect: {reason}")).to_string());
                Ok(())
            }
            Some(Conf::Rejected(unless, reason)) if !is_harmless(directive, unless, later)? => {
                Err(directive.error(reason))
            }
            _ => Ok(()),
        }
    }

    fn apply_to_process(&mut self, directive: &Directive) -> Result<(), Error> {
        match directive.name.as_str() {
            "dir" => {
                self.dir.push(directive.path()?.ok_or_else(|| directive.error("must name a directory"))?)
            }
            "dbfilename" => self.dbfilename = file_name(directive)?,
            "daemonize" => self.daemonize = directive.switch()?,
            "supervised" => {
                let choices = [("no", false), ("upstart", false), ("systemd", true), ("auto", true)];
                self.notifies_systemd = directive.choice(&choices)?;
            }
            "pidfile" => self.pidfile = directive.path()?,
            "logfile" => self.logfile = directive.path()?,
            "log-format" => {
                self.logs_json = directive.choice(&[("json", true), ("legacy", false), ("logfmt", false)])?;
            }
            "unixsocket" => self.unixsocket = directive.path()?,
            "unixsocketperm" => self.unixsocketperm = mode(directive)?,
            "replicaof" | "slaveof" => {
                let [host, port] = directive.words()?[..] else {
                    return Err(directive.error("takes a host and a port, or `no one`"));
                };
                self.replicaof = RedisPrimary::parse(host, port).map_err(|reason| directive.error(reason))?;
            }
            "aclfile" => self.aclfile = directive.path()?,
            "rename-command" => {
                let [name, new_name] = &directive.args[..] else {
                    return Err(directive.error("takes a command and its new name, or \"\" to disable it"));
                };
                self.renames.rename(name, new_name).map_err(|reason| directive.error(reason))?;
            }
            "user" => {}
            _ => return Err(unknown(directive)),
        }
        Ok(())
    }

    fn add_parameter(&mut self, directive: &Directive, setting: &Setting) -> Result<(), Error> {
        let value = match setting.kind {
            Type::BindAddresses | Type::OutputLimits | Type::Words => {
                directive.words()?.join(" ").into_bytes()
            }
            // Each line adds rules to the earlier ones, and `save ""` removes them.
            Type::SaveRules => {
                let rules = directive.words()?.join(" ").into_bytes();
                if directive.words()?.len() % 2 == 1 {
                    return Err(directive.error("takes pairs of seconds and changes, or \"\""));
                }
                match self.parameter(setting.name) {
                    Some(earlier) if !earlier.value.is_empty() && !rules.is_empty() => {
                        [&earlier.value[..], &rules[..]].join(&b' ')
                    }
                    _ => rules,
                }
            }
            _ => directive.bytes()?.to_vec(),
        };
        self.parameters.push(Parameter { directive: directive.clone(), value });
        Ok(())
    }

    fn ignore(&mut self, directive: &Directive, setting: &Setting) -> Result<(), Error> {
        let value = if setting.kind == Type::Secret { String::new() } else { directive.words()?.join(" ") };
        self.ignored.insert(directive.name.clone(), value);
        Ok(())
    }
}

/// Returns true if an unsupported directive has one of the `harmless` values, or if one of the `later` directives replaces it.
fn is_harmless(directive: &Directive, harmless: Harmless, later: &[Directive]) -> Result<bool, Error> {
    let has_harmless_value = match harmless {
        Harmless::Never => return Ok(false),
        Harmless::File(prefixes) => {
            let path = directive.words()?.first().map(|path| path.to_ascii_lowercase()).unwrap_or_default();
            let file_name = path.rsplit('/').next().unwrap_or_default();
            return Ok(prefixes.iter().any(|prefix| file_name.starts_with(prefix)));
        }
        Harmless::No => !directive.switch()?,
        Harmless::Empty => directive.bytes()?.is_empty(),
        Harmless::Keyword(keyword) => directive.text()?.eq_ignore_ascii_case(keyword),
    };
    // `--cluster-enabled no` corrects a file's `cluster-enabled yes`.
    Ok(has_harmless_value || later.iter().any(|other| other.name == directive.name))
}

fn unknown(directive: &Directive) -> Error {
    if directive.origin != Origin::CommandLine && directive.name.contains(['=', ':']) {
        // What follows the separator may be a password.
        let name = directive.name.split(['=', ':']).next().unwrap_or_default();
        return Directive::new(name.as_bytes(), Vec::new(), directive.origin.clone())
            .error("a space must separate the name from its value");
    }
    directive.error("unknown directive")
}

fn file_name(directive: &Directive) -> Result<PathBuf, Error> {
    let name = directive.path()?.filter(|path| path.file_name().map(Path::new) == Some(path.as_path()));
    name.ok_or_else(|| directive.error("must be a file name, not a path; set the directory with dir"))
}

/// Parses octal permissions. 0 selects the default, as in Redis.
fn mode(directive: &Directive) -> Result<Option<u32>, Error> {
    let text = directive.text()?;
    let mode = u32::from_str_radix(text, 8).ok().filter(|mode| *mode <= 0o777);
    let mode =
        mode.ok_or_else(|| directive.error(format_args!("must be octal, from 0 to 777, got {text:?}")))?;
    Ok((mode != 0).then_some(mode))
}
