//! `mc ilm tier`: remote tiers.
//!
//! What must hold: a tier is listed as it was added, but without its secrets.

use super::answer::{Answer, CONFLICT, INVALID_ARGUMENT, MinioResult, NO_SUCH_TIER, TIER_EXISTS};
use super::encrypted_body;
use crate::admin::check_deployment;
use crate::admin::remotes::{TierAddress, TierAsWritten, change, parse_with_keys};
use crate::remotes;
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};
use buckets_admin_api::{RemoteChange, RemoteInfo, RemoteKeys, RemoteKind, RemoteLocation, RemoteService};
use buckets_policy::Action;
use buckets_s3_core::protocol::s3::error::{Code, S3Error};
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::request_body::RequestBody;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// The path prefix of requests about one tier. The tier's name follows it.
pub(super) const PREFIX: &str = "tier/";

/// The placeholder that replaces secrets in responses. Terraform reports no change only if it sees exactly
/// this text.
const REDACTED: &str = "REDACTED";

/// The default endpoints that `mc` sends if the user specifies no endpoint.
const PUBLIC_ENDPOINTS: [&str; 3] =
    ["https://s3.amazonaws.com", "http://blob.core.windows.net", "https://storage.googleapis.com"];

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct NewTier {
    name: String,
    r#type: String,
    #[serde(rename = "S3", alias = "MinIO", alias = "Azure", alias = "GCS")]
    store: TierStore,
}

/// The remote store of a new tier, with the fields of all tier types. Missing fields default to empty values.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct TierStore {
    endpoint: String,
    bucket: String,
    prefix: String,
    region: String,
    storage_class: String,
    account_name: String,
    #[serde(flatten)]
    keys: TierKeys,
}

