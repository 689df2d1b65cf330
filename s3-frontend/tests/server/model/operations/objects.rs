//! Writes and reads of objects and versions.

use crate::client::{Request, amz_date};
use crate::model::history::{Body, Encryption, Known, Object, Version, current};
use crate::model::reading::{Which, with_key, with_key_as};
use crate::model::removal::BYPASS;
use crate::model::run::Run;
use crate::model::state::{INTELLIGENT, Target, Versioning, key_name};
use crate::model::writing::{Effect, Write, with_attributes};
use crate::sites::{tags, with_md5};

pub fn put_of(run: &mut Run, target: &Target, object: Object) -> Write {
    let request = Request::new("PUT", &target.path()).body(object.body.0.to_vec());
    let request = with_attributes(request, &object);
    let request = if object.lock.has_legal_hold { with_md5(request) } else { request };
    run.write_of(target, request, Some(object))
}

/// A request that replaces or deletes the current object of a key.
pub fn replacement_of(run: &mut Run, target: &Target) -> Write {
    if run.random.one_in(3) {
        return run.write_of(target, Request::new("DELETE", &target.path()), None);
    }
    let object = run.some_object(target.site);
    put_of(run, target, object)
}

pub fn put(run: &mut Run, target: &Target) -> Option<()> {
    let mut object = run.some_object(target.site);
    object.lock.has_legal_hold = run.state.bucket(target).has_lock && run.random.one_in(8);
    // Sometimes pauses after the write, so that the next steps find the body already moved to its storage
    // class.
    let pause_ms = if object.class.is_some() && run.random.one_in(3) { 1500 } else { 0 };
    let write = put_of(run, target, object);
    run.perform(write).map(|_| run.wait(pause_ms))
}

/// Chooses SSE-S3 or SSE-C at random. With several sites it always chooses SSE-S3, because sites refuse
/// SSE-C.
pub fn some_encryption(run: &mut Run) -> Encryption {
    if run.setup.sites == 1 && run.random.one_in(3) { Encryption::Customer } else { Encryption::Managed }
}

pub fn put_encrypted(run: &mut Run, target: &Target) -> Option<()> {
    let object = Object { encryption: some_encryption(run), ..run.some_object(target.site) };
    let write = put_of(run, target, object);
    run.perform(write).map(drop)
}

pub fn put_intelligent(run: &mut Run, target: &Target) -> Option<()> {
    let object = Object { class: Some(INTELLIGENT.to_owned()), ..run.some_object(target.site) };
    let write = put_of(run, target, object);
    run.perform(write).map(drop)
}

pub fn put_if(run: &mut Run, target: &Target) -> Option<()> {
    let etag = current(&run.versions_of(target)).map(|present| present.etag.clone().unwrap());
    let (name, value, status) = match (run.below(3), etag) {
        (0, None) => ("if-none-match", "*".to_owned(), 200),
        (0, Some(_)) => ("if-none-match", "*".to_owned(), 412),
        (1, Some(etag)) => ("if-match", format!("\"{etag}\""), 200),
        (_, Some(_)) => ("if-match", format!("\"{:032}\"", 0), 412),
        (_, None) => ("if-match", format!("\"{:032}\"", 0), 404),
    };
    let object = run.some_object(target.site);
    let write = put_of(run, target, object);
    run.perform(Write { request: write.request.header(name, &value), statuses: vec![status], ..write })
        .map(drop)
}

pub fn delete(run: &mut Run, target: &Target) -> Option<()> {
    let write = run.write_of(target, Request::new("DELETE", &target.path()), None);
    run.perform(write).map(drop)
}

pub fn some_key(run: &mut Run, target: &Target) -> Target {
    target.with_key(&key_name(run.below(run.setup.keys)))
}

/// DeleteObjects.
pub fn delete_many(run: &mut Run, target: &Target) -> Option<()> {
    let mut targets = vec![target.clone(), some_key(run, target), some_key(run, target)];
    targets.sort_by(|one, other| one.key.cmp(&other.key));
    targets.dedup();
    let keys: String =
        targets.iter().map(|target| format!("<Object><Key>{}</Key></Object>", target.key)).collect();
    let request = Request::new("POST", &format!("/{}?delete", target.bucket));
    let request = with_md5(request.body(format!("<Delete>{keys}</Delete>")));
    let effects =
        targets.iter().flat_map(|target| run.write_of(target, request.clone(), None).effects).collect();
    // A response that reports an error for any key is treated as unanswered.
    run.perform(Write::changing(request, 200, effects)).map(drop)
}

