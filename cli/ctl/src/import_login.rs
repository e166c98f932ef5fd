//! The login with which an import writes keys.
//!
//! A standalone server's passwords protect its RESP ports, but not the admin API of an open cluster. An operator who administers
//! that without a token gets a temporary user, so an import works wherever `backup restore` does, whatever the ACL rules are.

use crate::session::Session;
use anyhow::anyhow;
use predis_cli_common::{failure::Failure, output, token};
use predis_client::{CallError, Client, Command, Config, Credentials, Reply};
use predis_proto::admin::{CreateUserRequest, NewToken, RemoveUserRequest, users_client::UsersClient};
use std::time::{Duration, Instant};

/// How long a node may take to learn of the new user.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(10);

const LOGIN_POLL: Duration = Duration::from_millis(50);

/// The client configuration of an import.
pub(crate) struct Login {
    pub(crate) config: Config,
    /// The user that was created for it. Only this process has its token.
    temporary_user: Option<String>,
}

impl Login {
    /// Uses the session's token, or no login if the default user may import, or else a temporary user.
    pub(crate) async fn open(session: &Session) -> Result<Login, Failure> {
        let target = &session.target;
        let config = Config { tls: target.tls.clone(), ..Config::new([target.addr.as_str()]) };
        let mut login = Login { config, temporary_user: None };
        if let Some(token) = target.token.clone() {
            login.config.credentials = Credentials::Token { user: None, token };
            return Ok(login);
        }
        let may_restore = Command::new("ACL").arguments(["DRYRUN", "default", "RESTORE", "", "0", ""]);
        if !login.is_denied(session, &may_restore).await {
            return Ok(login);
        }
        let token =
            token::draw().map_err(|error| Failure::failed(anyhow!("cannot generate a token: {error}")))?;
        let sha256 = token.digest().to_string();
        let name = format!("import-{}", &sha256[..8]);
        let user = CreateUserRequest {
            name: name.clone(),
            tenant: "default".to_owned(),
            role: "admin".to_owned(),
            tokens: vec![NewToken { id: "import".to_owned(), sha256, expires_at_ms: None }],
        };
        let created = UsersClient::new(session.channel.clone()).create(user).await;
        created.map_err(|status| session.failure(&status))?;
        login = Login { config: login.config.token(&name, token), temporary_user: Some(name) };
        // If the login keeps failing, the import reports why.
        let deadline = Instant::now() + LOGIN_TIMEOUT;
        while login.is_denied(session, &Command::new("DBSIZE")).await && Instant::now() < deadline {
            tokio::time::sleep(LOGIN_POLL).await;
        }
        Ok(login)
    }

    /// Returns true if the reply to `command` is a denial. Other failures are left for the import to report.
    async fn is_denied(&self, session: &Session, command: &Command) -> bool {
        let connected = Client::connect_mapped(self.config.clone(), session.target.address_map.clone()).await;
        match async { connected?.call(command).await }.await {
            // ACL DRYRUN gives its reason as a string.
            Ok(Reply::Bulk(_)) | Err(CallError::Auth(_)) => true,
            Err(CallError::Server(line)) => line.starts_with("NOPERM"),
            _ => false,
        }
    }

    /// Removes the temporary user, if there is one.
    pub(crate) async fn close(self, session: &Session) {
        let Some(name) = self.temporary_user else { return };
        let request = RemoveUserRequest { name: name.clone() };
        if UsersClient::new(session.channel.clone()).remove(request).await.is_err() {
            output::say(format!("note: the temporary user remains; run `predis ctl users remove {name}`"));
        }
    }
}
