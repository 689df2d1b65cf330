//! Generates the console's TypeScript types from the types of this crate.
//!
//! What must hold: a field with `skip_serializing_if` also has `default`, because ts-rs declares only such
//! a field as optional.

use crate as api;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::collections::BTreeMap;
use std::fs;
use ts_rs::{Config, TS, TypeVisitor};

const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tools/console/src/admin/types.ts");
const HEADER: &str = "\
// Generated from the crate s3-frontend/admin-api, which documents these types.
// To update this file, run: cargo test -p buckets-admin-api typescript
// biome-ignore-all format: generated
// biome-ignore-all lint: generated

";

// The following five types have the JSON of their namesakes in `buckets_ring`, whose types cannot derive `TS`
// only for the tests of this crate.

#[derive(Serialize, Deserialize, TS)]
pub(crate) struct Coding {
    data: u8,
    parity: u8,
}

#[derive(Serialize, Deserialize, TS)]
#[serde(rename_all = "lowercase")]
pub(crate) enum FailureDomain {
    Zone,
    Rack,
    Node,
}

#[derive(Serialize, Deserialize, TS)]
#[serde(rename_all = "lowercase")]
pub(crate) enum MemberState {
    Active,
    Draining,
    Removed,
}

#[derive(Serialize, Deserialize, TS)]
#[ts(optional_fields)]
pub(crate) struct NodeLabels {
    zone: Option<String>,
    rack: Option<String>,
}

#[derive(Serialize, Deserialize, TS)]
#[serde(rename_all = "camelCase")]
#[ts(optional_fields)]
pub(crate) struct Throttle {
    paused: bool,
    bytes_per_second: Option<u64>,
    rebalance: Option<String>,
}

/// The declarations of the visited types and of all types that they contain, by name.
struct Declarations(Config, BTreeMap<String, String>);

impl TypeVisitor for Declarations {
    fn visit<T: TS + ?Sized + 'static>(&mut self) {
        let is_declared = T::output_path().is_some();
        if is_declared && self.1.insert(T::ident(&self.0), one_line(&T::decl(&self.0))).is_none() {
            T::visit_dependencies(self);
        }
    }
}

/// Removes the comments of the fields, whose links would lead nowhere in TypeScript.
fn one_line(declaration: &str) -> String {
    let code = declaration.split("\n/**").map(|part| part.split_once("*/\n").map_or(part, |(_, code)| code));
    format!("export {}\n", code.collect::<String>())
}

#[test]
fn the_console_has_the_current_types() {
    let mut all = Declarations(Config::new().with_large_int("number"), BTreeMap::new());
    all.visit::<api::AccessCheck>();
    all.visit::<api::AccessReport>();
    all.visit::<api::AccountInfo>();
    all.visit::<api::Activity>();
    all.visit::<api::BatchJob>();
    all.visit::<api::BucketRights>();
    all.visit::<api::BucketUsage>();
    all.visit::<api::catalogs::CatalogContents>();
    all.visit::<api::CpuProfile>();
    all.visit::<api::CreatedKey>();
    all.visit::<api::FolderUsage>();
    all.visit::<api::GroupInfo>();
    all.visit::<api::IdentityRequest>();
    all.visit::<api::LifecyclePreview>();
    all.visit::<api::Links>();
    all.visit::<api::LiveRequests>();
    all.visit::<api::LogWarning>();
    all.visit::<api::NewLink>();
    all.visit::<api::NotificationTargetChange>();
    all.visit::<api::NotificationTargetInfo>();
    all.visit::<api::PolicyInfo>();
    all.visit::<api::RemoteKeys>();
    all.visit::<api::ReplicationTargetInfo>();
    all.visit::<api::ScrubChange>();
    all.visit::<api::ScrubChanged>();
    all.visit::<api::ServerInfo>();
    all.visit::<api::SharingInfo>();
    all.visit::<api::Simulation>();
    all.visit::<api::SiteRequest>();
    all.visit::<api::Sites>();
    all.visit::<api::SlowRequest>();
    all.visit::<api::SnapshotChanges>();
    all.visit::<api::Snapshots>();
    all.visit::<api::SsoKeys>();
    all.visit::<api::Stalls>();
    all.visit::<api::StopCheck>();
    all.visit::<api::catalogs::TableDetails>();
    all.visit::<api::TopologyChange>();
    all.visit::<api::TopologyMoves>();
    all.visit::<api::TraceFilter>();
    all.visit::<api::UsageSample>();
    all.visit::<api::UserInfo>();
    all.visit::<api::UserUsage>();
    all.visit::<api::Ways>();
    all.visit::<api::Workers>();
    let text = HEADER.to_owned() + &all.1.into_values().collect::<String>();
    if fs::read_to_string(FILE).unwrap() != text {
        fs::write(FILE, text).unwrap();
        panic!("{FILE} was outdated, and is now updated: check the console, and commit the file");
    }
}

#[test]
fn fields_that_may_be_left_out_are_optional() {
    for file in fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/src")).unwrap() {
        for line in fs::read_to_string(file.unwrap().path()).unwrap().lines().map(str::trim) {
            let is_left_out = line.starts_with("#[serde(") && line.contains("skip_serializing_if");
            assert!(!is_left_out || line.contains("default,"), "this attribute needs `default`: {line}");
        }
    }
}

#[test]
fn the_namesakes_have_the_json_of_the_real_types() {
    use buckets_ring::{self as ring, topology};
    fn check<Namesake: Serialize + DeserializeOwned>(real: impl Serialize) {
        assert_eq!(json!(serde_json::from_value::<Namesake>(json!(real)).unwrap()), json!(real));
    }
    check::<Coding>(ring::Coding::TWO_COPIES);
    check::<Vec<FailureDomain>>([
        topology::FailureDomain::Zone,
        topology::FailureDomain::Rack,
        topology::FailureDomain::Node,
    ]);
    check::<Vec<MemberState>>([
        ring::MemberState::Active,
        ring::MemberState::Draining,
        ring::MemberState::Removed,
    ]);
    check::<NodeLabels>(topology::NodeLabels { zone: Some("a".to_owned()), rack: Some("r1".to_owned()) });
    check::<Throttle>(topology::Throttle {
        paused: true,
        bytes_per_second: Some(1),
        rebalance: ring::TimesOfDay::Never,
    });
}
