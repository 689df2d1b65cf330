import { TextInput } from "@mantine/core";
import { useState } from "react";
import { IF_ABSENT, isNameTaken } from "../../aws/request";
import { goTo, pageLink } from "../../router";
import { pathOf } from "../../s3/names";
import { request } from "../../session/session";
import { ActionModal } from "../../ui/action_modal";

/** A folder is an empty object whose name ends with a slash. */
export function CreateFolder({ bucket, prefix, onClose }: { bucket: string; prefix: string; onClose: () => void }) {
  const [name, setName] = useState("");
  const create = async () => {
    const folder = `${prefix}${name.replace(/^\/+|\/+$/g, "")}/`;
    await request({
      method: "PUT",
      path: pathOf({ bucket, key: folder }),
      headers: { "content-type": "application/x-directory", ...IF_ABSENT },
    }).catch(error => {
      throw isNameTaken(error) ? new Error("There is already a folder with this name.") : error;
    });
    setTimeout(() => goTo(pageLink(["buckets", bucket], { prefix: folder })));
  };
  return (
    <ActionModal title="New folder" action="Create" isDisabled={!name.trim()} onConfirm={create} onClose={onClose}>
      <TextInput
        label="Name"
        description="Folders also appear automatically when object names contain slashes."
        value={name}
        onChange={event => setName(event.currentTarget.value)}
        autoComplete="off"
        data-autofocus
      />
    </ActionModal>
  );
}
