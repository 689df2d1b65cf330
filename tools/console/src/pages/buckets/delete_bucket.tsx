import { Checkbox, Text } from "@mantine/core";
import { useState } from "react";
import { getSnapshots } from "../../admin/client";
import { ServiceError } from "../../aws/request";
import { deleteBucket } from "../../s3/buckets";
import { deleteAll } from "../../s3/delete_all";
import { ActionModal } from "../../ui/action_modal";
import { isDenied } from "../../ui/errors";
import { plural } from "../../ui/format";
import { useClosed } from "../../ui/use_closed";

/** DeleteBucket only names the snapshots of an empty bucket. Not everybody may see them. */
async function checkNoSnapshots(bucket: string) {
  const found = await getSnapshots(bucket).catch(error => {
    if (!isDenied(error)) throw error;
  });
  if (found?.snapshots.length) {
    throw new Error("The bucket has snapshots. Remove them in its settings first. Nothing was deleted.");
  }
}

export function DeleteBucket({ bucket, onClose }: { bucket: string; onClose: () => void }) {
  const [isEmptied, setEmptied] = useState(false);
  const [deleted, setDeleted] = useState<number>();
  const isClosed = useClosed();
  const confirm = async () => {
    // No object is deleted if the bucket would stay anyway. Those of a gateway bucket belong to another store.
    try {
      return await deleteBucket(bucket);
    } catch (error) {
      if (!(isEmptied && error instanceof ServiceError && error.code === "BucketNotEmpty")) throw error;
    }
    await checkNoSnapshots(bucket);
    const onDeleted = (count: number) => setDeleted((before = 0) => before + count);
    await deleteAll({ bucket, prefix: "", withVersions: true }, { onDeleted, isCancelled: () => isClosed.current });
    if (!isClosed.current) await deleteBucket(bucket);
  };
  return (
    <ActionModal
      title={`Delete the bucket ${bucket}?`}
      action="Delete bucket"
      isDangerous
      isStoppable
      confirmation={bucket}
      onConfirm={confirm}
      onClose={onClose}
    >
      <Text size="sm">Only an empty bucket can be deleted. Its settings are deleted with it.</Text>
      <Checkbox
        label="Delete all objects in it first, including all versions"
        description="They cannot be restored."
        checked={isEmptied}
        onChange={event => setEmptied(event.currentTarget.checked)}
      />
      {deleted !== undefined && (
        <Text size="sm" role="status">
          {plural(deleted, "object")} deleted. Closing this dialog stops it.
        </Text>
      )}
    </ActionModal>
  );
}
