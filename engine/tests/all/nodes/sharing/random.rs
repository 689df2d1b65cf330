//! Random copies, overwrites, deletions, snapshots and forks, against a model, while the deployment deduplicates, splits, moves, recodes,
//! crashes and loses disks, and while bodies move between classes. Whatever can be named reads back whole, and after everything is deleted no chunk is left.

use super::remotes::{add_class_set, check_tier_is_left_empty, set_transitions};
use super::{change, check_nothing_stays, copy_as_part, fork, list, open, run, snapshot};
use crate::model::cloud::{Cloud, Mood};
use crate::model::nodes::Nodes;
use crate::model::with_class;
use crate::model::{Content, complete_in, put_into, put_request, read_in, upload_into};
use crate::nodes::recode::{recode, wait_until_recoded};
use crate::nodes::{pages_of, wait_until_complete};
use crate::renames;
use crate::verify::{check_clean, verify};
use buckets_engine::api::{
    BodyError, ListEntry, ListRequest, ListUploadsRequest, ObjectError, RenameRequest, SettingsChange,
    SharingChange, Versioning, WriteCondition,
};
use buckets_engine::object::store::Store;
use buckets_env::Env;
use buckets_env::sim::{SimRng, sweep};
use buckets_ring::plan::Change;
use futures::future::{join, join_all};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::Duration;

const KEYS: [&str; 6] = ["a", "b/1", "b/2", "c", "d/1", "e"];
const ROUNDS: u64 = 24;
const BUCKETS_MAX: usize = 5;

type Objects = BTreeMap<&'static str, Content>;

#[derive(Default)]
struct Bucket {
    present: Objects,
    snapshots: BTreeMap<u64, Objects>,
    /// Of a fork: a bucket, and the epoch of its snapshot.
    source: Option<(usize, u64)>,
    is_versioned: bool,
}

/// An object in the present or in a snapshot.
#[derive(Clone, Copy, Debug)]
struct Source {
    bucket: usize,
    epoch: Option<u64>,
    key: &'static str,
}

#[derive(Clone, Copy, Debug)]
enum Write {
    Put(Content),
    Upload(Content),
    Delete,
    Copy(Source),
    CopyAsPart(Source),
    Restore(u64),
}

/// Few, so that many are equal: inline, small, long enough to be borrowed, and spread.
fn content(random: &mut SimRng, has_classes: bool) -> Content {
    let all = [
        (6, 100),
        (7, 9000),
        (2, 70_000),
        (1, 70_000),
        (8, 70_000),
        (4, 70_000),
        (30, 125_000),
        (10, 125_000),
        (28, 125_000),
    ];
    let (seed, len) = *random.pick(&all);
    if !has_classes {
        return Content { seed, len };
    }
    let content = Content { seed, len: if len > 100_000 { 140_000 } else { len } };
    *random.pick(&[content, content, with_class("COLD", content), with_class("HDD", content)])
}

fn name(bucket: usize) -> String {
    format!("bucket{bucket}")
}

/// The clients use the first node. The others fail.
struct Run<'a> {
    nodes: &'a Nodes,
    env: Env,
    store: Store,
    buckets: Vec<Bucket>,
    has_classes: bool,
}

