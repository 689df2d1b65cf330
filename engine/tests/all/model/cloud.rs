//! A remote store in memory. It answers late and out of order, and can be unreachable, hang, or lose its
//! answers.

use buckets_engine::api::{
    ObjectError, RemoteAccess, RemoteAnswer, RemoteCondition, RemoteEntry, RemoteId, RemoteListing,
    RemoteObject, RemoteReply, RemoteRequest, RemoteVersion, RemoteWrite, Remotes,
};
use buckets_env::Env;
use buckets_env::sim::SimRng;
use bytes::Bytes;
use md5::Digest;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

const KEYS: &str = "the keys of the cloud";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Mood {
    #[default]
    Working,
    Away,
    Hanging,
    /// The store refuses writes.
    Full,
    /// One request in five fails. Half of the failed requests still take effect.
    Unreliable,
}

#[derive(Default)]
pub(crate) struct State {
    pub(crate) mood: Mood,
    pub(crate) is_versioned: bool,
    /// The versions of each key, oldest first. A delete marker has no body.
    pub(crate) objects: BTreeMap<String, Vec<RemoteObject>>,
    pub(crate) requests: usize,
    uploads: BTreeMap<String, BTreeMap<usize, Bytes>>,
    waiting: Vec<(RemoteRequest, RemoteAnswer)>,
    writes: u64,
}

#[derive(Default)]
pub(crate) struct Cloud(Mutex<State>);

impl std::fmt::Debug for Cloud {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Cloud")
    }
}

impl Remotes for Cloud {
    fn send(&self, _: RemoteId, access: RemoteAccess, request: RemoteRequest, answer: RemoteAnswer) {
        if access.keys == KEYS {
            self.state().waiting.push((request, answer))
        } else {
            answer(Err(ObjectError::Unavailable("it refuses the keys".into())))
        }
    }
}

impl Cloud {
    pub(crate) fn access() -> RemoteAccess {
        RemoteAccess { address: "cloud".to_owned(), keys: KEYS.to_owned() }
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }

    /// Answers requests for as long as `env` runs.
    pub(crate) fn serve(self: &Arc<Self>, env: &Env, mut random: SimRng) {
        let cloud = self.clone();
        let timer = env.clone();
        env.spawn(async move {
            loop {
                timer.sleep(Duration::from_millis(10)).await;
                cloud.answer_some(&mut random);
            }
        });
    }

    /// Answers most of the waiting requests. Returns whether any are left.
    pub(crate) fn answer_some(&self, random: &mut SimRng) -> bool {
        let mut state = self.state();
        let mut waiting = std::mem::take(&mut state.waiting);
        random.shuffle(&mut waiting);
        for (request, answer) in waiting {
            let fails = state.mood == Mood::Away || state.mood == Mood::Unreliable && random.one_in(5);
            if state.mood == Mood::Hanging || random.one_in(3) {
                state.waiting.push((request, answer));
            } else if fails {
                if state.mood == Mood::Unreliable && random.one_in(2) {
                    let _ = state.apply(request);
                }
                answer(Err(ObjectError::Unavailable("it is away".into())));
            } else {
                answer(state.apply(request));
            }
        }
        !state.waiting.is_empty()
    }
}

impl State {
    /// The body of the current version.
    pub(crate) fn body(&self, key: &str) -> Option<Bytes> {
        self.objects.get(key)?.last()?.body.clone()
    }

    /// Writes a version, or deletes the key if `body` is `None`. Returns the new version or delete marker.
    pub(crate) fn store(
        &mut self,
        RemoteWrite { key, headers, .. }: RemoteWrite,
        body: Option<Bytes>,
    ) -> RemoteObject {
        self.writes += 1;
        let object = RemoteObject {
            size: body.as_ref().map_or(0, Bytes::len) as u64,
            token: hex::encode(md5::Md5::digest(body.as_deref().unwrap_or_default())),
            modified_unix_ms: 1_000_000_000_000 + self.writes,
            headers,
            version: self
                .is_versioned
                .then(|| uuid::Uuid::new_v5(&uuid::Uuid::nil(), &self.writes.to_be_bytes()).to_string()),
            body,
            ..RemoteObject::default()
        };
        if !self.is_versioned {
            self.objects.remove(&key);
        }
        if self.is_versioned || object.body.is_some() {
            self.objects.entry(key).or_default().push(object.clone());
        }
        object
    }