/// Returns the versions of a key and the index of a random version, with a bias towards the newest.
fn some_version(run: &mut Run, target: &Target) -> Option<(Vec<Version>, usize)> {
    let versions = run.versions_of(target);
    let index = run.pick(&Vec::from_iter(0..versions.len()))?;
    Some((versions, if run.random.one_in(2) { 0 } else { index }))
}

/// Like [`some_version`], but returns `None` if the chosen version is a delete marker.
fn some_object_version(run: &mut Run, target: &Target) -> Option<(Vec<Version>, usize)> {
    some_version(run, target).filter(|(versions, index)| versions[*index].object.is_some())
}

pub fn delete_version(run: &mut Run, target: &Target) -> Option<()> {
    let (versions, index) = some_version(run, target)?;
    let bypasses = !run.random.one_in(4);
    run.perform(run.removal_of(target, &versions, index, bypasses)).map(drop)
}

/// Builds a write that changes one attribute of a random version. `request` receives the version's path, with
/// the subresource `detail` in its query. `change` applies the change to the model.
pub fn change_of(
    run: &mut Run,
    target: &Target,
    detail: &str,
    request: impl FnOnce(&str) -> Request,
    change: impl FnOnce(&mut Object),
) -> Option<Write> {
    let (before, index) = some_object_version(run, target)?;
    let mut after = before.clone();
    change(after[index].object.as_mut()?);
    let request = request(&Which::Version(before[index].id.as_ref()?).request(target, detail).target);
    Some(Write::changing(request, 200, vec![Effect { target: target.clone(), before, after }]))
}

pub fn set_tag(run: &mut Run, target: &Target, tag: &str) -> Option<()> {
    let change = |object: &mut Object| object.tag = Some(tag.to_owned());
    let write = change_of(run, target, "tagging", |path| tags(path, tag), change)?;
    run.perform(write).map(drop)
}

pub fn tag(run: &mut Run, target: &Target) -> Option<()> {
    let tag = run.below(100).to_string();
    set_tag(run, target, &tag)
}

pub fn legal_hold(run: &mut Run, target: &Target) -> Option<()> {
    run.state.bucket(target).has_lock.then_some(())?;
    let (versions, index) = some_object_version(run, target)?;
    let is_on = !versions[index].object.as_ref()?.lock.has_legal_hold;
    run.perform(run.legal_hold_of(target, &versions, index, is_on)).map(drop)
}

/// Sets a long retention in governance mode, or one in compliance mode that the run can wait for.
pub fn retain(run: &mut Run, target: &Target) -> Option<()> {
    run.state.bucket(target).has_lock.then_some(())?;
    let (mode, seconds) = if run.random.one_in(5) { ("COMPLIANCE", 60) } else { ("GOVERNANCE", 100_000) };
    let until = amz_date(run.unix_seconds(target.site) + seconds);
    let part = |range: std::ops::Range<usize>| &until[range];
    let date = format!("{}-{}-{}:{}:{}", part(0..4), part(4..6), part(6..11), part(11..13), part(13..16));
    let body = format!("<Retention><Mode>{mode}</Mode><RetainUntilDate>{date}</RetainUntilDate></Retention>");
    let request = |path: &str| with_md5(Request::new("PUT", path).header(BYPASS, "true").body(body));
    let mut former = None;
    let change =
        |object: &mut Object| former = object.lock.retention.replace((mode.to_owned(), until.clone()));
    let mut write = change_of(run, target, "retention", request, change)?;
    if let Some((_, former_until)) = former.filter(|(mode, _)| mode == "COMPLIANCE") {
        let has_ended = former_until <= amz_date(run.unix_seconds(target.site) + 45);
        write.statuses = if mode == "COMPLIANCE" && until >= former_until {
            vec![200]
        } else if has_ended {
            vec![200, 403]
        } else {
            vec![403]
        };
    }
    run.perform(write).map(drop)
}

