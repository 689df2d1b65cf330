/**
 * The queue of uploads. They continue while the user looks at other pages.
 *
 * What must hold: in a bucket that keeps no versions, an upload replaces an object only if the user has agreed. The
 * server is asked for the versioning while the files are sent, because anybody may suspend it.
 */

import { md5 } from "@noble/hashes/legacy.js";
import { bytesToHex } from "@noble/hashes/utils.js";
import { useSyncExternalStore } from "react";
import {
  IF_ABSENT,
  isNameTaken,
  mayPass,
  ServiceError,
  type ServiceRequest,
  type Signer,
  send,
  unlessHidden,
} from "../aws/request";
import { currentSession } from "../session/session";
import { abortUpload, completeUpload, createUpload, listParts, type MultipartUpload } from "./multipart";
import { numberedKey, pathOf } from "./names";
import { hasNullVersion } from "./objects";
import { inParallel } from "./parallel";
import { persist, sendBody } from "./transfer";
import { forgetUnfinishedUploads, rememberUpload, unfinishedUpload } from "./unfinished";
import { getVersioning, type Versioning } from "./versioning";

export type IfTaken = "replace" | "skip" | "keepBoth";

/** The files that were chosen together. The user is asked once for all of them. */
export interface Batch {
  /** What to do with a file whose name is taken. Undefined until the user has answered. */
  ifTaken?: IfTaken;
  /** Whether the versioning of the bucket is suspended. Undefined until that is known. */
  isSuspended?: boolean;
  /** The last request for the versioning. Its answer is undefined if the user may not read the versioning. */
  versioning?: { askedMs: number; answer: Promise<Versioning | undefined> };
}

export interface Upload {
  id: number;
  /** The session that started it. Another user may have signed in since. */
  session: Signer;
  bucket: string;
  key: string;
  file: File;
  batch: Batch;
  /** Whether an object has been found at `key`. */
  isTaken: boolean;
  /** The key that the user chose, and the number that was added to it to keep both files. */
  renamed?: { from: string; number: number };
  /** `asking`: the name is taken, and the upload waits for `answerIfTaken`. */
  state: "waiting" | "running" | "asking" | "done" | "skipped" | "failed" | "cancelled";
  sentBytes: number;
  /** Why it has failed, or why it waits before it tries again. */
  error?: unknown;
  /** The ETags of the parts that were sent. Not all are the MD5 of the part. */
  sentParts: Map<number, string>;
}

/** Larger files are sent in parts, so that a lost connection costs one part only. */
const PART_BYTES = 32 * 2 ** 20;
const PARTS_MAX = 10_000;
/** The name of a larger file is looked up first, so that the file is not sent in vain. */
const UNCHECKED_BYTES_MAX = 2 ** 20;
/** Files that begin within this time share one request for the versioning. */
const VERSIONING_AGE_MS_MAX = 1000;
const UPLOADS_AT_ONCE = 4;
/** How often components are told about progress. */
const NOTIFY_INTERVAL_MS = 150;
/** Why uploads are aborted when their session has ended. */
const EXPIRED = "expired";

let uploads: Upload[] = [];
let shown: readonly Upload[] = [];
let nextId = 1;
let notifyTimer: ReturnType<typeof setTimeout> | undefined;
const running = new Map<number, { abort: AbortController; end: Promise<void> }>();
const listeners = new Set<() => void>();
const finishedListeners = new Set<() => void>();

function notify() {
  if (notifyTimer) return;
  notifyTimer = setTimeout(() => {
    notifyTimer = undefined;
    shown = [...uploads];
    for (const listener of listeners) listener();
  }, NOTIFY_INTERVAL_MS);
}

function subscribe(listener: () => void) {
  listeners.add(listener);
  return () => listeners.delete(listener);
}

export function useUploads(): readonly Upload[] {
  return useSyncExternalStore(subscribe, () => shown);
}

