//! The question whether a user may do something, and its answers.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Asks whether a user may perform an action.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct AccessQuestion {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub account: Option<String>,
    /// The user. Empty for unsigned requests. Not needed if `draft` is an identity policy.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub user: String,
    /// Whether the question is about its sender. `user` and the draft of an identity policy then have no effect.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_sender: bool,
    /// The action, such as `s3:GetObject`.
    pub action: String,
    /// `bucket`, `bucket/folder/` or `bucket/key`; empty for actions on the account.
    pub resource: String,
    /// A policy that is not saved yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub draft: Option<PolicyDraft>,
    /// The values of condition keys, such as `aws:SourceIp`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub conditions: BTreeMap<String, Vec<String>>,
}

/// A policy that is not saved yet, as a JSON document.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub enum PolicyDraft {
    /// An identity policy. The question is about a user who has only this policy.
    Identity(String),
    /// A bucket policy, which takes the place of the bucket's current policy.
    Bucket(String),
}

/// The result of simulating one request against the policies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct Simulation {
    pub is_allowed: bool,
    /// A human-readable reason for the result, such as the policy statement that determined it, or that no
    /// statement allows the action.
    pub reason: String,
}

/// Whether the requests that fit an [`AccessQuestion`] are allowed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct AccessCheck {
    pub answer: AccessAnswer,
    /// True only if the answer is `yes`.
    pub is_allowed: bool,
    /// A human-readable reason for the answer, such as the policy statement that determined it.
    pub reason: String,
    /// The requests that may be allowed. Empty unless the answer is `depends`.
    pub cases: Vec<AccessCase>,
}

/// The three answers to an [`AccessQuestion`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub enum AccessAnswer {
    /// Every request is allowed.
    Yes,
    /// No request is allowed.
    No,
    /// Some requests may be allowed, and others denied. This is also the answer in doubt.
    Depends,
}

/// Requests that may be allowed for one reason.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct AccessCase {
    /// A pattern such as `photos/public/*`.
    pub resource: String,
    /// What gives the access, such as `statement 2 of the bucket policy`.
    pub by: String,
    /// Phrases that state the conditions and exceptions.
    pub limits: Vec<String>,
}