pub fn append(run: &mut Run, target: &Target) -> Option<()> {
    (run.state.bucket(target).versioning == Versioning::Off).then_some(())?;
    let present = current(&run.versions_of(target))?.clone();
    let more = run.some_body();
    let size = present.body.0.len();
    // At offset 0, an append would recreate a key that was deleted in the meantime. Empty objects are
    // therefore appended to only if that cannot happen.
    (!more.0.is_empty() && (size > 0 || !run.state.are_sites_joined && run.state.knows(target)))
        .then_some(())?;
    let longer = |body: &Body| Body([&body.0[..], &more.0[..]].concat().into());
    if !run.state.knows(target) {
        let history = run.state.history(target);
        let fitting = history.candidates().into_iter().filter(|(_, body)| body.0.len() == size);
        history.allow_all(fitting.map(|(write, body)| (write, longer(&body))));
    }
    let is_misplaced = run.random.one_in(10) && run.state.knows(target);
    let offset = size + usize::from(is_misplaced);
    let request = Request::new("PUT", &target.path()).header("x-amz-write-offset-bytes", &offset.to_string());
    let request = with_key(request.body(more.0.to_vec()), present.encryption);
    let object = Object { body: longer(&present.body), etag: None, ..present };
    let write = run.write_of(target, request, Some(object));
    run.perform(Write { statuses: vec![if is_misplaced { 400 } else { 200 }], ..write }).map(drop)
}

pub fn rename(run: &mut Run, from: &Target) -> Option<()> {
    let to = some_key(run, from);
    rename_to(run, from, to)
}

pub fn rename_to(run: &mut Run, from: &Target, to: Target) -> Option<()> {
    let bucket = run.state.bucket(from);
    (to != *from && bucket.versioning == Versioning::Off && bucket.migration.is_none()).then_some(())?;
    let before = run.versions_of(from);
    let object = current(&before)?.clone();
    let was_known = run.state.knows(from) && run.state.knows(&to);
    if !was_known {
        let candidates = run.state.history(from).candidates();
        run.state.history(&to).allow_all(candidates);
    }
    let request = Request::new("PUT", &format!("{}?renameObject", to.path()));
    let request = with_key(request.header("x-amz-rename-source", &from.path()), object.encryption);
    let mut write = Write { adds_version: false, ..run.write_of(&to, request, Some(object.clone())) };
    write.effects.push(Effect { target: from.clone(), before, after: Vec::new() });
    // A transition rule for the old key may have changed the object's class, so the model allows the same
    // classes for the new key.
    let transitions = &mut run.state.bucket(from).transitions;
    transitions.extend(transitions.clone().into_iter().map(|(_, class)| (to.key.clone(), class)));
    let is_renamed = run.perform(write).is_some();
    if !is_renamed && was_known && !run.state.are_sites_joined {
        run.become_quiet();
        let [old, new] = [from, &to].map(|target| current(&run.check_key(target)).cloned());
        let is_it = |found: &Option<Object>| found.as_ref().is_some_and(|found| found.write == object.write);
        assert!(is_it(&old) || is_it(&new), "a rename from {from} to {to} has lost its object");
    }
    is_renamed.then_some(())
}

/// The source object of a copy.
pub struct Source {
    pub object: Object,
    /// Whether the source is certain to stay unchanged until the copy is made.
    pub is_certain: bool,
    path: String,
}

impl Source {
    /// Chooses a source for the target's key: one of its versions, or its object in a snapshot.
    pub fn for_target(run: &mut Run, target: &Target) -> Option<Source> {
        let snapshots =
            run.state.bucket(target).snapshots.iter().filter(|snapshot| snapshot.site == target.site);
        let past = snapshots.filter_map(|snapshot| {
            Some((snapshot.version.clone(), snapshot.objects.get(&target.key)?.clone()))
        });
        let past = Vec::from_iter(past);
        if let Some((version, object)) = run.pick(&past)
            && run.random.one_in(2)
        {
            let path = format!("/{}--snapshot-{version}/{}", target.bucket, target.key);
            return Some(Source { object, is_certain: true, path });
        }
        let (mut versions, index) = some_object_version(run, target)?;
        let Version { id, object } = versions.remove(index);
        let path = if index == 0 { target.path() } else { format!("{}?versionId={}", target.path(), id?) };
        Some(Source { object: object?, is_certain: run.state.knows(target), path })
    }

