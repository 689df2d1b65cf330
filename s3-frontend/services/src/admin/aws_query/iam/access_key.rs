//! The access keys of users, and of the account's root user.

use super::page::Page;
use super::{Iam, key_details};
use crate::admin::aws_query::error::{QueryError, QueryResult};
use crate::admin::key_state;
use buckets_identity::{AccessKey, Account, access_key_record, get, person};
use buckets_s3_core::protocol::s3::xml::writer::XmlWriter;

pub(super) async fn create(iam: &Iam<'_>, xml: &mut XmlWriter) -> QueryResult<()> {
    let user = iam.user_or_caller()?;
    iam.call.check_may_create_key(user.is_none())?;
    let new = key_details::new_key(iam)?;
    let (access_key, secret_key) = iam.change(|edit| edit.create_key(iam.account, user, new.clone())).await?;
    xml.open("AccessKey");
    write(xml, user, &access_key, "Active");
    xml.text("SecretAccessKey", &secret_key);
    xml.date("CreateDate", iam.call.context.unix_ms);
    key_details::confirm(iam, xml);
    xml.close("AccessKey");
    Ok(())
}

pub(super) fn list(iam: &Iam<'_>, xml: &mut XmlWriter) -> QueryResult<()> {
    let user = iam.user_or_caller()?;
    let keys = match user {
        Some(name) => iam.user(name)?.keys,
        None => get::<Account>(&iam.records, iam.account).unwrap_or_default().keys,
    };
    let keys = keys.iter().filter_map(|name| Some((name.as_str(), get::<AccessKey>(&iam.records, name)?)));
    let now_unix_ms = iam.call.context.unix_ms;
    Page::read(iam.parameters)?.write(xml, "AccessKeyMetadata", keys, |xml, access_key, key| {
        let status = match key {
            AccessKey { is_disabled: true, .. } => "Inactive",
            AccessKey { expires_unix_ms: Some(end), .. } if end <= now_unix_ms => "Expired",
            _ => "Active",
        };
        write(xml, user, access_key, status);
        xml.date("CreateDate", key.created_unix_ms);
        key_details::write(iam, xml, &key);
    });
    Ok(())
}

pub(super) async fn update(iam: &Iam<'_>) -> QueryResult<()> {
    let (access_key, key) = own_key(iam)?;
    let is_disabled = match iam.required("Status")? {
        "Active" => false,
        "Inactive" => true,
        status => {
            return Err(QueryError::invalid(format!("Status is Active or Inactive (found {status:?}).")));
        }
    };
    iam.change(|edit| {
        edit.check_key_owner(access_key, &key)?;
        key_state::set_disabled(iam.call, edit, access_key, is_disabled)
    })
    .await
}

pub(super) async fn delete(iam: &Iam<'_>) -> QueryResult<()> {
    let (access_key, key) = own_key(iam)?;
    iam.change(|edit| {
        edit.check_key_owner(access_key, &key)?;
        key_state::remove(iam.call, edit, access_key)
    })
    .await
}

pub(super) async fn last_used(iam: &Iam<'_>, xml: &mut XmlWriter) -> QueryResult<()> {
    let access_key = iam.required("AccessKeyId")?;
    let key = get::<AccessKey>(&iam.records, access_key).filter(|key| key.account == iam.account);
    let key = key.ok_or_else(|| missing(access_key))?;
    let last_uses = iam.call.store.last_uses(&[access_key_record(access_key)]).await?;
    if let Some(user) = &person::name_of_owner(&iam.records, &key) {
        xml.text("UserName", user);
    }
    xml.open("AccessKeyLastUsed");
    match last_uses.first() {
        Some(Some(unix_ms)) => {
            xml.date("LastUsedDate", *unix_ms);
            xml.text("ServiceName", "s3");
            xml.text("Region", &iam.call.options.region);
        }
        _ => {
            xml.text("ServiceName", "N/A");
            xml.text("Region", "N/A");
        }
    }
    xml.close("AccessKeyLastUsed");
    Ok(())
}

/// Looks up the key in the `AccessKeyId` parameter. It must belong to the user for whom the request was
/// authorized.
fn own_key<'a>(iam: &Iam<'a>) -> QueryResult<(&'a str, AccessKey)> {
    let access_key = iam.required("AccessKeyId")?;
    let user = iam.user_or_caller()?;
    let key = get::<AccessKey>(&iam.records, access_key)
        .filter(|key| key.account == iam.account && key.user.as_ref().map(|(name, _)| name.as_str()) == user);
    Ok((access_key, key.ok_or_else(|| missing(access_key))?))
}

fn missing(access_key: &str) -> QueryError {
    QueryError::missing(format!("The Access Key with id {access_key} cannot be found."))
}

fn write(xml: &mut XmlWriter, user: Option<&str>, access_key: &str, status: &str) {
    if let Some(user) = user {
        xml.text("UserName", user);
    }
    xml.text("AccessKeyId", access_key);
    xml.text("Status", status);
}
