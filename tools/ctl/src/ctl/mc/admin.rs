//! `mc admin`. The commands use MinIO's admin protocol, so that the node interprets policies and names
//! exactly as it does for the real `mc`.

use super::alias::resolve;
use super::arguments::Arguments;
use super::refused;
use super::remote::{tolerate, with_retries};
use crate::ctl::{CtlError, read_text};
use buckets_client::{AdminClient, AdminClientError, Credentials};
use buckets_s3_services::{decrypt_minio_answer, encrypt_minio_request};
use buckets_text::date::parse_rfc3339;
use buckets_text::text_file;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::path::Path;
use uuid::Uuid;

struct Server(AdminClient);

impl Server {
    fn from_arguments(arguments: &Arguments) -> Result<Server, CtlError> {
        Ok(Server(resolve(arguments, &arguments.operands[0])?.client))
    }

    fn send(
        &self,
        method: &str,
        request: &str,
        query: &[(&str, &str)],
        body: &[u8],
    ) -> Result<Vec<u8>, AdminClientError> {
        with_retries(|| self.0.send(method, &format!("/minio/admin/v3/{request}"), query, body))
    }

    fn read(&self, request: &str, query: &[(&str, &str)]) -> Result<Value, AdminClientError> {
        let answer = self.send("GET", request, query, b"")?;
        serde_json::from_slice(&answer).map_err(|error| self.0.answer(error.to_string()))
    }

    fn encrypt(&self, body: &Value) -> Vec<u8> {
        let salt = Sha256::digest(Uuid::new_v4().as_bytes()).into();
        encrypt_minio_request(body.to_string().as_bytes(), &self.0.credentials().secret_key, salt)
    }

    fn decrypt(&self, answer: &[u8]) -> Option<Value> {
        serde_json::from_slice(&decrypt_minio_answer(answer, &self.0.credentials().secret_key)?).ok()
    }
}

pub(super) fn add_user(arguments: &Arguments) -> Result<(), CtlError> {
    let server = Server::from_arguments(arguments)?;
    let Credentials { access_key, secret_key } = arguments.credentials(1)?;
    let body = server.encrypt(&json!({ "secretKey": secret_key, "status": "enabled" }));
    server.send("PUT", "add-user", &[("accessKey", access_key.as_str())], &body)?;
    arguments.show(&[format!("Added user `{access_key}` successfully.")], json!({ "accessKey": access_key }));
    Ok(())
}

