import { Button, Group, Text } from "@mantine/core";
import { notifications } from "@mantine/notifications";
import { deleteMany } from "../../s3/delete_all";
import { hasObject, listBelow } from "../../s3/objects";
import { inParallel } from "../../s3/parallel";
import { plural } from "../../ui/format";
import { useAction } from "../../ui/use_action";

/** Long enough to notice a mistake. Later, deleted objects can still be restored one by one. */
const SHOWN_MS = 20_000;

/** More delete markers do not fit in the memory of every browser, so larger deletions have no Undo. */
export const MARKERS_MAX = 100_000;

interface Deletion {
  bucket: string;
  markers: { key: string; versionId?: string }[];
  /** The folders that were deleted as a whole. Listing them is faster than asking for each of their objects. */
  folders?: string[];
}

/** After a deletion: lets the user bring the objects back if the bucket keeps versions. */
export function offerUndo(deletion: Deletion, reload: () => void) {
  if (deletion.markers.length === 0) return;
  const id = notifications.show({
    message: <Undo deletion={deletion} onDone={() => notifications.hide(id)} onEnd={reload} />,
    autoClose: SHOWN_MS,
  });
}

function Undo({ deletion, onDone, onEnd }: { deletion: Deletion; onDone: () => void; onEnd: () => void }) {
  const { bucket, markers } = deletion;
  const undo = useAction({
    mutationFn: async () => {
      await deleteMany(bucket, markers);
      await reportRestored(deletion);
    },
    onSuccess: onDone,
    onSettled: onEnd,
  });
  return (
    <Group justify="space-between" wrap="nowrap">
      <Text size="sm">{plural(markers.length, "object")} deleted.</Text>
      <Button size="compact-sm" variant="light" loading={undo.isPending} onClick={() => undo.mutate()}>
        Undo
      </Button>
    </Group>
  );
}

/** Tells the user which objects are back after their delete markers were removed. Another delete marker may still hide an object. */
export async function reportRestored({ bucket, markers, folders = [] }: Deletion): Promise<void> {
  const missing = new Set(markers.map(({ key }) => key));
  for (const prefix of folders) {
    for await (const objects of listBelow({ bucket, prefix })) for (const { key } of objects) missing.delete(key);
  }
  const unlisted = [...missing].filter(key => !folders.some(folder => key.startsWith(folder)));
  await inParallel(unlisted.length, async number => {
    const key = unlisted[number - 1] ?? "";
    if (await hasObject({ bucket, key })) missing.delete(key);
  });
  const restored = `${plural(markers.length - missing.size, "object")} restored.`;
  const [example] = missing;
  if (example === undefined) return void notifications.show({ message: restored, color: "green" });
  const message = `${restored} ${plural(missing.size, "object is", "objects are")} still deleted or cannot be read, such as “${example}”. Switch on “Versions and deleted objects” to see whether somebody else has deleted it, too.`;
  notifications.show({ message, color: "yellow", autoClose: false });
}
