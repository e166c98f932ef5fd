//! `redis-cli` and `valkey-cli` in the container image, which are links to `predis`.
//!
//! They do what health checks, scripts and a quick look need: they execute one command, or each line of standard input. Their
//! output and exit status are those of Redis's program.

mod display;
mod options;

use anyhow::{Context, anyhow, bail};
use bytes::Bytes;
use clap::Parser;
use options::Options;
use predis_cli_common::{output, runtime};
use predis_io::{BoxedStream, RespClient};
use predis_resp::{ClientError, Reply, split_inline};
use std::ffi::OsString;
use std::io::{self, BufRead, IsTerminal, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::{path::Path, process::ExitCode, time::Duration};
use tokio::net::{TcpStream, UnixStream};

const PROGRAM_NAMES: [&str; 2] = ["redis-cli", "valkey-cli"];

/// The commands after which the server keeps sending.
const STREAMING_COMMANDS: [&str; 4] = ["monitor", "psubscribe", "ssubscribe", "subscribe"];

/// Returns the command line of `redis-cli` if that is the name of the program, or the container's command.
pub(crate) fn arguments(args: &[OsString]) -> Option<&[OsString]> {
    let is_ours = |arg: &OsString| {
        Path::new(arg).file_name().is_some_and(|name| PROGRAM_NAMES.iter().any(|known| name == *known))
    };
    args.iter().take(2).position(is_ours).map(|position| &args[position..])
}

/// Runs the program. `args` begins with its name.
pub(crate) fn run(args: &[OsString]) -> ExitCode {
    let options = match Options::try_parse_from(args) {
        Ok(options) => options,
        Err(error) => {
            let _ = error.print();
            // Docker reserves the status 2, which a usage error would otherwise have.
            return ExitCode::from(u8::from(error.use_stderr()));
        }
    };
    let result = runtime::block_on(run_session(&options)).unwrap_or_else(|failure| Err(anyhow!("{failure}")));
    result.map_or_else(
        |error| {
            output::say(format_args!("{error:#}"));
            ExitCode::FAILURE
        },
        |()| ExitCode::SUCCESS,
    )
}

async fn run_session(options: &Options) -> anyhow::Result<()> {
    if options.password.is_some() && !options.no_auth_warning {
        output::say(
            "Warning: Using a password with '-a' option on the command line interface may not be safe.",
        );
    }
    let mut connection = Connection::open(options).await?;
    connection.prepare(options).await?;
    if !options.command.is_empty() {
        let mut words: Vec<Bytes> =
            options.command.iter().map(|word| Bytes::copy_from_slice(word.as_bytes())).collect();
        if options.reads_last_argument {
            let mut last = Vec::new();
            io::stdin().read_to_end(&mut last)?;
            words.push(last.into());
        }
        return connection.execute(&words, options).await;
    }

    let mut lines = io::stdin().lock().split(b'\n');
    loop {
        if io::stdin().is_terminal() {
            print(format!("{}> ", options.address()).as_bytes())?;
        }
        let Some(line) = lines.next().transpose()? else { return Ok(()) };
        match split_inline(&line.into()).as_deref() {
            Err(_) => print(b"Invalid argument(s)\n")?,
            Ok([]) => {}
            Ok([word]) if word.eq_ignore_ascii_case(b"quit") || word.eq_ignore_ascii_case(b"exit") => {
                return Ok(());
            }
            Ok(words) => connection.execute(words, options).await?,
        }
    }
}

fn print(bytes: &[u8]) -> io::Result<()> {
    let mut out = io::stdout().lock();
    out.write_all(bytes).and_then(|()| out.flush())
}

struct Connection(RespClient);

impl Connection {
    async fn open(options: &Options) -> anyhow::Result<Connection> {
        let tls = options.tls()?;
        let connect = async {
            let stream: BoxedStream = match &options.socket {
                Some(path) => Box::new(UnixStream::connect(path).await?),
                None => Box::new(TcpStream::connect((options.host.as_str(), options.port)).await?),
            };
            let name = format!("{}:{}", options.sni.as_ref().unwrap_or(&options.host), options.port);
            match &tls {
                Some(tls) => tls.handshake(&name, stream).await.map_err(anyhow::Error::msg),
                None => Ok(stream),
            }
        };
        let timeout =
            Duration::try_from_secs_f64(options.timeout_s).ok().filter(|timeout| !timeout.is_zero());
        let connected = tokio::time::timeout(timeout.unwrap_or(Duration::MAX), connect).await;
        let stream = connected.unwrap_or_else(|_| Err(anyhow!("Connection timed out")));
        let stream =
            stream.with_context(|| format!("Could not connect to Redis at {}", options.address()))?;
        Ok(Connection(RespClient::new(stream)))
    }

    /// Authenticates, and selects the database and the protocol. As in Redis, a wrong password only gets a message, so that the
    /// command shows its own error.
    async fn prepare(&mut self, options: &Options) -> anyhow::Result<()> {
        if let Some(password) = options.password() {
            let mut words = vec![&b"AUTH"[..]];
            words.extend(options.user.as_ref().map(String::as_bytes));
            words.push(password.as_bytes());
            if let Reply::Error(error) = self.call(&words).await? {
                output::say(format_args!("AUTH failed: {error}"));
                return Ok(());
            }
        }
        // A command must not run in another database than the one that was asked for.
        if options.database != 0
            && let Reply::Error(error) = self.call(&["SELECT", &options.database.to_string()]).await?
        {
            bail!("SELECT {} failed: {error}", options.database);
        }
        if options.uses_resp3
            && let Reply::Error(error) = self.call(&["HELLO", "3"]).await?
        {
            output::say(format_args!("HELLO 3 failed: {error}"));
        }
        Ok(())
    }

    /// Executes a command and prints its reply, and then whatever a subscription delivers.
    async fn execute(&mut self, words: &[Bytes], options: &Options) -> anyhow::Result<()> {
        let is = |name: &str| words[0].eq_ignore_ascii_case(name.as_bytes());
        let mut reply = match self.call(words).await {
            Err(_) if is("shutdown") => return Ok(()),
            reply => reply?,
        };
        let is_raw = options.is_raw() || is("info");
        loop {
            if let (Reply::Error(error), true) = (&reply, options.fails_on_error) {
                bail!("{error}");
            }
            print(&if is_raw { display::raw(&reply) } else { display::annotated(&reply) })?;
            if reply.is_error() || !STREAMING_COMMANDS.into_iter().any(is) {
                return Ok(());
            }
            reply = self.0.reply().await.map_err(failure)?;
        }
    }

    async fn call<A: AsRef<[u8]>>(&mut self, words: &[A]) -> anyhow::Result<Reply> {
        self.0.call(words).await.map_err(failure)
    }
}

fn failure(error: ClientError) -> anyhow::Error {
    match error {
        ClientError::Closed => anyhow!("Error: Server closed the connection"),
        error => anyhow!(error).context("Error"),
    }
}