pub(super) fn show_user(arguments: &Arguments) -> Result<(), CtlError> {
    let server = Server::from_arguments(arguments)?;
    let name = arguments.operands[1].as_str();
    let user = server.read("user-info", &[("accessKey", name)])?;
    let status = user["status"].as_str().unwrap_or_default();
    let policies = user["policyName"].as_str().unwrap_or_default();
    let groups: Vec<&str> =
        user["memberOf"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
    let mut fields = json!({ "accessKey": name, "userStatus": status });
    if !policies.is_empty() {
        fields["policyName"] = policies.into();
    }
    if !groups.is_empty() {
        let described: Result<Vec<Value>, _> =
            groups.iter().map(|group| describe_group(&server, group)).collect();
        fields["memberOf"] = described?.into();
    }
    let lines = [
        format!("AccessKey: {name}"),
        format!("Status: {status}"),
        format!("PolicyName: {policies}"),
        format!("MemberOf: [{}]", groups.join(" ")),
    ];
    arguments.show(&lines, fields);
    Ok(())
}

fn describe_group(server: &Server, name: &str) -> Result<Value, AdminClientError> {
    let group = server.read("group", &[("group", name)])?;
    Ok(match group["policy"].as_str() {
        None | Some("") => json!({ "name": name }),
        Some(policies) => json!({ "name": name, "policies": Vec::from_iter(policies.split(',')) }),
    })
}

pub(super) fn add_service_account(arguments: &Arguments) -> Result<(), CtlError> {
    let server = Server::from_arguments(arguments)?;
    let expiration = arguments.value("expiry").map(expiration).transpose()?;
    let mut request = json!({
        "targetUser": arguments.operands[1],
        "accessKey": arguments.value("access-key"),
        "secretKey": arguments.value("secret-key"),
        "name": arguments.value("name"),
        "description": arguments.value("description"),
        "expiration": expiration,
    });
    if let Some(file) = arguments.value("policy") {
        request["policy"] = limiting_policy(file)?;
    }
    let answer = server.send("PUT", "add-service-account", &[], &server.encrypt(&request))?;
    let answer = server.decrypt(&answer).unwrap_or_default();
    let key = |name: &str| {
        answer["credentials"][name].as_str().ok_or_else(|| server.0.answer("it has no keys".to_owned()))
    };
    let access_key = key("accessKey")?;
    let secret_key = key("secretKey")?;
    let lines = [
        format!("Access Key: {access_key}"),
        format!("Secret Key: {secret_key}"),
        format!("Expiration: {}", expiration.as_deref().unwrap_or("no-expiry")),
    ];
    arguments.show(&lines, json!({ "accessKey": access_key, "secretKey": secret_key }));
    Ok(())
}

/// Completes a date or a partial timestamp to a full RFC 3339 timestamp.
fn expiration(text: &str) -> Result<String, CtlError> {
    let mut completed = ["", "Z", ":00Z", "T00:00:00Z"].into_iter().map(|end| format!("{text}{end}"));
    // jiff also reads a time without seconds, which RFC 3339 does not allow.
    let is_complete = |time: &str| parse_rfc3339(time).is_some() && time.get(16..17) == Some(":");
    let found = completed.find(|time| is_complete(time));
    found.ok_or_else(|| {
        refused(format!("`{text}` is not an expiry; write 2030-01-31 or 2030-01-31T12:00:00Z"))
    })
}

/// Reads the policy that restricts a service account. A policy without statements is rejected, because it
/// would give the key all permissions of its user.
fn limiting_policy(file: &str) -> Result<Value, CtlError> {
    let policy: Value = text_file::json::parse(&read_policy(file)?)
        .map_err(|error| refused(format!("the policy in {file} cannot be used: {error}")))?;
    if policy["Statement"].is_null() || policy["Statement"] == json!([]) {
        Err(refused(format!("the policy in {file} has no statement")))
    } else {
        Ok(policy)
    }
}

fn read_policy(file: &str) -> Result<String, CtlError> {
    read_text(Path::new(file))
        .map_err(|error| refused(format!("the policy cannot be read from {file}: {error}")))
}

pub(super) fn create_policy(arguments: &Arguments) -> Result<(), CtlError> {
    let name = arguments.operands[1].as_str();
    let text = read_policy(&arguments.operands[2])?;
    Server::from_arguments(arguments)?.send(
        "PUT",
        "add-canned-policy",
        &[("name", name)],
        text.as_bytes(),
    )?;
    arguments.show(&[format!("Created policy `{name}` successfully.")], json!({ "policy": name }));
    Ok(())
}

pub(super) fn attach_policies(arguments: &Arguments) -> Result<(), CtlError> {
    let (field, label, holder) = match (arguments.value("user"), arguments.value("group")) {
        (Some(user), None) => ("user", "User", user),
        (None, Some(group)) => ("group", "Group", group),
        _ => return Err(refused("give either --user or --group")),
    };
    let server = Server::from_arguments(arguments)?;
    let policies = &arguments.operands[1..];
    let body = server.encrypt(&json!({ "policies": policies, field: holder }));
    tolerate(
        "XMinioAdminPolicyChangeAlreadyApplied",
        server.send("POST", "idp/builtin/policy/attach", &[], &body),
    )?;
    let lines = [format!("Attached Policies: [{}]", policies.join(" ")), format!("To {label}: {holder}")];
    arguments.show(&lines, json!({ "policiesAttached": policies, field: holder }));
    Ok(())
}
