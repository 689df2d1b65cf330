/** What the fields for policies begin with. */

import { useBuckets } from "../s3/queries";

/** The first of the user's buckets. Without any, a name that no bucket can have, so that an example allows nothing. */
export function useExampleBucket(): string {
  return useBuckets().data?.[0]?.name ?? "BUCKET";
}

/** Allows listing `bucket`, and `actions` on its objects. */
export function examplePolicy(bucket: string, actions: string[]): string {
  const Statement = [
    { Effect: "Allow", Action: actions, Resource: `arn:aws:s3:::${bucket}/*` },
    { Effect: "Allow", Action: "s3:ListBucket", Resource: `arn:aws:s3:::${bucket}` },
  ];
  return JSON.stringify({ Version: "2012-10-17", Statement }, undefined, 2);
}
