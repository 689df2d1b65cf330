/** Names of buckets and objects, and their paths. Parts of the console's address end here, so nothing else may build such a path. */

export interface ObjectName {
  bucket: string;
  key: string;
  versionId?: string;
}

/** Why a name is not allowed; undefined if it is. */
export function bucketNameProblem(name: string): string | undefined {
  if (name.length < 3 || name.length > 63) return "A name has 3 to 63 characters.";
  if (!/^[a-z0-9.-]+$/.test(name)) return "A name has lower-case letters, digits, hyphens and dots only.";
  if (!/^[a-z0-9].*[a-z0-9]$/.test(name)) return "A name begins and ends with a letter or a digit.";
  if (/\.\.|^\d+\.\d+\.\d+\.\d+$/.test(name)) return "A name is not an IP address and has no two dots in a row.";
  if (name === "buckets" || name === "minio") return `The name “${name}” is reserved.`;
  return undefined;
}

/** The bucket as which a snapshot is read; undefined if that name would be too long. */
export function bucketOfSnapshot(bucket: string, version: string): string | undefined {
  const name = `${bucket}--snapshot-${version}`;
  return bucketNameProblem(name) ? undefined : name;
}

/** The reverse of `bucketOfSnapshot`. A version is a time in nanoseconds. */
export function snapshotOfBucket(name: string): { bucket: string; taken: Date } | undefined {
  const [, bucket, unixMs] = name.match(/^(.+)--snapshot-(\d{13})\d{6}$/) ?? [];
  return bucket ? { bucket, taken: new Date(Number(unixMs)) } : undefined;
}

/** Throws if the name is not one of a bucket: the path could belong to the admin API. */
export function pathOfBucket(bucket: string): string {
  const problem = bucketNameProblem(bucket);
  if (problem) throw new Error(`“${bucket}” is not the name of a bucket. ${problem}`);
  return `/${bucket}`;
}

/** The beginning of a key up to its last slash. */
export function folderOf(key: string): string {
  return key.slice(0, key.lastIndexOf("/") + 1);
}

/** `in/a.txt` with the number 2 is `in/a (2).txt`. */
export function numberedKey(key: string, number: number): string {
  const folder = folderOf(key);
  return folder + key.slice(folder.length).replace(/(?<=.)(\.tar)?\.[^.]+$|$/, extension => ` (${number})${extension}`);
}

/** Throws if the key is empty: the path would be that of the bucket. */
export function pathOf({ bucket, key }: ObjectName): string {
  if (!key) throw new Error("The name of the object is missing.");
  return `${pathOfBucket(bucket)}/${key}`;
}
