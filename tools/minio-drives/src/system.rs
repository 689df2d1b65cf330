//! MinIO's own objects: the list of pools, the settings of buckets, and users.

use crate::drives::Drives;
use crate::encryption::decrypt_file;
use crate::file_keys::check_mounted;
use crate::files::SYSTEM;
use crate::xl_meta::next;
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::{self, Read};

/// The name of each setting in S3's API, and its field in `.metadata.bin`.
const SETTINGS: [(&str, &str); 8] = [
    ("versioning", "VersioningConfigXML"),
    ("object-lock", "ObjectLockConfigXML"),
    ("encryption", "EncryptionConfigXML"),
    ("lifecycle", "LifecycleConfigXML"),
    ("tagging", "TaggingConfigXML"),
    ("notification", "NotificationConfigXML"),
    ("replication", "ReplicationConfigXML"),
    ("policy", "PolicyConfigJSON"),
];
/// The name of each setting in S3's API, and the file in which FS mode stored the setting until May 2020, when
/// `.metadata.bin` replaced these files.
const SETTING_FILES: [(&str, &str); 5] = [
    ("encryption", "bucket-encryption.xml"),
    ("lifecycle", "lifecycle.xml"),
    ("tagging", "tagging.xml"),
    ("notification", "notification.xml"),
    ("policy", "policy.json"),
];
const IDENTITIES: &str = "config/iam/";
/// For each kind of IAM entry: its folder, the path suffix after the entry's name, and the name of the file
/// that contains such entries in an IAM export.
const ENTRIES: [(&str, &str, &str); 7] = [
    ("policies/", "/policy.json", "policies"),
    ("users/", "/identity.json", "users"),
    ("groups/", "/members.json", "groups"),
    ("service-accounts/", "/identity.json", "svcaccts"),
    ("policydb/users/", ".json", "user_mappings"),
    ("policydb/groups/", ".json", "group_mappings"),
    ("policydb/sts-users/", ".json", "stsuser_mappings"),
];
/// The names and allowed actions of MinIO's built-in policies, which are not stored on the drives. Commas
/// separate statements.
const BUILTIN_POLICIES: [(&str, &str); 5] = [
    ("consoleAdmin", "admin:*,kms:*,s3:*"),
    (
        "diagnostics",
        "admin:BandwidthMonitor admin:ConsoleLog admin:OBDInfo admin:Profiling admin:Prometheus admin:ServerInfo admin:ServerTrace \
         admin:TopLocksInfo",
    ),
    ("readonly", "s3:GetBucketLocation s3:GetObject"),
    ("readwrite", "s3:*"),
    ("writeonly", "s3:PutObject"),
];

impl Drives {
    /// Describes the missing pools, and the sets that are missing too many drives for all their keys to be
    /// listed.
    pub fn gaps(&self) -> Vec<String> {
        let sets = (1..).zip(&self.sets).filter(|(_, set)| !set.is_covered_by(set.drives.len()));
        let mut gaps: Vec<_> = sets
            .map(|(number, set)| {
                format!("only {} of the {} drives of set {number} were found", set.drives.len(), set.size)
            })
            .collect();
        let pools = |list: rmpv::Value| {
            let is_emptied = |pool: &&rmpv::Value| pool["dec"]["cmp"].as_bool() == Some(true);
            list["pls"].as_array().into_iter().flatten().filter(|pool| !is_emptied(pool)).count()
        };
        match self.record("pool.bin").map(|list| list.map_or(0, pools)) {
            Ok(pools) if pools > self.pools => {
                gaps.push(format!("only {} of MinIO's {pools} pools were found", self.pools))
            }
            Err(error) if gaps.is_empty() => gaps.push(format!("the number of pools is not known: {error}")),
            _ => {}
        }
        gaps
    }