impl Run<'_> {
    /// Repeats a request until it gets an answer that does not depend on a failure.
    async fn answer<T>(&self, request: impl AsyncFn() -> Result<T, ObjectError>) -> Result<T, ObjectError> {
        for _ in 0..100 {
            let of_source =
                |error| if let ObjectError::Body(BodyError::Source(error)) = error { *error } else { error };
            match request().await.map_err(of_source) {
                Err(ObjectError::Unavailable(_) | ObjectError::Conflict(_)) => {
                    self.env.sleep(Duration::from_secs(1)).await
                }
                answer => return answer,
            }
        }
        request().await
    }

    fn objects(&self, bucket: usize, epoch: Option<u64>) -> &Objects {
        epoch.map_or(&self.buckets[bucket].present, |epoch| &self.buckets[bucket].snapshots[&epoch])
    }

    fn some_epoch(&self, random: &mut SimRng, bucket: usize) -> Option<u64> {
        let epochs = Vec::from_iter(self.buckets[bucket].snapshots.keys().copied());
        (!epochs.is_empty()).then(|| *random.pick(&epochs))
    }

    fn some_bucket(&self, random: &mut SimRng) -> usize {
        random.below(self.buckets.len() as u64) as usize
    }

    fn some_write(&self, random: &mut SimRng, bucket: usize) -> Write {
        let from = self.some_bucket(random);
        let epoch = self.some_epoch(random, from).filter(|_| random.one_in(3));
        let key = *random.pick(&KEYS);
        let source = Source { bucket: from, epoch, key };
        match (random.below(12), self.some_epoch(random, bucket)) {
            (0, _) => Write::Upload(content(random, self.has_classes)),
            (1 | 2, _) => Write::Delete,
            (3..=6, _) => Write::Copy(source),
            (7, _) => Write::CopyAsPart(source),
            (8, Some(epoch)) => Write::Restore(epoch),
            _ => Write::Put(content(random, self.has_classes)),
        }
    }

    /// Adds what the key may hold to `tried` before each attempt, and returns what it holds afterwards. Fails with `NoSuchKey` without a source.
    async fn write(
        &self,
        (bucket, key): (usize, &'static str),
        write: Write,
        tried: &Cell<Vec<Content>>,
    ) -> Result<Option<Content>, ObjectError> {
        let (store, to) = (&self.store, &name(bucket));
        let note = |content| tried.set([tried.take(), vec![content]].concat());
        let source = match write {
            Write::Delete => return store.delete(to, key, None, WriteCondition::Always).await.map(|_| None),
            Write::Put(content) => {
                return put_into(store, to, key, content, WriteCondition::Always)
                    .await
                    .map(|_| Some(content));
            }
            Write::Upload(content) => {
                let (upload, parts) = upload_into(store, to, key, content).await?;
                return complete_in(store, to, key, upload, parts, WriteCondition::Always)
                    .await
                    .map(|_| Some(content));
            }
            Write::Copy(source) | Write::CopyAsPart(source) => source,
            Write::Restore(epoch) => Source { bucket, epoch: Some(epoch), key },
        };
        let (reader, content) =
            match open(&store.clone().at(source.epoch), &name(source.bucket), source.key).await {
                Err(ObjectError::DeleteMarker { .. }) => return Err(ObjectError::NoSuchKey),
                opened => opened?,
            };
        note(content);
        match write {
            Write::CopyAsPart(_) => copy_as_part(store, (reader, content), (to, key)).await?,
            Write::Restore(_) => drop(store.restore(put_request(to, key, content), reader).await?),
            _ => drop(store.copy(put_request(to, key, content), reader).await?),
        }
        Ok(Some(content))
    }

    /// What a key holds, which must be one of `possible`.
    async fn read(
        &self,
        Source { bucket, epoch, key }: Source,
        possible: &[Option<Content>],
    ) -> Option<Content> {
        let (store, bucket) = (self.store.clone().at(epoch), name(bucket));
        let what = format!("{bucket}/{key} at {epoch:?}");
        let found = self.answer(async || read_in(&store, &bucket, key, None).await).await;
        let found = found.unwrap_or_else(|error| panic!("{what}: {error:?}"));
        let content = found.as_ref().map(|found| Content { seed: found.seed, len: found.bytes.len() as u64 });
        assert!(possible.contains(&content), "{what} is {content:?}, not one of {possible:?}");
        assert!(
            found.map(|found| found.bytes) == content.map(|content| content.bytes()),
            "{what} has other bytes"
        );
        content
    }

    /// Writes several keys at once, and sometimes takes a snapshot meanwhile.
    async fn write_some(&mut self, random: &mut SimRng) {
        let targets = (0..4).map(|_| (self.some_bucket(random), *random.pick(&KEYS)));
        let targets = Vec::from_iter(targets);
        let writes = BTreeMap::from_iter(
            targets.into_iter().map(|target| (target, self.some_write(random, target.0))),
        );
        let (taken_of, delay) = (self.some_bucket(random), Duration::from_micros(random.below(4000)));
        let takes = random.one_in(3);
        let take = async {
            self.env.sleep(delay).await;
            if takes {
                Some(self.answer(async || snapshot(&self.store, &name(taken_of)).await).await.unwrap())
            } else {
                None
            }
        };
        let all = writes.iter().map(async |(&(bucket, key), &write)| {
            let tried = Cell::default();
            let written = self.answer(async || self.write((bucket, key), write, &tried).await).await;
            let mut possible = Vec::from_iter(tried.take().into_iter().map(Some));
            possible.push(self.buckets[bucket].present.get(key).copied());
            let now = match written {
                Ok(now) => now,
                Err(ObjectError::NoSuchKey) => {
                    self.read(Source { bucket, epoch: None, key }, &possible).await
                }
                Err(error) => panic!("{write:?} to {bucket}/{key}: {error:?}"),
            };
            possible.push(now);
            (bucket, key, now, possible)
        });
        let (written, epoch) = join(join_all(all), take).await;
        let mut seen = self.buckets[taken_of].present.clone();
        for (bucket, key, now, possible) in written {
            if bucket == taken_of && epoch.is_some() {
                set(&mut seen, key, self.read(Source { bucket, epoch, key }, &possible).await);
            }
            set(&mut self.buckets[bucket].present, key, now);
        }
        self.buckets[taken_of].snapshots.extend(epoch.map(|epoch| (epoch, seen)));
    }

    async fn rename(&mut self, random: &mut SimRng) {
        let (bucket, from, to) = (self.some_bucket(random), *random.pick(&KEYS), *random.pick(&KEYS));
        let Bucket { present, is_versioned, .. } = &self.buckets[bucket];
        let Some(&content) = present.get(from).filter(|_| from != to && !is_versioned) else { return };
        let request = || RenameRequest { bucket: name(bucket), ..renames::request(from, to, content) };
        let renamed = self.answer(async || renames::send(&self.store, request()).await).await;
        assert!(matches!(renamed, Ok(()) | Err(ObjectError::NoSuchKey)), "{renamed:?}");
        self.buckets[bucket].present.remove(from);
        self.buckets[bucket].present.insert(to, content);
    }

    async fn change_buckets(&mut self, random: &mut SimRng) {
        let (bucket, store) = (self.some_bucket(random), &self.store);
        match (random.below(8), self.some_epoch(random, bucket)) {
            (0..=2, Some(epoch)) if self.buckets.len() < BUCKETS_MAX => {
                let new = name(self.buckets.len());
                let forked =
                    self.answer(async || fork(store, (&name(bucket), Some(epoch)), &new).await).await;
                assert!(matches!(forked, Ok(()) | Err(ObjectError::BucketExists)), "{forked:?}");
                let present = self.buckets[bucket].snapshots[&epoch].clone();
                self.buckets.push(Bucket { present, source: Some((bucket, epoch)), ..Bucket::default() });
            }
            (3 | 4, Some(epoch)) => {
                let remove =
                    async || store.remove_snapshots(&*store.bucket(&name(bucket)).await?, vec![epoch]).await;
                let has_fork = self.buckets.iter().any(|other| other.source == Some((bucket, epoch)));
                assert_eq!(self.answer(remove).await.is_err(), has_fork);
                self.buckets[bucket].snapshots.retain(|known, _| has_fork || *known != epoch);
            }
            (5, _) if bucket > 0 => {
                let versioning =
                    SettingsChange::Versioning(*random.pick(&[Versioning::Enabled, Versioning::Suspended]));
                let set = async || {
                    store.change_settings(&*store.bucket(&name(bucket)).await?, versioning.clone()).await
                };
                self.answer(set).await.unwrap();
                self.buckets[bucket].is_versioned = true;
            }
            _ => {
                let is_on = !random.one_in(4);
                self.answer(async || change(store, &name(bucket), SharingChange::Deduplication(is_on)).await)
                    .await
                    .unwrap();
            }
        }
    }

    async fn check(&self, bucket: usize, epoch: Option<u64>) {
        let (objects, store) = (self.objects(bucket, epoch), self.store.clone().at(epoch));
        let listed = self.answer(async || list(&store, &name(bucket), pages_of(2)).await).await.unwrap();
        assert_eq!(listed, Vec::from_iter(objects.keys().copied()), "bucket {bucket} at {epoch:?}");
        for key in KEYS {
            self.read(Source { bucket, epoch, key }, &[objects.get(key).copied()]).await;
        }
    }

    async fn check_all(&self) {
        for (number, bucket) in self.buckets.iter().enumerate() {
            for epoch in bucket.snapshots.keys().copied().map(Some).chain([None]) {
                self.check(number, epoch).await;
            }
        }
    }

    /// Forks first.
    async fn remove_all(&self) {
        let store = &self.store;
        for bucket in (0..self.buckets.len()).rev().map(name) {
            let info = store.bucket(&bucket).await.unwrap();
            let epochs = info
                .settings
                .sharing
                .iter()
                .flat_map(|sharing| &sharing.snapshots)
                .map(|snapshot| snapshot.epoch);
            store.remove_snapshots(&info, epochs.collect()).await.unwrap();
            let uploads = store
                .list_uploads(&bucket, ListUploadsRequest { max_uploads: 1000, ..Default::default() })
                .await;
            for upload in uploads.unwrap().uploads {
                store.abort_upload(&bucket, &upload.key, upload.upload).await.unwrap();
            }
            for entry in store
                .list_own(&bucket, ListRequest { versions: true, ..pages_of(1000) })
                .await
                .unwrap()
                .entries
            {
                let ListEntry::Object(object) = entry else { unreachable!("no delimiter was sent") };
                let version = object.version.map(|version| version.id());
                store.delete(&bucket, &object.key, version, WriteCondition::Always).await.unwrap();
            }
            store.delete_without_own_objects(&bucket).await.unwrap();
        }
    }
}