/** Calls the listener whenever nothing is being sent any more, and returns a function that ends this. */
export function onUploadsFinished(listener: () => void): () => void {
  finishedListeners.add(listener);
  return () => finishedListeners.delete(listener);
}

/** Files that are being sent are left out. */
export function addUploads(bucket: string, chosen: { key: string; file: File }[]) {
  const session = currentSession();
  const batch: Batch = {};
  const isSame = (a: File, b: File) => a.size === b.size && a.lastModified === b.lastModified;
  const isBeingSent = ({ key, file }: { key: string; file: File }) =>
    uploads.some(sent => isPending(sent) && sent.bucket === bucket && sent.key === key && isSame(sent.file, file));
  const files = chosen.filter(file => !isBeingSent(file));
  const added = files.map(
    ({ key, file }): Upload => ({
      id: nextId++,
      session,
      bucket,
      key,
      file,
      batch,
      isTaken: false,
      state: "waiting",
      sentBytes: 0,
      sentParts: new Map(),
    }),
  );
  const keys = new Set(files.map(({ key }) => key));
  const isAgain = (upload: Upload) => upload.bucket === bucket && keys.has(upload.key);
  // What was chosen last replaces what is still being sent, however long each takes.
  for (const former of uploads.filter(upload => isPending(upload) && isAgain(upload))) {
    former.state = "cancelled";
    running.get(former.id)?.abort.abort();
  }
  const hasFailed = (upload: Upload) => upload.state === "failed" && !isAgain(upload);
  uploads = [...uploads.filter(upload => isPending(upload) || hasFailed(upload)), ...added];
  startWaiting();
}

export function isPending({ state }: Upload): boolean {
  return state === "waiting" || state === "running" || state === "asking";
}

export function hasPendingUploads(): boolean {
  return uploads.some(isPending);
}

/** Forgets uploads that have ended. Returns when the server has removed the parts of those that have failed. */
export async function clearUploads(): Promise<void> {
  const ended = uploads.filter(upload => !isPending(upload));
  uploads = uploads.filter(isPending);
  notify();
  await Promise.all(ended.map(discardParts));
}

/** The same for all, when the session has ended. */
export async function endUploads(): Promise<void> {
  await cancelUploads();
  await clearUploads();
  forgetUnfinishedUploads();
}

/** The session has expired, so nothing can be removed either. Who signs in and chooses the same files goes on where they were. */
export function stopUploads() {
  uploads = [];
  for (const { abort } of running.values()) abort.abort(EXPIRED);
  notify();
}

/** The others go on. */
export function cancelUpload(upload: Upload) {
  upload.state = "cancelled";
  running.get(upload.id)?.abort.abort();
  notify();
}

/** Returns when the server has removed the parts that it got. */
export async function cancelUploads(): Promise<void> {
  for (const upload of uploads.filter(isPending)) upload.state = "cancelled";
  for (const { abort } of running.values()) abort.abort();
  notify();
  await Promise.all([...running.values()].map(({ end }) => end));
}

export function retryUploads() {
  for (const upload of uploads) if (upload.state === "failed") upload.state = "waiting";
  startWaiting();
}

export function answerIfTaken(batch: Batch, ifTaken: IfTaken) {
  batch.ifTaken = ifTaken;
  for (const upload of uploads) if (upload.batch === batch && upload.state === "asking") upload.state = "waiting";
  startWaiting();
}

function startWaiting() {
  for (const upload of uploads) {
    if (running.size >= UPLOADS_AT_ONCE) break;
    if (upload.state !== "waiting") continue;
    const abort = new AbortController();
    running.set(upload.id, { abort, end: run(upload, abort.signal) });
  }
  notify();
}

async function run(upload: Upload, signal: AbortSignal) {
  upload.state = "running";
  upload.error = undefined;
  try {
    upload.state = await store(upload, signal);
    upload.sentBytes = upload.state === "done" ? upload.file.size : 0;
    upload.error = undefined;
  } catch (error) {
    upload.state = signal.aborted ? "cancelled" : "failed";
    upload.error = error;
    // Those of failed uploads stay: trying again sends only the others.
    if (signal.aborted && signal.reason !== EXPIRED) await discardParts(upload);
  }
  running.delete(upload.id);
  startWaiting();
  if (running.size === 0) for (const listener of finishedListeners) listener();
}

