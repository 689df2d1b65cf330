import { Autocomplete, Checkbox, Group, Select, Switch, Text, TextInput } from "@mantine/core";
import { useState } from "react";
import { startBatchJob } from "../../admin/client";
import type { BatchAction, Objects } from "../../admin/types";
import { confirmExposure } from "../../policy/exposure";
import { bucketNameProblem } from "../../s3/names";
import { useBuckets } from "../../s3/queries";
import { ActionModal } from "../../ui/action_modal";
import { requireConsent } from "../../ui/consent";
import { type Pairs, PairsEditor } from "../../ui/pairs_editor";

const TAGS_MAX = 10;

const ACTIONS = {
  copy: "Copy them",
  move: "Move them",
  delete: "Delete them",
  restore: "Restore them if they were deleted",
  tag: "Replace their tags",
};
type Kind = keyof typeof ACTIONS;

const ALL: Objects = { bucket: "", prefix: "" };

/** Lets the deployment do the same for many objects. It goes on after the browser is closed. */
export function StartJob({ onClose }: { onClose: () => void }) {
  const [objects, setObjects] = useState(ALL);
  const [kind, setKind] = useState<Kind>("copy");
  const [to, setTo] = useState(ALL);
  const [tags, setTags] = useState<Pairs>([["", ""]]);
  const [allVersions, setAllVersions] = useState(false);
  const [dryRun, setDryRun] = useState(false);
  const hasTarget = kind === "copy" || kind === "move";
  const isValid =
    !bucketNameProblem(objects.bucket) &&
    (!hasTarget || !bucketNameProblem(to.bucket)) &&
    (kind !== "tag" || tags.every(([name]) => name));
  const deletesAll = kind === "delete" && !dryRun && (allVersions || !objects.prefix);
  const actions: Record<Kind, BatchAction> = {
    copy: { copy: { to } },
    move: { move: { to } },
    delete: { delete: { allVersions } },
    restore: { restore: { isPath: true } },
    tag: { tag: { tags: Object.fromEntries(tags) } },
  };
  const start = async () => {
    const { bucket, prefix } = objects;
    if (!dryRun && hasTarget) {
      const paths = [{ from: prefix, to: to.prefix, isPrefix: true }];
      await confirmExposure({ bucket, toBucket: to.bucket, isMove: kind === "move", paths });
    }
    if (!dryRun && kind === "tag" && tags.length === 0) {
      requireConsent(`You have entered no tag. Remove all tags of the objects in ${bucket}/${prefix}?`);
    }
    await startBatchJob({ action: actions[kind], objects, dryRun });
  };
  return (
    <ActionModal
      title="Start a batch job"
      action="Start"
      isDangerous={kind === "delete" && !dryRun}
      isDisabled={!isValid}
      confirmation={deletesAll && isValid ? objects.bucket : undefined}
      onConfirm={start}
      onClose={onClose}
    >
      <ObjectsFields
        bucketLabel="Objects in the bucket"
        prefixLabel={kind === "restore" ? "with the name, or in the folder" : "whose names begin with"}
        objects={objects}
        onChange={setObjects}
      />
      <Select
        label="What to do"
        data={Object.entries(ACTIONS).map(([value, label]) => ({ value, label }))}
        value={kind}
        onChange={value => setKind(value as Kind)}
        allowDeselect={false}
      />
      {hasTarget && (
        <ObjectsFields
          bucketLabel="To the bucket"
          prefixLabel="where their names begin with"
          objects={to}
          onChange={setTo}
        />
      )}
      {kind === "tag" && <PairsEditor pairs={tags} onChange={setTags} noun="tag" max={TAGS_MAX} />}
      {kind === "delete" && (
        <Checkbox
          label="Permanently, with all versions"
          checked={allVersions}
          onChange={event => setAllVersions(event.currentTarget.checked)}
        />
      )}
      <Switch
        label="Only count them"
        description="Nothing changes. The job shows how many objects it would be."
        checked={dryRun}
        onChange={event => setDryRun(event.currentTarget.checked)}
      />
      <Text size="sm" c="dimmed">
        The job has your permissions. It skips objects that are changed after it has started.
        {hasTarget && " Older objects with the new names are replaced."}
      </Text>
    </ActionModal>
  );
}

interface ObjectsFieldsProps {
  bucketLabel: string;
  prefixLabel: string;
  objects: Objects;
  onChange: (objects: Objects) => void;
}

function ObjectsFields({ bucketLabel, prefixLabel, objects, onChange }: ObjectsFieldsProps) {
  const { bucket, prefix } = objects;
  const buckets = useBuckets();
  return (
    <Group gap="sm" align="flex-end">
      <Autocomplete
        label={bucketLabel}
        data={buckets.data?.map(({ name }) => name) ?? []}
        value={bucket}
        onChange={value => onChange({ bucket: value, prefix })}
        flex="1 1 12rem"
      />
      <TextInput
        label={prefixLabel}
        placeholder="For example 2026/"
        value={prefix}
        onChange={event => onChange({ bucket, prefix: event.currentTarget.value })}
        flex="1 1 12rem"
      />
    </Group>
  );
}