fn set(objects: &mut Objects, key: &'static str, content: Option<Content>) {
    objects.remove(key);
    objects.extend(content.map(|content| (key, content)));
}

/// Begins one change of the deployment or one failure after the other, until `is_over`.
pub(super) async fn disturb(
    nodes: &Nodes,
    env: &Env,
    store: &Store,
    mut random: SimRng,
    is_over: &Cell<bool>,
) {
    let mut changes = vec![0, 1, 2];
    random.shuffle(&mut changes);
    while !is_over.get() {
        env.sleep(Duration::from_millis(random.below(6000))).await;
        let node = 1 + random.below(2) as usize;
        let change = match changes.pop_if(|_| random.one_in(2)) {
            Some(0) => Some(Change::SplitPartitions { partitions: 2 }),
            Some(1) => Some(Change::AddDisks { set: 0, disks: nodes.format_added(node, &["/added"]).await }),
            Some(_) => Some(recode("1+2")),
            None => None,
        };
        if let Some(change) = change {
            // It may be refused because of another one.
            let _ = store.change_topology(change).await;
            env.sleep(Duration::from_millis(random.below(1000))).await;
        }
        let loses_disk = nodes.are_complete() && random.one_in(2);
        match random.one_in(2) {
            true => nodes.crash(node),
            false => nodes.kill(node),
        }
        env.sleep(Duration::from_millis(random.below(5000))).await;
        if loses_disk {
            nodes.replace(node, "/d1").await;
        }
        nodes.start(node);
        nodes.store(env, node, 0).await;
        if loses_disk || random.one_in(2) {
            wait_until_complete(env, nodes).await;
        }
    }
}