async function store(upload: Upload, signal: AbortSignal): Promise<"done" | "asking" | "skipped"> {
  for (;;) {
    signal.throwIfAborted();
    const { ifTaken } = upload.batch;
    const replaces = await mayReplace(upload, signal);
    if (upload.isTaken && !replaces) {
      if (ifTaken === undefined) return "asking";
      await discardParts(upload);
      if (ifTaken === "skip") return "skipped";
      takeNextName(upload);
    }
    if (await sendFile(upload, signal, replaces)) return "done";
    upload.isTaken = true;
  }
}

/** Whether the user has agreed to replace objects, or the bucket now keeps what is replaced. */
async function mayReplace(upload: Upload, signal: AbortSignal): Promise<boolean> {
  const { batch, bucket, session } = upload;
  if (batch.ifTaken === "replace") return true;
  const versioning = await persistFor(upload, signal, () => {
    if (!batch.versioning || performance.now() - batch.versioning.askedMs > VERSIONING_AGE_MS_MAX) {
      const answer = unlessHidden(getVersioning(bucket, what => send(session, what)));
      batch.versioning = { askedMs: performance.now(), answer };
    }
    return batch.versioning.answer;
  });
  signal.throwIfAborted();
  batch.isSuspended = versioning === "suspended";
  return versioning === "enabled" && batch.ifTaken === undefined;
}

/** Leaves out the names of the other files in the queue. */
function takeNextName(upload: Upload) {
  const { from, number } = upload.renamed ?? { from: upload.key, number: 1 };
  upload.renamed = { from, number: number + 1 };
  upload.key = numberedKey(from, number + 1);
  upload.isTaken = false;
  const hasSameName = (other: Upload) => other.key === upload.key && other.bucket === upload.bucket;
  if (uploads.some(other => other !== upload && hasSameName(other))) takeNextName(upload);
}

/** Returns false if the name is taken, and the object may not be replaced. `isFree`: a lookup has found no object. */
async function sendFile(upload: Upload, signal: AbortSignal, replaces: boolean, isFree = false): Promise<boolean> {
  const { size } = upload.file;
  if (!replaces && upload.batch.isSuspended && (await replacesVersion(upload, signal))) return false;
  if (!replaces && size > UNCHECKED_BYTES_MAX && (await lookUp(upload, signal)) === "taken") return false;
  try {
    if (size <= PART_BYTES) await sendWhole(upload, signal, replaces ? {} : IF_ABSENT);
    // Sending the parts can take hours, so the versioning is asked again at their end.
    else await sendInParts(upload, signal, async () => isFree || (replaces && (await mayReplace(upload, signal))));
    return true;
  } catch (error) {
    if (isNameTaken(error)) return false;
    if (replaces || !(error instanceof ServiceError && error.code === "NotImplemented")) throw error;
    // The store of a gateway bucket may refuse conditions, as Google does for large objects. A lookup then has to do.
    const name = await lookUp(upload, signal);
    if (name === "unknown") throw error;
    return name === "free" && sendFile(upload, signal, true, true);
  }
}

/** With suspended versioning, a write replaces the version `null`. `If-None-Match` does not protect it behind a delete marker. */
function replacesVersion(upload: Upload, signal: AbortSignal): Promise<boolean> {
  const ask = (what: ServiceRequest) => send(upload.session, { ...what, signal });
  return persistFor(upload, signal, () => hasNullVersion(upload, ask));
}

/** Whether an object has the name of the upload. Not everybody who may upload may know that. */
async function lookUp(upload: Upload, signal: AbortSignal): Promise<"taken" | "free" | "unknown"> {
  try {
    await send(upload.session, { method: "HEAD", path: pathOf(upload), signal });
    return "taken";
  } catch (error) {
    return error instanceof ServiceError && error.status === 404 ? "free" : "unknown";
  }
}