    /// Returns the configuration documents of a bucket, keyed by their names in the S3 API.
    pub fn settings(&self, bucket: &str) -> io::Result<BTreeMap<&'static str, Vec<u8>>> {
        let bucket = self.stored_name(bucket);
        if let Some(tree) = &self.tree {
            check_mounted(tree, bucket)?;
        }
        let Some(fields) = self.record(&format!("buckets/{bucket}/.metadata.bin"))? else {
            let mut documents = BTreeMap::new();
            if !self.has_files() {
                return Ok(documents);
            }
            for (name, file) in SETTING_FILES {
                let document = self.file(&format!("buckets/{bucket}/{file}"))?;
                documents.extend(document.filter(|document| !document.is_empty()).map(|found| (name, found)));
            }
            return Ok(documents);
        };
        let document = |(name, field): (&'static str, &str)| {
            Some((name, fields[field].as_slice().filter(|document| !document.is_empty())?.to_vec()))
        };
        Ok(SETTINGS.into_iter().filter_map(document).collect())
    }

    /// Returns when a bucket was created, or `None` if that cannot be read.
    pub fn created_unix_ns(&self, bucket: &str) -> Option<i128> {
        let bucket = self.stored_name(bucket);
        let fields = self.record(&format!("buckets/{bucket}/.metadata.bin")).ok()??;
        // MinIO stores a time as the extension 5 of MessagePack: seconds (8) and nanoseconds (4), big-endian.
        let (5, time) = fields["Created"].as_ext()? else { return None };
        let (seconds, nanoseconds) = time.split_first_chunk()?;
        let nanoseconds = u32::from_be_bytes(nanoseconds.try_into().ok()?);
        Some(i128::from(i64::from_be_bytes(*seconds)) * 1_000_000_000 + i128::from(nanoseconds))
    }

    /// Returns the quota of a bucket as JSON, in the format of MinIO's admin API. The result is empty if the
    /// bucket never had a quota.
    pub fn quota(&self, bucket: &str) -> io::Result<Vec<u8>> {
        let bucket = self.stored_name(bucket);
        let fields = self.record(&format!("buckets/{bucket}/.metadata.bin"))?.unwrap_or(rmpv::Value::Nil);
        Ok(fields["QuotaConfigJSON"].as_slice().unwrap_or_default().to_vec())
    }

    /// Returns users, groups, policies and access keys in the format of `mc admin cluster iam export`, keyed
    /// by the export's file names without `.json`. Fails if any entry cannot be read, because that entry
    /// might deny access.
    pub fn identities(&self) -> io::Result<BTreeMap<&'static str, Value>> {
        let mut files = BTreeMap::new();
        for (folder, suffix, file) in ENTRIES {
            let mut entries = if file == "policies" { builtin_policies() } else { json!({}) };
            let folder = format!("{IDENTITIES}{folder}");
            for path in self.keys(SYSTEM, &folder) {
                let path = path.map_err(|(path, error)| named(&path, &error))?;
                let Some(name) = path.strip_prefix(&folder).and_then(|rest| rest.strip_suffix(suffix)) else {
                    continue;
                };
                if let Some(stored) = self.document(&path)? {
                    entries[name] = exported(file, stored).ok_or_else(|| unknown(&path))?;
                }
            }
            files.insert(file, entries);
        }
        Ok(files)
    }

    /// Reads one of MinIO's own files that consists of a four-byte format header followed by MessagePack.
    fn record(&self, path: &str) -> io::Result<Option<rmpv::Value>> {
        let parse = |file: Vec<u8>| next(&mut file.strip_prefix(&[1, 0, 1, 0])?).filter(rmpv::Value::is_map);
        self.file(path)?.map(|file| parse(file).ok_or_else(|| unknown(path))).transpose()
    }

    /// Reads one of MinIO's own JSON files, and decrypts it if MinIO encrypted it with its static key.
    pub(crate) fn document(&self, path: &str) -> io::Result<Option<Value>> {
        let Some(mut file) = self.file(path)? else { return Ok(None) };
        if !file.starts_with(b"{") {
            file = decrypt_file(self.static_key.as_ref(), SYSTEM, &format!("{SYSTEM}/{path}"), &file)
                .map_err(|error| named(path, &error))?;
        }
        // Discard the parser's error message, because it may quote a secret key.
        serde_json::from_slice(&file).map(Some).map_err(|_| unknown(path))
    }

    fn file(&self, path: &str) -> io::Result<Option<Vec<u8>>> {
        let read = || {
            let key = self.key(SYSTEM, path)?;
            let Some(object) = key.versions.first().and_then(|version| version.object.as_ref()) else {
                return Ok(None);
            };
            let mut content = Vec::new();
            object.read_from(0)?.read_to_end(&mut content)?;
            Ok(Some(content))
        };
        read().map_err(|error| named(path, &error))
    }
}

fn named(path: &str, error: &io::Error) -> io::Error {
    io::Error::other(format!("{SYSTEM}/{path}: {error}"))
}

fn unknown(path: &str) -> io::Error {
    named(path, &io::Error::other("it has an unknown format"))
}

fn builtin_policies() -> Value {
    let statement = |actions: &str| match actions {
        "admin:*" | "kms:*" => json!({ "Effect": "Allow", "Action": [actions] }),
        _ => {
            json!({ "Effect": "Allow", "Action": actions.split(' ').collect::<Vec<_>>(), "Resource": ["arn:aws:s3:::*"] })
        }
    };
    let policy = |statements: &str| json!({ "Version": "2012-10-17", "Statement": statements.split(',').map(statement).collect::<Vec<_>>() });
    BUILTIN_POLICIES.into_iter().map(|(name, actions)| (name, policy(actions))).collect()
}

/// Converts a stored IAM entry to the format that it has in an IAM export.
fn exported(file: &str, mut stored: Value) -> Option<Value> {
    match file {
        // Newer policies are wrapped in an object that also has modification times. Older policies are stored
        // without this wrapper.
        "policies" => Some(stored.get("Policy").cloned().unwrap_or(stored)),
        "users" => stored.get_mut("credentials").map(Value::take),
        "svcaccts" => {
            let mut key = stored.get_mut("credentials")?.take();
            // The policy of a service account is stored as a claim in its session token.
            let claims = URL_SAFE_NO_PAD.decode(key["sessionToken"].as_str()?.split('.').nth(1)?).ok()?;
            let claims: Value = serde_json::from_slice(&claims).ok()?;
            if let Some(policy) = claims.get("sessionPolicy") {
                key["sessionPolicy"] =
                    serde_json::from_slice(&STANDARD.decode(policy.as_str()?).ok()?).ok()?;
            }
            key["parent"] = key.get("parentUser")?.clone();
            key["claims"] = claims;
            Some(key)
        }
        _ => Some(stored),
    }
}
