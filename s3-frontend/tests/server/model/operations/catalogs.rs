//! Commits to Iceberg tables, and restores of their catalog. The tables are in a separate bucket, whose
//! objects the model does not track.

use crate::client::{Reply, Request};
use crate::model::removal::snapshots_request;
use crate::model::run::{Caller, Run, admin, describe};
use crate::model::state::Target;
use crate::model::tables::{self, Outcome, TABLES, Table, WAREHOUSE};
use buckets_admin_api::catalogs::{CATALOGS_PATH, COPY_KEY};
use serde_json::{Value, json};
use std::time::Duration;

/// The only site that has a catalog. Catalogs are refused once sites are joined.
const SITE: usize = 0;

/// Repeats a request until it gets one of these statuses.
fn insist(run: &mut Run, request: &Request, statuses: &[u16]) -> Reply {
    run.eventually("the catalog answers", |run| match run.try_read(SITE, Caller::Root, request) {
        Some(reply) if statuses.contains(&reply.status) => Ok(reply),
        reply => {
            assert!(
                reply.as_ref().is_none_or(|reply| reply.status >= 500),
                "{}",
                describe(request, reply.as_ref())
            );
            run.note_unanswered(request);
            run.become_quiet();
            Err(describe(request, reply.as_ref()))
        }
    })
}

fn load_all(run: &mut Run) -> [Table; 3] {
    TABLES.map(|name| Table::from_reply(&run.read(SITE, &tables::on_table("GET", name)).expect(200)))
}

/// Returns the tables, and creates them first if necessary. If no catalog can be created, checks that the
/// attempt is refused and returns `None`.
fn create_if_missing(run: &mut Run, target: &Target) -> Option<[Table; 3]> {
    if run.state.tables.is_some() {
        return run.state.tables.clone();
    }
    let is_fork = run.state.bucket(target).fork.is_some();
    if is_fork || run.state.are_sites_joined {
        let reply = run.try_read(target.site, Caller::Root, &tables::create_namespace(&target.bucket, 0))?;
        assert!(reply.status >= 400, "{target} has got a catalog");
        return None;
    }
    run.become_quiet();
    insist(run, &Request::new("PUT", &format!("/{WAREHOUSE}")), &[200, 409]);
    let padding = *run.random.pick(&[0, 0, 9000, 60_000]);
    insist(run, &tables::create_namespace(WAREHOUSE, padding), &[200, 409]);
    for name in TABLES {
        insist(run, &tables::create_table(name), &[200, 409]);
    }
    run.state.tables = Some(Default::default());
    run.state.tables.clone()
}

/// Up to four clients commit to one or more tables at about the same time.
pub fn commit(run: &mut Run, target: &Target) -> Option<()> {
    let before = create_if_missing(run, target)?;
    let mut commits = Vec::new();
    let mut requests = Vec::new();
    for _ in 0..=run.below(4) {
        run.state.commits += 1;
        let chosen = 1 + run.below(7);
        let numbers = Vec::from_iter((0..TABLES.len()).filter(|number| chosen >> number & 1 == 1));
        let named = Vec::from_iter(numbers.iter().map(|number| (TABLES[*number], &before[*number])));
        let request = tables::commit(run.state.commits, 1000 * run.unix_seconds(SITE), &named);
        requests.push((Duration::from_micros(run.random.below(3000)), request));
        commits.push((run.state.commits, numbers));
    }
    let replies = run.send_together(SITE, Caller::Root, &requests);
    let outcomes = Vec::from_iter(replies.iter().map(|reply| Outcome::from_reply(reply.as_ref())));
    if let Some(unknown) = outcomes.iter().position(|outcome| *outcome == Outcome::Unknown) {
        run.note_unanswered(&requests[unknown].1);
        run.become_quiet();
    }
    assert!(outcomes.iter().any(|outcome| *outcome != Outcome::Refused), "no commit has won");
    let after = load_all(run);
    for ((id, numbers), outcome) in commits.iter().zip(&outcomes) {
        outcome.check(*id, numbers.iter().map(|number| &after[*number]));
    }
    for (before, after) in before.iter().zip(&after) {
        let added = after.snapshots.strip_prefix(&before.snapshots[..]);
        let is_of_these = |id: &u64| commits.iter().any(|(sent, _)| sent == id);
        assert!(
            added.is_some_and(|added| added.len() <= 1 && added.iter().all(is_of_these)),
            "{before:?} became {after:?}"
        );
    }
    run.state.tables = Some(after);
    outcomes.contains(&Outcome::Committed).then_some(())
}

/// Waits until the catalog's copy at `COPY_KEY` is current, and takes a snapshot. Then commits, and restores
/// the catalog from the copy in that snapshot.
pub fn restore(run: &mut Run, target: &Target) -> Option<()> {
    let before = create_if_missing(run, target)?;
    run.become_quiet();
    run.wait(60_000);
    let copy = run.get(SITE, &format!("/{WAREHOUSE}/{COPY_KEY}")).expect(200).text();
    for name in TABLES {
        let loaded: Value =
            serde_json::from_slice(&run.read(SITE, &tables::on_table("GET", name)).body).unwrap();
        let (_, file) = loaded["metadata-location"].as_str().unwrap().rsplit_once('/').unwrap();
        assert!(copy.contains(file), "a minute after the last commit, the copy does not name {file}");
    }
    let warehouse = Target { site: SITE, bucket: WAREHOUSE.to_owned(), key: String::new() };
    let taken = insist(run, &snapshots_request(&warehouse, json!({ "take": { "name": "" } })), &[200]);
    let version = &serde_json::from_slice::<Value>(&taken.body).unwrap()["version"];
    commit(run, target);
    let request = json!({ "from": { "snapshot": version }, "replaces": true });
    insist(run, &admin(&format!("{CATALOGS_PATH}?bucket={WAREHOUSE}"), request), &[200]);
    assert_eq!(load_all(run), before);
    run.state.tables = Some(before);
    Some(())
}

/// Checks the tables, drops them, and removes their bucket. The bucket's catalog must then disappear too.
pub fn remove(run: &mut Run, _: &Target) -> Option<()> {
    let expected = run.state.tables.take()?;
    assert_eq!(load_all(run), expected);
    for name in TABLES {
        insist(run, &tables::on_table("DELETE", name), &[204, 404]);
    }
    insist(run, &tables::drop_namespace(), &[204, 404]);
    let warehouse = Target { site: SITE, bucket: WAREHOUSE.to_owned(), key: String::new() };
    run.remove_listed_snapshots(&warehouse);
    run.become_quiet();
    run.eventually("the copy goes with the last namespace", |run| {
        match run.get(SITE, &format!("/{WAREHOUSE}/{COPY_KEY}")).status {
            404 => Ok(()),
            status => Err(format!("it has status {status}")),
        }
    });
    let request = Request::new("DELETE", &format!("/{WAREHOUSE}")).header("x-minio-force-delete", "true");
    insist(run, &request, &[204, 404]);
    run.eventually("the catalog of a removed bucket is removed", |run| {
        match run.call(SITE, async |store| Ok(store.list_catalogs().await))? {
            (catalogs, None) if catalogs.is_empty() => Ok(()),
            left => Err(format!("{left:?}")),
        }
    });
    Some(())
}
