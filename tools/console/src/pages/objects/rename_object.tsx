import { Text, TextInput } from "@mantine/core";
import { notifications } from "@mantine/notifications";
import { useState } from "react";
import { confirmExposure } from "../../policy/exposure";
import { renameObject } from "../../s3/move";
import { folderOf, type ObjectName } from "../../s3/names";
import { headObject } from "../../s3/objects";
import { usePromisedVersioning } from "../../s3/queries";
import { ActionModal } from "../../ui/action_modal";
import { nameProblem } from "./new_names";

interface RenameObjectProps {
  name: ObjectName;
  /** It has failed, and may have left a copy. */
  onChange: () => void;
  onDone: () => void;
  onClose: () => void;
}

export default function RenameObject({ name, onChange, onDone, onClose }: RenameObjectProps) {
  const { bucket, key } = name;
  const folder = folderOf(key);
  const present = key.slice(folder.length);
  const [typed, setTyped] = useState(present);
  const versioning = usePromisedVersioning(bucket);
  const problem = nameProblem(typed);
  const rename = async () => {
    await versioning.recheck();
    await confirmExposure({
      bucket,
      toBucket: bucket,
      isMove: true,
      paths: [{ from: key, to: folder + typed, isPrefix: false }],
    });
    await renameObject(bucket, { key, ...(await headObject(name)) }, folder + typed).catch(error => {
      onChange();
      throw error;
    });
    notifications.show({ message: `Renamed to ${typed}.`, color: "green" });
    onDone();
  };
  return (
    <ActionModal
      title={`Rename ${present}`}
      action="Rename"
      isDisabled={typed === present || problem !== undefined}
      onConfirm={rename}
      onClose={onClose}
    >
      <TextInput
        label="New name"
        value={typed}
        error={problem}
        onChange={event => setTyped(event.currentTarget.value)}
        autoComplete="off"
        data-autofocus
      />
      <Text size="sm" c="dimmed">
        An existing object is never replaced. The URL changes with the name.
        {(versioning.data === "enabled" || versioning.data === "suspended") &&
          " This bucket has versions, so the object is copied, without its lock or access control list. Old versions keep the old name."}
      </Text>
    </ActionModal>
  );
}