    fn find(&self, key: &str, version: Option<String>) -> Result<&RemoteObject, ObjectError> {
        let found = self
            .objects
            .get(key)
            .and_then(|all| all.iter().rfind(|object| version.is_none() || object.version == version));
        found.filter(|object| object.body.is_some()).ok_or(ObjectError::NoSuchKey)
    }

    fn write(&mut self, write: RemoteWrite, body: Bytes) -> Result<RemoteReply, ObjectError> {
        if self.mood == Mood::Full {
            return Err(ObjectError::Unavailable("it is full".into()));
        }
        match (&write.condition, self.find(&write.key, None)) {
            (RemoteCondition::Always, _) | (RemoteCondition::IfAbsent, Err(_)) => {}
            (RemoteCondition::IfToken(token), Ok(present)) if *token == present.token => {}
            _ => return Err(ObjectError::PreconditionFailed),
        }
        Ok(RemoteReply::Text(self.store(write, Some(body)).token))
    }

    fn apply(&mut self, request: RemoteRequest) -> Result<RemoteReply, ObjectError> {
        self.requests += 1;
        let no_upload = || ObjectError::Unavailable("it has no such upload".into());
        Ok(match request {
            RemoteRequest::Describe { key, version, body_bytes_max, .. } => {
                let object = self.find(&key, version)?.clone();
                let body = if object.size <= body_bytes_max { object.body.clone() } else { None };
                RemoteReply::Object(Box::new(RemoteObject { body, ..object }))
            }
            RemoteRequest::Read { key, version, token, range } => match self.find(&key, version)? {
                object if token.is_some_and(|token| token != object.token) => {
                    return Err(ObjectError::PreconditionFailed);
                }
                object => RemoteReply::Bytes(
                    object.body.as_ref().unwrap().slice(range.start as usize..range.end as usize),
                ),
            },
            RemoteRequest::Write(write, body) => self.write(write, body)?,
            RemoteRequest::BeginUpload(_) => {
                self.uploads.insert(self.requests.to_string(), BTreeMap::new());
                RemoteReply::Text(self.requests.to_string())
            }
            RemoteRequest::WritePart { upload, index, body, .. } => {
                self.uploads.get_mut(&upload).ok_or_else(no_upload)?.insert(index, body);
                RemoteReply::Text(index.to_string())
            }
            RemoteRequest::CompleteUpload(write, upload, parts) => {
                let written = self.uploads.remove(&upload).ok_or_else(no_upload)?;
                let parts = Vec::from_iter(parts.iter().map(|part| &written[&part.parse().unwrap()][..]));
                self.write(write, parts.concat().into())?
            }
            RemoteRequest::AbortUpload { upload, .. } => {
                self.uploads.remove(&upload);
                RemoteReply::Done
            }
            RemoteRequest::Delete(key) => {
                self.store(RemoteWrite { key, ..RemoteWrite::default() }, None);
                RemoteReply::Done
            }
            RemoteRequest::List(listing) => self.list(&listing),
            RemoteRequest::S3(..) => unreachable!("this store does not say that it is S3"),
        })
    }

    fn list(
        &self,
        RemoteListing { prefix, delimiter, after, versions, max_keys, .. }: &RemoteListing,
    ) -> RemoteReply {
        let mut entries = Vec::<RemoteEntry>::new();
        for (key, all) in self
            .objects
            .iter()
            .filter(|(key, _)| key.starts_with(prefix) && (*versions || self.body(key).is_some()))
        {
            let version = |object: &RemoteObject| RemoteVersion {
                id: object.version.clone(),
                is_delete_marker: object.body.is_none(),
                modified_unix_ms: object.modified_unix_ms,
            };
            let end = delimiter.as_ref().and_then(|delimiter| {
                Some(prefix.len() + key[prefix.len()..].find(delimiter)? + delimiter.len())
            });
            entries.push(match end {
                Some(end) => RemoteEntry { text: key[..end].to_owned(), ..RemoteEntry::default() },
                None => RemoteEntry {
                    text: key.clone(),
                    object: all.last().map(|object| RemoteObject {
                        body: None,
                        headers: Vec::new(),
                        ..object.clone()
                    }),
                    versions: if *versions { all.iter().rev().map(version).collect() } else { Vec::new() },
                },
            });
        }
        entries.dedup_by(|next, one| next.text == one.text);
        entries.retain(|entry| after.as_ref().is_none_or(|after| entry.text > *after));
        let has_more = entries.len() > *max_keys;
        entries.truncate(*max_keys);
        RemoteReply::Page(entries, has_more)
    }
}
