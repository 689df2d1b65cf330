/** What people want to know about a user and a bucket, as actions that the server can decide. */

export interface Question {
  label: string;
  action: string;
  /** `bucket`, `bucket/folder/` or `bucket/key` */
  resource: string;
}

const ON_OBJECTS = [
  ["Read objects", "s3:GetObject"],
  ["Upload and overwrite objects", "s3:PutObject"],
  ["Delete objects", "s3:DeleteObject"],
  ["Permanently delete versions", "s3:DeleteObjectVersion"],
] as const;

const ON_BUCKET = [
  ["Change the lifecycle rules", "s3:PutLifecycleConfiguration"],
  ["Change the bucket policy", "s3:PutBucketPolicy"],
  ["Delete the bucket", "s3:DeleteBucket"],
] as const;

/** `where` is a bucket, a folder (with a slash at the end) or an object. */
export function questionsAbout(where: string): Question[] {
  const [bucket = "", key = ""] = where.trim().split(/\/(.*)/s);
  return [
    ...ON_OBJECTS.map(([label, action]) => ({ label, action, resource: `${bucket}/${key}` })),
    { label: "List the objects", action: "s3:ListBucket", resource: key.endsWith("/") ? `${bucket}/${key}` : bucket },
    ...ON_BUCKET.map(([label, action]) => ({ label, action, resource: bucket })),
  ];
}