    /// Adds the copy source headers to `request`. They include an ETag condition, which ensures that the copy
    /// gets the expected body.
    pub fn named_in(&self, request: Request) -> Request {
        let etag = format!("\"{}\"", self.object.etag.as_ref().unwrap());
        let request =
            request.header("x-amz-copy-source", &self.path).header("x-amz-copy-source-if-match", &etag);
        with_key_as(request, "x-amz-copy-source-", self.object.encryption)
    }
}

/// A request that copies a source to a key of any bucket.
fn copy_of(run: &mut Run, from: &Target, source: &Source) -> Option<Write> {
    let bucket = run.pick(&run.state.buckets_at(from.site))?;
    let to = Some(some_key(run, &bucket)).filter(|to| to != from)?;
    let Object { body, write, tag, encryption, .. } = source.object.clone();
    let mut object = Object { body, encryption, ..run.some_object(from.site) };
    if run.random.one_in(8) && encryption != Encryption::None {
        object.encryption = some_encryption(run);
    }
    let keeps_metadata = source.is_certain && run.random.one_in(3);
    let mut request = source.named_in(with_attributes(Request::new("PUT", &to.path()), &object));
    if keeps_metadata {
        request.headers.retain(|(name, _)| !name.starts_with("x-amz-meta-") && name != "x-amz-tagging");
        object = Object { write, tag, ..object };
    } else {
        request = request
            .header("x-amz-metadata-directive", "REPLACE")
            .header("x-amz-tagging-directive", "REPLACE");
    }
    let write = run.write_of(&to, request, Some(object));
    let has_uncertain_source = !source.is_certain || run.state.bucket(from).known == Known::Nowhere;
    Some(Write { has_uncertain_source, ..write })
}

pub fn copy(run: &mut Run, from: &Target) -> Option<()> {
    let source = Source::for_target(run, from)?;
    let write = copy_of(run, from, &source)?;
    run.perform(write).map(drop)
}

/// Copies an object while it is replaced or deleted.
pub fn copy_during_write(run: &mut Run, from: &Target) -> Option<()> {
    let source = Source { is_certain: false, ..Source::for_target(run, from)? };
    let writes = vec![copy_of(run, from, &source)?, replacement_of(run, from)];
    run.perform_together(writes, None);
    Some(())
}

/// A GET of the current object.
pub fn get(run: &mut Run, target: &Target) -> Option<()> {
    let found = run.fetch(target, Which::Current);
    run.expect_current(target, found.as_ref());
    found.map(drop)
}

/// A range, a HEAD, or a read with a condition.
pub fn get_partly(run: &mut Run, target: &Target) -> Option<()> {
    let (versions, index) = some_object_version(run, target)?;
    let Version { id, object } = versions[index].clone();
    let object = object.filter(|object| !object.body.0.is_empty() && run.state.knows(target))?;
    let request = with_key(Which::Version(&id?).request(target, ""), object.encryption);
    let size = object.body.0.len();
    let etag = format!("\"{}\"", object.etag?);
    let first = run.below(size);
    let last = first + run.below(size - first);
    match run.below(4) {
        0 => {
            let reply = run.read(target.site, &Request { method: "HEAD".to_owned(), ..request }).expect(200);
            assert_eq!(reply.header("content-length"), Some(size.to_string().as_str()), "{target}");
        }
        1 => drop(run.read(target.site, &request.header("if-none-match", &etag)).expect(304)),
        _ => {
            let reply = run.read(target.site, &request.header("range", &format!("bytes={first}-{last}")));
            assert!(
                reply.expect(206).body == object.body.0[first..=last],
                "{target} has other bytes at {first}..={last}"
            );
        }
    }
    Some(())
}

pub fn list(run: &mut Run, target: &Target) -> Option<()> {
    run.check_listings(target);
    Some(())
}

pub fn read_bucket(run: &mut Run, target: &Target) -> Option<()> {
    run.check_bucket(target);
    Some(())
}