/// The credentials of a tier. The serde names are used when a tier is added, and the aliases when it is
/// updated.
#[derive(Default, Deserialize)]
#[serde(default)]
struct TierKeys {
    #[serde(rename = "AccessKey", alias = "access")]
    access_key: String,
    #[serde(rename = "SecretKey", alias = "AccountKey", alias = "secret")]
    secret_key: String,
    #[serde(rename = "AWSRole", alias = "awsrole")]
    uses_role: bool,
    #[serde(rename = "AWSRoleARN", alias = "awsroleARN")]
    role_arn: String,
    #[serde(rename = "SPAuth", alias = "azSP")]
    principal: ServicePrincipal,
    /// Google's key file in Base64.
    #[serde(rename = "Creds", alias = "creds")]
    key_file: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ServicePrincipal {
    #[serde(rename = "TenantID")]
    tenant_id: String,
    #[serde(rename = "ClientID")]
    client_id: String,
    #[serde(rename = "ClientSecret")]
    client_secret: String,
}

impl TierKeys {
    fn for_service(self, service: RemoteService) -> MinioResult<RemoteKeys> {
        let TierKeys { access_key, secret_key, uses_role, role_arn, principal, key_file } = self;
        Ok(match service {
            RemoteService::S3 if !role_arn.is_empty() => {
                return Err(INVALID_ARGUMENT.with_message(
                    "Set AWS_ROLE_ARN and AWS_WEB_IDENTITY_TOKEN_FILE in the environment of each node, and use --use-aws-role.",
                ));
            }
            RemoteService::S3 if uses_role => RemoteKeys::Environment,
            RemoteService::S3 => RemoteKeys::AccessKey { access_key, secret_key },
            RemoteService::Azure if principal.client_id.is_empty() => {
                RemoteKeys::AccountKey { key: secret_key }
            }
            RemoteService::Azure => {
                let ServicePrincipal { tenant_id, client_id, client_secret } = principal;
                RemoteKeys::ServicePrincipal { tenant_id, client_id, client_secret }
            }
            RemoteService::Volume => return Err(INVALID_ARGUMENT.with_message("A volume is no tier.")),
            RemoteService::Gcs => {
                let bytes = URL_SAFE.decode(&key_file).or_else(|_| STANDARD.decode(&key_file)).ok();
                let json = bytes.and_then(|bytes| String::from_utf8(bytes).ok());
                RemoteKeys::ServiceAccount {
                    json: json.ok_or_else(|| {
                        INVALID_ARGUMENT.with_message("The credentials are not text in Base64.")
                    })?,
                }
            }
        })
    }
}

pub(super) async fn add(call: &Call<'_>, body: &mut RequestBody<'_>) -> MinioResult {
    let NewTier { name, r#type, store } = read(call, body).await?;
    let service = match r#type.as_str() {
        "s3" | "minio" => RemoteService::S3,
        "azure" => RemoteService::Azure,
        "gcs" => RemoteService::Gcs,
        _ => return Err(INVALID_ARGUMENT.with_message("The type of a tier is s3, minio, azure or gcs.")),
    };
    if call.options.is_as_minio() && call.store.is_tier(&name) {
        return Err(TIER_EXISTS.with_message("Specified remote tier already exists"));
    }
    let as_written = TierAsWritten { r#type, endpoint: store.endpoint.clone(), prefix: store.prefix.clone() };
    let location = RemoteLocation {
        service,
        endpoint: Some(store.endpoint)
            .filter(|endpoint| !PUBLIC_ENDPOINTS.contains(&endpoint.trim_end_matches('/'))),
        region: Some(store.region),
        account: Some(store.account_name),
        bucket: store.bucket,
        prefix: store.prefix,
        storage_class: Some(store.storage_class),
    };
    let keys = store.keys.for_service(service)?;
    change(call, RemoteChange::AddTier { name, location, keys }, Some(as_written)).await?;
    Ok(Answer::NoContent)
}

pub(super) async fn update(call: &Call<'_>, body: &mut RequestBody<'_>, name: &str) -> MinioResult {
    let keys: TierKeys = read(call, body).await?;
    let (_, address) = call.store.address_of_tier(name).await?;
    let service = RemoteLocation::from_address(&address).unwrap_or_default().service;
    make(call, RemoteChange::SetTierKeys { name: name.to_owned(), keys: keys.for_service(service)? }).await
}

/// Removes a tier. A tier that holds data which is still needed is not removed, even with `force`.
pub(super) async fn remove(call: &Call<'_>, name: &str) -> MinioResult {
    check_deployment(call, Action::SetTier)?;
    if call.options.is_as_minio() && !call.store.is_tier(name) {
        return Ok(Answer::NoContent);
    }
    let name = name.to_owned();
    match call.query("force") {
        Some("true") => make(call, RemoteChange::AbandonTier { name }).await,
        _ => make(call, RemoteChange::RemoveTier { name }).await,
    }
}

pub(super) async fn list(call: &Call<'_>) -> MinioResult {
    let describe = |RemoteInfo { name, location, .. }| {
        let location: RemoteLocation = location?;
        let TierAsWritten { r#type, endpoint, prefix } = as_written(call, &name, &location);
        let field = match location.service {
            RemoteService::S3 if r#type == "minio" => "MinIO",
            RemoteService::S3 => "S3",
            RemoteService::Azure => "Azure",
            RemoteService::Gcs => "GCS",
            RemoteService::Volume => return None,
        };
        let mut store = json!({
            "Endpoint": endpoint, "AccountName": location.account, "Bucket": location.bucket, "Prefix": prefix,
            "Region": location.region, "StorageClass": location.storage_class,
        });
        let keys = call.store.access_of_tier(&name).and_then(|access| RemoteKeys::from_text(&access.keys));
        add_keys(&mut store, keys.unwrap_or_default());
        Some(json!({ "Version": "v1", "Type": r#type, "Name": name, field: store }))
    };
    Ok(Answer::json(&tiers(call).await?.into_iter().filter_map(describe).collect::<Vec<Value>>()))
}

/// Returns a tier's type, endpoint and prefix as the MinIO client wrote them. For a tier that was added by
/// other means, they are derived from its location.
fn as_written(call: &Call<'_>, name: &str, location: &RemoteLocation) -> TierAsWritten {
    let stored =
        || serde_json::from_str::<TierAddress>(&call.store.access_of_tier(name)?.address).ok()?.as_written;
    stored().unwrap_or_else(|| TierAsWritten {
        r#type: location.service.to_string(),
        endpoint: location.endpoint.clone().unwrap_or_default(),
        prefix: location.prefix.clone(),
    })
}

/// Adds the identity that accesses the remote store to the JSON in `store`. Secrets are redacted.
fn add_keys(store: &mut Value, keys: RemoteKeys) {
    match keys {
        RemoteKeys::AccessKey { access_key, .. } => {
            store["AccessKey"] = access_key.into();
            store["SecretKey"] = REDACTED.into();
        }
        RemoteKeys::Environment => store["AWSRole"] = true.into(),
        RemoteKeys::AccountKey { .. } => store["AccountKey"] = REDACTED.into(),
        RemoteKeys::ServicePrincipal { tenant_id, client_id, .. } => {
            store["SPAuth"] =
                json!({ "TenantID": tenant_id, "ClientID": client_id, "ClientSecret": REDACTED });
        }
        RemoteKeys::ServiceAccount { .. } => store["Creds"] = REDACTED.into(),
        RemoteKeys::Anonymous | RemoteKeys::Sas { .. } => {}
    }
}

/// Reports the usage of each tier. A pack of small objects counts as one object.
pub(super) async fn usage(call: &Call<'_>) -> MinioResult {
    let describe = |RemoteInfo { name, location, usage, .. }: RemoteInfo| {
        let usage =
            usage.ok_or_else(|| Code::ServiceUnavailable.with_message("Some partitions do not answer."))?;
        let stats =
            json!({ "totalSize": usage.bytes, "numVersions": usage.bodies, "numObjects": usage.bodies });
        let written = as_written(call, &name, &location.unwrap_or_default());
        Ok(json!({ "Name": name, "Type": written.r#type, "Stats": stats }))
    };
    Ok(Answer::json(&tiers(call).await?.into_iter().map(describe).collect::<Result<Vec<Value>, S3Error>>()?))
}

pub(super) async fn check(call: &Call<'_>, name: &str) -> MinioResult {
    match tiers(call).await?.into_iter().find(|tier| tier.name == name) {
        None => Err(NO_SUCH_TIER.with_message(format!("There is no tier {name}."))),
        Some(RemoteInfo { failure: Some(cause), .. }) => {
            Err(CONFLICT.with_message(format!("The tier {name} cannot be used: {cause}")))
        }
        Some(_) => Ok(Answer::NoContent),
    }
}

async fn tiers(call: &Call<'_>) -> MinioResult<Vec<RemoteInfo>> {
    check_deployment(call, Action::ListTier)?;
    Ok(remotes::list(&call.store)
        .await
        .into_iter()
        .filter(|remote| remote.kind == RemoteKind::Tier)
        .collect())
}

async fn read<T: DeserializeOwned>(call: &Call<'_>, body: &mut RequestBody<'_>) -> MinioResult<T> {
    check_deployment(call, Action::SetTier)?;
    Ok(parse_with_keys(&encrypted_body::read(call, body).await?.0)?)
}

async fn make(call: &Call<'_>, request: RemoteChange) -> MinioResult {
    change(call, request, None).await?;
    Ok(Answer::NoContent)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_principal_is_shown_without_its_secret() {
        let principal = json!({ "TenantID": "tenant", "ClientID": "client", "ClientSecret": "hidden" });
        let new = json!({ "Name": "COLD", "Type": "azure", "Azure": { "SPAuth": principal } });
        let new: NewTier = serde_json::from_value(new).unwrap();
        let update: TierKeys = serde_json::from_value(json!({ "azSP": principal })).unwrap();
        for keys in [new.store.keys, update] {
            let keys = keys.for_service(RemoteService::Azure).unwrap();
            assert!(
                matches!(&keys, RemoteKeys::ServicePrincipal { client_secret, .. } if client_secret == "hidden")
            );
            let mut shown = json!({});
            add_keys(&mut shown, keys);
            let expected = json!({ "TenantID": "tenant", "ClientID": "client", "ClientSecret": "REDACTED" });
            assert_eq!(shown, json!({ "SPAuth": expected }));
        }
    }

    #[test]
    fn the_key_file_of_google_is_read_in_both_encodings() {
        let json = "{\"key\":\"???>>>\"}".to_owned();
        let new = json!({ "Name": "COLD", "Type": "gcs", "GCS": { "Bucket": "b", "Creds": URL_SAFE.encode(&json) } });
        let new: NewTier = serde_json::from_value(new).unwrap();
        let update: TierKeys = serde_json::from_value(json!({ "creds": STANDARD.encode(&json) })).unwrap();
        for keys in [new.store.keys, update] {
            assert_eq!(
                keys.for_service(RemoteService::Gcs).unwrap(),
                RemoteKeys::ServiceAccount { json: json.clone() }
            );
        }
    }
}
