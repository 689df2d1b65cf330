//! Joins the sites, cuts the links between them, and lets two of them change the same key meanwhile.

use super::sequences::some_of;
use super::{Action, buckets, catalogs, migration, objects, sharing};
use crate::fixture::{ACCESS_KEY, SECRET_KEY};
use crate::model::deployment::S3_PORT;
use crate::model::history::{Known, current};
use crate::model::run::{Run, admin};
use crate::model::state::Target;
use crate::sites::world::name_of;
use buckets_admin_api::{NewSite, SITES_PATH, SiteRequest};
use serde_json::json;

/// Joins the sites, and waits until the first site has copied its data to the others.
pub fn join(run: &mut Run, target: &Target) -> Option<()> {
    (run.setup.sites > 1 && !run.state.are_sites_joined).then_some(())?;
    for bucket in run.state.buckets_at(0) {
        migration::finish(run, &bucket);
    }
    run.settle();
    let url = |site: usize| format!("http://{}:{S3_PORT}", run.sites[site].nodes[0].machine.ip());
    let new = |site| NewSite {
        name: name_of(site),
        url: url(site),
        access_key: ACCESS_KEY.into(),
        secret_key: SECRET_KEY.into(),
    };
    let request =
        SiteRequest::Add { own: Some((name_of(0), url(0))), sites: (1..run.setup.sites).map(new).collect() };
    let request = admin(SITES_PATH, json!(request));
    if run.state.tables.is_some() {
        assert!(run.insist(0, &request).expect(409).text().contains("Iceberg catalog"));
        catalogs::remove(run, target);
    }
    run.insist(0, &request).expect(204);
    run.state.are_sites_joined = true;
    // A version from another site may already be outdated when it arrives, which counts as an interrupted
    // write.
    run.has_interrupted_write = true;
    for bucket in run.state.buckets.values_mut().filter(|bucket| bucket.fork.is_none()) {
        bucket.known = Known::At(0);
        bucket.keys.values_mut().for_each(|history| history.known = history.known.after_change(0, true));
    }
    run.settle();
    Some(())
}

fn cut_links(run: &mut Run, from: usize, to: usize) {
    run.are_sites_cut = true;
    run.is_disturbed = true;
    for sender in &run.sites[from].nodes {
        run.sites[to]
            .nodes
            .iter()
            .for_each(|receiver| run.simulation.cut(&sender.machine, &receiver.machine));
    }
}

pub fn other_site(run: &mut Run, site: usize) -> Option<usize> {
    run.pick(&Vec::from_iter(run.state.used_sites().filter(|other| *other != site)))
}

/// Cuts the links to one other site, in one direction.
pub fn cut(run: &mut Run, target: &Target) -> Option<()> {
    let other = other_site(run, target.site)?;
    cut_links(run, target.site, other);
    Some(())
}

pub fn isolate(run: &mut Run, target: &Target) -> Option<()> {
    run.state.are_sites_joined.then_some(())?;
    for other in run.state.used_sites().filter(|other| *other != target.site) {
        cut_links(run, target.site, other);
        cut_links(run, other, target.site);
    }
    Some(())
}

pub fn settle(run: &mut Run, _: &Target) -> Option<()> {
    run.settle();
    Some(())
}

pub fn compare(run: &mut Run, target: &Target) -> Option<()> {
    let other = other_site(run, target.site)?;
    run.send(target.site, &admin(SITES_PATH, json!({ "compare": { "name": name_of(other) } })))?.expect(204);
    Some(())
}

/// Disconnects two sites. One site then deletes or replaces an object, while the other site protects or
/// changes it.
pub fn conflict(run: &mut Run, target: &Target) -> Option<()> {
    run.state.is_shared(&target.bucket).then_some(())?;
    if current(&run.versions_of(target)).is_none() || run.random.one_in(2) {
        let put = *run.random.pick::<Action>(&[objects::put, objects::put_encrypted]);
        put(run, target)?;
    }
    run.settle();
    run.state.bucket(target).exists.then_some(())?;
    let other = target.at_site(other_site(run, target.site)?);
    isolate(run, target);
    some_of(run, target, &[objects::copy, sharing::snapshot, sharing::fork]);
    let giving_up: [Action; 6] = [
        objects::delete_version,
        objects::delete_version,
        objects::delete,
        objects::rename,
        objects::put,
        buckets::remove,
    ];
    let keeping: [Action; 8] =
        [lock, lock, lock, objects::retain, objects::tag, objects::put, objects::append, sharing::snapshot];

    let mut actions = [(*run.random.pick(&keeping), &other), (*run.random.pick(&giving_up), target)];
    if run.random.one_in(2) {
        actions.reverse();
    }
    for (action, target) in actions {
        action(run, target);
    }
    if !run.random.one_in(4) {
        run.settle();
    }
    Some(())
}

fn lock(run: &mut Run, target: &Target) -> Option<()> {
    buckets::enable_lock(run, target);
    objects::legal_hold(run, target)
}
