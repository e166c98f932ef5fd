//! Creates a deployment's users in its cluster, and makes the cluster accept the trainer's models.
//!
//! What an operator has revoked or changed since stays that way: a token is only added for a new user, or by a rotation.

use crate::secrets::{Token, Tokens};
use predis_client::AdminChannel;
use predis_proto::admin::{
    AddTokenRequest, CreateUserRequest, GetConfigRequest, ListModelsRequest, ListUsersRequest, NewToken,
    RevokeTokenRequest, SetConfigRequest, User, config_client::ConfigClient, models_client::ModelsClient,
    users_client::UsersClient,
};
use predis_types::{TokenDigest, limits::MAX_TOKENS};
use serde::Deserialize;
use std::collections::BTreeSet;
use tonic::{Code, Status};

/// The cluster setting that lists the public keys whose models the nodes accept, and its value for any key.
const MODEL_SIGNERS: &str = "model-signers";
const ANY_SIGNER: &str = "any";

/// The limit on the reply that lists the models, which includes their documents.
const MAX_MODELS_BYTES: usize = 256 << 20;

/// Brings the cluster's users up to date. Tokens that a rotation replaces expire at `overlap_ends_ms`.
pub(crate) async fn synchronize(
    admin: &AdminChannel,
    tokens: &Tokens,
    overlap_ends_ms: u64,
) -> Result<(), Status> {
    let mut client = UsersClient::new(admin.clone());
    let users = client.list(ListUsersRequest::default()).await?.into_inner().users;
    for (name, wanted) in &tokens.0 {
        let name = name.to_string();
        let existing = users.iter().find(|user| user.name == name);
        // This comes first, so that a run that is interrupted in between still sees a new user.
        if let Some(signer) = &wanted.model_signer {
            trust_signer(admin, signer, existing.is_none()).await?;
        }
        match existing {
            Some(user) => add_token(&mut client, user, wanted, overlap_ends_ms).await?,
            None => {
                let request = CreateUserRequest {
                    name,
                    tenant: "default".to_owned(),
                    role: wanted.role.clone(),
                    tokens: vec![new_token(wanted)],
                };
                client.create(request).await?;
            }
        }
    }
    Ok(())
}

fn new_token(wanted: &Token) -> NewToken {
    let sha256 = TokenDigest::of(wanted.token.as_bytes()).to_string();
    NewToken { id: format!("deploy-{sha256:.8}"), sha256, expires_at_ms: None }
}

async fn add_token(
    client: &mut UsersClient<AdminChannel>,
    user: &User,
    wanted: &Token,
    overlap_ends_ms: u64,
) -> Result<(), Status> {
    let token = new_token(wanted);
    let is_due = wanted.previous.is_some() || wanted.is_new;
    if !is_due || user.tokens.iter().any(|existing| existing.id == token.id) {
        return Ok(());
    }
    // After many rotations within one overlap, the oldest replaced token has to make room.
    let replaced = user.tokens.iter().filter(|existing| existing.expires_at_ms.is_some());
    if user.tokens.len() >= MAX_TOKENS
        && let Some(oldest) = replaced.min_by_key(|existing| existing.created_at_ms)
    {
        client.revoke_token(RevokeTokenRequest { user: user.name.clone(), id: oldest.id.clone() }).await?;
    }
    // An operator may have created a user of this name before the deployment had one. Its tokens stay valid.
    let others_expire_at_ms = (!wanted.is_new).then_some(overlap_ends_ms);
    let request = AddTokenRequest { user: user.name.clone(), token: Some(token), others_expire_at_ms };
    match client.add_token(request).await {
        // The cluster was bootstrapped with this token.
        Err(status) if status.code() == Code::AlreadyExists => Ok(()),
        added => added.map(drop),
    }
}

async fn trust_signer(admin: &AdminChannel, signer: &str, is_new_user: bool) -> Result<(), Status> {
    #[derive(Deserialize)]
    struct Document {
        signer: String,
    }

    let mut config = ConfigClient::new(admin.clone());
    let settings = config.get(GetConfigRequest {}).await?.into_inner().settings;
    let Some(setting) = settings.iter().find(|setting| setting.name == MODEL_SIGNERS) else { return Ok(()) };
    let mut models = ModelsClient::new(admin.clone()).max_decoding_message_size(MAX_MODELS_BYTES);
    let models = models.list(ListModelsRequest {}).await?.into_inner().models;
    let documents = models.iter().filter_map(|model| serde_json::from_str::<Document>(&model.document).ok());
    let in_use = documents.map(|document| document.signer).collect();
    if let Some(value) = updated_signers(&setting.value, signer, in_use, is_new_user) {
        config.set(SetConfigRequest { name: MODEL_SIGNERS.to_owned(), value: Some(value) }).await?;
    }
    Ok(())
}

/// Returns the value of `model-signers` that accepts `signer`, or `None` if the current value should stay.
///
/// `any` is narrowed only when the trainer's user is created, because later it is an operator's choice. The signers of the
/// models that the cluster already has stay trusted, or the nodes would stop using those models.
fn updated_signers(
    current: &str,
    signer: &str,
    mut in_use: BTreeSet<String>,
    is_new_user: bool,
) -> Option<String> {
    if current == ANY_SIGNER {
        in_use.insert(signer.to_owned());
        return is_new_user.then(|| Vec::from_iter(in_use).join(","));
    }
    let is_listed = current.split(',').any(|listed| listed.trim() == signer);
    (!is_listed).then(|| format!("{current},{signer}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_trainer_narrows_the_signers_and_keeps_existing_models_valid() {
        assert_eq!(updated_signers("any", "bb", BTreeSet::new(), true).unwrap(), "bb");
        assert_eq!(updated_signers("any", "bb", ["aa".to_owned()].into(), true).unwrap(), "aa,bb");
    }

    #[test]
    fn an_operators_choice_is_kept() {
        assert_eq!(updated_signers("any", "bb", BTreeSet::new(), false), None);
        assert_eq!(updated_signers("aa, bb", "bb", BTreeSet::new(), true), None);
        assert_eq!(updated_signers("aa", "bb", ["cc".to_owned()].into(), false).unwrap(), "aa,bb");
    }
}