function typeOf(upload: Upload) {
  return upload.file.type || "application/octet-stream";
}

/** Repeats a request of an upload. Meanwhile it is shown what it waits for. */
function persistFor<T>(upload: Upload, signal: AbortSignal, work: () => Promise<T>): Promise<T> {
  return persist(work, signal, error => {
    upload.error = error;
    notify();
  });
}

function report(upload: Upload, sentBytes: number) {
  upload.sentBytes = sentBytes;
  upload.error = undefined;
  notify();
}

async function sendWhole(upload: Upload, signal: AbortSignal, condition: Record<string, string>) {
  const headers = { "content-type": typeOf(upload), ...condition };
  const what = { method: "PUT", path: pathOf(upload), body: upload.file, headers } as const;
  await persistFor(upload, signal, () =>
    sendBody(upload.session, what, signal, bytes => {
      report(upload, bytes);
    }),
  );
}

async function sendInParts(upload: Upload, signal: AbortSignal, replaces: () => Promise<boolean>) {
  const { file, session } = upload;
  const { multipart, etags } = await persistFor(upload, signal, () => beginParts(upload));
  const partBytes = Math.max(PART_BYTES, Math.ceil(file.size / PARTS_MAX));
  const contentOf = (number: number) => file.slice((number - 1) * partBytes, number * partBytes);
  const sent = new Map([...etags.keys()].map(number => [number, contentOf(number).size]));
  const onProgress = (number: number, bytes: number) => {
    sent.set(number, bytes);
    report(
      upload,
      [...sent.values()].reduce((sum, bytes) => sum + bytes, 0),
    );
  };
  const sendPart = (number: number) => {
    const query = { partNumber: number, uploadId: multipart.uploadId };
    const what = { method: "PUT", path: multipart.path, query, body: contentOf(number) } as const;
    return persistFor(upload, signal, () => sendBody(session, what, signal, bytes => onProgress(number, bytes)));
  };
  const all = await inParallel(Math.ceil(file.size / partBytes), async number => {
    const known = etags.get(number);
    if (known && (known === upload.sentParts.get(number) || (await isMd5(known, contentOf(number))))) return known;
    const etag = await sendPart(number);
    upload.sentParts.set(number, etag);
    return etag;
  });
  const condition = (await replaces()) ? {} : IF_ABSENT;
  await persistFor(upload, signal, () => completeUpload(session, multipart, all, condition));
  rememberUpload(upload, undefined);
}

/** Whether the ETag is the MD5 of the content: a file may have changed and still have the same name, size and time. */
async function isMd5(etag: string, content: Blob): Promise<boolean> {
  const hash = md5.create();
  const reader = content.stream().getReader();
  for (let read = await reader.read(); !read.done; read = await reader.read()) hash.update(read.value);
  return bytesToHex(hash.digest()) === etag.replaceAll('"', "");
}

/** Goes on with the parts that the server has from an earlier attempt. */
async function beginParts(upload: Upload): Promise<{ multipart: MultipartUpload; etags: Map<number, string> }> {
  const path = pathOf(upload);
  const uploadId = unfinishedUpload(upload);
  if (uploadId) {
    const multipart = { path, uploadId };
    try {
      return { multipart, etags: await listParts(upload.session, multipart) };
    } catch (error) {
      // Otherwise the upload is gone, or the user may not see its parts.
      if (mayPass(error)) throw error;
    }
  }
  const multipart = await createUpload(upload.session, path, { "content-type": typeOf(upload) });
  rememberUpload(upload, multipart.uploadId);
  return { multipart, etags: new Map() };
}

async function discardParts(upload: Upload) {
  const uploadId = unfinishedUpload(upload);
  if (!uploadId) return;
  rememberUpload(upload, undefined);
  upload.sentParts.clear();
  await abortUpload(upload.session, { path: pathOf(upload), uploadId });
}