#[test]
fn all_that_can_be_named_reads_back_and_nothing_stays() {
    sweep(0..6, |seed| run_model(seed, false));
}

#[test]
fn the_same_holds_while_bodies_move_between_classes_and_an_unreliable_tier() {
    sweep(0..4, |seed| run_model(seed, true));
}

fn run_model(seed: u64, has_classes: bool) {
    run(seed, async |simulation, nodes, env| {
        let (store, mut random) = (nodes.store(&env, 0, 0).await, simulation.rng());
        let buckets = vec![Bucket::default(), Bucket::default()];
        let mut run = Run { nodes, env: env.clone(), store: store.clone(), buckets, has_classes };
        for bucket in 0..run.buckets.len() {
            store.create_bucket(&name(bucket), "").await.unwrap();
        }
        if has_classes {
            nodes.cloud.serve(&env, random.fork());
            add_class_set(nodes, &env, &store).await;
            store.add_tier("COLD", Cloud::access()).await.unwrap();
            set_transitions(&store, &name(0), &[("b/", "COLD", 0), ("c", "HDD", 0)]).await;
            nodes.cloud.state().mood = Mood::Unreliable;
        }
        let (is_over, faults) = (Cell::new(false), random.fork());
        let clients = async {
            for _ in 0..ROUNDS {
                run.write_some(&mut random).await;
                run.rename(&mut random).await;
                run.change_buckets(&mut random).await;
                if has_classes && random.one_in(4) {
                    let is_emptied = random.one_in(3);
                    run.answer(async || store.drain_tier("COLD", is_emptied).await).await.unwrap();
                }
                // Now and then long enough for unused references to be looked for.
                let pause_max = if random.one_in(12) { 100_000 } else { 2000 };
                env.sleep(Duration::from_millis(random.below(pause_max))).await;
                let bucket = run.some_bucket(&mut random);
                run.check(bucket, run.some_epoch(&mut random, bucket).filter(|_| random.one_in(2))).await;
            }
            is_over.set(true);
        };
        join(clients, disturb(nodes, &env, &store, faults, &is_over)).await;
        nodes.cloud.state().mood = Mood::Working;
        wait_until_recoded(&env, run.nodes).await;
        env.sleep(Duration::from_secs(150)).await;
        run.check_all().await;
        check_clean(&verify(&store).await);
        run.remove_all().await;
        match has_classes {
            true => check_tier_is_left_empty(nodes, &store).await,
            false => check_nothing_stays(&store).await,
        }
    });
}
