import { Checkbox, Text } from "@mantine/core";
import { useState } from "react";
import { isMarkerReplaced } from "../../s3/delete_all";
import type { ObjectName } from "../../s3/names";
import { deleteObject } from "../../s3/objects";
import { usePromisedVersioning } from "../../s3/queries";
import { ActionModal } from "../../ui/action_modal";
import { baseName } from "../../ui/format";
import { offerUndo } from "./undo_deletion";

interface DeleteObjectProps {
  name: ObjectName;
  /** The version only says that the object is deleted. */
  isMarker?: boolean;
  /** Called after the deletion, and after it was undone. */
  onChange: () => void;
  onDone?: () => void;
  onClose: () => void;
}

/** Deletes an object, or one version of it. */
export function DeleteObject({ name, isMarker, onChange, onDone, onClose }: DeleteObjectProps) {
  const versioning = usePromisedVersioning(name.bucket);
  const [bypassesGovernance, setBypass] = useState(false);
  const confirm = async () => {
    if (!name.versionId) await versioning.recheck();
    const isGone = isMarker && (await isMarkerReplaced(name));
    const markers = isGone ? [] : await deleteObject(name, { bypassesGovernance });
    onChange();
    onDone?.();
    offerUndo({ bucket: name.bucket, markers }, onChange);
  };
  return (
    <ActionModal
      title={`Delete ${baseName(name.key)}?`}
      action="Delete"
      isDangerous
      onConfirm={confirm}
      onClose={onClose}
    >
      {/* A link can show an object beside the list of another folder. */}
      <Text size="sm" fw={500} style={{ overflowWrap: "anywhere" }}>
        {name.bucket}/{name.key}
      </Text>
      <Text size="sm">
        {isMarker
          ? "This reverts one deletion. Unless there is another, the newest remaining version is shown again."
          : name.versionId
            ? "Only this version is deleted, permanently."
            : versioning.data === "enabled"
              ? "Old versions are kept and can be restored."
              : "This cannot be undone."}
      </Text>
      {name.versionId && (
        <Checkbox
          label="Even if it is protected in governance mode"
          checked={bypassesGovernance}
          onChange={event => setBypass(event.currentTarget.checked)}
        />
      )}
    </ActionModal>
  );
}
