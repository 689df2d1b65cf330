//! The tier, and the objects in it.

use crate::client::Request;
use crate::model::history::current;
use crate::model::run::{Run, admin, describe};
use crate::model::state::{INTELLIGENT, TIER, Target, Tier};
use crate::model::storage::verify;
use crate::model::stores::{Mood, TIER_STORE, keys, location};
use buckets_admin_api::REMOTES_PATH;
use serde_json::{Value, json};

/// Sends a change of the tier, and asserts that it succeeds.
fn change(run: &mut Run, site: usize, change: Value) {
    let request = admin(REMOTES_PATH, change);
    let reply = run.insist(site, &request);
    assert!(reply.status == 204, "{}", describe(&request, Some(&reply)));
}

fn has_tier(run: &mut Run, site: usize) -> bool {
    run.get(site, REMOTES_PATH).expect(200).text().contains(&format!("\"name\":\"{TIER}\""))
}

/// Adds the tier, or stops emptying it so that it accepts objects again.
pub fn open_tier(run: &mut Run, &Target { site, .. }: &Target) -> Option<()> {
    match run.state.sites[site].tier {
        Tier::Open => return None,
        Tier::Emptying => change(run, site, json!({ "stopEmptyingTier": { "name": TIER } })),
        Tier::Absent => {
            // A tier is only added if its store works.
            run.end_faults(site);
            let tier = json!({ "name": TIER, "location": location(TIER_STORE), "keys": keys() });
            let reply = run.insist(site, &admin(REMOTES_PATH, json!({ "addTier": tier })));
            assert!(has_tier(run, site), "{}", reply.text());
        }
    }
    run.state.sites[site].tier = Tier::Open;
    Some(())
}

fn begin_emptying(run: &mut Run, site: usize) {
    run.state.ended_classes.insert(TIER.to_owned());
    change(run, site, json!({ "emptyTier": { "name": TIER } }));
    run.state.sites[site].tier = Tier::Emptying;
}

/// Begins to empty the tier, and usually cancels that after a while.
pub fn empty_tier(run: &mut Run, target: &Target) -> Option<()> {
    (run.state.sites[target.site].tier == Tier::Open).then_some(())?;
    begin_emptying(run, target.site);
    let pause_ms = run.random.below(12_000);
    run.wait(pause_ms);
    if run.random.one_in(3) { Some(()) } else { open_tier(run, target) }
}

fn end_intelligent_tiering(run: &mut Run, site: usize) {
    if run.state.sites[site].intelligent_since.take().is_some() {
        change(run, site, json!({ "setIntelligentTiering": null }));
    }
}

/// Repeats a request until it has removed the tier.
fn remove_with(run: &mut Run, site: usize, request: &Request) {
    run.eventually("the tier is removed", |run| {
        let reply = run.insist(site, request);
        if has_tier(run, site) { Err(describe(request, Some(&reply))) } else { Ok(()) }
    });
    run.state.sites[site].tier = Tier::Absent;
}

/// Empties the tier and removes it. Nothing may stay in its store.
pub fn remove_tier(run: &mut Run, &Target { site, .. }: &Target) -> Option<()> {
    (run.state.sites[site].tier != Tier::Absent).then_some(())?;
    end_intelligent_tiering(run, site);
    begin_emptying(run, site);
    run.let_work_finish(site);
    if run.are_sites_cut {
        // After a start, a site deletes nothing in its tier until another one answers.
        run.settle();
    }
    remove_with(run, site, &admin(REMOTES_PATH, json!({ "removeTier": { "name": TIER } })));
    let left = Vec::from_iter(run.sites[site].stores.named(TIER_STORE).state().objects.keys().cloned());
    assert!(left.is_empty(), "a removed tier has {left:?}");
    run.state.buckets_at(site).iter().for_each(|bucket| run.check_bucket(bucket));
    Some(())
}

/// Removes a tier whose store is gone, after all objects were deleted.
pub fn abandon_tier(run: &mut Run, site: usize) {
    end_intelligent_tiering(run, site);
    remove_with(run, site, &admin(REMOTES_PATH, json!({ "abandonTier": { "name": TIER } })));
    run.sites[site].stores.named(TIER_STORE).state().objects.clear();
    run.sites[site].stores.set_mood(Mood::Working);
}

pub fn tier_intelligently(run: &mut Run, &Target { site, .. }: &Target) -> Option<()> {
    let known = &run.state.sites[site];
    (known.tier == Tier::Open && known.intelligent_since.is_none()).then_some(())?;
    change(run, site, json!({ "setIntelligentTiering": { "class": TIER, "days": 1 } }));
    run.state.sites[site].intelligent_since = Some(run.state.writes.len());
    Some(())
}

/// RestoreObject.
pub fn restore_object(run: &mut Run, target: &Target) -> Option<()> {
    let object = current(&run.versions_of(target))?.clone();
    matches!(object.class.as_deref(), Some(TIER | INTELLIGENT)).then_some(())?;
    let candidates = run.state.history(target).candidates();
    run.state.restored_writes.extend(candidates.iter().map(|(write, _)| *write));
    let request = Request::new("POST", &format!("{}?restore", target.path()));
    let reply = run.send(target.site, &request.body("<RestoreRequest><Days>1</Days></RestoreRequest>"))?;
    (reply.status < 300).then_some(())
}

pub fn check_places(run: &mut Run, target: &Target) -> Option<()> {
    run.check_places(target.site)
}

/// Makes the tier behave for a while as if it had lost its objects. A verification must report every object
/// that is unreadable as a result.
pub fn verify_without_tier(run: &mut Run, &Target { site, .. }: &Target) -> Option<()> {
    let stores = run.sites[site].stores.clone();
    (!stores.named(TIER_STORE).state().objects.is_empty()).then_some(())?;
    run.settle();
    run.is_disturbed = true;
    let mut unreadable = run.stored_versions(site);
    stores.lose_objects(true);
    run.may_fail_internally = true;
    unreadable.retain(|stored| !run.is_readable(stored));
    let found = run.call(site, verify);
    // Checks again, because an object that was moving back from the tier may have arrived in the meantime.
    unreadable.retain(|stored| !run.is_readable(stored));
    run.may_fail_internally = false;
    stores.lose_objects(false);
    let (found, _) = found.ok()?;
    for stored in &unreadable {
        let is_named = found.bad_parts.iter().any(|part| part.what.contains(&stored.target.key));
        assert!(is_named, "{} cannot be read, but verify has only found {found:?}", stored.target);
    }
    (!unreadable.is_empty()).then_some(())
}
